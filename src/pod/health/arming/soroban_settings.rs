//! Tells whether a network already uses the Soroban (smart contract) settings of a desired upgrade.
//!
//! The settings are *in force* if applying them would change nothing. Most proposed entries must simply equal a current
//! entry. An entry that edits a list is compared with that list instead.

use std::collections::HashSet;

use serde_json::Value;

/// The state of the desired Soroban settings. They are uploaded to the ledger first, and a vote refers to them by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SorobanSettings {
    /// The network already uses these settings, or none are desired.
    InForce,
    /// The settings have been uploaded, and can be voted on.
    Proposed,
    /// The ledger has no valid entry with that key.
    Missing,
}

impl SorobanSettings {
    /// Compares the responses to `dumpproposedsettings` and `sorobaninfo?format=detailed`.
    pub(crate) fn compare(proposed: &str, current: &str) -> Self {
        let Some(proposed) = parse_settings_entries(proposed) else {
            return Self::Missing;
        };
        let current = parse_settings_entries(current).unwrap_or_default();

        if proposed.iter().all(|entry| is_in_force(entry, &current)) {
            Self::InForce
        } else {
            Self::Proposed
        }
    }
}

fn parse_settings_entries(body: &str) -> Option<Vec<Value>> {
    let mut response: Value = serde_json::from_str(body).ok()?;
    match response.get_mut("ConfigSettingsEntries")?.take() {
        Value::Array(entries) => Some(entries),
        _ => None,
    }
}

/// Returns `true` if applying the proposed `entry` would not change the `current` entries.
fn is_in_force(entry: &Value, current: &[Value]) -> bool {
    LIST_DELTAS
        .iter()
        .find_map(|delta| delta.is_applied(entry, current))
        .unwrap_or_else(|| current.contains(entry))
}

/// A Soroban setting that edits a stored list instead of being stored itself (CAP-77,
/// `ConfigUpgradeSetFrame::applyTo`).
///
/// Each field is a JSON pointer into a settings entry.
struct ListDelta {
    stored_list: &'static str,
    additions: &'static str,
    removals: &'static str,
}

const LIST_DELTAS: [ListDelta; 2] = [
    ListDelta {
        stored_list: "/frozenLedgerKeys/keys",
        additions: "/frozenLedgerKeysDelta/keysToFreeze",
        removals: "/frozenLedgerKeysDelta/keysToUnfreeze",
    },
    ListDelta {
        stored_list: "/freezeBypassTxs/txHashes",
        additions: "/freezeBypassTxsDelta/addTxs",
        removals: "/freezeBypassTxsDelta/removeTxs",
    },
];

impl ListDelta {
    /// Returns whether the stored list already reflects `entry`, or `None` if `entry` does not edit this list or
    /// `current` lacks the list.
    fn is_applied(&self, entry: &Value, current: &[Value]) -> Option<bool> {
        let added = to_set(entry.pointer(self.additions)?)?;
        let removed = to_set(entry.pointer(self.removals)?)?;
        let list = to_set(current.iter().find_map(|stored| stored.pointer(self.stored_list))?)?;
        Some(list.is_disjoint(&removed) && added.difference(&removed).all(|item| list.contains(item)))
    }
}

fn to_set(array: &Value) -> Option<HashSet<Value>> {
    Some(array.as_array()?.iter().cloned().collect())
}
