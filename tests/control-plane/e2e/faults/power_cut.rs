//! All pods of six validators are lost at once. If their pods are of an earlier version, which does not dial peers
//! while it runs, the operator restarts as few members as reconnect the group, one at a time, and then stops.
//!
//! `src/controller/simulator/power_cut_tests.rs` varies the delay of the kubelets and the number of lost pods.

use std::time::Duration;

use test_kit::{Options, PodLoss};

/// Longer than every wait of the operator in these tests, `--restart-fuse` included.
const IDLE_TIME: Duration = Duration::from_secs(14);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// New pods read the peer list as it was this many seconds ago. `--propagation` is set to twice that.
const KUBELET_DELAY_SECONDS: &str = "3";

#[tokio::test(flavor = "multi_thread")]
async fn losing_all_six_pods_costs_at_most_three_restarts_with_slow_kubelets() {
    let options = Options::default()
        .with("--restart-fuse", "10s")
        .with("--propagation", "6s");
    let loss = PodLoss {
        lost: 6,
        dials_peers: false,
        read_late: Some(KUBELET_DELAY_SECONDS),
        calm: IDLE_TIME,
        patience: CONNECT_TIMEOUT,
    };

    // The new pods load only old addresses, so at least one has to restart.
    loss.assert_restart_count("power-cut-late", options, 1..=3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_all_six_pods_costs_no_restart_if_they_dial_their_peers() {
    let loss = PodLoss {
        lost: 6,
        dials_peers: true,
        read_late: Some(KUBELET_DELAY_SECONDS),
        calm: IDLE_TIME,
        patience: CONNECT_TIMEOUT,
    };
    let options = Options::default().with("--restart", "live").with("--propagation", "6s");

    loss.assert_restart_count("power-cut-live", options, 0..=0).await;
}
