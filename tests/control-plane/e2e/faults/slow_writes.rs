//! A write without an answer delays no other write: the operator updates the list at once, even if Events and one
//! StatefulSet cannot be written.

use serde_json::json;
use stellar_k8s::labels;
use test_kit::{Call, DEFAULT_TIMEOUT, FOUR, Operator, Options, Proxy, RequestAction, TestEnv, Validators, wait_for};

async fn three(name: &str) -> (TestEnv, Validators, Proxy, Operator) {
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
    let (env, _validators, proxy, _operator) = three("slow-events").await;
    let start = env.log().len();
    let list = env.peers();
    proxy.set_handler(|call| {
        if call.path.contains("/events") {
            RequestAction::Lost
        } else {
            RequestAction::Pass
        }
    });
    // Each repair sends an Event to each member. If the next repair waited for that, the operator would give up an
    // Event between any two repairs. A busy machine may need several edits until two are repaired in that time.
    let not_sent = "Event not sent";
    wait_for("two repairs while Events are in flight", DEFAULT_TIMEOUT, async || {
        let edit = json!({ "data": { "KNOWN_PEERS": "192.0.2.1:11625" } }).to_string();
        env.kubectl(&["patch", "configmap/stellar-peers", "--type=merge", "-p", &edit])
            .expect_success("edit");
        wait_for("the list to be put right", DEFAULT_TIMEOUT, async || {
            (env.peers() == list).then_some(())
        })
        .await;
        let log = log_since(&env, start);
        let mut between = log.split(not_sent);
        between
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
async fn an_unanswered_stateful_set_write_does_not_delay_the_list() {
    let (env, validators, proxy, _operator) = three("slow-record").await;
    let start = env.log().len();
    let is_record = |call: &Call| call.path.contains("/statefulsets/validator-4") && call.body.contains(labels::MEMBER);
    proxy.set_handler(move |call| {
        if is_record(call) {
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
    let (before, line) = log.split_once(not_written).expect("it is there");
    let written = before
        .lines()
        .any(|line| line.contains("peer list written") && line.contains("peers=4"));
    assert!(written, "the operator wrote the list first:\n{before}");
    assert!(line.starts_with("; will retry"), "{line}");
    let level = before.lines().last().unwrap_or_default();
    assert!(level.contains("ERROR"), "{level}");

    proxy.set_handler(|_| RequestAction::Pass);
    env.wait_until_converged(&FOUR).await;
}
