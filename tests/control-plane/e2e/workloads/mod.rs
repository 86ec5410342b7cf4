//! The objects that the StellarNode controller builds: StatefulSets, Deployments, volumes, pods.

mod adoption;
mod consumers;
mod horizon_rpc;
mod invalid_stored_spec;
mod name_conflicts_and_quota;
mod no_node_controller;
mod one_pod;
mod pod_blocked;
mod pod_settings;
mod policies_of_a_namespace;
mod refusals;
mod scale;
mod upgrades;
mod volumes;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Output, TestEnv, wait_for};

/// Merges a part into the spec of a node; the output says whether the API server accepted it.
fn try_patch(env: &TestEnv, node: &str, spec: &Value) -> Output {
    let patch = json!({ "spec": spec }).to_string();
    env.kubectl(&["patch", &format!("stellarnode/{node}"), "--type=merge", "-p", &patch])
}

/// Waits until a condition of a node has these words in its message.
async fn says(env: &TestEnv, node: &str, condition: &str, words: &str) {
    wait_for(
        &format!("{condition} of {node} to say {words:?}"),
        DEFAULT_TIMEOUT,
        async || {
            let node = env.get(&format!("stellarnode/{node}"))?;
            let found = node["status"]["conditions"]
                .as_array()?
                .iter()
                .find(|one| one["type"] == condition)?;
            found["message"].as_str()?.contains(words).then_some(())
        },
    )
    .await;
}

/// Allows so many objects of this resource in the namespace, and waits until that is enforced.
async fn allow(env: &TestEnv, resource: &str, count: &str) {
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "few" },
        "spec": { "hard": { resource: count } },
    });
    env.apply(&quota.to_string());
    wait_for("the quota to be enforced", DEFAULT_TIMEOUT, async || {
        let quota = env.get("resourcequota/few")?;
        (quota["status"]["hard"][resource] == count && quota["status"]["used"].is_object()).then_some(())
    })
    .await;
}
