//! Maintains the annotations that the operator keeps on a user-managed StatefulSet and its pod template.
//!
//! The user's manifest lacks these annotations, so the webhook carries them over on an update, and removes them when
//! the StatefulSet leaves its peer list. `object` and `stored` are the requested and the stored StatefulSet, and `set`
//! is the copy of `object` that the webhook edits.

use serde_json::Value;

use super::template::set_metadata;
use crate::kubernetes::join::{ordinal_of_record, restart_digest};
use crate::labels;
use crate::util::json::Json;

/// The annotations in which the operator records restarts on the StatefulSet itself.
const RESTART_STATE_ANNOTATIONS: [&str; 3] = [labels::LAST_RESTART, labels::SLOT_GIVEN_BACK, labels::RESTART_SEEN];

/// The annotations with which the operator triggers restarts on the pod template.
pub(super) const TEMPLATE_RESTART_ANNOTATIONS: [&str; 2] = [labels::RESTART, labels::RESTARTS];

/// Records in the template that the new pod also satisfies the user's pending restart request.
///
/// The user sets `RESTART` on the StatefulSet. The same annotation on the template holds a digest of the last request
/// that was carried out.
pub(super) fn mark_restart_request_satisfied(set: &mut Value, object: &Json<'_>) {
    if let Some(request) = object["metadata"]["annotations"][labels::RESTART].as_str() {
        let template = &mut set["spec"]["template"];
        set_metadata(template, "annotations", labels::RESTART, Some(&restart_digest(request)));
    }
}

/// Removes the operator's state and the user's restart request from a StatefulSet that leaves its peer list.
pub(super) fn remove_state_annotations(set: &mut Value) {
    for name in state_annotation_names(set)
        .iter()
        .map(String::as_str)
        .chain([labels::RESTART])
    {
        set_metadata(set, "annotations", name, None);
    }
}

/// Copies the operator's annotations from the stored object, because `kubectl replace` sends none of them.
pub(super) fn restore_operator_annotations(set: &mut Value, stored: &Value) {
    for name in state_annotation_names(stored) {
        restore_annotation(set, stored, &name);
    }
    for name in TEMPLATE_RESTART_ANNOTATIONS {
        restore_annotation(&mut set["spec"]["template"], &stored["spec"]["template"], name);
    }
}

fn restore_annotation(target: &mut Value, stored: &Value, name: &str) {
    if target["metadata"]["annotations"][name].is_null()
        && let Some(value) = stored["metadata"]["annotations"][name].as_str()
    {
        set_metadata(target, "annotations", name, Some(value));
    }
}

/// Returns the names of the annotations in which the operator keeps state about this StatefulSet and its pods.
fn state_annotation_names(set: &Value) -> Vec<String> {
    let Some(annotations) = set["metadata"]["annotations"].as_object() else {
        return Vec::new();
    };

    annotations
        .keys()
        .filter(|name| RESTART_STATE_ANNOTATIONS.contains(&name.as_str()) || ordinal_of_record(name).is_some())
        .cloned()
        .collect()
}
