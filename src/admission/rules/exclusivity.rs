//! Stops two StellarNodes in a namespace from using the same seed, database or object name.
//!
//! The names of a node's ConfigMap, Service and PodDisruptionBudget are derived from the node's name, so they can
//! collide with another node's objects or with a peer list. Sharing a peer list across networks gets a warning.

use serde::de::DeserializeOwned;

use crate::admission::context::Context;
use crate::admission::raw;
use crate::admission::verdict::Verdict;
use crate::crd::{KeySource, Network, NodeType, SecretKeyRef, SeedSource, StellarNode};
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

/// Checks a validator against the other StellarNodes in its namespace.
pub(crate) fn check(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let spec = &node["spec"];
    let config = &spec["validatorConfig"];
    let namespace = raw::namespace(node);
    let name = raw::name(node);
    let network = raw::network(spec);
    let network_text = spec["network"].as_str();
    let peer_list = config["knownPeersRef"]["name"]
        .as_str()
        .unwrap_or(labels::DEFAULT_PEERS_CONFIG_MAP);
    let seed = seed_source(config);
    let database = parse_object::<SecretKeyRef>(&config["database"]["secretKeyRef"]);

    check_peer_list_name(namespace, name, peer_list, context, verdict);
    check_service_name(namespace, name, context, verdict);

    let config_map = labels::config_map_name(name);
    let mut other_networks = Vec::new();
    let mut config_map_name_is_taken = false;
    context.each_validator(namespace, &mut |other| {
        let (Some(other_name), Some(other_config)) = (&other.metadata.name, &other.spec.validator_config) else {
            return;
        };
        if other_name == name || other.metadata.deletion_timestamp.is_some() {
            return;
        }

        let other_peer_list = other_config.known_peers_config_map();
        config_map_name_is_taken |= other_peer_list == config_map;
        // Parsing allocates, and most neighbours have the same text.
        let is_same_network =
            Some(other.spec.network.as_str()) == network_text || Network::parse(&other.spec.network) == network;
        if !is_same_network && other_peer_list == peer_list {
            let other_network = Network::parse(&other.spec.network);
            other_networks.push(format!("{other_name} ({})", other_network.display_name()));
        }

        if let Some(seed) = &seed
            && other_config.has_seed_source(seed)
            && is_same_network
            && both_are_active(spec, other)
        {
            verdict.error(seed_in_use(seed, other_name));
        }
        // Unlike a seed, a database stays reserved across networks and during a suspension, because it holds a ledger.
        if let Some(key) = &database
            && other_config.database_key() == Some(key)
        {
            verdict.error(database_in_use(key, other_name));
        }
    });

    if config_map_name_is_taken {
        verdict.error(config_map_name_in_use(name, &config_map));
    }
    if !other_networks.is_empty() {
        other_networks.sort();
        verdict.warn(format!(
            "spec.validatorConfig.knownPeersRef.name: ConfigMap {peer_list:?} is shared with validators of another \
             network, {}; a peer list serves one network, so only one network's validators are listed: use another \
             knownPeersRef.name, for example {peer_list}-{}",
            other_networks.join(", "),
            network.short_hash(),
        ));
    }
}

/// Refuses a peer list that has the name of another node's ConfigMap, and would overwrite that node's config.
///
/// `rules::stellar_node` checks for a collision with the node's own ConfigMap.
fn check_peer_list_name(namespace: &str, name: &str, peer_list: &str, context: &dyn Context, verdict: &mut Verdict) {
    if let Some(owner) = peer_list.strip_suffix(labels::CONFIG_SUFFIX)
        && owner != name
        && context.node(namespace, owner).is_some()
    {
        verdict.error(FieldError::invalid(
            "spec.validatorConfig.knownPeersRef.name",
            format!(
                "{peer_list:?} is the ConfigMap with the config of another StellarNode: use another name, for example \
                 {}",
                labels::DEFAULT_PEERS_CONFIG_MAP
            ),
        ));
    }
}

/// Refuses a validator whose headless Service would collide with the Service of a Horizon or RPC node.
fn check_service_name(namespace: &str, name: &str, context: &dyn Context, verdict: &mut Verdict) {
    let service = labels::headless_service_name(name);
    // A Horizon or RPC node has the same name as its Service.
    let other_name = &service;
    if let Some(other) = context.node(namespace, other_name)
        && other.spec.node_type != NodeType::Validator
    {
        verdict.error(service_name_in_use(&service, other_name));
    }
}

