//! Adds defaults and injected fields to an object before it is stored.
//!
//! The patch lists explicit RFC 6902 operations, so every other field stays unchanged, byte for byte. A second run
//! gives an empty patch. The controller runs the StatefulSets that it builds through [`apply`], so the stored object is
//! the same with the webhook up or down.

use json_patch::jsonptr::PointerBuf;
use json_patch::{AddOperation, PatchOperation};
use serde_json::{Value, json};

pub use super::additions::Mutation;
use super::additions::{known_peers_env, known_peers_override_warning, peer_container_port, replaces_pods};
use super::annotations::ignored_setting_warnings;
use super::context::Context;
use super::join::{self, Sidecar};
use super::stateful_set::{Container, ValidatorSet, parse_port};
use crate::crd::default_peer_port;
use crate::labels;
use crate::util::json::Json;

/// Room for the path of any addition, in bytes.
const LONGEST_PATH: usize = 48;

/// The additions to an object. `old` is the stored object on an update, `None` on a create.
pub fn mutate(object: &Json<'_>, old: Option<&Json<'_>>, context: &dyn Context) -> Mutation {
    match object["kind"].as_str() {
        Some(labels::KIND) => match old.filter(|old| old["spec"] == object["spec"]) {
            Some(old) => annotated(object, old),
            None => stellar_node(object),
        },
        _ if join::applies_to(object, old) => join::mutate(object, old, &Sidecar::default()).unwrap_or_default(),
        Some("StatefulSet") => ValidatorSet::new(object)
            .map(|set| stateful_set(object, old, set, context))
            .unwrap_or_default(),
        _ => Mutation::default(),
    }
}

/// Applies the additions for a create to an object, and returns the warnings. Fails if the patch does not apply, which
/// the tests show to be impossible. The object is then unchanged.
pub fn apply(object: &mut Value, context: &dyn Context) -> Result<Vec<String>, json_patch::PatchError> {
    let Mutation { patch, warnings } = mutate(&Json::from(&*object), None, context);
    json_patch::patch(object, &patch)?;
    Ok(warnings)
}

/// Warns of new annotations that mean nothing. The rules are asked only where the spec changed.
fn annotated(node: &Json<'_>, old: &Json<'_>) -> Mutation {
    Mutation {
        warnings: ignored_setting_warnings(node, Some(old)).collect(),
        ..Mutation::default()
    }
}

fn stellar_node(node: &Json<'_>) -> Mutation {
    let mut mutation = Mutation::default();
    let config = &node["spec"]["validatorConfig"];
    if node["spec"]["nodeType"] != "Validator" || !config.is_object() {
        return mutation;
    }
    if config["peerPort"].is_null() {
        mutation.add(["spec", "validatorConfig", "peerPort"], json!(default_peer_port()));
    }
    if config["knownPeersRef"].is_null() {
        mutation.add(
            ["spec", "validatorConfig", "knownPeersRef"],
            json!({ "name": labels::DEFAULT_PEERS_CONFIG_MAP, "key": labels::KNOWN_PEERS }),
        );
    }
    mutation
}

fn stateful_set(object: &Json<'_>, old: Option<&Json<'_>>, set: ValidatorSet<'_>, context: &dyn Context) -> Mutation {
    let mut mutation = Mutation::default();
    let config = set.config(context);
    let set = set.expecting(config.as_ref());
    let core = set.core();
    // An invalid peer port is not copied elsewhere: validation refuses it at the author's own field.
    let port = set.port(core).filter(|port| {
        let taken = core.is_some_and(|core| set.others_with(core, *port).next().is_some());
        *port != labels::HTTP_PORT && !taken
    });
    if let (Some(port), None, None, Some(_)) = (port, set.port_annotation(), set.owner(), core) {
        mutation.annotate(object, labels::PEER_PORT, &port.to_string());
    }
    let moved = old.and_then(|old| moved_port(set, old));
    if let Some(port) = moved {
        mutation.follow_port(port);
    }
    let port = moved.or(port);
    // Scaling or annotating an older StatefulSet must not restart its validator.
    let template_changed = old.is_none_or(|old| old["spec"]["template"] != object["spec"]["template"]);
    if !template_changed {
        return mutation;
    }
    let replaces_pod = old.is_some_and(|old| is_by_hand(object, old) && replaces_pods(object));
    if let Some(owner) = set.owner().filter(|_| replaces_pod) {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
        mutation.warnings.push(format!(
            "this change restarts validator {owner} at once, without waiting for a restart slot. To restart it safely \
             instead, run: kubectl annotate stellarnode {owner} --namespace {namespace} --overwrite {}=NEW-VALUE",
            labels::RESTART
        ));
    }
    let Some(core) = core else {
        mutation.warnings.push(format!(
            "no container of the pod is known as stellar-core, so {} was not added: name the container {:?}, or its \
             port {:?}",
            labels::KNOWN_PEERS,
            labels::CORE_CONTAINER,
            labels::PEER_PORT_NAME,
        ));
        return mutation;
    };
    let config_map = config.as_ref().map_or(labels::DEFAULT_PEERS_CONFIG_MAP, |config| {
        config.known_peers_config_map()
    });
    mutation.add_known_peers(core, config_map);
    if let Some(port) = port {
        mutation.add_peer_port(set, core, port);
    }
    mutation
}

