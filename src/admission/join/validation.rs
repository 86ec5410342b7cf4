//! Validates a user-managed StatefulSet: its join settings, its number of pods and its storage.
//!
//! Settings that cannot work are errors. A setup that may lose the ledger, or fail to start after a halt, gets a
//! warning. `object` is the StatefulSet in the request. `desired` describes the *additions* that its settings call for:
//! the sidecar, peer list and peer port that the webhook puts into the pod template.

use super::{copy_relevant_fields, hold, read_record, settings, strip_additions};
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::{AdmissionRecord, MAX_PODS};
use crate::labels;
use crate::util::json::Json;

/// Validates a user-managed StatefulSet, with or without the webhook's additions.
pub(crate) fn check(object: &Json<'_>) -> Verdict {
    let (desired, mut verdict) = match copy_relevant_fields(object) {
        Ok(set) => settings::desired_additions(&strip_additions(&set, read_record(object).as_ref())),
        Err(error) => (None, Verdict::from_error(error)),
    };

    settings::check_boolean_label(object, &mut verdict);
    hold::check_partition(object, &mut verdict);
    if let Err(error) = check_replicas(object) {
        verdict.error(error);
    }
    if let Some(desired) = &desired {
        warn_of_ordered_start(object, desired, &mut verdict);
        warn_of_missing_pvc(object, desired, &mut verdict);
    }

    verdict
}

fn warn_of_ordered_start(object: &Json<'_>, desired: &AdmissionRecord, verdict: &mut Verdict) {
    let mut containers = raw::items(&object["spec"]["template"]["spec"]["containers"]);
    if desired.is_ordered && containers.any(|container| container["readinessProbe"].is_object()) {
        verdict.warn(
            "spec.podManagementPolicy: with OrderedReady, a pod starts only after the lower-numbered pods are Ready. \
             If their readiness probe needs a quorum, a halted network cannot start: create the StatefulSet with \
             Parallel",
        );
    }
}

fn warn_of_missing_pvc(object: &Json<'_>, desired: &AdmissionRecord, verdict: &mut Verdict) {
    let is_ledger_on_pvc = desired.has_claim;
    if !is_ledger_on_pvc && !settings::is_true(object, labels::ACCEPT_DATA_LOSS) {
        let container = &desired.container;
        verdict.warn(format!(
            "spec.volumeClaimTemplates: container {container:?} has no PVC that is known to hold its ledger, so a new \
             pod may lose the ledger: create the StatefulSet with a PVC (core.persistence.enabled in SDF's chart), or \
             name the ledger's volume in the annotation {}",
            labels::LEDGER_VOLUME
        ));
    }
}

/// Refuses a replica count or start ordinal whose pods the operator's ValidatingAdmissionPolicy would refuse.
pub(super) fn check_replicas(object: &Json<'_>) -> Result<(), FieldError> {
    let replicas = object["spec"]["replicas"].as_i64().unwrap_or(1);
    if replicas > 1 && !settings::is_true(object, labels::DISTINCT_SEEDS) {
        let message = format!(
            "{replicas} pods would run with one seed, which harms consensus: set replicas to 1, or use a separate seed \
             for each pod and add the annotation {}: \"true\"",
            labels::DISTINCT_SEEDS
        );
        return Err(FieldError::invalid("spec.replicas", message));
    }

    if replicas > MAX_PODS.into() {
        let message =
            format!("{replicas} pods are too many: use at most {MAX_PODS}, and put the rest in another StatefulSet");
        return Err(FieldError::invalid("spec.replicas", message));
    }

    if let Some(start) = object["spec"]["ordinals"]["start"].as_i64().filter(|start| *start != 0) {
        let message = format!(
            "the operator needs the pods to be numbered from 0, but the ordinals start at {start}: remove the label \
             {}, or move the volume to pod 0 and set the start to 0",
            labels::JOIN
        );
        return Err(FieldError::invalid("spec.ordinals.start", message));
    }

    Ok(())
}
