//! A changed field of a spec restarts each affected validator once. A new operator version restarts none.

use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time, patch_spec, pod_template};

/// Longer than every wait of the operator in these tests.
const IDLE_TIME: Duration = Duration::from_secs(8);
const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until the controller has seen the last change of each validator.
async fn wait_until_specs_are_observed(env: &TestEnv) {
    wait_for("the last specs to be seen", TIMEOUT, async || {
        let is_observed = |validator: &&str| {
            let node = env.get(&format!("stellarnode/{validator}"))?;
            (node["status"]["observedGeneration"] == node["metadata"]["generation"]).then_some(())
        };
        FOUR.iter().map(is_observed).collect::<Option<Vec<()>>>()
    })
    .await;
}

async fn start_stable_network(name: &str) -> TestEnv {
    let env = TestEnv::start(name, Options::default()).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    env
}

#[tokio::test(flavor = "multi_thread")]
async fn each_changed_field_restarts_only_the_affected_validators() {
    let env = start_stable_network("spec-changes").await;
    let before = env.recorder().history().pod_counts();
    let templates: Vec<Value> = FOUR.iter().map(|name| pod_template(&env, name)).collect();

    // Fields that do not affect pods, and fields set to their previous values.
    let defaults = json!({ "peerPort": 11625, "peersAs": "Known", "enableHistoryArchive": false });
    for (validator, spec) in FOUR.iter().zip([
        json!({ "storage": { "size": "2Gi", "retentionPolicy": "Retain" }, "maxUnavailable": 1 }),
        json!({ "validatorConfig": defaults, "suspended": false, "replicas": 1 }),
        json!({ "validatorConfig": { "knownPeersRef": { "name": "stellar-peers", "key": "KNOWN_PEERS" } } }),
        json!({ "env": [], "sidecars": [], "podLabels": {}, "resources": {} }),
    ]) {
        patch_spec(&env, validator, &spec);
    }
    wait_until_specs_are_observed(&env).await;
    env.observe_idle_operator(IDLE_TIME).await;
    let after: Vec<Value> = FOUR.iter().map(|name| pod_template(&env, name)).collect();
    assert_eq!(after, templates, "each template is unchanged, byte for byte");
    assert_eq!(
        env.recorder().history().pod_counts(),
        before,
        "no validator was restarted"
    );

    // Fields that affect the pod or its config cost one restart each.
    for (validator, spec) in FOUR.iter().zip([
        json!({ "version": "26.1.0-1.jammy" }),
        json!({ "validatorConfig": { "coreConfig": "TARGET_PEER_CONNECTIONS=20" } }),
        json!({ "validatorConfig": { "knownPeers": ["core.example:11625"] } }),
        json!({ "resources": { "requests": { "cpu": "100m" } } }),
    ]) {
        patch_spec(&env, validator, &spec);
    }
    let expected = after_one_restart_each(&before);
    wait_for("each validator to restart and vote", TIMEOUT, async || {
        let history = env.recorder().history();
        (history.pod_counts() == expected && history.voting().len() == FOUR.len()).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    env.observe_idle_operator(IDLE_TIME).await;
    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), expected, "one restart each:\n{history}");
    assert_one_down_at_a_time(&history);
    let config = |name: &str| env.rendered_config(&format!("{name}-0")).expect("the rendered config");
    assert_eq!(config("validator-2")["TARGET_PEER_CONNECTIONS"].as_integer(), Some(20));
    let known = env.rendered_peers("validator-3").expect("the rendered config");
    assert!(known.contains("core.example:11625"), "{known:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_operator_version_restarts_no_validator() {
    const NEXT_IMAGE: &str = "stellar-operator:next";
    let mut env = start_stable_network("next-version").await;
    let before = env.recorder().history().pod_counts();
    let templates: Vec<Value> = FOUR.iter().map(|name| pod_template(&env, name)).collect();

    env.kill_operator();
    let _next = env
        .ready_replica(&Options::default().with("--operator-image", NEXT_IMAGE))
        .await;
    tokio::time::sleep(IDLE_TIME).await;
    let after: Vec<Value> = FOUR.iter().map(|name| pod_template(&env, name)).collect();
    assert_eq!(after, templates, "each template is unchanged, byte for byte");
    assert_eq!(
        env.recorder().history().pod_counts(),
        before,
        "no validator was restarted"
    );

    // The next change of a validator's spec applies what the new operator version builds.
    patch_spec(&env, "validator-1", &json!({ "version": "26.1.0-1.jammy" }));
    wait_for("validator-1 to restart", TIMEOUT, async || {
        (env.recorder().history().pod_counts()["validator-1"] > before["validator-1"]).then_some(())
    })
    .await;
    let image = |name: &str| pod_template(&env, name)["spec"]["initContainers"][0]["image"].clone();
    assert_eq!(image("validator-1"), NEXT_IMAGE);
    assert_ne!(image("validator-2"), NEXT_IMAGE);
}
