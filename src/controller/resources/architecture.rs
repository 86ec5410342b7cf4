//! Schedules Stellar's official images on amd64 machines where possible, because they exist for no other architecture.
//!
//! The node affinity is a preference and not a requirement, so that an arm64 laptop can run the images under emulation.

use serde_json::{Value, json};

use crate::crd::StellarNodeSpec;

/// The label that a kubelet sets to its machine's architecture.
const ARCH_LABEL: &str = "kubernetes.io/arch";

/// The prefixes of Stellar's repositories on Docker Hub.
const OFFICIAL_IMAGE_PREFIXES: [&str; 2] = ["stellar/", "docker.io/stellar/"];

/// Returns the spec's affinity, or else `default`, with a preference for amd64 added if the image needs it.
pub(super) fn affinity(spec: &StellarNodeSpec, default: Value) -> Value {
    let mut affinity = spec.pod.affinity.clone().unwrap_or(default);

    let uses_official_image = spec.image.as_deref().is_none_or(is_official_image);
    if !uses_official_image || spec.pod.affinity.as_ref().is_some_and(overrides_preference) {
        return affinity;
    }

    let field = "preferredDuringSchedulingIgnoredDuringExecution";
    let existing_terms = affinity
        .get("nodeAffinity")
        .and_then(|node_affinity| node_affinity[field].as_array());
    let mut terms = existing_terms.cloned().unwrap_or_default();
    terms.push(json!({
        "weight": 100,
        "preference": { "matchExpressions": [{ "key": ARCH_LABEL, "operator": "In", "values": ["amd64"] }] },
    }));

    json_patch::merge(&mut affinity, &json!({ "nodeAffinity": { field: terms } }));
    affinity
}

fn is_official_image(image: &str) -> bool {
    OFFICIAL_IMAGE_PREFIXES.iter().any(|prefix| image.starts_with(prefix))
}

/// Returns `true` if the user has asked for no affinity at all, or has already chosen an architecture.
fn overrides_preference(user_affinity: &Value) -> bool {
    *user_affinity == json!({}) || user_affinity.to_string().contains(ARCH_LABEL)
}
