//! Validators join and leave a network with a generated quorum set.

use serde_json::json;
use test_kit::wait_for;

use super::closes_ledgers;
use super::stellar_nodes::{at_rest, generated, good_change, patch, patch_all};
use crate::network::{LONG, Network};

/// Returns how many pod templates each of the first four validators has had.
fn template_counts(network: &Network) -> [usize; 4] {
    let revisions = network.kubectl("get controllerrevisions -o name");
    [1, 2, 3, 4].map(|number| revisions.matches(&format!("/validator-{number}-")).count())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_and_a_suspension_each_cost_one_restart() {
    let (network, guests) = generated("--throwaway", 4).await;
    let before = template_counts(&network);

    let pods = guests.pods();
    assert!(network.run("init own --add-validator").0);
    network.directory("apply");
    at_rest(&guests, 5, &pods).await;
    assert_eq!(template_counts(&network), before.map(|count| count + 1));

    let pods = guests.pods();
    patch(&guests, "validator-5", &json!({ "suspended": true }));
    at_rest(&guests, 4, &pods).await;
    closes_ledgers(&guests, "validator-1", 20).await;
    // The set of four brings the first template back, whereas a restart for peers would add another.
    assert_eq!(template_counts(&network), before.map(|count| count + 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_commit_removes_the_fifth_and_changes_the_others() {
    let (network, guests) = generated("--throwaway --validators 5", 5).await;
    let before = template_counts(&network);
    let pods = guests.pods();

    patch_all(&guests, &good_change());
    network.kubectl("delete stellarnode validator-5");

    wait_for("the smaller set", LONG, async || {
        (guests.replaced(&pods).len() == 5).then_some(())
    })
    .await;
    at_rest(&guests, 4, &pods).await;
    assert_eq!(template_counts(&network), before.map(|count| count + 2));
    closes_ledgers(&guests, "validator-1", 5).await;
}
