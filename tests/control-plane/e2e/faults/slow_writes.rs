//! A write that gets no response delays no other write: the operator updates the peer list at once, even if Events or
//! one StatefulSet cannot be written.

use serde_json::json;
use stellar_k8s::labels;
use test_kit::{Call, DEFAULT_TIMEOUT, FOUR, Operator, Options, Proxy, RequestAction, TestEnv, Validators, wait_for};

use crate::fixtures::merge_patch;

/// Starts an operator behind a proxy, and three of four validators.
async fn start_network_behind_proxy(name: &str) -> (TestEnv, Validators, Proxy, Operator) {
    let env = TestEnv::without_operator(name).await;
    let proxy = Proxy::start(env.cluster()).await;
    let operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    (env, validators, proxy, operator)
}

/// The operator's log from byte `start` on.
fn log_since(env: &TestEnv, start: usize) -> String {
    env.log()[start..].to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_event_writes_do_not_delay_the_list() {
    let (env, _validators, proxy, _operator) = start_network_behind_proxy("slow-events").await;
    let start = env.log().len();
    let list = env.peers();
    proxy.set_handler(|call| {
        if call.path.contains("/events") {
            RequestAction::Lost
        } else {
            RequestAction::Pass
        }
    });

    // Each repair of the list sends Events. If repairs waited for them, the log would have `not_sent` between any two
    // repairs. So edit the list until it has two repairs in a row, which may take a while on a busy machine.
    let not_sent = "Event not sent";
    wait_for("two repairs while Events are in flight", DEFAULT_TIMEOUT, async || {
        let edit = json!({ "data": { "KNOWN_PEERS": "192.0.2.1:11625" } });
        merge_patch(&env, "configmap/stellar-peers", &edit);
        wait_for("the list to be repaired", DEFAULT_TIMEOUT, async || {
            (env.peers() == list).then_some(())
        })
        .await;
        let log = log_since(&env, start);
        let mut between_failed_events = log.split(not_sent);
        between_failed_events
            .any(|part| part.matches("the change was reverted").count() >= 2)
            .then_some(())
    })
    .await;
    wait_for("the operator to give up the Events", DEFAULT_TIMEOUT, async || {
        log_since(&env, start).contains(not_sent).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unanswered_stateful_set_write_does_not_delay_the_list() {
    let (env, validators, proxy, _operator) = start_network_behind_proxy("slow-record").await;
    let start = env.log().len();
    let records_membership =
        |call: &Call| call.path.contains("/statefulsets/validator-4") && call.body.contains(labels::MEMBER);
    proxy.set_handler(move |call| {
        if records_membership(call) {
            RequestAction::Lost
        } else {
            RequestAction::Pass
        }
    });

    env.apply(&validators.manifests([4]));
    let not_written = "failed to record the validator's membership on its StatefulSet";
    wait_for(
        "the operator to give up the membership for now",
        DEFAULT_TIMEOUT,
        async || log_since(&env, start).contains(not_written).then_some(()),
    )
    .await;

    let log = log_since(&env, start);
    let (before, rest_of_error) = log.split_once(not_written).expect("the error in the log");
    let was_list_written = before
        .lines()
        .any(|entry| entry.contains("peer list written") && entry.contains("peers=4"));
    assert!(was_list_written, "the operator wrote the list first:\n{before}");
    assert!(rest_of_error.starts_with("; will retry"), "{rest_of_error}");
    let start_of_error = before.lines().last().unwrap_or_default();
    assert!(start_of_error.contains("ERROR"), "{start_of_error}");

    proxy.set_handler(|_| RequestAction::Pass);
    env.wait_until_converged(&FOUR).await;
}
