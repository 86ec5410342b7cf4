//! Measures how long the ConfigMap takes to follow pods that return with new addresses, one by one.
//!
//! One watch sees the pod's new address and another sees the list, so both times come from the same clock.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt as _};
use stellar_k8s::labels;
use test_kit::{TestEnv, Validators, wait_for};
use tokio::task::JoinHandle;

use crate::lists;

/// Time limit for one change.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What the watches have seen of one pod's replacement.
#[derive(Clone, Debug, Default)]
struct Change {
    pod: String,
    /// The UID of the deleted pod.
    old_uid: String,
    /// The new address and when it was seen.
    address: Option<(String, Instant)>,
    listed_at: Option<Instant>,
}

/// For each change, the time from the pod's new address to the updated list. Sorted. It includes the operator's
/// `--settle`, the time for which it collects changes before it writes the list.
#[derive(Debug)]
pub(crate) struct Latencies(Vec<Duration>);

impl Latencies {
    /// Deletes `count` pods of the validators one by one, starting over if there are fewer validators.
    pub(crate) async fn measure(env: &TestEnv, validator_count: usize, count: usize) -> Self {
        let current: Arc<Mutex<Change>> = Arc::default();
        let started_watches: Arc<AtomicUsize> = Arc::default();
        let client = env.cluster().client().await;
        let watches = [
            watch_pods(
                Api::namespaced(client.clone(), env.namespace()),
                Arc::clone(&current),
                Arc::clone(&started_watches),
            ),
            watch_list(
                Api::namespaced(client, env.namespace()),
                Arc::clone(&current),
                Arc::clone(&started_watches),
            ),
        ];
        // A watch misses changes while it reads its initial list, which may have a thousand pods.
        wait_for("both watches to begin", TIMEOUT, async || {
            (started_watches.load(Ordering::Relaxed) >= watches.len()).then_some(())
        })
        .await;

        let mut latencies = Vec::new();
        for number in 0..count {
            let pod = format!("{}-0", Validators::name(number % validator_count + 1));
            let old_pod = env.get(&format!("pod/{pod}")).expect("a pod");
            *current.lock().expect("the lock is not poisoned") = Change {
                old_uid: old_pod["metadata"]["uid"].as_str().unwrap_or_default().to_owned(),
                pod: pod.clone(),
                ..Change::default()
            };

            env.kubectl(&["delete", &format!("pod/{pod}"), "--wait=false"])
                .expect_success("delete");
            let latency = wait_for("the list to follow the pod", TIMEOUT, async || {
                let change = current.lock().expect("the lock is not poisoned").clone();
                let (_, address_seen_at) = change.address?;
                Some(change.listed_at?.saturating_duration_since(address_seen_at))
            })
            .await;
            latencies.push(latency);
        }

        watches.iter().for_each(JoinHandle::abort);
        latencies.sort();
        Self(latencies)
    }

    /// The percentile of the durations in milliseconds.
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        self.0[(self.0.len() * percent / 100).min(self.0.len() - 1)].as_secs_f64() * 1e3
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [p50, p99, max] = [50, 99, 100].map(|percent| self.percentile(percent));
        write!(
            formatter,
            "{} changes, the settle time of 250 ms among it | p50 {p50:.0} ms, p99 {p99:.0} ms, most {max:.0} ms",
            self.0.len()
        )
    }
}

/// The changed object of an event. The end of the initial list increments `started_watches`.
fn changed_object<K>(event: watcher::Result<Event<K>>, started_watches: &AtomicUsize) -> Option<K> {
    match event {
        Ok(Event::Apply(object)) => return Some(object),
        Ok(Event::InitDone) => _ = started_watches.fetch_add(1, Ordering::Relaxed),
        _ => {}
    }
    None
}

fn watch_pods(pods: Api<Pod>, current: Arc<Mutex<Change>>, started_watches: Arc<AtomicUsize>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut events = watcher(pods, watcher::Config::default().labels(labels::INSTANCE)).boxed();
        while let Some(event) = events.next().await {
            let Some(pod) = changed_object(event, &started_watches) else {
                continue;
            };
            let status = pod.status.as_ref();
            let is_running = status.is_some_and(|status| status.phase.as_deref() == Some("Running"));
            let Some(ip) = status.and_then(|status| status.pod_ip.clone()).filter(|_| is_running) else {
                continue;
            };
            let mut change = current.lock().expect("the lock is not poisoned");
            if pod.name_any() == change.pod && pod.uid().as_ref() != Some(&change.old_uid) && change.address.is_none() {
                change.address = Some((format!("{ip}:11625"), Instant::now()));
            }
        }
    })
}

fn watch_list(lists: Api<ConfigMap>, current: Arc<Mutex<Change>>, started_watches: Arc<AtomicUsize>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut events = watcher(lists, watcher::Config::default().labels(labels::NETWORK)).boxed();
        while let Some(event) = events.next().await {
            let Some(list) = changed_object(event, &started_watches) else {
                continue;
            };
            let mut change = current.lock().expect("the lock is not poisoned");
            let is_listed = change
                .address
                .as_ref()
                .is_some_and(|(address, _)| lists::contains(&list, address));
            if is_listed {
                change.listed_at.get_or_insert_with(Instant::now);
            }
        }
    })
}
