//! The rules for a StellarNode.
//!
//! The input is raw JSON, so a field of the wrong type is one error among others and hides none. The rules of
//! stellar-core itself are in [`core_config`].

use serde::Deserialize as _;

use super::pod::{self, sidecars};
use super::{
    exclusivity, exclusivity_archives, history, horizon_rpc, image, key_source, network, port, quorum, readable,
    second_network, storage, testing_keys, upgrades,
};
use crate::admission::context::Context;
use crate::admission::verdict::Verdict;
use crate::core_config::{self, ConfigError, Keys, pitfalls};
use crate::crd::{Network, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_key, is_qualified, is_subdomain, not_a_key, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::{Fields, Json};

/// Longest name of a StatefulSet with pods: the revision label of a longer one would exceed 63 characters.
pub(crate) const MAX_NODE_NAME_LENGTH: usize = 52;
/// The block of each `nodeType`, and the least that it holds.
const BLOCKS: [(&str, &str, &str); 3] = [
    ("Validator", "validatorConfig", "{seedSecretRef: NAME}"),
    ("Horizon", "horizonConfig", "{databaseSecretRef: NAME}"),
    ("SorobanRpc", "sorobanConfig", "{}"),
];

/// Checks a StellarNode without its stored version.
pub(crate) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    check_name(node, verdict);
    check_blocks(spec, verdict);
    check_resources(&spec["resources"], "spec.resources", verdict);
    for (_, block, _) in BLOCKS {
        let helpers = &spec[block]["helperResources"];
        if !helpers.is_null() {
            check_resources(helpers, &format!("spec.{block}.helperResources"), verdict);
        }
    }
    image::check(spec, verdict);
    upgrades::check_release(node, context, verdict);
    network::check(spec, verdict);
    storage::check(spec, verdict);
    pod::check(spec, verdict);
    sidecars::check(spec, verdict);
    horizon_rpc::check(node, context, verdict);
    if spec["nodeType"] == "Validator" && spec["validatorConfig"].is_object() {
        check_validator(node, context, verdict);
    } else {
        exclusivity::check_name(node, context, verdict);
    }
    readable::check(spec, verdict);
}

/// The rules for a create alone. A group can change one validator at a time only if these do not apply to updates.
pub(crate) fn check_new(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["nodeType"] == "Validator" {
        second_network::check_new(node, context, verdict);
        testing_keys::check_new(node, context, verdict);
    }
}

pub(crate) fn check_change(node: &Json<'_>, old: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let (spec, before) = (&node["spec"], &old["spec"]);
    if spec["nodeType"] != before["nodeType"] {
        verdict.error(FieldError::forbidden(
            "spec.nodeType",
            format!(
                "{} cannot become {}: keep it, and create another StellarNode",
                before["nodeType"], spec["nodeType"]
            ),
        ));
    }
    second_network::check_change(spec, before, verdict);
    image::check_change(spec, before, verdict);
    storage::check_change(spec, old, verdict);
    upgrades::check_change(spec, old, context, verdict);
}

fn check_name(node: &Json<'_>, verdict: &mut Verdict) {
    let Some(name) = node["metadata"]["name"].as_str() else {
        return;
    };
    let starts_with_letter = name.starts_with(|first: char| first.is_ascii_lowercase());
    if name.len() > MAX_NODE_NAME_LENGTH || !is_dns_label(name) || !starts_with_letter {
        verdict.error(FieldError::invalid(
            "metadata.name",
            format!(
                "{name:?} ({} characters) cannot name a Service and pods: write at most {MAX_NODE_NAME_LENGTH} of a-z, 0-9 and -, \
                 first a letter, last no -",
                name.len()
            ),
        ));
    }
}

