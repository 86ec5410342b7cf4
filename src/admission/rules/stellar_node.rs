//! The entry point for validating a StellarNode. It checks the general fields and calls the rules for each subject.
//!
//! The input is raw JSON, so that a field of the wrong type does not hide the errors in other fields. The rules that
//! mirror stellar-core's own validation are in [`core_config`].

use serde::Deserialize as _;

use super::pod::{self, sidecars};
use super::{
    exclusivity, exclusivity_archives, history, horizon_rpc, image, key_source, network, overlay, port, quorum,
    readable, second_network, storage, testing_keys, upgrades,
};
use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::core_config::{self, Keys, pitfalls};
use crate::crd::{Network, ValidatorConfig};
use crate::kubernetes::field_error::FieldError;
use crate::kubernetes::names::{is_dns_label, is_key, is_qualified, is_subdomain, not_a_key, not_a_name};
use crate::kubernetes::quantity::Quantity;
use crate::labels;
use crate::util::json::{Fields, Json};

/// The longest name with which a StatefulSet can create pods. Their revision label is limited to 63 characters.
pub(crate) const MAX_NODE_NAME_LENGTH: usize = 52;

/// The spec field that contains the settings for one node type.
struct ConfigBlock {
    node_type: &'static str,
    field: &'static str,
    /// The smallest valid content, for error messages.
    example: &'static str,
}

const CONFIG_BLOCKS: [ConfigBlock; 3] = [
    ConfigBlock {
        node_type: "Validator",
        field: "validatorConfig",
        example: "{seedSecretRef: NAME}",
    },
    ConfigBlock {
        node_type: "Horizon",
        field: "horizonConfig",
        example: "{databaseSecretRef: NAME}",
    },
    ConfigBlock {
        node_type: "SorobanRpc",
        field: "sorobanConfig",
        example: "{}",
    },
];

/// Applies the rules that do not compare the StellarNode with its stored version.
pub(crate) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    check_name(node, verdict);
    check_config_blocks(spec, verdict);
    check_validator_replicas(spec, verdict);

    check_resources(&spec["resources"], "spec.resources", verdict);
    for ConfigBlock { field, .. } in CONFIG_BLOCKS {
        let resources = &spec[field]["helperResources"];
        if !resources.is_null() {
            check_resources(resources, &format!("spec.{field}.helperResources"), verdict);
        }
    }

    image::check(spec, verdict);
    upgrades::check_release(node, context, verdict);
    overlay::check(node, context, verdict);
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

/// Applies the rules for a create only. On updates, they would stop a group from changing one validator at a time.
pub(crate) fn check_new(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    if node["spec"]["nodeType"] == "Validator" {
        second_network::check_new(node, context, verdict);
        testing_keys::check_new(node, context, verdict);
    }
}

/// Applies the rules that compare an updated StellarNode with its stored version.
pub(crate) fn check_change(node: &Json<'_>, old: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let old_spec = &old["spec"];
    if spec["nodeType"] != old_spec["nodeType"] {
        verdict.error(FieldError::forbidden(
            "spec.nodeType",
            format!(
                "{} cannot become {}: keep the current type, and create another StellarNode",
                old_spec["nodeType"], spec["nodeType"]
            ),
        ));
    }

    second_network::check_change(spec, old_spec, verdict);
    image::check_change(spec, old_spec, verdict);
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
                "{name:?} ({} characters) cannot name a Service and pods: use at most {MAX_NODE_NAME_LENGTH} lowercase \
                 letters, digits or hyphens; start with a letter and end with a letter or digit",
                name.len()
            ),
        ));
    }
}

