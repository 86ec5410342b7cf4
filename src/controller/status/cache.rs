//! The operator's last write of each StellarNode's status, until the watch cache has it.
//!
//! A status is written only if it differs from the stored one. The watch cache may still hold the status before our
//! last write; compared with that, a validator that was down for a moment would keep its old condition forever.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use kube::Resource;
use kube::core::ObjectMeta;
use kube::runtime::reflector::{ObjectRef, Store};

use crate::controller::apply::WrittenStatus;
use crate::controller::observe::cached_node::CachedNode;
use crate::crd::{AddedStatus, GuardedNode, StellarNode};
use crate::kubernetes::stored::version;

/// The statuses that are newer than the watch cache.
#[derive(Debug)]
pub struct StatusCache {
    nodes: Stores,
    /// What the API server answered to our writes, by uid.
    written: Mutex<HashMap<String, (WrittenStatus, AddedStatus)>>,
}

/// The watch caches of the operator, or those of another program.
#[derive(Debug)]
enum Stores {
    Complete(Vec<Store<CachedNode>>),
    Base(Vec<Store<GuardedNode>>),
}

impl StatusCache {
    /// A cache in front of these watch caches.
    pub fn new(nodes: Vec<Store<GuardedNode>>) -> Self {
        let (nodes, written) = (Stores::Base(nodes), Mutex::default());
        Self { nodes, written }
    }

    /// A cache in front of the operator's own watch caches.
    pub(crate) fn from_cached_nodes(nodes: Vec<Store<CachedNode>>) -> Self {
        let (nodes, written) = (Stores::Complete(nodes), Mutex::default());
        Self { nodes, written }
    }

    /// The node with the newest known status: its own, the watch cache's, or that of our last write.
    pub fn freshest<'a>(&self, node: &'a StellarNode) -> Cow<'a, StellarNode> {
        let written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let ours = node.metadata.uid.as_ref().and_then(|uid| written.get(uid));
        let watched = self.watched(&node.metadata);
        let watched = watched.as_ref().and_then(|watched| watched.0.as_ref().ok());
        let known = [
            ours.map(|(ours, _)| (&ours.metadata, &ours.status)),
            watched.map(|watched| (&watched.metadata, &watched.status)),
        ];
        let mut node = Cow::Borrowed(node);
        for (metadata, status) in known.into_iter().flatten() {
            if version(metadata) > version(&node.metadata) {
                let node = node.to_mut();
                node.status.clone_from(status);
                node.metadata.resource_version.clone_from(&metadata.resource_version);
            }
        }
        node
    }

    /// The added fields of the newest known status: the node's own, or those of our last write.
    pub(crate) fn freshest_added(&self, node: &CachedNode) -> AddedStatus {
        let written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let ours = node.meta().uid.as_ref().and_then(|uid| written.get(uid));
        let newer = ours.filter(|(ours, _)| version(&ours.metadata) > version(node.meta()));
        newer.map_or(&node.added.status, |(_, added)| added).clone()
    }

    /// Records the answer to a write, for a writer that reads no added field.
    pub fn wrote(&self, answer: WrittenStatus) {
        self.record(answer, AddedStatus::default());
    }

    /// Records the answer to a write. Forgets the answers that the watch cache has by now, and those of deleted nodes.
    pub(crate) fn record(&self, mut answer: WrittenStatus, added: AddedStatus) {
        // A tenant decides their size.
        (answer.metadata.annotations, answer.metadata.labels) = (None, None);
        answer.metadata.owner_references = None;
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        // Only a full map is searched. While a watch hangs, a search at each write would cost n × n.
        if written.len() == written.capacity() {
            written.retain(|_, (ours, _)| {
                let watched = self.watched(&ours.metadata);
                watched.is_some_and(|watched| version(watched.meta()) < version(&ours.metadata))
            });
        }
        written.insert(answer.metadata.uid.clone().unwrap_or_default(), (answer, added));
    }

    /// The same node in the watch cache.
    fn watched(&self, node: &ObjectMeta) -> Option<Arc<GuardedNode>> {
        let (name, namespace) = (node.name.as_ref()?, node.namespace.as_ref()?);
        let found = match &self.nodes {
            Stores::Complete(stores) => find(stores, namespace, name).map(|found| Arc::clone(&found.base)),
            Stores::Base(stores) => find(stores, namespace, name),
        };
        found.filter(|found| found.meta().uid == node.uid)
    }
}

fn find<K: Resource<DynamicType = ()> + Clone>(stores: &[Store<K>], namespace: &str, name: &str) -> Option<Arc<K>> {
    let reference = ObjectRef::new(name).within(namespace);
    stores.iter().find_map(|store| store.get(&reference))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels;
    use kube::runtime::{reflector::store, watcher::Event};
    use serde::de::DeserializeOwned;
    use serde_json::json;

    fn node<K: DeserializeOwned>(uid: u32, version: u32, ready: i32) -> K {
        serde_json::from_value(json!({
            "apiVersion": labels::API_VERSION,
            "kind": labels::KIND,
            "metadata": { "name": "v", "namespace": "n", "uid": uid.to_string(), "resourceVersion": version.to_string() },
            "spec": {
                "nodeType": "Validator", "network": "testnet", "version": "1",
                "validatorConfig": { "seedSecretRef": "seed" },
            },
            "status": { "readyReplicas": ready },
        }))
        .unwrap()
    }

    #[test]
    fn our_last_write_counts_until_the_cache_has_it() {
        let (nodes, mut watch) = store();
        let cache = StatusCache::from_cached_nodes(vec![nodes]);
        let ready = || cache.freshest(&node(1, 9, 1)).status.clone().unwrap().ready_replicas;
        let write_deleted_nodes = || (100..200).for_each(|uid| cache.wrote(node(uid, 20, 0)));
        watch.apply_watcher_event(&Event::Apply(node(1, 9, 1)));
        assert_eq!(ready(), Some(1), "nothing written");
        cache.wrote(node(1, 10, 0));
        write_deleted_nodes();
        assert_eq!(ready(), Some(0), "the cache is behind");
        watch.apply_watcher_event(&Event::Apply(node(1, 11, 2)));
        assert_eq!(ready(), Some(2), "the cache has more");
        write_deleted_nodes();
        assert_eq!(ready(), Some(2), "a reconcile may still hold the old node");
        watch.apply_watcher_event(&Event::Apply(node(2, 12, 3)));
        assert_eq!(ready(), Some(1), "the entry is gone, and another node has the name");
        assert!(cache.written.lock().unwrap().len() < 10);
    }
}
