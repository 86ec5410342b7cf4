//! Tests Helm upgrades and drains of protected StatefulSets, whose pods the operator replaces one at a time.
//!
//! Downtime is measured by asking each stellar-core for its ledger, not by the operator's status.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, Release, UserManagedNodes, wait_for};

use crate::fixtures::{protected_release, wait_for_first_replaced, wait_until_ready};
use crate::{NAMESPACE, install};

/// How many ledgers a voting pod can appear to lag, because the pods are polled one after another.
const MAX_LAG: u64 = 2;

/// Returns the last ledger of a pod, or 0 if it does not respond.
fn ledger(cluster: &Cluster, pod: &str) -> u64 {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}:11626/proxy/info");
    let response = cluster
        .kubectl(&["get", "--request-timeout=4s", "--raw", &path], "")
        .stdout;
    let response: Value = serde_json::from_str(&response).unwrap_or_default();
    response["info"]["ledger"]["num"].as_u64().unwrap_or_default()
}

/// A thread that polls the current pods, and fails the test if two are down at the same time.
struct DowntimeMonitor {
    done: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl DowntimeMonitor {
    fn start(nodes: &UserManagedNodes) -> Self {
        let pods = nodes.pods();
        let done = Arc::new(AtomicBool::new(false));
        let is_done = Arc::clone(&done);

        let thread = thread::spawn(move || {
            let cluster = Cluster::connect();
            let mut newest_ledger = 0;
            let mut last_progress = Instant::now();
            let mut longest_pause = Duration::ZERO;
            let mut previously_down = 0;
            while !is_done.load(Ordering::Relaxed) {
                let ledgers: Vec<u64> = pods.keys().map(|pod| ledger(&cluster, pod)).collect();
                let highest = *ledgers.iter().max().unwrap();
                longest_pause = longest_pause.max(last_progress.elapsed());
                if highest > newest_ledger {
                    newest_ledger = highest;
                    last_progress = Instant::now();
                }

                let down = ledgers
                    .iter()
                    .filter(|ledger| **ledger == 0 || **ledger + MAX_LAG < highest)
                    .count();
                // A single round can see one pod before its return, and the next pod after its eviction.
                assert!(down <= 1 || previously_down <= 1, "two are down: {ledgers:?}");
                previously_down = down;
                thread::sleep(Duration::from_secs(2));
            }
            println!("ledger {newest_ledger}; the longest pause was at most {longest_pause:.0?}");
        });
        Self { done, thread }
    }

    fn finish(self) {
        self.done.store(true, Ordering::Relaxed);
        self.thread.join().expect("no two are down together");
    }
}

async fn wait_for_more_ledgers(pod: &str, count: u64) {
    let cluster = Cluster::connect();
    let goal = ledger(&cluster, pod) + count;
    wait_for("more ledgers", DEFAULT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        (ledger(&cluster, pod) >= goal).then_some(())
    })
    .await;
}

/// Installs or upgrades each release after passing it through `change`. `Release::clone` leaves it unchanged.
fn upgrade_all(nodes: &UserManagedNodes, releases: &[Release], change: fn(&Release) -> Release) {
    for release in releases {
        change(release).upgrade(nodes).expect_success("an upgrade");
    }
}

fn roll_back_all(nodes: &UserManagedNodes, releases: &[Release]) {
    for release in releases {
        nodes
            .helm(&format!("rollback {}", release.name))
            .expect_success("a rollback");
    }
}

/// Drains the machine with the most validators. The PodDisruptionBudget must make the drain wait between them.
fn assert_drain_waits_for_the_budget(nodes: &UserManagedNodes) {
    let pods = nodes.pods();
    let selector = "apps.kubernetes.io/pod-index";
    let machines = nodes
        .kubectl(&format!("get pods -l {selector} -o jsonpath={{..nodeName}}"), "")
        .expect_success("the machines");
    let fullest = machines
        .split(' ')
        .max_by_key(|machine| machines.matches(machine).count())
        .unwrap();

    let drain = nodes.kubectl(
        &format!("drain {fullest} --delete-emptydir-data --pod-selector {selector}"),
        "",
    );

    assert!(drain.success && drain.stderr.contains("disruption budget"), "{drain:?}");
    wait_until_ready(nodes, "the drain");
    assert!(nodes.replaced(&pods).len() >= 2);
}

