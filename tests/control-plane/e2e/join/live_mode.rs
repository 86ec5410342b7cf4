//! With `--restart live` a new network, a join and a suspension cause no restart.

use test_kit::{FOUR, Options, TestEnv, Validators};

use super::fixtures::add_one_validator_and_suspend_another;
use crate::fixtures::{condition_message, wait_until_connected};

#[tokio::test(flavor = "multi_thread")]
async fn joins_and_suspensions_cause_no_restart() {
    let env = TestEnv::start("live", Options::default().with("--restart", "live")).await;
    let validators = Validators::new(5);

    // The first pods start without a list.
    env.apply(&validators.manifests(1..=4));
    wait_until_connected(&env, &FOUR).await;
    add_one_validator_and_suspend_another(&env, &validators).await;

    let history = env.recorder().history();
    assert!(history.pod_counts().values().all(|count| *count == 1), "{history}");
    let message = condition_message(&env, "validator-1", "PeersReady").unwrap();
    assert!(message.contains("connects to new members while it runs"), "{message}");
}
