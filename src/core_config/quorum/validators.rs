//! Parses `[[VALIDATORS]]` and `[[HOME_DOMAINS]]`, from which stellar-core derives a quorum set.
//!
//! Each validator belongs to a home domain and has a quality, which is set either on the domain or on the validator.
//! The methods add their problems to the parser, and mirror the stellar-core functions named in their comments.

use std::collections::{BTreeMap, BTreeSet};

use toml::Table;

use super::table::{Quality, QuorumSet, ValidatorEntry};
use super::{Parser, key_problem};
use crate::core_config::address;
use crate::core_config::document::{get_non_empty_str, get_str};

impl Parser<'_> {
    /// Returns the quality of each valid `[[HOME_DOMAINS]]` entry (`parseDomainsQuality`).
    pub(super) fn parse_domains(&mut self) -> BTreeMap<String, Quality> {
        let mut domains = BTreeMap::new();
        for entry in self.table_array("HOME_DOMAINS") {
            let mut domain = None;
            let mut quality = None;
            for (key, value) in entry {
                match (key.as_str(), value.as_str()) {
                    ("HOME_DOMAIN", Some("")) => {}
                    ("HOME_DOMAIN", Some(text)) => domain = Some(text),
                    ("QUALITY", Some(text)) => quality = self.parse_quality("HOME_DOMAINS", text),
                    ("HOME_DOMAIN" | "QUALITY", None) => self.report_wrong_type("HOME_DOMAINS", key, value),
                    _ => self.report_unknown_key("[[HOME_DOMAINS]]", key, "HOME_DOMAIN and QUALITY"),
                }
            }

            match (domain, quality) {
                (Some(domain), Some(quality)) => {
                    if domains.insert(domain.to_owned(), quality).is_some() {
                        self.problems
                            .push(format!("HOME_DOMAINS: {domain:?} is listed twice: keep one"));
                    }
                }
                _ => self.problems.push(format!(
                    "HOME_DOMAINS: an entry{} lacks HOME_DOMAIN or QUALITY: set both",
                    domain.map_or_else(String::new, |domain| format!(" for {domain:?}"))
                )),
            }
        }

        domains
    }

    fn parse_quality(&mut self, location: &str, text: &str) -> Option<Quality> {
        let quality = Quality::parse(text);
        if quality.is_none() {
            self.problems.push(format!(
                "{location}: QUALITY is {text:?}: use LOW, MEDIUM, HIGH or CRITICAL"
            ));
        }
        quality
    }

    /// Returns the valid `[[VALIDATORS]]` entries (`parseValidators`).
    pub(super) fn parse_validators(&mut self, domains: &BTreeMap<String, Quality>) -> Vec<ValidatorEntry> {
        self.table_array("VALIDATORS")
            .into_iter()
            .filter_map(|table| self.parse_validator(table, domains))
            .collect()
    }

    /// Parses one entry and reports all of its problems. Returns `None` if it has any.
    fn parse_validator(&mut self, table: &Table, domains: &BTreeMap<String, Quality>) -> Option<ValidatorEntry> {
        let earlier_problems = self.problems.len();
        self.check_entry_fields(table);

        let name = get_str(table, "NAME").unwrap_or_default();
        let home_domain = get_str(table, "HOME_DOMAIN").unwrap_or_default();
        let public_key = get_str(table, "PUBLIC_KEY").unwrap_or_default();
        let location = format!("VALIDATORS {name:?}");
        for required in ["NAME", "HOME_DOMAIN", "PUBLIC_KEY"] {
            if get_non_empty_str(table, required).is_none() {
                self.problems.push(format!("{location}: {required} is missing"));
            }
        }

        let quality = self.resolve_quality(&location, table, home_domain, domains);

        if !public_key.is_empty() {
            match key_problem(public_key) {
                Some(problem) => self.problems.push(format!("{location}: PUBLIC_KEY: {problem}")),
                None => self.define_name(&location, public_key, name),
            }
        }

        let has_history = get_non_empty_str(table, "HISTORY").is_some();
        if quality.is_some_and(Quality::is_high) && !has_history {
            self.problems.push(format!(
                "{location}: QUALITY HIGH and CRITICAL need HISTORY, the command that fetches from the validator's \
                 archive"
            ));
        }
        if let Some(problem) = get_non_empty_str(table, "ADDRESS").and_then(address::problem) {
            self.problems.push(format!("{location}: ADDRESS: {problem}"));
        }

        if self.problems.len() > earlier_problems {
            return None;
        }
        Some(ValidatorEntry {
            name: name.to_owned(),
            key: public_key.to_owned(),
            home_domain: home_domain.to_owned(),
            quality: quality?,
            has_history,
        })
    }

    fn check_entry_fields(&mut self, table: &Table) {
        for (key, value) in table {
            match key.as_str() {
                "NAME" | "HOME_DOMAIN" | "QUALITY" | "PUBLIC_KEY" | "ADDRESS" | "HISTORY" => {
                    if !value.is_str() {
                        self.report_wrong_type("VALIDATORS", key, value);
                    }
                }
                _ => self.report_unknown_key(
                    "[[VALIDATORS]]",
                    key,
                    "NAME, HOME_DOMAIN, QUALITY, PUBLIC_KEY, ADDRESS and HISTORY",
                ),
            }
        }
    }

    /// Returns a validator's quality, which must be set on either the entry or its home domain, but not on both.
    fn resolve_quality(
        &mut self,
        location: &str,
        table: &Table,
        home_domain: &str,
        domains: &BTreeMap<String, Quality>,
    ) -> Option<Quality> {
        let entry_quality = get_non_empty_str(table, "QUALITY").and_then(|text| self.parse_quality(location, text));

        match (domains.get(home_domain), entry_quality) {
            (Some(_), Some(_)) => {
                self.problems.push(format!(
                    "{location}: QUALITY is given here and in HOME_DOMAINS {home_domain:?}: remove QUALITY from this \
                     validator's entry"
                ));
                None
            }
            (Some(quality), None) => Some(*quality),
            (None, Some(quality)) => Some(quality),
            (None, None) => {
                self.problems.push(format!(
                    "{location}: this validator has no quality: add [[HOME_DOMAINS]] with HOME_DOMAIN={home_domain:?} \
                     and QUALITY"
                ));
                None
            }
        }
    }

    /// Adds an entry for the validator itself, with the quality of its home domain (`addSelfToValidators`).
    pub(crate) fn add_self(&mut self, entries: &mut Vec<ValidatorEntry>, domains: &BTreeMap<String, Quality>) {
        let Some(home_domain) = get_non_empty_str(self.document, "NODE_HOME_DOMAIN") else {
            if self.document.contains_key("VALIDATORS") {
                self.problems.push_for_field(
                    "spec.validatorConfig.homeDomain",
                    "the validator has no home domain, which [[VALIDATORS]] requires: set \
                     spec.validatorConfig.homeDomain to one of HOME_DOMAINS",
                );
            } else {
                self.problems
                    .push("there is neither QUORUM_SET nor VALIDATORS: name the validators that this node trusts");
            }
            return;
        };

        match domains.get(home_domain) {
            Some(quality) => entries.push(ValidatorEntry {
                name: "self".to_owned(),
                key: self.own_key.to_owned(),
                home_domain: home_domain.to_owned(),
                quality: *quality,
                has_history: false,
            }),
            None => self.problems.push(format!(
                "the validator's home domain is {home_domain:?} and HOME_DOMAINS has no such entry: add \
                 [[HOME_DOMAINS]] with HOME_DOMAIN={home_domain:?} and QUALITY"
            )),
        }
    }

    /// Applies the extra rules for a derived set (`verifyHistoryValidatorsBlocking` and `setValidatorWeightConfig`).
    pub(crate) fn check_derived_set(&mut self, entries: &[ValidatorEntry], set: Option<&QuorumSet>) {
        let mut seen = BTreeSet::new();
        if let Some(duplicate) = entries.iter().find(|entry| !seen.insert(&entry.key)) {
            self.problems
                .push(format!("{} is in VALIDATORS twice: keep one", duplicate.key));
        }

        if self.is_validator && !entries.is_empty() && entries.iter().all(|entry| entry.quality == Quality::Low) {
            self.problems
                .push("every validator has QUALITY LOW: at least one needs MEDIUM or better".to_owned());
        }

        // Every quorum must include a validator with an archive, so losing all of those validators must block the set.
        let keys_with_archive = entries
            .iter()
            .filter(|entry| entry.has_history)
            .map(|entry| entry.key.as_str())
            .collect();
        if !self.allows_unsafe_quorum() && set.is_some_and(|set| !set.is_blocked_by(&keys_with_archive)) {
            self.problems.push(
                "a quorum can be reached without any validator that has an archive, which stellar-core refuses: add \
                 HISTORY to VALIDATORS, or set UNSAFE_QUORUM=true"
                    .to_owned(),
            );
        }
    }
}
