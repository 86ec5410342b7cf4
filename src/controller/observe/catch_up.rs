//! Makes a new leader wait until its caches have caught up with the API server.
//!
//! A standby replica's watch may lag behind what the previous leader saw. Acting on that stale data could stop a
//! validator that has since been resumed, or remove a new member from its peer list.
//!
//! Restarting the watch is not an option, because the webhook depends on it. Instead, this module lists the objects'
//! current resource versions and waits until the cache has reached them.

use std::fmt::Debug;

use kube::api::ListParams;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::reflector::Store;
use kube::{Client, Resource};
use tokio::time::{sleep, timeout};

use super::api_of;
use super::packed_store::{SplitStore, Versions, id_and_version};
use super::stores::POLL_INTERVAL;
use crate::controller::model::scope::ScopePart;
use crate::kubernetes::api::ApiError;
use crate::kubernetes::list::list_in_parts;
use crate::util::retry::retry_after;

/// What to do if the operator may not list the objects, as in a watched namespace that was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfForbidden {
    /// Keep retrying until the request is allowed.
    Wait,
    /// Give up, so that work for other namespaces is not blocked.
    Skip,
}

/// A cache, together with the scope and the selector of its watch.
pub(crate) struct Cache<'a, K: Resource<DynamicType = ()> + 'static> {
    objects: SplitStore<K>,
    part: &'a ScopePart,
    list_params: ListParams,
}

impl<'a, K> Cache<'a, K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug,
{
    /// Wraps a cache that keeps all of its objects in the reflector store.
    pub(crate) fn new(store: &Store<K>, part: &'a ScopePart) -> Self {
        Self::with_packed_store(SplitStore::new(store.clone()), part)
    }

    /// Wraps a cache that keeps other applications' objects in a separate, compact store.
    pub(super) fn with_packed_store(objects: SplitStore<K>, part: &'a ScopePart) -> Self {
        Self {
            objects,
            part,
            list_params: ListParams::default(),
        }
    }

    /// Sets the label selector, which must be the same as the watch's.
    pub(super) fn with_label_selector(self, selector: &str) -> Self {
        let list_params = self.list_params.labels(selector);
        Self { list_params, ..self }
    }

    /// Waits until the cache has every change made before this call. Later changes do not prolong the wait.
    pub(crate) async fn catch_up(&self, client: &Client, if_forbidden: IfForbidden) {
        let kind = K::plural(&());
        let part = self.part;
        let mut pending: Option<PendingChanges> = None;

        for attempt in 1.. {
            let cached = self.objects.versions();
            let problem = match self.list_versions(client).await {
                Ok(listed) => {
                    // The first list fixes the target. Later lists only reveal deletions.
                    let pending = pending.get_or_insert_with(|| PendingChanges::new(cached, &listed));
                    pending.update_deletions(&listed);

                    if timeout(retry_after(attempt), self.wait_for(pending)).await.is_ok() {
                        return;
                    }
                    format!("the watch of {kind} {part} lags behind the API server")
                }
                Err(error) if error.code() == Some(403) && if_forbidden == IfForbidden::Skip => return,
                Err(error) => {
                    sleep(retry_after(attempt)).await;
                    format!("cannot list the {kind} {part}: {error}")
                }
            };

            if attempt == 1 {
                tracing::warn!(
                    "{problem}; the new leader waits until its cache has caught up, so that this stellar-operator \
                     replica does not act on outdated objects"
                );
            } else {
                tracing::debug!("{problem}; this stellar-operator replica is still waiting for its cache to catch up");
            }
        }
    }

