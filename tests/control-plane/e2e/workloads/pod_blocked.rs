//! A StellarNode says why its pod does not run: the first mistakes with a seed, a pod that no node takes, and a pod
//! that the API server refuses.

use std::process::Command;

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, plain_sample, wait_for};

use super::allow;

const NODE: &str = "validator-1";

/// Waits for a reason of PodBlocked of the validator, and gives its message.
async fn blocked(env: &TestEnv, reason: &str) -> String {
    blocked_node(env, NODE, reason).await
}

async fn blocked_node(env: &TestEnv, node: &str, reason: &str) -> String {
    wait_for(&format!("PodBlocked with {reason}"), DEFAULT_TIMEOUT, async || {
        let node = env.get(&format!("stellarnode/{node}"))?;
        let conditions = node["status"]["conditions"].as_array()?;
        let found = conditions
            .iter()
            .find(|one| one["type"] == "PodBlocked" && one["reason"] == reason)?;
        found["message"].as_str().map(str::to_owned)
    })
    .await
}

/// The table of `stellar-operator peers`.
fn peers(env: &TestEnv) -> String {
    let output = Command::new(test_kit::operator_binary())
        .args(["peers", "--kubeconfig"])
        .arg(env.cluster().kubeconfig())
        .args(["--namespace", env.namespace()])
        .output()
        .expect("it runs");
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn secret(key: &str, value: &str) -> String {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "validator-1-seed" },
        "stringData": { key: value },
    })
    .to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mistake_with_a_seed_is_explained_until_it_is_mended() {
    let env = TestEnv::without_operator("pod-blocked").await;
    let operator = env.ready_replica(&Options::default()).await;
    let validators = Validators::new(1);
    env.apply(&validators.node(1).to_string());

    let message = blocked(&env, "CreateContainerConfigError").await;
    assert!(
        message.contains("render-config") && message.contains("validator-1-seed"),
        "{message}"
    );
    env.wait_for_event(NODE, "CreateContainerConfigError", "validator-1-seed")
        .await;
    let shown = peers(&env);
    assert!(
        shown.contains("CreateContainerConfigError") && shown.contains(&message),
        "{shown}"
    );
    let metrics = operator.metrics().await;
    let series = format!(
        r#"stellar_operator_pods_blocked{{namespace="{}",configmap="stellar-peers",reason="CreateContainerConfigError"}} 1"#,
        env.namespace()
    );
    assert!(metrics.contains(&series), "{metrics}");

    env.apply(&secret("seed", validators.seed(1)));
    wait_for("the key that is missing", DEFAULT_TIMEOUT, async || {
        let message = blocked(&env, "CreateContainerConfigError").await;
        message.contains(labels::SEED_KEY).then_some(())
    })
    .await;

    env.apply(&secret(labels::SEED_KEY, "GNOTASEED"));
    let message = blocked(&env, "CrashLoopBackOff").await;
    assert!(
        message.contains("render-config") && message.contains("seed"),
        "{message}"
    );
    assert!(
        !message.contains("GNOTASEED"),
        "the message quotes the Secret: {message}"
    );

    env.apply(&secret(labels::SEED_KEY, validators.seed(1)));
    env.wait_until_converged(&[NODE]).await;
    wait_for("the condition to end", DEFAULT_TIMEOUT, async || {
        env.reason(NODE, "PodBlocked").is_none().then_some(())
    })
    .await;
    for reason in ["CreateContainerConfigError", "CrashLoopBackOff"] {
        let notes = env.events(NODE, reason);
        assert!((1..=3).contains(&notes.len()), "{reason}: {notes:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_no_node_takes_says_so() {
    let env = TestEnv::start("pod-unschedulable", Options::default()).await;
    let validators = Validators::new(1);
    let mut node: Value = validators.node(1);
    node["spec"]["nodeSelector"] = json!({ "disk": "of-gold" });
    env.apply(&validators.secret(1).to_string());
    env.apply(&node.to_string());
    let message = blocked(&env, "Unschedulable").await;
    assert!(message.contains("the pod cannot be scheduled: 0/"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_of_horizon_that_no_node_takes_say_so_until_one_does() {
    let env = TestEnv::start("pod-horizon", Options::default()).await;
    env.apply(&plain_sample("horizon.yaml"));
    let select = |selector: Value| {
        let patch = json!({ "spec": { "nodeSelector": selector } }).to_string();
        env.kubectl(&["patch", "stellarnode/horizon", "--type=merge", "-p", &patch])
            .expect_success("patch the node selector");
    };
    select(json!({ "disk": "of-gold" }));
    let message = blocked_node(&env, "horizon", "Unschedulable").await;
    assert!(
        message.starts_with("horizon-") && message.contains("the pod cannot be scheduled: 0/"),
        "{message}"
    );
    env.wait_for_event("horizon", "Unschedulable", "cannot be scheduled")
        .await;
    let node = env.get("stellarnode/horizon").expect("it is there");
    assert!(node["status"]["peers"].is_null(), "a Horizon has no peers: {node}");

    select(Value::Null);
    wait_for("the condition to end", DEFAULT_TIMEOUT, async || {
        (env.reason("horizon", "Ready")? == "PodsReady" && env.reason("horizon", "PodBlocked").is_none()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_cannot_be_mounted_is_named_until_it_can() {
    let env = TestEnv::start("pod-mount", Options::default()).await;
    let validators = Validators::new(1);
    let mut node: Value = validators.node(1);
    node["spec"]["validatorConfig"]["keySource"] = json!("KMS");
    node["spec"]["validatorConfig"]["kmsConfig"] = json!({
        "seedPath": "/mnt/secrets/the-seed",
        "csi": { "driver": "secrets.test.stellar.org", "nodePublishSecretRef": { "name": "vault" } },
    });
    env.apply(&node.to_string());
    let message = blocked(&env, "FailedMount").await;
    assert!(
        message.contains("a volume cannot be mounted") && message.contains("vault"),
        "{message}"
    );

    let vault = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "vault" },
        "stringData": { "the-seed": validators.seed(1) },
    });
    env.apply(&vault.to_string());
    env.wait_until_converged(&[NODE]).await;
    wait_for("the condition to end", DEFAULT_TIMEOUT, async || {
        env.reason(NODE, "PodBlocked").is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_a_limit_range_refuses_says_so() {
    let env = TestEnv::start("pod-limits", Options::default()).await;
    let limits = json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "small" },
        "spec": { "limits": [{ "type": "Pod", "max": { "memory": "1Mi" } }] },
    });
    env.apply(&limits.to_string());
    env.apply(&Validators::new(1).manifests([1]));
    let message = blocked(&env, "PodRefused").await;
    assert!(message.contains("maximum memory usage per Pod is 1Mi"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_a_policy_refuses_says_so() {
    let env = TestEnv::start("pod-policy", Options::default()).await;
    // Cluster-scoped, and only for this namespace.
    let name = env.namespace();
    let namespaces = json!({ "matchLabels": { "kubernetes.io/metadata.name": name } });
    let pods = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy",
        "metadata": { "name": name },
        "spec": {
            "matchConstraints": { "namespaceSelector": namespaces, "resourceRules": [pods] },
            "validations": [{ "expression": "false", "message": "pods need a cost centre" }],
        },
    });
    let binding = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": { "name": name },
        "spec": { "policyName": name, "validationActions": ["Deny"] },
    });
    env.apply(&policy.to_string());
    env.apply(&binding.to_string());
    // Nothing else refuses it: the namespace has the Pod Security Standard `restricted`.
    let container = json!({
        "name": "any", "image": "any",
        "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
    });
    let security = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "any" },
        "spec": { "containers": [container], "securityContext": security },
    });
    wait_for("the policy to be enforced", DEFAULT_TIMEOUT, async || {
        let created = env.kubectl_with(&["create", "--dry-run=server", "-f", "-"], &pod.to_string());
        created.stderr.contains("pods need a cost centre").then_some(())
    })
    .await;
    env.apply(&Validators::new(1).manifests([1]));
    let message = blocked(&env, "PodRefused").await;
    for kind in ["validatingadmissionpolicybinding", "validatingadmissionpolicy"] {
        env.kubectl(&["delete", kind, name]).expect_success("delete the policy");
    }
    assert!(message.contains("pods need a cost centre"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_a_quota_refuses_says_so_until_it_may_be_created() {
    let env = TestEnv::start("pod-refused", Options::default()).await;
    allow(&env, "pods", "0").await;
    env.apply(&Validators::new(1).manifests([1]));
    let message = blocked(&env, "PodRefused").await;
    assert!(message.contains("exceeded quota: few"), "{message}");
    env.wait_for_event(NODE, "PodRefused", "exceeded quota").await;
    assert!(peers(&env).contains("PodRefused"));

    allow(&env, "pods", "9").await;
    // The StatefulSet controller waits longer after each attempt; its deletion begins anew.
    env.kubectl(&["delete", "statefulset", NODE])
        .expect_success("delete the StatefulSet");
    env.wait_until_converged(&[NODE]).await;
    wait_for("the condition to end", DEFAULT_TIMEOUT, async || {
        env.reason(NODE, "PodBlocked").is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_right_to_read_events_only_the_reason_is_missing() {
    let env = TestEnv::without_operator("pod-no-events").await;
    // The roles of an earlier version, as after an upgrade of the image alone.
    let mut role = env.get("role/stellar-operator-nodes").expect("the role");
    let rules = role["rules"].as_array_mut().expect("rules");
    let before = rules.len();
    rules.retain(|rule| rule["apiGroups"] != json!([""]) || rule["resources"] != json!(["events"]));
    assert_eq!(rules.len(), before - 1, "the right to read Events is a rule of its own");
    env.kubectl_with(&["replace", "-f", "-"], &role.to_string())
        .expect_success("replace the role");
    let mut operator = env.ready_replica(&Options::default()).await;
    env.create_converged(&Validators::new(2), 2).await;
    wait_for("the log to say that a watch failed", DEFAULT_TIMEOUT, async || {
        env.log().contains("a watch failed").then_some(())
    })
    .await;
    assert!(operator.is_ready().await);
}
