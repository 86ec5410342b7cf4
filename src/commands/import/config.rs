//! Sorts the keys of a `stellar-core.cfg` into fields, Secrets, `quorumSet` and `coreConfig`. Pure.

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

/// The keys that are a field of `validatorConfig` as they stand.
const FIELDS: [(&str, &str); 4] = [
    ("NODE_HOME_DOMAIN", "homeDomain"),
    ("PEER_PORT", "peerPort"),
    ("KNOWN_PEERS", "knownPeers"),
    ("CATCHUP_COMPLETE", "catchupComplete"),
];
/// The keys that have a function of their own here.
const CONVERTED: [&str; 5] = [
    "NETWORK_PASSPHRASE",
    "NODE_SEED",
    "NODE_IS_VALIDATOR",
    "DATABASE",
    "BUCKET_DIR_PATH",
];
/// Begins a seed or a database that stellar-core reads from a file (`SecretManager.cpp`).
const FROM_FILE: &str = "$FILE:";

/// Adds the settings of a config to a node.
pub(super) fn convert(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    let mut config = file.table.clone();
    node.notes.extend(file.notes.iter().cloned());
    network(file, node)?;
    seed(file, &mut config, node)?;
    quorum(file, &mut config, node)?;
    archives::convert(&mut config, node);
    node.paths.push((
        file.text("BUCKET_DIR_PATH").unwrap_or(BUCKETS).to_owned(),
        BUCKETS.to_owned(),
    ));
    database(file, node)?;
    if !node.is_on_machine() {
        volumes::plan_transfer(node);
    }
    drop_unread(file, &mut config, node)?;
    dependencies::check_config(&config, node);
    sort(config, node);
    if file.input.name == node.input.name {
        for (key, field) in FIELDS
            .into_iter()
            .chain([("HISTORY", "history"), ("NODE_SEED", "seedSecretRef")])
        {
            let line = imported::find_line(&file.input.text, key, None);
            node.source_lines
                .extend(line.map(|line| (format!("spec.validatorConfig.{field}"), file.input.lines_before + line)));
        }
    }
    Ok(())
}

/// Leaves out the keys that its release has no use for.
fn drop_unread(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    const INVARIANTS: &str = "INVARIANT_CHECKS";
    let version = node.config_keys();
    config.retain(|key, _| {
        imported::unused_key_reason(key, version)
            .inspect(|reason| node.record_dropped(key, reason))
            .is_none()
    });
    // SDF's own example enables all of them, which no validator of a recent release can.
    if let Some(fault) = imported::first_conflict(config, version).filter(|fault| fault.key == INVARIANTS) {
        node.record_dropped(INVARIANTS, &format!("stellar-core would not start ({})", fault.message));
        config.remove(INVARIANTS);
    }
    imported::first_conflict(config, version).map_or(Ok(()), |fault| Err(file.error(fault.key, None, fault.message)))
}

