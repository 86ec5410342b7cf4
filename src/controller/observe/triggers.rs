//! The events of the caches that trigger a reconcile. The StellarNode controller therefore needs no second watch of
//! StellarNodes or StatefulSets.
//!
//! A slow controller must never delay the caches, which the webhook reads. kube's shared streams apply back pressure,
//! so a broadcast channel carries the triggers.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use futures::{Stream, StreamExt as _, stream};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;
use kube::{Resource as _, ResourceExt as _};
use tokio::sync::broadcast::{self, error::RecvError};

use super::cached_node::CachedNode;
use super::consumer_pods::stored_fault;
use crate::controller::model::problems::ProblemReason;
use crate::controller::model::quorum::awaits_release;
use crate::controller::model::upstream::{is_consumer, public_key};
use crate::crd::GuardedNode;
use crate::kubernetes::watched::StatefulSet;
use crate::labels;
use crate::peers::NodeId;

/// The most triggers that wait for the controller. If it falls further behind, it reconciles every StellarNode.
const BACKLOG: usize = 1024;

/// The channel from the watches to the controller. It keeps nothing while no controller runs.
#[derive(Clone, Debug)]
pub(crate) struct Triggers(broadcast::Sender<NodeId>);

impl Default for Triggers {
    fn default() -> Self {
        Self(broadcast::Sender::new(BACKLOG))
    }
}

impl Triggers {
    /// Triggers these nodes. The cache must have their events already.
    pub(super) fn send(&self, nodes: Vec<NodeId>) {
        for node in nodes {
            // It fails on a replica that does not lead.
            let _ = self.0.send(node);
        }
    }

    /// The nodes of this cache to reconcile: first all of them, then each that is triggered.
    pub(super) fn subscribe(&self, nodes: Store<CachedNode>) -> impl Stream<Item = ObjectRef<CachedNode>> + use<> {
        // Subscribe before reading the cache, so that no event falls between the two.
        let receiver = self.0.subscribe();
        let first = nodes.state();
        let later = stream::unfold((receiver, nodes), |(mut receiver, nodes)| async move {
            let due = match receiver.recv().await {
                Ok(id) => concerned(&id, &nodes),
                Err(RecvError::Lagged(_)) => {
                    receiver = receiver.resubscribe();
                    nodes.state()
                }
                Err(RecvError::Closed) => return None,
            };
            Some((due, (receiver, nodes)))
        });
        let due = stream::iter([first]).chain(later).flat_map(stream::iter);
        due.map(|node| ObjectRef::from_obj(&*node))
    }
}

/// The node of this name, and the consumers that may follow it.
fn concerned(id: &NodeId, nodes: &Store<CachedNode>) -> Vec<Arc<CachedNode>> {
    let mut due = nodes.state();
    due.retain(|node| {
        let is_named = node.meta().name.as_ref() == Some(&id.name);
        let follows = || node.base.0.as_ref().is_ok_and(|node| is_consumer(&node.spec));
        node.meta().namespace.as_ref() == Some(&id.namespace) && (is_named || follows())
    });
    due
}

/// A digest of what a reconcile reads of each object of one watch. The objects have the names of their StellarNodes.
#[derive(Debug, Default)]
pub(super) struct Digests {
    cached: HashMap<NodeId, u64>,
    /// Those of a list that is not complete yet.
    listed: HashMap<NodeId, u64>,
}

impl Digests {
    /// The nodes that this event triggers. An object without a digest triggers none.
    pub(super) fn update<K: kube::Resource>(&mut self, event: &Event<K>, digest: fn(&K) -> Option<u64>) -> Vec<NodeId> {
        let id = |object: &K| NodeId::new(object.namespace().unwrap_or_default(), object.name_any());
        match event {
            Event::Apply(object) => match digest(object) {
                Some(new) if self.cached.insert(id(object), new) != Some(new) => return vec![id(object)],
                Some(_) => {}
                None => _ = self.cached.remove(&id(object)),
            },
            Event::Delete(object) => {
                self.cached.remove(&id(object));
                return Vec::from_iter(digest(object).map(|_| id(object)));
            }
            Event::Init => self.listed.clear(),
            Event::InitApply(object) => self.listed.extend(digest(object).map(|new| (id(object), new))),
            // Unchanged objects count, too: a reconcile may have read a state that the watch missed.
            Event::InitDone => {
                let before = std::mem::replace(&mut self.cached, std::mem::take(&mut self.listed));
                let gone = before.into_keys().filter(|id| !self.cached.contains_key(id));
                return gone.chain(self.cached.keys().cloned()).collect();
            }
        }
        Vec::new()
    }
}