/// Refuses a Horizon or RPC node whose ConfigMap, PodDisruptionBudget or Service would collide with a validator's.
pub(crate) fn check_consumer_name(node: &Json<'_>, context: &dyn Context, verdict: &mut Verdict) {
    let namespace = raw::namespace(node);
    let name = raw::name(node);

    let config_map = labels::config_map_name(name);
    let mut config_map_name_is_taken = false;
    let mut budget_name_is_taken = false;
    let mut service_owner = None;
    context.each_validator(namespace, &mut |other| {
        if let Some(config) = &other.spec.validator_config {
            config_map_name_is_taken |= config.known_peers_config_map() == config_map;
            // The validators' PodDisruptionBudget is named after their peer list.
            budget_name_is_taken |= config.known_peers_config_map() == name;
        }

        let other = other.metadata.name.as_deref().unwrap_or_default();
        if labels::headless_service_name(other) == name {
            service_owner = Some(other.to_owned());
        }
    });

    if config_map_name_is_taken {
        verdict.error(config_map_name_in_use(name, &config_map));
    }
    if budget_name_is_taken {
        verdict.error(FieldError::invalid(
            "metadata.name",
            format!(
                "{name:?} is the name of a peer list in this namespace, so this node's PodDisruptionBudget would have \
                 the same name as the validators' budget: use another name"
            ),
        ));
    }
    if let Some(other) = service_owner {
        verdict.error(service_name_in_use(name, &other));
    }
}

fn service_name_in_use(service: &str, other: &str) -> FieldError {
    FieldError::invalid(
        "metadata.name",
        format!(
            "this node needs a Service named {service:?}, but StellarNode {other:?} in this namespace already uses \
             that name: use another name"
        ),
    )
}

fn config_map_name_in_use(name: &str, config_map: &str) -> FieldError {
    FieldError::invalid(
        "metadata.name",
        format!(
            "the config of {name:?} would be in ConfigMap {config_map:?}, which is already the peer list of validators \
             in this namespace: use another name"
        ),
    )
}

fn seed_source(config: &Json<'_>) -> Option<SeedSource> {
    let source = match config["keySource"].as_str() {
        Some("KMS") => KeySource::Kms,
        _ => KeySource::Secret,
    };
    let secret = SecretKeyRef {
        name: config["seedSecretRef"].as_str().unwrap_or_default().to_owned(),
        key: config["seedSecretKey"].as_str().unwrap_or(labels::SEED_KEY).to_owned(),
    };
    SeedSource::of(source, secret, parse_object(&config["kmsConfig"]).as_ref())
}

/// Deserialises a JSON object. Returns `None` if the value is absent or malformed, which other rules report.
fn parse_object<T: DeserializeOwned>(value: &Json<'_>) -> Option<T> {
    if !value.is_object() {
        return None;
    }
    T::deserialize(value).ok()
}

fn seed_in_use(seed: &SeedSource, other: &str) -> FieldError {
    let (field, location, alternative) = match seed {
        SeedSource::Secret(SecretKeyRef { name, key }) if key == labels::SEED_KEY => {
            ("seedSecretRef", format!("Secret {name:?}"), "Secret")
        }
        SeedSource::Secret(SecretKeyRef { name, key }) => {
            ("seedSecretKey", format!("key {key:?} of Secret {name:?}"), "key")
        }
        SeedSource::Driver { path, .. } => ("kmsConfig", format!("{path:?} of this volume"), "volume or path"),
    };

    FieldError::duplicate(
        format!("spec.validatorConfig.{field}"),
        format!(
            "{location} is already the seed of validator {other:?} on this network, and two nodes with one seed harm \
             consensus: use another {alternative}, or suspend one of the two validators"
        ),
    )
}

fn database_in_use(key: &SecretKeyRef, other: &str) -> FieldError {
    FieldError::duplicate(
        "spec.validatorConfig.database.secretKeyRef",
        format!(
            "key {:?} of Secret {:?} is already the database of validator {other:?}, and a second validator would wipe \
             that database at startup: use another database",
            key.key, key.name
        ),
    )
}

fn both_are_active(spec: &Json<'_>, other: &StellarNode) -> bool {
    spec["suspended"] != true && !other.spec.suspended
}
