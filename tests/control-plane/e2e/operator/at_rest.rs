//! Nodes of all types at rest cause no API calls, and the operator's own status writes cause no reconcile. A change by
//! others that needs no action causes a reconcile without a write.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, Proxy, RequestAction, TestEnv, Validators, plain_sample, wait_for};

/// Nothing may happen in this time, so there is no condition to wait for.
const CALM: Duration = Duration::from_secs(5);
/// The most API calls of two replicas in a minute at rest.
const MOST_CALLS: usize = 25;
/// The renewals of the leader's Lease in a minute.
const RENEWALS: usize = 20;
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

/// How often in an hour a replica opens these watches again. Each lasts for the time that its request names.
fn watches_in_an_hour(calls: &[(bool, String)]) -> usize {
    let watches = calls.iter().filter(|(_, call)| call.contains("watch=true"));
    // The same watch begins at another version each time.
    let parameters = watches.map(|(_, call)| call.split('&').filter(|part| !part.starts_with("resourceVersion=")));
    let watches: BTreeSet<Vec<&str>> = parameters.map(Iterator::collect).collect();
    let seconds = watches.iter().map(|watch| {
        let seconds = watch.iter().find_map(|part| part.strip_prefix("timeoutSeconds="));
        seconds
            .expect("a watch with an end")
            .parse::<usize>()
            .expect("a number")
    });
    seconds.map(|seconds| 3600 / seconds).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_operator_makes_no_calls_and_ignores_its_own_status_writes() {
    let env = TestEnv::without_operator("at-rest").await;
    let proxy = Proxy::start(env.cluster()).await;
    let calls: Arc<Mutex<Vec<(bool, String)>>> = Arc::default();
    let heard = Arc::clone(&calls);
    proxy.set_handler(move |call| {
        heard.lock().unwrap().push((call.is_write(), call.to_string()));
        RequestAction::Pass
    });
    let take = || std::mem::take(&mut *calls.lock().unwrap());
    let _operator = env.ready_replica_behind(&Options::default(), &proxy).await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    env.create_stable_network(&Validators::new(4), 4).await;
    for node in ["horizon", "rpc"] {
        wait_for("the others to serve", DEFAULT_TIMEOUT, async || {
            (env.reason(node, "Ready")? == "PodsReady" && env.reason(node, "Progressing")? == "RolloutComplete")
                .then_some(())
        })
        .await;
    }
    let of_consequence = |(is_write, call): &(bool, String)| {
        let asks = WATCHED.iter().any(|kind| call.contains(kind)) && !call.contains("watch=");
        *is_write || asks
    };
    let nothing = || {
        let calls: Vec<_> = take().into_iter().filter(of_consequence).collect();
        assert_eq!(calls, []);
    };
    // The last of the operator's own writes may still cause a reconcile.
    tokio::time::sleep(CALM).await;
    let watches = watches_in_an_hour(&take());
    tokio::time::sleep(2 * CALM).await;
    let calls = take();
    let is_read = |(_, call): &&(bool, String)| call.starts_with("GET") && !call.contains("watch=true");
    let reads: Vec<_> = calls.iter().filter(is_read).collect();
    assert_eq!(reads, [] as [&(bool, String); 0], "at rest nothing is read");
    assert!(!calls.iter().any(of_consequence), "{calls:?}");
    assert!(
        60 * RENEWALS + 2 * watches <= 60 * MOST_CALLS,
        "a replica opens {watches} watches an hour"
    );

    // A change of the status alone, like the operator's own.
    for node in ["validator-1", "horizon", "rpc"] {
        let node = format!("stellarnode/{node}");
        let conditions = env.get(&node).expect("it is there")["status"]["conditions"].clone();
        let mut more = conditions.as_array().expect("conditions").clone();
        more.push(json!({ "type": "Test", "status": "True", "reason": "Test", "message": "Test" }));
        let patch = json!({ "status": { "conditions": more } }).to_string();
        env.kubectl(&["patch", &node, "--subresource=status", "--type=merge", "-p", &patch])
            .expect_success("a status");
    }
    tokio::time::sleep(CALM).await;
    nothing();

    // Each node is reconciled again without a write.
    for node in ["horizon", "rpc"] {
        env.kubectl(&["annotate", &format!("stellarnode/{node}"), "note=look"])
            .expect_success("annotate");
        // Use a label here: an annotation raises the generation of a Deployment, and the status reports that until it
        // is observed.
        env.kubectl(&["label", &format!("deployment/{node}"), "note=look"])
            .expect_success("label");
    }
    let mut calls = take();
    wait_for("each node to be reconciled", DEFAULT_TIMEOUT, async || {
        calls.extend(take());
        let is_seen = |path: &str| calls.iter().any(|(_, call)| call.contains(path));
        (is_seen("/deployments/horizon") && is_seen("/deployments/rpc")).then_some(())
    })
    .await;
    tokio::time::sleep(CALM).await;
    calls.extend(take());
    let written: Vec<_> = calls.iter().filter(|(is_write, _)| *is_write).collect();
    assert_eq!(written, [] as [&(bool, String); 0]);

    // The operator does react to a change that matters.
    env.kubectl(&[
        "label",
        "service/validator-1-headless",
        "app.kubernetes.io/component=other",
        "--overwrite",
    ])
    .expect_success("label");
    wait_for("the operator to restore it", DEFAULT_TIMEOUT, async || {
        let service = env.get("service/validator-1-headless")?;
        (service["metadata"]["labels"]["app.kubernetes.io/component"] == "validator").then_some(())
    })
    .await;
    assert!(take().iter().any(of_consequence));
}
