//! The operator does not restart validators without a cause.

use std::time::Duration;

use test_kit::{FOUR, Options, TestEnv, Validators};

use crate::fixtures::assert_one_down_at_a_time;

/// Six times `--propagation` in this test.
const IDLE_TIME: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn stable_network_has_no_restart_for_a_minute() {
    // On a busy machine a pod may join late or read an old list, and the short waits of other tests cost more restarts.
    let options = Options::default()
        .with("--join-wait", "10m")
        .with("--propagation", "10s");
    let env = TestEnv::start("left-alone", options).await;
    env.cold_start(&Validators::new(4), 4).await;
    let before = env.recorder().history();
    let max_pods = before.pod_counts().into_values().max();
    assert!(
        max_pods <= Some(2),
        "at most one restart connected the group:\n{before}"
    );

    env.observe_idle_operator(IDLE_TIME).await;

    let after = env.recorder().history();
    assert_eq!(after.pod_counts(), before.pod_counts(), "{after}");
    assert_eq!(after.voting().len(), FOUR.len(), "{after}");
    assert_one_down_at_a_time(&after);
}
