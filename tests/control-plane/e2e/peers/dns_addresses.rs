//! With `--address-mode dns` the list holds DNS names. They survive restarts, so lost pods cause no restart or write.

use std::collections::BTreeSet;
use std::time::Duration;

use test_kit::{FOUR, Options, TestEnv, Validators, wait_for};

/// Longer than every wait of the operator in this test except `--restart-fuse`.
const IDLE_TIME: Duration = Duration::from_secs(8);

#[tokio::test(flavor = "multi_thread")]
async fn losing_all_pods_causes_no_restart() {
    let env = TestEnv::start("dns", Options::default().with("--address-mode", "dns")).await;
    env.apply(&Validators::new(4).manifests(1..=4));
    let address = |name: &&str| format!("{name}-0.{name}-headless.{}.svc.cluster.local:11625", env.namespace());
    let all_addresses: BTreeSet<String> = FOUR.iter().map(address).collect();
    let know_each_other = async || {
        // The trailing dot keeps resolvers from trying their search domains.
        let absolute = |peer: &String| peer.replace(".local:", ".local.:");
        let others = |name: &&str| {
            all_addresses
                .iter()
                .filter(|peer| **peer != address(name))
                .map(absolute)
                .collect()
        };
        let loaded = |name: &&str| env.rendered_peers(name) == Some(others(name));
        let all_vote = env.recorder().history().voting().len() == FOUR.len();
        (all_vote && env.peers() == all_addresses && FOUR.iter().all(loaded)).then_some(())
    };
    wait_for(
        "the validators to know each other by name",
        Duration::from_secs(120),
        know_each_other,
    )
    .await;
    env.wait_for_free_slots().await;
    let restarts = env.last_restarts(&FOUR);
    let list_before = env.get("configmap/stellar-peers").expect("the list");
    let old_addresses = env.addresses(&FOUR);

    let pods = FOUR.map(|name| format!("pod/{name}-0"));
    let mut delete = vec!["delete", "--wait=false"];
    delete.extend(pods.iter().map(String::as_str));
    env.kubectl(&delete).expect_success("delete");
    wait_for(
        "all pods to be back with new addresses",
        Duration::from_secs(60),
        async || {
            let new_addresses = env.addresses(&FOUR)?;
            let all_vote = env.recorder().history().voting().len() == FOUR.len();
            (all_vote
                && old_addresses
                    .as_ref()
                    .is_some_and(|before| before.is_disjoint(&new_addresses)))
            .then_some(())
        },
    )
    .await;
    // Nothing may happen in this time, so there is no condition to wait for.
    tokio::time::sleep(IDLE_TIME).await;

    assert!(know_each_other().await.is_some(), "the validators are still connected");
    assert_eq!(
        env.last_restarts(&FOUR),
        restarts,
        "the operator restarted no validator"
    );
    let after = env.get("configmap/stellar-peers").expect("the list");
    assert_eq!(
        after["metadata"]["resourceVersion"], list_before["metadata"]["resourceVersion"],
        "nothing was written"
    );
    // This damages the list and waits for the repair, which proves that the operator could have written.
    env.observe_idle_operator(Duration::ZERO).await;
}
