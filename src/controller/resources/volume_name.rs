//! The name that a pod template gives the volume of a private network's validator. A new name makes the pod doubt it.

use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::{Value, json};

use crate::labels;

/// The name of the volume in a stored template.
pub(crate) fn stored_volume_name(stored: &StatefulSet) -> Option<&str> {
    let annotations = stored.spec.as_ref()?.template.metadata.as_ref()?.annotations.as_ref()?;
    annotations.get(labels::VOLUME).map(String::as_str)
}

/// Whether the pods of a built StatefulSet have `await-ledger`.
pub(crate) fn awaits_ledger(built: &Value) -> bool {
    let containers = built["spec"]["template"]["spec"]["initContainers"].as_array();
    containers.is_some_and(|all| all.iter().any(|one| one["name"] == labels::AWAIT_CONTAINER))
}

/// Names the volume in a built StatefulSet, if its pods look at that.
pub(crate) fn set_volume_name(built: &mut Value, volume: &str) {
    if awaits_ledger(built) {
        built["spec"]["template"]["metadata"]["annotations"][labels::VOLUME] = json!(volume);
    }
}
