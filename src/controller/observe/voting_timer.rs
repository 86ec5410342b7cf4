//! How long this process has seen each pod vote, by a monotonic clock.
//!
//! A pod's Ready condition has a timestamp from its node's clock, and the operator compares it with its own clock.
//! Where one of the two is wrong by hours, a pod that became Ready a moment ago seems to have been Ready for long. No
//! clock error can lengthen what this process observed itself. This module decides nothing.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use ahash::AHashMap;

use crate::controller::model::snapshot::Snapshot;

/// The time since which each pod has voted without a break, by uid.
#[derive(Debug, Default)]
pub(crate) struct VotingTimer(Mutex<AHashMap<String, Instant>>);

impl VotingTimer {
    /// Records which pods vote now, and sets `voted_for` of those whose validator has a slot. Pods that do not vote, or
    /// no longer exist, are dropped.
    pub(crate) fn update(&self, snapshot: &mut Snapshot, now: Instant) {
        let slots = snapshot.slots.values().flat_map(|lease| &lease.slots);
        let holders: HashSet<&str> = slots.map(|slot| slot.uid.as_str()).collect();
        let mut since = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut seen = AHashMap::with_capacity(since.len());
        for validator in snapshot.validators.iter_mut().filter(|validator| validator.is_voting()) {
            let Some(uid) = validator.pod.as_ref().map(|pod| &pod.uid) else {
                continue;
            };
            let (uid, first) = since.remove_entry(uid).unwrap_or_else(|| (uid.clone(), now));
            seen.insert(uid, first);
            if holders.contains(validator.uid.as_str())
                && let Some(pod) = &mut validator.pod
            {
                pod.voted_for = Some(now.saturating_duration_since(first));
            }
        }
        *since = seen;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::controller::model::snapshot::SlotLease;
    use crate::controller::samples::{at, member, pod, slot, snapshot};

    #[test]
    fn voting_time_counts_without_a_break() {
        let (witness, start) = (VotingTimer::default(), Instant::now());
        let mut snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        let lease = SlotLease {
            slots: vec![slot(&snapshot.validators[0])],
            ..SlotLease::default()
        };
        snapshot.slots.insert("any".to_owned(), lease);
        let mut update = |votes: bool, uid: &str, second: u64| {
            // By its node's clock, it has voted for long.
            pod(&mut snapshot.validators[0]).voting_since = votes.then(|| at(-100_000));
            pod(&mut snapshot.validators[0]).uid = uid.to_owned();
            pod(&mut snapshot.validators[0]).voted_for = None;
            witness.update(&mut snapshot, start + Duration::from_secs(second));
            pod(&mut snapshot.validators[0]).voted_for.map(|seen| seen.as_secs())
        };
        assert_eq!(update(true, "1", 0), Some(0));
        assert_eq!(update(true, "1", 7), Some(7));
        assert_eq!(update(false, "1", 8), None);
        assert_eq!(update(true, "1", 9), Some(0), "it paused");
        assert_eq!(update(true, "2", 12), Some(0), "another pod");
        assert_eq!(update(true, "2", 15), Some(3));
    }
}
