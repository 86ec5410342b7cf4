//! Helpers for the tests of pod settings.

use serde_json::{Value, json};

use crate::admission::fixtures::{validate_create, with_spec};
use crate::admission::verdict::Verdict;

/// Validates the creation of `node` with `value` at `path` below `spec`.
pub(super) fn validate_with(node: &Value, path: &str, value: &Value) -> Verdict {
    validate_create(&with_spec(node.clone(), path, value.clone()))
}

/// Returns a value for `spec.sidecars`: one valid sidecar with `patch` merged into it.
pub(super) fn sidecar(patch: &Value) -> Value {
    let restricted = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let mut sidecar = json!({ "name": "exporter", "image": "exporter:1", "securityContext": restricted });
    json_patch::merge(&mut sidecar, patch);
    json!([sidecar])
}
