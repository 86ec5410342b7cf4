//! The rules for data: on a volume or in the pod, in SQLite or in an external database.

use super::stellar_node::{check_unit, parse_quantity};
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

/// Checks a create: Kubernetes would refuse the PVC, and no update may correct the class. A stored node may run on a PVC
/// that a person has made.
pub(crate) fn check_new(spec: &Json<'_>, verdict: &mut Verdict) {
    let class = spec["storage"]["storageClass"].as_str().unwrap_or_default();
    if !class.is_empty() && !is_subdomain(class) && !uses_empty_dir(spec) {
        verdict.error(FieldError::invalid(
            "spec.storage.storageClass",
            not_a_name(class, "StorageClass"),
        ));
    }
}

/// Checks an update: the operator never moves a database.
pub(crate) fn check_change(spec: &Json<'_>, old: &Json<'_>, verdict: &mut Verdict) {
    let before = &old["spec"];
    check_volume(spec, old, verdict);
    if spec["nodeType"] != "Validator" {
        return;
    }
    if uses_empty_dir(spec) != uses_empty_dir(before) {
        let keep = if uses_empty_dir(before) {
            "EmptyDir"
        } else {
            "PersistentVolume"
        };
        verdict.error(FieldError::forbidden(
            "spec.storage.mode",
            format!("where a validator keeps its data never changes: write {keep}, or create another StellarNode"),
        ));
    }
    let given = |spec: &Json<'_>| spec["validatorConfig"]["database"].is_object();
    if spec["validatorConfig"].is_object() && before["validatorConfig"].is_object() && given(spec) != given(before) {
        let keep = if given(before) { "keep it" } else { "leave it out" };
        verdict.error(FieldError::forbidden(
            "spec.validatorConfig.database",
            format!("a validator's database is not moved: {keep}, or create another StellarNode"),
        ));
    }
}

/// Whether the data is in the pod and lost with it, even with `storage` given.
pub(crate) fn uses_empty_dir(spec: &Json<'_>) -> bool {
    spec["storage"]["mode"] == "EmptyDir"
}

fn check_empty_dir(spec: &Json<'_>, verdict: &mut Verdict) {
    if spec["nodeType"] == "Validator" {
        verdict.warn(
            "spec.storage.mode: with EmptyDir a validator loses its ledger with every pod, catches up after each restart, \
             and does not vote meanwhile: write PersistentVolume if that matters",
        );
    }
    let storage = &spec["storage"];
    let mut without_effect = Vec::new();
    for field in ["storageClass", "annotations"] {
        if !storage[field].is_null() {
            without_effect.push(field);
        }
    }
    if !without_effect.is_empty() {
        verdict.warn(format!(
            "spec.storage: with mode EmptyDir there is no volume claim, so {} has no effect: remove it",
            without_effect.join(", ")
        ));
    }
}

fn check_database(database: &Json<'_>, verdict: &mut Verdict) {
    let reference = &database["secretKeyRef"];
    let field = |name: &str| format!("spec.validatorConfig.database.secretKeyRef.{name}");
    if let Some(name) = reference["name"].as_str().filter(|name| !is_subdomain(name)) {
        verdict.error(FieldError::invalid(field("name"), not_a_name(name, "Secret")));
    }
    if let Some(key) = reference["key"].as_str().filter(|key| !is_key(key)) {
        verdict.error(FieldError::invalid(field("key"), not_a_key(key)));
    }
}

fn check_size(storage: &Json<'_>, verdict: &mut Verdict) {
    let Some(size) = storage.get("size") else {
        return;
    };
    if parse_quantity(size).is_none_or(Quantity::is_zero) {
        verdict.error(FieldError::invalid(
            "spec.storage.size",
            format!("{size} is not a size of a volume: write for example 100Gi"),
        ));
    }
    check_unit(size, || "spec.storage.size".to_owned(), verdict);
}

/// Whether the status of a node has a condition with this reason. It is a claim, and only lets a spec through: no write
/// of the operator shrinks or replaces a volume.
fn has_reason(node: &Json<'_>, reasons: &[&str]) -> bool {
    let mut conditions = node["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|one| one["reason"].as_str().is_some_and(|reason| reasons.contains(&reason)))
}

fn check_volume(spec: &Json<'_>, old: &Json<'_>, verdict: &mut Verdict) {
    let before = &old["spec"];
    // Without `storage`, a validator has a volume of the default size and other nodes have none.
    let has_volume = spec["nodeType"] == "Validator" || before["storage"].is_object() && spec["storage"].is_object();
    if !has_volume {
        return;
    }
    let size = |spec: &Json<'_>| Quantity::parse(spec["storage"]["size"].as_str().unwrap_or("100Gi"));
    if let (Some(new), Some(was)) = (size(spec), size(before))
        && new < was
        && !has_reason(old, &["VolumeNotEnlarged"])
    {
        verdict.error(FieldError::forbidden(
            "spec.storage.size",
            format!(
                "a volume cannot shrink to {}: write {} or more",
                spec["storage"]["size"].as_str().unwrap_or("100Gi"),
                before["storage"]["size"].as_str().unwrap_or("100Gi")
            ),
        ));
    }
    let (class, was) = (&spec["storage"]["storageClass"], &before["storage"]["storageClass"]);
    let has_no_data = old["status"]["peers"]["publicKey"].is_null() && has_reason(old, &["Unschedulable"]);
    if class != was && has_no_data {
        verdict
            .warn("spec.storage.storageClass: a claim keeps its class; the condition Degraded says how to replace it");
    } else if class != was {
        let (field, keep) = ("spec.storage.storageClass", "the class of a volume never changes");
        verdict.error(match was.as_str() {
            Some(was) => FieldError::forbidden(field, format!("{keep}: write {was:?}")),
            None => FieldError::forbidden(field, format!("{keep}: leave it out, as before")),
        });
    }
}
