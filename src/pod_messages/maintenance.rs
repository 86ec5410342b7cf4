//! The report from which the operator decides whether a validator can be taken down for maintenance.
//!
//! The `health` sidecar reports whether the other members of the validator's organisation are in consensus, since they
//! may run where the operator cannot see them. It also reports whether history is still waiting to be published.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The HTTP path of the report.
pub(crate) const PATH: &str = "/maintenance";

/// The environment variable that passes the organisation's public keys to the sidecar. A command-line flag would not do,
/// because older sidecars reject unknown flags.
pub(crate) const MEMBERS_ENV: &str = "HEALTH_ORGANISATION";

/// Maximum number of organisation members that a pod reports on. Each costs one request to stellar-core.
pub(crate) const MAX_MEMBERS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MaintenanceReport {
    /// The ledger that the validator is voting on, or `None` if it is not voting.
    pub(crate) ledger: Option<u32>,
    /// The other organisation members, by public key. Empty while the validator is not voting.
    pub(crate) colleagues: BTreeMap<String, Presence>,
    /// The last ledger at which this pod reported each member as missing. The spacing between restarts counts from it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) missed: BTreeMap<String, u32>,
    /// Whether a checkpoint is waiting to be published.
    #[serde(rename = "uploads")]
    pub(crate) has_pending_uploads: bool,
}

/// The state of another organisation member, as this validator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    /// The member is in consensus, and agrees about which validators form the organisation.
    Present,
    /// The member is in consensus, but may count different validators as the organisation.
    OtherMembers,
    #[serde(other)]
    Missing,
}

/// Formats public keys for [`MEMBERS_ENV`]. Returns `None` if there are none, or too many.
pub(crate) fn format_members<'a>(keys: impl ExactSizeIterator<Item = &'a String>) -> Option<String> {
    if !(1..=MAX_MEMBERS).contains(&keys.len()) {
        return None;
    }

    Some(keys.map(String::as_str).collect::<Vec<_>>().join(","))
}

/// Parses the value of [`MEMBERS_ENV`], skipping invalid keys.
pub(crate) fn parse_members(text: &str) -> BTreeSet<String> {
    text.split(',')
        .take(MAX_MEMBERS)
        .filter(|key| stellar_strkey::ed25519::PublicKey::from_string(key).is_ok())
        .map(str::to_owned)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod_messages::from_text;

    const KEY: &str = "GBI2KINHSPOFB5ALF2YS62TGG4QFTOSODEPR5YOEJ5MN7DK3W4A2BA2I";

    #[test]
    fn member_list_is_bounded_and_contains_only_public_keys() {
        let text = |count: usize| format_members(vec![KEY.to_owned(); count].iter());

        assert_eq!(text(0), None);
        assert_eq!(text(MAX_MEMBERS + 1), None);
        assert_eq!(parse_members(&text(MAX_MEMBERS).unwrap()), [KEY.to_owned()].into());
        assert_eq!(parse_members(&format!("a&b=c,,{KEY}")), [KEY.to_owned()].into());
    }

    #[test]
    fn unknown_presence_value_is_read_as_missing() {
        let report: MaintenanceReport = from_text(r#"{"ledger":7,"colleagues":{"G":"Resting"},"later":1}"#).unwrap();
        assert_eq!(report.colleagues["G"], Presence::Missing);
    }
}
