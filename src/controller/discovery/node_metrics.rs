//! The exported conditions of all StellarNodes. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use kube::Resource as _;

use crate::controller::model::conditions::{ConditionType, ConfigInvalid, Reason};
use crate::controller::model::severity::Condition;
use crate::controller::user_managed::{UserManagedPlan, condition};
use crate::crd::GuardedNode;
use crate::kubernetes::names::SUBDOMAIN_LIMIT;
use crate::metrics::NodeCondition;
use crate::util::text::truncate;

/// A condition and its reason as a status spells them.
fn names(reason: Reason) -> (&'static str, &'static str) {
    (ConditionType::from(reason).as_str(), reason.as_str())
}

/// Namespace and name of the volume claim of each node that has one. Two nodes must not give one series twice.
pub(super) fn pvc_names(nodes: &[Arc<GuardedNode>]) -> Vec<(String, String)> {
    let claims = nodes.iter().filter_map(|node| {
        let node = node.0.as_ref().ok()?;
        let claim = node.status.as_ref()?.storage.as_ref()?.claim.clone();
        Some((node.metadata.namespace.clone()?, truncate(claim, SUBDOMAIN_LIMIT)))
    });
    claims.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Counts the guests with each reason.
pub(super) fn count_user_managed_conditions(plan: &UserManagedPlan) -> BTreeMap<NodeCondition, usize> {
    let mut counts = BTreeMap::new();
    for (id, (one, _)) in &plan.statuses {
        let labels = NodeCondition {
            namespace: id.namespace.clone(),
            node_type: "StatefulSet",
            condition: condition::CONDITION,
            status: one.status(),
            reason: one.reason,
        };
        *counts.entry(labels).or_default() += 1;
    }
    counts
}

/// Counts the StellarNodes with each condition. Anyone who may write a status can add conditions: only ours count.
pub(super) fn count_conditions(nodes: &[Arc<GuardedNode>]) -> BTreeMap<NodeCondition, usize> {
    let mut counts: HashMap<_, usize> = HashMap::new();
    for guarded in nodes {
        let namespace = guarded.meta().namespace.as_deref().unwrap_or_default();
        let Ok(node) = &guarded.0 else {
            // Its status cannot be read either. The controller writes this condition.
            let reason = Reason::from(ConfigInvalid::Unreadable);
            *counts.entry((namespace, "unknown", names(reason), "True")).or_default() += 1;
            continue;
        };
        for (one, _) in Condition::stored(node) {
            let node_type = node.spec.node_type.into();
            *counts
                .entry((namespace, node_type, (one.r#type, one.reason), one.status))
                .or_default() += 1;
        }
    }
    let counts = counts.into_iter();
    let labelled = counts.map(|((namespace, node_type, (condition, reason), status), count)| {
        let labels = NodeCondition {
            namespace: namespace.to_owned(),
            node_type,
            condition,
            status,
            reason,
        };
        (labels, count)
    });
    labelled.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(node_type: &str, conditions: &[(&str, &str, &str)]) -> Arc<GuardedNode> {
        let conditions = conditions.iter().map(|(condition, status, reason)| {
            json!({
                "type": condition, "status": status, "reason": reason, "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        });
        let node = json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
            "metadata": { "name": "a", "namespace": "stellar" },
            "spec": { "nodeType": node_type, "network": "testnet", "version": "26.0.1" },
            "status": { "conditions": conditions.collect::<Vec<Value>>() },
        });
        Arc::new(serde_json::from_value(node).unwrap())
    }

    #[test]
    fn nodes_of_each_type_are_counted_by_their_conditions() {
        let counts = count_conditions(&[
            node(
                "Horizon",
                &[("Degraded", "True", "Refused"), ("Ready", "False", "Degraded")],
            ),
            node("Horizon", &[("Degraded", "True", "Refused"), ("Of", "True", "Others")]),
            node(
                "Validator",
                &[
                    ("Degraded", "False", "AsExpected"),
                    ("Ready", "True", "WrittenByATenant"),
                    ("StorageHealthy", "False", "InodesLow"),
                ],
            ),
            node("Computer", &[]),
        ]);
        let counts = counts
            .iter()
            .map(|(labels, count)| (labels.node_type, labels.condition, labels.status, labels.reason, *count));
        assert_eq!(
            counts.collect::<Vec<_>>(),
            [
                ("Horizon", "Degraded", "True", "Refused", 2),
                ("Horizon", "Ready", "False", "Degraded", 1),
                ("Validator", "Degraded", "False", "AsExpected", 1),
                ("Validator", "StorageHealthy", "False", "InodesLow", 1),
                ("unknown", "ConfigInvalid", "True", "Unreadable", 1),
            ]
        );
    }
}
