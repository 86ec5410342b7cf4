//! Finds and removes a validator's own entry in a `[[VALIDATORS]]` list that its whole group shares.
//!
//! Outside the pod, the validator's public key is often unknown, so a config is checked for the entries (*members*) or
//! home domains that could be the validator's. Many would give the same result, so only one *representative* of each
//! kind is tried. `document` is the parsed config.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};

use super::table::Quality;
use super::tables;
use crate::core_config::document::{get_non_empty_str, get_str, substitute};

/// Adapts a shared config to the validator with this public key.
///
/// The validator's own `[[VALIDATORS]]` entry is removed, because stellar-core adds the validator itself and would
/// refuse the duplicate (stellar-core issue 5176). References to that entry's `$name` are replaced with the key.
pub(crate) fn config_for_member(document: &Table, own_key: &str) -> Table {
    let mut document = document.clone();
    let mut name = None;
    if let Some(Value::Array(entries)) = document.get_mut("VALIDATORS") {
        entries.retain(|entry| {
            let is_own = entry.get("PUBLIC_KEY").and_then(Value::as_str) == Some(own_key);
            if is_own {
                name = entry.get("NAME").and_then(Value::as_str).map(str::to_owned);
            }
            !is_own
        });
        if entries.is_empty() && name.is_some() {
            document.remove("VALIDATORS");
        }
    }

    if let Some(name) = name {
        substitute(&mut document, &format!("${name}"), own_key);
    }
    document
}

/// Returns the public keys of the `[[VALIDATORS]]` entries that could be the validator's own.
///
/// The candidates are the entries in the validator's home domain, restricted to `name` if that is given. Only two
/// things about an entry affect the checks: whether it has an archive, and whether the config refers to it by name. To
/// bound the work, only the first entry with each combination is returned.
pub(crate) fn representative_members<'a>(document: &'a Table, name: Option<&'a str>) -> impl Iterator<Item = &'a str> {
    let home_domain = document.get("NODE_HOME_DOMAIN");
    let mut referenced_names = BTreeSet::new();
    for value in document.values() {
        collect_name_references(value, &mut referenced_names);
    }

    let mut seen = BTreeSet::new();
    tables(document, "VALIDATORS")
        .into_iter()
        .filter(move |entry| entry.get("HOME_DOMAIN") == home_domain)
        .filter(move |entry| name.is_none() || get_str(entry, "NAME") == name)
        .filter_map(move |entry| {
            let key = get_str(entry, "PUBLIC_KEY")?;
            let has_archive = get_non_empty_str(entry, "HISTORY").is_some();
            let is_referenced = get_str(entry, "NAME").is_some_and(|name| referenced_names.contains(name));
            let is_first_of_its_kind = seen.insert((has_archive, is_referenced));
            is_first_of_its_kind.then_some(key)
        })
}

/// Returns the home domains to try for a validator that has none.
///
/// Only a domain's quality and its number of validators affect the checks, so only the first domain with each
/// combination is returned. Numbers above three count as three, which is the most that any quality requires.
pub(crate) fn representative_domains(document: &Table) -> impl Iterator<Item = &str> {
    let mut sizes: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in tables(document, "VALIDATORS") {
        if let Some(home_domain) = entry.get("HOME_DOMAIN").and_then(Value::as_str) {
            *sizes.entry(home_domain).or_default() += 1;
        }
    }

    let mut seen = BTreeSet::new();
    tables(document, "HOME_DOMAINS").into_iter().filter_map(move |entry| {
        let domain = entry.get("HOME_DOMAIN")?.as_str()?;
        let quality = entry.get("QUALITY").and_then(Value::as_str).and_then(Quality::parse);
        let size = sizes.get(domain).copied().unwrap_or_default().min(3);
        let is_first_of_its_kind = seen.insert((quality, size));
        is_first_of_its_kind.then_some(domain)
    })
}

/// Collects the names in strings of the form `$name`.
fn collect_name_references<'a>(value: &'a Value, names: &mut BTreeSet<&'a str>) {
    match value {
        Value::String(text) => names.extend(text.strip_prefix('$')),
        Value::Array(items) => items.iter().for_each(|item| collect_name_references(item, names)),
        Value::Table(table) => table.values().for_each(|value| collect_name_references(value, names)),
        Value::Integer(_) | Value::Float(_) | Value::Boolean(_) | Value::Datetime(_) => {}
    }
}
