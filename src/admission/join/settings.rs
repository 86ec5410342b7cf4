//! Reads and validates the labels and annotations with which a user configures a user-managed StatefulSet.
//!
//! The result is an [`AdmissionRecord`], which describes what the webhook should add to the pod template. Each setting
//! may be on the StatefulSet or on its pod template, because the values of SDF's Helm chart can reach only the
//! template.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::admission::additions::{known_peers_env, known_peers_override_warning};
use crate::admission::annotations::ignored_setting_warnings;
use crate::admission::stateful_set::{ValidatorSet, join_label};
use crate::admission::verdict::Verdict;
use crate::admission::{raw, rules};
use crate::kubernetes::core_container::Container;
use crate::kubernetes::core_container::{self, CorePort, find_metadata_value};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::AdmissionRecord;
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::kubernetes::names::{is_label_value, is_subdomain, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::Json;

/// The resources that a user may set for the sidecar, with the smallest amount that works.
const MIN_SIDECAR_RESOURCES: [(&str, &str); 3] = [("cpu", "10m"), ("memory", "32Mi"), ("ephemeral-storage", "32Mi")];
const MAX_QUANTITY_LENGTH: usize = 16;

/// Looks up an annotation on the StatefulSet or its pod template. Returns the field's path and the value.
pub(super) fn annotation<'a>(object: &'a Json<'a>, name: &str) -> Option<(String, &'a str)> {
    find_metadata_value(object, "annotations", name)
}

pub(super) fn is_true(object: &Json<'_>, name: &str) -> bool {
    annotation(object, name).is_some_and(|(_, value)| value == "true")
}

/// Returns the name of the volume that the user has declared to contain the ledger.
pub(super) fn ledger_volume<'a>(object: &'a Json<'a>) -> Option<&'a str> {
    annotation(object, labels::LEDGER_VOLUME).map(|(_, name)| name)
}

/// Returns what to add to `set`, a StatefulSet without earlier additions, and the errors and warnings in its settings.
///
/// There are no additions if the StatefulSet lacks the join label, or if there is an error.
pub(super) fn desired_additions(set: &Value) -> (Option<AdmissionRecord>, Verdict) {
    let mut verdict = Verdict::default();
    let additions = read_settings(&Json::from(set), &mut verdict);
    if !verdict.passes() {
        return (None, verdict);
    }
    (additions, verdict)
}

fn read_settings(object: &Json<'_>, verdict: &mut Verdict) -> Option<AdmissionRecord> {
    let set = ValidatorSet::new(object)?;
    let (field, peer_list) = join_label(object)?;
    if !is_subdomain(peer_list) || !is_label_value(peer_list) {
        let message = format!(
            "{peer_list:?} is not a valid name for a peer list: use a ConfigMap name, such as {}",
            labels::DEFAULT_PEERS_CONFIG_MAP
        );
        verdict.error(FieldError::invalid(field, message));
    }

    check_metadata(object, verdict);
    check_reserved_names(&object["spec"]["template"]["spec"], verdict);

    // The command port is stellar-core's HTTP port.
    let core = verdict.ok_or_report(core_container::find_in_stateful_set(object))?;
    let [peer_port, command_port] = core_container::ports(object, core).map(|port| verdict.ok_or_report(port));
    let peer = peer_port?;
    let command = command_port?;
    check_ports(set, core, &peer, &command, verdict);
    for warning in [peer.warning, command.warning].into_iter().flatten() {
        verdict.warn(warning);
    }

    let known_peers_variable = core.env(labels::KNOWN_PEERS);
    if known_peers_variable.is_some_and(|existing| *existing != Json::from(&known_peers_env(peer_list))) {
        verdict.warn(known_peers_override_warning(core, peer_list));
    }
    rules::port::warn_if_privileged(&peer.field, peer.number.into(), &peer.number.to_string(), verdict);

    let pull_secret = verdict.ok_or_report(missing_pull_secret(object));
    let resources = verdict.ok_or_report(sidecar_resources(object));
    let distinct_seeds = is_true(object, labels::DISTINCT_SEEDS);
    let declares_peer_port = core
        .ports()
        .any(|port| port.number == i64::from(peer.number) || port.name == labels::PEER_PORT_NAME);
    let is_ledger_on_pvc = MountedPvcs::from_stateful_set(object, core.name()).persists_ledger(ledger_volume(object));

    Some(AdmissionRecord {
        distinct_seeds,
        // The start order matters only with several pods, which require distinct seeds.
        is_ordered: distinct_seeds && object["spec"]["podManagementPolicy"] != "Parallel",
        pull_secret: pull_secret?,
        resources: resources?,
        list: peer_list.to_owned(),
        container: core.name().to_owned(),
        peer_port: peer.number,
        command_port: command.number,
        has_claim: is_ledger_on_pvc,
        added_variable: known_peers_variable.is_none(),
        added_port: !declares_peer_port,
    })
}

