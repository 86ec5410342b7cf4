//! Groups whose members change, groups with a generated quorum set, and groups that span two namespaces.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{FIVE, FOUR, SecondNamespace, TestEnv, Validators, reason_of, wait_for};

use crate::fixtures::{list_manifest, suspend, wait_until_connected};

/// Longer than every wait of the operator in these tests except `--restart-fuse` and `--live-wait`.
pub(super) const IDLE_TIME: Duration = Duration::from_secs(8);
/// Time limit for a generated quorum set to change.
pub(super) const QUORUM_TIMEOUT: Duration = Duration::from_secs(150);
const PUBLIC_KEY_LENGTH: usize = 56;

/// Adds validator-5 to a network of four, suspends validator-2, and waits until nothing more happens.
pub(super) async fn add_one_validator_and_suspend_another(env: &TestEnv, validators: &Validators) {
    env.apply(&validators.manifests([5]));
    wait_until_connected(env, &FIVE).await;

    suspend(env, "validator-2");
    wait_until_connected(env, &["validator-1", "validator-3", "validator-4", "validator-5"]).await;
    env.observe_idle_operator(IDLE_TIME).await;
}

/// Secrets and StellarNodes of validators whose quorum set the operator generates from their group.
pub(crate) fn generated_quorum_manifests(validators: &Validators, numbers: impl IntoIterator<Item = usize>) -> String {
    let mut list: Value = serde_json::from_str(&validators.manifests(numbers)).expect("JSON");
    for item in list["items"].as_array_mut().expect("items") {
        if let Some(Value::Object(config)) = item.pointer_mut("/spec/validatorConfig") {
            config.remove("quorumSet");
            config.insert("quorum".to_owned(), json!({ "from": "Group" }));
        }
    }
    list.to_string()
}

/// Waits until these validators vote, and the config of each has exactly their public keys.
pub(crate) async fn wait_for_quorum_set(env: &TestEnv, validators: &Validators, numbers: &[usize]) {
    let keys: BTreeSet<&str> = numbers.iter().map(|number| validators.public_key(*number)).collect();
    wait_for(
        &format!("validators {numbers:?} to trust each other"),
        QUORUM_TIMEOUT,
        async || {
            let voting = env.recorder().history().voting();
            let trusts_all = |number: &usize| {
                let name = Validators::name(*number);
                let config = env.get(&format!("configmap/{name}-config"))?;
                let text = config["data"].to_string();
                let words = text.split(['"', '\\']);
                let trusted: BTreeSet<&str> = words.filter(|word| word.len() == PUBLIC_KEY_LENGTH).collect();
                (voting.contains(&name) && trusted == keys).then_some(())
            };
            numbers.iter().try_for_each(trusts_all)
        },
    )
    .await;
}

/// Starts four validators, waits until their PVCs record the generated quorum set, and deletes the StellarNodes.
pub(crate) async fn create_network_and_keep_only_volumes(env: &TestEnv, validators: &Validators) {
    env.apply(&generated_quorum_manifests(validators, 1..=4));
    wait_for_quorum_set(env, validators, &[1, 2, 3, 4]).await;
    for name in FOUR {
        wait_for("the PVC to record the quorum set", QUORUM_TIMEOUT, async || {
            let pvc = env.get(&format!("persistentvolumeclaim/data-{name}-0"))?;
            pvc["metadata"]["annotations"]["stellar.org/ledger"]
                .is_string()
                .then_some(())
        })
        .await;
    }

    // The other three would restart with a set of three if they saw the first one go.
    env.kubectl(&["annotate", "stellarnodes", "--all", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    env.kubectl(&["delete", "stellarnodes", "--all", "--cascade=foreground"])
        .expect_success("delete");
}

/// Secrets and StellarNodes of two validators. With `other_namespace`, they request one group with that namespace.
pub(crate) fn peer_group_manifests(
    validators: &Validators,
    numbers: [usize; 2],
    other_namespace: Option<&str>,
) -> String {
    list_manifest(numbers.into_iter().flat_map(|number| {
        let mut node = validators.node(number);
        if let Some(other) = other_namespace {
            node["spec"]["validatorConfig"]["peerGroup"] = json!({ "name": "both", "namespaces": [other] });
        }
        [validators.secret(number), node]
    }))
}

/// The StellarNodes of both namespaces.
fn stellar_nodes(env: &TestEnv, second: &SecondNamespace) -> Vec<Value> {
    [env.namespace(), second.namespace()]
        .iter()
        .flat_map(|namespace| {
            let list = env.get_in(namespace, "stellarnodes").unwrap_or_default();
            list["items"].as_array().cloned().unwrap_or_default()
        })
        .collect()
}

/// The addresses in the peer lists of the first and the second namespace.
pub(super) fn peer_lists(env: &TestEnv, second: &SecondNamespace) -> Option<[BTreeSet<String>; 2]> {
    let config_map = env.get_in(second.namespace(), "configmap/stellar-peers")?;
    let second_list = config_map["data"]["KNOWN_PEERS"].as_str()?;
    Some([env.peers(), second_list.lines().map(str::to_owned).collect()])
}

/// Waits until each of the four validators is Ready and has loaded `peer_count` others. Returns both peer lists.
pub(crate) async fn wait_for_loaded_peers(
    env: &TestEnv,
    second: &SecondNamespace,
    peer_count: usize,
) -> [BTreeSet<String>; 2] {
    wait_for(
        "each validator to load its peers",
        Duration::from_secs(120),
        async || {
            let nodes = stellar_nodes(env, second);
            let is_done = |node: &Value| {
                let has_reason = |kind: &str, reason: &str| reason_of(node, kind).as_deref() == Some(reason);
                node["status"]["peers"]["known"] == json!(peer_count)
                    && has_reason("PeersReady", "Loaded")
                    && has_reason("Ready", "PodReady")
            };
            let lists = peer_lists(env, second)?;
            let are_complete = lists.iter().all(|list| list.len() == peer_count + 1);
            (nodes.len() == 4 && nodes.iter().all(is_done) && are_complete).then_some(lists)
        },
    )
    .await
}
