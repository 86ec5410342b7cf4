//! The messages with which the operator has a validator vote for a network upgrade, such as a new protocol version.
//!
//! The operator passes [`Parameters`] to the pod in an annotation. The sidecar *arms* stellar-core with them, which makes
//! it vote for those values, and reports the result as a [`Vote`].

use serde::{Deserialize, Serialize};

use super::to_text;
use crate::util::digest;

/// Tells the user that a vote has expired, and what to do about it.
pub(crate) const EXPIRED_MESSAGE: &str = "the vote has expired, because stellar-core stops voting for an upgrade 15 \
    minutes after its start time: remove validatorConfig.upgrades, or set a new time agreed with the other validators";

/// The values to vote for (`Upgrades::UpgradeParameters` in stellar-core).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Parameters {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protocol_version: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_fee: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_reserve: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_tx_set_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) soroban_settings_key: Option<String>,
    /// When the vote begins, in seconds since 1970.
    pub(crate) time: i64,
}

impl Parameters {
    /// Returns `true` if both are equal apart from `time`.
    pub(crate) fn has_values_of(&self, other: &Self) -> bool {
        let time = other.time;
        Self { time, ..self.clone() } == *other
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.has_values_of(&Self::default())
    }

    pub(crate) fn digest(&self) -> String {
        digest::short_hex(to_text(self).as_bytes(), 16)
    }
}

/// A pod's progress with an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    /// The digest of the [`Parameters`] that the pod has read.
    pub(crate) parameters: String,
    pub(crate) progress: Progress,
    /// Whether the vote expired without being applied. `progress` is then `Refused`, which older operators understand.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) expired: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Progress {
    /// The ledger has all of the values. A newer protocol version also counts.
    Applied,
    /// stellar-core is set to vote for the values that the ledger does not have yet.
    Armed,
    /// stellar-core will not vote for one of the values, for the given reason.
    Refused(String),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod_messages::from_text;

    #[test]
    fn vote_serializes_the_expired_field_only_when_set() {
        let old_format = r#"{"parameters":"ab","progress":{"Refused":"why"}}"#;
        let mut vote: Vote = from_text(old_format).unwrap();
        assert_eq!(to_text(&vote), old_format);

        vote.expired = true;
        assert_eq!(
            to_text(&vote),
            r#"{"parameters":"ab","progress":{"Refused":"why"},"expired":true}"#
        );
    }
}
