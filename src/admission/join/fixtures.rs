//! Test fixtures for user-managed StatefulSets.

use super::*;
use crate::admission::verdict::Verdict;

pub(super) const POD_SPEC: &str = "/spec/template/spec";
pub(super) const SET_ANNOTATIONS: &str = "/metadata/annotations";
pub(super) const POD_ANNOTATIONS: &str = "/spec/template/metadata/annotations";
pub(super) const POD_LABELS: &str = "/spec/template/metadata/labels";

/// Returns a user's StatefulSet with the shape of SDF's chart, before admission.
///
/// It has one replica, and the containers `core` (peer port 11625, HTTP port 11626) and `exporter` (port 9473). `core`
/// mounts the PVC `ledger` at `/var/lib/stellar`.
pub(crate) fn chart_stateful_set(name: &str) -> Value {
    let text = include_str!("../../../tests/data/own-statefulset.yaml").replace("NAME", name);
    merge_at(
        serde_saphyr::from_str(&text).unwrap(),
        "/metadata/namespace",
        &json!("stellar"),
    )
}

/// Applies `value` as a JSON merge patch at `path`.
pub(crate) fn merge_at(mut set: Value, path: &str, value: &Value) -> Value {
    let target = path
        .split('/')
        .skip(1)
        .fold(&mut set, |target, name| match name.parse::<usize>() {
            Ok(index) => &mut target[index],
            Err(_) => &mut target[name],
        });
    json_patch::merge(target, value);
    set
}

/// Returns the StatefulSet with its only PVC mounted at `path`.
pub(crate) fn mounted_at(set: Value, path: &str) -> Value {
    merge_at(
        set,
        &format!("{POD_SPEC}/containers/0/volumeMounts/1/mountPath"),
        &json!(path),
    )
}

/// Returns the StatefulSet as the mutating webhook would store it, if its sidecar has this `image`.
pub(crate) fn admit(set: &Value, old: Option<&Value>, image: &str) -> Result<Value, FieldError> {
    let sidecar = Sidecar {
        image: image.to_owned(),
        ..Sidecar::default()
    };
    let mutation = mutate(&set.into(), old.map(Json::from).as_ref(), &sidecar)?;
    Ok(patched(set.clone(), &mutation.patch))
}

fn patched(mut set: Value, patch: &[json_patch::PatchOperation]) -> Value {
    json_patch::patch(&mut set, patch).unwrap();
    set
}

/// Admits a creation with the sidecar image `first`.
pub(crate) fn admit_create(set: &Value) -> Value {
    admit(set, None, "first").unwrap()
}

/// Admits an update with the sidecar image `next`, as after an upgrade of the operator.
pub(super) fn admit_update(set: &Value, old: &Value) -> Value {
    admit(set, Some(old), "next").unwrap()
}

pub(super) fn without_join_label(set: Value) -> Value {
    let no_label = json!({ labels::JOIN: null });
    merge_at(merge_at(set, POD_LABELS, &no_label), "/metadata/labels", &no_label)
}

pub(super) fn try_admit_update(set: &Value, old: &Value) -> Result<Value, FieldError> {
    admit(set, Some(old), "")
}

pub(super) fn update_warnings(set: &Value, old: &Value) -> Vec<String> {
    let mutation = mutate(&set.into(), Some(&old.into()), &Sidecar::default());
    mutation.unwrap().warnings
}

/// Runs the validating rules for user-managed StatefulSets.
pub(super) fn check_set(set: &Value) -> Verdict {
    check(&set.into())
}

/// Returns the [`chart_stateful_set`] named `a`, which has the join label on its pod template.
pub(super) fn user_set() -> Value {
    chart_stateful_set("a")
}

/// Merges `annotations` into those of the StatefulSet itself. A null removes an annotation.
pub(super) fn annotate(set: Value, annotations: &Value) -> Value {
    merge_at(set, SET_ANNOTATIONS, annotations)
}

pub(super) fn with_changed_template(set: Value) -> Value {
    merge_at(set, POD_ANNOTATIONS, &json!({ "a": "b" }))
}

/// Returns the StatefulSet without its PVC, so that replacing its pod loses the ledger.
pub(super) fn without_pvc(set: Value) -> Value {
    merge_at(set, "/spec/volumeClaimTemplates", &json!([]))
}
