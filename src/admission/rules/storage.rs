//! Validates where a node keeps its data: on a PVC or in an `emptyDir`, and in SQLite or an external database.
//!
//! The operator never moves data, so most of these settings cannot change after the node is created.

use super::quantity::{check_unit, parse_quantity};
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_key, is_subdomain, not_a_key, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::util::json::Json;

pub(crate) fn check(spec: &Json<'_>, verdict: &mut Verdict) {
    check_size(&spec["storage"], verdict);
    if uses_empty_dir(spec) {
        check_empty_dir(spec, verdict);
    }
    check_database(&spec["validatorConfig"]["database"], verdict);
}

/// Refuses an invalid StorageClass name, because Kubernetes would refuse the PVC and the class is hard to change.
///
/// Updates are exempt. An existing node may work despite the invalid name, if the user created its PVC.
pub(crate) fn check_new(spec: &Json<'_>, verdict: &mut Verdict) {
    let class = spec["storage"]["storageClass"].as_str().unwrap_or_default();
    if !class.is_empty() && !is_subdomain(class) && !uses_empty_dir(spec) {
        verdict.error(FieldError::invalid(
            "spec.storage.storageClass",
            not_a_name(class, "StorageClass"),
        ));
    }
}

/// Refuses an update that would require moving or shrinking the node's data.
pub(crate) fn check_change(spec: &Json<'_>, old_node: &Json<'_>, verdict: &mut Verdict) {
    let old_spec = &old_node["spec"];
    check_volume_change(spec, old_node, verdict);
    if spec["nodeType"] != "Validator" {
        return;
    }

    if uses_empty_dir(spec) != uses_empty_dir(old_spec) {
        let advice = if uses_empty_dir(old_spec) {
            "EmptyDir"
        } else {
            "PersistentVolume"
        };
        verdict.error(FieldError::forbidden(
            "spec.storage.mode",
            format!(
                "a validator's storage mode never changes after creation: keep {advice}, or create another StellarNode"
            ),
        ));
    }

    let both_have_config = spec["validatorConfig"].is_object() && old_spec["validatorConfig"].is_object();
    if both_have_config && has_external_database(spec) != has_external_database(old_spec) {
        let advice = if has_external_database(old_spec) {
            "keep this field"
        } else {
            "leave this field out"
        };
        verdict.error(FieldError::forbidden(
            "spec.validatorConfig.database",
            format!("the operator cannot move a validator's database: {advice}, or create another StellarNode"),
        ));
    }
}

fn has_external_database(spec: &Json<'_>) -> bool {
    spec["validatorConfig"]["database"].is_object()
}

/// Returns `true` if the node keeps its data in an `emptyDir`, which is lost with the pod.
pub(crate) fn uses_empty_dir(spec: &Json<'_>) -> bool {
    spec["storage"]["mode"] == "EmptyDir"
}

fn check_empty_dir(spec: &Json<'_>, verdict: &mut Verdict) {
    if spec["nodeType"] == "Validator" {
        verdict.warn(
            "spec.storage.mode: with EmptyDir a validator loses its ledger with every pod, catches up after each \
             restart, and does not vote meanwhile: use PersistentVolume to keep the ledger",
        );
    }

    let storage = &spec["storage"];
    let mut ignored_fields = Vec::new();
    for field in ["storageClass", "annotations"] {
        if !storage[field].is_null() {
            ignored_fields.push(field);
        }
    }
    if !ignored_fields.is_empty() {
        verdict.warn(format!(
            "spec.storage: with mode EmptyDir there is no PVC, so {} has no effect: remove it",
            ignored_fields.join(", ")
        ));
    }
}

fn check_database(database: &Json<'_>, verdict: &mut Verdict) {
    let reference = &database["secretKeyRef"];
    let field = "spec.validatorConfig.database.secretKeyRef";
    if let Some(name) = reference["name"].as_str()
        && !is_subdomain(name)
    {
        verdict.error(FieldError::invalid(format!("{field}.name"), not_a_name(name, "Secret")));
    }
    if let Some(key) = reference["key"].as_str()
        && !is_key(key)
    {
        verdict.error(FieldError::invalid(format!("{field}.key"), not_a_key(key)));
    }
}

fn check_size(storage: &Json<'_>, verdict: &mut Verdict) {
    let Some(size) = storage.get("size") else {
        return;
    };

    if parse_quantity(size).is_none_or(Quantity::is_zero) {
        verdict.error(FieldError::invalid(
            "spec.storage.size",
            format!("{size} is not a valid volume size: use a positive quantity, for example 100Gi"),
        ));
    }
    check_unit(size, || "spec.storage.size".to_owned(), verdict);
}

/// Returns `true` if the node's status has a condition with this reason.
///
/// A tenant could forge the status to get an update admitted. That is harmless, because the operator never shrinks or
/// replaces a volume.
fn has_condition_reason(node: &Json<'_>, reason: &str) -> bool {
    raw::items(&node["status"]["conditions"]).any(|condition| condition["reason"] == reason)
}

fn check_volume_change(spec: &Json<'_>, old_node: &Json<'_>, verdict: &mut Verdict) {
    // A validator always has a volume, even without `storage`. Other nodes have a volume to compare only if both the
    // old and the new spec have `storage`.
    let keeps_storage = old_node["spec"]["storage"].is_object() && spec["storage"].is_object();
    if spec["nodeType"] == "Validator" || keeps_storage {
        check_size_change(spec, old_node, verdict);
        check_class_change(spec, old_node, verdict);
    }
}

/// Refuses a smaller size, unless an expansion has failed, in which case the user has to restore the previous size.
fn check_size_change(spec: &Json<'_>, old_node: &Json<'_>, verdict: &mut Verdict) {
    const DEFAULT_SIZE: &str = "100Gi";

    let new_size = spec["storage"]["size"].as_str().unwrap_or(DEFAULT_SIZE);
    let old_size = old_node["spec"]["storage"]["size"].as_str().unwrap_or(DEFAULT_SIZE);
    if let (Some(new_quantity), Some(old_quantity)) = (Quantity::parse(new_size), Quantity::parse(old_size))
        && new_quantity < old_quantity
        && !has_condition_reason(old_node, "VolumeNotEnlarged")
    {
        let message = format!("a volume cannot shrink to {new_size}: use {old_size} or more");
        verdict.error(FieldError::forbidden("spec.storage.size", message));
    }
}

/// Refuses a change of StorageClass, unless the volume has no data yet.
///
/// That is assumed if the pod is unschedulable and has never run far enough to report its public key.
fn check_class_change(spec: &Json<'_>, old_node: &Json<'_>, verdict: &mut Verdict) {
    let old_class = &old_node["spec"]["storage"]["storageClass"];
    if spec["storage"]["storageClass"] == *old_class {
        return;
    }

    let has_no_data =
        old_node["status"]["peers"]["publicKey"].is_null() && has_condition_reason(old_node, "Unschedulable");
    if has_no_data {
        verdict.warn(
            "spec.storage.storageClass: the existing PVC keeps its StorageClass; see this StellarNode's Degraded \
             condition for how to replace the PVC",
        );
        return;
    }

    let advice = match old_class.as_str() {
        Some(old_class) => format!("keep {old_class:?}"),
        None => "leave it out, as before".to_owned(),
    };
    let message = format!("the StorageClass of a volume never changes: {advice}");
    verdict.error(FieldError::forbidden("spec.storage.storageClass", message));
}
