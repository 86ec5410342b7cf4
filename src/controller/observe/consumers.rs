//! StellarNodes and pods → the Horizon and RPC nodes of private networks. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::SignedDuration;
use kube::ResourceExt as _;

use super::cached_node::CachedNode;
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::consumer::{Consumer, PersistentData};
use crate::crd::{Network, NodeType, StellarNode, StorageConfig, StorageMode};
use crate::kubernetes::watched::Pod;
use crate::labels;
use crate::peers::NodeId;

/// Time in which a new node gets its first status.
const FIRST_STATUS: SignedDuration = SignedDuration::from_secs(60);

pub(super) fn find(nodes: &[Arc<CachedNode>], pods: &[Arc<Pod>]) -> Vec<Consumer> {
    let mut by_node: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
    for (node, pod) in pods.iter().filter_map(|pod| of_a_server(pod)) {
        by_node.entry(node).or_default().push(pod);
    }
    let consumers = nodes.iter().filter_map(|cached| {
        let node = cached
            .base
            .0
            .as_ref()
            .ok()
            .filter(|node| node.spec.node_type != NodeType::Validator)?;
        let network = Some(Network::parse(&node.spec.network)).filter(Network::is_private)?;
        let id = NodeId::new(node.namespace()?, node.name_any());
        Some(Consumer {
            pods: by_node.remove(&id).unwrap_or_default(),
            node: id,
            uid: node.uid()?,
            network: network.short_hash().to_owned(),
            data: data(node),
            last_ledger: None,
            current_ledger: None,
            recovery_status: cached.added.status.recovery.clone(),
            reset_for_plan: node.annotations().get(labels::RESET).cloned(),
        })
    });
    let mut consumers: Vec<Consumer> = consumers.collect();
    consumers.sort_by(|one, other| one.node.cmp(&other.node));
    consumers
}

fn of_a_server(pod: &Pod) -> Option<(NodeId, (String, Option<String>))> {
    let component = pod.labels().get(labels::COMPONENT);
    component.filter(|component| *component != labels::VALIDATOR && !pod.has_ended())?;
    let node = NodeId::new(pod.namespace()?, pod.labels().get(labels::INSTANCE)?);
    Some((
        node,
        (pod.uid()?, pod.status.as_ref().and_then(|status| status.pod_ip.clone())),
    ))
}

fn data(node: &StellarNode) -> PersistentData {
    let has_claim = node.spec.storage.as_ref().map(StorageConfig::mode) == Some(StorageMode::PersistentVolume);
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    let unready = conditions.find(|one| one.r#type == ConditionType::Ready.as_str() && one.status == "False");
    let times = unready.and_then(|unready| unready.last_transition_time.as_ref().zip(node.creation_timestamp()));
    match times {
        _ if node.spec.node_type == NodeType::SorobanRpc && !has_claim => PersistentData::Nothing,
        Some((since, created)) if since.0.duration_since(created.0).abs() <= FIRST_STATUS => PersistentData::Unused,
        _ => PersistentData::Used,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn data_is_unused_only_if_its_node_was_never_ready() {
        for (node_type, storage, ready, since, expected) in [
            ("SorobanRpc", json!(null), "True", "12:00", PersistentData::Nothing),
            (
                "SorobanRpc",
                json!({ "mode": "EmptyDir" }),
                "True",
                "12:00",
                PersistentData::Nothing,
            ),
            ("SorobanRpc", json!({}), "True", "12:00", PersistentData::Used),
            ("Horizon", json!(null), "False", "12:00", PersistentData::Unused),
            ("Horizon", json!(null), "False", "12:05", PersistentData::Used),
            ("Horizon", json!(null), "False", "11:00", PersistentData::Used),
        ] {
            let ready = json!({
                "type": "Ready", "status": ready, "reason": "", "message": "",
                "lastTransitionTime": format!("2026-01-01T{since}:01Z"),
            });
            let node = json!({
                "metadata": { "creationTimestamp": "2026-01-01T12:00:00Z" },
                "spec": { "nodeType": node_type, "network": "A b", "version": "27", "storage": storage },
                "status": { "conditions": [ready] },
            });
            assert_eq!(data(&serde_json::from_value(node.clone()).unwrap()), expected, "{node}");
        }
    }
}
