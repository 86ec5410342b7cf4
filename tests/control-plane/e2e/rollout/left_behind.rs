//! If a validator serves but does not vote while the others do, its status names possible causes once the next
//! checkpoint is overdue.

use std::time::Duration;

use serde_json::json;
use test_kit::{Options, TestEnv, Validators, wait_for};

use crate::fixtures::patch_spec;

#[tokio::test(flavor = "multi_thread")]
async fn validator_that_stays_behind_is_reported_with_possible_causes() {
    // A running validator counts as left behind once it has not voted for twice `--catch-up`.
    let env = TestEnv::start("stays-behind", Options::default().with("--catch-up", "15s")).await;
    env.create_stable_network(&Validators::new(4), 4).await;

    // Sets when the simulated pod starts to vote; `None` restores the default.
    let set_voting_after = |delay: Option<&str>| {
        let spec = json!({ "podAnnotations": { "test.stellar.org/voting-after": delay } });
        patch_spec(&env, "validator-4", &spec);
    };
    let timeout = Duration::from_secs(60);
    let wait_for_voting_reason = async |reason: &str| {
        wait_for(reason, timeout, async || {
            (env.reason("validator-4", "Voting").as_deref() == Some(reason)).then_some(())
        })
        .await;
    };

    set_voting_after(Some("never"));
    // The simulated pod runs no sidecar, so nothing confirms that stellar-core is catching up.
    wait_for_voting_reason("PodNotReady").await;
    wait_for_voting_reason("LeftBehind").await;
    let message = wait_for("an Event", timeout, async || {
        env.events("validator-4", "LeftBehind").pop()
    })
    .await;
    assert!(message.contains("docs/archives.md"), "{message}");
    assert_eq!(env.recorder().history().voting().len(), 3, "three keep voting");

    set_voting_after(None);
    wait_for_voting_reason("PodReady").await;
}
