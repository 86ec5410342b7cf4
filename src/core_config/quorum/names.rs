//! Resolves the names that a stellar-core config gives to validators.
//!
//! The text `G… name` names a public key, and later text can refer to that key as `$name`. Names and keys must both be
//! unique. `$self` ([`SELF`]) is the validator's own key. Errors are added to the parser's `problems`, and `location`
//! is the part of the config that they name.

use std::collections::BTreeMap;

use super::{Parser, SELF, contains_string, key_problem};

/// The names that the config has given to public keys, like stellar-core's `VALIDATOR_NAMES`.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    by_key: BTreeMap<String, String>,
    by_name: BTreeMap<String, String>,
    /// Keys in the order of definition.
    pub(super) order: Vec<String>,
}

impl Names {
    fn key_of(&self, name: &str) -> Option<&str> {
        self.by_name.get(name).map(String::as_str)
    }

    /// Names a key, as stellar-core's `addValidatorName` does. Fails if the name or the key is already in use.
    fn add(&mut self, key: &str, name: &str) -> Result<(), String> {
        if self.key_of(name).is_some() {
            return Err(format!(
                "the name {name:?} is given twice: define one unique name for each validator"
            ));
        }
        if let Some(other) = self.by_key.get(key) {
            return Err(format!("{key} is named twice, {other:?} and {name:?}: keep one"));
        }

        self.by_key.insert(key.to_owned(), name.to_owned());
        self.by_name.insert(name.to_owned(), key.to_owned());
        self.order.push(key.to_owned());
        Ok(())
    }

    /// Removes all names except the first `count`.
    pub(super) fn truncate(&mut self, count: usize) {
        for key in self.order.drain(count..) {
            if let Some(name) = self.by_key.remove(&key) {
                self.by_name.remove(&name);
            }
        }
    }
}

impl Parser<'_> {
    /// Defines the names in `NODE_NAMES`, and the name `self` if the config needs it.
    pub(super) fn define_node_names(&mut self) {
        for text in self.strings("NODE_NAMES") {
            self.parse_node_id("NODE_NAMES", text);
        }

        // For a config that uses `$self`, the pod writes `NODE_SEED="S… self"`, unless its key already has a name.
        if contains_string(self.document, SELF)
            && !self.names.by_key.contains_key(self.own_key)
            && let Err(problem) = self.names.add(self.own_key, "self")
        {
            self.problems.push(problem);
        }
    }

    /// Resolves `G…`, `G… name` or `$name` to a public key, as stellar-core's `parseNodeID` does. The second form also
    /// defines the name.
    pub(super) fn parse_node_id(&mut self, location: &str, text: &str) -> Option<String> {
        if let Some(name) = text.strip_prefix('$') {
            if name == "self" {
                return Some(self.own_key.to_owned());
            }
            let key = self.names.key_of(name).map(str::to_owned);
            if key.is_none() {
                self.problems.push(format!(
                    "{location}: no validator has the name {name:?}: define it first, as \"G… {name}\" in NODE_NAMES, \
                     or use the public key"
                ));
            }
            return key;
        }

        let mut words = text.split_ascii_whitespace();
        let key = words.next().unwrap_or_default();
        if let Some(problem) = key_problem(key) {
            self.problems.push(format!("{location}: {problem}"));
            return None;
        }
        if let Some(name) = words.next() {
            self.define_name(location, key, name);
        }
        Some(key.to_owned())
    }

    pub(super) fn define_name(&mut self, location: &str, key: &str, name: &str) {
        if let Err(problem) = self.names.add(key, name) {
            self.problems.push(format!("{location}: {problem}"));
        }
    }
}
