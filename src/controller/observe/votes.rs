//! Reads the state that the operator needs to manage votes for network upgrades, such as a new protocol version.
//!
//! Users request an upgrade in `validatorConfig.upgrades`. The operator passes its parameters to the pod in an
//! annotation, and the `health` sidecar *arms* stellar-core, which makes it vote for them. Pods from earlier releases
//! cannot do that, and are recognised by the absence of the [`labels::ARMS_UPGRADES`] annotation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::ResourceExt as _;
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

/// The hashes of the specs from which each node's pods were built.
type PodSpecHashes<'a> = BTreeMap<NodeId, BTreeSet<&'a String>>;

/// Returns the upgrade that a validator's spec requests, and how far its status and pod reflect it.
///
/// `added` holds the fields that the released `StellarNode` type lacks.
pub(super) fn for_validator(node: &StellarNode, added: Option<&AddedFields>, pod: Option<&Pod>) -> UpgradeState {
    let desired = added.and_then(|added| added.spec.validator_config.upgrades.as_ref());
    let capable_pod = pod.filter(|pod| pod.annotations().contains_key(labels::ARMS_UPGRADES));

    UpgradeState {
        desired: desired.map(|upgrades| upgrades.read().map_err(|error| error.to_string())),
        stored_status: UpgradeStatus {
            ledger: added.and_then(|added| added.status.ledger.clone()),
            condition: stored_condition(node),
        },
        can_arm: capable_pod.is_some(),
        parameters: capable_pod.and_then(|pod| pod.annotations().get(labels::UPGRADES).cloned()),
    }
}

/// Returns the version of every StellarNode on a private network, so that no protocol upgrade leaves a node behind.
///
/// The result is empty unless some validator requests an upgrade.
pub(super) fn node_versions(nodes: &[Arc<CachedNode>], pods: &[Arc<Pod>]) -> Vec<NodeVersion> {
    let is_upgrade_requested = nodes
        .iter()
        .any(|node| node.added.spec.validator_config.upgrades.is_some());
    if !is_upgrade_requested {
        return Vec::new();
    }

    let pod_hashes = pod_spec_hashes(pods);
    nodes
        .iter()
        .filter_map(|node| node_version(node, &pod_hashes))
        .collect()
}

/// Returns the node's `Upgraded` condition, or `None` if it is missing or has an unknown reason.
fn stored_condition(node: &StellarNode) -> Option<UpgradedCondition> {
    let conditions = &node.status.as_ref()?.conditions;
    let stored = conditions.iter().find(|condition| condition.r#type == CONDITION)?;

    let mut reasons = UpgradedReason::VARIANTS.iter().copied();
    Some(UpgradedCondition {
        reason: reasons.find(|reason| reason.as_str() == stored.reason)?,
        message: stored.message.clone(),
        generation: stored.observed_generation,
    })
}

fn pod_spec_hashes(pods: &[Arc<Pod>]) -> PodSpecHashes<'_> {
    let mut hashes = PodSpecHashes::new();
    // Kubernetes keeps pods that have ended, but their version no longer matters.
    for pod in pods.iter().filter(|pod| !pod.has_ended()) {
        if let Some(node_name) = pod.labels().get(labels::INSTANCE)
            && let Some(hash) = pod.annotations().get(labels::SPEC_HASH)
        {
            let node = NodeId::new(pod.namespace().unwrap_or_default(), node_name);
            hashes.entry(node).or_default().insert(hash);
        }
    }
    hashes
}

fn node_version(cached: &CachedNode, pod_hashes: &PodSpecHashes<'_>) -> Option<NodeVersion> {
    let node = cached.parsed()?;
    let network = Network::parse(&node.spec.network);
    if !network.is_private() {
        return None;
    }

    let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
    let has_outdated_pod = pod_hashes
        .get(&id)
        .is_some_and(|hashes| hashes.iter().any(|hash| *hash != cached.spec_hash()));

    Some(NodeVersion {
        has_outdated_pod,
        node: id,
        network,
        version: node.spec.version.clone(),
    })
}

/// Makes a pod template count as outdated if the spec requests an upgrade that its sidecar cannot arm.
///
/// A validator from an earlier release therefore restarts once, in its slot, and only when it first needs to vote.
pub(super) fn mark_outdated_if_unable_to_vote(
    validator: &mut Validator,
    upgrades: &UpgradeState,
    set: Option<&StatefulSet>,
) {
    let is_upgrade_requested = matches!(upgrades.desired, Some(Ok(_)));
    let annotations = set.and_then(|set| set.template()?.annotations.as_ref());
    let can_arm = annotations.is_some_and(|annotations| annotations.contains_key(labels::ARMS_UPGRADES));
    if !is_upgrade_requested || can_arm {
        return;
    }

    // With this prefix, the stored template's hash no longer matches the desired hash.
    if let Some(workload) = &mut validator.workload
        && let Some(stored_hash) = &mut workload.spec_hash
    {
        stored_hash.insert_str(0, "without-upgrades-");
    }
}
