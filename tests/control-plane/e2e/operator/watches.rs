//! A watch that ends continues, watches that hang are replaced, and neither a restart nor a new leader trusts an old
//! cache.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Operator, Options, Proxy, RequestAction, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{
    merge_patch, patch_spec, pod_template, slot_holder, wait_for_object, wait_for_open_budget, wait_for_reason,
};

/// The log line of a new leader whose cache is old.
const STALE_CACHE_MESSAGE: &str = "lags behind the API server; the new leader waits";

#[tokio::test(flavor = "multi_thread")]
async fn closed_watches_are_reopened_without_logging_a_failure() {
    let env = TestEnv::without_operator("watches-end").await;
    let proxy = Proxy::start(env.cluster()).await;
    let watches: Arc<Mutex<BTreeMap<String, usize>>> = Arc::default();
    let counter = Arc::clone(&watches);
    proxy.set_handler(move |call| {
        if call.path.contains("watch=true") {
            // The same watch starts at another version each time.
            let watch = call
                .path
                .split('&')
                .filter(|part| !part.starts_with("resourceVersion="));
            *counter.lock().unwrap().entry(watch.collect()).or_default() += 1;
        }
        RequestAction::Pass
    });
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;

    wait_for("each watch to be opened twice", DEFAULT_TIMEOUT, async || {
        // As the API server does when their time is over.
        proxy.close_watches();
        tokio::time::sleep(Duration::from_secs(1)).await;
        let watches = watches.lock().unwrap();
        // The operator has more than ten watches; fewer mean that it is still starting.
        (watches.len() > 10 && watches.values().all(|times| *times > 1)).then_some(())
    })
    .await;

    let log = env.log();
    assert!(!log.contains("a watch failed"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_watches_are_replaced_and_the_list_is_updated() {
    let env = TestEnv::without_operator("watches-hang").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    let before = env.peers();

    proxy.stall_watches();
    env.kubectl(&["delete", "pod/validator-1-0", "--wait=false"])
        .expect_success("delete the pod");

    wait_for("the list to have the new address", DEFAULT_TIMEOUT, async || {
        let peers = env.peers();
        (peers != before && Some(peers) == env.addresses(&TWO)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_waits_for_an_open_budget_that_the_cache_shows_as_closed() {
    let env = TestEnv::without_operator("watches-budget").await;
    let proxy = Proxy::start(env.cluster()).await;
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    wait_for_open_budget(&env).await;
    let template = pod_template(&env, "validator-1");
    let set_min_available = |pods: u32| {
        let patch = json!({ "spec": { "minAvailable": pods } });
        merge_patch(&env, "poddisruptionbudget/stellar-peers", &patch);
    };

    // The operator's attempt to open the budget again proves that its cache has the closed one.
    let has_seen_closed_budget = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&has_seen_closed_budget);
    proxy.set_handler(move |call| {
        if !call.path.contains("/poddisruptionbudgets") {
            return RequestAction::Pass;
        }
        seen.fetch_or(call.is_write(), Ordering::Relaxed);
        if call.is_write() || call.path.contains("watch=true") {
            RequestAction::Refused(403)
        } else {
            RequestAction::Pass
        }
    });
    set_min_available(4);
    wait_for("the operator to see the closed budget", DEFAULT_TIMEOUT, async || {
        has_seen_closed_budget.load(Ordering::Relaxed).then_some(())
    })
    .await;
    proxy.close_watches();
    set_min_available(3);

    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/restart=1"])
        .expect_success("request a restart");
    wait_for("the slot to be granted", DEFAULT_TIMEOUT, async || slot_holder(&env)).await;
    env.observe_idle_operator(Duration::from_secs(3)).await;
    assert_eq!(pod_template(&env, "validator-1"), template);

    proxy.set_handler(|_| RequestAction::Pass);
    wait_for("validator-1 to have a new template", DEFAULT_TIMEOUT, async || {
        (pod_template(&env, "validator-1") != template).then_some(())
    })
    .await;
    wait_for_reason(&env, "validator-1", "UpdatePending", "UpToDate").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_does_not_stop_a_validator_for_a_stale_cached_spec() {
    let env = TestEnv::without_operator("watches-old").await;
    let options = Options::default().with("--restart", "never");
    let leader = env.ready_replica(&options).await;
    env.apply(&Validators::new(2).manifests([1]));
    wait_for_object(&env, "statefulset/validator-1").await;
    let set = || env.get("statefulset/validator-1").expect("a StatefulSet");
    scale_first_validator(&env, 0).await;

    // The standby replica lists the suspended validator, and does not learn that it was resumed.
    let (proxy, _standby) = start_standby_with_stale_cache(&env, &options, "stellarnodes").await;
    scale_first_validator(&env, 1).await;
    drop(leader);
    let generation = set()["metadata"]["generation"].clone();

    // The Service's return proves a reconcile. With the stale spec, that would first scale the StatefulSet to 0, and
    // so raise its generation.
    let service = "service/validator-1-headless";
    env.kubectl(&["delete", service]).expect_success("delete the Service");
    wait_for("the new leader to wait or to reconcile", DEFAULT_TIMEOUT, async || {
        (env.log().contains(STALE_CACHE_MESSAGE) || env.get(service).is_some()).then_some(())
    })
    .await;
    proxy.set_handler(|_| RequestAction::Pass);
    wait_for_object(&env, service).await;

    assert_eq!(set()["metadata"]["generation"], generation);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_keeps_a_member_that_is_not_in_its_cache() {
    let env = TestEnv::without_operator("watches-new").await;
    let options = Options::default().with("--restart", "never");
    let leader = env.ready_replica(&options).await;
    let (proxy, _standby) = start_standby_with_stale_cache(&env, &options, "stellarnodes").await;
    env.apply(&Validators::new(2).manifests([1, 2]));

    assert_list_survives_failover(&env, leader, &proxy).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_keeps_a_member_whose_cached_stateful_set_is_scaled_down() {
    let env = TestEnv::without_operator("watches-set").await;
    let options = Options::default().with("--restart", "never");
    let leader = env.ready_replica(&options).await;
    env.apply(&Validators::new(2).manifests([1, 2]));
    scale_first_validator(&env, 0).await;
    let (proxy, _standby) = start_standby_with_stale_cache(&env, &options, "statefulsets").await;
    scale_first_validator(&env, 1).await;

    assert_list_survives_failover(&env, leader, &proxy).await;
}

/// Stops the leader once both validators are listed. The next leader must keep the list while its cache is stale, and
/// update the list once its watch works again.
async fn assert_list_survives_failover(env: &TestEnv, leader: Operator, proxy: &Proxy) {
    wait_for("both validators to be listed", DEFAULT_TIMEOUT, async || {
        (Some(env.peers()) == env.addresses(&TWO)).then_some(())
    })
    .await;
    let list = || env.get("configmap/stellar-peers").map(|list| list["data"].clone());
    let before = list();

    drop(leader);
    wait_for("the new leader to wait or to write", DEFAULT_TIMEOUT, async || {
        (env.log().contains(STALE_CACHE_MESSAGE) || list() != before).then_some(())
    })
    .await;
    assert_eq!(list(), before);

    proxy.set_handler(|_| RequestAction::Pass);
    let old_addresses = env.peers();
    env.kubectl(&["delete", "pod/validator-1-0", "--wait=false"])
        .expect_success("delete the pod");
    wait_for("the new leader to write the list", DEFAULT_TIMEOUT, async || {
        env.addresses(&TWO)
            .filter(|new| *new != old_addresses && env.peers() == *new)
    })
    .await;
}

/// Starts a standby replica that lists the resource `plural` once, and sees none of its changes.
async fn start_standby_with_stale_cache(env: &TestEnv, options: &Options, plural: &str) -> (Proxy, Operator) {
    let proxy = Proxy::start(env.cluster()).await;
    let path = format!("/{plural}?");
    proxy.set_handler(move |call| {
        if call.path.contains(&path) && call.path.contains("watch=true") {
            RequestAction::Refused(403)
        } else {
            RequestAction::Pass
        }
    });
    let mut standby = env.standby_behind(options, &proxy);
    wait_for("the standby replica to fill its caches", DEFAULT_TIMEOUT, async || {
        standby.is_ready().await.then_some(())
    })
    .await;
    (proxy, standby)
}

/// Suspends or resumes the first validator, and waits until its StatefulSet has these replicas.
async fn scale_first_validator(env: &TestEnv, replicas: i32) {
    patch_spec(env, "validator-1", &json!({ "suspended": replicas == 0 }));
    wait_for("the StatefulSet to follow", DEFAULT_TIMEOUT, async || {
        (env.get("statefulset/validator-1")?["spec"]["replicas"] == replicas).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_that_cannot_be_watched_does_not_block_another() {
    let env = TestEnv::without_operator("watches-one").await;
    // The operator has no rights in `default`.
    let options = Options::default().with("--namespace", &format!("{},default", env.namespace()));
    let _operator = env.replica(&options, env.webhook_port());
    env.delete_validating_webhook();

    wait_for("a validator to be accepted", DEFAULT_TIMEOUT, async || {
        let applied = env.kubectl_with(&["apply", "-f", "-"], &Validators::new(2).manifests([1, 2]));
        applied.success.then_some(())
    })
    .await;

    wait_for("both validators to be listed", DEFAULT_TIMEOUT, async || {
        (Some(env.peers()) == env.addresses(&TWO)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_keeps_the_address_of_a_pod_that_is_not_in_its_cache() {
    let env = TestEnv::without_operator("watches-pod").await;
    // With no grace period, a leader that saw no pod would remove its address from the list at once.
    let options = Options::default().with("--restart", "never").with("--grace", "0s");
    let leader = env.ready_replica(&options).await;
    let (proxy, _standby) = start_standby_with_stale_cache(&env, &options, "pods").await;
    env.apply(&Validators::new(2).manifests([1, 2]));

    assert_list_survives_failover(&env, leader, &proxy).await;
}
