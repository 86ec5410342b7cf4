//! The watches that fill the caches. Each triggers a decision when an event can change it, and logs an outage once.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, Stream, StreamExt as _};
use kube::core::NamespaceResourceScope;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::{ObjectRef, store};
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::api_of;
use super::namespaces::{PauseStates, follow_namespaces};
use super::packed_store::SplitStore;
use super::readers::Readers;
use super::triggers::{Digests, Triggers, digest_of};
use super::trim::Cached;
use crate::controller::model::scope::ScopePart;
use crate::labels;
use crate::util::survive::survive;

/// The running watches, and the signals that they send.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    pub(super) triggers: Triggers,
    pub(crate) changed: Arc<Notify>,
    pub(crate) broken: Arc<Notify>,
    pub(crate) tasks: JoinSet<()>,
}

impl Watches {
    /// Starts to follow these namespaces, for the annotation that pauses restarts.
    pub(crate) fn follow_namespaces(
        &mut self,
        client: &Client,
        names: &BTreeSet<String>,
    ) -> watch::Receiver<PauseStates> {
        let (sender, paused) = watch::channel(names.iter().map(|name| (name.clone(), None)).collect());
        let names = names.iter().cloned().collect();
        let polling = follow_namespaces(Api::all(client.clone()), names, sender, Arc::clone(&self.changed));
        self.spawn("Namespace", polling);
        paused
    }

    /// Starts a watch of one kind in each of these parts. Its events count if they concern one of these readers.
    pub(crate) fn start_in<K>(
        &mut self,
        client: &Client,
        parts: &[ScopePart],
        readers: &Readers,
        config: &watcher::Config,
    ) -> Vec<SplitStore<K>>
    where
        K: Cached + Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let start = |(place, part): (usize, &ScopePart)| {
            let first = readers.clone();
            let events = watcher(api_of(part, client), config.clone());
            let later = async move {
                if K::AFTER_NODES {
                    first.wait_for(place).await;
                }
                events
            };
            self.start(readers, later.flatten_stream())
        };
        parts.iter().enumerate().map(start).collect()
    }

    /// Starts a watch. Its events count if they concern one of these readers.
    pub(crate) fn start<K>(
        &mut self,
        readers: &Readers,
        events: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
    ) -> SplitStore<K>
    where
        K: Cached + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
    {
        let (reader, mut writer) = store::<K>();
        let reader = SplitStore::new(reader);
        let (changed, triggers) = (Arc::clone(&self.changed), self.triggers.clone());
        let (readers, cached) = (readers.clone(), reader.clone());
        let (mut seen, mut digests, mut outage) = (ChangeFilter::default(), Digests::default(), Outage::default());
        let follow = async move {
            let mut events = pin!(events.default_backoff());
            while let Some(event) = events.next().await {
                let Ok(event) = event.inspect_err(|error| outage.log(&K::kind(&()), error)) else {
                    continue;
                };
                let due = digests.update(&event, K::trigger);
                let event = trimmed(event, &readers);
                // A StatefulSet or a pod that has just left its list no longer shows that it was on one.
                let before = match &event {
                    Event::Apply(object) if K::CAN_LEAVE => cached.store.get(&ObjectRef::from_obj(object)),
                    _ => None,
                };
                let mut shelf = cached.lock();
                let (Some(event), is_wanted) = shelf.route_event(event, K::place) else {
                    continue;
                };
                writer.apply_watcher_event(&event);
                drop(shelf);
                triggers.send(due);
                if seen.is_relevant(&event, &readers)
                    || is_wanted
                    || before.is_some_and(|before| before.concerns(&readers))
                {
                    changed.notify_one();
                }
            }
        };
        self.spawn(&K::kind(&()), Box::pin(follow));
        reader
    }

    /// Spawns a task and reports its end: a cache without its watch would stay outdated silently.
    fn spawn(&mut self, kind: &str, task: impl Future<Output = ()> + Send + 'static) {
        let broken = Arc::clone(&self.broken);
        let kind = kind.to_owned();
        self.tasks.spawn(async move {
            let ended = survive(task).await;
            tracing::error!(kind, panicked = ended.is_none(), "a watch ended for good");
            broken.notify_one();
        });
    }
}

