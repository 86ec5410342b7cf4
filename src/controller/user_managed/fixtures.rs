//! Helpers that the tests of user-managed nodes share.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::controller::observe::trim::Cached;

/// Parses an object and trims it, as the operator's caches do.
pub(super) fn cached<K: Cached + serde::de::DeserializeOwned>(object: Value) -> Arc<K> {
    let mut object: K = serde_json::from_value(object).unwrap();
    object.trim();
    Arc::new(object)
}

/// Returns the spec of a pod of this StatefulSet, with a volume for each PVC template.
pub(super) fn pod_spec(set: &Value, pod: &str) -> Value {
    let mut spec = set["spec"]["template"]["spec"].clone();
    for claim in set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten() {
        let name = claim["metadata"]["name"].as_str().unwrap();
        let volume = json!({ "name": name, "persistentVolumeClaim": { "claimName": format!("{name}-{pod}") } });
        spec["volumes"].as_array_mut().unwrap().push(volume);
    }
    spec
}
