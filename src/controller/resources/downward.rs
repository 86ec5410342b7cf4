//! The downward API, by which a container reads fields of its own pod.

use serde_json::{Value, json};

/// The path of an annotation.
pub(super) fn annotation(name: &str) -> String {
    format!("metadata.annotations['{name}']")
}

/// An item of a volume. The kubelet keeps it equal to the annotation while the pod runs.
pub(super) fn annotation_file(path: &str, name: &str) -> Value {
    file(path, &annotation(name))
}

/// An item of a volume with the value of a field.
pub(super) fn file(path: &str, field: &str) -> Value {
    json!({ "path": path, "fieldRef": { "fieldPath": field } })
}

/// An environment variable with the value of a field.
pub(super) fn variable(name: &str, field: &str) -> Value {
    json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": field } } })
}
