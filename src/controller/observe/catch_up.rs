//! Waits until a cache is as new as the API server.
//!
//! The watch of a standby replica may lag behind what the last leader saw. A reconcile of such an old spec could stop a
//! validator that was resumed meanwhile, and discovery could take a new member off its list. This module must not
//! restart a watch: the webhook needs it.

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
    Wait,
    /// For work that other namespaces need as well.
    Skip,
}

/// A cache, and the objects that it watches.
pub(crate) struct Cache<'a, K: Resource<DynamicType = ()> + 'static> {
    objects: SplitStore<K>,
    part: &'a ScopePart,
    selected: ListParams,
}

impl<'a, K> Cache<'a, K>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug,
{
    /// For a kind that has all its objects in the store.
    pub(crate) fn new(store: &Store<K>, part: &'a ScopePart) -> Self {
        Self::with_packed_store(SplitStore::new(store.clone()), part)
    }

    pub(super) fn with_packed_store(objects: SplitStore<K>, part: &'a ScopePart) -> Self {
        let selected = ListParams::default();
        Self {
            objects,
            part,
            selected,
        }
    }

    /// For a cache that watches only the objects of this label selector.
    pub(super) fn with_label_selector(self, selector: &str) -> Self {
        let selected = self.selected.labels(selector);
        Self { selected, ..self }
    }

    /// Waits until the cache has every change from before this call. Later changes do not prolong the wait.
    pub(crate) async fn catch_up(&self, client: &Client, if_forbidden: IfForbidden) {
        let (kind, part) = (K::plural(&()), self.part);
        let mut missed: Option<PendingChanges> = None;
        for attempt in 1.. {
            let cached = self.objects.versions();
            let problem = match self.stored(client).await {
                Ok(stored) => {
                    let missed = missed.get_or_insert_with(|| PendingChanges::new(cached, &stored));
                    missed.note_deletes(&stored);
                    if timeout(retry_after(attempt), self.wait_for(missed)).await.is_ok() {
                        return;
                    }
                    format!("the watch of {kind} {part} lags")
                }
                Err(error) if error.code() == Some(403) && if_forbidden == IfForbidden::Skip => return,
                Err(error) => {
                    sleep(retry_after(attempt)).await;
                    format!("cannot list the {kind} {part}: {error}")
                }
            };
            if attempt == 1 {
                tracing::warn!("{problem}; the new leader waits until its cache has caught up");
            } else {
                tracing::debug!("{problem}; the new leader still waits");
            }
        }
    }

    async fn wait_for(&self, missed: &mut PendingChanges) {
        loop {
            missed.forget_seen(&self.objects.versions());
            if missed.written.is_empty() && missed.deleted.is_empty() {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn stored(&self, client: &Client) -> Result<Versions, ApiError> {
        let mut stored = Versions::new();
        let api = api_of::<PartialObjectMeta<K>>(self.part, client);
        list_in_parts(&api, self.selected.clone(), |page| {
            stored.extend(page.iter().map(|object| id_and_version(object.meta())));
        })
        .await?;
        Ok(stored)
    }
}

/// The changes that a cache has not shown yet.
struct PendingChanges {
    /// The objects that it must have, each in at least this version.
    written: Versions,
    /// The objects that it must lose.
    deleted: Versions,
}

impl PendingChanges {
    /// `cached` must be read before `stored`: otherwise a new object would count as deleted.
    fn new(mut cached: Versions, stored: &Versions) -> Self {
        cached.retain(|uid, _| !stored.contains_key(uid));
        Self {
            written: stored.clone(),
            deleted: cached,
        }
    }

    /// An object that was deleted meanwhile may never appear in the cache. One that is listed again was not deleted: it
    /// only lacked its label for a moment.
    fn note_deletes(&mut self, stored: &Versions) {
        self.deleted.retain(|uid, _| !stored.contains_key(uid));
        self.deleted
            .extend(self.written.extract_if(|uid, _| !stored.contains_key(uid)));
    }

    fn forget_seen(&mut self, cached: &Versions) {
        self.written
            .retain(|uid, written| cached.get(uid).is_none_or(|cached| cached < written));
        self.deleted.retain(|uid, _| cached.contains_key(uid));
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

    const LONG: Duration = Duration::from_secs(600);

    fn node(name: &str, version: &str) -> Value {
        json!({ "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version } })
    }

    async fn catch_up(client: &Client, store: &Store<GuardedNode>) {
        let part = ScopePart::namespace("n");
        Cache::new(store, &part).catch_up(client, IfForbidden::Wait).await;
    }

    #[tokio::test(start_paused = true)]
    async fn it_waits_for_each_kind_of_missed_event() {
        let (client, _) = api_server(|_| json!({ "metadata": {}, "items": [node("a", "10")] }));
        let cached = |name, version| from_value(node(name, version)).unwrap();
        for (what, before, missed) in [
            ("a create", vec![], Event::Apply(cached("a", "10"))),
            ("a change", vec![cached("a", "9")], Event::Apply(cached("a", "10"))),
            (
                "a delete",
                vec![cached("a", "10"), cached("b", "9")],
                Event::Delete(cached("b", "11")),
            ),
        ] {
            let (nodes, mut watch) = store();
            for node in before {
                watch.apply_watcher_event(&Event::Apply(node));
            }
            let mut wait = Box::pin(catch_up(&client, &nodes));
            assert!(timeout(LONG, &mut wait).await.is_err(), "{what}");
            watch.apply_watcher_event(&missed);
            watch.apply_watcher_event(&Event::Apply(cached("later", "12")));
            assert!(timeout(LONG, wait).await.is_ok(), "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_object_that_only_one_list_lacks_does_not_prolong_the_wait() {
        let lists = Arc::new(AtomicUsize::new(0));
        let (client, _) = api_server(move |_| {
            let is_back = lists.fetch_add(1, Ordering::Relaxed) > 0;
            json!({ "metadata": {}, "items": Vec::from_iter(is_back.then(|| node("a", "10"))) })
        });
        let (nodes, mut watch) = store();
        watch.apply_watcher_event(&Event::Apply(from_value(node("a", "10")).unwrap()));
        assert!(timeout(LONG, catch_up(&client, &nodes)).await.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn objects_that_come_and_go_do_not_prolong_the_wait() {
        let lists = Arc::new(AtomicUsize::new(1));
        let (client, calls) = api_server(move |_| {
            let number = lists.fetch_add(1, Ordering::Relaxed).to_string();
            json!({ "metadata": {}, "items": [node(&number, &number)] })
        });
        let (nodes, _watch) = store();
        assert!(timeout(LONG, catch_up(&client, &nodes)).await.is_ok());
        assert_eq!(calls.all().len(), 2);
    }
}
