//! The conversions of earlier snapshots: an object that did not change is converted once.
//!
//! Pure but for this memory. It changes the cost of a snapshot and never its content.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::{Arc, Mutex, MutexGuard};

use k8s_openapi::api::core::v1::ConfigMap;

use super::cached_node::CachedNode;
use super::instances::Instances;
use super::{convert, details, votes};
use crate::controller::exclusivity::seeds::seeds_of;
use crate::controller::model::node::Node;
use crate::controller::model::roster::Record;
use crate::controller::model::snapshot::SharedList;
use crate::core_config::QuorumSet;
use crate::crd::{GroupQuorum, GuardedNode, Network, NodeType, SeedSource, StellarNode};
use crate::kubernetes::watched::{Pod, StatefulSet};

/// What earlier snapshots converted.
#[derive(Debug, Default)]
pub struct Conversions(Mutex<ConversionCache>);

#[derive(Debug, Default)]
pub(super) struct ConversionCache {
    /// Most instances of a cluster are no validators, so the box saves memory.
    pub(super) instances: Instances<Option<Box<Converted>>>,
    pub(super) interned: Interned,
    /// By the uid of the ConfigMap.
    lists: HashMap<String, (Arc<ConfigMap>, SharedList)>,
}

/// One copy of each value that many validators have. A decision then compares them by their address.
#[derive(Debug, Default)]
pub(super) struct Interned {
    quorum_sets: HashSet<Arc<QuorumSet>>,
    networks: HashSet<Network>,
}

/// The objects of one validator, and what they became.
#[derive(Debug)]
pub(super) struct Converted {
    pub(super) sources: Sources,
    /// The validator without what other objects than its own say about it.
    pub(super) record: Record,
    /// The seed of its spec, if neither its pod nor its template has that yet.
    pub(super) awaited_seed: Option<SeedSource>,
    spec_hash: String,
}

/// The objects of one validator.
#[derive(Debug)]
pub(super) struct Sources {
    pub(super) node: Arc<GuardedNode>,
    pub(super) workload: Option<Arc<StatefulSet>>,
    pub(super) pod: Option<Arc<Pod>>,
}

/// Whether two versions of a node have one spec and one generated quorum set. The whole set is compared, because two
/// can be made within the second that `since` tells.
fn builds_the_same(before: &StellarNode, node: &StellarNode) -> bool {
    fn quorum(node: &StellarNode) -> Option<&GroupQuorum> {
        node.spec.validator_config.as_ref()?.quorum.as_ref()
    }
    let (old, new) = (&before.metadata, &node.metadata);
    old.uid == new.uid && new.generation.is_some() && old.generation == new.generation && quorum(before) == quorum(node)
}

impl Conversions {
    /// The conversions, for one snapshot.
    pub(super) fn lock(&self) -> MutexGuard<'_, ConversionCache> {
        self.0.lock().unwrap_or_else(|poisoned| {
            // A panic may have left an update half done.
            let mut known = poisoned.into_inner();
            *known = ConversionCache::default();
            self.0.clear_poison();
            known
        })
    }
}

impl Converted {
    /// Converts the objects of a validator; `None` for any other node. `before` is the last conversion under its name.
    pub(super) fn new(
        from: Sources,
        cached: Option<&CachedNode>,
        before: Option<&Self>,
        interned: &mut Interned,
    ) -> Option<Self> {
        let node = from.node.0.as_ref().ok();
        let node = node.filter(|node| node.spec.node_type == NodeType::Validator)?;
        let whole = cached.map_or(Ok(Node::from_base(node)), CachedNode::as_node).ok()?;
        let known = before.filter(|before| {
            before
                .sources
                .node
                .0
                .as_ref()
                .is_ok_and(|old| builds_the_same(old, node))
        });
        // The hash and the quorum set cost more than the rest.
        let hash = known.map_or_else(|| whole.spec_hash(), |known| known.spec_hash.clone());
        let mut validator = convert::to_validator(whole, &hash, from.workload.as_deref(), from.pod.as_deref())?;
        validator.network = only_copy(&mut interned.networks, validator.network);
        let known = known.filter(|known| known.record.validator.public_key == validator.public_key);
        validator.quorum_set = if let Some(known) = known {
            known.record.validator.quorum_set.clone()
        } else {
            let key = validator.public_key.as_deref();
            let set = key.and_then(|key| QuorumSet::of_validator(&node.spec, key));
            set.map(|set| only_copy(&mut interned.quorum_sets, Arc::new(set)))
        };
        let mut details = details::for_validator(node, &validator.network, cached, from.pod.as_deref());
        details.pending_update = from
            .workload
            .as_ref()
            .and_then(|stored| details::pending_update(whole, &hash, stored));
        votes::mark_outdated_if_unable_to_vote(&mut validator, &details.upgrades, from.workload.as_deref());
        Some(Self {
            record: Record::new(validator, details),
            awaited_seed: awaited_seed(node, &from),
            spec_hash: hash,
            sources: from,
        })
    }
}

fn only_copy<T: Clone + Eq + Hash>(known: &mut HashSet<T>, value: T) -> T {
    known.get(&value).cloned().unwrap_or_else(|| {
        known.insert(value.clone());
        value
    })
}

impl ConversionCache {
    /// The published list in a ConfigMap.
    pub(super) fn peer_list(&mut self, object: &Arc<ConfigMap>) -> SharedList {
        let uid = object.metadata.uid.as_deref().unwrap_or_default();
        if let Some((from, to)) = self.lists.get(uid)
            && Arc::ptr_eq(from, object)
        {
            return to.clone();
        }
        let to = SharedList::from(convert::published_list(object));
        self.lists.insert(uid.to_owned(), (Arc::clone(object), to.clone()));
        to
    }

    /// Forgets what no longer exists.
    pub(super) fn prune(&mut self, lists: &[Arc<ConfigMap>]) {
        if self.lists.len() > lists.len() {
            let present: HashSet<&str> = lists.iter().filter_map(|list| list.metadata.uid.as_deref()).collect();
            self.lists.retain(|uid, _| present.contains(uid.as_str()));
        }
        self.interned.networks.retain(Network::is_shared);
        self.interned.quorum_sets.retain(|set| Arc::strong_count(set) > 1);
    }
}

fn awaited_seed(node: &StellarNode, from: &Sources) -> Option<SeedSource> {
    let source = node.spec.validator_config.as_ref()?.seed_source()?;
    let workload = from.workload.as_ref();
    let template = workload.and_then(|workload| workload.spec.as_ref()?.template.spec.as_ref());
    let pod = from.pod.as_ref().and_then(|pod| pod.spec.as_ref());
    let mut own = pod.into_iter().chain(template);
    (!own.any(|pod| seeds_of(pod).contains(&source))).then_some(source)
}
