//! Converts a `stellar-core.cfg` into the spec of a StellarNode.
//!
//! The seed and the database connection move to Secrets. Keys that have a field of their own move to that field, and
//! quorum settings move to `quorumSet`. Keys that the operator manages are dropped, and the rest goes to `coreConfig`.
//! A value that the config does not supply becomes the placeholder `FILL_IN`, which the user has to replace.

use serde_json::{Value, json};
use toml::Table;

use super::input::InputError;
use super::node::{ImportedNode, Origin, SecretKind, array_items};
use super::reader::{ConfigFile, add_entry, entries, seed_and_name, string_field};
use super::volumes::{self, BUCKETS, DATABASE};
use super::{archives, dependencies};
use crate::commands::check::placeholders::FILL_IN;
use crate::core_config::{self, QUORUM_KEYS, QuorumSet, Seed, imported};
use crate::crd::Network;
use crate::labels;
use crate::util::postgres;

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

    // These steps fill `node.paths` with the data to move, as pairs of old path and name on the new volume.
    archives::convert(&mut config, node);
    let bucket_directory = file.text("BUCKET_DIR_PATH").unwrap_or(BUCKETS);
    node.paths.push((bucket_directory.to_owned(), BUCKETS.to_owned()));
    convert_database(file, node)?;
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
    let known_keys = node.config_keys();
    config.retain(|key, _| {
        let Some(reason) = imported::unused_key_reason(key, known_keys) else {
            return true;
        };
        node.record_dropped(key, &reason);
        false
    });

    // SDF's example config enables all invariants, which recent releases refuse on a validator.
    if let Some(conflict) = imported::first_conflict(config, known_keys).filter(|conflict| conflict.key == INVARIANTS) {
        node.record_dropped(
            INVARIANTS,
            &format!("stellar-core would not start ({})", conflict.message),
        );
        config.remove(INVARIANTS);
    }

    match imported::first_conflict(config, known_keys) {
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
        if let Some((_, field)) = COPIED_KEYS.iter().find(|(known, _)| *known == key) {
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
        node.spec["network"] = node.take_field("network").unwrap_or_else(|| FILL_IN.into());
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
                    format!("{error}: correct NODE_SEED, or remove it and fill it in later"),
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
    // A name always ends a quoted string, as in `NAME="self"` or `"G... self"`.
    let is_self_taken = core_config::write(config).contains("self\"");
    let replacement = if is_self_taken { public_key } else { "$self" };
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

/// Completes the quorum settings and checks that they suit a validator. An imported watcher becomes a validator too.
fn convert_quorum(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    // A manifest for Stellar-K8s, a different operator, may contain only a part of the config.
    let is_complete_config = !matches!(node.origin, Origin::StellarK8s);
    let is_watcher = is_complete_config && config.get("NODE_IS_VALIDATOR") != Some(&true.into());
    let has_home_domain = file.text("NODE_HOME_DOMAIN").is_some();

    // Find the key that defines the quorum set. With `HOME_DOMAINS` alone, the node trusts only itself.
    let quorum_key = if config.contains_key("QUORUM_SET") {
        "QUORUM_SET"
    } else if config.contains_key("VALIDATORS") {
        "VALIDATORS"
    } else if !is_watcher && has_home_domain && config.contains_key("HOME_DOMAINS") {
        "HOME_DOMAINS"
    } else if is_complete_config {
        let message = "the config has neither [QUORUM_SET] nor [[VALIDATORS]]: pass the complete config that the \
                       validator runs with";
        return Err(file.input.error(None, message));
    } else {
        return Ok(());
    };

    // A validator adds itself to `[[VALIDATORS]]` under its `NODE_HOME_DOMAIN`, but a watcher does not. The same
    // config can therefore yield two different quorum sets.
    let public_key = node.public_key.as_deref();
    let watcher_set = imported::watcher_quorum_set(config);
    let mut expected_config = None;
    if config.contains_key("VALIDATORS") && !has_home_domain {
        // The user has to choose the home domain. Check the quorum set with the likely choice, if there is one.
        config.insert("NODE_HOME_DOMAIN".to_owned(), FILL_IN.into());
        expected_config = with_likely_home_domain(config, public_key);
        if expected_config.is_none() {
            declare_placeholder_domain(config);
        }
    }
    let config_to_check = expected_config.as_ref().unwrap_or(&*config);
    let (validator_set, problem) = imported::validator_quorum_set(config_to_check, public_key);

    if is_watcher {
        let change = describe_threshold_change(watcher_set, validator_set)
            .map(|sentence| format!(". {sentence}"))
            .unwrap_or_default();
        if let Some(problem) = problem {
            let message = format!(
                "this node only watches the network, and its config is invalid for a validator: {problem}{change}"
            );
            return Err(file.error(quorum_key, None, message));
        }

        node.add_note(format!(
            "NODE_IS_VALIDATOR is not true, so the old node only watches the network. The new node will vote, and no \
             other node may vote with its seed{change}"
        ));
        return Ok(());
    }

    if let Some(problem) = problem {
        return Err(file.error(quorum_key, None, problem));
    }
    if quorum_key == "HOME_DOMAINS" {
        config.extend(toml::toml! { QUORUM_SET = { VALIDATORS = ["$self"] } });
        node.add_note(
            "the config lists no other validator, so the node trusts only itself: quorumSet now states this in a \
             [QUORUM_SET]",
        );
    }
    Ok(())
}

/// Returns a sentence to append to a message, if the thresholds change when a watcher becomes a validator.
fn describe_threshold_change(watcher_set: Option<QuorumSet>, validator_set: Option<QuorumSet>) -> Option<String> {
    let old = describe_thresholds(watcher_set?);
    let new = describe_thresholds(validator_set?);
    if old == new {
        return None;
    }

    Some(format!(
        "stellar-core adds the node to [[VALIDATORS]], so the threshold of the quorum set goes from {old} to {new}"
    ))
}

/// Formats the thresholds of a set and its inner sets, for example `2 of 2 (2 of 3, 3 of 5)`.
fn describe_thresholds(set: QuorumSet) -> String {
    let top = format!("{} of {}", set.threshold, set.entry_count());
    let mut inner: Vec<_> = set.inner.into_iter().map(describe_thresholds).collect();
    inner.sort();
    if inner.is_empty() {
        top
    } else {
        format!("{top} ({})", inner.join(", "))
    }
}

/// Returns a copy of the config in which the node joins the first home domain that is short of a validator.
///
/// Returns `None` if there is no such domain, or if the resulting quorum set is invalid.
fn with_likely_home_domain(config: &Table, public_key: Option<&str>) -> Option<Table> {
    let entry = entries(config, "HOME_DOMAINS")
        .iter()
        .find(|domain| needs_another_validator(domain, config, public_key))?;
    let domain = string_field(entry, "HOME_DOMAIN").unwrap_or_default();

    let mut copy = config.clone();
    copy.insert("NODE_HOME_DOMAIN".to_owned(), domain.into());
    let (_, problem) = imported::validator_quorum_set(&copy, public_key);
    problem.is_none().then_some(copy)
}

/// Lists the placeholder as a home domain of its own. A quality above MEDIUM would need three validators.
fn declare_placeholder_domain(config: &mut Table) {
    add_entry(
        config,
        "HOME_DOMAINS",
        toml::toml! { HOME_DOMAIN = FILL_IN QUALITY = "MEDIUM" }.into(),
    );
}

/// Returns `true` if, without this node, the domain is empty or one short of the three that HIGH or CRITICAL needs.
fn needs_another_validator(domain: &toml::Value, config: &Table, public_key: Option<&str>) -> bool {
    let other_members = entries(config, "VALIDATORS")
        .iter()
        .filter(|member| string_field(member, "PUBLIC_KEY") != public_key)
        .filter(|member| member.get("HOME_DOMAIN") == domain.get("HOME_DOMAIN"))
        .count();
    let needs_three = matches!(string_field(domain, "QUALITY"), Some("HIGH" | "CRITICAL"));

    other_members == 0 || (other_members == 2 && needs_three)
}

fn convert_database(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    const KEY: &str = "DATABASE";
    let setting = match file.text(KEY) {
        None if node.validator_field("database").is_object() => return Ok(()),
        setting => setting.unwrap_or("sqlite3://stellar.db"),
    };

    let reference = match setting.split_once("://") {
        _ if setting.starts_with(FILE_PREFIX) => reuse_or_add_secret(setting, SecretKind::Database, KEY, node),
        Some(("sqlite3", path)) => {
            if node.take_field("validatorConfig.database").is_some() {
                node.record_dropped("spec.database", "the node's config names an SQLite database");
            }
            node.paths
                .extend(sqlite_files(path).into_iter().zip(sqlite_files(DATABASE)));
            return Ok(());
        }
        Some(("postgresql" | "postgres", rest)) => {
            let keywords = replace_local_host(&postgres::keywords(setting).unwrap_or_else(|| rest.to_owned()), node);
            node.store_secret(SecretKind::Database, KEY, &format!("postgresql://{keywords}"))
        }
        _ => {
            return Err(file.error(
                KEY,
                None,
                "DATABASE is not a supported connection string: it must start with sqlite3:// or postgresql://",
            ));
        }
    };

    node.set_validator_field("database", json!({ "secretKeyRef": reference }));
    Ok(())
}

/// Lists the files of an SQLite database, with the main file last.
///
/// stellar-core keeps a second database, `stellar-misc.db`, next to `stellar.db` (`Database::getMiscDBName`).
fn sqlite_files(path: &str) -> Vec<String> {
    let misc = match path.rsplit_once('.') {
        Some((stem, extension)) => format!("{stem}-misc.{extension}"),
        None => format!("{path}-misc.db"),
    };
    let files = [&misc, path]
        .into_iter()
        .flat_map(|file| ["-shm", "-wal", ""].map(|end| format!("{file}{end}")));
    files.collect()
}

/// Returns the libpq connection string, with a placeholder for the host if that was local to the old machine or pod.
fn replace_local_host(keywords: &str, node: &mut ImportedNode) -> String {
    // The service file format has one `keyword=value` per line, which `connection_value` can search.
    let settings = postgres::service_file(keywords).unwrap_or_default();
    let host_key = if connection_value(&settings, "hostaddr").is_some() {
        "hostaddr"
    } else {
        "host"
    };
    let host = connection_value(&settings, host_key).unwrap_or_default();
    dependencies::check_connection(|key| connection_value(&settings, key), node);

    if !host.split(',').all(dependencies::is_local) {
        for name in host.split(',') {
            dependencies::check_host("DATABASE", name, node);
        }
        return keywords.to_owned();
    }

    node.add_note(if node.is_outside_kubernetes() {
        "PostgreSQL runs on the old node's machine. Make the database reachable from the new pod, and set its host in \
         secrets/database.env"
    } else {
        "DATABASE points to a PostgreSQL or proxy inside the old pod, which stops with that pod. Run the database or \
         proxy elsewhere, and set its host in secrets/database.env"
    });

    let password = if connection_value(&settings, "password").is_none() {
        format!(" password={FILL_IN}")
    } else {
        String::new()
    };
    // Remove the old host. A quoted value is not matched, which is harmless: libpq uses the last value of a keyword.
    let other_keywords = format!(" {keywords} ").replace(&format!(" {host_key}={host} "), " ");
    format!("{}{password} {host_key}={FILL_IN}", other_keywords.trim())
}

/// Looks up a keyword in connection settings that have one `keyword=value` per line.
fn connection_value<'a>(settings: &'a str, keyword: &str) -> Option<&'a str> {
    settings
        .lines()
        .find_map(|line| line.strip_prefix(keyword)?.strip_prefix('='))
}
