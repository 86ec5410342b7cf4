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
    /// The pod runs on, and has lost its quorum while other validators are away. Whether it gets here depends on how
    /// fast they return, so it does not count as down.
    Halted,
    /// The pod is terminating.
    Terminating,
    /// The pod is deleted.
    Gone,
}

/// One recorded change.
#[derive(Clone, Debug)]
struct Seen {
    validator: String,
    uid: String,
    state: State,
}

/// All recorded changes, in the API server's order.
#[derive(Clone, Debug, Default)]
pub struct History(Vec<Seen>);

impl History {
    fn note(&mut self, validator: &str, uid: &str, state: State) {
        let last = self.0.iter().rev().find(|seen| seen.uid == uid).map(|seen| seen.state);
        let state = match (last, state) {
            (Some(State::Halted), State::Halted | State::NotReady) => State::Halted,
            (Some(State::Ready), State::Halted) if self.is_one_away() => State::Halted,
            (_, State::Halted) => State::NotReady,
            _ => state,
        };
        if last != Some(state) {
            self.0.push(Seen {
                validator: validator.to_owned(),
                uid: uid.to_owned(),
                state,
            });
        }
    }

    fn is_one_away(&self) -> bool {
        let last: BTreeMap<&str, State> = self.0.iter().map(|seen| (&*seen.validator, seen.state)).collect();
        last.values()
            .any(|state| !matches!(state, State::Ready | State::Halted))
    }

    /// The changes that say whether a validator is down.
    fn ups_and_downs(&self) -> impl Iterator<Item = &Seen> {
        self.0.iter().filter(|seen| seen.state != State::Halted)
    }

    /// A one-line summary for `make faults`.
    pub fn summary(&self) -> String {
        let lives = self.pod_counts();
        format!(
            "{} validators had {} pods, at most {} down at once",
            lives.len(),
            lives.values().sum::<usize>(),
            self.max_concurrent_outages(&[]).len()
        )
    }

    /// How many pods each validator has had.
    pub fn pod_counts(&self) -> BTreeMap<String, usize> {
        let pods: BTreeSet<(&str, &str)> = self
            .0
            .iter()
            .map(|seen| (seen.validator.as_str(), seen.uid.as_str()))
            .collect();
        let mut lives = BTreeMap::new();
        for (validator, _) in pods {
            *lives.entry(validator.to_owned()).or_default() += 1;
        }
        lives
    }

    /// How often each validator stopped voting. Kubernetes may create a pod from the old template and replace it at
    /// once, so one change of a template can need more than one pod.
    pub fn outage_counts(&self) -> BTreeMap<String, usize> {
        let mut downs = BTreeMap::new();
        let mut voting = BTreeSet::new();
        for seen in self.ups_and_downs() {
            let count = downs.entry(seen.validator.clone()).or_default();
            if seen.state == State::Ready {
                voting.insert(&seen.validator);
            } else if voting.remove(&seen.validator) {
                *count += 1;
            }
        }
        downs
    }

    /// The validators whose current pod is Ready.
    pub fn voting(&self) -> BTreeSet<String> {
        let last: BTreeMap<&str, bool> = self.readiness().collect();
        let ready = last.into_iter().filter(|(_, ready)| *ready);
        ready.map(|(validator, _)| validator.to_owned()).collect()
    }

    /// The most pods that existed at one moment, terminating ones included.
    pub fn max_concurrent_pods(&self) -> usize {
        let mut alive = BTreeSet::new();
        let counts = self.0.iter().map(|seen| {
            if seen.state == State::Gone {
                alive.remove(&seen.uid);
            } else {
                alive.insert(&seen.uid);
            }
            alive.len()
        });
        counts.max().unwrap_or_default()
    }

    /// The validator of each recorded change and whether its pod was Ready, in order.
    pub fn readiness(&self) -> impl Iterator<Item = (&str, bool)> {
        let seen = self.0.iter();
        seen.map(|seen| (seen.validator.as_str(), seen.state == State::Ready))
    }

