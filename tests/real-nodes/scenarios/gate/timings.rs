//! Measures an upgrade and a join, from the change to the last Ready pod.

use jiff::Timestamp;
use test_kit::UserManagedNodes;

use super::{HOLD_SECONDS, assert_closes_ledgers};
use crate::fixtures::{create_network, good_change, patch_all, wait_for_rollout};

/// Makes a change that must replace every pod and end with `count` validators. Returns its duration in seconds.
#[expect(clippy::disallowed_methods, reason = "the kubelets use the real clock")]
async fn measure(nodes: &UserManagedNodes, count: usize, change: impl FnOnce()) -> i64 {
    let pods = nodes.pods();
    let started = Timestamp::now();
    change();

    // The second wait covers a late restart, and lets the last slot end before the next measurement.
    wait_for_rollout(nodes, count, &pods).await;
    assert_closes_ledgers(nodes, "validator-1", HOLD_SECONDS).await;
    wait_for_rollout(nodes, count, &pods).await;

    let field = "{.items[*].status.conditions[?(@.type=='Ready')].lastTransitionTime}";
    let command = format!("get pods -l app.kubernetes.io/component=validator -o jsonpath={field}");
    let times = nodes.kubectl(&command, "").expect_success("the pods");
    let last_ready: Timestamp = times.split(' ').max().unwrap().parse().unwrap();
    assert!(last_ready > started);
    last_ready.duration_since(started).as_secs()
}

#[tokio::test(flavor = "multi_thread")]
async fn measures_an_upgrade_of_four_validators_and_the_join_of_a_fifth() {
    let (network, nodes) = create_network("--throwaway", 4).await;
    assert_closes_ledgers(&nodes, "validator-1", HOLD_SECONDS).await;

    let seconds = measure(&nodes, 4, || patch_all(&nodes, &good_change())).await;
    println!("the upgrade of four took {seconds} s");

    network.run_checked("init own --add-validator");
    let seconds = measure(&nodes, 5, || network.apply()).await;
    println!("the join took {seconds} s");
}
