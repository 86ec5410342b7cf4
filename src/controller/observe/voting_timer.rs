//! Measures how long this process has seen each pod voting, using a monotonic clock.
//!
//! The timestamp on a pod's Ready condition comes from another machine's clock. If that clock or the operator's is
//! wrong, a pod that has only just become Ready can appear to have been voting for hours. Clock errors cannot inflate
//! a duration that this process has measured itself.

use std::collections::HashSet;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use ahash::AHashMap;

use crate::controller::model::rollout::ChangedValidator;
use crate::controller::model::snapshot::Snapshot;

/// The time since which each pod has been voting without interruption, keyed by pod UID.
#[derive(Debug, Default)]
pub(crate) struct VotingTimer(Mutex<AHashMap<String, Instant>>);

impl VotingTimer {
    /// Records which pods are voting, and forgets the others.
    ///
    /// Snapshots share their validators, so writing to a validator copies it. `Pod::voted_for` is therefore set only
    /// where a rollout needs it: the validator holds a restart slot, or the rollout has already `changed` it.
    pub(crate) fn update(&self, snapshot: &mut Snapshot, changed: &[&ChangedValidator], now: Instant) {
        let slots = snapshot.slots.values().flat_map(|lease| &lease.slots);
        let slot_holders: HashSet<&str> = slots.map(|slot| slot.uid.as_str()).collect();

        let mut timers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut still_voting = AHashMap::with_capacity(timers.len());
        for validator in snapshot.validators.iter_mut().filter(|validator| validator.is_voting()) {
            let Some(uid) = validator.pod.as_ref().map(|pod| &pod.uid) else {
                continue;
            };

            let (uid, voting_since) = timers.remove_entry(uid).unwrap_or_else(|| (uid.clone(), now));
            still_voting.insert(uid, voting_since);

            let is_on_trial =
                slot_holders.contains(validator.uid.as_str()) || changed.iter().any(|entry| entry.refers_to(validator));
            if is_on_trial && let Some(pod) = &mut validator.pod {
                pod.voted_for = Some(now.saturating_duration_since(voting_since));
            }
        }

        *timers = still_voting;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::controller::model::snapshot::SlotLease;
    use crate::controller::samples::{at, member, pod_mut, slot, snapshot};

    #[test]
    fn voting_time_resets_when_voting_stops_or_pod_is_replaced() {
        let timer = VotingTimer::default();
        let start = Instant::now();
        let mut snapshot = snapshot(vec![member("a", "10.0.0.1")]);
        let lease = SlotLease {
            slots: vec![slot(&snapshot.validators[0])],
            ..SlotLease::default()
        };
        snapshot.slots.insert("any".to_owned(), lease);

        for (step, second, is_voting, pod_uid, expected_seconds) in [
            ("first seen voting", 0, true, "1", Some(0)),
            ("still voting", 7, true, "1", Some(7)),
            ("stops voting", 8, false, "1", None),
            ("votes again", 9, true, "1", Some(0)),
            ("new pod", 12, true, "2", Some(0)),
            ("new pod is still voting", 15, true, "2", Some(3)),
        ] {
            let pod = pod_mut(&mut snapshot.validators[0]);
            // This time comes from the machine's clock, and the timer must not rely on it.
            pod.voting_since = is_voting.then(|| at(-100_000));
            pod.uid = pod_uid.to_owned();
            pod.voted_for = None;

            timer.update(&mut snapshot, &[], start + Duration::from_secs(second));

            let voted_for = pod_mut(&mut snapshot.validators[0]).voted_for;
            assert_eq!(voted_for.map(|time| time.as_secs()), expected_seconds, "{step}");
        }
    }
}
