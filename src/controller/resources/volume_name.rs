//! Reads and writes the `stellar.org/volume` annotation in a validator's pod template.
//!
//! The annotation holds the *volume name*, a token that the operator chooses. On a private network, a starting pod
//! compares it with a marker file on its data volume. If they differ, the pod treats the volume as unverified and waits
//! for a start permit. The operator can therefore have a volume verified by choosing a new name.

use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::{Value, json};

use crate::labels;

/// Returns the volume name in a stored StatefulSet's pod template.
pub(crate) fn stored_volume_name(stored: &StatefulSet) -> Option<&str> {
    let annotations = stored.spec.as_ref()?.template.metadata.as_ref()?.annotations.as_ref()?;
    annotations.get(labels::VOLUME).map(String::as_str)
}

/// Returns `true` if the pods of a newly built StatefulSet have the `await-ledger` container, which checks the name.
pub(crate) fn checks_volume_name(built: &Value) -> bool {
    let Some(containers) = built["spec"]["template"]["spec"]["initContainers"].as_array() else {
        return false;
    };
    containers
        .iter()
        .any(|container| container["name"] == labels::AWAIT_CONTAINER)
}

/// Sets the volume name in a newly built StatefulSet, unless its pods would not check it.
pub(crate) fn set_volume_name(built: &mut Value, volume: &str) {
    if checks_volume_name(built) {
        built["spec"]["template"]["metadata"]["annotations"][labels::VOLUME] = json!(volume);
    }
}
