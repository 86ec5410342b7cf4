//! All pods of six validators are lost at once. If their pods are of an earlier version, which does not dial peers
//! while it runs, the operator restarts as few members as reconnect the group, one at a time, and then stops.
//!
//! `src/controller/simulator/power_cut_tests.rs` varies the delay of the kubelets and the number of lost pods.

use std::time::Duration;

use test_kit::{Options, PodLoss};

/// Longer than every wait of the operator in these tests, `--restart-fuse` included.
const IDLE_TIME: Duration = Duration::from_secs(14);

#[tokio::test(flavor = "multi_thread")]
async fn losing_all_six_pods_costs_at_most_three_restarts_with_slow_kubelets() {
    let options = Options::default()
        .with("--restart-fuse", "10s")
        .with("--propagation", "6s");
    let loss = PodLoss {
        lost: 6,
        dials_peers: false,
        read_late: Some("3"),
        calm: IDLE_TIME,
        patience: Duration::from_secs(120),
    };

    loss.assert_restart_count("power-cut-late", options, 1..=3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_all_six_pods_costs_no_restart_if_they_dial_their_peers() {
    let loss = PodLoss {
        lost: 6,
        dials_peers: true,
        read_late: Some("3"),
        calm: IDLE_TIME,
        patience: Duration::from_secs(120),
    };
    let options = Options::default().with("--restart", "live").with("--propagation", "6s");

    loss.assert_restart_count("power-cut-live", options, 0..=0).await;
}
