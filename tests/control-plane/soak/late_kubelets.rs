//! All pods of six validators are lost at once, with the shipped propagation time and kubelets that read ConfigMaps
//! late: at most three restarts follow, one at a time.

use std::time::Duration;

use test_kit::{Options, PodLoss};

/// `read_delay` is the number of seconds by which the kubelets' view of a ConfigMap lags.
async fn assert_power_cut_needs_few_restarts(name: &str, read_delay: Option<&'static str>) {
    // `--restart-fuse` is the minimum time between a validator's restarts for the same peers. It is short because the
    // validators were already restarted when the network was new. A short `--min-ready` speeds up each restart.
    let options = Options::as_shipped()
        .with("--restart-fuse", "60s")
        .with("--min-ready", "5s");
    let loss = PodLoss {
        lost: 6,
        // As in earlier releases, a running pod dials no new address, so at least one restart is needed.
        dials_peers: false,
        read_late: read_delay,
        // How long no further restart may follow: twice the propagation time plus the time of a restart.
        calm: Duration::from_secs(90),
        patience: Duration::from_secs(600),
    };

    loss.assert_restart_count(name, options, 1..=3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_needs_at_most_3_restarts_without_delay() {
    assert_power_cut_needs_few_restarts("cut", None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_needs_at_most_3_restarts_with_6s_delay() {
    assert_power_cut_needs_few_restarts("cut-6s", Some("6")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn power_cut_needs_at_most_3_restarts_with_30s_delay() {
    assert_power_cut_needs_few_restarts("cut-30s", Some("30")).await;
}
