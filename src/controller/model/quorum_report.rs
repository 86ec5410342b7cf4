//! Tracks from which members of its quorum set each stellar-core receives votes.
//!
//! Before a validator is restarted, the operator checks that the other nodes would still have a quorum without it. The
//! reports come from pods and are untrusted (rule R10), so they can veto a restart but never permit one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stellar_strkey::ed25519::PublicKey;

use crate::core_config::QuorumSet;
use crate::pod_messages::quorum_report::{Entry, QuorumReport, Set};

/// The state of each polled pod, keyed by pod UID. `None` means that the pod gave no report.
pub(crate) type QuorumReports = BTreeMap<String, Option<TrackedQuorumReport>>;

/// A pod's last valid report, together with what changed since earlier polls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TrackedQuorumReport {
    pub(crate) quorum_set: Arc<QuorumSet>,
    /// The public keys in `quorum_set` from which the pod receives no votes.
    pub(crate) missing: BTreeSet<String>,
    /// For each key that was once missing, when its votes began to arrive again.
    pub(crate) returned_at: BTreeMap<String, Timestamp>,
    /// When the pod stopped responding, if it has not responded since this report.
    pub(crate) stale_since: Option<Timestamp>,
}

impl TrackedQuorumReport {
    /// Returns since when the pod has received votes from `key`, or `None` if they are missing.
    ///
    /// For a key that was never missing, this is the Unix epoch.
    pub(crate) fn receives_votes_since(&self, key: &str) -> Option<Timestamp> {
        if self.missing.contains(key) {
            return None;
        }
        Some(self.returned_at.get(key).copied().unwrap_or(Timestamp::UNIX_EPOCH))
    }

    /// Combines the result of a poll with the previous state. An invalid response is treated as no response. Returns
    /// `None` if no report is in force.
    pub(crate) fn after_poll(previous: Option<&Self>, response: Option<QuorumReport>, now: Timestamp) -> Option<Self> {
        let Some((quorum_set, missing)) = response.and_then(validate) else {
            // A report of missing votes stays in force, so that a pod cannot unblock a restart by becoming
            // unresponsive. Any other report expires.
            let previous = previous.filter(|previous| !previous.missing.is_empty())?;
            return Some(Self {
                stale_since: previous.stale_since.or(Some(now)),
                ..previous.clone()
            });
        };

        // The history applies only as long as the quorum set stays the same.
        let Some(previous) = previous.filter(|previous| *previous.quorum_set == quorum_set) else {
            return Some(Self {
                quorum_set: Arc::new(quorum_set),
                missing,
                returned_at: BTreeMap::new(),
                stale_since: None,
            });
        };

        let mut returned_at = previous.returned_at.clone();
        for key in previous.missing.difference(&missing) {
            returned_at.insert(key.clone(), now);
        }
        Some(Self {
            quorum_set: Arc::clone(&previous.quorum_set),
            missing,
            returned_at,
            stale_since: None,
        })
    }
}

/// Returns the sorted quorum set and the missing keys, or `None` if stellar-core could not have produced this report.
fn validate(QuorumReport { set, missing }: QuorumReport) -> Option<(QuorumSet, BTreeSet<String>)> {
    // Status messages quote the missing keys, so they must not be arbitrary text.
    let keys = set.keys();
    let are_keys_valid = missing
        .iter()
        .all(|key| keys.contains(&key) && PublicKey::from_string(key).is_ok());
    if !are_keys_valid {
        return None;
    }

    let mut set = to_quorum_set(set);
    let require_majority = false;
    if set.sanity_problem(require_majority).is_some() {
        return None;
    }

    set.sort();
    Some((set, missing))
}

fn to_quorum_set(Set { threshold, entries }: Set) -> QuorumSet {
    let mut set = QuorumSet {
        threshold,
        ..QuorumSet::default()
    };
    for entry in entries {
        match entry {
            Entry::Key(key) => set.validators.push(key),
            Entry::Inner(inner) => set.inner.push(to_quorum_set(inner)),
        }
    }
    set
}

/// The [`VETO`](crate::labels::VETO) annotation, which records on a pod that quorum reports block its restart.
///
/// It lets programs that do not poll pods, such as `stellar-operator peers`, reach the same decision as the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Veto {
    /// The message for the user.
    pub(crate) why: String,
    /// Whether the user has to act, because waiting will not help.
    #[serde(rename = "needsPerson")]
    pub(crate) needs_user: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::samples::{at, public_key};

    /// `set` is in stellar-core's format, where `t` is the threshold and `v` lists the validators and inner sets.
    fn report(set: &Value, missing: &[String]) -> Option<QuorumReport> {
        serde_json::from_value(json!({ "set": set, "missing": missing })).ok()
    }

    #[test]
    fn report_outlives_failed_poll_only_while_votes_are_missing() {
        let key = public_key(2);
        let set = json!({ "t": 1, "v": [public_key(1), { "t": 1, "v": [key] }] });
        let votes_missing = TrackedQuorumReport::after_poll(None, report(&set, &[public_key(2)]), at(0));

        let unresponsive = TrackedQuorumReport::after_poll(votes_missing.as_ref(), None, at(1)).unwrap();
        assert!(unresponsive.stale_since.is_some());
        assert!(unresponsive.missing.contains(&key));

        let votes_returned = TrackedQuorumReport::after_poll(Some(&unresponsive), report(&set, &[]), at(2)).unwrap();
        assert_eq!(votes_returned.stale_since, None);
        assert_eq!(votes_returned.returned_at[&key], at(2));

        let unresponsive_again = TrackedQuorumReport::after_poll(Some(&votes_returned), None, at(3));
        assert_eq!(unresponsive_again, None);
    }

    #[test]
    fn invalid_quorum_report_is_ignored() {
        let key = || public_key(1);
        let deeply_nested = (0..6).fold(json!(key()), |inner, _| json!({ "t": 1, "v": [inner] }));

        for (case, set, missing) in [
            ("threshold too high", json!({ "t": 2, "v": [key()] }), key()),
            ("zero threshold", json!({ "t": 0, "v": [key()] }), key()),
            ("duplicate key", json!({ "t": 1, "v": [key(), key()] }), key()),
            (
                "missing key is not in set",
                json!({ "t": 1, "v": [key()] }),
                public_key(2),
            ),
            ("not a key", json!({ "t": 1, "v": ["run this"] }), "run this".to_owned()),
            ("too deeply nested", deeply_nested, key()),
        ] {
            let tracked = TrackedQuorumReport::after_poll(None, report(&set, &[missing]), at(0));
            assert_eq!(tracked, None, "{case}");
        }
    }
}