/// Returns the sidecar's image pull secret, unless the pod already lists that secret.
fn missing_pull_secret(object: &Json<'_>) -> Result<Option<String>, FieldError> {
    let Some((field, name)) = annotation(object, labels::SIDECAR_PULL_SECRET) else {
        return Ok(None);
    };
    if !is_subdomain(name) {
        return Err(FieldError::invalid(field, not_a_name(name, "Secret")));
    }

    let mut secrets = raw::items(&object["spec"]["template"]["spec"]["imagePullSecrets"]);
    if secrets.any(|secret| secret["name"] == name) {
        return Ok(None);
    }
    Ok(Some(name.to_owned()))
}

/// Parses the overrides of the sidecar's resources, which have the form `cpu=100m,memory=128Mi`.
fn sidecar_resources(object: &Json<'_>) -> Result<BTreeMap<String, String>, FieldError> {
    let Some((field, text)) = annotation(object, labels::SIDECAR_RESOURCES) else {
        return Ok(BTreeMap::new());
    };

    let resources: Option<BTreeMap<_, _>> = text.split(',').map(parse_resource).collect();
    resources.ok_or_else(|| {
        let minimum = MIN_SIDECAR_RESOURCES
            .map(|(name, amount)| format!("{name}={amount}"))
            .join(",");
        let message = format!(
            "{text:?} is invalid or too small for the operator's sidecar: use a value such as cpu=100m,memory=128Mi. \
             The minimum is {minimum}"
        );
        FieldError::invalid(field, message)
    })
}

/// Parses `name=amount`. Returns `None` for an unknown resource, or an amount that is invalid or too small.
fn parse_resource(text: &str) -> Option<(String, String)> {
    let (name, amount) = text.split_once('=')?;
    let name = name.trim();
    let amount = amount.trim();

    let (_, minimum) = MIN_SIDECAR_RESOURCES.iter().find(|(known, _)| *known == name)?;
    // An invalid amount parses to `None`, which is less than any minimum.
    let is_valid = amount.len() <= MAX_QUANTITY_LENGTH && Quantity::parse(amount) >= Quantity::parse(minimum);
    is_valid.then(|| (name.to_owned(), amount.to_owned()))
}

/// Catches a join label that is written as a boolean, although its value is the name of a peer list.
///
/// This check is separate from [`desired_additions`], where an error cancels all additions. That would disconnect an
/// existing StatefulSet whose peer list really has such a name.
pub(super) fn check_boolean_label(object: &Json<'_>, verdict: &mut Verdict) {
    let Some((field, peer_list)) = join_label(object) else {
        return;
    };

    let problem = format!("the value {peer_list:?} names a list of peers to join, and is not an on/off switch");
    match peer_list {
        "false" | "no" | "n" | "off" | "0" | "none" | "null" | "never" | "disable" | "disabled" => {
            verdict.error(FieldError::invalid(
                field,
                format!("{problem}: to join no peer list, remove the label"),
            ));
        }
        "true" | "yes" | "y" | "on" | "1" | "enable" | "enabled" => {
            verdict.warn(format!(
                "{field}: {problem}: the default peer list is {}",
                labels::DEFAULT_PEERS_CONFIG_MAP
            ));
        }
        _ => {}
    }
}

