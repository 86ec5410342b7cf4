//! The operator is terminated, or paused for longer than its Lease, in the middle of a rollout: another replica
//! continues.

use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, Validators, free_port, wait_for};

use crate::fixtures::{PodCounts, assert_no_extra_restarts, send_signal, start_four_validators};

/// Sets a new version for all four validators in one apply.
fn apply_new_version(env: &TestEnv, validators: &Validators) {
    let nodes: Vec<_> = (1..=4)
        .map(|number| {
            let mut node = validators.node(number);
            node["spec"]["version"] = json!("27.0.0");
            node
        })
        .collect();
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": nodes }).to_string());
}

/// Waits until the first validator is down for the new version.
async fn wait_for_first_restart(env: &TestEnv, before: &PodCounts) {
    // Every pod but a validator's first comes from a restart.
    let earlier_restarts = before.values().sum::<usize>() - before.len();
    wait_for("the first restart", DEFAULT_TIMEOUT, async || {
        let outages: usize = env.recorder().history().outage_counts().values().sum();
        (outages > earlier_restarts).then_some(())
    })
    .await;
}

async fn assert_each_validator_restarts_once(env: &TestEnv, mut pod_counts: PodCounts) {
    wait_for("all pods to have the new version", DEFAULT_TIMEOUT * 2, async || {
        let has_new_version = |name: &&str| {
            let pod = env.get(&format!("pod/{name}-0"));
            pod.is_some_and(|pod| {
                pod["spec"]["containers"][0]["image"]
                    .as_str()
                    .unwrap_or_default()
                    .ends_with(":27.0.0")
            })
        };
        FOUR.iter().all(has_new_version).then_some(())
    })
    .await;

    pod_counts.values_mut().for_each(|count| *count += 1);
    assert_no_extra_restarts(env, &pod_counts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_continues_when_operator_is_terminated() {
    let env = TestEnv::without_operator("term").await;
    let first = env.ready_replica(&Options::default()).await;
    let (validators, pod_counts) = start_four_validators(&env).await;
    apply_new_version(&env, &validators);
    wait_for_first_restart(&env, &pod_counts).await;

    first.terminate().await;
    let _second = env.ready_replica(&Options::default()).await;

    assert_each_validator_restarts_once(&env, pod_counts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_continues_when_leader_is_paused_past_its_lease() {
    let env = TestEnv::without_operator("stopped").await;
    let options = Options::default().with("--lease-duration", "3s");
    let first = env.ready_replica(&options).await;
    let (validators, pod_counts) = start_four_validators(&env).await;
    let second = env.replica(&options, free_port());
    apply_new_version(&env, &validators);
    wait_for_first_restart(&env, &pod_counts).await;

    // The API server calls the webhook of the first operator, so the test creates nothing while that is paused.
    send_signal(&first, "-STOP");
    wait_for("the second operator to lead", DEFAULT_TIMEOUT, async || {
        second.is_leader().await.then_some(())
    })
    .await;
    // The first operator resumes in the middle of the second one's work. It assumes that it still leads, until it
    // fails to renew the Lease.
    tokio::time::sleep(Duration::from_secs(1)).await;
    send_signal(&first, "-CONT");

    assert_each_validator_restarts_once(&env, pod_counts).await;
    wait_for("the first operator to stop leading", DEFAULT_TIMEOUT, async || {
        (!first.is_leader().await).then_some(())
    })
    .await;
}
