//! Test fixtures for user-managed StatefulSets.

use super::*;

pub(super) const POD: &str = "/spec/template/spec";
pub(super) const OWN: &str = "/metadata/annotations";
pub(super) const OF_PODS: &str = "/spec/template/metadata/annotations";
pub(super) const LABELS: &str = "/spec/template/metadata/labels";

/// Returns a user's StatefulSet with the shape of SDF's chart, before admission.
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
    let place = path
        .split('/')
        .skip(1)
        .fold(&mut set, |place, name| match name.parse::<usize>() {
            Ok(index) => &mut place[index],
            Err(_) => &mut place[name],
        });
    json_patch::merge(place, value);
    set
}

/// Moves the only PVC of the chart.
pub(crate) fn mounted_at(set: Value, path: &str) -> Value {
    merge_at(
        set,
        &format!("{POD}/containers/0/volumeMounts/1/mountPath"),
        &json!(path),
    )
}

/// Returns the StatefulSet as the mutating webhook would store it.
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

pub(crate) fn admit_create(set: &Value) -> Value {
    admit(set, None, "first").unwrap()
}

pub(super) fn admit_update(set: &Value, old: &Value) -> Value {
    admit(set, Some(old), "next").unwrap()
}

pub(super) fn without_join_label(set: Value) -> Value {
    let none = json!({ labels::JOIN: null });
    merge_at(merge_at(set, LABELS, &none), "/metadata/labels", &none)
}
