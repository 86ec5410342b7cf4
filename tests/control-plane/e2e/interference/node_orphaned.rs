//! A StellarNode that is deleted with `--cascade=orphan` leaves its objects behind. An operator whose cache still has
//! the node must not make it their owner again, because Kubernetes would then delete them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};
use test_kit::{Call, DEFAULT_TIMEOUT, Options, Proxy, RequestAction, TestEnv, Validators, wait_for};

use super::fixtures::{create_four_converged, set_new_version};
use crate::fixtures::{condition_message, patch_spec};

const PVC: &str = "pvc/data-validator-1-0";
const OWNED: [&str; 4] = [
    "statefulset/validator-1",
    "configmap/validator-1-config",
    "service/validator-1-headless",
    PVC,
];

/// Hides all further changes of StellarNodes from the operator, and counts the requests that `is_counted` selects.
fn freeze_node_cache(proxy: &Proxy, is_counted: fn(&Call) -> bool) -> Arc<AtomicUsize> {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    proxy.set_handler(move |call| {
        if is_counted(call) {
            counter.fetch_add(1, Ordering::Relaxed);
        }
        if call.path.contains("/stellarnodes?") && call.path.contains("watch=true") {
            return RequestAction::Lost;
        }
        RequestAction::Pass
    });
    proxy.close_watches();
    count
}

/// Returns the UID and the owners of each object that the first validator's StellarNode can own.
fn uids_and_owners(env: &TestEnv) -> [(Value, Value); 4] {
    OWNED.map(|object| {
        let metadata = env.get(object).unwrap_or_default()["metadata"].take();
        (metadata["uid"].clone(), metadata["ownerReferences"].clone())
    })
}

/// Orphans the first validator's objects and calls `provoke`. They must outlast two of the operator's `attempts`.
async fn assert_objects_stay_orphaned(env: &TestEnv, attempts: &AtomicUsize, provoke: impl FnOnce()) {
    let orphaned = uids_and_owners(env).map(|(uid, _)| (uid, Value::Null));
    env.kubectl(&["delete", "stellarnode/validator-1", "--cascade=orphan"])
        .expect_success("orphan");

    attempts.store(0, Ordering::Relaxed);
    provoke();
    wait_for("the operator to try twice", DEFAULT_TIMEOUT, async || {
        let has_tried_twice = attempts.load(Ordering::Relaxed) >= 2;
        assert_eq!(uids_and_owners(env), orphaned);
        has_tried_twice.then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reconcile_of_a_deleted_node_does_not_adopt_its_orphans() {
    let env = TestEnv::without_operator("stale-reconcile").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.create_converged(&Validators::new(1), 1).await;
    patch_spec(
        &env,
        "validator-1",
        &json!({ "storage": { "retentionPolicy": "Delete" } }),
    );
    wait_for("the node to own its PVC", DEFAULT_TIMEOUT, async || {
        env.get(PVC)?["metadata"].get("ownerReferences").map(drop)
    })
    .await;

    let reconciles = freeze_node_cache(&proxy, |call| call.path.ends_with("/statefulsets/validator-1"));
    proxy.wait_for_lost_request().await;

    assert_objects_stay_orphaned(&env, &reconciles, || {
        env.kubectl(&["annotate", PVC, "example.com/touched=true"])
            .expect_success("trigger a reconcile");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollout_to_a_deleted_node_does_not_adopt_its_orphans() {
    let env = TestEnv::without_operator("stale-rollout").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    create_four_converged(&env, &Validators::new(4)).await;
    let annotate_namespace = |annotation: &str| {
        env.kubectl(&["annotate", "namespace", env.namespace(), annotation])
            .expect_success(annotation);
    };
    annotate_namespace("stellar.org/pause-restarts=true");
    set_new_version(&env, &["validator-1"]);
    wait_for("the change to wait", DEFAULT_TIMEOUT, async || {
        let message = condition_message(&env, "validator-1", "UpdatePending")?;
        message.contains("pause-restarts").then_some(())
    })
    .await;

    let rollouts = freeze_node_cache(&proxy, |call| {
        call.path.contains("/statefulsets/validator-1?") && call.path.contains("dryRun=All")
    });
    proxy.wait_for_lost_request().await;

    assert_objects_stay_orphaned(&env, &rollouts, || annotate_namespace("stellar.org/pause-restarts-")).await;
}
