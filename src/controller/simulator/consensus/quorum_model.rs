//! Reads a simulated pod's quorum set from its config, and decides whether a set of voters satisfies it.
//!
//! The model shares no quorum logic with the operator, so that a bug there cannot hide itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::keys::{Key, KeySet, public_key};
use crate::controller::simulator::user::HOME_DOMAIN;
use crate::core_config::parse_untrusted;
use crate::pod_messages::quorum_report::{Entry, Set};

/// A quorum set: `threshold` of its entries must agree, each by a majority of its keys.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct QuorumModel {
    threshold: usize,
    entries: Vec<KeySet>,
    /// The keys that share a home domain with the node that uses this set.
    pub(crate) organisation: KeySet,
}

impl QuorumModel {
    /// Reads the quorum set from the config of the node with `node_key`.
    ///
    /// This follows stellar-core's `Config::loadQset` for flat sets, and `generateQuorumSet` for a single quality
    /// level.
    pub(crate) fn from_config(config: &str, node_key: Key) -> Arc<Self> {
        let config = parse_untrusted("config", config).unwrap();

        if let Some(set) = config.get("QUORUM_SET") {
            let entries: Vec<KeySet> = set["VALIDATORS"]
                .as_array()
                .unwrap()
                .iter()
                .map(|entry| parse_key(entry).unwrap_or(node_key))
                .map(KeySet::single)
                .collect();
            let percent = usize::try_from(set["THRESHOLD_PERCENT"].as_integer().unwrap()).unwrap();
            return Arc::new(Self {
                threshold: (entries.len() * percent).div_ceil(100),
                entries,
                organisation: KeySet::default(),
            });
        }

        // Without an explicit set, each home domain is one entry, and more than two thirds of the entries must agree.
        let mut domains = BTreeMap::from([(HOME_DOMAIN, KeySet::single(node_key))]);
        for entry in config["VALIDATORS"].as_array().unwrap() {
            let key = parse_key(&entry["PUBLIC_KEY"]).unwrap_or(node_key);
            let keys = domains.entry(entry["HOME_DOMAIN"].as_str().unwrap()).or_default();
            *keys = keys.union(KeySet::single(key));
        }
        Arc::new(Self {
            threshold: domains.len() - (domains.len() - 1) / 3,
            organisation: domains[HOME_DOMAIN],
            entries: domains.into_values().collect(),
        })
    }

    pub(crate) fn keys(&self) -> KeySet {
        self.entries.iter().copied().fold(KeySet::default(), KeySet::union)
    }

    pub(crate) fn is_met_by(&self, voters: KeySet) -> bool {
        let agreeing = self
            .entries
            .iter()
            .filter(|keys| 2 * keys.intersection(voters).count() > keys.count());
        agreeing.count() >= self.threshold
    }

    pub(super) fn to_report(&self) -> Set {
        Set {
            threshold: self.threshold,
            entries: self.entries.iter().copied().map(report_entry).collect(),
        }
    }
}

/// Returns `None` for an entry that is not a public key, such as `$self`.
fn parse_key(entry: &toml::Value) -> Option<Key> {
    (0..128).find(|key| entry.as_str().unwrap().starts_with(public_key(*key)))
}

fn report_entry(keys: KeySet) -> Entry {
    let mut entries: Vec<Entry> = keys.iter().map(|key| Entry::Key(public_key(key).to_owned())).collect();
    match entries.len() {
        1 => entries.remove(0),
        count => Entry::Inner(Set {
            threshold: count / 2 + 1,
            entries,
        }),
    }
}