/// The digest of a StellarNode. Of its status only quorum set and public key count, the release of a suspended one,
/// and what stops its pod. Any annotation does: users set one to ask for a reconcile.
pub(super) fn node_digest(node: &GuardedNode) -> u64 {
    let parsed = node.0.as_ref().ok();
    let made = parsed.map(|node| (node.made_quorum(), public_key(node), awaits_release(node)));
    let trouble = parsed.and_then(ProblemReason::find_blocking);
    digest_of((
        &node.meta().uid,
        node.meta().generation,
        node.annotations(),
        made,
        trouble,
        parsed
            .and_then(stored_fault)
            .map(|(fault, since)| (fault.message, since)),
    ))
}

/// The digest of a StatefulSet that a StellarNode owns. The content of discovery's member record does not count: it
/// changes twice with each new address.
pub(super) fn stateful_set_digest(set: &StatefulSet) -> Option<u64> {
    let owners = set.owner_references().iter();
    owners.clone().find(|owner| owner.kind == labels::KIND)?;
    let owners = owners.map(|owner| (&owner.uid, owner.controller, owner.block_owner_deletion));
    let annotations = set.annotations().iter();
    let annotations = annotations.map(|(name, value)| (name, (name != labels::MEMBER).then_some(value)));
    Some(digest_of((
        &set.metadata.uid,
        set.metadata.generation,
        set.metadata.deletion_timestamp.is_some(),
        set.labels(),
        annotations.collect::<Vec<_>>(),
        owners.collect::<Vec<_>>(),
        &set.status,
    )))
}

pub(super) fn digest_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use kube::runtime::reflector::store;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn set(change: &Value) -> StatefulSet {
        let owner = json!({ "apiVersion": labels::API_VERSION, "kind": labels::KIND, "name": "a", "uid": "1" });
        let mut set = json!({ "status": {}, "metadata": {
            "name": "a", "namespace": "n", "ownerReferences": [owner], "annotations": { labels::MEMBER: "old" },
        } });
        json_patch::merge(&mut set, change);
        from_value(set).unwrap()
    }

    #[test]
    fn only_what_a_reconcile_reads_of_a_stateful_set_triggers_it() {
        let metadata = |metadata: Value| json!({ "metadata": metadata });
        for (change, triggers) in [
            (metadata(json!({ "resourceVersion": "2" })), false),
            (metadata(json!({ "annotations": { labels::MEMBER: "new" } })), false),
            (json!({ "status": { "availableReplicas": 1 } }), false),
            // `kubectl delete --cascade=orphan`: a reconcile would adopt it again.
            (metadata(json!({ "ownerReferences": null })), false),
            (metadata(json!({ "annotations": { labels::MEMBER: null } })), true),
            (metadata(json!({ "labels": { "a": "b" } })), true),
            (metadata(json!({ "generation": 2 })), true),
            (metadata(json!({ "uid": "2" })), true),
            (json!({ "status": { "replicas": 1 } }), true),
            (json!({ "status": { "readyReplicas": 1 } }), true),
            (json!({ "status": { "updatedReplicas": 1 } }), true),
            (json!({ "status": { "observedGeneration": 1 } }), true),
            (json!({ "status": { "currentRevision": "a" } }), true),
            (json!({ "status": { "updateRevision": "a" } }), true),
        ] {
            let mut digests = Digests::default();
            digests.update(&Event::Apply(set(&json!({}))), stateful_set_digest);
            let due = digests.update(&Event::Apply(set(&change)), stateful_set_digest);
            assert_eq!(!due.is_empty(), triggers, "{change}");
        }
    }

    #[test]
    fn a_new_list_triggers_at_its_end_what_it_has_and_what_it_lost() {
        let named = |name: &str| set(&json!({ "metadata": { "name": name } }));
        let mut digests = Digests::default();
        for (event, expected) in [
            (Event::Apply(named("lost")), &["lost"][..]),
            (Event::Apply(named("kept")), &["kept"]),
            (Event::Init, &[]),
            (Event::InitApply(named("kept")), &[]),
            (Event::InitDone, &["lost", "kept"]),
            (Event::Delete(named("kept")), &["kept"]),
            (Event::InitDone, &[]),
        ] {
            let due = digests.update(&event, stateful_set_digest);
            assert_eq!(due.iter().map(|id| &id.name).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_controller_that_starts_or_falls_behind_reconciles_all() {
        let (nodes, mut writer) = store::<CachedNode>();
        for name in ["a", "b"] {
            let node = json!({ "metadata": { "name": name, "namespace": "n" } });
            writer.apply_watcher_event(&Event::Apply(from_value(node).unwrap()));
        }
        let triggers = Triggers::default();
        let mut stream = triggers.subscribe(nodes).boxed();
        let mut due = || {
            let mut names: Vec<_> = std::iter::from_fn(|| Some(stream.next().now_or_never()??.name)).collect();
            names.sort();
            names
        };
        assert_eq!(due(), ["a", "b"]);
        triggers.send(vec![NodeId::new("n", "b"), NodeId::new("other", "a")]);
        assert_eq!(due(), ["b"]);
        triggers.send(vec![NodeId::new("n", "b"); BACKLOG + 1]);
        assert_eq!(due(), ["a", "b"]);
    }
}