fn check_blocks(spec: &Json<'_>, verdict: &mut Verdict) {
    let found = spec["nodeType"].as_str().unwrap_or_default();
    let Some((_, wanted, _)) = BLOCKS.iter().find(|(node_type, ..)| *node_type == found) else {
        let field = "spec.nodeType";
        let known = "write Validator, Horizon or SorobanRpc";
        verdict.error(if found.is_empty() {
            FieldError::required(field, format!("absent: {known}"))
        } else {
            FieldError::invalid(field, format!("{found:?} is not a type of node: {known}"))
        });
        return;
    };
    for (_, block, least) in BLOCKS {
        let given = !spec[block].is_null();
        if block == *wanted && !given {
            verdict.error(FieldError::required(
                format!("spec.{block}"),
                format!("absent: a node of type {found} needs it: write at least {block}: {least}"),
            ));
        } else if block != *wanted && given {
            verdict.error(FieldError::forbidden(
                format!("spec.{block}"),
                format!("a node of type {found} has no such block: remove it, or write the settings in spec.{wanted}"),
            ));
        }
    }
    let replicas = spec["replicas"].as_i64().unwrap_or(1);
    if found == "Validator" && replicas != 1 {
        verdict.error(FieldError::invalid(
            "spec.replicas",
            if replicas == 0 {
                "0 is not how a validator is stopped: write 1, and suspended: true".to_owned()
            } else {
                format!("{replicas} pods would run with one seed, which harms consensus: write 1")
            },
        ));
    }
}

fn check_resources(resources: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let empty = Fields::default();
    let part = |name: &str| resources[name].as_object().unwrap_or(&empty);
    let (requests, limits) = (part("requests"), part("limits"));
    for (part, amounts) in [("requests", requests), ("limits", limits)] {
        for (name, amount) in amounts {
            if !is_resource(name) {
                verdict.error(FieldError::invalid(
                    format!("{field}.{part}.{name}"),
                    "no container has that: write cpu, memory, ephemeral-storage, hugepages-SIZE, or domain/name of a device",
                ));
            }
            if parse_quantity(amount).is_none() {
                verdict.error(FieldError::invalid(
                    format!("{field}.{part}.{name}"),
                    format!("{amount} is not a quantity: write for example 500m or 2 (cpu), 4Gi (memory)"),
                ));
            } else if ["memory", "ephemeral-storage"].contains(&&**name) {
                check_unit(amount, || format!("{field}.{part}.{name}"), verdict);
            }
        }
    }
    for (name, request) in requests {
        let limit = limits.get(name);
        if let (Some(asked), Some(most)) = (parse_quantity(request), limit.and_then(parse_quantity))
            && asked > most
        {
            verdict.error(FieldError::invalid(
                format!("{field}.requests.{name}"),
                format!(
                    "{request} is more than the limit {}: ask for no more than the limit",
                    limit.unwrap_or(&Json::Null)
                ),
            ));
        }
    }
}

/// Warns of a number of bytes without a sensible unit.
pub(super) fn check_unit(amount: &Json<'_>, field: impl Fn() -> String, verdict: &mut Verdict) {
    if parse_quantity(amount).is_some_and(Quantity::is_tiny) {
        verdict.warn(format!(
            "{}: {amount} is less than 1Mi, since a number alone counts bytes and m means a thousandth: write Mi or Gi",
            field()
        ));
    }
}

/// Whether a container can request this resource (`ValidateContainerResourceName` in `pkg/apis/core/validation`).
fn is_resource(name: &str) -> bool {
    let standard = ["cpu", "memory", "ephemeral-storage"].contains(&name) || name.starts_with("hugepages-");
    is_qualified(name) && (standard || name.contains('/'))
}

/// Parses a quantity: a string or, in YAML without quotes, a number.
pub(crate) fn parse_quantity(value: &Json<'_>) -> Option<Quantity> {
    match value {
        Json::String(text) => Quantity::parse(text),
        Json::Number(number) => Quantity::parse(&number.to_string()),
        _ => None,
    }
}

