//! An operator that is killed after or before each of its writes completes a rollout without an extra restart. The
//! rollouts: a new member, a new spec, and a reverted spec for which a pod has to be deleted.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::Method;
use serde_json::json;
use test_kit::{FOUR, Operator, Options, Proxy, RequestAction, THREE, TIMEOUT_FACTOR, TestEnv, Validators, wait_for};

use crate::fixtures::{SERVER_SET_FIELDS, assert_one_down_at_a_time, patch_spec};

/// The validator whose spec changes.
const CHANGED: &str = "validator-2";
/// Time limit of a rollout: each write costs a start of the operator.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(300);
/// A run that writes nothing for this long after the rollout has nothing left to write.
const IDLE_TIME: Duration = Duration::from_secs(5);

/// When each run of the operator is killed.
#[derive(Clone, Copy, Debug)]
enum Kill {
    /// The API server applies the first write, and the operator dies without the response.
    AfterFirstWrite,
    /// The first write succeeds, so that the rollout advances. The second never reaches the API server.
    BeforeSecondWrite,
}

/// The rollout during which the operator is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rollout {
    /// A fourth validator joins: the three others load its address.
    NewMember,
    /// One of three validators gets a new version and a new base config.
    NewSpec,
    /// One of three validators gets back the spec with which it voted. Kubernetes keeps its pod, which does not vote.
    RevertedSpec,
}

impl Rollout {
    fn validators(self) -> &'static [&'static str] {
        match self {
            Self::NewMember => &FOUR,
            Self::NewSpec | Self::RevertedSpec => &THREE,
        }
    }

    /// For a reverted spec, first rolls out a spec with which the pod never votes. Returns the running operator.
    async fn prepare(self, env: &TestEnv, start: impl AsyncFn() -> Operator, operator: Operator) -> Operator {
        if self != Self::RevertedSpec {
            return operator;
        }
        operator.kill();
        switch_to_ordered_ready(env).await;
        let operator = start().await;
        let never_votes = json!({ "podAnnotations": { "test.stellar.org/voting-after": "never" } });
        patch_spec(env, CHANGED, &never_votes);
        wait_for("a pod that does not vote", ROLLOUT_TIMEOUT, async || {
            let pod = env.get(&format!("pod/{CHANGED}-0"))?;
            let is_new = pod["metadata"]["annotations"]["test.stellar.org/voting-after"] == "never";
            let is_down = !env.recorder().history().voting().contains(CHANGED);
            (is_new && is_down && pod["status"]["phase"] == "Running").then_some(())
        })
        .await;
        operator
    }

    /// Starts the rollout.
    fn begin(self, env: &TestEnv, validators: &Validators) {
        match self {
            Self::NewMember => env.apply(&validators.manifests([4])),
            Self::NewSpec => {
                let config = json!({ "coreConfig": "TARGET_PEER_CONNECTIONS=20" });
                let spec = json!({ "version": "27.0.0", "validatorConfig": config });
                patch_spec(env, CHANGED, &spec);
            }
            Self::RevertedSpec => patch_spec(env, CHANGED, &json!({ "podAnnotations": null })),
        }
    }

    /// The number of pods of each validator after the rollout.
    fn expected_pod_counts(self, before: &BTreeMap<String, usize>) -> BTreeMap<String, usize> {
        let mut after = before.clone();
        match self {
            Self::NewMember => {
                after.values_mut().for_each(|count| *count += 1);
                after.insert("validator-4".to_owned(), 1);
            }
            Self::NewSpec | Self::RevertedSpec => *after.entry(CHANGED.to_owned()).or_default() += 1,
        }
        after
    }

    /// The rollout needs more writes than this number.
    fn min_kills(self) -> usize {
        match self {
            // The list, and for each of three restarts the slot, the template and the release of the slot.
            Self::NewMember => 10,
            // The slot, the base config, the template, the list and its record, the release of the slot.
            Self::NewSpec => 5,
            // The slot, the template, the pod, the release of the slot.
            Self::RevertedSpec => 3,
        }
    }
}

/// Replaces the operator's StatefulSet by one with Kubernetes' default pod management, which adopts the existing pod.
async fn switch_to_ordered_ready(env: &TestEnv) {
    let set = format!("statefulset/{CHANGED}");
    let mut ordered = env.get(&set).expect("the StatefulSet");
    ordered["spec"]["podManagementPolicy"] = json!("OrderedReady");
    ordered.as_object_mut().expect("an object").remove("status");
    for field in SERVER_SET_FIELDS {
        ordered["metadata"].as_object_mut().expect("metadata").remove(field);
    }

    env.kubectl(&["delete", &set, "--cascade=orphan"])
        .expect_success("delete");
    env.kubectl_with(&["create", "-f", "-"], &ordered.to_string())
        .expect_success("create");
    wait_for("the StatefulSet to adopt the pod", ROLLOUT_TIMEOUT, async || {
        let status = env.get(&set)?["status"].clone();
        (status["readyReplicas"] == 1 && status["currentRevision"] == status["updateRevision"]).then_some(())
    })
    .await;
}

