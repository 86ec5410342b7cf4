//! While the API server does not answer or answers with errors, the operator removes no peer and restarts no validator.
//! Afterwards it updates the list by itself.

use std::time::Duration;

use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, Proxy, RequestAction, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{after_one_restart_each, assert_one_down_at_a_time};

/// Applies `fault` to every request of the operator for `duration`, and deletes two of four pods meanwhile.
async fn assert_operator_survives_outage(name: &str, fault: RequestAction, duration: Duration) {
    let env = TestEnv::without_operator(name).await;
    let proxy = Proxy::start(env.cluster()).await;
    // The outage outlasts this Lease, so the operator also has to become the leader again.
    let options = Options::default().with("--lease-duration", "5s");
    let mut operator = env.ready_replica_behind(&options, &proxy).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    let before = env.recorder().history().pod_counts();
    let list = env.peers();

    proxy.set_handler(move |_| fault);
    proxy.close_watches();
    let fault_start = tokio::time::Instant::now();
    env.kubectl(&["delete", "pod/validator-1-0", "pod/validator-2-0", "--wait=false"])
        .expect_success("delete two pods");
    wait_for("both validators to vote again", DEFAULT_TIMEOUT, async || {
        let history = env.recorder().history();
        let are_back = history.voting().len() == 4
            && history.pod_counts().values().sum::<usize>() == before.values().sum::<usize>() + 2;
        are_back.then_some(())
    })
    .await;
    assert_eq!(env.peers(), list, "the list is unchanged during the fault");
    // The duration is part of the fault, so there is no condition to wait for.
    tokio::time::sleep_until(fault_start + duration).await;
    assert!(operator.is_alive(), "the operator keeps running");

    proxy.set_handler(|_| RequestAction::Pass);
    wait_for("the list to have the new addresses", DEFAULT_TIMEOUT, async || {
        (Some(env.peers()) == env.addresses(&FOUR)).then_some(())
    })
    .await;
    env.wait_for_free_slots().await;

    let mut after = before;
    for name in &TWO {
        *after.entry((*name).to_owned()).or_default() += 1;
    }
    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts(),
        after,
        "the test deleted two pods, the operator restarted none:\n{history}"
    );
    assert!(operator.is_ready().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_a_minute_without_responses() {
    assert_operator_survives_outage("api-silent", RequestAction::Lost, Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_500_errors() {
    assert_operator_survives_outage("api-500", RequestAction::Refused(500), Duration::from_secs(20)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_429_errors() {
    assert_operator_survives_outage("api-429", RequestAction::Refused(429), Duration::from_secs(20)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_watches_expire_with_410() {
    assert_operator_survives_outage("api-410", RequestAction::Refused(410), Duration::from_secs(20)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_completes_when_each_request_takes_three_seconds() {
    let env = TestEnv::without_operator("api-slow").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let before = env.recorder().history().pod_counts();

    // The operator still renews its Lease in time.
    proxy.set_handler(|_| RequestAction::Late(Duration::from_secs(3)));
    env.apply(&validators.manifests([4]));
    env.wait_until_converged_within(&FOUR, DEFAULT_TIMEOUT * 4).await;
    env.wait_for_free_slots_within(DEFAULT_TIMEOUT * 4).await;

    let mut expected = after_one_restart_each(&before);
    expected.insert("validator-4".to_owned(), 1);
    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), expected, "{history}");
    assert_one_down_at_a_time(&history);
}
