//! The caches of those who read lists: StellarNodes and guests. The other caches keep only what concerns them.

use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt as _};

use super::cached_node::CachedNode;
use super::stores::wait_for_stores;
use crate::kubernetes::join::MAX_PODS;
use crate::kubernetes::watched::StatefulSet;

/// Each has one store for each part of the scope.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readers {
    pub(crate) nodes: Vec<Store<CachedNode>>,
    pub(crate) stateful_sets: Vec<Store<StatefulSet>>,
}

impl From<Vec<Store<CachedNode>>> for Readers {
    fn from(nodes: Vec<Store<CachedNode>>) -> Self {
        Self {
            nodes,
            stateful_sets: Vec::new(),
        }
    }
}

impl Readers {
    /// Waits only for one part: another namespace may never answer.
    pub(super) async fn wait_for(&self, part: usize) {
        wait_for_stores(self.nodes.get(part..=part).unwrap_or_default()).await;
        wait_for_stores(self.stateful_sets.get(part..=part).unwrap_or_default()).await;
    }

    pub(super) fn max_members(&self) -> usize {
        let guests = self
            .stateful_sets
            .iter()
            .flat_map(Store::state)
            .filter(|set| set.joined_peer_list().is_some())
            .map(|set| if set.has_distinct_seeds() { MAX_PODS as usize } else { 1 });
        self.nodes.iter().map(Store::len).sum::<usize>() + guests.sum::<usize>()
    }

    pub(super) fn contains(&self, namespace: &str, name: &str) -> bool {
        let (node, set) = (
            ObjectRef::new(name).within(namespace),
            ObjectRef::new(name).within(namespace),
        );
        self.nodes.iter().any(|store| store.get(&node).is_some())
            || self
                .stateful_sets
                .iter()
                .any(|store| store.get(&set).is_some_and(|set| set.joined_peer_list().is_some()))
    }

    /// Whether one of them reads a list of this name.
    pub(super) fn uses_peer_list(&self, config_map: &impl Resource) -> bool {
        let (namespace, name) = (&config_map.meta().namespace, config_map.name_any());
        let refers = |node: &CachedNode| {
            let config = node
                .base
                .0
                .as_ref()
                .ok()
                .and_then(|node| node.spec.validator_config.as_ref());
            node.meta().namespace == *namespace && config.is_some_and(|config| config.known_peers_config_map() == name)
        };
        let joins = |set: &StatefulSet| set.metadata.namespace == *namespace && set.joined_peer_list() == Some(&name);
        self.nodes.iter().any(|store| store.find(refers).is_some())
            || self.stateful_sets.iter().any(|store| store.find(joins).is_some())
    }
}
