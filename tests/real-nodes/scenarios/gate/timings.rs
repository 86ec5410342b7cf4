//! Measures an upgrade and a join, from the change to the last Ready pod.

use jiff::Timestamp;
use test_kit::UserManagedNodes;

use super::stellar_nodes::{at_rest, generated, good_change, patch_all};
use super::{HOLD_SECONDS, closes_ledgers};

/// Makes a change that must replace every pod and end with `count` validators. Returns its duration in seconds.
#[expect(clippy::disallowed_methods, reason = "the kubelets use the real clock")]
async fn measure(guests: &UserManagedNodes, count: usize, change: impl FnOnce()) -> i64 {
    let pods = guests.pods();
    let began = Timestamp::now();
    change();

    // The second wait covers a late restart, and lets the last slot end before the next measurement.
    at_rest(guests, count, &pods).await;
    closes_ledgers(guests, "validator-1", HOLD_SECONDS).await;
    at_rest(guests, count, &pods).await;

    let field = "{.items[*].status.conditions[?(@.type=='Ready')].lastTransitionTime}";
    let command = format!("get pods -l app.kubernetes.io/component=validator -o jsonpath={field}");
    let times = guests.kubectl(&command, "").expect_success("the pods");
    let last_ready: Timestamp = times.split(' ').max().unwrap().parse().unwrap();
    assert!(last_ready > began);
    last_ready.duration_since(began).as_secs()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_of_four_and_a_join() {
    let (network, guests) = generated("--throwaway", 4).await;
    closes_ledgers(&guests, "validator-1", HOLD_SECONDS).await;

    let seconds = measure(&guests, 4, || patch_all(&guests, &good_change())).await;
    println!("the upgrade of four took {seconds} s");

    assert!(network.run("init own --add-validator").0);
    let seconds = measure(&guests, 5, || network.directory("apply")).await;
    println!("the join took {seconds} s");
}