fn sort(config: Table, node: &mut ImportedNode) {
    let (mut quorum, mut core) = (Table::new(), Table::new());
    for (key, value) in config.into_iter().filter(|(key, _)| !CONVERTED.contains(&key.as_str())) {
        if let Some((_, field)) = FIELDS.iter().find(|(known, _)| *known == key) {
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

fn network(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    let Some(passphrase) = file.text("NETWORK_PASSPHRASE") else {
        node.spec["network"] = node.take_field("network").unwrap_or_else(|| FILL_IN.into());
        return Ok(());
    };
    let network = Network::parse(passphrase);
    let refuse = |message: String| Err(file.error("NETWORK_PASSPHRASE", None, message));
    if network.passphrase() != passphrase {
        return refuse(format!(
            "a StellarNode takes {passphrase:?} for the name of SDF's network: write {:?} if you mean that",
            network.passphrase()
        ));
    }
    if node.spec["network"].as_str().is_some_and(|given| given != FILL_IN) && node.network() != network {
        return refuse("NETWORK_PASSPHRASE is not that of spec.network: correct the one that is not in use".to_owned());
    }
    node.spec["network"] = json!(if network.is_private() {
        passphrase.to_owned()
    } else {
        network.display_name()
    });
    Ok(())
}

fn seed(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    let reference = match file.text("NODE_SEED") {
        None if node.validator_field("seedSecretRef").is_string() || node.validator_field("kmsConfig").is_object() => {
            return Ok(());
        }
        None => node.store_secret(SecretKind::Seed, labels::SEED_KEY, FILL_IN),
        Some(given) if given.starts_with(FROM_FILE) => from_file(given, SecretKind::Seed, labels::SEED_KEY, node),
        Some(given) => {
            let (seed, name) = seed_and_name(given);
            let seed = Seed::parse(seed).map_err(|error| {
                file.error(
                    "NODE_SEED",
                    None,
                    format!("{error}: correct NODE_SEED, or remove it and fill it in later"),
                )
            })?;
            // The pod knows its seed only as `self`, unless another validator has that name.
            if let Some(name) = name.filter(|name| *name != "self") {
                let is_taken = core_config::write(config).contains("self\"");
                core_config::substitute(
                    config,
                    &format!("${name}"),
                    if is_taken { seed.public_key() } else { "$self" },
                );
            }
            node.public_key = Some(seed.public_key().to_owned());
            node.store_secret(SecretKind::Seed, labels::SEED_KEY, seed.expose())
        }
    };
    node.set_validator_field("seedSecretRef", &reference["name"]);
    node.set_validator_field(
        "seedSecretKey",
        Some(&reference["key"]).filter(|key| **key != labels::SEED_KEY),
    );
    Ok(())
}

/// The reference to the Secret that the old pod mounts at a `$FILE:`, or to one that is left to fill in.
fn from_file(given: &str, secret: SecretKind, key: &str, node: &mut ImportedNode) -> Value {
    let path = given.trim_start_matches(FROM_FILE);
    let mounted = node.find_mounted_volume(path).and_then(|(volume, inner)| {
        let item = array_items(&volume["secret"]["items"])
            .iter()
            .find(|item| item["path"] == inner);
        let key = item.map_or_else(|| json!(inner), |item| item["key"].clone());
        Some(json!({ "name": volume["secret"].get("secretName")?, "key": key }))
    });
    mounted.unwrap_or_else(|| {
        node.add_note(format!("secrets/{secret}.env needs the content of {path}"));
        node.store_secret(secret, key, FILL_IN)
    })
}

fn quorum(file: &ConfigFile, config: &mut Table, node: &mut ImportedNode) -> Result<(), InputError> {
    let is_whole = !matches!(node.origin, Origin::StellarK8s);
    let is_watcher = is_whole && config.get("NODE_IS_VALIDATOR") != Some(&true.into());
    let may_be_alone = !is_watcher && file.text("NODE_HOME_DOMAIN").is_some();
    let mut keys = ["QUORUM_SET", "VALIDATORS"]
        .into_iter()
        .chain(may_be_alone.then_some("HOME_DOMAINS"));
    let Some(key) = keys.find(|key| config.contains_key(*key)) else {
        let message = "it has neither [QUORUM_SET] nor [[VALIDATORS]]: give the config with which the validator runs";
        return if is_whole {
            Err(file.input.error(None, message))
        } else {
            Ok(())
        };
    };
    let own = node.public_key.as_deref();
    let watched = imported::watcher_quorum_set(config);
    let (set, problem) = match config.contains_key("VALIDATORS") && file.text("NODE_HOME_DOMAIN").is_none() {
        true => leave_domain_open(config, own),
        false => imported::validator_quorum_set(config, own),
    };
    let change = match [watched, set].map(|set| set.map(thresholds)) {
        [Some(old), Some(new)] if old != new => {
            format!(". stellar-core adds it to [[VALIDATORS]], so the threshold of its set goes from {old} to {new}")
        }
        _ => String::new(),
    };
    match (problem, is_watcher) {
        (Some(problem), false) => return Err(file.error(key, None, problem)),
        (Some(problem), true) => {
            let message = format!("this node only watches, and as a validator it is refused: {problem}{change}");
            return Err(file.error(key, None, message));
        }
        (None, true) => node.add_note(format!(
            "NODE_IS_VALIDATOR is not true, so the old node only watches. The new one votes, and no other node may vote with its seed{change}"
        )),
        (None, false) if key == "HOME_DOMAINS" => {
            config.extend(toml::toml! { QUORUM_SET = { VALIDATORS = ["$self"] } });
            node.add_note("it lists no other validator, so it trusts only itself: quorumSet now says that as [QUORUM_SET]");
        }
        (None, false) => {}
    }
    Ok(())
}

/// The threshold of a set, with those of its inner sets: `2 of 2 (2 of 3, 3 of 5)`.
fn thresholds(set: QuorumSet) -> String {
    let top = format!("{} of {}", set.threshold, set.entry_count());
    let mut inner: Vec<_> = set.inner.into_iter().map(thresholds).collect();
    inner.sort();
    if inner.is_empty() {
        top
    } else {
        format!("{top} ({})", inner.join(", "))
    }
}

/// Leaves the home domain to fill in. It also gets an entry, unless a listed domain lacks a validator. Returns the set,
/// and its problem if it is valid with no domain.
fn leave_domain_open(config: &mut Table, own: Option<&str>) -> (Option<QuorumSet>, Option<String>) {
    config.insert("NODE_HOME_DOMAIN".to_owned(), FILL_IN.into());
    let lacks_one = |entry: &&toml::Value| {
        let members = entries(config, "VALIDATORS")
            .iter()
            .filter(|member| string_field(member, "PUBLIC_KEY") != own);
        let count = members
            .filter(|member| member.get("HOME_DOMAIN") == entry.get("HOME_DOMAIN"))
            .count();
        count == 0 || count == 2 && matches!(string_field(entry, "QUALITY"), Some("HIGH" | "CRITICAL"))
    };
    if let Some(entry) = entries(config, "HOME_DOMAINS").iter().find(lacks_one) {
        let mut trial = config.clone();
        trial.insert(
            "NODE_HOME_DOMAIN".to_owned(),
            string_field(entry, "HOME_DOMAIN").unwrap_or_default().into(),
        );
        // Without a problem there, that domain is taken for its own.
        if let valid @ (_, None) = imported::validator_quorum_set(&trial, own) {
            return valid;
        }
    }
    // A higher quality needs three validators.
    add_entry(
        config,
        "HOME_DOMAINS",
        toml::toml! { HOME_DOMAIN = FILL_IN QUALITY = "MEDIUM" }.into(),
    );
    imported::validator_quorum_set(config, own)
}

fn database(file: &ConfigFile, node: &mut ImportedNode) -> Result<(), InputError> {
    const KEY: &str = "DATABASE";
    let given = match file.text(KEY) {
        None if node.validator_field("database").is_object() => return Ok(()),
        given => given.unwrap_or("sqlite3://stellar.db"),
    };
    let reference = match given.split_once("://") {
        _ if given.starts_with(FROM_FILE) => from_file(given, SecretKind::Database, KEY, node),
        Some(("sqlite3", path)) => {
            if node.take_field("validatorConfig.database").is_some() {
                node.record_dropped("spec.database", "its config names an SQLite database");
            }
            node.paths
                .extend(sqlite_files(path).into_iter().zip(sqlite_files(DATABASE)));
            return Ok(());
        }
        Some(("postgresql" | "postgres", rest)) => {
            let keywords = reachable(&postgres::keywords(given).unwrap_or_else(|| rest.to_owned()), node);
            node.store_secret(SecretKind::Database, KEY, &format!("postgresql://{keywords}"))
        }
        _ => {
            return Err(file.error(
                KEY,
                None,
                "DATABASE names no database: begin it with sqlite3:// or postgresql://",
            ));
        }
    };
    node.set_validator_field("database", json!({ "secretKeyRef": reference }));
    Ok(())
}

/// The files of an SQLite database (`Database::getMiscDBName`). The main one is the last.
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

/// The keywords of a connection, with the host left to fill in if it is the old machine or pod.
fn reachable(keywords: &str, node: &mut ImportedNode) -> String {
    let settings = postgres::service_file(keywords).unwrap_or_default();
    let value = |key: &str| {
        settings
            .lines()
            .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    };
    let host = value("hostaddr").or_else(|| value("host")).unwrap_or_default();
    dependencies::check_connection(value, node);
    if !host.split(',').all(dependencies::is_local) {
        host.split(',')
            .for_each(|name| dependencies::check_host("DATABASE", name, node));
        return keywords.to_owned();
    }
    node.add_note(match node.is_on_machine() {
        true => "PostgreSQL runs beside the old node. Let the new pod reach it, and write that host into secrets/database.env",
        false => "DATABASE names no other host, and a PostgreSQL or proxy in the old pod stops with it. Run that elsewhere, and \
                  write its host into secrets/database.env",
    });
    // Of two values for one keyword, the last counts.
    let key = if value("hostaddr").is_some() {
        "hostaddr"
    } else {
        "host"
    };
    let password = if value("password").is_none() {
        format!(" password={FILL_IN}")
    } else {
        String::new()
    };
    let others = format!(" {keywords} ").replace(&format!(" {key}={host} "), " ");
    format!("{}{password} {key}={FILL_IN}", others.trim())
}
