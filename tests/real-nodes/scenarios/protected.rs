//! Upgrades and drains of protected releases, judged by what their stellar-cores say themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, Release, UserManagedNodes, wait_for};

use crate::{NAMESPACE, install};

/// The ledgers by which a voter can seem to lag while four are asked in turn.
const LAG: u64 = 2;

/// Without an archive, a pod must come back within the ledgers that its peers remember.
pub(crate) fn release(name: &str, seeds: impl IntoIterator<Item = usize>) -> Release {
    let release = Release::new(name, seeds).with_config("PUBLIC_HTTP_PORT", true);
    release
        .with_config("MAX_SLOTS_TO_REMEMBER", 120)
        .with_config("PARALLEL_LEDGER_APPLY", false)
}

/// The last ledger of a pod; 0 without an answer.
fn ledger(cluster: &Cluster, pod: &str) -> u64 {
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{pod}:11626/proxy/info");
    let answer = cluster
        .kubectl(&["get", "--request-timeout=4s", "--raw", &path], "")
        .stdout;
    let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
    answer["info"]["ledger"]["num"].as_u64().unwrap_or_default()
}

/// Watches that no two of the present pods are down together.
struct Witness(Arc<AtomicBool>, JoinHandle<()>);

impl Witness {
    fn start(guests: &UserManagedNodes) -> Self {
        let (pods, done) = (guests.pods(), Arc::new(AtomicBool::new(false)));
        let is_done = Arc::clone(&done);
        let watch = move || {
            let (cluster, mut newest, mut longest, mut before) =
                (Cluster::connect(), (0, Instant::now()), Duration::ZERO, 0);
            while !is_done.load(Ordering::Relaxed) {
                let ledgers: Vec<u64> = pods.keys().map(|pod| ledger(&cluster, pod)).collect();
                let highest = *ledgers.iter().max().unwrap();
                longest = longest.max(newest.1.elapsed());
                if highest > newest.0 {
                    newest = (highest, Instant::now());
                }
                let down = ledgers
                    .iter()
                    .filter(|ledger| **ledger == 0 || **ledger + LAG < highest)
                    .count();
                // One round can see one pod before its return, and the next one after its eviction.
                assert!(down <= 1 || before <= 1, "two are down: {ledgers:?}");
                before = down;
                thread::sleep(Duration::from_secs(2));
            }
            println!("ledger {}; the longest pause was at most {longest:.0?}", newest.0);
        };
        Self(done, thread::spawn(watch))
    }

    fn finish(self) {
        self.0.store(true, Ordering::Relaxed);
        self.1.join().expect("no two are down together");
    }
}

async fn ledgers_go_on(pod: &str, count: u64) {
    let cluster = Cluster::connect();
    let goal = ledger(&cluster, pod) + count;
    wait_for("more ledgers", DEFAULT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        (ledger(&cluster, pod) >= goal).then_some(())
    })
    .await;
}

pub(crate) fn wait(guests: &UserManagedNodes, what: &str) {
    println!("== {what}\n{}", guests.run("wait --timeout 5m"));
}

async fn upgrades_and_a_drain(releases: &[Release]) {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    let upgrade = |change: fn(&Release) -> Release| {
        releases
            .iter()
            .for_each(|one| _ = change(one).upgrade(&guests).expect_success("an upgrade"));
    };
    let roll_back = || {
        releases.iter().for_each(|one| {
            _ = guests
                .helm(&format!("rollback {}", one.name))
                .expect_success("a rollback");
        });
    };
    upgrade(Release::clone);
    wait(&guests, "the install");
    let (pods, witness) = (guests.pods(), Witness::start(&guests));
    let names: Vec<String> = pods.keys().cloned().collect();
    let first_to_go = async |pods| wait_for("a slot", DEFAULT_TIMEOUT, async || guests.replaced(pods).pop()).await;

    upgrade(Release::broken);
    let bad = first_to_go(&pods).await;
    ledgers_go_on(names.iter().find(|name| **name != bad).unwrap(), 10).await;
    println!("{}", guests.run("peers"));
    roll_back();
    wait(&guests, "the rollback");
    assert_eq!(guests.replaced(&pods), [bad]);

    let pods = guests.pods();
    upgrade(|one| one.with_config("HTTP_MAX_CLIENT", 100));
    wait(&guests, "a good upgrade");
    assert_eq!(guests.replaced(&pods), names);

    let (pods, selector) = (guests.pods(), "apps.kubernetes.io/pod-index");
    let nodes = guests
        .kubectl(&format!("get pods -l {selector} -o jsonpath={{..nodeName}}"), "")
        .expect_success("their nodes");
    let crowded = nodes.split(' ').max_by_key(|node| nodes.matches(node).count()).unwrap();
    let drain = guests.kubectl(
        &format!("drain {crowded} --delete-emptydir-data --pod-selector {selector}"),
        "",
    );
    assert!(drain.success && drain.stderr.contains("disruption budget"), "{drain:?}");
    wait(&guests, "the drain");
    assert!(guests.replaced(&pods).len() >= 2);
    witness.finish();

    let pods = guests.pods();
    upgrade(Release::broken);
    let bad = first_to_go(&pods).await;
    for name in names.iter().filter(|name| **name != bad).take(2) {
        guests
            .kubectl(&format!("delete pod {name} --wait=false"), "")
            .expect_success("a pod");
    }
    wait_for("a halt", DEFAULT_TIMEOUT, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        (guests.pods().len() == 4 && guests.rows().values().all(|row| row["ready"] == false)).then_some(())
    })
    .await;
    roll_back();
    wait(&guests, "the rollback of three");
    assert_eq!(guests.replaced(&pods).len(), 3);
    ledgers_go_on(&bad, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_release_of_four() {
    upgrades_and_a_drain(&[release("core", 1..=4)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn four_releases() {
    upgrades_and_a_drain(&[1, 2, 3, 4].map(|seed| release(&format!("core{seed}"), [seed]))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_release_joins_grows_and_leaves() {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 5);
    let peers = [0, 1, 2, 3].map(|ordinal| format!("core-{ordinal}.core.{NAMESPACE}.svc.cluster.local.:11625"));
    let five = release("core", 1..=5).with_config("KNOWN_PEERS", json!(peers));
    let four = Release {
        replicas: 4,
        ..five.clone()
    };
    let plain = four.without_join_label();
    plain.upgrade(&guests).expect_success("the install");
    for ordinal in 0..4 {
        ledgers_go_on(&format!("core-{ordinal}"), 2).await;
    }
    let witness = Witness::start(&guests);
    for (what, release, replaced) in [
        ("the join", &four, 4),
        ("five", &five, 0),
        ("four", &four, 1),
        ("the leave", &plain, 4),
    ] {
        let pods = guests.pods();
        release.upgrade(&guests).expect_success(what);
        wait(&guests, what);
        assert_eq!(guests.replaced(&pods).len(), replaced, "{what}");
    }
    ledgers_go_on("core-3", 2).await;
    witness.finish();
    let strategy = guests.kubectl("get statefulset core -o jsonpath={.spec.updateStrategy.type}", "");
    assert_eq!(strategy.expect_success("its strategy"), "RollingUpdate");
}
