//! Reads the state that the operator needs to manage votes for network upgrades, such as a new protocol version.
//!
//! Users request an upgrade in `validatorConfig.upgrades`. The operator passes its parameters to the pod in an
//! annotation, and the `health` sidecar *arms* stellar-core, which makes it vote for them. Pods from earlier releases
//! cannot do that, and are recognised by the absence of the [`labels::ARMS_UPGRADES`] annotation.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt as _;
use strum::VariantArray as _;

use super::blocked::is_ready;
use crate::controller::cached_node::CachedNode;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::upgrade_votes::{
    CONDITION, NodeVersion, UpgradeInputs, UpgradeStatus, UpgradedCondition, UpgradedReason,
};
use crate::crd::{Condition, Network, NodeType, StellarNode};
use crate::kubernetes::stored::StoredStatefulSet as _;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;

type PodsByNode<'a> = BTreeMap<NodeId, Vec<&'a Pod>>;

/// Returns the upgrade that a validator's spec requests, and how far its status and pod reflect it.
pub(super) fn for_validator(node: &StellarNode, pod: Option<&Pod>) -> UpgradeInputs {
    let desired = node.spec.upgrades();
    let pod_that_can_arm = pod.filter(|pod| pod.annotations().contains_key(labels::ARMS_UPGRADES));
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    let stored = conditions.find(|condition| condition.r#type == CONDITION);

    UpgradeInputs {
        desired: desired.map(|upgrades| upgrades.read().map_err(|error| error.to_string())),
        stored_status: UpgradeStatus {
            ledger: node.ledger().cloned(),
            condition: stored.and_then(parse_condition),
            generation: stored.and_then(|stored| stored.observed_generation),
        },
        can_arm: pod_that_can_arm.is_some(),
        parameters: pod_that_can_arm.and_then(|pod| pod.annotations().get(labels::UPGRADES).cloned()),
    }
}

/// Returns the version of every StellarNode on a private network, so that no protocol upgrade leaves a node behind.
///
/// The result is empty unless some validator requests an upgrade.
pub(super) fn node_versions(nodes: &[Arc<CachedNode>], pods: &[Arc<Pod>]) -> Vec<NodeVersion> {
    let is_upgrade_requested = nodes
        .iter()
        .filter_map(|node| node.parsed())
        .any(|node| node.spec.upgrades().is_some());
    if !is_upgrade_requested {
        return Vec::new();
    }

    let pods_by_node = group_by_node(pods);
    nodes
        .iter()
        .filter_map(|node| node_version(node, &pods_by_node))
        .collect()
}

/// Returns `None` if the stored `Upgraded` condition has an unknown reason.
fn parse_condition(stored: &Condition) -> Option<UpgradedCondition> {
    let mut reasons = UpgradedReason::VARIANTS.iter().copied();
    Some(UpgradedCondition {
        reason: reasons.find(|reason| reason.as_str() == stored.reason)?,
        message: stored.message.clone(),
    })
}

fn group_by_node(pods: &[Arc<Pod>]) -> PodsByNode<'_> {
    let mut pods_by_node = PodsByNode::new();
    // Kubernetes keeps pods that have ended, but their version no longer matters.
    for pod in pods.iter().filter(|pod| !pod.has_ended()) {
        if let Some(node_name) = pod.labels().get(labels::INSTANCE) {
            let node = NodeId::new(pod.namespace().unwrap_or_default(), node_name);
            pods_by_node.entry(node).or_default().push(pod);
        }
    }
    pods_by_node
}

/// Returns `true` if fewer of the node's `pods` are Ready than its spec asks for.
pub(super) fn lacks_ready_pods<'a>(node: &StellarNode, pods: impl IntoIterator<Item = &'a Pod>) -> bool {
    if node.spec.suspended {
        return false;
    }

    let desired = match node.spec.node_type {
        NodeType::Validator => 1,
        NodeType::Horizon | NodeType::SorobanRpc => usize::try_from(node.spec.replicas).unwrap_or(0),
    };
    // Another application may use the same instance label.
    let ready = pods
        .into_iter()
        .filter(|pod| {
            pod.labels()
                .get(labels::NAME)
                .is_some_and(|name| name == labels::STELLAR_NODE)
        })
        .filter(|pod| is_ready(pod) && pod.metadata.deletion_timestamp.is_none())
        .count();

    ready < desired
}

fn node_version(cached: &CachedNode, pods_by_node: &PodsByNode<'_>) -> Option<NodeVersion> {
    let node = cached.parsed()?;
    let network = Network::parse(&node.spec.network);
    if !network.is_private() {
        return None;
    }

    let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
    let pods = pods_by_node.get(&id).map_or_default(Vec::as_slice);
    let has_outdated_pod = pods
        .iter()
        .filter_map(|pod| pod.annotations().get(labels::SPEC_HASH))
        .any(|hash| hash != cached.spec_hash());

    Some(NodeVersion {
        has_outdated_pod,
        lacks_ready_pods: lacks_ready_pods(node, pods.iter().copied()),
        node: id,
        network,
        version: node.spec.version.clone(),
    })
}

/// Makes a pod template count as outdated if the spec requests an upgrade that its sidecar cannot arm.
///
/// A validator from an earlier release therefore restarts once, in its slot, when it first has an upgrade to vote for.
pub(super) fn mark_outdated_if_unable_to_vote(validator: &mut Validator, set: &StatefulSet) {
    let is_upgrade_requested = matches!(validator.upgrades.desired, Some(Ok(_)));
    let annotations = set.template().and_then(|template| template.annotations.as_ref());
    let template_can_arm = annotations.is_some_and(|annotations| annotations.contains_key(labels::ARMS_UPGRADES));
    if !is_upgrade_requested || template_can_arm {
        return;
    }

    // With this prefix, the stored template's hash no longer matches the desired hash.
    if let Some(workload) = &mut validator.workload
        && let Some(stored_hash) = &mut workload.spec_hash
    {
        stored_hash.insert_str(0, "without-upgrades-");
    }
}
