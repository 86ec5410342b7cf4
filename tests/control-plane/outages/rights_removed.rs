//! An RBAC right is removed while the operator runs: the operator logs what it cannot do, continues with the rest, and
//! restarts no validator because of it.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, wait_for};

use crate::fixtures::{
    assert_fifth_validator_joins, assert_no_extra_restarts, replace_pod, start_four_validators, wait_for_log,
};

const ROLE: &str = "role/stellar-operator-nodes";

/// The rules of the role without the write verbs for this resource.
fn rules_without_writes(env: &TestEnv, resource: &str) -> Value {
    let mut rules = env.get(ROLE).expect("the shipped role")["rules"].clone();
    for rule in rules.as_array_mut().expect("rules") {
        let covers_resource = rule["resources"]
            .as_array()
            .expect("resources")
            .iter()
            .any(|name| name == resource);
        if covers_resource {
            rule["verbs"] = json!(["get", "list", "watch"]);
        }
    }
    rules
}

fn set_rules(env: &TestEnv, rules: &Value) {
    let patch = json!([{ "op": "replace", "path": "/rules", "value": rules }]).to_string();
    env.kubectl(&["patch", ROLE, "--type=json", "-p", &patch])
        .expect_success("the role");
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_list_is_kept_until_config_maps_are_writable_again() {
    let env = TestEnv::start("no-lists", Options::default()).await;
    let (validators, mut pod_counts) = start_four_validators(&env).await;
    let shipped_rules = env.get(ROLE).expect("the shipped role")["rules"].clone();
    let list = env.peers();

    set_rules(&env, &rules_without_writes(&env, "configmaps"));
    env.kubectl(&["delete", "pod/validator-1-0", "--wait=false"])
        .expect_success("delete a pod");
    *pod_counts.get_mut("validator-1").expect("the first validator") += 1;
    wait_for_log(&env, "ERROR", "failed to write the peer list").await;
    assert_eq!(env.peers(), list);
    assert_no_extra_restarts(&env, &pod_counts).await;

    set_rules(&env, &shipped_rules);
    replace_pod(&env, FOUR[1], &mut pod_counts).await;
    assert_no_extra_restarts(&env, &pod_counts).await;
    assert_fifth_validator_joins(&env, &validators, pod_counts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_waits_until_stateful_sets_are_writable_again() {
    let env = TestEnv::start("no-sets", Options::default()).await;
    let (_, mut pod_counts) = start_four_validators(&env).await;
    let shipped_rules = env.get(ROLE).expect("the shipped role")["rules"].clone();

    set_rules(&env, &rules_without_writes(&env, "statefulsets"));
    env.kubectl(&[
        "patch",
        "stellarnode/validator-1",
        "--type=merge",
        "-p",
        r#"{"spec":{"version":"27.0.0"}}"#,
    ])
    .expect_success("a new version");
    wait_for_log(&env, "WARN", "rolling update failed").await;

    // The operator still updates the peer list.
    replace_pod(&env, FOUR[1], &mut pod_counts).await;
    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), pod_counts, "{history}");

    set_rules(&env, &shipped_rules);
    *pod_counts.get_mut("validator-1").expect("the first validator") += 1;
    wait_for("the new version", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/validator-1-0")?;
        pod["spec"]["containers"][0]["image"]
            .as_str()?
            .ends_with(":27.0.0")
            .then_some(())
    })
    .await;
    assert_no_extra_restarts(&env, &pod_counts).await;
}
