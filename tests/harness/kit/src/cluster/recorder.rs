//! Records the changes of the pods of a namespace from the start, so that a test can count restarts and prove that two
//! validators were never down at once.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, ResourceExt as _};
use stellar_k8s::labels;
use tokio::task::JoinHandle;

/// The condition that the simulated kubelet sets to `False` when a pod has lost its quorum.
const CONNECTED: &str = "test.stellar.org/Connected";

/// The state of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The pod exists and is not Ready.
    NotReady,
    /// The pod is Ready: its validator votes.
    Ready,
    /// The pod still runs, but has lost its quorum because other validators are down. Whether that happens depends on
    /// how fast they return, so this pod does not count as down.
    Halted,
    /// The pod is terminating.
    Terminating,
    /// The pod is deleted.
    Gone,
}

/// One recorded change.
#[derive(Clone, Debug)]
struct Change {
    validator: String,
    uid: String,
    state: State,
}

/// All recorded changes, in the API server's order.
#[derive(Clone, Debug, Default)]
pub struct History(Vec<Change>);

impl History {
    /// Adds a pod's state if it changed. `Halted` counts only if the pod was Ready and another validator is down, and
    /// lasts until the pod is Ready or deleted. Any other lost quorum is recorded as `NotReady`.
    fn record(&mut self, validator: &str, uid: &str, state: State) {
        let last = self
            .0
            .iter()
            .rev()
            .find(|change| change.uid == uid)
            .map(|change| change.state);
        let state = match (last, state) {
            (Some(State::Halted), State::Halted | State::NotReady) => State::Halted,
            (Some(State::Ready), State::Halted) if self.is_any_validator_down() => State::Halted,
            (_, State::Halted) => State::NotReady,
            _ => state,
        };
        if last != Some(state) {
            self.0.push(Change {
                validator: validator.to_owned(),
                uid: uid.to_owned(),
                state,
            });
        }
    }

    fn is_any_validator_down(&self) -> bool {
        let last: BTreeMap<&str, State> = self.0.iter().map(|change| (&*change.validator, change.state)).collect();
        last.values()
            .any(|state| !matches!(state, State::Ready | State::Halted))
    }

    fn changes_without_halts(&self) -> impl Iterator<Item = &Change> {
        self.0.iter().filter(|change| change.state != State::Halted)
    }

    /// A one-line summary for `make faults`.
    pub fn summary(&self) -> String {
        let pod_counts = self.pod_counts();
        format!(
            "{} validators had {} pods, at most {} down at once",
            pod_counts.len(),
            pod_counts.values().sum::<usize>(),
            self.max_concurrent_outages(&[]).len()
        )
    }

    /// How many pods each validator has had.
    pub fn pod_counts(&self) -> BTreeMap<String, usize> {
        let pods: BTreeSet<(&str, &str)> = self
            .0
            .iter()
            .map(|change| (change.validator.as_str(), change.uid.as_str()))
            .collect();
        let mut pod_counts = BTreeMap::new();
        for (validator, _) in pods {
            *pod_counts.entry(validator.to_owned()).or_default() += 1;
        }
        pod_counts
    }

    /// How often each validator stopped voting. Kubernetes may create a pod from the old template and replace it at
    /// once, so one change of a template can need more than one pod.
    pub fn outage_counts(&self) -> BTreeMap<String, usize> {
        let mut outages = BTreeMap::new();
        let mut voting = BTreeSet::new();
        for change in self.changes_without_halts() {
            let count = outages.entry(change.validator.clone()).or_default();
            if change.state == State::Ready {
                voting.insert(&change.validator);
            } else if voting.remove(&change.validator) {
                *count += 1;
            }
        }
        outages
    }

    /// The validators whose current pod is Ready.
    pub fn voting(&self) -> BTreeSet<String> {
        let last: BTreeMap<&str, bool> = self.readiness().collect();
        let ready = last.into_iter().filter(|(_, ready)| *ready);
        ready.map(|(validator, _)| validator.to_owned()).collect()
    }

    /// The maximum number of pods that existed at once, including terminating pods.
    pub fn max_concurrent_pods(&self) -> usize {
        let mut alive = BTreeSet::new();
        let counts = self.0.iter().map(|change| {
            if change.state == State::Gone {
                alive.remove(&change.uid);
            } else {
                alive.insert(&change.uid);
            }
            alive.len()
        });
        counts.max().unwrap_or_default()
    }

    /// The validator of each recorded change and whether its pod was Ready, in order.
    pub fn readiness(&self) -> impl Iterator<Item = (&str, bool)> {
        let changes = self.0.iter();
        changes.map(|change| (change.validator.as_str(), change.state == State::Ready))
    }

    /// Like [`readiness`](Self::readiness), with the uid of the pod, and without pods that only lost their quorum.
    pub fn readiness_of_pods(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        let changes = self.changes_without_halts();
        changes.map(|change| {
            (
                change.validator.as_str(),
                change.uid.as_str(),
                change.state == State::Ready,
            )
        })
    }

