//! Benchmarks with many validators on one control plane: how fast the peer list follows a pod, and the API calls,
//! memory and CPU of an idle operator.
//!
//! `make scale` prints the figures and stores them; no time is asserted. The test asserts that every
//! validator is in a peer list, and that the idle operator makes no list or write calls.
//!
//! `SCALE_VALIDATORS` (10) and `SCALE_CHANGES` (100) set the size, and `SCALE_RESULTS` the directory for the figures.
//! `SCALE_VALIDATORS=100x10` means 100 groups of 10.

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

use changes::Latencies;
use results::Figures;
use usage::Usage;

/// Pods on one simulated machine, with room for terminating ones.
const PODS_PER_MACHINE: usize = 50;
const IDLE_MEASUREMENT: Duration = Duration::from_secs(60);
/// The operator counts as idle after this time without a write. It writes the numbers of known peers every 5 s.
const QUIET_PERIOD: Duration = Duration::from_secs(12);
/// Time limit until all work for the last change is done.
const TIMEOUT: Duration = Duration::from_secs(2400);

fn env_number(variable: &str, default: usize) -> usize {
    std::env::var(variable).map_or(default, |text| text.parse().expect("a number"))
}

/// The number of groups, and of validators in each.
fn parse_size(text: &str) -> (usize, usize) {
    let (groups, group_size) = text.split_once('x').unwrap_or(("1", text));
    (groups.parse().expect("a number"), group_size.parse().expect("a number"))
}

/// Creates enough machines for these validators. They stay as long as the cluster.
fn create_machines(env: &TestEnv, validators: usize) {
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
    let items: Vec<Value> = (0..validators.div_ceil(PODS_PER_MACHINE)).map(node).collect();
    env.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
}

/// Waits until the lists have these lengths. Prints the progress, so that a size that is too large shows how far it
/// got.
async fn wait_until_listed(env: &TestEnv, operator: &Operator, lengths: &[usize], start: Instant) {
    let mut printed_minutes = 0;
    wait_for("all validators to be in a list", TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let listed = lists::lengths(env).await;
        let minutes = start.elapsed().as_secs() / 60;
        if minutes > printed_minutes {
            printed_minutes = minutes;
            let count: usize = listed.iter().sum();
            let usage = Usage::measure(operator);
            println!(
                "| after {minutes} min | {count} listed, {:.0} s of CPU, {} |",
                usage.cpu_seconds,
                usage.memory()
            );
        }
        (listed == lengths).then_some(())
    })
    .await;
}

/// Starts a second replica, and prints what its caches cost. Returns its resident memory in MiB.
async fn measure_standby(env: &TestEnv, options: &Options) -> u32 {
    let mut second = env.replica(options, free_port());
    wait_for("the second replica to be ready", TIMEOUT, async || {
        second.is_ready().await.then_some(())
    })
    .await;
    let usage = Usage::measure(&second);
    println!(
        "| a standby replica once it is ready | {:.2} s of CPU, {} |",
        usage.cpu_seconds,
        usage.memory()
    );
    usage.resident_mib
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_figures_and_idle_operator_makes_no_list_or_write_calls() {
    let (groups, group_size) = parse_size(&std::env::var("SCALE_VALIDATORS").unwrap_or("10".to_owned()));
    let count = groups * group_size;
    // Otherwise each validator that joins would restart all others.
    let options = Options::as_shipped().with("--restart", "never");
    let env = TestEnv::without_operator("scale").await;
    let operator = env.ready_replica(&options).await;
    let audit = Audit::new(&env);
    create_machines(&env, count);
    println!("| {count} validators, groups: {groups} | |\n|---|---|");
    println!("| memory before | {} |", Usage::measure(&operator).memory());

    // Measure the creation of the validators.
    let start = Instant::now();
    create::validators(&env, count, groups).await;
    println!("| creating them | {:.1} s |", start.elapsed().as_secs_f64());
    wait_until_listed(&env, &operator, &[group_size].repeat(groups), start).await;
    let until_listed = start.elapsed().as_secs_f64();
    println!("| from the first one to all in a list | {until_listed:.1} s |");
    wait_for("the operator to stop writing", TIMEOUT, async || {
        let before = audit.writes();
        tokio::time::sleep(QUIET_PERIOD).await;
        (audit.writes() == before).then_some(())
    })
    .await;
    let after_creation = Usage::measure(&operator);
    println!(
        "| from the first one to rest | {:.1} s |",
        start.elapsed().as_secs_f64()
    );
    println!("| CPU until then | {:.2} s |", after_creation.cpu_seconds);
    println!("| memory then, and the most so far | {} |", after_creation.memory());

    // Measure the idle operator.
    let calls_before = audit.calls();
    let usage_before = Usage::measure(&operator);
    tokio::time::sleep(IDLE_MEASUREMENT).await;
    let idle_calls = audit.calls().since(&calls_before);
    let idle_cpu = Usage::measure(&operator).cpu_seconds - usage_before.cpu_seconds;
    println!(
        "| API calls in {} s of rest | {idle_calls} |",
        IDLE_MEASUREMENT.as_secs()
    );
    println!("| CPU in {} s of rest | {idle_cpu:.2} s |", IDLE_MEASUREMENT.as_secs());
    println!("| memory after that rest | {} |", Usage::measure(&operator).memory());
    // The API server keeps no cache of Events: their watch begins with a list again after some minutes.
    let list_calls = idle_calls.count("list") - idle_calls.count_matching("list events");
    assert_eq!(list_calls, 0, "the idle operator made list calls: {idle_calls}");
    assert_eq!(
        idle_calls.writes(),
        0,
        "the idle operator wrote more than the leader's Lease: {idle_calls}"
    );

    // Measure how the lists follow replaced pods.
    let calls_before = audit.calls();
    let after_idle = Usage::measure(&operator);
    let change_count = env_number("SCALE_CHANGES", 100);
    let latencies = Latencies::measure(&env, count, change_count).await;
    let end = Usage::measure(&operator);
    let cpu = end.cpu_seconds - after_idle.cpu_seconds;
    println!("| a pod's new address to the ConfigMap, {latencies} |");
    println!("| API calls for these | {} |", audit.calls().since(&calls_before));
    println!("| CPU for these | {cpu:.2} s |");
    println!("| memory at the end, and the most | {} |", end.memory());
    assert_eq!(
        lists::lengths(&env).await,
        [group_size].repeat(groups),
        "a validator is missing from its list"
    );

    let figures = Figures {
        validators: count,
        groups,
        changes: change_count,
        p50_ms: latencies.percentile(50),
        p99_ms: latencies.percentile(99),
        idle_calls: idle_calls.total(),
        idle_cpu_seconds: idle_cpu,
        idle_memory_mib: after_idle.resident_mib,
        peak_memory_mib: end.peak_mib,
        cpu_seconds_per_1000_changes: cpu * 1000.0 / change_count as f64,
        seconds_until_listed: until_listed,
        cpu_seconds_until_rest: after_creation.cpu_seconds,
        standby_memory_mib: measure_standby(&env, &options).await,
    };
    figures.record();
}
