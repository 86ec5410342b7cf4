//! A stellar-core stops responding in a network of three, which then halts.

use std::time::Duration;

use serde_json::json;
use test_kit::wait_for;

use super::stellar_nodes::{at_rest, generated, good_change, patch_all};
use super::{HOLD_SECONDS, closes_ledgers};
use crate::network::{LONG, signal};

#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_hangs_after_ten_seconds_reaches_one_of_three() {
    let (network, guests) = generated("--validators 3", 3).await;
    let mut pods = guests.pods();

    patch_all(&guests, &good_change());
    wait_for("the first new pod to be Ready", LONG, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let fields = r#"{.metadata.annotations.example\.org/build}{.status.conditions[?(@.type=="Ready")].status}"#;
        let state = network.try_kubectl(&format!("get pod validator-1-0 -o jsonpath={fields}"));
        (state.stdout == "2True").then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    signal("validator-1", "-STOP");

    tokio::time::sleep(Duration::from_secs(2 * HOLD_SECONDS)).await;
    println!("{}", guests.run("peers"));
    assert_eq!(guests.replaced(&pods), ["validator-1-0"]);

    patch_all(&guests, &json!({ "podAnnotations": { "example.org/build": null } }));
    pods.retain(|name, _| name == "validator-1-0");
    at_rest(&guests, 3, &pods).await;
    closes_ledgers(&guests, "validator-1", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_validator_is_restarted_and_the_network_continues() {
    let (_network, guests) = generated("--validators 3", 3).await;
    let pods = guests.pods();
    let mut hung_pod = pods.clone();
    hung_pod.retain(|name, _| name == "validator-2-0");

    signal("validator-2", "-STOP");
    tokio::time::sleep(Duration::from_secs(240)).await;
    let status = guests.run("peers");
    println!("{status}");
    assert!(status.contains("CoreHung") && guests.replaced(&pods).is_empty());

    at_rest(&guests, 3, &hung_pod).await;
    assert_eq!(guests.replaced(&pods), ["validator-2-0"]);
    closes_ledgers(&guests, "validator-2", 5).await;
}