/// Checks that the spec has the config block for its node type, and no other.
fn check_config_blocks(spec: &Json<'_>, verdict: &mut Verdict) {
    let node_type = raw::text(&spec["nodeType"]);
    let Some(block) = CONFIG_BLOCKS.iter().find(|block| block.node_type == node_type) else {
        let field = "spec.nodeType";
        let advice = "use Validator, Horizon or SorobanRpc";
        verdict.error(if node_type.is_empty() {
            FieldError::required(field, format!("absent: {advice}"))
        } else {
            FieldError::invalid(field, format!("{node_type:?} is not a valid node type: {advice}"))
        });
        return;
    };

    let expected = block.field;
    for ConfigBlock { field, example, .. } in CONFIG_BLOCKS {
        let is_present = !spec[field].is_null();
        if field == expected && !is_present {
            let message = format!("absent, but a node of type {node_type} needs it: set at least {field}: {example}");
            verdict.error(FieldError::required(format!("spec.{field}"), message));
        } else if field != expected && is_present {
            let message = format!(
                "this field does not apply to a node of type {node_type}: remove it, or move the settings to \
                 spec.{expected}"
            );
            verdict.error(FieldError::forbidden(format!("spec.{field}"), message));
        }
    }
}

fn check_validator_replicas(spec: &Json<'_>, verdict: &mut Verdict) {
    let replicas = spec["replicas"].as_i64().unwrap_or(1);
    if spec["nodeType"] != "Validator" || replicas == 1 {
        return;
    }

    let message = if replicas == 0 {
        "a validator cannot be scaled to 0: to stop it, keep replicas at 1 and set suspended: true".to_owned()
    } else {
        format!("{replicas} pods would run with one seed, which harms consensus: set replicas to 1")
    };
    verdict.error(FieldError::invalid("spec.replicas", message));
}

fn check_resources(resources: &Json<'_>, field: &str, verdict: &mut Verdict) {
    let empty = Fields::default();
    let requests = resources["requests"].as_object().unwrap_or(&empty);
    let limits = resources["limits"].as_object().unwrap_or(&empty);

    for (part, amounts) in [("requests", requests), ("limits", limits)] {
        for (name, amount) in amounts {
            if !is_resource_name(name) {
                verdict.error(FieldError::invalid(
                    format!("{field}.{part}.{name}"),
                    "unknown resource: use cpu, memory, ephemeral-storage, hugepages-SIZE, or the domain/name of a \
                     device",
                ));
            }
            if parse_quantity(amount).is_none() {
                verdict.error(FieldError::invalid(
                    format!("{field}.{part}.{name}"),
                    format!("{amount} is not a quantity: use a value such as 500m or 2 (cpu), 4Gi (memory)"),
                ));
            } else if ["memory", "ephemeral-storage"].contains(&&**name) {
                check_unit(amount, || format!("{field}.{part}.{name}"), verdict);
            }
        }
    }

    for (name, request) in requests {
        if let Some(limit) = limits.get(name)
            && let (Some(requested), Some(allowed)) = (parse_quantity(request), parse_quantity(limit))
            && requested > allowed
        {
            verdict.error(FieldError::invalid(
                format!("{field}.requests.{name}"),
                format!("{request} is more than the limit {limit}: request no more than the limit"),
            ));
        }
    }
}

/// Warns about a size so small that its unit is probably missing or wrong, such as `512m` for `512Mi`.
pub(super) fn check_unit(amount: &Json<'_>, field: impl Fn() -> String, verdict: &mut Verdict) {
    if parse_quantity(amount).is_some_and(Quantity::is_tiny) {
        verdict.warn(format!(
            "{}: {amount} is less than 1Mi, because a plain number means bytes and the suffix m means thousandths: use \
             Mi or Gi",
            field()
        ));
    }
}

/// Returns `true` if a container can request this resource. Mirrors Kubernetes' `ValidateContainerResourceName`.
fn is_resource_name(name: &str) -> bool {
    let is_standard = ["cpu", "memory", "ephemeral-storage"].contains(&name) || name.starts_with("hugepages-");
    is_qualified(name) && (is_standard || name.contains('/'))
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
    check_peer_port(&config["peerPort"], verdict);
    check_seed_secret(config, verdict);
    key_source::check(config, verdict);
    check_known_peers_ref(node, verdict);
    check_peer_group(node, verdict);
    history::check_urls(config, verdict);
    exclusivity::check(node, context, verdict);
    upgrades::check(&node["spec"], context, verdict);
    testing_keys::check(node, context, verdict);
    check_core_settings(node, context, verdict);
}

