//! Parses the quorum set of a config as stellar-core's `Config::processConfig` does.
//!
//! A quorum set is written either as an explicit `[QUORUM_SET]` (see `set`), or as `[[VALIDATORS]]` and
//! `[[HOME_DOMAINS]]` from which stellar-core derives the set (see `validators`). Unlike stellar-core, the parser
//! continues after an error, so that the user sees all problems at once.
//!
//! A whole group usually shares one `[[VALIDATORS]]` text that lists every validator. stellar-core adds the validator
//! itself to that list, so each pod first removes its own entry (`config_for_member`).
//!
//! Outside the pod, the validator's public key is often unknown, and so is the entry to remove. The parser then tries
//! each candidate: the entries with the validator's home domain, which this module calls *members*.

pub(crate) mod descriptions;
pub(crate) mod generated;
mod names;
pub(crate) mod organisation;
mod own_entry;
#[cfg(test)]
mod quorum_tests;
pub(crate) mod set;
pub(crate) mod split;
pub(crate) mod step;
pub(crate) mod table;
pub(crate) mod tolerance;
mod validators;

use std::collections::BTreeSet;

use stellar_strkey::ed25519::PublicKey;
use toml::{Table, Value};

use super::keys::describe_value;
use super::problems::Problems;
use super::{base, document};
use crate::crd::StellarNodeSpec;
use names::Names;
use table::{QuorumSet, ThresholdLevel, ValidatorEntry};

pub(crate) use own_entry::{config_for_member, representative_domains, representative_members};

/// Placeholder for the public key of a validator whose seed is not known here.
const SELF: &str = "$self";

/// The quorum set of a config, and its problems.
#[derive(Debug)]
pub(crate) struct ParsedQuorum {
    /// `None` if no set could be built. A set that is present may still have problems.
    pub(crate) set: Option<QuorumSet>,
    pub(crate) problems: Problems,
    /// Whether each individual entry is valid. If so, any problems concern the set as a whole.
    entries_are_valid: bool,
}

impl ParsedQuorum {
    /// Returns the quorum set, unless it has a problem.
    pub(super) fn into_valid_set(self) -> Option<QuorumSet> {
        if self.problems.is_empty() { self.set } else { None }
    }
}

/// Parses the quorum set of a validator. `own_key` is the validator's public key, if known.
///
/// Without a key, this first assumes that the validator has no entry in `[[VALIDATORS]]`. If the resulting set is
/// invalid, it accepts any member for which the set is valid.
pub(crate) fn parse_quorum(document: &Table, own_key: Option<&str>) -> ParsedQuorum {
    let parsed = Parser::new(document, own_key.unwrap_or(SELF)).parse();
    if own_key.is_some() || parsed.problems.is_empty() {
        return parsed;
    }
    // Counting the validator twice can make the set invalid, but cannot explain a malformed entry.
    if !parsed.entries_are_valid {
        return parsed;
    }

    // If the validator does have an entry, the first attempt counted it twice: under its key and as `SELF`.
    valid_member_quorums(document).next().unwrap_or(parsed)
}

/// Returns the quorum problems in the config of a watcher, such as a captive core. A missing quorum set is not
/// reported.
pub(crate) fn watcher_problems(document: &Table) -> Problems {
    parse_watcher_quorum(document).problems
}

pub(super) fn parse_watcher_quorum(document: &Table) -> ParsedQuorum {
    let mut parser = Parser::new(document, SELF);
    parser.is_validator = false;
    parser.parse()
}

/// Returns the problems in individual `HOME_DOMAINS` and `VALIDATORS` entries, without checking the resulting set.
pub(super) fn entry_problems(document: &Table) -> Problems {
    let mut parser = Parser::new(document, SELF);
    let domains = parser.parse_domains();
    parser.parse_validators(&domains);
    parser.problems
}

impl QuorumSet {
    /// Returns the quorum set that the validator with this spec and public key uses, with its entries sorted.
    ///
    /// Returns `None` if the node is not a validator, or if stellar-core would refuse its config.
    pub fn of_validator(spec: &StellarNodeSpec, own_key: &str) -> Option<Self> {
        let base = base::base_table(spec).ok()?;
        let mut set = parse_quorum(&config_for_member(&base, own_key), Some(own_key)).into_valid_set()?;
        set.sort();
        Some(set)
    }

