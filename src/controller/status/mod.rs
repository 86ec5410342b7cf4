//! Findings → the part of a StellarNode's status that one field manager owns, or nothing without a change.
//!
//! Pure. Each part has its own field manager: an apply deletes the fields of its manager that it omits.

pub mod cache;
pub(crate) mod conditions;
pub mod events;
pub mod horizon_rpc;
pub mod node;
mod peer_counts;
pub mod peers;
#[cfg(test)]
mod peers_tests;
pub(crate) mod readiness;
pub(crate) mod report;
mod update_pending;
pub mod validator;
pub mod writer;

use std::borrow::Cow;

use jiff::Timestamp;
use kube::ResourceExt as _;
use kube::core::error_boundary::InvalidObject;
use serde_json::{Value, json};

use super::model::conditions::{ConditionType, ConfigInvalid, Finding, Owner, Ready, Reason};
use super::model::severity::Condition;
use crate::crd::{self, NodeType, StellarNode, StellarNodeStatus, StorageStatus};
use crate::labels;
use node::NodeReport;

pub use crate::released::{lacks_only_the_count, peers_part};

/// The controller's part of the status; `None` if it is up to date.
pub fn node_part(node: &StellarNode, report: &NodeReport, now: Timestamp) -> Option<Value> {
    let before = stored_status(node);
    let generation = node.metadata.generation;
    // Whether a validator is done, discovery says: it knows of the restarts that are still to come.
    let says_whether_done = node.spec.node_type != NodeType::Validator;
    let mut desired: Vec<Condition<'_>> = report.conditions.iter().map(Condition::from).collect();
    let found = readiness::consumer_condition(&report.conditions);
    let stall = readiness::consumer_stall(node)
        .filter(|(_, from)| *from <= now)
        .map(|(cause, _)| cause.as_kstatus());
    let progress = stall.into_iter().chain(found.as_ref().map(Condition::from));
    desired.extend(progress.max_by_key(|one| one.severity).filter(|_| says_whether_done));
    let selector = labels::pod_selector(&node.name_any());
    let same = before.replicas == Some(report.replicas)
        && before.selector.as_ref() == Some(&selector)
        && before.ready_replicas == Some(report.ready_replicas)
        && before.endpoint == report.endpoint
        && before.storage == report.storage
        && (!says_whether_done || before.observed_generation == generation);
    if same && has_findings(&before.conditions, &desired, node.spec.node_type, generation) {
        return None;
    }
    let mut part = json!({
        "replicas": report.replicas,
        "readyReplicas": report.ready_replicas,
        "selector": selector,
        "conditions": conditions::to_json(&desired, &before.conditions, generation, now),
    });
    if says_whether_done {
        part["observedGeneration"] = json!(generation);
    }
    if let Some(endpoint) = &report.endpoint {
        part["endpoint"] = json!(endpoint);
    }
    if let Some(storage) = &report.storage {
        part["storage"] = json!(storage);
    }
    Some(part)
}

/// The status of a node that cannot be parsed: its conditions, and the stored values, which stay. `None` if `stored`,
/// the current status, is up to date.
pub fn unreadable_part(invalid: &InvalidObject, stored: &Value, now: Timestamp) -> Option<Value> {
    let message = format!(
        "this object cannot be read, and what belongs to it stays as it is: {}; correct it, or install the \
         CustomResourceDefinition of this version and apply it again",
        invalid.error
    );
    let findings = [
        Finding::new(Ready::ConfigInvalid, false, message.clone()),
        Finding::new(ConfigInvalid::Unreadable, true, message),
    ];
    // The status may be the part that cannot be parsed.
    let before: Vec<crd::Condition> = serde_json::from_value(stored["conditions"].clone()).unwrap_or_default();
    let desired = findings.each_ref().map(Condition::from);
    let generation = invalid.metadata.generation;
    // Its type cannot be read either. Discovery writes nothing on such a node.
    if has_findings(&before, &desired, NodeType::Validator, generation) {
        return None;
    }
    let mut part = json!({ "conditions": conditions::to_json(&desired, &before, generation, now) });
    for field in ["observedGeneration", "replicas", "readyReplicas"] {
        if stored[field].is_i64() {
            part[field] = stored[field].clone();
        }
    }
    for field in ["selector", "endpoint"] {
        if stored[field].is_string() {
            part[field] = stored[field].clone();
        }
    }
    if let Ok(storage) = serde_json::from_value::<StorageStatus>(stored["storage"].clone()) {
        part["storage"] = json!(storage);
    }
    Some(part)
}

/// Whether a node currently has a condition with this reason.
pub fn has_reason(node: &StellarNode, reason: Reason) -> bool {
    let conditions = node.status.as_ref().map_or(&[][..], |status| &status.conditions[..]);
    let about = ConditionType::from(reason).as_str();
    conditions
        .iter()
        .any(|condition| condition.r#type == about && condition.reason == reason.as_str())
}

fn stored_status(node: &StellarNode) -> Cow<'_, StellarNodeStatus> {
    node.status.as_ref().map_or_else(Cow::default, Cow::Borrowed)
}

/// Whether the controller's conditions on a node of this type are these already.
fn has_findings(stored: &[crd::Condition], desired: &[Condition<'_>], node: NodeType, generation: Option<i64>) -> bool {
    let owns = |name: &str| ConditionType::owner_of(name, node) == Some(Owner::Controller);
    conditions::are_stored(desired, stored, generation, owns)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crd::GuardedNode;

    #[test]
    fn an_unreadable_node_keeps_its_known_status() {
        let guarded: GuardedNode = serde_json::from_value(json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
            "metadata": { "name": "validator-1", "namespace": "stellar", "generation": 3 },
            "spec": { "nodeType": "Validator", "network": 7 },
        }))
        .unwrap();
        let invalid = guarded.0.unwrap_err();
        let was_ready = json!({
            "type": "Ready", "status": "True", "reason": "PodReady", "lastTransitionTime": "2026-01-01T00:00:00Z",
        });
        let mut stored = json!({
            "observedGeneration": 2, "replicas": 1, "readyReplicas": "one", "endpoint": "validator-1-0:11625",
            "peers": { "known": 3 }, "conditions": [was_ready],
        });
        let now: Timestamp = "2026-02-01T00:00:00Z".parse().unwrap();
        let part = unreadable_part(&invalid, &stored, now).unwrap();
        assert_eq!(
            part["observedGeneration"], 2,
            "no reconcile handled the current generation"
        );
        assert_eq!(part["replicas"], 1);
        assert_eq!(part["endpoint"], "validator-1-0:11625");
        // The schema would refuse the former, and another manager owns the latter.
        assert!(part.get("readyReplicas").is_none() && part.get("peers").is_none());
        let reasons: Vec<&str> = part["conditions"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|one| one["reason"].as_str())
            .collect();
        assert_eq!(reasons, ["ConfigInvalid", "Unreadable"]);
        assert_eq!(part["conditions"][0]["lastTransitionTime"], "2026-02-01T00:00:00Z");

        stored["conditions"] = part["conditions"].clone();
        let later: Timestamp = "2026-02-02T00:00:00Z".parse().unwrap();
        assert_eq!(
            unreadable_part(&invalid, &stored, later),
            None,
            "an unchanged status is not written again"
        );
        assert!(unreadable_part(&invalid, &Value::Null, now).is_some());
    }
}
