//! A validator that a quota or a conflicting object blocks reports it, and starts once that is resolved, without a
//! change of the StellarNode.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, Proxy, RequestAction, TestEnv, Validators, wait_for};

use super::fixtures::set_quota;
use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time, patch_spec, wait_for_reason};

/// The operator watches no quota, and by default retries a blocked StellarNode only once a minute.
fn options() -> Options {
    Options::default().with("--look-again", "1s")
}

async fn assert_becomes_healthy(env: &TestEnv) {
    wait_for_reason(env, "validator-1", "Ready", "PodReady").await;
    assert_eq!(env.reason("validator-1", "Degraded"), None);
}

fn generation(env: &TestEnv) -> Value {
    env.get("stellarnode/validator-1").expect("the StellarNode")["metadata"]["generation"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_starts_once_the_quota_is_raised() {
    const STATEFUL_SETS: &str = "count/statefulsets.apps";
    let env = TestEnv::start("quota", options()).await;
    set_quota(&env, STATEFUL_SETS, "0").await;

    env.apply(&Validators::new(4).manifests([1]));
    wait_for_reason(&env, "validator-1", "Degraded", "Refused").await;
    let before = generation(&env);
    let node = env.get("stellarnode/validator-1").expect("the StellarNode");
    let messages = node["status"]["conditions"].as_array().expect("conditions").iter();
    let messages: Vec<&str> = messages.filter_map(|condition| condition["message"].as_str()).collect();
    assert!(
        messages.iter().any(|message| message.contains("exceeded quota")),
        "{messages:?}"
    );

    set_quota(&env, STATEFUL_SETS, "1").await;
    assert_becomes_healthy(&env).await;
    assert_eq!(generation(&env), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_starts_once_conflicting_objects_are_deleted_or_adopted() {
    let env = TestEnv::start("name-taken", options()).await;
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "validator-1" },
        "spec": {
            "replicas": 0, "serviceName": "theirs",
            "selector": { "matchLabels": { "app": "theirs" } },
            "template": {
                "metadata": { "labels": { "app": "theirs" } },
                "spec": { "containers": [{ "name": "theirs", "image": "theirs:1" }] },
            },
        },
    });
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "validator-1-headless" },
        "spec": { "clusterIP": "None", "selector": { "app": "theirs" } },
    });
    env.apply(&set.to_string());
    env.apply(&service.to_string());
    env.apply(&Validators::new(4).manifests([1]));
    wait_for_reason(&env, "validator-1", "Degraded", "NotOurs").await;
    let before = generation(&env);

    // The two ways that the message names: hand over one object, delete the other.
    env.kubectl(&[
        "label",
        "service/validator-1-headless",
        "app.kubernetes.io/managed-by=stellar-operator",
    ])
    .expect_success("label");
    wait_for("the operator to own the Service", DEFAULT_TIMEOUT, async || {
        let service = env.get("service/validator-1-headless")?;
        (service["metadata"]["ownerReferences"][0]["name"] == "validator-1").then_some(())
    })
    .await;
    wait_for_reason(&env, "validator-1", "Degraded", "NotOurs").await;
    let untouched = env.get("statefulset/validator-1").expect("the StatefulSet");
    assert!(untouched["metadata"]["ownerReferences"].is_null());

    env.kubectl(&["delete", "statefulset/validator-1"])
        .expect_success("delete");
    assert_becomes_healthy(&env).await;
    assert_eq!(generation(&env), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn object_created_between_read_and_write_is_not_overwritten() {
    let env = TestEnv::without_operator("in-between").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&options(), &proxy).await;

    // Create a ConfigMap of the same name just before the operator's write arrives.
    let cluster = env.cluster().clone();
    let namespace = env.namespace().to_owned();
    let has_created = AtomicBool::new(false);
    proxy.set_handler(move |call| {
        let write = call.is_write() && call.path.contains("/configmaps/validator-1-config");
        if write && !has_created.swap(true, Ordering::Relaxed) {
            let create = ["create", "configmap", "validator-1-config", "--from-literal=theirs=1"];
            let arguments = [&["--namespace", &namespace][..], &create].concat();
            cluster.kubectl(&arguments, "").expect_success("create the ConfigMap");
        }
        RequestAction::Pass
    });
    env.apply(&Validators::new(4).manifests([1]));
    wait_for_reason(&env, "validator-1", "Degraded", "NotOurs").await;

    let foreign = env.get("configmap/validator-1-config").expect("the ConfigMap");
    assert_eq!(foreign["data"], json!({ "theirs": "1" }));
    let metadata = &foreign["metadata"];
    assert!(
        metadata["labels"].is_null() && metadata["ownerReferences"].is_null(),
        "{metadata}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_that_cannot_be_updated_does_not_delay_the_others() {
    let env = TestEnv::start("refused-change", options()).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 4).await;
    let pod_counts = env.recorder().history().pod_counts();
    let set_managed_by = |value: &str| {
        let label = format!("app.kubernetes.io/managed-by={value}");
        env.kubectl(&["label", "configmap/validator-1-config", "--overwrite", &label])
            .expect_success("a label");
    };

    // The operator may no longer write the config of validator-1.
    set_managed_by("Helm");
    for name in FOUR {
        patch_spec(&env, name, &json!({ "version": "27.0.0" }));
    }
    let has_new_version = |name: &str| {
        let set = env.get(&format!("statefulset/{name}")).expect("the StatefulSet");
        let containers = set["spec"]["template"]["spec"]["containers"]
            .as_array()
            .expect("containers");
        let images = containers.iter().filter_map(|container| container["image"].as_str());
        images.into_iter().any(|image| image.ends_with(":27.0.0"))
    };
    wait_for("the others to have the new version", DEFAULT_TIMEOUT * 4, async || {
        (has_new_version("validator-2") && has_new_version("validator-3") && has_new_version("validator-4"))
            .then_some(())
    })
    .await;
    assert!(!has_new_version("validator-1"));
    wait_for("an Event about the failed restart", DEFAULT_TIMEOUT, async || {
        let events = env.kubectl(&["events", "--for", "stellarnode/validator-1"]);
        (events.stdout.contains("RestartFailed") && events.stdout.contains("validator-1-config")).then_some(())
    })
    .await;
    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts()["validator-1"],
        pod_counts["validator-1"],
        "{history}"
    );

    set_managed_by("stellar-operator");
    wait_for("validator-1 to have the new version", DEFAULT_TIMEOUT * 2, async || {
        has_new_version("validator-1").then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), after_one_restart_each(&pod_counts), "{history}");
    assert_one_down_at_a_time(&history);
}
