//! Tests which objects one reconcile of a validator writes, and which conditions it reports.
//!
//! A write is described as `Kind` (applied in full), `Kind to 1` (scaled) or `Kind metadata`. The fixture `validator`
//! is `a`, has version 26.0.1 and was created on 2026-01-01.

use serde_json::{Value, json};

use super::decide::{Built, Decision};
use super::fixtures::*;
use super::stored::{Orphan, Stored};
use super::write::Change;
use crate::controller::cached_node::CachedNode;
use crate::controller::exclusivity::{Contest, Exclusive};
use crate::crd::StellarNode;
use crate::labels;

// The reasons of the conditions in common states.
const READY: &[&str] = &["PodReady", "RolloutComplete"];
const ROLLING_OUT: &[&str] = &["PodNotReady", "RollingOut"];
const WAITING_FOR_SLOT: &[&str] = &["NotRolledOut", "WaitsForTurn"];
const INVALID: &[&str] = &["ConfigInvalid", "Refused"];
const NOT_OURS: &[&str] = &["Degraded", "NotOurs"];

/// stellar-core's HTTP port. A spec with this `peerPort` is invalid.
const HTTP_PORT: u16 = 11626;

/// Returns the objects of a running validator with the default spec.
fn running() -> Stored {
    reconciled_objects(&validator(&json!({})))
}

fn running_with_stateful_set(changes: &Value) -> Stored {
    let mut stored = running();
    patch_stored(&mut stored.stateful_set, changes);
    stored
}

fn running_with_service(changes: &Value) -> Stored {
    let mut stored = running();
    patch_stored(&mut stored.service, changes);
    stored
}

fn suspended() -> StellarNode {
    validator(&json!({ "spec": { "suspended": true } }))
}

fn with_new_config() -> StellarNode {
    validator(&json!({ "spec": { "validatorConfig": { "coreConfig": "MAX_CONCURRENT_SUBPROCESSES=8" } } }))
}

#[track_caller]
fn assert_decision(case: &str, decision: &Decision, writes: &[&str], reasons: &[&str]) {
    assert_eq!(writes_of(decision), writes, "{case}");
    assert_eq!(reasons_of(decision), reasons, "{case}");
    // `again` requests a second pass. In these cases, only the adoption of a StatefulSet needs one.
    assert_eq!(decision.again, writes == ["StatefulSet metadata"], "{case}");
}

#[test]
fn new_validator_gets_all_objects_even_when_suspended() {
    for (case, node, ready_reason) in [
        ("active", validator(&json!({})), "PodNotReady"),
        ("suspended", suspended(), "Suspended"),
    ] {
        let decision = decision_for(&node, &Stored::default());

        let writes = ["Service", "ConfigMap", "StatefulSet"];
        assert_decision(case, &decision, &writes, &[ready_reason, "Creating"]);
    }
}

#[test]
fn reconcile_rewrites_only_objects_that_are_missing_or_edited() {
    let mut without_service = running();
    without_service.service = None;
    let edited_service = running_with_service(&json!({ "spec": { "clusterIP": "10.0.0.1" } }));
    let scaled_up = running_with_stateful_set(&json!({ "spec": { "replicas": 3 } }));

    for (case, stored, writes) in [
        ("nothing changed", running(), &[][..]),
        ("Service deleted", without_service, &["Service"]),
        ("Service edited", edited_service, &["Service"]),
        ("scaled manually", scaled_up, &["StatefulSet to 1"]),
    ] {
        assert_decision(case, &decision_for(&validator(&json!({})), &stored), writes, READY);
    }
}

#[test]
fn new_config_waits_for_slot_while_validator_runs() {
    let without_owner = running_with_stateful_set(&json!({ "metadata": { "ownerReferences": null } }));

    for (case, stored, writes) in [
        ("owned StatefulSet", running(), &[][..]),
        ("StatefulSet to adopt", without_owner, &["StatefulSet metadata"]),
    ] {
        let decision = decision_for(&with_new_config(), &stored);

        assert_decision(case, &decision, writes, WAITING_FOR_SLOT);
    }
}

#[test]
fn stopped_validator_is_started_with_its_current_spec() {
    let no_pods = json!({ "spec": { "replicas": 0 }, "status": { "replicas": 0, "readyReplicas": 0 } });
    let stopped = running_with_stateful_set(&no_pods);

    for (case, node, writes) in [
        ("same spec", validator(&json!({})), &["StatefulSet to 1"][..]),
        ("new config", with_new_config(), &["ConfigMap", "StatefulSet"]),
    ] {
        assert_decision(case, &decision_for(&node, &stopped), writes, ROLLING_OUT);
    }
}

