//! Computes the JSON patch with which the mutating webhook completes an object before it is stored.
//!
//! A validator needs a peer port and a peer list, and users should not have to configure either:
//!
//! - A validator's StellarNode gets defaults for `peerPort` and `knownPeersRef`.
//! - A validator's StatefulSet gets the `KNOWN_PEERS` variable and the peer port in its stellar-core container. If no
//!   StellarNode owns the StatefulSet, the port is also recorded in the *port annotation*, [`labels::PEER_PORT`].
//! - A user-managed StatefulSet needs a sidecar as well, so the `join` module handles it.
//!
//! The patch leaves every other field unchanged, byte for byte, and a second run produces an empty patch. The
//! controller passes the StatefulSets that it builds through [`apply`], so the same object is stored whether or not the
//! webhook is running.

use json_patch::jsonptr::PointerBuf;
use json_patch::{AddOperation, PatchOperation};
use serde_json::{Value, json};

pub use super::additions::Mutation;
use super::additions::{known_peers_env, known_peers_override_warning, peer_container_port, rolls_all_pods};
use super::annotations::ignored_setting_warnings;
use super::context::Context;
use super::join::{self, Sidecar};
use super::stateful_set::ValidatorSet;
use crate::crd::{ValidatorConfig, default_peer_port};
use crate::kubernetes::core_container::{Container, parse_port};
use crate::labels;
use crate::util::json::Json;

/// The bytes to reserve for the path of a patch operation. This is enough for every path in this module.
const PATH_CAPACITY: usize = 48;

