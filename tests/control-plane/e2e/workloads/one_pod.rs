//! A validator's StatefulSet never gets a second pod, even while no operator runs: the API server refuses it.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, Output, TestEnv, Validators, wait_for};

use crate::fixtures::wait_for_reason;

const POLICY_MESSAGE: &str = "a validator has one pod, because two with one seed harm consensus";

/// A StatefulSet with these labels in its selector.
fn stateful_set(name: &str, replicas: u8, labels: &Value) -> String {
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": name },
        "spec": {
            "replicas": replicas, "serviceName": name, "selector": { "matchLabels": labels },
            "template": {
                "metadata": { "labels": labels },
                "spec": { "containers": [{ "name": "stellar-core", "image": "core:1" }] },
            },
        },
    });
    set.to_string()
}

fn validator_selector(name: &str) -> Value {
    json!({ "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/instance": name })
}

fn assert_refused(output: &Output, case: &str) {
    assert!(!output.success, "{case} was accepted");
    assert!(output.stderr.contains(POLICY_MESSAGE), "{case}: {}", output.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_refuses_a_second_pod_while_no_operator_runs() {
    let env = TestEnv::without_operator("one-pod").await;
    let dry_run_create = |set: &str| env.kubectl_with(&["create", "--dry-run=server", "-f", "-"], set);
    let two_replicas = stateful_set("validator-1", 2, &validator_selector("validator-1"));
    // The API server enforces a new policy only some time after it was stored.
    wait_for("the policy to be in force", DEFAULT_TIMEOUT, async || {
        dry_run_create(&two_replicas)
            .stderr
            .contains(POLICY_MESSAGE)
            .then_some(())
    })
    .await;
    assert_refused(&dry_run_create(&two_replicas), "create with two replicas");

    let one_replica = stateful_set("validator-1", 1, &validator_selector("validator-1"));
    env.kubectl_with(&["create", "-f", "-"], &one_replica)
        .expect_success("create with one replica");
    let scale = |count: &str| env.kubectl(&["scale", "statefulset/validator-1", &format!("--replicas={count}")]);
    assert_refused(&scale("2"), "kubectl scale");
    scale("0").expect_success("scale to 0");
    assert_refused(&scale("3"), "kubectl scale from 0");
    scale("1").expect_success("scale back to 1");

    let patch = |arguments: &[&str]| env.kubectl(&[&["patch", "statefulset/validator-1"], arguments].concat());
    let replicas = r#"{"spec":{"replicas":2}}"#;
    assert_refused(&patch(&["--type=merge", "-p", replicas]), "a patch");
    assert_refused(
        &patch(&["--subresource=scale", "--type=merge", "-p", replicas]),
        "a patch of its scale",
    );
    assert_refused(
        &env.kubectl_with(
            &["apply", "--server-side", "--force-conflicts", "-f", "-"],
            &two_replicas,
        ),
        "an apply",
    );

    // A Scale that claims to belong to another StatefulSet.
    let path = format!(
        "/apis/apps/v1/namespaces/{}/statefulsets/validator-1/scale",
        env.namespace()
    );
    let forged = json!({
        "apiVersion": "autoscaling/v1", "kind": "Scale",
        "metadata": { "name": "validator-1", "namespace": env.namespace() },
        "spec": { "replicas": 2 }, "status": { "replicas": 1, "selector": "app=other" },
    });
    assert_refused(
        &env.kubectl_with(&["replace", "--raw", &path, "-f", "-"], &forged.to_string()),
        "a forged Scale",
    );

    // A StatefulSet that was handed over, with any selector.
    let mut handed_over: Value =
        serde_json::from_str(&stateful_set("core", 2, &json!({ "app": "core" }))).expect("JSON");
    handed_over["metadata"]["labels"] =
        json!({ "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/managed-by": "stellar-operator" });
    assert_refused(
        &dry_run_create(&handed_over.to_string()),
        "a StatefulSet that was handed over",
    );

    // Other StatefulSets can be scaled.
    let other = stateful_set("other", 1, &json!({ "app": "other" }));
    env.kubectl_with(&["create", "-f", "-"], &other)
        .expect_success("create another StatefulSet");
    env.kubectl(&["scale", "statefulset/other", "--replicas=3"])
        .expect_success("scale another StatefulSet");
    let mut redis_labels = validator_selector("redis");
    redis_labels["app.kubernetes.io/component"] = json!("redis");
    env.kubectl_with(&["create", "-f", "-"], &stateful_set("redis", 3, &redis_labels))
        .expect_success("create another component");
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_removes_a_second_pod_and_names_its_pvc_without_the_policy() {
    let env = TestEnv::start("second-pod", Options::default()).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests([1]));
    wait_for_reason(&env, "validator-1", "Ready", "PodReady").await;
    let policy = format!("stellar-operator-one-pod-{}", env.namespace());
    env.kubectl(&["delete", "validatingadmissionpolicybinding", &policy])
        .expect_success("disable the policy");

    wait_for("a scale to be accepted", DEFAULT_TIMEOUT, async || {
        let scaled = env.kubectl(&["scale", "statefulset/validator-1", "--replicas=2"]);
        scaled.success.then_some(())
    })
    .await;

    let message = wait_for("an Event", DEFAULT_TIMEOUT, async || {
        env.events("validator-1", "SecondPod").pop()
    })
    .await;
    assert!(message.contains("data-validator-1-1"), "{message}");
    let set = env.get("statefulset/validator-1").expect("the StatefulSet");
    assert_eq!(set["spec"]["replicas"], 1);
}