#[test]
fn suspension_scales_to_zero_despite_invalid_spec_or_foreign_service() {
    let foreign_service = running_with_service(&managed_by_another());
    let invalid = validator(&json!({ "spec": { "suspended": true, "validatorConfig": { "peerPort": HTTP_PORT } } }));

    for (case, node, stored, reasons) in [
        ("no problem", suspended(), running(), &["Suspended", "RollingOut"][..]),
        ("foreign Service", suspended(), foreign_service, NOT_OURS),
        ("invalid spec", invalid, running(), INVALID),
    ] {
        assert_decision(case, &decision_for(&node, &stored), &["StatefulSet to 0"], reasons);
    }
}

#[test]
fn invalid_spec_is_reported_and_nothing_is_written() {
    let invalid = validator(&json!({ "spec": { "validatorConfig": { "peerPort": HTTP_PORT } } }));

    for (case, stored) in [("running", running()), ("never created", Stored::default())] {
        assert_decision(case, &decision_for(&invalid, &stored), &[], INVALID);
    }
}

#[test]
fn foreign_stateful_set_or_config_map_blocks_all_writes() {
    let active = validator(&json!({}));
    let other_manager = running_with_stateful_set(&managed_by_another());
    let other_owner = running_with_stateful_set(&owned_by_another());
    let mut both_foreign = running_with_stateful_set(&owned_by_another());
    patch_stored(&mut both_foreign.service, &managed_by_another());
    let mut foreign_config = running();
    patch_stored(&mut foreign_config.config_map, &managed_by_another());

    for (case, node, stored) in [
        ("StatefulSet of another program", &active, other_manager),
        ("StatefulSet of another node", &active, other_owner),
        ("suspended, foreign StatefulSet and Service", &suspended(), both_foreign),
        ("ConfigMap of another program", &active, foreign_config),
    ] {
        assert_decision(case, &decision_for(node, &stored), &[], NOT_OURS);
    }
}

#[test]
fn new_version_is_not_written_while_the_pod_runs() {
    let upgraded = validator(&json!({ "spec": { "version": "26.1.0" } }));
    let also_suspended = validator(&json!({ "spec": { "version": "26.1.0", "suspended": true } }));

    assert!(decision_for(&upgraded, &running()).writes.is_empty());
    assert_eq!(
        writes_of(&decision_for(&also_suspended, &running())),
        ["StatefulSet to 0"]
    );
}

#[test]
fn recreated_stateful_set_gets_the_template_of_its_orphaned_pod() {
    let Built::Validator(objects) = Built::new(&validator(&json!({})), &build_settings()) else {
        panic!("expected the objects of a validator");
    };
    let pod_template = &objects.stateful_set["spec"]["template"];
    let known = || Orphan::Template(pod_template.clone());
    let without_config = &["Service", "StatefulSet"][..];
    let with_config = &["Service", "ConfigMap", "StatefulSet"][..];

    for (case, orphan, version, writes, keeps_template) in [
        ("same version", known(), "26.0.1", with_config, true),
        ("new version waits for a slot", known(), "26.1.0", without_config, true),
        ("unknown template", Orphan::Unknown, "26.1.0", with_config, false),
    ] {
        let stored = Stored {
            orphan: Some(orphan),
            ..Stored::default()
        };

        let decision = decision_for(&validator(&json!({ "spec": { "version": version } })), &stored);

        assert_eq!(writes_of(&decision), writes, "{case}");
        let Change::Apply(set, ..) = &decision.writes.last().unwrap().change else {
            panic!("{case}: {decision:?}");
        };
        assert_eq!(set["spec"]["template"] == *pod_template, keeps_template, "{case}");
    }
}

