//! What the labels and annotations of a guest ask for, and whether that can work.
//!
//! Each may stand on the StatefulSet or on its pod template: the values of SDF's chart reach only the latter.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::admission::additions::{known_peers_env, known_peers_override_warning};
use crate::admission::annotations::ignored_setting_warnings;
use crate::admission::rules;
use crate::admission::stateful_set::{Container, ValidatorSet, items, join_label};
use crate::admission::verdict::Verdict;
use crate::kubernetes::core_container::{self, CorePort, find_metadata_value};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::join::AdmissionRecord;
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::kubernetes::names::{is_label_value, is_subdomain, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::Json;

pub(super) fn annotation<'a>(object: &'a Json<'a>, name: &str) -> Option<(String, &'a str)> {
    find_metadata_value(object, "annotations", name)
}

pub(super) fn is_true(object: &Json<'_>, name: &str) -> bool {
    annotation(object, name).is_some_and(|(_, value)| value == "true")
}

pub(super) fn ledger_volume<'a>(object: &'a Json<'a>) -> Option<&'a str> {
    annotation(object, labels::LEDGER_VOLUME).map(|(_, name)| name)
}

/// What to add to a StatefulSet as its user wrote it; `None` if it is no guest, or cannot work.
pub(super) fn desired_additions(set: &Value) -> (Option<AdmissionRecord>, Verdict) {
    let mut verdict = Verdict::default();
    let added = read(&Json::from(set), &mut verdict);
    (added.filter(|_| verdict.passes()), verdict)
}

fn read(object: &Json<'_>, verdict: &mut Verdict) -> Option<AdmissionRecord> {
    let (set, (field, list)) = (ValidatorSet::new(object)?, join_label(object)?);
    if !is_subdomain(list) || !is_label_value(list) {
        let message = format!(
            "{list:?} cannot name a list of peers: write a ConfigMap's name, such as {}",
            labels::DEFAULT_PEERS_CONFIG_MAP
        );
        verdict.error(FieldError::invalid(field, message));
    }
    check_places(object, verdict);
    check_names(&object["spec"]["template"]["spec"], verdict);
    let core = core_container::find_in_stateful_set(object)
        .map_err(|error| verdict.error(error))
        .ok()?;
    let [peer, command] =
        core_container::ports(object, core).map(|port| port.map_err(|error| verdict.error(error)).ok());
    let (peer, command) = peer.zip(command)?;
    check_ports(set, core, [&peer, &command], verdict);
    for doubt in [peer.warning, command.warning].into_iter().flatten() {
        verdict.warn(doubt);
    }
    let variable = core.env(labels::KNOWN_PEERS);
    if variable.is_some_and(|own| *own != Json::from(&known_peers_env(list))) {
        verdict.warn(known_peers_override_warning(core, list));
    }
    rules::port::warn_if_privileged(&peer.field, peer.number.into(), &peer.number.to_string(), verdict);
    let pull_secret = pull_secret(object).map_err(|error| verdict.error(error));
    let resources = resources(object).map_err(|error| verdict.error(error));
    let distinct_seeds = is_true(object, labels::DISTINCT_SEEDS);
    Some(AdmissionRecord {
        distinct_seeds,
        is_ordered: distinct_seeds && object["spec"]["podManagementPolicy"] != "Parallel",
        pull_secret: pull_secret.ok()?,
        resources: resources.ok()?,
        list: list.to_owned(),
        container: core.name().to_owned(),
        peer_port: peer.number,
        command_port: command.number,
        has_claim: MountedPvcs::from_stateful_set(object, core.name()).persists_ledger(ledger_volume(object)),
        added_variable: variable.is_none(),
        added_port: !core
            .ports()
            .any(|port| port.number == i64::from(peer.number) || port.name == labels::PEER_PORT_NAME),
    })
}

/// The pull secret that the pod lacks for its sidecar.
fn pull_secret(object: &Json<'_>) -> Result<Option<String>, FieldError> {
    let Some((field, name)) = annotation(object, labels::SIDECAR_PULL_SECRET) else {
        return Ok(None);
    };
    if !is_subdomain(name) {
        return Err(FieldError::invalid(field, not_a_name(name, "Secret")));
    }
    let mut own = items(&object["spec"]["template"]["spec"]["imagePullSecrets"]);
    Ok(own.all(|one| one["name"] != name).then(|| name.to_owned()))
}

