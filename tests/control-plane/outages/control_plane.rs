//! The control plane hangs, or is killed and restarted. The operator removes no address, restarts no validator, and
//! handles later changes.

use std::time::Duration;

use test_kit::{FOUR, Options, TestEnv};

use crate::component::Component;
use crate::fixtures::{
    assert_fifth_validator_joins, assert_no_extra_restarts, replace_pod, start_four_validators, wait_for_control_plane,
};

const MINUTE: Duration = Duration::from_secs(60);

/// Causes the fault while four validators are idle. Afterwards, the operator must handle a lost pod and a new
/// validator.
async fn assert_recovers_from(name: &str, fault: impl AsyncFnOnce(&TestEnv)) {
    let env = TestEnv::start(name, Options::default().with("--lease-duration", "5s")).await;
    let (validators, mut pod_counts) = start_four_validators(&env).await;
    let list = env.peers();

    fault(&env).await;
    wait_for_control_plane(&env).await;

    assert_eq!(env.peers(), list, "the fault changed the peer list");
    assert_no_extra_restarts(&env, &pod_counts).await;

    replace_pod(&env, FOUR[0], &mut pod_counts).await;
    assert_no_extra_restarts(&env, &pod_counts).await;
    assert_fifth_validator_joins(&env, &validators, pod_counts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_the_api_server_is_killed() {
    assert_recovers_from("api-killed", async |env| {
        env.recorder().allow_watch_errors();
        Component::find("kube-apiserver").kill_and_restart();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_the_api_server_hangs() {
    assert_recovers_from("api-hangs", async |_| {
        let component = Component::find("kube-apiserver");
        component.pause();
        // The duration is part of the fault.
        tokio::time::sleep(MINUTE).await;
        component.resume();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_recovers_after_etcd_hangs() {
    assert_recovers_from("etcd-hangs", async |_| {
        let component = Component::find("etcd");
        component.pause();
        tokio::time::sleep(MINUTE / 2).await;
        component.resume();
    })
    .await;
}
