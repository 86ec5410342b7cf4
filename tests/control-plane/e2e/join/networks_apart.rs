//! Two networks in one namespace never share a list.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use test_kit::{Options, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{list_manifest, patch_spec};

#[tokio::test(flavor = "multi_thread")]
async fn node_of_another_network_is_left_off_the_list_and_told_the_fix() {
    let env = TestEnv::start("networks", Options::default()).await;
    let first_network = Validators::new(4);
    env.create_converged(&first_network, 2).await;

    // Each `Validators` has its own passphrase.
    let second_network = Validators::new(4);
    let mut node = second_network.node(3);
    let name = "stranger";
    node["metadata"]["name"] = json!(name);
    let items = [second_network.secret(3), node];
    env.apply(&list_manifest(items));

    wait_for(
        "the node of another network to report the conflict",
        Duration::from_secs(30),
        async || (env.reason(name, "PeersReady").as_deref() == Some("NetworkConflict")).then_some(()),
    )
    .await;
    env.wait_for_event(name, "NetworkConflict", "knownPeersRef.name").await;

    wait_for(
        "the node of another network to vote",
        Duration::from_secs(30),
        async || env.recorder().history().voting().contains(name).then_some(()),
    )
    .await;
    env.wait_for_free_slots().await;
    assert_eq!(Some(env.peers()), env.addresses(&TWO));
    // Its pod mounts the ConfigMap nevertheless.
    assert_eq!(
        env.rendered_peers(name),
        Some(BTreeSet::new()),
        "its config has no peer of the first network"
    );

    // The message recommends another list.
    let separate_list = json!({ "validatorConfig": { "knownPeersRef": { "name": "others" } } });
    patch_spec(&env, name, &separate_list);
    wait_for(
        "the node to be in a separate list",
        Duration::from_secs(60),
        async || {
            let list = env.get("configmap/others")?;
            let address = env.addresses(&[name])?.into_iter().next()?;
            (list["data"]["KNOWN_PEERS"] == json!(address)).then_some(())
        },
    )
    .await;
    assert_eq!(Some(env.peers()), env.addresses(&TWO));
}