fn check_peer_port(peer_port: &Json<'_>, verdict: &mut Verdict) {
    if peer_port.is_null() {
        return;
    }

    let field = "spec.validatorConfig.peerPort";
    port::check(field, peer_port.as_i64(), &peer_port.to_string(), verdict);
    if *peer_port == i64::from(labels::HEALTH_PORT) {
        verdict.error(FieldError::invalid(
            field,
            format!(
                "{peer_port} is the port of the container {:?} in the same pod: use another port, for example 11625",
                labels::HEALTH_CONTAINER
            ),
        ));
    }
}

fn check_seed_secret(config: &Json<'_>, verdict: &mut Verdict) {
    // With KMS, the seed comes from a file and the operator ignores `seedSecretRef`.
    if config["keySource"] != "KMS" {
        let field = "spec.validatorConfig.seedSecretRef";
        let secret = raw::text(&config["seedSecretRef"]);
        if secret.is_empty() {
            verdict.error(FieldError::required(
                field,
                format!(
                    "absent: set this field to the name of the Secret whose key {} holds the seed",
                    config["seedSecretKey"].as_str().unwrap_or(labels::SEED_KEY)
                ),
            ));
        } else if !is_subdomain(secret) {
            verdict.error(FieldError::invalid(field, not_a_name(secret, "Secret")));
        }
    }

    if let Some(key) = config["seedSecretKey"].as_str()
        && !is_key(key)
    {
        verdict.error(FieldError::invalid(
            "spec.validatorConfig.seedSecretKey",
            not_a_key(key),
        ));
    }
}