/// Returns the patch and the warnings for an object. `old` is the stored object on an update, and `None` on a create.
pub fn mutate(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Mutation {
    match object["kind"].as_str() {
        Some(labels::KIND) => match old {
            Some(old) if old["spec"] == object["spec"] => warn_of_ignored_metadata(object, old),
            _ => add_stellar_node_defaults(object),
        },
        Some("StatefulSet") if join::applies_to(object, old) => {
            // This arm serves `stellar-operator check`, which only previews the patch and stores nothing. The webhook
            // calls `join::mutate` directly (see `decide.rs`), so that it can refuse the object on an error.
            join::mutate(object, old, &Sidecar::default()).unwrap_or_default()
        }
        Some("StatefulSet") => mutate_stateful_set(object, old, context),
        _ => Mutation::default(),
    }
}

/// Patches `object` in place, as the webhook would on a create, and returns the warnings.
///
/// An error means that the patch does not fit the object, which would be a bug. The object is then unchanged.
pub fn apply(object: &mut Value, context: &dyn Context) -> Result<Vec<String>, json_patch::PatchError> {
    let Mutation { patch, warnings } = mutate(&Json::from(&*object), None, context);
    json_patch::patch(object, &patch)?;
    Ok(warnings)
}

/// Warns about misspelt or misplaced annotations in an update that leaves a StellarNode's spec unchanged.
///
/// These warnings normally come from the validating webhook, but the API server skips that webhook for such updates.
fn warn_of_ignored_metadata(node: &Json<'_>, old: &Json<'_>) -> Mutation {
    Mutation {
        warnings: ignored_setting_warnings(node, Some(old)).collect(),
        ..Mutation::default()
    }
}

fn add_stellar_node_defaults(node: &Json<'_>) -> Mutation {
    let mut mutation = Mutation::default();
    let config = &node["spec"]["validatorConfig"];
    if node["spec"]["nodeType"] != "Validator" || !config.is_object() {
        return mutation;
    }

    if config["peerPort"].is_null() {
        mutation.set_field(["spec", "validatorConfig", "peerPort"], json!(default_peer_port()));
    }
    if config["knownPeersRef"].is_null() {
        mutation.set_field(
            ["spec", "validatorConfig", "knownPeersRef"],
            json!({ "name": labels::DEFAULT_PEERS_CONFIG_MAP, "key": labels::KNOWN_PEERS }),
        );
    }

    mutation
}

/// Completes the port annotation and the pod template of a StatefulSet that is not user-managed.
///
/// The annotation can be patched on any request, because it is outside the template. The template is patched only on a
/// create, or on an update that changes the template anyway.
fn mutate_stateful_set(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Mutation {
    let mut mutation = Mutation::default();

    // A `ValidatorSet` wraps a StatefulSet that has the labels of a validator. Other StatefulSets are left alone.
    let Some(mut set) = ValidatorSet::new(object) else {
        return mutation;
    };

    // If the StatefulSet declares no peer port, assume the port in its StellarNode's `validatorConfig`.
    let node_config = set.config(context);
    set = set.expecting(node_config.as_ref());
    let core_container = set.core();
    let owning_node = set.owner();

    // If a StellarNode owns the StatefulSet, the controller writes the port annotation from that node's spec.
    let peer_port = match owning_node {
        Some(_) => usable_peer_port(set, core_container),
        None => mutation.sync_port_annotation(object, old, set, core_container),
    };

    if let Some(old) = old {
        // Patching the template would restart the validator, which an update that only scales or annotates must not do.
        if old["spec"]["template"] == object["spec"]["template"] {
            return mutation;
        }

        // An edit of a StellarNode's template normally waits for a restart slot (see `edits`). It gets here if no operator
        // would apply it later, and then replaces the pod at once, unless the update strategy prevents that.
        if let Some(node) = owning_node
            && !is_operator_restart(object, old)
            && rolls_all_pods(object)
        {
            mutation.warnings.push(unsafe_restart_warning(node, set.namespace()));
        }
    }

    let Some(core) = core_container else {
        mutation.warnings.push(no_core_container_warning());
        return mutation;
    };

    let peer_list = node_config.as_ref().map_or(
        labels::DEFAULT_PEERS_CONFIG_MAP,
        ValidatorConfig::known_peers_config_map,
    );
    mutation.add_known_peers(core, peer_list);
    if let Some(port) = peer_port {
        mutation.add_peer_port(set, core, port);
    }

    mutation
}

/// Returns the StatefulSet's peer port, unless that port is invalid or has another use in the pod.
///
/// An unusable port is not copied to other fields, so that validation reports only the field that the user wrote.
fn usable_peer_port(set: ValidatorSet<'_>, core: Option<Container<'_>>) -> Option<u16> {
    let port = set.port(core)?;
    let is_used_by_other_container = core.is_some_and(|core| set.others_with(core, port).next().is_some());
    if port == labels::HTTP_PORT || is_used_by_other_container {
        return None;
    }

    Some(port)
}

/// Returns the new port if an update changes the container's peer port, but leaves the annotation at the old port.
///
/// This webhook may have added the annotation, in which case the user's manifest does not mention it and
/// `kubectl apply` keeps the old value. Validation would then refuse the update, because the two ports differ.
fn port_for_stale_annotation(set: ValidatorSet<'_>, old: &Json<'_>) -> Option<u16> {
    let old_set = ValidatorSet::new(old)?;
    let new_port = container_peer_port(set)?;
    let old_port = container_peer_port(old_set)?;
    if new_port == old_port || new_port == 0 || new_port == labels::HTTP_PORT {
        return None;
    }

    let old_annotation = old_set.port_annotation()?;
    let annotation_was_correct = parse_port(old_annotation) == Some(old_port);
    let annotation_is_unchanged = set.port_annotation() == Some(old_annotation);
    if !annotation_was_correct || !annotation_is_unchanged {
        return None;
    }

    Some(new_port)
}

/// Returns the peer port that the stellar-core container declares.
fn container_peer_port(set: ValidatorSet<'_>) -> Option<u16> {
    let port = set.core()?.peer_port()?;
    u16::try_from(port.number).ok()
}

/// Returns `true` if the update changes one of the template annotations that mark a restart by the operator.
///
/// The result only suppresses a warning, so this approximation is enough.
fn is_operator_restart(object: &Json<'_>, old: &Json<'_>) -> bool {
    let new_annotations = &object["spec"]["template"]["metadata"]["annotations"];
    let old_annotations = &old["spec"]["template"]["metadata"]["annotations"];

    // These change with the spec, a user's request, a reload of the peer list, a recovery and an edit that has waited.
    [
        labels::SPEC_HASH,
        labels::RESTART,
        labels::RESTARTS,
        labels::VOLUME,
        labels::APPLIED_EDIT,
    ]
    .into_iter()
    .any(|name| new_annotations[name] != old_annotations[name])
}

fn unsafe_restart_warning(node: &str, namespace: &str) -> String {
    format!(
        "this change restarts validator {node} at once, without waiting until the other validators can keep a quorum, \
         so the network may halt. To restart it safely instead, run: kubectl annotate stellarnode {node} --namespace \
         {namespace} --overwrite {annotation}=NEW-VALUE",
        annotation = labels::RESTART
    )
}

fn no_core_container_warning() -> String {
    format!(
        "no container of the pod is known as stellar-core, so {variable} was not added: rename the stellar-core \
         container to {container_name:?}, or name its peer port {port_name:?}",
        variable = labels::KNOWN_PEERS,
        container_name = labels::CORE_CONTAINER,
        port_name = labels::PEER_PORT_NAME,
    )
}

impl Mutation {
    /// Adds the `KNOWN_PEERS` variable to the container. If the user has set a different value, this only warns.
    fn add_known_peers(&mut self, core: Container<'_>, peer_list: &str) {
        let desired = known_peers_env(peer_list);
        match core.env(labels::KNOWN_PEERS) {
            None => self.append_to_list(core, "env", desired),
            Some(existing) if *existing == Json::from(&desired) => {}
            Some(_) => self.warnings.push(known_peers_override_warning(core, peer_list)),
        }
    }

    /// Declares the peer port in the stellar-core container, unless the port's number or name is already in use.
    fn add_peer_port(&mut self, set: ValidatorSet<'_>, core: Container<'_>, peer_port: u16) {
        let number = i64::from(peer_port);
        let is_number_taken = set
            .containers()
            .any(|container| container.ports().any(|port| port.number == number));

        // The API server refuses two ports with one name. Validation reports a wrong number in the existing port.
        let is_name_taken = core.ports().any(|port| port.name == labels::PEER_PORT_NAME);
        if !is_number_taken && !is_name_taken {
            self.append_to_list(core, "ports", peer_container_port(peer_port));
        }
    }

    /// Adds the port annotation if it is absent, or corrects it if it is stale. Returns the peer port to declare in the
    /// container, or `None` if the port is unusable.
    ///
    /// The annotation is added only if the port is usable and a stellar-core container (`core`) was found.
    fn sync_port_annotation(
        &mut self,
        object: &Json<'_>,
        old: Option<&Json<'_>>,
        set: ValidatorSet<'_>,
        core: Option<Container<'_>>,
    ) -> Option<u16> {
        let peer_port = usable_peer_port(set, core);
        if let Some(port) = peer_port
            && set.port_annotation().is_none()
            && core.is_some()
        {
            self.add_annotation(object, labels::PEER_PORT, &port.to_string());
        }

        if let Some(old) = old
            && let Some(new_port) = port_for_stale_annotation(set, old)
        {
            self.update_port_annotation(new_port);
            return Some(new_port);
        }
        peer_port
    }

    /// Overwrites the port annotation, and tells the user.
    fn update_port_annotation(&mut self, port: u16) {
        self.set_field(["metadata", "annotations", labels::PEER_PORT], json!(port.to_string()));
        self.warnings.push(format!(
            "metadata.annotations[{annotation}]: changed to {port} to match the container's peer port: update the \
             annotation in your manifest, or leave it out",
            annotation = labels::PEER_PORT
        ));
    }

    /// Adds an annotation if it is absent. Malformed annotations are left for the API server to refuse.
    fn add_annotation(&mut self, object: &Json<'_>, name: &str, value: &str) {
        let annotations = &object["metadata"]["annotations"];
        if annotations.is_null() {
            self.set_field(["metadata", "annotations"], json!({ name: value }));
        } else if annotations.is_object() && annotations[name].is_null() {
            self.set_field(["metadata", "annotations", name], json!(value));
        }
    }

    /// Appends `item` to a list in the container, such as `env`. The list is created if it is absent.
    fn append_to_list(&mut self, container: Container<'_>, list: &str, item: Value) {
        let index = container.index.to_string();
        let list_path = ["spec", "template", "spec", "containers", &index, list];

        match &container.value[list] {
            // In a JSON patch, the index `-` stands for the end of an array.
            Json::Array(_) => self.set_field(list_path.into_iter().chain(["-"]), item),
            Json::Null => self.set_field(list_path, Value::Array(vec![item])),
            // The field is not a list, so the API server will refuse the object.
            _ => {}
        }
    }

    /// Extends the patch with an RFC 6902 `add` operation, which creates a field or replaces its value.
    fn set_field<'a>(&mut self, segments: impl IntoIterator<Item = &'a str>, value: Value) {
        // Parsing an empty string gives an empty path that keeps the string's capacity, which avoids reallocations.
        let buffer = String::with_capacity(PATH_CAPACITY);
        let mut path = PointerBuf::parse(buffer).unwrap_or_default();
        for segment in segments {
            path.push_back(segment);
        }

        self.patch.0.push(PatchOperation::Add(AddOperation { path, value }));
    }
}