async fn assert_upgrades_and_drain_are_safe(releases: &[Release]) {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    upgrade_all(&nodes, releases, Release::clone);
    wait_until_ready(&nodes, "the install");
    let pods = nodes.pods();
    let monitor = DowntimeMonitor::start(&nodes);
    let pod_names: Vec<String> = pods.keys().cloned().collect();

    // A bad upgrade reaches only one pod, and the rollback repairs that pod.
    upgrade_all(&nodes, releases, Release::broken);
    let broken_pod = wait_for_first_replaced(&nodes, &pods).await;
    wait_for_more_ledgers(pod_names.iter().find(|name| **name != broken_pod).unwrap(), 10).await;
    println!("{}", nodes.run("peers"));
    roll_back_all(&nodes, releases);
    wait_until_ready(&nodes, "the rollback");
    assert_eq!(nodes.replaced(&pods), [broken_pod]);

    // A good upgrade reaches all pods.
    let pods = nodes.pods();
    upgrade_all(&nodes, releases, |release| release.with_config("HTTP_MAX_CLIENT", 100));
    wait_until_ready(&nodes, "a good upgrade");
    assert_eq!(nodes.replaced(&pods), pod_names);

    assert_drain_waits_for_the_budget(&nodes);
    monitor.finish();

    // The user deletes two more pods during a bad upgrade, which halts the network. The rollback repairs all three.
    let pods = nodes.pods();
    upgrade_all(&nodes, releases, Release::broken);
    let broken_pod = wait_for_first_replaced(&nodes, &pods).await;
    for name in pod_names.iter().filter(|name| **name != broken_pod).take(2) {
        nodes
            .kubectl(&format!("delete pod {name} --wait=false"), "")
            .expect_success("deleting a pod");
    }
    wait_for("a halt", DEFAULT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        (nodes.pods().len() == 4 && nodes.rows().values().all(|row| row["ready"] == false)).then_some(())
    })
    .await;
    roll_back_all(&nodes, releases);
    wait_until_ready(&nodes, "the rollback of three");
    assert_eq!(nodes.replaced(&pods).len(), 3);
    wait_for_more_ledgers(&broken_pod, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_release_with_four_pods_survives_bad_upgrades_and_a_drain() {
    assert_upgrades_and_drain_are_safe(&[protected_release("core", 1..=4)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_single_pod_releases_survive_bad_upgrades_and_a_drain() {
    assert_upgrades_and_drain_are_safe(&[1, 2, 3, 4].map(|seed| protected_release(&format!("core{seed}"), [seed])))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn running_release_joins_scales_and_leaves_one_pod_at_a_time() {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 5);
    let peers = [0, 1, 2, 3].map(|ordinal| format!("core-{ordinal}.core.{NAMESPACE}.svc.cluster.local.:11625"));
    let five_replicas = protected_release("core", 1..=5).with_config("KNOWN_PEERS", json!(peers));
    let four_replicas = Release {
        replicas: 4,
        ..five_replicas.clone()
    };
    let unlabelled = four_replicas.without_join_label();
    unlabelled.upgrade(&nodes).expect_success("the install");
    for ordinal in 0..4 {
        wait_for_more_ledgers(&format!("core-{ordinal}"), 2).await;
    }

    let monitor = DowntimeMonitor::start(&nodes);
    for (step, release, replaced_pods) in [
        ("adding the label", &four_replicas, 4),
        ("scaling up", &five_replicas, 0),
        ("scaling down", &four_replicas, 1),
        ("removing the label", &unlabelled, 4),
    ] {
        let pods = nodes.pods();
        release.upgrade(&nodes).expect_success(step);
        wait_until_ready(&nodes, step);
        assert_eq!(nodes.replaced(&pods).len(), replaced_pods, "{step}");
    }

    wait_for_more_ledgers("core-3", 2).await;
    monitor.finish();
    let strategy = nodes.kubectl("get statefulset core -o jsonpath={.spec.updateStrategy.type}", "");
    assert_eq!(strategy.expect_success("the update strategy"), "RollingUpdate");
}
