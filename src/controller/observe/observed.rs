//! All that one decision knows. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::assemble::Objects;
use super::cached_node::CachedNode;
use super::server_pods::{self, ServerPods};
use super::{organisations, starts, troubles, votes};
use crate::controller::exclusivity::shared_keys::{self, SharedKey};
use crate::controller::model::conditions::Finding;
use crate::controller::model::organisation::Organisations;
use crate::controller::model::snapshot::Snapshot;
use crate::controller::model::starts::Starts;
use crate::controller::model::troubles::{Checkups, Examined};
use crate::controller::model::volumes::Volumes;
use crate::controller::model::votes::Votes;
use crate::peers::NodeId;

/// The whole input of a decision.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Observed {
    pub snapshot: Snapshot,
    /// What pods and statuses say about ledgers, with the answers of running pods.
    pub(crate) starts: Starts,
    pub(crate) volumes: Volumes,
    pub(crate) upgrades: Votes,
    pub(crate) organisations: Organisations,
    /// The condition `Reachable` of each validator that has one; `None` without `--probe-peers`.
    pub(crate) probes: Option<BTreeMap<NodeId, Finding>>,
    /// The validators whose pod reports the same public key as another pod.
    pub(crate) shared_keys: BTreeMap<NodeId, SharedKey>,
    /// The pods of each Horizon and SorobanRpc.
    pub(crate) servers: BTreeMap<NodeId, ServerPods>,
    /// The nodes whose volume or release may be in trouble, and what their pods answered.
    pub(crate) examined: Vec<Examined>,
    pub(crate) checkups: Checkups,
    /// The namespaces whose caches may be old or incomplete.
    pub(crate) awaited: BTreeSet<String>,
}

impl Observed {
    /// Validators with these pods and claims, and nothing else. It allocates nothing.
    pub(crate) fn new(snapshot: Snapshot, starts: Starts, volumes: Volumes) -> Self {
        Self {
            snapshot,
            starts,
            volumes,
            upgrades: Votes::default(),
            organisations: Organisations::default(),
            probes: None,
            shared_keys: BTreeMap::new(),
            servers: BTreeMap::new(),
            examined: Vec::new(),
            checkups: Checkups::new(),
            awaited: BTreeSet::new(),
        }
    }

    /// What these objects say. `nodes` are their StellarNodes with every field. The caller adds claims and answers.
    pub(crate) fn from_objects(objects: &Objects, nodes: &[Arc<CachedNode>], now: Timestamp) -> Self {
        let mut snapshot = objects.snapshot_of(nodes, now);
        votes::outdate_templates(&mut snapshot, nodes, &objects.stateful_sets);
        let mut starts = starts::of(&objects.nodes, &objects.pods);
        starts.statuses.extend(nodes.iter().filter_map(|node| {
            let status = node.added.status.recovery.clone()?;
            Some((NodeId::new(node.namespace()?, node.name_any()), status))
        }));
        let publishers = nodes.iter().filter(|node| node.publishes_elsewhere());
        starts
            .publishers
            .extend(publishers.filter_map(|node| Some(NodeId::new(node.namespace()?, node.name_any()))));
        Self {
            upgrades: votes::of(nodes, &objects.pods),
            organisations: organisations::of(&snapshot, objects, nodes),
            shared_keys: shared_keys::find(&objects.nodes, &objects.stateful_sets, &objects.pods),
            servers: server_pods::find(&objects.nodes, &objects.pods, &objects.refusals),
            examined: troubles::find(&objects.nodes, &objects.pods, &starts.real),
            ..Self::new(snapshot, starts, Volumes::Ignored)
        }
    }

    /// What newer objects say, with the claims and answers that this has.
    pub(crate) fn with_objects_of(&self, newer: Self) -> Self {
        // Each field is named, so that a new input does not compile until it has a source.
        Self {
            snapshot: newer.snapshot,
            starts: Starts {
                live: self.starts.live.clone(),
                ..newer.starts
            },
            organisations: Organisations {
                reports: self.organisations.reports.clone(),
                ..newer.organisations
            },
            upgrades: newer.upgrades,
            shared_keys: newer.shared_keys,
            servers: newer.servers,
            examined: newer.examined,
            volumes: self.volumes.clone(),
            probes: self.probes.clone(),
            checkups: self.checkups.clone(),
            awaited: self.awaited.clone(),
        }
    }
}

/// As if no volume of an earlier network existed, and no pod waited for an order.
impl From<Snapshot> for Observed {
    fn from(snapshot: Snapshot) -> Self {
        Self::new(snapshot, Starts::default(), Volumes::Ignored)
    }
}

impl Objects {
    /// What these objects say, if no StellarNode has an added field.
    pub fn observe(&self, now: Timestamp) -> Observed {
        Observed::from_objects(self, &[], now)
    }
}
