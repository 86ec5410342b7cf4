//! A user runs `kubectl rollout restart` on a StatefulSet during the operator's rollout. The operator still takes down
//! one validator at a time, and does not restart a pod again that has read the new peer list this way.

use test_kit::{DEFAULT_TIMEOUT, FIVE, FOUR, Options, TestEnv, wait_for};

use super::fixtures::{
    Rollout, add_outages, create_four_converged, slot_holder, validators_with_two_to_spare, wait_for_new_version,
};
use super::peers_list::PeerListRecorder;
use crate::fixtures::assert_one_down_at_a_time_except;

fn restart_by_hand(env: &TestEnv, name: &str) {
    env.kubectl(&["rollout", "restart", &format!("statefulset/{name}")])
        .expect_success("rollout restart");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_validator_is_not_restarted_again_after_a_manual_restart() {
    let env = TestEnv::start("restarted-waiting", Options::default()).await;
    let validators = validators_with_two_to_spare();
    let outages = create_four_converged(&env, &validators).await;
    let list = PeerListRecorder::start(&env).await;

    env.apply(&validators.manifests(5..=5));
    let first = wait_for("the first slot", DEFAULT_TIMEOUT, async || slot_holder(&env)).await;
    let waiting = FOUR
        .into_iter()
        .rfind(|name| *name != first)
        .expect("another validator");
    restart_by_hand(&env, waiting);
    env.wait_until_converged(&FIVE).await;
    env.wait_for_free_slots().await;

    let history = env.recorder().history();
    let counts = history.outage_counts();
    let expected = add_outages(&outages, &FOUR, 1);
    for name in FOUR {
        assert_eq!(counts[name], expected[name], "{name}:\n{history}");
    }
    assert_one_down_at_a_time_except(&history, &[waiting]);
    list.assert_never_fewer_peers_than(4);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_completes_when_validators_are_restarted_by_hand() {
    let env = TestEnv::start("restarted-holder", Options::default()).await;
    let outages = create_four_converged(&env, &validators_with_two_to_spare()).await;
    let list = PeerListRecorder::start(&env).await;

    let rollout = Rollout::begin(&env).await;
    let first = rollout.first.as_str();
    let waiting = rollout.waiting;
    restart_by_hand(&env, first);
    // On a busy machine the first validator may have released its slot before this restart.
    let has_slot = slot_holder(&env).as_deref() == Some(first);
    restart_by_hand(&env, waiting);
    wait_for_new_version(&env, &FOUR).await;
    env.wait_until_converged(&FOUR).await;

    let history = env.recorder().history();
    let counts = history.outage_counts();
    for name in FOUR {
        let by_hand = usize::from(name == first || name == waiting);
        let max_outages = rollout.max_outages(&env, name, by_hand);
        // Kubernetes may combine two changes of a template into one restart.
        let new_outages = counts[name] - outages[name];
        assert!(
            (1..=max_outages).contains(&new_outages),
            "{name}: {new_outages} times down\n{history}"
        );
    }
    let needed_no_slot = if has_slot { vec![waiting] } else { vec![first, waiting] };
    assert_one_down_at_a_time_except(&history, &needed_no_slot);
    list.assert_never_fewer_peers_than(4);
}