    /// Returns the set in the text of a `quorumSet` that has only a `[QUORUM_SET]`, even if stellar-core would find it
    /// unsafe. `own_key` is the validator's public key, if known.
    pub(crate) fn from_explicit_text(text: &str, own_key: Option<&str>) -> Option<Self> {
        let document = document::parse_untrusted("quorumSet", text).ok()?;
        if document.contains_key("VALIDATORS") || !document.contains_key("QUORUM_SET") {
            return None;
        }
        Parser::new(&document, own_key.unwrap_or(SELF)).parse().set
    }
}

/// Returns `true` if the text of a `quorumSet` has `[[VALIDATORS]]` entries.
pub(crate) fn has_validator_entries(text: &str) -> bool {
    document::parse_untrusted("quorumSet", text).is_ok_and(|document| document.contains_key("VALIDATORS"))
}

/// Parses the quorum set of a validator whose key is unknown, to estimate how many failures the set tolerates.
///
/// The result is the valid set that tolerates the fewest failures, among the `[[VALIDATORS]]` entries that could be the
/// validator's own. If no entry gives a valid set, the validator is assumed to have no entry.
pub(crate) fn parse_weakest_member_quorum(document: &Table) -> ParsedQuorum {
    valid_member_quorums(document)
        .min_by_key(|parsed| parsed.set.as_ref().map(QuorumSet::min_failures_to_block))
        .unwrap_or_else(|| parse_quorum(document, None))
}

/// Parses the config as each member would, and returns the results that have no problems.
///
/// Where several members would give the same result, only one *representative* is tried.
fn valid_member_quorums(document: &Table) -> impl Iterator<Item = ParsedQuorum> {
    let own_name = None;
    representative_members(document, own_name)
        .map(move |key| Parser::new(&config_for_member(document, key), key).parse())
        .filter(|parsed| parsed.problems.is_empty())
}

/// Returns `true` if any string value in the config equals `text`.
pub(crate) fn contains_string(config: &Table, text: &str) -> bool {
    document::any_string(config, &|string| string == text)
}

/// Returns the entries of the array of tables `[[key]]`, or none if the key is absent or has another type.
pub(super) fn tables<'a>(document: &'a Table, key: &str) -> Vec<&'a Table> {
    let items = document.get(key).and_then(Value::as_array);
    items.into_iter().flatten().filter_map(Value::as_table).collect()
}

/// Parses the quorum settings of one config and collects their problems.
///
/// A `location` argument is the part of the config that an error message should name.
struct Parser<'a> {
    document: &'a Table,
    own_key: &'a str,
    is_validator: bool,
    names: Names,
    problems: Problems,
}

impl<'a> Parser<'a> {
    fn new(document: &'a Table, own_key: &'a str) -> Self {
        Self {
            document,
            own_key,
            is_validator: true,
            names: Names::default(),
            problems: Problems::default(),
        }
    }

    /// Reads the names, home domains and validators, then builds the set. A name must be defined before its first use.
    fn parse(mut self) -> ParsedQuorum {
        self.define_node_names();

        let domains = self.parse_domains();
        let mut entries = self.parse_validators(&domains);
        let has_explicit_set = self.document.contains_key("QUORUM_SET");
        // stellar-core adds the validator to the entries, except in a config that relies on `[QUORUM_SET]` alone.
        let has_only_explicit_set = has_explicit_set && entries.is_empty();
        if self.is_validator && !has_only_explicit_set {
            self.add_self(&mut entries, &domains);
        }

        for key in ["PREFERRED_PEER_KEYS", "SURVEYOR_KEYS"] {
            for text in self.strings(key) {
                self.parse_node_id(key, text);
            }
        }

        let entries_are_valid = self.problems.is_empty();
        let has_quorum_settings = has_explicit_set || !entries.is_empty();
        // A validator always needs a set. A watcher may lack quorum settings, because the operator can fill them in
        // later, so no set is built and no problem is reported for their absence.
        let set = if self.is_validator || (entries_are_valid && has_quorum_settings) {
            self.build_set(&entries)
        } else {
            None
        };

        ParsedQuorum {
            set,
            problems: self.problems,
            entries_are_valid,
        }
    }

