//! A benchmark in which an eleventh validator joins ten, with the shipped waits. It prints how long it takes until the
//! newcomer is listed, until the first validator restarts, and until that validator has loaded the newcomer's address.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, ResourceExt as _};
use stellar_k8s::labels;
use test_kit::{Options, TestEnv, Validators, wait_for};
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(600);
const NEWCOMER: &str = "validator-11";

/// When each step of the join was first seen.
#[derive(Clone, Copy, Debug, Default)]
struct Steps {
    /// The newcomer's stellar-core is ready.
    ready: Option<Instant>,
    /// The list has eleven addresses.
    listed: Option<Instant>,
    /// The first of the other validators is terminating.
    restarted: Option<Instant>,
    /// That validator is ready again.
    loaded: Option<Instant>,
}

fn is_ready(pod: &Pod) -> bool {
    let statuses = pod
        .status
        .as_ref()
        .and_then(|status| status.container_statuses.as_ref());
    let core = statuses
        .into_iter()
        .flatten()
        .find(|status| status.name == "stellar-core");
    core.is_some_and(|core| core.ready)
}

fn watch_pods(pods: Api<Pod>, steps: Arc<Mutex<Steps>>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut first_restarted = String::new();
        let mut events = watcher(pods, watcher::Config::default().labels(labels::INSTANCE)).boxed();
        while let Some(event) = events.next().await {
            let Ok(Event::Apply(pod)) = event else { continue };
            let mut steps = steps.lock().expect("the lock is not poisoned");
            let name = pod.labels().get(labels::INSTANCE).cloned().unwrap_or_default();
            if name == NEWCOMER {
                if is_ready(&pod) {
                    steps.ready.get_or_insert_with(Instant::now);
                }
            } else if pod.metadata.deletion_timestamp.is_some() {
                if steps.restarted.is_none() {
                    steps.restarted = Some(Instant::now());
                    first_restarted = name;
                }
            } else if name == first_restarted && is_ready(&pod) {
                steps.loaded.get_or_insert_with(Instant::now);
            }
        }
    })
}

fn watch_lists(lists: Api<ConfigMap>, steps: Arc<Mutex<Steps>>) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut events = watcher(lists, watcher::Config::default().labels(labels::NETWORK)).boxed();
        while let Some(event) = events.next().await {
            let Ok(Event::Apply(list)) = event else { continue };
            let lines = list.data.as_ref().and_then(|data| data.get(labels::KNOWN_PEERS));
            if lines.is_some_and(|lines| lines.lines().count() == 11) {
                let mut steps = steps.lock().expect("the lock is not poisoned");
                steps.listed.get_or_insert_with(Instant::now);
            }
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_latency_when_eleventh_validator_joins() {
    // A short wait, so that ten validators restart within minutes. The first restart does not wait.
    let options = Options::as_shipped().with("--min-ready", "1s");
    let env = TestEnv::start("ten", options).await;
    let validators = Validators::new(11);
    env.apply(&validators.manifests(1..=10));
    let names: Vec<String> = (1..=11).map(Validators::name).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    env.wait_until_converged_within(&names[..10], TIMEOUT).await;
    env.wait_for_free_slots_within(TIMEOUT).await;

    let steps: Arc<Mutex<Steps>> = Arc::default();
    let client = env.cluster().client().await;
    let pod_watch = watch_pods(Api::namespaced(client.clone(), env.namespace()), Arc::clone(&steps));
    let list_watch = watch_lists(Api::namespaced(client, env.namespace()), Arc::clone(&steps));

    env.apply(&validators.manifests([11]));
    let [to_list, to_restart, to_load] = wait_for("a validator to load the new list", TIMEOUT, async || {
        let steps = *steps.lock().expect("the lock is not poisoned");
        let ready = steps.ready?;
        Some([
            steps.listed?.saturating_duration_since(ready),
            steps.restarted?.saturating_duration_since(steps.listed?),
            steps.loaded?.saturating_duration_since(ready),
        ])
    })
    .await;
    pod_watch.abort();
    list_watch.abort();

    println!("| 10 validators, and an 11th | |\n|---|---|");
    println!("| its readiness to the ConfigMap | {} ms |", to_list.as_millis());
    println!("| ConfigMap to the first restart | {} ms |", to_restart.as_millis());
    println!(
        "| its readiness to the first validator that loaded it | {} ms |",
        to_load.as_millis()
    );
}
