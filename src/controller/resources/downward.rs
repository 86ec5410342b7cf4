//! Helpers for Kubernetes' downward API, which exposes a pod's own fields to its containers.
//!
//! Pods have no access to the API server. The operator passes them data, such as start permits, in annotations.

use serde_json::{Value, json};

/// Returns the field path that selects an annotation.
pub(super) fn annotation_path(name: &str) -> String {
    format!("metadata.annotations['{name}']")
}

/// Returns a volume item that exposes an annotation as a file. The kubelet updates the file while the pod runs.
pub(super) fn annotation_file(path: &str, name: &str) -> Value {
    field_file(path, &annotation_path(name))
}

/// Returns a volume item that exposes a field as a file.
pub(super) fn field_file(path: &str, field: &str) -> Value {
    json!({ "path": path, "fieldRef": { "fieldPath": field } })
}

/// Returns an environment variable that takes its value from a field.
pub(super) fn field_env(name: &str, field: &str) -> Value {
    json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": field } } })
}
