//! What admission adds to the StatefulSet of a StellarNode and to a guest alike.

use json_patch::Patch;
use serde_json::{Value, json};

use super::stateful_set::Container;
use crate::labels;
use crate::util::json::Json;

/// The additions to an object, and the warnings for its author.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mutation {
    /// Operations on the object; empty if nothing is missing.
    pub patch: Patch,
    /// Warnings, one line each.
    pub warnings: Vec<String>,
}

/// Whether Kubernetes replaces the pods of a StatefulSet when its template changes.
pub(super) fn replaces_pods(set: &Json<'_>) -> bool {
    let strategy = &set["spec"]["updateStrategy"];
    let partition = strategy["rollingUpdate"]["partition"].as_i64().unwrap_or_default();
    set["spec"]["replicas"] != 0 && strategy["type"] != "OnDelete" && partition == 0
}

/// The variable with the list. It is optional: a pod must start before the first discovery.
pub(super) fn known_peers_env(config_map: &str) -> Value {
    json!({
        "name": labels::KNOWN_PEERS,
        "valueFrom": { "configMapKeyRef": { "name": config_map, "key": labels::KNOWN_PEERS, "optional": true } },
    })
}

/// The warning for a container with another such variable.
pub(super) fn known_peers_override_warning(core: Container<'_>, config_map: &str) -> String {
    format!(
        "container {:?} sets {} itself and was left alone: remove that env to have the peers that the operator finds, \
         from ConfigMap {config_map:?}",
        core.name(),
        labels::KNOWN_PEERS,
    )
}

pub(super) fn peer_container_port(port: u16) -> Value {
    json!({ "name": labels::PEER_PORT_NAME, "containerPort": port, "protocol": "TCP" })
}
