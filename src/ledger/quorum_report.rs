//! What the `health` container says of the votes that its stellar-core hears.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub(crate) const PATH: &str = "/hearing";

/// The size limit of a report. It has room for a quorum set of 270 validators that are all missing.
pub(crate) const MAX_BYTES: usize = 32 << 10;

/// Only a stellar-core that follows the ledger has a report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QuorumReport {
    /// The quorum set that it runs with.
    pub(crate) set: Set,
    /// The keys of that set that have voted in neither of the last two ledgers.
    pub(crate) missing: BTreeSet<String>,
}

/// A quorum set in stellar-core's notation (`LocalNode::toJson`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Set {
    #[serde(rename = "t")]
    pub(crate) threshold: usize,
    #[serde(rename = "v")]
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Entry {
    Key(String),
    Inner(Set),
}

impl Set {
    pub(crate) fn keys(&self) -> Vec<&String> {
        let mut keys = Vec::new();
        for entry in &self.entries {
            match entry {
                Entry::Key(key) => keys.push(key),
                Entry::Inner(set) => keys.extend(set.keys()),
            }
        }
        keys
    }
}