    /// Builds and validates the quorum set. An explicit `[QUORUM_SET]` takes precedence over the set derived from
    /// `entries`.
    fn build_set(&mut self, entries: &[ValidatorEntry]) -> Option<QuorumSet> {
        let derived = self.derive_set(entries);

        // `level` is the lowest threshold that stellar-core considers safe. That is more than two thirds (`Byzantine`),
        // except that a majority is enough for a set derived from a single home domain.
        let (set, level) = match self.document.get("QUORUM_SET") {
            Some(table) => {
                let depth = 0;
                let set = self.parse_explicit_set("QUORUM_SET", table, depth);
                if !entries.is_empty() && !self.allows_unsafe_quorum() && set != derived {
                    self.problems.push(
                        "QUORUM_SET and VALIDATORS are both given and differ: keep one of them, or set \
                         UNSAFE_QUORUM=true"
                            .to_owned(),
                    );
                }
                (set, ThresholdLevel::Byzantine)
            }
            None => {
                self.check_derived_set(entries, derived.as_ref());
                let home_domains: BTreeSet<&str> = entries.iter().map(|entry| entry.home_domain.as_str()).collect();
                let level = if home_domains.len() > 1 {
                    ThresholdLevel::Byzantine
                } else {
                    ThresholdLevel::SimpleMajority
                };
                (derived, level)
            }
        };

        if self.problems.is_empty()
            && let Some(set) = &set
        {
            self.validate(set, level);
        }
        set
    }

    fn derive_set(&mut self, entries: &[ValidatorEntry]) -> Option<QuorumSet> {
        if entries.is_empty() {
            return Some(QuorumSet::default());
        }

        match QuorumSet::generate(entries) {
            Ok(set) => Some(set),
            Err(problem) => {
                self.problems.push(problem);
                None
            }
        }
    }

    fn allows_unsafe_quorum(&self) -> bool {
        document::is_enabled(self.document, "UNSAFE_QUORUM")
    }

    /// Returns the strings in an array. Other elements are skipped, because the per-key checks report them.
    fn strings(&self, key: &str) -> Vec<&'a str> {
        let items = self.document.get(key).and_then(Value::as_array);
        items.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    fn report_wrong_type(&mut self, location: &str, key: &str, value: &Value) {
        self.problems.push(format!(
            "{location}: {key} is {}: use a string in double quotes",
            describe_value(value)
        ));
    }

    /// Reports a key that does not belong in a table. Usually it is a top-level key that was written below the table.
    fn report_unknown_key(&mut self, location: &str, key: &str, allowed: &str) {
        self.problems.push(if super::keys::is_known(key) {
            format!(
                "{key} comes after {location} and so TOML reads it as part of that table: move it above the first \
                 line that starts with '['"
            )
        } else {
            format!("{location} has no key {key:?}: it takes {allowed}")
        });
    }

    /// Like `tables`, but reports a problem if `key` is set to anything other than a non-empty array of tables.
    fn table_array(&mut self, key: &str) -> Vec<&'a Table> {
        match self.document.get(key) {
            None => Vec::new(),
            Some(Value::Array(items)) if !items.is_empty() && items.iter().all(Value::is_table) => {
                tables(self.document, key)
            }
            Some(other) => {
                self.problems.push(format!(
                    "{key} is {}: define each entry as a table under [[{key}]]",
                    describe_value(other)
                ));
                Vec::new()
            }
        }
    }
}

/// Returns an error message unless `key` is a valid public key. A secret seed is not quoted.
pub(super) fn key_problem(key: &str) -> Option<String> {
    if key.starts_with('S') && key.len() == 56 {
        return Some("this is a secret seed and not a public key (G…): remove it, and create a new seed".to_owned());
    }
    let error = PublicKey::from_string(key).err()?;
    Some(format!(
        "{key:?} is not a public key (G followed by 55 characters): {error}"
    ))
}