/// The amounts that replace those of the sidecar, in the form of `kubectl set resources`.
fn resources(object: &Json<'_>) -> Result<BTreeMap<String, String>, FieldError> {
    /// What the sidecar needs at least.
    const LEAST: [(&str, &str); 3] = [("cpu", "10m"), ("memory", "32Mi"), ("ephemeral-storage", "32Mi")];
    const LONGEST_AMOUNT: usize = 16;
    let Some((field, text)) = annotation(object, labels::SIDECAR_RESOURCES) else {
        return Ok(BTreeMap::new());
    };
    let amounts = text.split(',').map(|part| {
        let (name, amount) = part
            .split_once('=')
            .map(|(name, amount)| (name.trim(), amount.trim()))?;
        let (_, least) = LEAST.iter().find(|(known, _)| *known == name)?;
        let is_enough = amount.len() <= LONGEST_AMOUNT && Quantity::parse(amount) >= Quantity::parse(least);
        is_enough.then(|| (name.to_owned(), amount.to_owned()))
    });
    amounts.collect::<Option<_>>().ok_or_else(|| {
        let least = LEAST.map(|(name, amount)| format!("{name}={amount}")).join(",");
        let message = format!(
            "the sidecar cannot run with {text:?}: write, for example, cpu=100m,memory=128Mi. The least is {least}"
        );
        FieldError::invalid(field, message)
    })
}

/// The label names a list, but people also write it as a switch. A stored StatefulSet keeps such a list, so [`desired_additions`] takes it.
pub(super) fn check_boolean_label(object: &Json<'_>, verdict: &mut Verdict) {
    let Some((field, list)) = join_label(object) else {
        return;
    };
    let names = format!("{list:?} names a list of peers, and is no switch");
    match list {
        "false" | "no" | "n" | "off" | "0" | "none" | "null" | "never" | "disable" | "disabled" => {
            verdict.error(FieldError::invalid(
                field,
                format!("{names}: to stay out, remove the label"),
            ));
        }
        "true" | "yes" | "y" | "on" | "1" | "enable" | "enabled" => {
            verdict.warn(format!(
                "{field}: {names}: the usual list is {}",
                labels::DEFAULT_PEERS_CONFIG_MAP
            ));
        }
        _ => {}
    }
}

/// The StatefulSet and its pod template must agree.
fn check_places(object: &Json<'_>, verdict: &mut Verdict) {
    let template = &object["spec"]["template"];
    let annotations = labels::JOIN_ANNOTATIONS.into_iter().chain([labels::PEER_PORT]);
    for (kind, name) in annotations
        .map(|name| ("annotations", name))
        .chain([("labels", labels::JOIN)])
    {
        if let [Some(own), Some(of_pods)] = [object, template].map(|place| place["metadata"][kind][name].as_str())
            && own != of_pods
        {
            let message = format!("{own:?} is not the {of_pods:?} of the pod template: remove one of the two");
            verdict.error(FieldError::invalid(format!("metadata.{kind}[{name}]"), message));
        }
    }
    for (field, value) in [labels::PROTECT, labels::DISTINCT_SEEDS]
        .iter()
        .filter_map(|name| annotation(object, name))
    {
        if !["true", "false"].contains(&value) {
            verdict.error(FieldError::invalid(
                field,
                format!("unsupported value {value:?}: write \"true\" or \"false\""),
            ));
        }
    }
    for name in [labels::PAUSE_RESTARTS, labels::APPROVE_RESTART, labels::RESTART_ANYWAY] {
        if template["metadata"]["annotations"].get(name).is_some() {
            verdict.warn(format!(
                "spec.template.metadata.annotations[{name}]: each change of it replaces the pod: write it on the StatefulSet itself"
            ));
        }
    }
    ignored_setting_warnings(object, None).for_each(|warning| verdict.warn(warning));
    ignored_setting_warnings(template, None).for_each(|warning| verdict.warn(format!("spec.template.{warning}")));
}

fn check_names(pod: &Json<'_>, verdict: &mut Verdict) {
    for (list, name) in [
        ("initContainers", labels::HEALTH_CONTAINER),
        ("containers", labels::HEALTH_CONTAINER),
        ("volumes", labels::JOIN_VOLUME),
    ] {
        if let Some(index) = items(&pod[list]).position(|one| one["name"] == name) {
            let message = format!("the operator needs the name {name:?} for its sidecar: rename yours, or remove it");
            verdict.error(FieldError::duplicate(
                format!("spec.template.spec.{list}[{index}].name"),
                message,
            ));
        }
    }
}

fn check_ports(set: ValidatorSet<'_>, core: Container<'_>, [peer, command]: [&CorePort; 2], verdict: &mut Verdict) {
    let mut refuse = |field: &str, number: u16, owner: &str| {
        verdict.error(FieldError::invalid(
            field,
            format!("{number} is already {owner}: write another port"),
        ));
    };
    let (health, of_sidecar) = (labels::HEALTH_PORT, "the port of the operator's sidecar");
    if peer.number == command.number {
        refuse(&peer.field, peer.number, "stellar-core's HTTP port");
    }
    for CorePort { field, number, .. } in [peer, command] {
        if *number == health {
            refuse(field, health, of_sidecar);
        } else if let Some(other) = set.others_with(core, *number).next() {
            refuse(field, *number, &format!("the port of container {:?}", other.name()));
        }
    }
    let mut all = set.siblings(core).chain([core]);
    if let Some(other) = all.find(|one| one.ports().any(|port| port.number == i64::from(health)))
        && ![peer.number, command.number].contains(&health)
    {
        refuse(
            "spec.template.spec",
            health,
            &format!("{of_sidecar}, and container {:?} declares it", other.name()),
        );
    }
}
