//! Idle nodes of all types cause no API calls, and the operator's own status writes cause no reconcile. A change by
//! others that needs no action causes a reconcile without a write.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, Proxy, RequestAction, TestEnv, Validators, plain_sample, wait_for};

/// Nothing may happen in this time, so there is no condition to wait for.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// The limit for two idle replicas together.
const MAX_CALLS_PER_MINUTE: usize = 25;
/// The leader renews its Lease every 3 s.
const LEASE_RENEWALS_PER_MINUTE: usize = 20;
/// The watched resources. The operator reads them from its caches.
const WATCHED: [&str; 8] = [
    "/stellarnodes",
    "/statefulsets",
    "/deployments",
    "/services",
    "/configmaps",
    "/persistentvolumeclaims",
    "/poddisruptionbudgets",
    "/events?",
];

/// One request of the operator to the API server.
#[derive(Debug)]
struct Request {
    is_write: bool,
    /// The method, path and query.
    line: String,
}

impl Request {
    fn is_watch(&self) -> bool {
        self.line.contains("watch=true")
    }

    fn is_read(&self) -> bool {
        self.line.starts_with("GET") && !self.is_watch()
    }

    /// Whether only a reconcile sends this request: a write, or a direct read of a watched resource.
    fn shows_reconcile(&self) -> bool {
        let bypasses_cache = WATCHED.iter().any(|kind| self.line.contains(kind)) && !self.line.contains("watch=");
        self.is_write || bypasses_cache
    }
}

/// How often in an hour a replica opens these watches again. Each lasts for the time that its request names.
fn count_watches_per_hour(requests: &[Request]) -> usize {
    let watches = requests.iter().filter(|request| request.is_watch());
    // The same watch begins at another version each time.
    let parameters = watches.map(|watch| {
        watch
            .line
            .split('&')
            .filter(|part| !part.starts_with("resourceVersion="))
    });
    let watches: BTreeSet<Vec<&str>> = parameters.map(Iterator::collect).collect();
    let seconds = watches.iter().map(|watch| {
        let seconds = watch.iter().find_map(|part| part.strip_prefix("timeoutSeconds="));
        seconds
            .expect("a watch with a timeout")
            .parse::<usize>()
            .expect("a number")
    });
    seconds.map(|seconds| 3600 / seconds).sum()
}

#[track_caller]
fn assert_no_request(requests: &[Request], is_forbidden: impl Fn(&Request) -> bool) {
    let forbidden: Vec<_> = requests.iter().filter(|request| is_forbidden(request)).collect();
    assert!(forbidden.is_empty(), "unexpected requests: {forbidden:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_operator_makes_no_calls_and_ignores_its_own_status_writes() {
    let env = TestEnv::without_operator("at-rest").await;
    let proxy = Proxy::start(env.cluster()).await;
    let recorded: Arc<Mutex<Vec<Request>>> = Arc::default();
    let recorder = Arc::clone(&recorded);
    proxy.set_handler(move |call| {
        let request = Request {
            is_write: call.is_write(),
            line: call.to_string(),
        };
        recorder.lock().unwrap().push(request);
        RequestAction::Pass
    });
    let take_requests = || std::mem::take(&mut *recorded.lock().unwrap());

    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    env.create_stable_network(&Validators::new(4), 4).await;
    for node in ["horizon", "rpc"] {
        wait_for(&format!("{node} to serve"), DEFAULT_TIMEOUT, async || {
            (env.reason(node, "Ready")? == "PodsReady" && env.reason(node, "Progressing")? == "RolloutComplete")
                .then_some(())
        })
        .await;
    }
    // The last of the operator's own writes may still cause a reconcile.
    tokio::time::sleep(IDLE_TIME).await;
    let watches_per_hour = count_watches_per_hour(&take_requests());

    // An idle operator only renews its Lease and its watches.
    tokio::time::sleep(2 * IDLE_TIME).await;
    let requests = take_requests();
    assert_no_request(&requests, Request::is_read);
    assert_no_request(&requests, Request::shows_reconcile);
    // Calls per hour: only the leader renews the Lease, and both replicas reopen their watches.
    assert!(
        60 * LEASE_RENEWALS_PER_MINUTE + 2 * watches_per_hour <= 60 * MAX_CALLS_PER_MINUTE,
        "a replica opens {watches_per_hour} watches an hour"
    );

    // A change of the status alone, like the operator's own, causes no reconcile.
    for node in ["validator-1", "horizon", "rpc"] {
        let node = format!("stellarnode/{node}");
        let conditions = env.get(&node).expect("the StellarNode")["status"]["conditions"].clone();
        let mut conditions = conditions.as_array().expect("conditions").clone();
        conditions.push(json!({ "type": "Test", "status": "True", "reason": "Test", "message": "Test" }));
        let patch = json!({ "status": { "conditions": conditions } }).to_string();
        env.kubectl(&["patch", &node, "--subresource=status", "--type=merge", "-p", &patch])
            .expect_success("patch the status");
    }
    tokio::time::sleep(IDLE_TIME).await;
    assert_no_request(&take_requests(), Request::shows_reconcile);

    // A harmless change causes a reconcile without a write.
    for node in ["horizon", "rpc"] {
        env.kubectl(&["annotate", &format!("stellarnode/{node}"), "note=look"])
            .expect_success("annotate");
        // Use a label here: an annotation raises the generation of a Deployment, and the status reports that until it
        // is observed.
        env.kubectl(&["label", &format!("deployment/{node}"), "note=look"])
            .expect_success("label");
    }
    let mut requests = take_requests();
    wait_for("each node to be reconciled", DEFAULT_TIMEOUT, async || {
        requests.extend(take_requests());
        let was_requested = |path: &str| requests.iter().any(|request| request.line.contains(path));
        (was_requested("/deployments/horizon") && was_requested("/deployments/rpc")).then_some(())
    })
    .await;
    tokio::time::sleep(IDLE_TIME).await;
    requests.extend(take_requests());
    assert_no_request(&requests, |request| request.is_write);

    // The operator does react to a change that matters.
    env.kubectl(&[
        "label",
        "service/validator-1-headless",
        "app.kubernetes.io/component=other",
        "--overwrite",
    ])
    .expect_success("label");
    wait_for("the operator to restore the label", DEFAULT_TIMEOUT, async || {
        let service = env.get("service/validator-1-headless")?;
        (service["metadata"]["labels"]["app.kubernetes.io/component"] == "validator").then_some(())
    })
    .await;
    assert!(take_requests().iter().any(Request::shows_reconcile));
}
