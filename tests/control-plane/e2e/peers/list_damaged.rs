//! The list is output only. The operator restores a deleted or edited list, and leaves a list of another owner alone.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{list_manifest, merge_patch, wait_for_object, wait_for_reason, wait_until_voting};

fn list_data(env: &TestEnv) -> Option<Value> {
    Some(env.get("configmap/stellar-peers")?["data"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_or_edited_list_is_restored() {
    let env = TestEnv::start("list-damaged", Options::default()).await;
    env.create_stable_network(&Validators::new(4), 3).await;
    let before = list_data(&env).expect("a list");
    let pod_counts = env.recorder().history().pod_counts();

    let edit = json!({ "data": { "KNOWN_PEERS": "192.0.2.1:11625", "mine": "too" } });
    merge_patch(&env, "configmap/stellar-peers", &edit);
    wait_for("the list to be repaired", DEFAULT_TIMEOUT, async || {
        (list_data(&env)? == before).then_some(())
    })
    .await;
    env.wait_for_event("validator-1", "PeersRepaired", "ConfigMap stellar-peers")
        .await;

    env.kubectl(&["delete", "configmap/stellar-peers"])
        .expect_success("delete");
    wait_for("the list to be recreated", DEFAULT_TIMEOUT, async || {
        (list_data(&env)?["KNOWN_PEERS"] == before["KNOWN_PEERS"]).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;
    assert_eq!(
        env.recorder().history().pod_counts(),
        pod_counts,
        "no validator was restarted"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn list_of_another_owner_is_left_alone() {
    let env = TestEnv::start("list-foreign", Options::default()).await;
    let validators = Validators::new(4);
    let foreign = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "stellar-peers" }, "data": { "mine": "alone" },
    });
    env.apply(&foreign.to_string());
    // Kubernetes creates this ConfigMap in each namespace. Until it exists, the operator would create its own list.
    wait_for_object(&env, "configmap/kube-root-ca.crt").await;
    let mut node = validators.node(2);
    node["spec"]["validatorConfig"]["knownPeersRef"] = json!({ "name": "kube-root-ca.crt" });
    let items = [validators.secret(1), validators.node(1), validators.secret(2), node];
    env.apply(&list_manifest(items));

    for name in TWO {
        wait_for_reason(&env, name, "PeersReady", "NotOurs").await;
        env.wait_for_event(name, "NotOurs", "ConfigMap").await;
        wait_until_voting(&env, &[name]).await;
    }
    assert_eq!(list_data(&env), Some(json!({ "mine": "alone" })));
    let root = env
        .get("configmap/kube-root-ca.crt")
        .expect("the ConfigMap of Kubernetes");
    assert!(root["data"].as_object().is_some_and(|keys| keys.len() == 1), "{root}");
}
