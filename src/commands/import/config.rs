//! Converts a `stellar-core.cfg` into the spec of a StellarNode.
//!
//! The seed and the database connection move to Secrets. Keys that have a field of their own move to that field, and
//! quorum settings move to `quorumSet`. Keys that the operator manages are dropped, and the rest goes to `coreConfig`.
//! A value that the config does not supply becomes the placeholder `FILL_IN`, which the user has to replace.

mod database;
mod quorum;

use serde_json::{Value, json};
use toml::Table;

use super::input::InputError;
use super::node::{ImportedNode, SecretKind, array_items};
use super::reader::{ConfigFile, seed_and_name};
use super::volumes::{self, BUCKETS};
use super::{archives, dependencies};
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::{self, QUORUM_KEYS, Seed, imported};
use crate::crd::Network;
use crate::labels;
use database::convert_database;
use quorum::convert_quorum;

/// Config keys whose value is copied unchanged, each with its field in `validatorConfig`.
const COPIED_KEYS: [(&str, &str); 4] = [
    ("NODE_HOME_DOMAIN", "homeDomain"),
    ("PEER_PORT", "peerPort"),
    ("KNOWN_PEERS", "knownPeers"),
    ("CATCHUP_COMPLETE", "catchupComplete"),
];
/// Config keys that need more than a copy, and are handled separately.
const CONVERTED_KEYS: [&str; 5] = [
    "NETWORK_PASSPHRASE",
    "NODE_SEED",
    "NODE_IS_VALIDATOR",
    "DATABASE",
    "BUCKET_DIR_PATH",
];
/// Marks a seed or database setting that stellar-core reads from a file (`SecretManager.cpp`).
const FILE_PREFIX: &str = "$FILE:";

/// Adds the settings of a config to a node.
pub(super) fn convert(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    let mut config = file.table.clone();
    node.notes.extend(file.notes.iter().cloned());

    convert_network(file, node)?;
    convert_seed(file, &mut config, node)?;
    convert_quorum(file, &mut config, node)?;

    // These steps fill `node.paths` with the data to move, as pairs of old path and name on the new volume. The
    // *buckets* are the files in which stellar-core stores the ledger's state.
    archives::convert(&mut config, node);
    let bucket_directory = file.text("BUCKET_DIR_PATH").unwrap_or(BUCKETS);
    node.paths.push((bucket_directory.to_owned(), BUCKETS.to_owned()));
    convert_database(file, node)?;
    // Only a pod has PVCs to take over. A node from elsewhere uploads all of `node.paths` to a new volume.
    if !node.is_outside_kubernetes() {
        volumes::plan_transfer(node);
    }

    drop_unsupported_keys(file, &mut config, node)?;
    dependencies::check_config(&config, node);
    distribute_remaining_keys(config, node);

    // The node's errors name its input file, so line numbers from a separate config file would be misleading.
    if file.input.name == node.input.name {
        record_source_lines(file, node);
    }
    Ok(())
}

/// Remembers where each field came from, so that a later validation error can point at the user's config.
fn record_source_lines(file: &ConfigFile, node: &mut ImportedNode) {
    let other_mapped_keys = [("HISTORY", "history"), ("NODE_SEED", "seedSecretRef")];
    for (key, field) in COPIED_KEYS.into_iter().chain(other_mapped_keys) {
        if let Some(line) = imported::find_line(&file.input.text, key, None) {
            node.source_lines
                .insert(format!("spec.validatorConfig.{field}"), file.input.lines_before + line);
        }
    }
}

/// Drops the keys that the node's stellar-core version does not use. Fails if the remaining keys conflict.
fn drop_unsupported_keys(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    const INVARIANTS: &str = "INVARIANT_CHECKS";
    let supported_keys = node.config_keys();
    config.retain(|key, _| {
        let Some(reason) = imported::unused_key_reason(key, supported_keys) else {
            return true;
        };
        node.record_dropped(key, &reason);
        false
    });

    // SDF's example config enables all of stellar-core's runtime self-checks, which recent releases refuse on a
    // validator.
    if let Some(conflict) =
        imported::first_conflict(config, supported_keys).filter(|conflict| conflict.key == INVARIANTS)
    {
        node.record_dropped(
            INVARIANTS,
            &format!("stellar-core would not start ({})", conflict.message),
        );
        config.remove(INVARIANTS);
    }

    match imported::first_conflict(config, supported_keys) {
        Some(conflict) => Err(file.error(conflict.key, None, conflict.message)),
        None => Ok(()),
    }
}