/// Checks the values of the annotations, and whether each annotation is in the right place.
fn check_metadata(object: &Json<'_>, verdict: &mut Verdict) {
    let template = &object["spec"]["template"];

    for name in labels::JOIN_ANNOTATIONS.into_iter().chain([labels::PEER_PORT]) {
        check_template_agrees(object, "annotations", name, verdict);
    }
    check_template_agrees(object, "labels", labels::JOIN, verdict);

    for (field, value) in [labels::PROTECT, labels::DISTINCT_SEEDS]
        .iter()
        .filter_map(|name| annotation(object, name))
    {
        if !["true", "false"].contains(&value) {
            verdict.error(FieldError::invalid(
                field,
                format!("unsupported value {value:?}: use \"true\" or \"false\""),
            ));
        }
    }

    for name in [labels::PAUSE_RESTARTS, labels::APPROVE_RESTART, labels::RESTART_ANYWAY] {
        if template["metadata"]["annotations"].get(name).is_some() {
            verdict.warn(format!(
                "spec.template.metadata.annotations[{name}]: changing an annotation of the pod template replaces the \
                 pod: set this annotation on the StatefulSet itself"
            ));
        }
    }

    // The stored object is not available here, so existing keys get a warning too.
    let old_object = None;
    for warning in ignored_setting_warnings(object, old_object) {
        verdict.warn(warning);
    }
    for warning in ignored_setting_warnings(template, old_object) {
        verdict.warn(format!("spec.template.{warning}"));
    }
}

/// Refuses a label or annotation that has different values on the StatefulSet and on its pod template.
fn check_template_agrees(object: &Json<'_>, map: &str, name: &str, verdict: &mut Verdict) {
    if let Some(on_set) = object["metadata"][map][name].as_str()
        && let Some(on_template) = object["spec"]["template"]["metadata"][map][name].as_str()
        && on_set != on_template
    {
        let message = format!("{on_set:?} differs from {on_template:?} on the pod template: remove one of the two");
        verdict.error(FieldError::invalid(format!("metadata.{map}[{name}]"), message));
    }
}

fn check_reserved_names(pod: &Json<'_>, verdict: &mut Verdict) {
    for (list, name) in [
        ("initContainers", labels::HEALTH_CONTAINER),
        ("containers", labels::HEALTH_CONTAINER),
        ("volumes", labels::JOIN_VOLUME),
    ] {
        if let Some(index) = raw::items(&pod[list]).position(|item| item["name"] == name) {
            let message = format!(
                "the operator needs the name {name:?} for its sidecar: rename your container or volume, or remove it"
            );
            verdict.error(FieldError::duplicate(
                format!("spec.template.spec.{list}[{index}].name"),
                message,
            ));
        }
    }
}

/// Refuses conflicts between stellar-core's two ports, the sidecar's port and the ports of the other containers.
fn check_ports(set: ValidatorSet<'_>, core: Container<'_>, peer: &CorePort, command: &CorePort, verdict: &mut Verdict) {
    const SIDECAR_PORT: &str = "the port of the operator's sidecar";

    if peer.number == command.number {
        verdict.error(port_in_use(&peer.field, peer.number, "stellar-core's HTTP port"));
    }

    for port in [peer, command] {
        if port.number == labels::HEALTH_PORT {
            verdict.error(port_in_use(&port.field, port.number, SIDECAR_PORT));
        } else if let Some(other) = set.others_with(core, port.number).next() {
            let usage = format!("the port of container {:?}", other.name());
            verdict.error(port_in_use(&port.field, port.number, &usage));
        }
    }

    let already_reported = [peer.number, command.number].contains(&labels::HEALTH_PORT);
    if !already_reported && let Some(container) = set.siblings(core).chain([core]).find(declares_sidecar_port) {
        let usage = format!("{SIDECAR_PORT}, and container {:?} declares it", container.name());
        verdict.error(port_in_use("spec.template.spec", labels::HEALTH_PORT, &usage));
    }
}

fn declares_sidecar_port(container: &Container<'_>) -> bool {
    container
        .ports()
        .any(|port| port.number == i64::from(labels::HEALTH_PORT))
}

fn port_in_use(field: &str, number: u16, usage: &str) -> FieldError {
    FieldError::invalid(field, format!("{number} is already {usage}: use another port"))
}
