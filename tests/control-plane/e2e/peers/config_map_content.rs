//! The peer list has the validators' addresses in each of its formats, and Reloader ignores all ConfigMaps.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TestEnv, Validators, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn config_map_has_the_current_addresses_in_each_format() {
    let env = TestEnv::start("config-map", Options::default()).await;
    env.cold_start(&Validators::new(3), 3).await;

    let addresses = env.addresses(&THREE).expect("each has a pod");
    let list = env.get("configmap/stellar-peers").expect("the ConfigMap");
    let text = |key: &str| list["data"][key].as_str().unwrap_or_else(|| panic!("{key}: {list}"));

    let lines: Vec<&str> = text("KNOWN_PEERS").lines().collect();
    assert!(
        lines.iter().copied().eq(&addresses),
        "sorted: {lines:?}, the pods have {addresses:?}"
    );

    let toml: toml::Table = text("known-peers.cfg").parse().expect("TOML");
    let expected: Vec<toml::Value> = addresses.iter().map(|address| address.as_str().into()).collect();
    assert_eq!(toml.get("KNOWN_PEERS"), Some(&expected.into()));

    let records: Value = serde_json::from_str(text("peers.json")).expect("JSON");
    let members = records["members"].as_array().expect("members");
    let nodes: Vec<&str> = members.iter().filter_map(|member| member["node"].as_str()).collect();
    assert_eq!(nodes, THREE.map(|name| format!("{}/{name}", env.namespace())));
    assert!(members.iter().all(|member| member["port"] == 11625), "{members:?}");

    let metadata: Value = serde_json::from_str(text("discovery_metadata")).expect("JSON");
    assert_eq!(metadata["peer_count"], json!(3));
    assert_eq!(metadata["active_validators"], json!(3));
    assert!(metadata["discovered_at"].is_string(), "{metadata}");

    assert_eq!(
        list["metadata"]["labels"]["app.kubernetes.io/managed-by"],
        "stellar-operator"
    );
    let all_data = list["data"].to_string();
    assert!(
        !all_data.contains("SECRET") && !all_data.contains("SEED"),
        "addresses only: {all_data}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_and_existing_config_maps_tell_reloader_to_ignore_them() {
    const IGNORE: &str = "reloader.stakater.com/ignore";
    const CONFIG_MAPS: [&str; 3] = ["stellar-peers", "validator-1-config", "validator-2-config"];
    let env = TestEnv::start("reloader", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    let is_ignored = |name: &str| {
        let config_map = env.get(&format!("configmap/{name}")).expect("the ConfigMap");
        config_map["metadata"]["annotations"][IGNORE] == "true"
    };
    assert!(CONFIG_MAPS.into_iter().all(is_ignored));
    let outages = env.recorder().history().outage_counts();

    // The data of this validator's ConfigMap must now wait for a restart slot.
    let pending_change = json!({
        "metadata": { "annotations": { "stellar.org/pause-restarts": "true" } },
        "spec": { "podAnnotations": { "example.org/build": "2" } },
    });
    let patch = pending_change.to_string();
    env.kubectl(&["patch", "stellarnode/validator-2", "--type=merge", "-p", &patch])
        .expect_success("the change");
    // Earlier releases wrote no such annotation.
    for name in CONFIG_MAPS {
        env.kubectl(&["annotate", "configmap", name, &format!("{IGNORE}-")])
            .expect_success("the removal");
    }

    wait_for("the annotations", DEFAULT_TIMEOUT, async || {
        CONFIG_MAPS.into_iter().all(is_ignored).then_some(())
    })
    .await;
    assert_eq!(env.recorder().history().outage_counts(), outages);
}