fn check_validator(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let config = &node["spec"]["validatorConfig"];
    let field = |name: &str| format!("spec.validatorConfig.{name}");
    if !config["peerPort"].is_null() {
        let written = &config["peerPort"];
        port::check(&field("peerPort"), written.as_i64(), &written.to_string(), verdict);
        if *written == i64::from(labels::HEALTH_PORT) {
            verdict.error(FieldError::invalid(
                field("peerPort"),
                format!(
                    "{written} is the port of the container {:?} in the same pod: write another, for example 11625",
                    labels::HEALTH_CONTAINER
                ),
            ));
        }
    }
    let seed = config["seedSecretRef"].as_str().unwrap_or_default();
    if config["keySource"] == "KMS" {
        // The operator ignores seedSecretRef then.
    } else if seed.is_empty() {
        verdict.error(FieldError::required(
            field("seedSecretRef"),
            format!(
                "absent: write the name of the Secret whose key {} holds the seed",
                config["seedSecretKey"].as_str().unwrap_or(labels::SEED_KEY)
            ),
        ));
    } else if !is_subdomain(seed) {
        verdict.error(FieldError::invalid(field("seedSecretRef"), not_a_name(seed, "Secret")));
    }
    if let Some(key) = config["seedSecretKey"].as_str().filter(|key| !is_key(key)) {
        verdict.error(FieldError::invalid(field("seedSecretKey"), not_a_key(key)));
    }
    key_source::check(config, verdict);
    check_known_peers_ref(node, verdict);
    check_peer_group(node, verdict);
    history::check_urls(config, verdict);
    exclusivity::check(node, context, verdict);
    upgrades::check(&node["spec"], context, verdict);
    testing_keys::check(node, context, verdict);
    check_core_settings(node, context, verdict);
}

fn check_known_peers_ref(node: &Json<'_>, verdict: &mut Verdict) {
    let reference = &node["spec"]["validatorConfig"]["knownPeersRef"];
    if let Some(key) = reference["key"].as_str().filter(|key| *key != labels::KNOWN_PEERS) {
        verdict.error(FieldError::invalid(
            "spec.validatorConfig.knownPeersRef.key",
            format!("{key:?} is not written by the operator: write {}", labels::KNOWN_PEERS),
        ));
    }
    let Some(name) = reference["name"].as_str() else {
        return;
    };
    let field = "spec.validatorConfig.knownPeersRef.name";
    if !is_subdomain(name) {
        verdict.error(FieldError::invalid(field, not_a_name(name, "ConfigMap")));
    } else if node["metadata"]["name"]
        .as_str()
        .is_some_and(|node| labels::config_map_name(node) == name)
    {
        verdict.error(FieldError::invalid(
            field,
            format!(
                "{name:?} is the ConfigMap with this node's own config: write another, for example {}",
                labels::DEFAULT_PEERS_CONFIG_MAP
            ),
        ));
    }
}

/// Checks the namespaces of a group: each must be the valid name of another namespace.
fn check_peer_group(node: &Json<'_>, verdict: &mut Verdict) {
    let Some(namespaces) = node["spec"]["validatorConfig"]["peerGroup"]["namespaces"].as_array() else {
        return;
    };
    for (place, namespace) in namespaces.iter().enumerate() {
        let Some(name) = namespace.as_str() else { continue };
        let field = format!("spec.validatorConfig.peerGroup.namespaces[{place}]");
        if !is_dns_label(name) {
            verdict.error(FieldError::invalid(
                field,
                format!("{name:?} cannot be the name of a namespace: write a-z, 0-9 and - only, first and last no -"),
            ));
        } else if node["metadata"]["namespace"] == *name {
            verdict.warn(format!(
                "{field}: {name:?} is this namespace: name the others of the group"
            ));
        }
    }
}