#[test]
fn validator_starts_only_when_its_seed_is_free_and_nothing_blocks_it() {
    let node = validator(&json!({ "metadata": { "creationTimestamp": "2026-01-02T00:00:00Z" } }));
    let older = validator(&json!({ "metadata": { "name": "elder", "uid": "elder" } }));
    let cached = |node: &&StellarNode| std::sync::Arc::new(CachedNode::from((*node).clone()));
    let seed_used_by = |nodes: &[&StellarNode]| Stored {
        contest: Contest {
            kinds: vec![Exclusive::Seed],
            nodes: nodes.iter().map(cached).collect(),
            ..Contest::default()
        },
        ..Stored::default()
    };

    let with_free_seed = decision_for(&node, &seed_used_by(&[&node]));
    assert!(with_free_seed.starts);
    assert!(writes_of(&with_free_seed).contains(&"StatefulSet".to_owned()));

    let shared_seed = seed_used_by(&[&node, &older]);
    let mut foreign_config = seed_used_by(&[&node]);
    foreign_config.config_map = as_stored(&json!({ "metadata": { "name": "a-config" } }), &managed_by_another());
    let mut rival_starting = seed_used_by(&[&node]);
    rival_starting.contest.is_under_way = true;
    for (case, stored, reasons) in [
        ("an older validator has the seed", shared_seed, &["SeedInUse"][..]),
        ("foreign ConfigMap", foreign_config, NOT_OURS),
        ("a rival is starting, so the status stays", rival_starting, &[]),
    ] {
        let decision = decision_for(&node, &stored);

        assert!(!decision.starts, "{case}");
        assert_eq!(writes_of(&decision), ["Service"], "{case}");
        assert_eq!(reasons_of(&decision), reasons, "{case}");
        assert_eq!(decision.report.is_none(), reasons.is_empty(), "{case}");
    }
}

#[test]
fn retained_pvc_loses_its_owner_reference_before_any_other_write() {
    let owner = json!({ "apiVersion": "v1", "kind": "StellarNode", "name": "a", "uid": "node" });
    let deleted = json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" } });
    let invalid = json!({ "spec": { "validatorConfig": { "peerPort": HTTP_PORT } } });

    for (case, changes) in [("active", json!({})), ("being deleted", deleted), ("invalid", invalid)] {
        let node = validator(&changes);
        let mut stored = running();
        patch_stored(
            &mut stored.claim,
            &json!({ "metadata": { "ownerReferences": [owner] } }),
        );

        let decision = decision_for(&node, &stored);

        assert_eq!(writes_of(&decision), ["PersistentVolumeClaim metadata"], "{case}");
        assert_eq!(reasons_of(&decision), [""; 0], "{case}");
        assert_eq!(decision.again, node.metadata.deletion_timestamp.is_none(), "{case}");

        patch_stored(&mut stored.claim, &json!({ "metadata": { "ownerReferences": null } }));
        assert!(decision_for(&node, &stored).writes.is_empty(), "{case}");
    }
}

#[test]
fn scaling_write_carries_uid_and_resource_version_of_stored_object() {
    let decision = decision_for(&suspended(), &running());

    let [write] = &decision.writes[..] else {
        panic!("{decision:?}");
    };
    assert_eq!((&*write.resource.kind, &*write.name), ("StatefulSet", "a"));
    let Change::Apply(object, labels::MANAGER_REPLICAS, Some(version)) = &write.change else {
        panic!("{write:?}");
    };
    // `as_stored` gives these two values to every object.
    assert_eq!(version, "5");
    assert_eq!(object["metadata"]["uid"], "object");
}

#[test]
fn unbound_pvc_degrades_only_a_node_that_waits_for_it_and_wants_another_class() {
    let spec = |class: &str, suspended: bool| json!({ "spec": { "suspended": suspended, "storage": { "size": "10Gi", "storageClass": class } } });
    let bound = json!({ "spec": { "volumeName": "volume" } });

    for (case, spec_changes, pvc_changes, is_stopped_by_recovery, is_degraded) in [
        ("another class", spec("fast", false), json!({}), false, true),
        ("the same class", spec("typo", false), json!({}), false, false),
        ("bound", spec("fast", false), bound, false, false),
        ("suspended", spec("fast", true), json!({}), false, false),
        ("stopped by a recovery", spec("fast", false), json!({}), true, false),
    ] {
        let mut stored = reconciled_objects(&validator(&spec("typo", false)));
        patch_stored(&mut stored.stateful_set, &json!({ "status": { "readyReplicas": 0 } }));
        patch_stored(&mut stored.claim, &pvc_changes);
        stored.is_stopped_by_recovery = is_stopped_by_recovery;

        let reasons = reasons_of(&decision_for(&validator(&spec_changes), &stored));

        assert_eq!(reasons.contains(&"Refused"), is_degraded, "{case}: {reasons:?}");
    }
}
