//! Checks a complete `stellar-core.cfg` that a user wants to import, and locates each problem in the file.
//!
//! The ordinary checks return only messages. The functions here also work out which key or list entry is responsible,
//! so that `stellar-operator import` can print a line number.
//!
//! A [`Keys`] value selects the valid config keys. [`Keys::Of`] has the keys of one stellar-core release. If the
//! release is unknown, `Keys::Listed` accepts only the keys that the operator knows, whereas `Keys::PerhapsMore` also
//! allows for the keys of a newer release.

use toml::de::DeTable;
use toml::{Table, Value};

use super::keys::{self, KeySupport};
use super::quorum::{config_for_member, entry_problems, parse_quorum, parse_watcher_quorum};
use super::{Keys, QuorumSet, check};

/// A problem and its location in the config.
#[derive(Debug)]
pub(crate) struct LocatedProblem<'a> {
    /// The top-level key.
    pub(crate) key: &'a str,
    /// The index of the entry, if the key is a list such as `[[VALIDATORS]]`.
    pub(crate) entry: Option<usize>,
    pub(crate) message: String,
}

/// Returns the line number, starting at 1, of a top-level key or of one of its entries.
///
/// This function applies no size limits, so `text` must have passed [`parse_untrusted`](super::parse_untrusted).
pub(crate) fn find_line(text: &str, key: &str, entry: Option<usize>) -> Option<usize> {
    let table = DeTable::parse(text).ok()?.into_inner();
    let (name, value) = table.iter().find(|(name, _)| name.get_ref() == key)?;
    let span = match entry.and_then(|index| value.get_ref().get(index)) {
        Some(entry) => entry.span(),
        None => name.span(),
    };

    Some(text.get(..span.start)?.matches('\n').count() + 1)
}

/// Returns the reason to drop a key that this version ignores, no longer knows, or knows only in test builds.
///
/// An unknown version is treated as the newest release that the operator knows.
pub(crate) fn unused_key_reason(key: &str, version: Keys) -> Option<String> {
    let version = match version {
        Keys::Of { .. } => version,
        // No version was given, or the tag names no release, as with `latest`.
        Keys::Listed | Keys::PerhapsMore => Keys::Of {
            release: *keys::releases().last()?,
            tests: false,
        },
    };

    match keys::key_support(key, version) {
        KeySupport::Known(definitions) if definitions.last()?.is_ignored() => Some(format!("{version} ignores it")),
        KeySupport::RemovedIn(release) => Some(format!("it was removed in stellar-core {release}")),
        KeySupport::TestsOnly => Some("only test builds of stellar-core know it".to_owned()),
        KeySupport::Known(_) | KeySupport::AddedIn(_) | KeySupport::ProvisionallyRemovedIn(_) | KeySupport::Unknown => {
            None
        }
    }
}

/// Returns the first problem in a single key, archive or list entry. Unused keys are skipped.
pub(crate) fn first_problem(config: &Table, version: Keys) -> Option<LocatedProblem<'_>> {
    for (key, value) in config {
        if unused_key_reason(key, version).is_some() {
            continue;
        }

        // An unknown key may belong to a newer release, but a misspelt table would silently drop validators or
        // archives. So tables are checked with `Keys::Listed`, which refuses every name that the operator does not
        // know.
        let is_table = value.is_table() || value.get(0).is_some_and(Value::is_table);
        let mut problems = keys::problems(key, value, if is_table { Keys::Listed } else { version });
        if key == "HISTORY" {
            problems.extend(check::history_problems(value));
        }

        if let Some(message) = problems.into_iter().next() {
            return Some(LocatedProblem {
                key,
                entry: None,
                message,
            });
        }
    }

    first_bad_entry(config)
}

/// Finds the first invalid entry of `[[HOME_DOMAINS]]` or `[[VALIDATORS]]`.
fn first_bad_entry(config: &Table) -> Option<LocatedProblem<'static>> {
    // The home domains stay in this table while the validators, which refer to them, are checked.
    let mut lists = Table::new();
    for key in ["HOME_DOMAINS", "VALIDATORS"] {
        let Some(list) = config.get(key) else {
            continue;
        };

        lists.insert(key.to_owned(), list.clone());
        if let Some(message) = entry_problems(&lists).into_vec().into_iter().next() {
            let entry = list.as_array().map(|entries| bisect_entries(lists, key, entries));
            return Some(LocatedProblem { key, entry, message });
        }
    }

    None
}

/// Returns the index of the first invalid entry, found by a binary search over the prefixes of `entries`.
///
/// An entry cannot be checked in isolation, because its only fault may be that it duplicates an earlier entry.
fn bisect_entries(mut lists: Table, key: &str, entries: &[Value]) -> usize {
    let indices: Vec<usize> = (0..entries.len()).collect();
    indices.partition_point(|&last| {
        lists.insert(key.to_owned(), Value::Array(entries[..=last].to_vec()));
        entry_problems(&lists).is_empty()
    })
}

/// Returns the quorum set that the validator with this public key would use, and the set's first problem.
pub(crate) fn validator_quorum_set(config: &Table, own_key: Option<&str>) -> (Option<QuorumSet>, Option<String>) {
    let parsed = parse_quorum(&config_for_member(config, own_key.unwrap_or_default()), own_key);
    (parsed.set, parsed.problems.into_vec().into_iter().next())
}

/// Returns the quorum set that a watcher would use.
pub(crate) fn watcher_quorum_set(config: &Table) -> Option<QuorumSet> {
    parse_watcher_quorum(config).set
}

/// Returns the first problem that involves several keys, located at a key whose removal would solve it.
///
/// Keys that are reserved for the operator are never blamed. Returns `None` if no other key can be blamed.
pub(crate) fn first_conflict(config: &Table, version: Keys) -> Option<LocatedProblem<'_>> {
    let message = keys::problems_together(config, version).into_iter().next()?;
    let key = config
        .keys()
        .filter(|key| keys::reserved_key_advice(key).is_none())
        .find(|key| {
            let mut without_key = config.clone();
            without_key.remove(*key);
            !keys::problems_together(&without_key, version).contains(&message)
        })?;

    Some(LocatedProblem {
        key,
        entry: None,
        message,
    })
}