/// Checks the settings by the rules of stellar-core.
fn check_core_settings(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let network = Network::parse(spec["network"].as_str().unwrap_or_default());
    quorum::check(spec, verdict);
    quorum::check_size(node, context, verdict);
    let has_quorum = ["quorumSet", "quorum"]
        .iter()
        .any(|field| !spec["validatorConfig"][field].is_null());
    if !has_quorum && !network.is_testnet() {
        verdict.warn(format!(
            "spec.validatorConfig.quorumSet: absent, and {} has no default, so this validator will not start: name the validators \
             that it trusts",
            network.display_name()
        ));
    }
    // Other rules check these fields. Invalid here, they would hide all further errors.
    let mut config = spec["validatorConfig"].clone();
    if let Json::Object(fields) = &mut config {
        fields.remove("peerPort");
        fields.remove("knownPeersRef");
    }
    // `readable` reports a field that does not parse.
    if let Ok(config) = ValidatorConfig::deserialize(&config) {
        let keys = Keys::of(spec["version"].as_str().unwrap_or_default());
        let problems = core_config::check_validator(&config, keys);
        // Without a text from the author, the config is entirely the operator's own.
        let has_text = config.quorum_set.is_some() || config.core_config.is_some();
        // A network that is no text has an error of its own.
        if problems.is_empty() && has_text && spec["network"].is_string() {
            check_whole_config(spec, &config, verdict);
            check_as_listed(node, &config, context, verdict);
        }
        for problem in problems {
            verdict.error(FieldError::invalid(problem.field, problem.message));
        }
        if let Some(text) = &config.core_config {
            let warnings = core_config::key_warnings(text, keys).into_iter();
            for warning in
                warnings
                    .chain(core_config::preferred_warning(&config))
                    .chain(pitfalls::core_config_warnings(
                        text,
                        &network,
                        &pod::volumes::persistent_mounts(spec),
                    ))
            {
                verdict.warn(format!("spec.validatorConfig.coreConfig: {warning}"));
            }
            if let Some(warning) = keys
                .newer_warning()
                .filter(|_| !core_config::has_only_preferred_peer_keys(text))
            {
                verdict.warn(format!("spec.version: {warning}"));
            }
        }
        history::check(spec, &config, verdict);
        exclusivity_archives::check(node, &config, context, verdict);
        for warning in core_config::quorum_warnings(&config) {
            verdict.warn(format!("spec.validatorConfig.quorumSet: {warning}"));
        }
    }
}

/// Checks the config as the pod of a validator has it that its own quorum set names. The validator's key is unknown
/// here. An entry with its name shows that the set names it. If another validator has the same text, it probably does.
fn check_as_listed(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context, verdict: &mut Verdict) {
    if config.quorum_set.is_none() {
        return;
    }
    let text = |value: &Json<'_>| value.as_str().unwrap_or_default().to_owned();
    let (namespace, name) = (text(&node["metadata"]["namespace"]), text(&node["metadata"]["name"]));
    let mut shares = false;
    context.each_validator(&namespace, &mut |other| {
        let theirs = other.spec.validator_config.as_ref();
        shares |= other.metadata.name.as_deref() != Some(name.as_str())
            && theirs.is_some_and(|theirs| {
                (&theirs.quorum_set, &theirs.home_domain) == (&config.quorum_set, &config.home_domain)
            });
    });
    let (network, version) = (text(&node["spec"]["network"]), text(&node["spec"]["version"]));
    let problems = |entry| core_config::problems_as_listed(config, &network, &version, entry).into_iter();
    let field = "spec.validatorConfig.quorumSet";
    let message = |problem| {
        format!(
            "the pod of a validator that this text lists removes its own entry, and stellar-core refuses the rest: {problem}"
        )
    };
    let mut own = problems(Some(name.as_str())).map(message).peekable();
    if own.peek().is_none() && shares {
        problems(None).for_each(|problem| verdict.warn(format!("{field}: {}", message(problem))));
    }
    own.for_each(|message| verdict.error(FieldError::invalid(field, message)));
}

/// Checks the complete config; each setting in it is valid on its own.
fn check_whole_config(spec: &Json<'_>, config: &ValidatorConfig, verdict: &mut Verdict) {
    let text = |field: &str| spec[field].as_str().unwrap_or_default();
    let Err(ConfigError::Refused(problems)) = core_config::config_of(config, text("network"), text("version")) else {
        // A missing quorum set is reported above.
        return;
    };
    for problem in problems {
        let field = match &problem {
            problem if problem == core_config::NONE_READABLE => "history",
            problem if problem.contains("homeDomain") => "homeDomain",
            _ => "coreConfig",
        };
        verdict.error(FieldError::invalid(format!("spec.validatorConfig.{field}"), problem));
    }
}
