//! A change has failed or is waiting, and a second fault halts the network. The change must reach no further validator.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{UserManagedNodes, wait_for};
use tokio::time::sleep;

use super::{HOLD_SECONDS, OBSERVATION, assert_closes_ledgers, override_preflight};
use crate::firewall::Firewall;
use crate::fixtures::{create_network, patch_all, wait_for_rollout};
use crate::network::{LONG, Network, version};

/// Returns the validators whose stored pod template contains `text`.
fn templates_with(network: &Network, text: &str) -> Vec<String> {
    let list: Value = serde_json::from_str(&network.kubectl("get statefulsets -o json")).unwrap();
    let stateful_sets = list["items"].as_array().unwrap().iter();
    stateful_sets
        .filter(|set| set["spec"]["template"].to_string().contains(text))
        .map(|set| set["metadata"]["name"].as_str().unwrap().to_owned())
        .collect()
}

/// Creates four validators and gives them all a `change`, which fails at `validator-1`.
async fn create_failed_rollout(change: &Value) -> (Network, UserManagedNodes) {
    let (network, nodes) = create_network("--validators 4", 4).await;
    patch_all(&nodes, change);
    if change["version"].is_string() {
        override_preflight(&nodes, "validator-1").await;
    }
    sleep(OBSERVATION).await;
    network.run("peers");
    (network, nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_spreads_no_crashing_change() {
    const COMMAND: &str = "no-such-command";
    let probe = json!({ "exec": { "command": ["sh", "-c", COMMAND] }, "periodSeconds": 1, "failureThreshold": 1 });
    let (network, nodes) = create_failed_rollout(&json!({ "probes": { "startup": probe } })).await;
    assert_eq!(templates_with(&network, COMMAND), ["validator-1"]);

    // `validator-1` votes for a moment at each start, which would end the halt before the others report it.
    wait_for("a long back-off of validator-1", 2 * LONG, async || {
        sleep(Duration::from_secs(3)).await;
        let fields = "{.status.containerStatuses[*].state.waiting.message}";
        let message = network.kubectl(&format!("get pod validator-1-0 -o jsonpath={fields}"));
        (message.contains("back-off 2m40s") || message.contains("back-off 5m0s")).then_some(())
    })
    .await;
    network.allow_deletion("pvc/data-validator-2-0");
    network.kubectl("delete pvc/data-validator-2-0 pod/validator-2-0");
    network
        .wait_for_condition("validator-3", "Ledger", "validator-1 got a changed pod template")
        .await;
    sleep(2 * OBSERVATION).await;

    let (_, status) = network.run("peers");
    assert_eq!(templates_with(&network, COMMAND), ["validator-1"], "{status}");

    patch_all(&nodes, &json!({ "probes": null }));
    wait_for_rollout(&nodes, 4, &BTreeMap::new()).await;
    assert_closes_ledgers(&nodes, "validator-2", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_that_cannot_start_for_a_while_gets_no_failed_change() {
    let typo = format!("{}-typo", version("core").unwrap());
    let (network, nodes) = create_failed_rollout(&json!({ "version": typo })).await;
    let name = network.kubectl("get stellarnode validator-2 -o jsonpath={.spec.validatorConfig.seedSecretRef}");
    let stored: Value = serde_json::from_str(&network.kubectl(&format!("get secret {name} -o json"))).unwrap();
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "data": stored["data"] });

    network.kubectl(&format!("delete secret/{name} pod/validator-2-0"));
    sleep(OBSERVATION + Duration::from_secs(60)).await;
    network.run("peers");
    nodes
        .kubectl("create -f -", &secret.to_string())
        .expect_success("the Secret");

    network.wait_for_condition("validator-2", "Voting", "PodReady").await;
    assert_closes_ledgers(&nodes, "validator-2", 5).await;
    assert_eq!(templates_with(&network, &typo), ["validator-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn halt_releases_no_requested_restart() {
    let (network, nodes) = create_network("--validators 4", 4).await;
    let pods = nodes.pods();
    // `validator-1` stops voting first, so only its restart is a repair.
    let first_cut = Firewall::peer_port("validator-1");
    network.wait_for_condition("validator-1", "Ready", "PodNotReady").await;
    network.run_checked("restart --all");
    sleep(Duration::from_secs(HOLD_SECONDS)).await;

    let second_cut = Firewall::peer_port("validator-2");
    network.wait_for_condition("validator-3", "Ready", "PodNotReady").await;
    sleep(OBSERVATION).await;

    network.run("peers");
    assert_eq!(nodes.replaced(&pods), ["validator-1-0"]);

    drop((first_cut, second_cut));
    wait_for("the other restarts", 2 * LONG, async || {
        sleep(Duration::from_secs(3)).await;
        (nodes.replaced(&pods).len() == 4).then_some(())
    })
    .await;
    wait_for_rollout(&nodes, 4, &pods).await;
}
