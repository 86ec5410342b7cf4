//! Guesses who holds a restart slot, for a command that may not read the Leases.
//!
//! Such a command cannot tell a validator that is restarting from one that has failed. The gate's checks would suggest
//! overriding a wait that is about to end, or spreading a change that has just broken a validator.

use std::time::Duration;

use super::{Check, Hold, Remedy};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::times::is_past;
use crate::controller::rollout::wait::Wait;

/// How long after its first vote a restarted validator may still hold its slot.
const TYPICAL_TRIAL: Duration = Duration::from_secs(120);

/// Holds a restart while another validator of the peer list is down, or has only just begun to vote.
pub(super) fn hold(snapshot: &Snapshot, validator: &Validator) -> Option<Hold> {
    let others = snapshot.validators.iter().map(|other| &**other);
    let others = others.filter(|other| other.list == validator.list && other.id != validator.id && other.is_wanted());

    let voting_since = |other: &Validator| other.pod.as_ref()?.voting_since.filter(|_| other.is_voting());
    let newest = others.max_by_key(|other| voting_since(other).unwrap_or(snapshot.now))?;
    if voting_since(newest).is_some_and(|since| is_past(since, TYPICAL_TRIAL, snapshot.now)) {
        return None;
    }

    Some(Hold {
        check: Check::FreeSlot,
        wait: Wait::For(format!("waiting for {}, which may hold the restart slot", newest.id).into()),
        remedy: Remedy::Wait,
        veto: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::samples::{at, list_id, member, pod_mut, snapshot};

    #[test]
    fn restart_waits_for_a_neighbour_that_may_hold_the_slot() {
        type Change = fn(&mut Validator);
        let cases: [(&str, Option<i64>, Change, bool); 5] = [
            ("has voted for long", Some(800), |_| {}, false),
            ("has just begun to vote", Some(990), |_| {}, true),
            ("is down", None, |_| {}, true),
            ("is suspended", None, |other| other.suspended = true, false),
            ("is on another list", None, |other| other.list = list_id("x"), false),
        ];

        for (case, voting_since, change, is_held) in cases {
            // The validator's own state does not count.
            let mut own = member("own", "10.0.0.1");
            pod_mut(&mut own).voting_since = None;
            let mut other = member("other", "10.0.0.2");
            pod_mut(&mut other).voting_since = voting_since.map(at);
            change(&mut other);
            let mut snapshot = snapshot(vec![own.clone(), other]);
            snapshot.now = at(1000);

            assert_eq!(hold(&snapshot, &own).is_some(), is_held, "the other validator {case}");
        }
    }
}
