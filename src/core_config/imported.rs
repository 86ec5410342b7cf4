//! Judges a whole `stellar-core.cfg` that was written for use elsewhere, and finds the place of a problem in it.

use toml::de::DeTable;
use toml::{Table, Value};

use super::keys::{self, KeySupport};
use super::quorum::{config_for_member, entry_problems, parse_quorum, parse_watcher_quorum};
use super::{Keys, QuorumSet, check};

/// A problem, with its key of the top level and the number of its entry in that list.
#[derive(Debug)]
pub(crate) struct LocatedProblem<'a> {
    pub(crate) key: &'a str,
    pub(crate) entry: Option<usize>,
    pub(crate) message: String,
}

/// The line of a key or of its entry, from 1, in a text that has passed [`parse_given`](super::parse_given).
pub(crate) fn find_line(text: &str, key: &str, entry: Option<usize>) -> Option<usize> {
    let table = DeTable::parse(text).ok()?.into_inner();
    let (name, value) = table.iter().find(|(name, _)| name.get_ref() == key)?;
    let entry = entry.and_then(|entry| value.get_ref().get(entry));
    let start = entry.map_or_else(|| name.span(), toml::Spanned::span).start;
    Some(text.get(..start)?.matches('\n').count() + 1)
}

/// Why a key has no effect in a version, or stops it. An unknown version counts as the newest listed one.
pub(crate) fn unused_key_reason(key: &str, version: Keys) -> Option<String> {
    let version = match version {
        Keys::Of { .. } => version,
        Keys::Listed | Keys::PerhapsMore => Keys::Of {
            release: *keys::releases().last()?,
            tests: false,
        },
    };
    match keys::key_support(key, version) {
        KeySupport::Known(rows) => rows.last()?.is_ignored().then(|| format!("{version} ignores it")),
        KeySupport::RemovedIn(release) => Some(format!("it was removed in stellar-core {release}")),
        KeySupport::TestsOnly => Some("only test builds of stellar-core know it".to_owned()),
        KeySupport::AddedIn(_) | KeySupport::Unknown => None,
    }
}

/// The first problem of a single key, archive or entry.
pub(crate) fn first_problem(config: &Table, version: Keys) -> Option<LocatedProblem<'_>> {
    let mut read = config
        .iter()
        .filter(|(key, _)| unused_key_reason(key, version).is_none());
    let of_key = read.find_map(|(key, value)| {
        // An unknown key may be a new one. An unknown table would take validators or archives out of the config.
        let is_table = value.is_table() || value.get(0).is_some_and(Value::is_table);
        let mut problems = keys::problems(key, value, if is_table { Keys::Listed } else { version });
        if key == "HISTORY" {
            problems.extend(check::history_problems(value));
        }
        Some(LocatedProblem {
            key,
            entry: None,
            message: problems.into_iter().next()?,
        })
    });
    of_key.or_else(|| first_bad_entry(config))
}

/// An entry can be wrong by those before it, so this looks for the shortest list with a problem.
fn first_bad_entry(config: &Table) -> Option<LocatedProblem<'static>> {
    let mut lists = Table::new();
    ["HOME_DOMAINS", "VALIDATORS"].into_iter().find_map(|key| {
        let all = config.get(key)?;
        let mut problem = |value: Value| {
            lists.insert(key.to_owned(), value);
            entry_problems(&lists).into_vec().into_iter().next()
        };
        let message = problem(all.clone())?;
        let entry = all.as_array().map(|entries| {
            let places: Vec<usize> = (0..entries.len()).collect();
            places.partition_point(|&last| problem(entries[..=last].to_vec().into()).is_none())
        });
        Some(LocatedProblem { key, entry, message })
    })
}

/// The quorum set and its first problem, in the pod of the validator with this key.
pub(crate) fn validator_quorum_set(config: &Table, own: Option<&str>) -> (Option<QuorumSet>, Option<String>) {
    let consensus = parse_quorum(&config_for_member(config, own.unwrap_or_default()), own);
    (consensus.set, consensus.problems.into_vec().into_iter().next())
}

/// The quorum set of a node that does not vote.
pub(crate) fn watcher_quorum_set(config: &Table) -> Option<QuorumSet> {
    parse_watcher_quorum(config).set
}

/// The first problem of a validator's keys in combination, at a key without which it is gone.
pub(crate) fn first_conflict(config: &Table, version: Keys) -> Option<LocatedProblem<'_>> {
    let message = keys::problems_together(config, version).into_iter().next()?;
    let key = config
        .keys()
        .filter(|key| keys::reserved_key_advice(key).is_none())
        .find(|key| {
            let mut others = config.clone();
            others.remove(*key);
            !keys::problems_together(&others, version).contains(&message)
        })?;
    Some(LocatedProblem {
        key,
        entry: None,
        message,
    })
}
