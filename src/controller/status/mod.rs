//! Findings → the part of a StellarNode's status that one field manager owns, or nothing without a change.
//!
//! Pure. Each part has its own field manager: an apply deletes the fields of its manager that it omits.

pub mod cache;
pub mod events;
pub mod horizon_rpc;
pub mod node;
mod peer_counts;
pub mod peers;
#[cfg(test)]
mod peers_tests;
mod readiness;
mod update_pending;
pub mod validator;
pub mod writer;

use std::borrow::Cow;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt as _;
use kube::core::error_boundary::InvalidObject;
use serde_json::{Value, json};

use super::model::conditions::{ConditionType, ConfigInvalid, Finding, Owner, Ready, Reason};
use super::model::ledger_note::{self, Note};
use super::model::votes::{self, Standing};
use crate::crd::{Condition, NodeType, StellarNode, StellarNodeStatus, StorageStatus};
use crate::labels;
use node::NodeReport;
use peers::PeersReport;

/// Discovery's part of the status; `None` if it is up to date.
pub fn peers_part(node: &StellarNode, report: &PeersReport, now: Timestamp) -> Option<Value> {
    let mut before = stored_status(node);
    if !report.tells_progress {
        let tells = [ConditionType::Reconciling, ConditionType::Stalled].map(ConditionType::as_str);
        before
            .to_mut()
            .conditions
            .retain(|condition| !tells.contains(&&*condition.r#type));
    }
    let owned = Owned(Owner::Discovery, node.spec.node_type);
    let conditions = conditions(&before, &report.conditions, owned, report.generation, now);
    // A Horizon or SorobanRpc has no peers.
    let peers = (node.spec.node_type == NodeType::Validator).then_some(&report.peers);
    let observed_same = report.observed.is_none() || before.observed_generation == report.observed;
    if conditions.is_none() && before.peers.as_ref() == peers && observed_same {
        return None;
    }
    let conditions = conditions.unwrap_or_else(|| kept(&before, owned));
    let mut part = json!({ "conditions": conditions });
    if let Some(peers) = peers {
        part["peers"] = json!(peers);
    }
    if let Some(observed) = report.observed {
        part["observedGeneration"] = json!(observed);
    }
    Some(part)
}

/// Whether discovery's part only has an old number of known peers. That changes for a whole group with each validator
/// that joins.
pub fn lacks_only_the_count(node: &StellarNode, report: &PeersReport, now: Timestamp) -> bool {
    let stored = node.status.as_ref().and_then(|status| status.peers.as_ref());
    stored.is_some_and(|stored| {
        let mut without = report.clone();
        without.peers.known = stored.known;
        peers_part(node, &without, now).is_none()
    })
}

/// The part of the status with the condition `Ledger`, or without it.
pub(crate) fn ledger_part(node: &StellarNode, note: Option<&Note>, now: Timestamp) -> Value {
    let condition = note.map(|Note { reason, message }| Condition {
        r#type: ledger_note::CONDITION.to_owned(),
        status: reason.status().to_owned(),
        reason: reason.as_str().to_owned(),
        message: message.clone(),
        last_transition_time: Some(since(node, ledger_note::CONDITION, reason.status(), now)),
        observed_generation: None,
    });
    json!({ "conditions": Vec::from_iter(condition) })
}

/// The part of the status with the condition `Upgraded` and `ledger`, or without them.
pub(crate) fn upgrades_part(node: &StellarNode, standing: &Standing, now: Timestamp) -> Value {
    let condition = standing.condition.as_ref().map(|one| Condition {
        r#type: votes::CONDITION.to_owned(),
        status: one.reason.status().to_owned(),
        reason: one.reason.as_str().to_owned(),
        message: one.message.clone(),
        last_transition_time: Some(since(node, votes::CONDITION, one.reason.status(), now)),
        observed_generation: one.generation,
    });
    let mut part = json!({ "conditions": Vec::from_iter(condition) });
    if let Some(ledger) = &standing.ledger {
        part["ledger"] = json!(ledger);
    }
    part
}

/// Since when a condition has this status.
fn since(node: &StellarNode, condition: &str, status: &str, now: Timestamp) -> Time {
    let mut stored = node.status.iter().flat_map(|status| &status.conditions);
    let same = stored.find(|one| one.r#type == condition && one.status == status);
    same.and_then(|one| one.last_transition_time.clone())
        .unwrap_or(Time(now))
}

/// The controller's part of the status; `None` if it is up to date.
pub fn node_part(node: &StellarNode, report: &NodeReport, now: Timestamp) -> Option<Value> {
    let before = stored_status(node);
    let generation = node.metadata.generation;
    let owned = Owned(Owner::Controller, node.spec.node_type);
    // Whether a validator is done, discovery says: it knows of the restarts that are still to come.
    let says_whether_done = node.spec.node_type != NodeType::Validator;
    let mut findings = report.conditions.clone();
    findings.extend(readiness::of_server(&report.conditions).filter(|_| says_whether_done));
    let conditions = conditions(&before, &findings, owned, generation, now);
    let selector = labels::pod_selector(&node.name_any());
    let same = before.replicas == Some(report.replicas)
        && before.selector.as_ref() == Some(&selector)
        && before.ready_replicas == Some(report.ready_replicas)
        && before.endpoint == report.endpoint
        && before.storage == report.storage
        && (!says_whether_done || before.observed_generation == generation);
    if conditions.is_none() && same {
        return None;
    }
    let mut part = json!({
        "replicas": report.replicas,
        "readyReplicas": report.ready_replicas,
        "selector": selector,
        "conditions": conditions.unwrap_or_else(|| kept(&before, owned)),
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
    let before = StellarNodeStatus {
        conditions: serde_json::from_value(stored["conditions"].clone()).unwrap_or_default(),
        ..StellarNodeStatus::default()
    };
    let generation = invalid.metadata.generation;
    // Its type cannot be read either. Discovery writes nothing on such a node.
    let owned = Owned(Owner::Controller, NodeType::Validator);
    let conditions = conditions(&before, &findings, owned, generation, now)?;
    let mut part = json!({ "conditions": conditions });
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

/// The conditions that one component writes on a node of this type.
#[derive(Clone, Copy)]
struct Owned(Owner, NodeType);

impl Owned {
    fn has(self, condition: &str) -> bool {
        ConditionType::owner_of(condition, self.1) == Some(self.0)
    }
}

/// The desired conditions of this owner; `None` if they are up to date. A transition time changes only with its status.
fn conditions(
    before: &StellarNodeStatus,
    findings: &[Finding],
    owned: Owned,
    generation: Option<i64>,
    now: Timestamp,
) -> Option<Vec<Value>> {
    let status_of = |finding: &Finding| if finding.status { "True" } else { "False" };
    let old_of = |finding: &Finding| {
        let about = finding.condition().as_str();
        before.conditions.iter().find(|condition| condition.r#type == about)
    };
    let is_reported = |condition: &Condition| {
        let mut reported = findings.iter().map(|finding| finding.condition().as_str());
        reported.any(|about| about == condition.r#type)
    };
    let is_same = |finding: &Finding| {
        old_of(finding).is_some_and(|old| {
            old.status == status_of(finding)
                && old.reason == finding.reason.as_str()
                && old.message == finding.message
                && old.observed_generation == generation
        })
    };
    // Each decision compares the status of each node, and nearly all are the same.
    let is_kept = |condition: &Condition| is_reported(condition) || !owned.has(&condition.r#type);
    if before.conditions.iter().all(is_kept) && findings.iter().all(is_same) {
        return None;
    }
    let conditions = findings.iter().map(|finding| {
        let status = status_of(finding);
        let since = old_of(finding)
            .filter(|old| old.status == status)
            .and_then(|old| old.last_transition_time.as_ref());
        // Kubernetes timestamps are in whole seconds.
        let since = since
            .map_or(now, |time| time.0)
            .strftime("%Y-%m-%dT%H:%M:%SZ")
            .to_string();
        json!({
            "type": finding.condition().as_str(),
            "status": status,
            "reason": finding.reason.as_str(),
            "message": finding.message,
            "lastTransitionTime": since,
            "observedGeneration": generation,
        })
    });
    Some(conditions.collect())
}

fn stored_status(node: &StellarNode) -> Cow<'_, StellarNodeStatus> {
    node.status.as_ref().map_or_else(Cow::default, Cow::Borrowed)
}

fn kept(before: &StellarNodeStatus, owned: Owned) -> Vec<Value> {
    before
        .conditions
        .iter()
        .filter(|condition| owned.has(&condition.r#type))
        .map(|condition| json!(condition))
        .collect()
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
