//! Tests what one reconcile of a Horizon node writes, and how refusals by the API server are reported.
//!
//! The fixture `horizon` has two replicas. `Stopped` is the reason of `Progressing`: the rollout cannot continue.

use serde_json::json;

use super::decide::*;
use super::fixtures::*;
use super::stored::Stored;
use crate::crd::StellarNode;

#[test]
fn new_horizon_gets_service_config_map_and_deployment() {
    let decision = decision_for(&horizon(&json!({})), &Stored::default());

    assert_eq!(writes_of(&decision), ["Service", "ConfigMap", "Deployment"]);
}

#[test]
fn horizon_deployment_is_written_only_when_spec_changes() {
    let stored = reconciled_objects(&horizon(&json!({})));

    for (case, spec, writes) in [
        ("no change", json!({}), &[][..]),
        ("more replicas", json!({ "replicas": 3 }), &["Deployment to 3"]),
        ("suspended", json!({ "suspended": true }), &["Deployment to 0"]),
        ("new version", json!({ "version": "2.33.0" }), &["Deployment"]),
    ] {
        let decision = decision_for(&horizon(&json!({ "spec": spec })), &stored);

        assert_eq!(writes_of(&decision), writes, "{case}");
        // After a write, a second pass derives the status from the result.
        assert_eq!(decision.again, !writes.is_empty(), "{case}");
    }
}

#[test]
fn foreign_deployment_is_reported_and_not_scaled() {
    let mut stored = reconciled_objects(&horizon(&json!({})));
    patch_stored(&mut stored.deployment, &managed_by_another());

    let decision = decision_for(&horizon(&json!({ "spec": { "replicas": 3 } })), &stored);

    assert_eq!(writes_of(&decision), [""; 0]);
    assert_eq!(reasons_of(&decision), ["Degraded", "NotOurs", "Stopped"]);
}

#[test]
fn service_of_another_node_is_reported_as_not_ours() {
    let mut stored = reconciled_objects(&horizon(&json!({})));
    patch_stored(&mut stored.service, &owned_by_another());

    let decision = decision_for(&horizon(&json!({})), &stored);

    assert_eq!(reasons_of(&decision), ["Degraded", "NotOurs", "Stopped"]);
}

/// Returns the ready replicas and the condition reasons of a running node, given the API server's response to writes.
fn status_after(node: &StellarNode, response: &Answer) -> (i32, Vec<&'static str>) {
    let stored = reconciled_objects(node);
    let (report, _) = conclude(node, decision_for(node, &stored), response, &stored, &settings());
    let report = report.unwrap();
    assert!(report.endpoint.is_some());

    let reasons = report.conditions.iter().map(|finding| finding.reason.as_str());
    (report.ready_replicas, reasons.collect())
}

#[test]
fn refused_write_makes_node_degraded_but_keeps_ready_replicas() {
    let refusal = Answer {
        refused: Some("no".to_owned()),
        ..Answer::default()
    };

    let validator_status = status_after(&validator(&json!({})), &refusal);
    let horizon_status = status_after(&horizon(&json!({})), &refusal);

    assert_eq!(validator_status, (1, vec!["Degraded", "Refused"]));
    assert_eq!(horizon_status, (2, vec!["Degraded", "Refused", "Stopped"]));
}

#[test]
fn refused_volume_expansion_only_adds_a_condition() {
    let refusal = Answer {
        volume_refused: Some("no".to_owned()),
        ..Answer::default()
    };

    let (_, usual_reasons) = status_after(&validator(&json!({})), &Answer::default());
    let validator_status = status_after(&validator(&json!({})), &refusal);
    let (_, horizon_reasons) = status_after(&horizon(&json!({})), &refusal);

    assert_eq!(usual_reasons, ["PodReady", "RolloutComplete"]);
    assert_eq!(
        validator_status,
        (1, vec!["PodReady", "RolloutComplete", "VolumeNotEnlarged"])
    );
    assert_eq!(horizon_reasons.last(), Some(&"VolumeNotEnlarged"));
}