    async fn wait_for(&self, pending: &mut PendingChanges) {
        loop {
            pending.remove_arrived(&self.objects.versions());
            if pending.written.is_empty() && pending.deleted.is_empty() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fetches the current resource version of each object from the API server.
    async fn list_versions(&self, client: &Client) -> Result<Versions, ApiError> {
        let mut versions = Versions::new();
        let api = api_of::<PartialObjectMeta<K>>(self.part, client);
        list_in_parts(&api, self.list_params.clone(), |page| {
            versions.extend(page.iter().map(|object| id_and_version(object.meta())));
        })
        .await?;
        Ok(versions)
    }
}

/// The changes that have not yet reached a cache.
struct PendingChanges {
    /// The objects that must appear in the cache, each with at least the given version.
    written: Versions,
    /// The objects that must disappear from the cache.
    deleted: Versions,
}

impl PendingChanges {
    /// Compares a cache with a list response. `cached` must be read first, or a new object would count as deleted.
    fn new(mut cached: Versions, listed: &Versions) -> Self {
        cached.retain(|id, _| !listed.contains_key(id));
        Self {
            written: listed.clone(),
            deleted: cached,
        }
    }

    /// Uses a newer list response to stop waiting for changes that will never arrive.
    fn update_deletions(&mut self, listed: &Versions) {
        // An object that is listed again was never deleted. It only lacked the selected label for a moment.
        self.deleted.retain(|id, _| !listed.contains_key(id));

        // An object that has been deleted in the meantime may never appear in the cache.
        let newly_deleted = self.written.extract_if(|id, _| !listed.contains_key(id));
        self.deleted.extend(newly_deleted);
    }

    /// Removes the changes that the cache now reflects.
    fn remove_arrived(&mut self, cached: &Versions) {
        self.written
            .retain(|id, required| cached.get(id).is_none_or(|version| version < required));
        self.deleted.retain(|id, _| cached.contains_key(id));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use kube::runtime::reflector::store;
    use kube::runtime::watcher::Event;
    use serde_json::{Value, from_value, json};

    use super::*;
    use crate::crd::GuardedNode;
    use crate::kubernetes::mock::api_server;

    const TIMEOUT: Duration = Duration::from_secs(600);

    fn node(name: &str, version: &str) -> Value {
        json!({ "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version } })
    }

    async fn catch_up(client: &Client, store: &Store<GuardedNode>) {
        let part = ScopePart::namespace("n");
        Cache::new(store, &part).catch_up(client, IfForbidden::Wait).await;
    }

    #[tokio::test(start_paused = true)]
    async fn catch_up_waits_until_missed_event_reaches_cache() {
        let (client, _) = api_server(|_| json!({ "metadata": {}, "items": [node("a", "10")] }));
        let cached = |name, version| from_value(node(name, version)).unwrap();

        for (case, stale_cache, missed_event) in [
            ("creation", vec![], Event::Apply(cached("a", "10"))),
            ("update", vec![cached("a", "9")], Event::Apply(cached("a", "10"))),
            (
                "deletion",
                vec![cached("a", "10"), cached("b", "9")],
                Event::Delete(cached("b", "11")),
            ),
        ] {
            let (nodes, mut watch) = store();
            for node in stale_cache {
                watch.apply_watcher_event(&Event::Apply(node));
            }

            let mut wait = Box::pin(catch_up(&client, &nodes));
            assert!(timeout(TIMEOUT, &mut wait).await.is_err(), "{case}");

            watch.apply_watcher_event(&missed_event);
            watch.apply_watcher_event(&Event::Apply(cached("later", "12")));
            assert!(timeout(TIMEOUT, wait).await.is_ok(), "{case}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn catch_up_finishes_when_unlisted_object_is_listed_again() {
        let list_count = Arc::new(AtomicUsize::new(0));
        let (client, _) = api_server(move |_| {
            let is_back = list_count.fetch_add(1, Ordering::Relaxed) > 0;
            json!({ "metadata": {}, "items": Vec::from_iter(is_back.then(|| node("a", "10"))) })
        });
        let (nodes, mut watch) = store();
        watch.apply_watcher_event(&Event::Apply(from_value(node("a", "10")).unwrap()));

        assert!(timeout(TIMEOUT, catch_up(&client, &nodes)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn catch_up_finishes_when_objects_keep_being_created_and_deleted() {
        let list_count = Arc::new(AtomicUsize::new(1));
        let (client, calls) = api_server(move |_| {
            let number = list_count.fetch_add(1, Ordering::Relaxed).to_string();
            json!({ "metadata": {}, "items": [node(&number, &number)] })
        });
        let (nodes, _watch) = store();

        assert!(timeout(TIMEOUT, catch_up(&client, &nodes)).await.is_ok());
        assert_eq!(calls.all().len(), 2);
    }
}
