//! A stellar-core stops responding in a network of three, which then halts.

use std::time::Duration;

use serde_json::json;
use test_kit::wait_for;

use super::{HOLD_SECONDS, assert_closes_ledgers};
use crate::fixtures::{create_network, good_change, patch_all, wait_for_rollout};
use crate::network::{LONG, signal};

#[tokio::test(flavor = "multi_thread")]
async fn rollout_stops_when_the_first_changed_validator_hangs_after_ten_seconds() {
    let (network, nodes) = create_network("--validators 3", 3).await;
    let mut pods = nodes.pods();

    patch_all(&nodes, &good_change());
    wait_for("the first new pod to be Ready", LONG, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        // Prints `2True` once the pod has the annotation of `good_change` and is Ready.
        let fields = r#"{.metadata.annotations.example\.org/build}{.status.conditions[?(@.type=="Ready")].status}"#;
        let state = network.try_kubectl(&format!("get pod validator-1-0 -o jsonpath={fields}"));
        (state.stdout == "2True").then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    signal("validator-1", "-STOP");

    tokio::time::sleep(Duration::from_secs(2 * HOLD_SECONDS)).await;
    println!("{}", nodes.run("peers"));
    assert_eq!(nodes.replaced(&pods), ["validator-1-0"]);

    // Reverting the change replaces the hung pod.
    patch_all(&nodes, &json!({ "podAnnotations": { "example.org/build": null } }));
    pods.retain(|name, _| name == "validator-1-0");
    wait_for_rollout(&nodes, 3, &pods).await;
    assert_closes_ledgers(&nodes, "validator-1", 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_validator_is_reported_then_restarted_and_the_network_resumes() {
    let (_network, nodes) = create_network("--validators 3", 3).await;
    let pods = nodes.pods();
    let mut hung_pod = pods.clone();
    hung_pod.retain(|name, _| name == "validator-2-0");

    signal("validator-2", "-STOP");
    // The operator restarts a hung validator only after five minutes.
    tokio::time::sleep(Duration::from_secs(240)).await;
    let status = nodes.run("peers");
    println!("{status}");
    assert!(status.contains("CoreHung") && nodes.replaced(&pods).is_empty());

    wait_for_rollout(&nodes, 3, &hung_pod).await;
    assert_eq!(nodes.replaced(&pods), ["validator-2-0"]);
    assert_closes_ledgers(&nodes, "validator-2", 5).await;
}
