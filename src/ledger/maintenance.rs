//! What the `health` container says of the duties of a running validator: its organisation's vote, and its uploads.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The path of the report.
pub(crate) const PATH: &str = "/maintenance";

/// The variable that names the organisation to the container. An older program ignores it, and would refuse a flag.
pub(crate) const MEMBERS_ENV: &str = "HEALTH_ORGANISATION";

/// Most validators of an organisation that a pod reports on. Each costs stellar-core one request.
pub(crate) const MAX_MEMBERS: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MaintenanceReport {
    /// The ledger that it votes on; `None` while it does not vote.
    pub(crate) ledger: Option<u32>,
    /// The other validators of its home domain, by public key. Empty while it does not vote.
    pub(crate) colleagues: BTreeMap<String, Presence>,
    /// The last ledger at which this pod has reported each of them as missing.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) missed: BTreeMap<String, u32>,
    /// Whether a checkpoint waits to be published.
    pub(crate) uploads: bool,
}

/// What a stellar-core sees of another validator of its organisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Presence {
    /// It takes part in consensus, and both count the same validators as their organisation.
    Present,
    /// It takes part, and is not known to count the same ones.
    OtherMembers,
    #[serde(other)]
    Missing,
}

/// The public keys of an organisation, as a pod carries them; `None` for none, or for too many.
pub(crate) fn format_members<'a>(keys: impl ExactSizeIterator<Item = &'a String>) -> Option<String> {
    let fits = (1..=MAX_MEMBERS).contains(&keys.len());
    fits.then(|| keys.map(String::as_str).collect::<Vec<_>>().join(","))
}

/// The public keys in such a text.
pub(crate) fn parse_members(text: &str) -> BTreeSet<String> {
    let keys = text.split(',').take(MAX_MEMBERS);
    let keys = keys.filter(|key| stellar_strkey::ed25519::PublicKey::from_string(key).is_ok());
    keys.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::from_text;

    const KEY: &str = "GBI2KINHSPOFB5ALF2YS62TGG4QFTOSODEPR5YOEJ5MN7DK3W4A2BA2I";

    #[test]
    fn a_list_of_members_holds_keys_alone_and_is_bounded() {
        let text = |count: usize| format_members(vec![KEY.to_owned(); count].iter());
        assert_eq!((text(0), text(MAX_MEMBERS + 1)), (None, None));
        assert_eq!(parse_members(&text(MAX_MEMBERS).unwrap()), [KEY.to_owned()].into());
        assert_eq!(parse_members(&format!("a&b=c,,{KEY}")), [KEY.to_owned()].into());
    }

    #[test]
    fn a_word_of_a_later_release_counts_as_missing() {
        let read: MaintenanceReport = from_text(r#"{"ledger":7,"colleagues":{"G":"Resting"},"later":1}"#).unwrap();
        assert_eq!(read.colleagues["G"], Presence::Missing);
    }
}
