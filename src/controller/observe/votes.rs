//! StellarNodes and pods → what they say about upgrades. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::{Resource, ResourceExt as _};
use strum::VariantArray as _;

use super::cached_node::CachedNode;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::upgrade_votes::{
    CONDITION, NodeVersion, UpgradeState, UpgradeStatus, UpgradedCondition, UpgradedReason,
};
use crate::crd::{AddedFields, Network, StellarNode};
use crate::kubernetes::stored::StoredStatefulSet as _;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;

fn id(object: &impl Resource) -> NodeId {
    NodeId::new(object.namespace().unwrap_or_default(), object.name_any())
}

pub(super) fn for_validator(node: &StellarNode, added: Option<&AddedFields>, pod: Option<&Pod>) -> UpgradeState {
    let wish = added.and_then(|added| added.spec.validator_config.upgrades.as_ref());
    let able = pod.filter(|pod| pod.annotations().contains_key(labels::ARMS_UPGRADES));
    UpgradeState {
        desired: wish.map(|wish| wish.read().map_err(|error| error.to_string())),
        stored_status: UpgradeStatus {
            ledger: added.and_then(|added| added.status.ledger.clone()),
            condition: condition(node),
        },
        can_arm: able.is_some(),
        parameters: able.and_then(|pod| pod.annotations().get(labels::UPGRADES).cloned()),
    }
}

/// The nodes of private networks, of any type. Empty while nobody wants an upgrade.
pub(super) fn programs(nodes: &[Arc<CachedNode>], pods: &[Arc<Pod>]) -> Vec<NodeVersion> {
    if nodes
        .iter()
        .all(|node| node.added.spec.validator_config.upgrades.is_none())
    {
        return Vec::new();
    }
    let built = spec_hashes(pods);
    nodes.iter().filter_map(|node| program(node, &built)).collect()
}

fn condition(node: &StellarNode) -> Option<UpgradedCondition> {
    let stored = node
        .status
        .as_ref()?
        .conditions
        .iter()
        .find(|one| one.r#type == CONDITION)?;
    let mut reasons = UpgradedReason::VARIANTS.iter().copied();
    Some(UpgradedCondition {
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

fn program(cached: &CachedNode, built: &BTreeMap<NodeId, BTreeSet<&String>>) -> Option<NodeVersion> {
    let node = cached.base.0.as_ref().ok()?;
    let network = Some(Network::parse(&node.spec.network)).filter(Network::is_private)?;
    let is_earlier = |hashes: &BTreeSet<&String>| hashes.iter().any(|hash| *hash != cached.spec_hash());
    Some(NodeVersion {
        has_outdated_pod: built.get(&id(node)).is_some_and(is_earlier),
        node: id(node),
        network,
        version: node.spec.version.clone(),
    })
}

/// Marks the pod template of a validator with `upgrades` as outdated if its sidecar cannot vote. So a validator of an
/// earlier release restarts once, in its slot, and only when it gets that field.
pub(super) fn mark_outdated_if_unable_to_vote(
    validator: &mut Validator,
    votes: &UpgradeState,
    set: Option<&StatefulSet>,
) {
    let annotations = set.and_then(|set| set.template()?.annotations.as_ref());
    let identity = validator
        .workload
        .as_mut()
        .and_then(|workload| workload.spec_hash.as_mut());
    if let (Some(Ok(_)), Some(identity)) = (&votes.desired, identity)
        && annotations.is_none_or(|all| !all.contains_key(labels::ARMS_UPGRADES))
    {
        identity.insert_str(0, "without-upgrades-");
    }
}