fn check_known_peers_ref(node: &Json<'_>, verdict: &mut Verdict) {
    let reference = &node["spec"]["validatorConfig"]["knownPeersRef"];
    if let Some(key) = reference["key"].as_str().filter(|key| *key != labels::KNOWN_PEERS) {
        verdict.error(FieldError::invalid(
            "spec.validatorConfig.knownPeersRef.key",
            format!(
                "the operator does not publish the peer list under the key {key:?}: use {}",
                labels::KNOWN_PEERS
            ),
        ));
    }

    let Some(name) = reference["name"].as_str() else {
        return;
    };
    let field = "spec.validatorConfig.knownPeersRef.name";
    if !is_subdomain(name) {
        verdict.error(FieldError::invalid(field, not_a_name(name, "ConfigMap")));
    } else if let Some(node_name) = node["metadata"]["name"].as_str()
        && labels::config_map_name(node_name) == name
    {
        verdict.error(FieldError::invalid(
            field,
            format!(
                "{name:?} is the ConfigMap with this node's own config: use another name, for example {}",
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

    for (index, namespace) in namespaces.iter().enumerate() {
        let Some(name) = namespace.as_str() else { continue };
        let field = format!("spec.validatorConfig.peerGroup.namespaces[{index}]");
        if !is_dns_label(name) {
            verdict.error(FieldError::invalid(
                field,
                format!(
                    "{name:?} is not a valid namespace name: use lowercase letters, digits or hyphens; start and end \
                     with a letter or digit"
                ),
            ));
        } else if node["metadata"]["namespace"] == *name {
            verdict.warn(format!(
                "{field}: {name:?} is this validator's own namespace: list only the group's other namespaces"
            ));
        }
    }
}

/// Checks the settings that end up in `stellar-core.cfg`.
fn check_core_settings(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let network = raw::network(spec);
    quorum::check(spec, verdict);
    quorum::check_size(node, context, verdict);

    let has_quorum = ["quorumSet", "quorum"]
        .iter()
        .any(|field| !spec["validatorConfig"][field].is_null());
    if !has_quorum && !network.is_testnet() {
        verdict.warn(format!(
            "spec.validatorConfig.quorumSet: absent, and {} has no default, so this validator will not start: name the \
             validators to trust",
            network.display_name()
        ));
    }

    // `readable::check` reports a config that fails to deserialise.
    let Some(config) = parse_validator_config(spec) else {
        return;
    };

    let core_version = Keys::of(raw::text(&spec["version"]));
    let problems = core_config::check_validator(&config, core_version);

    // If each field is valid by itself, check the merged config too. That is needless if the user supplied no TOML, and
    // misleading if `network` is malformed, which another rule reports.
    let has_user_toml = config.quorum_set.is_some() || config.core_config.is_some();
    if problems.is_empty() && has_user_toml && spec["network"].is_string() {
        for problem in core_config::merged_config_problems(&config, &network, core_version) {
            verdict.error(FieldError::invalid(problem.field, problem.message));
        }
        check_without_own_entry(node, &config, context, verdict);
    }
    for problem in problems {
        verdict.error(FieldError::invalid(problem.field, problem.message));
    }

    warn_of_core_config(spec, &config, core_version, &network, verdict);
    history::check(spec, &config, verdict);
    exclusivity_archives::check(node, &config, context, verdict);
    for warning in core_config::quorum_warnings(&config) {
        verdict.warn(format!("spec.validatorConfig.quorumSet: {warning}"));
    }
}

/// Deserialises `validatorConfig` without `peerPort` and `knownPeersRef`.
///
/// Those two fields have their own rules, and a malformed value in either must not hide the errors in other fields.
fn parse_validator_config(spec: &Json<'_>) -> Option<ValidatorConfig> {
    let mut config = spec["validatorConfig"].clone();
    if let Json::Object(fields) = &mut config {
        fields.remove("peerPort");
        fields.remove("knownPeersRef");
    }
    ValidatorConfig::deserialize(&config).ok()
}

fn warn_of_core_config(
    spec: &Json<'_>,
    config: &ValidatorConfig,
    core_version: Keys,
    network: &Network,
    verdict: &mut Verdict,
) {
    let Some(text) = &config.core_config else {
        return;
    };

    let mounts = pod::volumes::persistent_mounts(spec);
    let mut warnings = core_config::key_warnings(text, core_version);
    warnings.extend(core_config::preferred_warning(config));
    warnings.extend(pitfalls::core_config_warnings(text, network, &mounts));
    for warning in warnings {
        verdict.warn(format!("spec.validatorConfig.coreConfig: {warning}"));
    }

    // The keys of a release that is newer than the operator cannot be checked. That does not matter if the only key is
    // `PREFERRED_PEER_KEYS`, which every release is assumed to know.
    if let Some(warning) = core_version.newer_warning()
        && !core_config::has_only_preferred_peer_keys(text)
    {
        verdict.warn(format!("spec.version: {warning}"));
    }
}

/// Checks that the quorum set is still valid after the pod has removed the validator's own `[[VALIDATORS]]` entry.
///
/// The validator's public key is unknown here, so its entry has to be guessed:
///
/// - An entry with the node's name is assumed to be the validator's. Problems caused by removing it are errors.
/// - If another validator has the same quorum set, that set probably lists both validators under some name. The entries
///   in the home domain are then tried too, and the resulting problems are only warnings.
fn check_without_own_entry(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context, verdict: &mut Verdict) {
    const FIELD: &str = "spec.validatorConfig.quorumSet";
    const EXPLANATION: &str = "a validator that is listed in this quorum set starts without its own entry, and \
        stellar-core would refuse the remaining set";

    if config.quorum_set.is_none() {
        return;
    }

    let network = raw::text(&node["spec"]["network"]);
    let version = raw::text(&node["spec"]["version"]);
    let certain_problems = core_config::problems_as_listed(config, network, version, Some(raw::name(node)));
    for problem in &certain_problems {
        verdict.error(FieldError::invalid(FIELD, format!("{EXPLANATION}: {problem}")));
    }

    if certain_problems.is_empty() && shares_quorum_set(node, config, context) {
        for problem in core_config::problems_as_listed(config, network, version, None) {
            verdict.warn(format!("{FIELD}: {EXPLANATION}: {problem}"));
        }
    }
}

/// Returns `true` if another validator in the namespace has the same `quorumSet` and home domain.
fn shares_quorum_set(node: &Json<'_>, config: &ValidatorConfig, context: &dyn Context) -> bool {
    let name = raw::name(node);
    let mut is_shared = false;
    context.each_validator(raw::namespace(node), &mut |other| {
        if other.metadata.name.as_deref() != Some(name)
            && let Some(other_config) = &other.spec.validator_config
        {
            is_shared |= other_config.quorum_set == config.quorum_set && other_config.home_domain == config.home_domain;
        }
    });
    is_shared
}
