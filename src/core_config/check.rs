//! Checks whether stellar-core would start with a validator's settings.
//!
//! The user supplies two fragments of `stellar-core.cfg`, `quorumSet` and `coreConfig`. [`check_validator`] checks each
//! field of the spec separately, so that an error can name its field. [`check_document`] checks a complete config. Each
//! message says what is wrong and how to fix it, and an empty list means that the settings are valid.

use toml::{Table, Value};

use super::problems::{Problem, Problems};
use super::quorum::{ParsedQuorum, parse_quorum, parse_weakest_member_quorum, representative_domains};
use super::render::peers_key;
use super::{Keys as CoreVersion, QuorumSet, address, archive_urls, archives, document, keys};
use crate::crd::{PeersAs, ValidatorConfig};
use crate::labels;

/// Returns the problems in a validator's peers, archive URLs, `coreConfig` and `quorumSet`.
pub fn check_validator(config: &ValidatorConfig, version: CoreVersion) -> Vec<Problem> {
    let mut problems = Vec::new();

    let messages = config.known_peers.iter().filter_map(|peer| address::problem(peer));
    problems.extend(in_field("spec.validatorConfig.knownPeers", messages.collect()));

    let extra_advice = ", or configure the commands for another kind of store under [HISTORY.name] in coreConfig";
    let messages = config
        .history_archive_urls
        .iter()
        .filter_map(|url| archive_urls::problem(url, extra_advice));
    problems.extend(in_field("spec.validatorConfig.historyArchiveUrls", messages.collect()));

    if let Some(text) = &config.core_config {
        let has_external_database = config.database.is_some();
        let mut messages = core_config_problems(text, version, has_external_database);
        // The operator writes the peers to `KNOWN_PEERS` or `PREFERRED_PEERS`, so the user may not set that key.
        // `KNOWN_PEERS` is always reserved, and has been reported already.
        let key = peers_key(config.peers_as());
        if key != labels::KNOWN_PEERS && parse_core_config(config).contains_key(key) {
            messages.push(format!(
                "{key} is set by the operator because peersAs is Preferred: list your own peers in \
                 spec.validatorConfig.knownPeers"
            ));
        }
        problems.extend(in_field("spec.validatorConfig.coreConfig", messages));
    }

    if let Some(text) = &config.quorum_set {
        let messages = quorum_text_problems(text, config);
        problems.extend(in_field("spec.validatorConfig.quorumSet", messages));
    }

    problems
}

fn in_field(field: &'static str, messages: Problems) -> impl Iterator<Item = Problem> {
    messages
        .into_vec()
        .into_iter()
        .map(move |message| Problem { field, message })
}

fn quorum_text_problems(text: &str, config: &ValidatorConfig) -> Problems {
    let mut problems = Problems::default();
    let quorum = match document::parse_untrusted("quorumSet", text) {
        Ok(quorum) => quorum,
        Err(error) => {
            problems.push(format!(
                "{error}: use the part of stellar-core.cfg that begins with [QUORUM_SET] or [[VALIDATORS]]"
            ));
            return problems;
        }
    };

    let core_config = parse_core_config(config);
    for key in quorum.keys().filter(|key| core_config.contains_key(*key)) {
        problems.push(format!("{key} is given in quorumSet and in coreConfig: keep one"));
    }

    problems.append(quorum_problems(quorum, &core_config, config.home_domain.as_deref()));
    problems
}

/// Returns warnings about a `quorumSet` that is valid but risky.
pub fn quorum_warnings(config: &ValidatorConfig) -> Vec<String> {
    match failures_tolerated(config) {
        Some(0) => vec![
            "this quorum set tolerates no failure: restarting any of its members can halt this validator for a few \
             ledgers; 4 equal validators with THRESHOLD_PERCENT=67 would tolerate one failure"
                .to_owned(),
        ],
        Some(_) | None => Vec::new(),
    }
}

/// Returns a warning if the validator dials only preferred peers, but the discovered peers are not listed as preferred.
pub fn preferred_warning(config: &ValidatorConfig) -> Option<String> {
    let core_config = parse_core_config(config);
    if !document::is_enabled(&core_config, "PREFERRED_PEERS_ONLY") || config.peers_as() != PeersAs::Known {
        return None;
    }

    Some(
        "PREFERRED_PEERS_ONLY is true and the discovered peers go into KNOWN_PEERS, so this validator connects to none \
         of them: set spec.validatorConfig.peersAs to Preferred, or remove PREFERRED_PEERS_ONLY"
            .to_owned(),
    )
}

