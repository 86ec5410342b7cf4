//! Validators join and leave a network with a generated quorum set.

use serde_json::json;
use test_kit::wait_for;

use super::closes_ledgers;
use crate::fixtures::{at_rest, generated, good_change, patch_all, patch_spec};
use crate::network::{LONG, Network};

/// Returns how many pod templates each of the first four validators has had.
fn template_counts(network: &Network) -> [usize; 4] {
    let revisions = network.kubectl("get controllerrevisions -o name");
    [1, 2, 3, 4].map(|number| revisions.matches(&format!("/validator-{number}-")).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_or_suspending_a_validator_restarts_each_other_validator_once() {
    let (network, nodes) = generated("--throwaway", 4).await;
    let before = template_counts(&network);

    let pods = nodes.pods();
    network.run_checked("init own --add-validator");
    network.apply();
    at_rest(&nodes, 5, &pods).await;
    assert_eq!(template_counts(&network), before.map(|count| count + 1));

    let pods = nodes.pods();
    patch_spec(&nodes, "validator-5", &json!({ "suspended": true }));
    at_rest(&nodes, 4, &pods).await;
    closes_ledgers(&nodes, "validator-1", 20).await;
    // The set of four brings the first template back, whereas a restart for peers would add another.
    assert_eq!(template_counts(&network), before.map(|count| count + 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn spec_change_and_removal_of_a_validator_both_roll_out_when_simultaneous() {
    let (network, nodes) = generated("--throwaway --validators 5", 5).await;
    let before = template_counts(&network);
    let pods = nodes.pods();

    patch_all(&nodes, &good_change());
    network.kubectl("delete stellarnode validator-5");

    wait_for("all five pods to be gone", LONG, async || {
        (nodes.replaced(&pods).len() == 5).then_some(())
    })
    .await;
    at_rest(&nodes, 4, &pods).await;
    // The spec change and the smaller quorum set each add a template.
    assert_eq!(template_counts(&network), before.map(|count| count + 2));
    closes_ledgers(&nodes, "validator-1", 5).await;
}
