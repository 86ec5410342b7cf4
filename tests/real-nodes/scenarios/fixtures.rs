//! Networks, changes and waits that several scenarios share.
//!
//! Scenarios reach their namespace through a [`UserManagedNodes`], even if all their validators are StellarNodes.
//! Its `pods()` maps pod names to UIDs, and `replaced(&pods)` returns the pods that have gone since.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, Release, UserManagedNodes, wait_for};

use crate::NAMESPACE;
use crate::network::{LONG, Network, version};

/// Waits until one of `pods` is gone, and returns its name.
pub(crate) async fn wait_for_first_replaced(nodes: &UserManagedNodes, pods: &BTreeMap<String, String>) -> String {
    wait_for("a pod to be replaced", DEFAULT_TIMEOUT, async || {
        nodes.replaced(pods).pop()
    })
    .await
}

/// Creates a network with `stellar-operator init FLAGS`, so that the operator generates its quorum sets. Waits until
/// its `count` validators vote.
pub(crate) async fn create_network(flags: &str, count: usize) -> (Network, UserManagedNodes) {
    let network = Network::new(flags).await;
    network.apply();
    let nodes = UserManagedNodes::new(&Cluster::connect(), NAMESPACE, 4);
    wait_for_rollout(&nodes, count, &BTreeMap::new()).await;
    (network, nodes)
}

/// Waits until `count` validators vote with nothing left to roll out, and all `old_pods` have been replaced.
pub(crate) async fn wait_for_rollout(nodes: &UserManagedNodes, count: usize, old_pods: &BTreeMap<String, String>) {
    let mut last_reasons = String::new();
    wait_for(&format!("{count} validators at rest"), LONG, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let command = "get stellarnodes --no-headers -o custom-columns=:.metadata.name,:.status.conditions[*].reason";
        let reasons = nodes.kubectl(command, "").expect_success("the conditions");
        if reasons != last_reasons {
            println!("{reasons}");
            last_reasons = reasons;
        }

        // `Loaded` and `Linked` are the reasons of `PeersReady` that need no restart.
        let is_idle = |line: &&str| {
            let has = |reason| line.split([' ', ',']).any(|word| word == reason);
            line.starts_with("validator") && has("PodReady") && has("UpToDate") && (has("Loaded") || has("Linked"))
        };
        (last_reasons.lines().filter(is_idle).count() == count && nodes.replaced(old_pods).len() == old_pods.len())
            .then_some(())
    })
    .await;
}

/// Merges `spec` into the spec of a StellarNode. `name` may be several names, separated by spaces.
pub(crate) fn patch_spec(nodes: &UserManagedNodes, name: &str, spec: &Value) {
    let command = format!("patch stellarnode {name} --type merge --patch-file /dev/stdin");
    nodes
        .kubectl(&command, &json!({ "spec": spec }).to_string())
        .expect_success(name);
}

pub(crate) fn patch_all(nodes: &UserManagedNodes, spec: &Value) {
    let names = nodes
        .kubectl("get stellarnodes -o jsonpath={.items[*].metadata.name}", "")
        .expect_success("the names");
    patch_spec(nodes, &names, spec);
}

/// Returns a spec patch that replaces the pod and does no harm. It also undoes a bad version and a suspension.
pub(crate) fn good_change() -> Value {
    json!({ "version": version("core"), "suspended": false, "podAnnotations": { "example.org/build": "2" } })
}

/// Returns a protected Helm release with one validator for each seed number.
///
/// Without an archive, a pod must come back within the ledgers that its peers remember. These settings extend
/// that to 90 ledgers: see docs/archives.md.
pub(crate) fn protected_release(name: &str, seeds: impl IntoIterator<Item = usize>) -> Release {
    let release = Release::new(name, seeds).with_config("PUBLIC_HTTP_PORT", true);
    release
        .with_config("MAX_SLOTS_TO_REMEMBER", 120)
        .with_config("PARALLEL_LEDGER_APPLY", false)
}

/// Runs `stellar-operator wait`, and prints its output under the heading `step`.
pub(crate) fn wait_until_ready(nodes: &UserManagedNodes, step: &str) {
    println!("== {step}\n{}", nodes.run("wait --timeout 5m"));
}
