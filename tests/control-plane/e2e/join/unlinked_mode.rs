//! With `--restart unlinked` a join and a suspension cause no restart, and the group stays connected.

use test_kit::{FOUR, Options, TestEnv, Validators};

use super::fixtures::{IDLE_TIME, add_one_validator_and_suspend_another};
use crate::fixtures::wait_until_connected;

#[tokio::test(flavor = "multi_thread")]
async fn joins_and_suspensions_cause_no_restart() {
    let env = TestEnv::start("unlinked", Options::default().with("--restart", "unlinked")).await;
    let validators = Validators::new(5);
    env.apply(&validators.manifests(1..=4));
    wait_until_connected(&env, &FOUR).await;
    tokio::time::sleep(IDLE_TIME).await;
    let before = env.recorder().history().pod_counts();
    // If no pod found the others in the list at its start, it is enough that one restarts and loads their addresses.
    assert!(before.values().sum::<usize>() <= 5, "{before:?}");

    add_one_validator_and_suspend_another(&env, &validators).await;

    let history = env.recorder().history();
    let mut expected = before;
    expected.insert("validator-5".to_owned(), 1);
    assert_eq!(history.pod_counts(), expected, "no validator was restarted:\n{history}");
}
