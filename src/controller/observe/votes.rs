//! StellarNodes and pods → what they say about upgrades. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::{Resource, ResourceExt as _};
use strum::VariantArray as _;

use super::cached_node::CachedNode;
use crate::controller::model::snapshot::Snapshot;
use crate::controller::model::votes::{CONDITION, Program, UpgradeStatus, Upgraded, UpgradedReason, Votes};
use crate::crd::{Lenient, Network, StellarNode};
use crate::kubernetes::stored::StoredStatefulSet as _;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;

fn id(object: &impl Resource) -> NodeId {
    NodeId::new(object.namespace().unwrap_or_default(), object.name_any())
}

pub(crate) fn of(nodes: &[Arc<CachedNode>], pods: &[Arc<Pod>]) -> Votes {
    let mut votes = Votes::default();
    let parsed = nodes
        .iter()
        .filter_map(|node| Some((node.base.0.as_ref().ok()?, &node.added)));
    for (node, added) in parsed {
        if let Some(wish) = &added.spec.validator_config.upgrades {
            votes
                .wishes
                .insert(id(node), wish.read().map_err(|error| error.to_string()));
        }
        let stored = UpgradeStatus {
            ledger: added.status.ledger.clone(),
            condition: condition(node),
        };
        if stored != UpgradeStatus::default() {
            votes.stored.insert(id(node), stored);
        }
    }
    let able = pods
        .iter()
        .filter(|pod| pod.annotations().contains_key(labels::ARMS_UPGRADES));
    let annotated = able.filter_map(|pod| Some((pod.uid()?, pod.annotations().get(labels::UPGRADES).cloned())));
    votes.pods = annotated.collect();
    if !votes.wishes.is_empty() {
        let built = spec_hashes(pods);
        votes.programs = nodes.iter().filter_map(|node| program(node, &built)).collect();
    }
    votes
}

fn condition(node: &StellarNode) -> Option<Upgraded> {
    let stored = node
        .status
        .as_ref()?
        .conditions
        .iter()
        .find(|one| one.r#type == CONDITION)?;
    let mut reasons = UpgradedReason::VARIANTS.iter().copied();
    Some(Upgraded {
        reason: reasons.find(|reason| reason.as_str() == stored.reason)?,
        message: stored.message.clone(),
        generation: stored.observed_generation,
    })
}

/// The specs that the pods of each node were built from. Kubernetes keeps pods that have ended; they do not count.
fn spec_hashes(pods: &[Arc<Pod>]) -> BTreeMap<NodeId, BTreeSet<&String>> {
    let mut built: BTreeMap<NodeId, BTreeSet<&String>> = BTreeMap::new();
    for pod in pods.iter().filter(|pod| !pod.has_ended()) {
        if let Some((node, hash)) = pod
            .labels()
            .get(labels::INSTANCE)
            .zip(pod.annotations().get(labels::SPEC_HASH))
        {
            let node = NodeId::new(pod.namespace().unwrap_or_default(), node);
            built.entry(node).or_default().insert(hash);
        }
    }
    built
}

fn program(cached: &CachedNode, built: &BTreeMap<NodeId, BTreeSet<&String>>) -> Option<Program> {
    let node = cached.base.0.as_ref().ok()?;
    let network = Some(Network::parse(&node.spec.network)).filter(Network::is_private)?;
    let is_earlier = |hashes: &BTreeSet<&String>| hashes.iter().any(|hash| *hash != cached.spec_hash());
    Some(Program {
        is_replaced: built.get(&id(node)).is_some_and(is_earlier),
        node: id(node),
        network,
        version: node.spec.version.clone(),
    })
}

/// Marks the pod template of a validator with `upgrades` as outdated if its sidecar cannot vote. So a validator of an
/// earlier release restarts once, in its slot, and only when it gets that field.
pub(super) fn outdate_templates(snapshot: &mut Snapshot, nodes: &[Arc<CachedNode>], sets: &[Arc<StatefulSet>]) {
    let voters = nodes
        .iter()
        .filter(|node| matches!(node.added.spec.validator_config.upgrades, Some(Lenient::Valid(_))));
    let voters: BTreeSet<NodeId> = voters.map(|one| id(&**one)).collect();
    let can_vote = |set: &StatefulSet| {
        let annotations = set.template().and_then(|template| template.annotations.as_ref());
        annotations.is_some_and(|all| all.contains_key(labels::ARMS_UPGRADES))
    };
    let earlier = sets.iter().filter(|set| !voters.is_empty() && !can_vote(set));
    let outdated: BTreeSet<NodeId> = earlier.map(|set| id(&**set)).filter(|id| voters.contains(id)).collect();
    for validator in snapshot.validators.iter_mut().filter(|one| outdated.contains(&one.id)) {
        if let Some(identity) = validator
            .workload
            .as_mut()
            .and_then(|workload| workload.spec_hash.as_mut())
        {
            identity.insert_str(0, "without-upgrades-");
        }
    }
}