/// Whether somebody changed the template that the operator built: each restart by the operator changes one of these
/// annotations, unless it puts such a change right.
fn is_by_hand(object: &Json<'_>, old: &Json<'_>) -> bool {
    let [now, before] = [object, old].map(|set| &set["spec"]["template"]["metadata"]["annotations"]);
    let all = [labels::SPEC_HASH, labels::RESTART, labels::RESTARTS];
    all.into_iter().all(|name| now[name] == before[name])
}

/// The new peer port of a StatefulSet whose author changed the container port but not the annotation, which had the
/// same value. The annotation may come from this webhook, and an update keeps it.
fn moved_port(set: ValidatorSet<'_>, old: &Json<'_>) -> Option<u16> {
    let declared = |set: ValidatorSet<'_>| u16::try_from(set.core()?.peer_port()?.number).ok();
    let old = ValidatorSet::new(old)?;
    let (now, before) = (declared(set)?, declared(old)?);
    let annotated = parse_port(old.port_annotation()?)?;
    let same = set.port_annotation() == old.port_annotation() && annotated == before;
    let usable = now != 0 && now != labels::HTTP_PORT;
    (set.owner().is_none() && same && now != before && usable).then_some(now)
}

impl Mutation {
    fn follow_port(&mut self, port: u16) {
        let port = port.to_string();
        // `add` replaces an existing value.
        self.add(["metadata", "annotations", labels::PEER_PORT], json!(port));
        self.warnings.push(format!(
            "metadata.annotations[{}]: changed to {port} to match the container's peer port: update the annotation in \
             your manifest, or leave it out",
            labels::PEER_PORT
        ));
    }

    fn add<const N: usize>(&mut self, tokens: [&str; N], value: Value) {
        // `from_tokens` would grow its text several times.
        let mut path = PointerBuf::parse(String::with_capacity(LONGEST_PATH)).unwrap_or_default();
        tokens.into_iter().for_each(|token| path.push_back(token));
        self.patch.0.push(PatchOperation::Add(AddOperation { path, value }));
    }

    /// Adds an annotation. The API server refuses an existing one that is not a text.
    fn annotate(&mut self, object: &Json<'_>, name: &str, value: &str) {
        let annotations = &object["metadata"]["annotations"];
        if annotations.is_null() {
            self.add(["metadata", "annotations"], json!({ name: value }));
        } else if annotations.is_object() && annotations[name].is_null() {
            self.add(["metadata", "annotations", name], json!(value));
        }
    }

    /// Appends to a list of a container, or creates the list. The API server refuses a value that is not a list.
    fn append(&mut self, container: Container<'_>, list: &str, value: Value) {
        let index = container.index.to_string();
        let path = ["spec", "template", "spec", "containers", &index, list];
        match &container.value[list] {
            Json::Array(_) => {
                let [a, b, c, d, e, f] = path;
                self.add([a, b, c, d, e, f, "-"], value);
            }
            // Not `json!`, which would copy the value.
            Json::Null => self.add(path, Value::Array(vec![value])),
            _ => {}
        }
    }

    fn add_known_peers(&mut self, core: Container<'_>, config_map: &str) {
        let wanted = known_peers_env(config_map);
        match core.env(labels::KNOWN_PEERS) {
            None => self.append(core, "env", wanted),
            Some(found) if *found == Json::from(&wanted) => {}
            Some(_) => self.warnings.push(known_peers_override_warning(core, config_map)),
        }
    }

    fn add_peer_port(&mut self, set: ValidatorSet<'_>, core: Container<'_>, port: u16) {
        let number = i64::from(port);
        let declared = set
            .containers()
            .any(|one| one.ports().any(|each| each.number == number));
        // The API server would refuse a second port with this name. Validation reports the different number.
        let name_taken = core.ports().any(|each| each.name == labels::PEER_PORT_NAME);
        if !declared && !name_taken {
            self.append(core, "ports", peer_container_port(port));
        }
    }
}
