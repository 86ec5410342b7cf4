//! With `--restart manual` each restart waits until the user approves that exact change.

use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TestEnv, Validators, wait_for};

use crate::fixtures::{merge_patch, wait_until_voting};

/// Longer than every wait of the operator in this test except `--restart-fuse`.
const IDLE_TIME: Duration = Duration::from_secs(6);

/// The hash of a validator's pending change.
fn pending_hash(env: &TestEnv, name: &str) -> Option<String> {
    let node = env.get(&format!("stellarnode/{name}"))?;
    let peers = &node["status"]["peers"];
    let is_pending = peers["pendingRestart"] == "PeersChanged";
    peers["pendingHash"].as_str().filter(|_| is_pending).map(str::to_owned)
}

fn approve(env: &TestEnv, name: &str, hash: &str) {
    let patch = json!({ "metadata": { "annotations": { "stellar.org/approve-restart": hash } } });
    merge_patch(env, &format!("stellarnode/{name}"), &patch);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_approved_validator_restarts() {
    let env = TestEnv::start("manual", Options::default().with("--restart", "manual")).await;
    let validators = Validators::new(4);
    env.apply(&validators.manifests([1]));
    wait_until_voting(&env, &THREE[..1]).await;
    env.apply(&validators.manifests([2, 3]));
    wait_until_voting(&env, &THREE).await;
    wait_for("a change to be pending", DEFAULT_TIMEOUT, async || {
        (env.peers().len() == 3)
            .then(|| pending_hash(&env, "validator-1"))
            .flatten()
    })
    .await;

    // An approval of another change restarts nothing.
    approve(&env, "validator-1", "another-hash");
    // Nothing may happen in this time, so there is no condition to wait for.
    tokio::time::sleep(IDLE_TIME).await;
    let before = env.recorder().history().pod_counts();
    assert!(
        before.values().all(|count| *count == 1),
        "no validator was restarted: {before:?}"
    );

    // Read the hash only now, because it changes when the second of the two new peers appears.
    let hash = pending_hash(&env, "validator-1").expect("the restart is still pending");
    approve(&env, "validator-1", &hash);
    wait_for("the approved restart", DEFAULT_TIMEOUT, async || {
        let status = pending_hash(&env, "validator-1");
        let pod_counts = env.recorder().history().pod_counts();
        (status.is_none() && pod_counts["validator-1"] == 2).then_some(())
    })
    .await;
    wait_until_voting(&env, &THREE).await;
    env.wait_for_free_slots().await;
    // Three first pods, and the second pod of validator-1.
    let after = env.recorder().history().pod_counts();
    assert_eq!(
        after.values().sum::<usize>(),
        4,
        "only validator-1 was restarted: {after:?}"
    );
}
