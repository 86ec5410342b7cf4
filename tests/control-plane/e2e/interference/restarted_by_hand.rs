//! `kubectl rollout restart` of a StatefulSet during a rollout by the operator. Manual restarts are not counted, the
//! operator still takes down one validator at a time, and a pod that read the new list this way is not restarted again.

use super::peers_list::PeersList;
use super::{Rollout, all_have_new_version, assert_one_at_a_time, four_at_rest, holder, sparing_two, with_more};
use test_kit::{DEFAULT_TIMEOUT, FIVE, FOUR, Options, TestEnv, wait_for};

fn restart(env: &TestEnv, name: &str) {
    env.kubectl(&["rollout", "restart", &format!("statefulset/{name}")])
        .expect_success("rollout restart");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_validator_restarted_by_hand_needs_no_slot() {
    let env = TestEnv::start("restarted-waiting", Options::default()).await;
    let validators = sparing_two();
    let downs = four_at_rest(&env, &validators).await;
    let list = PeersList::watch(&env).await;

    env.apply(&validators.manifests(5..=5));
    let first = wait_for("the first slot", DEFAULT_TIMEOUT, async || holder(&env)).await;
    let waiting = FOUR.into_iter().rfind(|name| *name != first).expect("others wait");
    restart(&env, waiting);
    env.wait_until_converged(&FIVE).await;
    env.wait_for_free_slots().await;
    let history = env.recorder().history();
    let counts = history.outage_counts();
    let expected = with_more(&downs, &FOUR, 1);
    for name in FOUR {
        assert_eq!(counts[name], expected[name], "{name}:\n{history}");
    }
    assert_one_at_a_time(&env, &[waiting]);
    list.assert_at_least(4);
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_and_waiting_validator_restarted_by_hand_get_the_new_version() {
    let env = TestEnv::start("restarted-holder", Options::default()).await;
    let downs = four_at_rest(&env, &sparing_two()).await;
    let list = PeersList::watch(&env).await;

    let rollout = Rollout::begin(&env).await;
    let (first, waiting) = (rollout.first.as_str(), rollout.waiting);
    restart(&env, first);
    // On a busy machine the first may have given back its slot before, and needs none for this restart.
    let has_slot = holder(&env).as_deref() == Some(first);
    restart(&env, waiting);
    all_have_new_version(&env, &FOUR).await;
    env.wait_until_converged(&FOUR).await;
    let history = env.recorder().history();
    let counts = history.outage_counts();
    for name in FOUR {
        let by_hand = usize::from(name == first || name == waiting);
        let most = rollout.downs(&env, name, by_hand);
        // Kubernetes may combine two changes of a template into one restart.
        let new = counts[name] - downs[name];
        assert!((1..=most).contains(&new), "{name}: {new} times down\n{history}");
    }
    let needed_no_slot = if has_slot { vec![waiting] } else { vec![first, waiting] };
    assert_one_at_a_time(&env, &needed_no_slot);
    list.assert_at_least(4);
}
