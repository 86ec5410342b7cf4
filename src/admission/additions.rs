//! Building blocks for patching a validator's StatefulSet.
//!
//! Every validator needs the peer list and a declared peer port. `mutate` adds them to the StatefulSet of a
//! StellarNode, and `join` adds them to a user-managed StatefulSet.

use json_patch::Patch;
use serde_json::{Value, json};

use crate::kubernetes::core_container::Container;
use crate::labels;
use crate::util::json::Json;

/// The result of the mutating webhook: a patch for the object, and warnings for its author.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Mutation {
    /// The JSON patch to apply. It is empty if the object is already complete.
    pub patch: Patch,
    /// Warnings, one line each.
    pub warnings: Vec<String>,
}

/// Returns `true` if Kubernetes itself replaces all of the StatefulSet's pods when the template changes.
pub(super) fn rolls_all_pods(set: &Json<'_>) -> bool {
    let strategy = &set["spec"]["updateStrategy"];
    let partition = strategy["rollingUpdate"]["partition"].as_i64().unwrap_or_default();
    set["spec"]["replicas"] != 0 && strategy["type"] != "OnDelete" && partition == 0
}

/// Returns the `KNOWN_PEERS` environment variable, which reads the peer list from `config_map`.
///
/// The reference is optional, because a pod must be able to start before the first peer list is written.
pub(super) fn known_peers_env(config_map: &str) -> Value {
    json!({
        "name": labels::KNOWN_PEERS,
        "valueFrom": { "configMapKeyRef": { "name": config_map, "key": labels::KNOWN_PEERS, "optional": true } },
    })
}

/// Returns the warning for a container that already sets `KNOWN_PEERS` to something else.
pub(super) fn known_peers_override_warning(core: Container<'_>, config_map: &str) -> String {
    format!(
        "container {:?} sets {} itself and was left alone: remove that variable to use the discovered peers in \
         ConfigMap {config_map:?}",
        core.name(),
        labels::KNOWN_PEERS,
    )
}

pub(super) fn peer_container_port(port: u16) -> Value {
    json!({ "name": labels::PEER_PORT_NAME, "containerPort": port, "protocol": "TCP" })
}
