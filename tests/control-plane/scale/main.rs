//! Many validators on one control plane: the latency to the ConfigMap, and the API calls, memory and CPU at rest.
//!
//! `make scale` prints the figures and stores them; no time is asserted. The test asserts that every
//! validator is in a list and that nothing is listed or written at rest. `SCALE_VALIDATORS` (10) and `SCALE_CHANGES`
//! (100) set the size, `SCALE_RESULTS` the directory for the figures. `SCALE_VALIDATORS=100x10` is 100 groups of 10.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod changes;
mod create;
mod lists;
mod results;
mod ten;
mod unrelated;
mod usage;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use test_kit::{Audit, Operator, Options, TestEnv, free_port, wait_for};

use changes::Changes;
use results::Figures;
use usage::Usage;

/// Pods on one simulated node, with room for terminating ones.
const PODS_A_NODE: usize = 50;
/// The length of the measurement at rest.
const REST: Duration = Duration::from_secs(60);
/// After this time without a write all is done. Numbers of known peers are written every 5 s.
const QUIET: Duration = Duration::from_secs(12);
/// Time limit until all work for the last change is done.
const TIMEOUT: Duration = Duration::from_secs(2400);

fn number(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

/// The number of groups, and of validators in each.
fn size(text: &str) -> (usize, usize) {
    let (groups, each) = text.split_once('x').unwrap_or(("1", text));
    (groups.parse().expect("a number"), each.parse().expect("a number"))
}

/// Creates nodes for this many pods; they stay as long as the cluster.
fn nodes(env: &TestEnv, validators: usize) {
    let node = |number: usize| {
        json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {
                "name": format!("scale-{number}"),
                "annotations": { "kwok.x-k8s.io/node": "fake" },
                "labels": { "kubernetes.io/hostname": format!("scale-{number}"), "kubernetes.io/os": "linux" },
            },
        })
    };
    let items: Vec<Value> = (0..validators.div_ceil(PODS_A_NODE)).map(node).collect();
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
}

/// Waits until the lists have these lengths. Prints the progress, so that a size that is too large shows where it ends.
async fn wait_until_listed(env: &TestEnv, operator: &Operator, lengths: &[usize], start: Instant) {
    let mut printed = 0;
    wait_for("all validators to be in a list", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (listed, minutes) = (lists::listed(env).await, start.elapsed().as_secs() / 60);
        if std::mem::replace(&mut printed, minutes) < minutes {
            let (count, usage) = (listed.iter().sum::<usize>(), Usage::of(operator));
            println!(
                "| after {minutes} min | {count} listed, {:.0} s of CPU, {} |",
                usage.cpu,
                usage.memory()
            );
        }
        (listed == lengths).then_some(())
    })
    .await;
}

/// Starts a second replica, and prints what its caches cost. Returns its resident memory in MiB.
async fn standby(env: &TestEnv, options: &Options) -> u32 {
    let mut second = env.replica(options, free_port());
    wait_for("the second replica to be ready", TIMEOUT, async || {
        second.is_ready().await.then_some(())
    })
    .await;
    let usage = Usage::of(&second);
    println!(
        "| a standby replica once it is ready | {:.2} s of CPU, {} |",
        usage.cpu,
        usage.memory()
    );
    usage.resident
}

#[tokio::test(flavor = "multi_thread")]
async fn figures() {
    let (groups, each) = size(&std::env::var("SCALE_VALIDATORS").unwrap_or("10".to_owned()));
    let count = groups * each;
    let options = Options::as_shipped().with("--restart", "never");
    let env = TestEnv::without_operator("scale").await;
    let operator = env.ready_replica(&options).await;
    let audit = Audit::new(&env);
    nodes(&env, count);
    println!("| {count} validators, groups: {groups} | |\n|---|---|");
    println!("| memory before | {} |", Usage::of(&operator).memory());

    let start = Instant::now();
    create::validators(&env, count, groups).await;
    println!("| creating them | {:.1} s |", start.elapsed().as_secs_f64());
    wait_until_listed(&env, &operator, &[each].repeat(groups), start).await;
    let until_listed = start.elapsed().as_secs_f64();
    println!("| from the first one to all in a list | {until_listed:.1} s |");
    wait_for("all to be at rest", TIMEOUT, async || {
        let before = audit.writes();
        tokio::time::sleep(QUIET).await;
        (audit.writes() == before).then_some(())
    })
    .await;
    let resting = Usage::of(&operator);
    println!(
        "| from the first one to rest | {:.1} s |",
        start.elapsed().as_secs_f64()
    );
    println!("| CPU until then | {:.2} s |", resting.cpu);
    println!("| memory then, and the most so far | {} |", resting.memory());

    let (calls, usage) = (audit.calls(), Usage::of(&operator));
    // The calls during this rest are measured, so there is no condition to wait for.
    tokio::time::sleep(REST).await;
    let rest = audit.calls().since(&calls);
    let idle_cpu = Usage::of(&operator).cpu - usage.cpu;
    println!("| API calls in {} s of rest | {rest} |", REST.as_secs());
    println!("| CPU in {} s of rest | {idle_cpu:.2} s |", REST.as_secs());
    println!("| memory after that rest | {} |", Usage::of(&operator).memory());
    // The API server keeps no cache of Events: their watch begins with a list again after some minutes.
    let lists = rest.count("list") - rest.count_matching("list events");
    assert_eq!(lists, 0, "nothing is listed at rest: {rest}");
    assert_eq!(
        rest.writes(),
        0,
        "nothing is written at rest but the leader's Lease: {rest}"
    );

    let (calls, usage) = (audit.calls(), Usage::of(&operator));
    let wanted = number("SCALE_CHANGES", 100);
    let changes = Changes::of_addresses(&env, count, wanted).await;
    let end = Usage::of(&operator);
    let cpu = end.cpu - usage.cpu;
    println!("| a pod's new address to the ConfigMap, {changes} |");
    println!("| API calls for these | {} |", audit.calls().since(&calls));
    println!("| CPU for these | {cpu:.2} s |");
    println!("| memory at the end, and the most | {} |", end.memory());
    assert_eq!(
        lists::listed(&env).await,
        [each].repeat(groups),
        "the lists have all validators"
    );
    let figures = Figures {
        validators: count,
        groups,
        changes: wanted,
        p50: changes.percentile(50),
        p99: changes.percentile(99),
        idle_calls: rest.total(),
        idle_cpu,
        at_rest: usage.resident,
        most: end.most,
        cpu_of_1000_changes: cpu * 1000.0 / wanted as f64,
        until_listed,
        cpu_until_rest: resting.cpu,
        standby: standby(&env, &options).await,
    };
    figures.record();
}
