//! Which votes the stellar-core of each pod hears. It is a claim (rule R10), so it can delay a stop and never permit one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stellar_strkey::ed25519::PublicKey;

use crate::core_config::QuorumSet;
use crate::ledger::quorum_report::{Entry, QuorumReport, Set};

/// By the uid of each pod that was asked; `None` where it gave no report.
pub(crate) type QuorumReports = BTreeMap<String, Option<TrackedQuorumReport>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TrackedQuorumReport {
    pub(crate) quorum_set: Arc<QuorumSet>,
    pub(crate) missing: BTreeSet<String>,
    /// When it began to hear each key that it once missed.
    pub(crate) returned_at: BTreeMap<String, Timestamp>,
    /// Whether the pod has stopped answering since.
    pub(crate) is_stale: bool,
}

impl TrackedQuorumReport {
    /// Since when it hears this key of its set; `None` if it misses it.
    pub(crate) fn receives_votes_since(&self, key: &str) -> Option<Timestamp> {
        if self.missing.contains(key) {
            return None;
        }
        Some(self.returned_at.get(key).copied().unwrap_or(Timestamp::UNIX_EPOCH))
    }

    /// What is known after one more question. A pod that missed a validator does not take that back by its silence.
    pub(crate) fn after_poll(before: Option<&Self>, answer: Option<QuorumReport>, now: Timestamp) -> Option<Self> {
        let Some((set, missing)) = answer.and_then(checked) else {
            let before = before.filter(|before| !before.missing.is_empty())?;
            return Some(Self {
                is_stale: true,
                ..before.clone()
            });
        };
        let Some(before) = before.filter(|before| *before.quorum_set == set) else {
            return Some(Self {
                quorum_set: Arc::new(set),
                missing,
                returned_at: BTreeMap::new(),
                is_stale: false,
            });
        };
        let mut returned = before.returned_at.clone();
        returned.extend(before.missing.difference(&missing).map(|key| (key.clone(), now)));
        Some(Self {
            quorum_set: Arc::clone(&before.quorum_set),
            missing,
            returned_at: returned,
            is_stale: false,
        })
    }
}

/// The set and the missing keys; `None` if no stellar-core can have said this. Messages quote those keys.
fn checked(QuorumReport { set, missing }: QuorumReport) -> Option<(QuorumSet, BTreeSet<String>)> {
    let keys = set.keys();
    if !missing
        .iter()
        .all(|key| keys.contains(&key) && PublicKey::from_string(key).is_ok())
    {
        return None;
    }
    let mut set = to_quorum_set(set);
    if set.sanity_problem(false).is_some() {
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

/// Annotation [`VETO`](crate::labels::VETO) of a pod. With it, a program that asks no pod decides as the leader did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Veto {
    pub(crate) why: String,
    pub(crate) needs_person: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::controller::samples::{at, key};

    fn report(set: &Value, missing: &[String]) -> Option<QuorumReport> {
        serde_json::from_value(json!({ "set": set, "missing": missing })).ok()
    }

    #[test]
    fn silence_keeps_a_missed_key_and_an_answer_dates_its_return() {
        let set = json!({ "t": 1, "v": [key(1), { "t": 1, "v": [key(2)] }] });
        let missed = TrackedQuorumReport::after_poll(None, report(&set, &[key(2)]), at(0));
        let silent = TrackedQuorumReport::after_poll(missed.as_ref(), None, at(1)).unwrap();
        assert!(silent.is_stale && silent.missing.contains(&key(2)));
        let back = TrackedQuorumReport::after_poll(Some(&silent), report(&set, &[]), at(2)).unwrap();
        assert_eq!((back.is_stale, back.returned_at[&key(2)]), (false, at(2)));
        assert_eq!(TrackedQuorumReport::after_poll(Some(&back), None, at(3)), None);
    }

    #[test]
    fn a_report_that_no_stellar_core_gives_counts_as_none() {
        let deep = (0..6).fold(json!(key(1)), |inner, _| json!({ "t": 1, "v": [inner] }));
        for (set, missing) in [
            (json!({ "t": 2, "v": [key(1)] }), key(1)),
            (json!({ "t": 0, "v": [key(1)] }), key(1)),
            (json!({ "t": 1, "v": [key(1), key(1)] }), key(1)),
            (json!({ "t": 1, "v": [key(1)] }), key(2)),
            (json!({ "t": 1, "v": ["run this"] }), "run this".to_owned()),
            (deep, key(1)),
        ] {
            assert_eq!(
                TrackedQuorumReport::after_poll(None, report(&set, &[missing]), at(0)),
                None,
                "{set}"
            );
        }
    }
}
