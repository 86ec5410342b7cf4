//! Validators join and leave a network with a generated quorum set.

use serde_json::json;
use test_kit::wait_for;

use super::assert_closes_ledgers;
use crate::fixtures::{create_network, good_change, patch_all, patch_spec, wait_for_rollout};
use crate::network::{LONG, Network};

/// Returns how many pod templates each of the first four validators has had.
fn template_counts(network: &Network) -> [usize; 4] {
    let revisions = network.kubectl("get controllerrevisions -o name");
    [1, 2, 3, 4].map(|number| revisions.matches(&format!("/validator-{number}-")).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_or_suspending_a_validator_restarts_each_other_validator_once() {
    let (network, nodes) = create_network("--throwaway", 4).await;
    let before = template_counts(&network);

    let pods = nodes.pods();
    network.run_checked("init own --add-validator");
    network.apply();
    wait_for_rollout(&nodes, 5, &pods).await;
    assert_eq!(template_counts(&network), before.map(|count| count + 1));

    let pods = nodes.pods();
    patch_spec(&nodes, "validator-5", &json!({ "suspended": true }));
    wait_for_rollout(&nodes, 4, &pods).await;
    assert_closes_ledgers(&nodes, "validator-1", 20).await;
    // The set of four brings the first template back, whereas a restart for peers would add another.
    assert_eq!(template_counts(&network), before.map(|count| count + 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn spec_change_and_removal_of_a_validator_both_roll_out_when_simultaneous() {
    let (network, nodes) = create_network("--throwaway --validators 5", 5).await;
    let before = template_counts(&network);
    let pods = nodes.pods();

    patch_all(&nodes, &good_change());
    network.kubectl("delete stellarnode validator-5");

    wait_for("all five pods to be gone", LONG, async || {
        (nodes.replaced(&pods).len() == 5).then_some(())
    })
    .await;
    wait_for_rollout(&nodes, 4, &pods).await;
    // The spec change and the smaller quorum set each add a template.
    assert_eq!(template_counts(&network), before.map(|count| count + 2));
    assert_closes_ledgers(&nodes, "validator-1", 5).await;
}