    /// Like [`readiness`](Self::readiness), with the uid of the pod, and without pods that only lost their quorum.
    pub fn readiness_of_pods(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        let seen = self.ups_and_downs();
        seen.map(|seen| (seen.validator.as_str(), seen.uid.as_str(), seen.state == State::Ready))
    }

    /// The largest set of validators that were down at one moment, without those in `leaving`. A validator is down if
    /// it voted before and does not vote now.
    pub fn max_concurrent_outages(&self, leaving: &[&str]) -> BTreeSet<String> {
        let mut down = BTreeSet::new();
        let mut most = BTreeSet::new();
        let mut voted = BTreeSet::new();
        for seen in self
            .ups_and_downs()
            .filter(|seen| !leaving.contains(&seen.validator.as_str()))
        {
            if seen.state == State::Ready {
                voted.insert(&seen.validator);
                down.remove(&seen.validator);
            } else if voted.contains(&seen.validator) {
                down.insert(seen.validator.clone());
            }
            if down.len() > most.len() {
                most = down.clone();
            }
        }
        most
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Seen { validator, uid, state } in &self.0 {
            writeln!(formatter, "{validator} {} {state:?}", uid.get(..8).unwrap_or(uid))?;
        }
        Ok(())
    }
}

/// Watches the pods of a namespace.
#[derive(Debug)]
pub struct Recorder {
    history: Arc<Mutex<History>>,
    may_break_off: Arc<AtomicBool>,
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
        let may_break_off: Arc<AtomicBool> = Arc::default();
        let (noted, forgiven) = (Arc::clone(&history), Arc::clone(&may_break_off));
        let watch = tokio::spawn(async move {
            let mut events = watcher(pods, watcher::Config::default().labels(labels::INSTANCE))
                .default_backoff()
                .boxed();
            while let Some(event) = events.next().await {
                let (pod, gone) = match event {
                    Ok(Event::Apply(pod) | Event::InitApply(pod)) => (pod, false),
                    Ok(Event::Delete(pod)) => (pod, true),
                    Ok(Event::Init | Event::InitDone) => continue,
                    Err(_) if forgiven.load(Ordering::Relaxed) => continue,
                    // A record with a gap would prove nothing.
                    Err(error) => panic!("the recorder's watch broke off: {error}"),
                };
                if !namespaces.is_empty() && !pod.namespace().is_some_and(|one| namespaces.contains(&one)) {
                    continue;
                }
                let validator = pod.labels().get(labels::INSTANCE).cloned().unwrap_or_default();
                let state = if gone { State::Gone } else { state(&pod) };
                let mut history = noted.lock().expect("the lock is not poisoned");
                history.note(&validator, &pod.uid().unwrap_or_default(), state);
            }
        });
        Self {
            history,
            may_break_off,
            watch,
        }
    }

    /// From now on the watch may break off, because the API server stops. Restarts are still recorded by the uid of the
    /// pods; simultaneous downtimes may be missed.
    pub fn allow_watch_errors(&self) {
        self.may_break_off.store(true, Ordering::Relaxed);
    }

    /// All changes recorded so far.
    pub fn history(&self) -> History {
        assert!(
            !self.watch.is_finished() || std::thread::panicking(),
            "the recorder's watch broke off"
        );
        self.history.lock().map(|history| history.clone()).unwrap_or_default()
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

fn state(pod: &Pod) -> State {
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
    fn a_lost_quorum_counts_as_down_only_while_all_others_are_there() {
        for (changes, downs, at_once) in [
            (
                &[("a", Terminating), ("b", Halted), ("b", NotReady), ("b", Ready)][..],
                0,
                1,
            ),
            (&[("a", Terminating), ("b", Halted), ("b", Terminating)], 1, 2),
            (&[("a", Terminating), ("b", NotReady)], 1, 2),
            (&[("b", Halted)], 1, 1),
        ] {
            let mut history = History::default();
            for (name, state) in [("a", Ready), ("b", Ready)].iter().chain(changes) {
                history.note(name, name, *state);
            }
            assert_eq!(history.outage_counts()["b"], downs, "{history}");
            assert_eq!(history.max_concurrent_outages(&[]).len(), at_once, "{history}");
        }
    }
}
