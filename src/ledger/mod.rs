//! What the pod of a validator and the operator tell each other about the ledger on its volume.
//!
//! stellar-core proposes the next ledger from whatever its volume holds. So on a private network a pod whose volume is
//! doubted reports it ([`start::VolumeReport`]) and waits for an order ([`start::StartPermit`]). A [`marker`] on the volume
//! lets it start alone from then on. While it runs, it answers with a [`live::Report`] and a [`maintenance::MaintenanceReport`], and
//! votes for the [`upgrade::Parameters`] that the operator gives it.
//!
//! Both sides share this module, so the formats cannot drift apart. They only ever gain fields.

pub(crate) mod backup;
pub(crate) mod diagnostics;
pub(crate) mod identity_report;
pub(crate) mod live;
pub(crate) mod maintenance;
pub(crate) mod marker;
pub(crate) mod quorum_report;
pub(crate) mod start;
pub(crate) mod upgrade;

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::crd::ClosedLedger;

/// Hexadecimal characters of a hash that are compared. They tell accidents apart; a report is a claim anyway.
const HASH_LENGTH: usize = 16;

/// A closed ledger, written `number:hash`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Ledger {
    pub(crate) number: u32,
    /// The beginning of its hash.
    pub(crate) hash: u64,
}

impl Ledger {
    /// The last closed ledger in the object `info` of stellar-core's `/info` or `offline-info`.
    pub(crate) fn from_info(info: &Value) -> Option<Self> {
        let ledger = &info["ledger"];
        Some(Self {
            number: u32::try_from(ledger["num"].as_u64()?).ok()?,
            hash: u64::from_str_radix(ledger["hash"].as_str()?.get(..HASH_LENGTH)?, 16).ok()?,
        })
    }

    /// The ledger in a status; `None` for one that the operator cannot have written.
    pub(crate) fn from_status(stored: &ClosedLedger) -> Option<Self> {
        Some(Self {
            number: stored.number,
            hash: u64::from_str_radix(&stored.hash, 16).ok()?,
        })
    }

    /// Whether it is the ledger that `new-db` makes: the volume is empty.
    pub(crate) fn is_genesis(self) -> bool {
        self.number <= 1
    }

    /// Whether the two cannot belong to one history.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        self.number == other.number && self.hash != other.hash
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ledger {} (hash {:016x})", self.number, self.hash)
    }
}

impl TryFrom<String> for Ledger {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let parts = text.split_once(':');
        let parsed = parts.and_then(|(number, hash)| number.parse().ok().zip(u64::from_str_radix(hash, 16).ok()));
        let (number, hash) = parsed.ok_or("a ledger is written number:hash")?;
        Ok(Self { number, hash })
    }
}

impl From<Ledger> for String {
    fn from(ledger: Ledger) -> Self {
        format!("{}:{:016x}", ledger.number, ledger.hash)
    }
}

impl From<Ledger> for ClosedLedger {
    fn from(Ledger { number, hash }: Ledger) -> Self {
        let hash = format!("{hash:016x}");
        Self { number, hash }
    }
}

/// The text of a message of this module.
pub(crate) fn to_text(message: &impl Serialize) -> String {
    // Serialising a struct of strings and numbers cannot fail.
    serde_json::to_string(message).unwrap_or_default()
}

/// Parses a message of this module; `None` for one that is cut off or malformed.
pub(crate) fn from_text<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_ledger_is_read_from_info_and_survives_its_text() {
        let hash = "00ab".repeat(16);
        let ledger = Ledger::from_info(&json!({ "ledger": { "num": 27, "hash": hash } })).unwrap();
        assert_eq!(to_text(&ledger), r#""27:00ab00ab00ab00ab""#);
        assert_eq!(from_text(&to_text(&ledger)), Some(ledger));
        for wrong in [
            json!({}),
            json!({ "ledger": { "num": -1, "hash": hash } }),
            json!({ "ledger": { "num": 1, "hash": "ab" } }),
            json!({ "ledger": { "num": 1, "hash": "ü".repeat(32) } }),
        ] {
            assert_eq!(Ledger::from_info(&wrong), None, "{wrong}");
        }
    }
}