/// Returns `true` if `coreConfig` sets only `PREFERRED_PEER_KEYS`, as written by `stellar-operator init`.
///
/// Every stellar-core release is assumed to know this key. The webhook therefore omits its warning that the keys of a
/// newer release cannot be checked.
pub(crate) fn has_only_preferred_peer_keys(text: &str) -> bool {
    document::parse_untrusted("coreConfig", text).is_ok_and(|core| core.keys().eq(["PREFERRED_PEER_KEYS"]))
}

/// Returns `true` if the validator is a quorum by itself.
///
/// The public key is unknown here, so a written `quorumSet` counts only if it contains nothing but `$self`.
pub fn trusts_only_itself(config: &ValidatorConfig) -> bool {
    if let Some(generated) = &config.quorum {
        return generated.is_alone;
    }

    valid_quorum_set(config, parse_without_own_public_key).is_some_and(|set| set.keys() == ["$self"])
}

/// Returns how many validators in `quorumSet` can fail without halting this validator, or `None` without a valid set.
pub fn failures_tolerated(config: &ValidatorConfig) -> Option<usize> {
    // The validator's public key is unknown, but it probably has a `[[VALIDATORS]]` entry. To avoid counting it twice,
    // one entry is taken to be its own: the entry that gives the lowest result.
    let set = valid_quorum_set(config, parse_weakest_member_quorum)?;
    Some(set.min_failures_to_block().saturating_sub(1))
}

/// Parses `quorumSet` with `parse`. Returns `None` if the field is absent or has a problem.
fn valid_quorum_set(config: &ValidatorConfig, parse: fn(&Table) -> ParsedQuorum) -> Option<QuorumSet> {
    let mut quorum = document::parse_untrusted("quorumSet", config.quorum_set.as_deref()?).ok()?;
    inherit_quorum_keys(&mut quorum, &parse_core_config(config));

    parse_standalone_quorum(&quorum, config.home_domain.as_deref(), parse).into_valid_set()
}

/// Returns the problems in `coreConfig`, including keys that are reserved for the operator.
pub(super) fn core_config_problems(toml: &str, version: CoreVersion, has_external_database: bool) -> Problems {
    let mut table = match document::parse_untrusted("coreConfig", toml) {
        Ok(table) => table,
        Err(error) => return Problems::from_iter([error.to_string()]),
    };

    let mut problems = Problems::default();
    for (key, value) in &table {
        match keys::reserved_key_advice(key) {
            Some(advice) => problems.push(format!(
                "{key} belongs to the operator and cannot be set here: {advice}"
            )),
            None => problems.extend(keys::problems(key, value, version)),
        }
    }

    if has_external_database {
        set_postgres_placeholder(&mut table);
    }
    problems.extend(cross_key_problems(&table, version));
    problems
}

/// Returns warnings about keys in `coreConfig` or `captiveCoreConfig` that stellar-core may not know, ignores, or needs
/// a file for.
pub fn key_warnings(toml: &str, version: CoreVersion) -> Vec<String> {
    let table = document::parse_untrusted("the text", toml).unwrap_or_default();
    let warnings = table
        .iter()
        .filter_map(|(key, value)| keys::warning(key, value, version));
    warnings.collect::<Problems>().into_vec()
}

/// Makes the checks see a PostgreSQL database. The real connection string is in a Secret that only the pod may read.
pub(super) fn set_postgres_placeholder(table: &mut Table) {
    table.insert("DATABASE".to_owned(), Value::String("postgresql://".to_owned()));
}

/// Returns the problems in a complete config. `own_key` is the validator's public key, if known.
pub(super) fn check_document(table: &Table, own_key: Option<&str>, version: CoreVersion) -> Problems {
    let mut problems: Problems = table
        .iter()
        .flat_map(|(key, value)| keys::problems(key, value, version))
        .collect();
    problems.extend(cross_key_problems(table, version));
    problems.append(parse_quorum(table, own_key).problems);
    problems
}

/// Returns the problems in a parsed `quorumSet`, given the parsed `coreConfig`.
pub(super) fn quorum_problems(mut quorum: Table, core_config: &Table, home_domain: Option<&str>) -> Problems {
    let mut problems = Problems::default();
    for (key, value) in &quorum {
        if keys::QUORUM_KEYS.contains(&key.as_str()) {
            // `Listed` accepts a key that any release knows.
            problems.extend(keys::problems(key, value, CoreVersion::Listed));
        } else {
            problems.push(format!(
                "{key} does not belong in quorumSet, which accepts only {}",
                keys::QUORUM_KEYS.join(", ")
            ));
        }
    }

    if !quorum.contains_key("QUORUM_SET") && !quorum.contains_key("VALIDATORS") {
        problems.push(
            "quorumSet has neither [QUORUM_SET] nor [[VALIDATORS]]: name the validators to trust, as [QUORUM_SET] with \
             THRESHOLD_PERCENT and VALIDATORS, or as [[HOME_DOMAINS]] and [[VALIDATORS]]"
            .to_owned(),
        );
        return problems;
    }

    inherit_quorum_keys(&mut quorum, core_config);
    problems.append(parse_standalone_quorum(&quorum, home_domain, parse_without_own_public_key).problems);
    problems
}