fn trimmed<K: Cached>(mut event: Event<K>, readers: &Readers) -> Event<K> {
    if let Event::Apply(object) | Event::InitApply(object) = &mut event {
        object.trim_for_nodes(readers);
    }
    event
}

/// A digest of what discovery reads of each StellarNode, by uid.
#[derive(Debug, Default)]
struct ChangeFilter(HashMap<String, u64>);

impl ChangeFilter {
    /// Whether an event can change a decision. Most of a StellarNode's status cannot.
    fn is_relevant<K: Cached>(&mut self, event: &Event<K>, readers: &Readers) -> bool {
        let object = match event {
            Event::Apply(object) => object,
            Event::Delete(object) => {
                self.0.remove(object.meta().uid.as_deref().unwrap_or_default());
                return object.concerns(readers);
            }
            Event::Init | Event::InitApply(_) => return false,
            Event::InitDone => return true,
        };
        if K::kind(&()) != labels::KIND {
            return object.concerns(readers);
        }
        let metadata = object.meta();
        let digest = digest_of((
            metadata.generation,
            &metadata.labels,
            &metadata.annotations,
            metadata.deletion_timestamp.is_some(),
            object.status_digest(),
        ));
        self.0.insert(metadata.uid.clone().unwrap_or_default(), digest) != Some(digest)
    }
}

/// When a watch last failed.
#[derive(Debug, Default)]
struct Outage(Option<Instant>);

impl Outage {
    /// Longest pause between two attempts of one outage.
    const LONGEST_PAUSE: Duration = Duration::from_secs(60);

    /// Logs the first failure of an outage as an error. An expired version (410) is normal and only logged for
    /// debugging.
    fn log(&mut self, kind: &str, error: &watcher::Error) {
        let expired = matches!(error, watcher::Error::WatchError(status) if status.code == 410);
        if self.record_failure(Instant::now()) && !expired {
            tracing::error!(kind, %error, "a watch failed; retrying, and the cache keeps its objects meanwhile");
        } else {
            tracing::debug!(kind, %error, "a watch failed; retrying");
        }
    }

    fn record_failure(&mut self, now: Instant) -> bool {
        let before = self.0.replace(now);
        before.is_none_or(|before| now.duration_since(before) > Self::LONGEST_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::observe::cached_node::CachedNode;
    use futures::future::ready;
    use futures::stream;
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    #[tokio::test]
    async fn a_watch_that_panics_breaks_the_caches() {
        let mut watches = Watches::default();
        let panics = stream::once(ready(())).map(|()| -> watcher::Result<Event<ConfigMap>> { panic!("a defect") });
        watches.start(&Readers::default(), panics);
        watches.broken.notified().await;
    }

    #[tokio::test]
    async fn a_watch_that_goes_on_keeps_the_caches() {
        let mut watches = Watches::default();
        let events = stream::iter([Ok(Event::<ConfigMap>::Init), Ok(Event::InitDone)]).chain(stream::pending());
        let store = watches.start(&Readers::default(), events).store;
        watches.changed.notified().await;
        store.wait_until_ready().await.unwrap();
        let broken = tokio::time::timeout(Duration::from_millis(10), watches.broken.notified());
        assert!(broken.await.is_err());
    }

    #[test]
    fn a_status_starts_a_decision_only_if_that_reads_it() {
        let node = |status: &serde_json::Value| {
            let spec = json!({ "nodeType": "Validator", "network": "A b", "version": "27" });
            let node = json!({ "metadata": { "uid": "1" }, "spec": spec, "status": status });
            Event::<CachedNode>::Apply(serde_json::from_value(node).unwrap())
        };
        let condition = |name: &str| json!({ "conditions": [{ "type": name, "status": "False" }] });
        for (status, is_news) in [
            (json!({ "recovery": { "phase": "Halted" } }), true),
            (condition("Ledger"), true),
            (condition("Upgraded"), true),
            (condition("Voting"), false),
        ] {
            let mut seen = ChangeFilter::default();
            seen.is_relevant(&node(&json!({})), &Readers::default());
            assert_eq!(
                seen.is_relevant(&node(&status), &Readers::default()),
                is_news,
                "{status}"
            );
        }
    }

    #[test]
    fn an_outage_is_logged_once() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let news = [0, 1, 31, 90, 151].map(|second| outage.record_failure(start + Duration::from_secs(second)));
        assert_eq!(news, [true, false, false, false, true]);
    }
}