/// Moves each remaining key to its own field, to `quorumSet` or to `coreConfig`. Drops keys that the operator manages.
fn distribute_remaining_keys(config: Table, node: &mut ImportedNode) {
    let mut quorum = Table::new();
    let mut core = Table::new();
    for (key, value) in config
        .into_iter()
        .filter(|(key, _)| !CONVERTED_KEYS.contains(&key.as_str()))
    {
        if let Some((_, field)) = COPIED_KEYS.iter().find(|(copied, _)| *copied == key) {
            node.set_validator_field(field, Some(value).filter(|value| value.as_str() != Some("")));
        } else if QUORUM_KEYS.contains(&key.as_str()) {
            quorum.insert(key, value);
        } else if let Some(reason) = core_config::reserved_key_advice(&key) {
            node.record_dropped(key, reason);
        } else {
            core.insert(key, value);
        }
    }

    for (field, table) in [("quorumSet", quorum), ("coreConfig", core)] {
        if !table.is_empty() {
            node.set_validator_field(field, core_config::write(&table).trim_start());
        }
    }
}

fn convert_network(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    let Some(passphrase) = file.text("NETWORK_PASSPHRASE") else {
        let network_in_manifest = node.take_field("network");
        node.spec["network"] = network_in_manifest.unwrap_or_else(|| FILL_IN.into());
        return Ok(());
    };

    // `spec.network` treats names such as "testnet" as aliases, so it cannot express them as literal passphrases.
    let network = Network::parse(passphrase);
    if network.passphrase() != passphrase {
        let message = format!(
            "a StellarNode treats the passphrase {passphrase:?} as the name of SDF's network: set NETWORK_PASSPHRASE \
             to {:?} if you mean that network",
            network.passphrase()
        );
        return Err(file.error("NETWORK_PASSPHRASE", None, message));
    }

    let spec_has_network = node.spec["network"].as_str().is_some_and(|name| name != FILL_IN);
    if spec_has_network && node.network() != network {
        let message = "NETWORK_PASSPHRASE does not match spec.network: set both to the network that the node runs on";
        return Err(file.error("NETWORK_PASSPHRASE", None, message));
    }

    node.spec["network"] = json!(if network.is_private() {
        passphrase.to_owned()
    } else {
        network.display_name()
    });
    Ok(())
}

fn convert_seed(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    let reference = match file.text("NODE_SEED") {
        // The imported manifest already says where the seed is.
        None if node.validator_field("seedSecretRef").is_string() || node.validator_field("kmsConfig").is_object() => {
            return Ok(());
        }
        None => node.store_secret(SecretKind::Seed, labels::SEED_KEY, FILL_IN),
        Some(setting) if setting.starts_with(FILE_PREFIX) => {
            reuse_or_add_secret(setting, SecretKind::Seed, labels::SEED_KEY, node)
        }
        Some(setting) => {
            let (seed, name) = seed_and_name(setting);
            let seed = Seed::parse(seed).map_err(|error| {
                file.error(
                    "NODE_SEED",
                    None,
                    format!("{error}: correct NODE_SEED, or remove it and put the seed in secrets/seed.env later"),
                )
            })?;

            if let Some(name) = name.filter(|name| *name != "self") {
                replace_own_name(config, name, seed.public_key());
            }

            node.public_key = Some(seed.public_key().to_owned());
            node.store_secret(SecretKind::Seed, labels::SEED_KEY, seed.expose())
        }
    };

    node.set_validator_field("seedSecretRef", &reference["name"]);
    let non_default_key = Some(&reference["key"]).filter(|key| **key != labels::SEED_KEY);
    node.set_validator_field("seedSecretKey", non_default_key);
    Ok(())
}

/// Rewrites the config's references to this node, because the new pod does not keep the name in `NODE_SEED`.
///
/// With `NODE_SEED="S... alice"`, each `$alice` becomes `$self`, or the public key if another validator is named
/// `self`.
fn replace_own_name(config: &mut Table, name: &str, public_key: &str) {
    // A name always ends a quoted string, as in `NAME="self"` or `"G... self"`. A false match, such as `"myself"`,
    // is harmless, because the public key identifies this node just as well.
    let may_be_ambiguous = core_config::write(config).contains("self\"");
    let replacement = if may_be_ambiguous { public_key } else { "$self" };
    core_config::substitute(config, &format!("${name}"), replacement);
}

/// Returns the Secret reference for a `$FILE:` setting.
///
/// If the old pod mounts the file from a Secret, that Secret is reused. Otherwise the user has to fill in a new Secret.
fn reuse_or_add_secret(setting: &str, secret: SecretKind, key: &str, node: &mut ImportedNode) -> Value {
    let path = setting.trim_start_matches(FILE_PREFIX);
    if let Some(reference) = find_mounted_secret(path, node) {
        return reference;
    }

    node.add_note(format!("copy the content of {path} into secrets/{secret}.env"));
    node.store_secret(secret, key, FILL_IN)
}

fn find_mounted_secret(path: &str, node: &ImportedNode) -> Option<Value> {
    let (volume, path_in_volume) = node.find_mounted_volume(path)?;
    let items = array_items(&volume["secret"]["items"]);
    let key = match items.iter().find(|item| item["path"] == path_in_volume) {
        Some(item) => item["key"].clone(),
        None => json!(path_in_volume),
    };
    Some(json!({ "name": volume["secret"].get("secretName")?, "key": key }))
}