/// Copies the keys that affect a quorum set from `coreConfig`, unless `quorumSet` sets them itself.
fn inherit_quorum_keys(quorum: &mut Table, core_config: &Table) {
    for key in ["UNSAFE_QUORUM", "FAILURE_SAFETY", "NODE_NAMES"] {
        if !quorum.contains_key(key)
            && let Some(value) = core_config.get(key)
        {
            quorum.insert(key.to_owned(), value.clone());
        }
    }
}

/// Parses `coreConfig`. Returns an empty table if the field is absent or invalid.
fn parse_core_config(config: &ValidatorConfig) -> Table {
    let text = config.core_config.as_deref().unwrap_or_default();
    document::parse_untrusted("coreConfig", text).unwrap_or_default()
}

/// Parses `quorumSet` without the rest of the config.
///
/// A validator without a home domain is tried in each listed domain, and the result with the fewest problems wins. If
/// the missing domain matters, the check of the complete config reports it.
fn parse_standalone_quorum(
    quorum: &Table,
    home_domain: Option<&str>,
    parse: fn(&Table) -> ParsedQuorum,
) -> ParsedQuorum {
    if let Some(domain) = home_domain {
        return parse(&with_home_domain(quorum, domain));
    }

    let mut best: Option<ParsedQuorum> = None;
    for domain in representative_domains(quorum) {
        let parsed = parse(&with_home_domain(quorum, domain));
        if parsed.problems.is_empty() {
            return parsed;
        }
        if best
            .as_ref()
            .is_none_or(|best| parsed.problems.len() < best.problems.len())
        {
            best = Some(parsed);
        }
    }

    best.unwrap_or_else(|| parse(quorum))
}

fn with_home_domain(quorum: &Table, domain: &str) -> Table {
    let mut document = quorum.clone();
    document.insert("NODE_HOME_DOMAIN".to_owned(), Value::String(domain.to_owned()));
    document
}

fn parse_without_own_public_key(document: &Table) -> ParsedQuorum {
    parse_quorum(document, None)
}

/// Returns the problems that involve several keys, including those in the history archives.
fn cross_key_problems(table: &Table, version: CoreVersion) -> Vec<String> {
    let mut problems: Problems = keys::problems_together(table, version).into_iter().collect();
    if let Some(history) = table.get("HISTORY") {
        problems.extend(history_problems(history));
    }
    problems.append(archives::problems(table));
    problems.into_vec()
}

/// Checks that `HISTORY` is a table of archives, each of which has only the strings `get`, `put` and `mkdir`.
pub(super) fn history_problems(history: &Value) -> Vec<String> {
    let Some(archives) = history.as_table() else {
        return vec!["HISTORY is not a table: define each archive under [HISTORY.name]".to_owned()];
    };

    let mut problems = Problems::default();
    for (name, archive) in archives {
        let Some(commands) = archive.as_table() else {
            problems.push(format!(
                "HISTORY.{name} is {}: define the archive as a table under [HISTORY.{name}]",
                keys::describe_value(archive)
            ));
            continue;
        };
        for (key, value) in commands {
            if !matches!(key.as_str(), "get" | "put" | "mkdir") {
                problems.push(format!(
                    "[HISTORY.{name}] has no key {key:?}: it takes get, put and mkdir"
                ));
            } else if !value.is_str() {
                problems.push(format!(
                    "HISTORY.{name}.{key} is {}: the command must be a string",
                    keys::describe_value(value)
                ));
            }
        }
    }

    problems.into_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::fixtures::validator_config;

    #[test]
    fn trusts_only_itself_is_true_only_when_quorum_set_is_just_self() {
        let key = "GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y";

        for (case, validators, expected) in [
            ("only $self", "\"$self\"".to_owned(), true),
            ("$self and a key", format!("\"$self\", \"{key}\""), false),
            ("only a key", format!("\"{key}\""), false),
        ] {
            let quorum_set = format!("[QUORUM_SET]\nTHRESHOLD_PERCENT=100\nVALIDATORS=[{validators}]");
            let config = validator_config(&quorum_set, "UNSAFE_QUORUM=true\nFAILURE_SAFETY=0");

            assert_eq!(check_validator(&config, CoreVersion::Listed), [], "{case}");
            assert_eq!(trusts_only_itself(&config), expected, "{case}");
        }
    }
}