    /// The largest set of validators that were down at one moment, without those in `leaving`. A validator is down if
    /// it voted before and does not vote now.
    pub fn max_concurrent_outages(&self, leaving: &[&str]) -> BTreeSet<String> {
        let mut down = BTreeSet::new();
        let mut largest = BTreeSet::new();
        let mut voted = BTreeSet::new();
        for change in self
            .changes_without_halts()
            .filter(|change| !leaving.contains(&change.validator.as_str()))
        {
            if change.state == State::Ready {
                voted.insert(&change.validator);
                down.remove(&change.validator);
            } else if voted.contains(&change.validator) {
                down.insert(change.validator.clone());
            }
            if down.len() > largest.len() {
                largest = down.clone();
            }
        }
        largest
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Change { validator, uid, state } in &self.0 {
            writeln!(formatter, "{validator} {} {state:?}", uid.get(..8).unwrap_or(uid))?;
        }
        Ok(())
    }
}

/// Watches the pods of a namespace.
#[derive(Debug)]
pub struct Recorder {
    history: Arc<Mutex<History>>,
    allows_errors: Arc<AtomicBool>,
    watch: JoinHandle<()>,
}

impl Recorder {
    /// Starts the watch; the namespace need not exist yet.
    pub fn start(client: Client, namespace: &str) -> Self {
        Self::watch(Api::namespaced(client, namespace), Vec::new())
    }

    /// Watches several namespaces, whose validators must have different names.
    pub fn across(client: Client, namespaces: &[&str]) -> Self {
        let namespaces = namespaces.iter().map(|name| (*name).to_owned()).collect();
        Self::watch(Api::all(client), namespaces)
    }

    /// Watches the pods of `namespaces`, or all pods of `pods` if that is empty.
    fn watch(pods: Api<Pod>, namespaces: Vec<String>) -> Self {
        let history: Arc<Mutex<History>> = Arc::default();
        let allows_errors: Arc<AtomicBool> = Arc::default();
        let task_history = Arc::clone(&history);
        let task_allows_errors = Arc::clone(&allows_errors);

        let watch = tokio::spawn(async move {
            let mut events = watcher(pods, watcher::Config::default().labels(labels::INSTANCE))
                .default_backoff()
                .boxed();
            while let Some(event) = events.next().await {
                let (pod, is_gone) = match event {
                    Ok(Event::Apply(pod) | Event::InitApply(pod)) => (pod, false),
                    Ok(Event::Delete(pod)) => (pod, true),
                    Ok(Event::Init | Event::InitDone) => continue,
                    Err(_) if task_allows_errors.load(Ordering::Relaxed) => continue,
                    // A record with a gap would prove nothing.
                    Err(error) => panic!("the recorder's watch failed: {error}"),
                };
                if !namespaces.is_empty() && !pod.namespace().is_some_and(|name| namespaces.contains(&name)) {
                    continue;
                }

                let validator = pod.labels().get(labels::INSTANCE).cloned().unwrap_or_default();
                let state = if is_gone { State::Gone } else { pod_state(&pod) };
                let mut history = task_history.lock().expect("the lock is not poisoned");
                history.record(&validator, &pod.uid().unwrap_or_default(), state);
            }
        });
        Self {
            history,
            allows_errors,
            watch,
        }
    }

    /// Tolerates watch errors from now on, for tests that stop the API server. Restarts are still recorded by the UID
    /// of the pods, but concurrent outages may be missed.
    pub fn allow_watch_errors(&self) {
        self.allows_errors.store(true, Ordering::Relaxed);
    }

    /// All changes recorded so far.
    pub fn history(&self) -> History {
        assert!(
            !self.watch.is_finished() || std::thread::panicking(),
            "the recorder's watch failed"
        );
        self.history.lock().map_or_default(|history| history.clone())
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

fn pod_state(pod: &Pod) -> State {
    if pod.metadata.deletion_timestamp.is_some() {
        return State::Terminating;
    }
    let conditions = pod.status.as_ref().and_then(|status| status.conditions.as_ref());
    let has = |kind: &str, status: &str| {
        let mut all = conditions.into_iter().flatten();
        all.any(|condition| condition.type_ == kind && condition.status == status)
    };
    if has("Ready", "True") {
        State::Ready
    } else if has(CONNECTED, "False") {
        State::Halted
    } else {
        State::NotReady
    }
}

#[cfg(test)]
mod tests {
    use super::State::{Halted, NotReady, Ready, Terminating};
    use super::*;

    #[test]
    fn lost_quorum_counts_as_outage_only_if_no_other_validator_is_down() {
        let recovers = [("a", Terminating), ("b", Halted), ("b", NotReady), ("b", Ready)];
        let is_deleted = [("a", Terminating), ("b", Halted), ("b", Terminating)];
        let is_not_ready = [("a", Terminating), ("b", NotReady)];

        for (case, changes, outages_of_b, max_concurrent) in [
            ("b halts while a is down, and recovers", &recovers[..], 0, 1),
            ("b halts while a is down, and is deleted", &is_deleted, 1, 2),
            ("b is not Ready while a is down", &is_not_ready, 1, 2),
            ("b halts while a votes", &[("b", Halted)], 1, 1),
        ] {
            let mut history = History::default();
            for (name, state) in [("a", Ready), ("b", Ready)].iter().chain(changes) {
                history.record(name, name, *state);
            }

            assert_eq!(history.outage_counts()["b"], outages_of_b, "{case}:\n{history}");
            let concurrent = history.max_concurrent_outages(&[]);
            assert_eq!(concurrent.len(), max_concurrent, "{case}:\n{history}");
        }
    }
}