/// Waits until each affected validator was restarted, no slot is in use, and nothing has been written since.
async fn wait_until_finished(env: &TestEnv, rollout: Rollout, expected: &BTreeMap<String, usize>) {
    let total_pods: usize = expected.values().sum();
    wait_for("the restart of each affected validator", ROLLOUT_TIMEOUT, async || {
        let pod_counts = env.recorder().history().pod_counts();
        (pod_counts.values().sum::<usize>() >= total_pods).then_some(())
    })
    .await;
    env.wait_until_converged_within(rollout.validators(), ROLLOUT_TIMEOUT)
        .await;
    env.wait_for_free_slots_within(ROLLOUT_TIMEOUT).await;
    tokio::time::sleep(IDLE_TIME).await;
}

/// Kills and restarts the operator until the rollout is finished, and checks that it caused no extra restart.
async fn assert_rollout_survives_kills(name: &str, rollout: Rollout, kill: Kill) {
    let (fatal_write_number, fault) = match kill {
        Kill::AfterFirstWrite => (1, RequestAction::AnswerLost),
        Kill::BeforeSecondWrite => (2, RequestAction::Lost),
    };
    let env = TestEnv::without_operator(name).await;
    let proxy = Proxy::start(env.cluster()).await;
    // A restarted pod keeps its name and so stays the leader.
    let options = Options::default().with("--pod-name", "operator-1");
    let start = async || {
        let mut operator = env.replica_behind(&options, &proxy);
        wait_for("the operator to be ready", ROLLOUT_TIMEOUT, async || {
            operator.is_ready().await.then_some(())
        })
        .await;
        operator
    };
    let operator = start().await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 3).await;
    let mut operator = rollout.prepare(&env, start, operator).await;
    let expected = rollout.expected_pod_counts(&env.recorder().history().pod_counts());

    // The write at which each operator was killed. Another write may be in flight at the same time.
    let mut kills: Vec<Vec<String>> = Vec::new();
    let start_time = Instant::now();
    let has_seen_delete = Arc::new(AtomicBool::new(false));
    loop {
        let write_count = AtomicUsize::new(0);
        let fatal_writes = Arc::new(Mutex::new(Vec::new()));
        let killed_at = Arc::clone(&fatal_writes);
        let has_seen_delete = Arc::clone(&has_seen_delete);
        proxy.set_handler(move |call| {
            let survives = !call.is_write() || write_count.fetch_add(1, Ordering::SeqCst) + 1 < fatal_write_number;
            // The first DELETE is always fatal. As the first write of a run, it would escape `BeforeSecondWrite`.
            let is_first_delete = call.method == Method::DELETE && !has_seen_delete.swap(true, Ordering::SeqCst);
            if survives && !is_first_delete {
                return RequestAction::Pass;
            }
            killed_at
                .lock()
                .expect("the lock is not poisoned")
                .push(call.to_string());
            fault
        });
        // The rollout starts only after the first handler is set, so that no write escapes it.
        if kills.is_empty() {
            rollout.begin(&env, &validators);
        }

        tokio::select! {
            () = proxy.wait_for_lost_request() => {}
            () = wait_until_finished(&env, rollout, &expected) => break,
        }
        operator.kill();
        // A second write lost at the same moment does not count as another run.
        let _ = tokio::time::timeout(Duration::ZERO, proxy.wait_for_lost_request()).await;
        kills.push(fatal_writes.lock().expect("the lock is not poisoned").clone());
        assert!(
            start_time.elapsed() < ROLLOUT_TIMEOUT * TIMEOUT_FACTOR,
            "the rollout is unfinished after {kills:#?}"
        );
        operator = env.replica_behind(&options, &proxy);
    }

    let history = env.recorder().history();
    assert_eq!(
        history.pod_counts(),
        expected,
        "each affected validator restarted once:\n{history}"
    );
    assert_one_down_at_a_time(&history);
    assert!(
        kills.len() > rollout.min_kills(),
        "the operator was killed too rarely: {kills:#?}"
    );
    let deleted_a_pod = kills
        .iter()
        .flatten()
        .any(|call| call.starts_with("DELETE") && call.contains("/pods/"));
    assert_eq!(deleted_a_pod, rollout == Rollout::RevertedSpec, "{kills:#?}");
    eprintln!("{name}: {} kills", kills.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn join_completes_when_killed_after_each_write() {
    assert_rollout_survives_kills("killed-after", Rollout::NewMember, Kill::AfterFirstWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn join_completes_when_killed_before_each_write() {
    assert_rollout_survives_kills("killed-before", Rollout::NewMember, Kill::BeforeSecondWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spec_change_completes_when_killed_after_each_write() {
    assert_rollout_survives_kills("killed-after-spec", Rollout::NewSpec, Kill::AfterFirstWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spec_change_completes_when_killed_before_each_write() {
    assert_rollout_survives_kills("killed-before-spec", Rollout::NewSpec, Kill::BeforeSecondWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_completes_when_killed_after_each_write() {
    let rollout = Rollout::RevertedSpec;
    assert_rollout_survives_kills("killed-after-pod", rollout, Kill::AfterFirstWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_completes_when_killed_before_each_write() {
    let rollout = Rollout::RevertedSpec;
    assert_rollout_survives_kills("killed-before-pod", rollout, Kill::BeforeSecondWrite).await;
}
