//! Steers pods with Stellar's own images, which exist for amd64 alone, to such machines.
//!
//! It is only a preference: an arm64 laptop runs these images by emulation.

use serde_json::{Value, json};

use crate::crd::StellarNodeSpec;

/// The label in which a kubelet names its architecture.
const ARCH: &str = "kubernetes.io/arch";
/// The repositories of Stellar's images on Docker Hub begin so.
const OFFICIAL: [&str; 2] = ["stellar/", "docker.io/stellar/"];

/// The affinity of the spec, or else the operator's `own`, with that preference.
pub(super) fn affinity(spec: &StellarNodeSpec, own: Value) -> Value {
    let mut affinity = spec.pod.affinity.clone().unwrap_or(own);
    let is_official = |image: &str| OFFICIAL.iter().any(|prefix| image.starts_with(prefix));
    let has_chosen = |given: &Value| *given == json!({}) || given.to_string().contains(ARCH);
    if !spec.image.as_deref().is_none_or(is_official) || spec.pod.affinity.as_ref().is_some_and(has_chosen) {
        return affinity;
    }
    let field = "preferredDuringSchedulingIgnoredDuringExecution";
    let given = affinity.get("nodeAffinity").and_then(|given| given[field].as_array());
    let mut terms = given.cloned().unwrap_or_default();
    terms.push(json!({
        "weight": 100,
        "preference": { "matchExpressions": [{ "key": ARCH, "operator": "In", "values": ["amd64"] }] },
    }));
    json_patch::merge(&mut affinity, &json!({ "nodeAffinity": { field: terms } }));
    affinity
}
