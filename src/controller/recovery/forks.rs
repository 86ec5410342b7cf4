//! Detects forks: validators that have different hashes for the same ledger number.
//!
//! The evidence is short-lived. A stopped validator reports only the last ledger on its volume, and a running pod
//! remembers only the ledgers that it has seen. The ledger at which a validator was found to differ is therefore stored
//! in `status.recovery.fork`. That ledger identifies the validator's *side* of the fork. For example, if A and B stored
//! ledger 54 with one hash and C stored it with another, A and B are on one side and C is on the other.
//!
//! A pod's `startup_ledger` is the last ledger that it found on its volume before starting. Its `live_report` contains
//! ledgers that it has seen while running.

use std::collections::{BTreeMap, BTreeSet};

use super::group::RecoveryGroup;
use super::participant::Participant;
use crate::peers::NodeId;
use crate::pod_messages::Ledger;
use crate::pod_messages::live::{Report, find_forks};

/// A fork, as seen from one validator.
pub(super) struct Fork<'a> {
    /// This validator's version of the disputed ledger.
    pub(super) ledger: Ledger,
    /// A validator with a different version.
    pub(super) other: &'a Participant<'a>,
}

/// A validator, and the version of the disputed ledger that is in its history.
#[derive(Clone, Copy)]
struct Side<'a> {
    participant: &'a Participant<'a>,
    ledger: Ledger,
}

/// Returns an entry for each validator whose history differs from that of another validator in the group.
pub(super) fn detect<'a>(group: &'a RecoveryGroup<'a>) -> BTreeMap<&'a NodeId, Fork<'a>> {
    let sides = all_sides(group);

    let mut forks = BTreeMap::new();
    for &Side { participant, ledger } in &sides {
        let opponents = sides
            .iter()
            .filter(|side| side.ledger.conflicts_with(ledger))
            // A stored side can be outdated. Validators that agree on this or a later ledger now have the same history.
            .filter(|side| !share_ledger_since(participant, side.participant, ledger.number))
            .map(|side| side.participant);

        // Prefer an active validator, because a fork affects the network only if both sides are meant to run.
        if let Some(other) = opponents.min_by_key(|other| !other.is_active()) {
            forks.insert(participant.id(), Fork { ledger, other });
        }
    }

    forks
}

/// Returns the side of each validator for which one is stored, reported or can be inferred from a later ledger.
///
/// A sidecar misses ledgers that close between two of its polls. Suppose that A and C have just reported different
/// hashes for ledger 54. B missed that ledger but has the same ledger 55 as A, so B is on A's side.
fn all_sides<'a>(group: &'a RecoveryGroup<'a>) -> Vec<Side<'a>> {
    let known = stored_or_live_sides(group);

    let mut sides = Vec::new();
    for participant in &group.participants {
        let known_ledger = known
            .iter()
            .find(|side| side.participant.id() == participant.id())
            .map(|side| side.ledger);
        if let Some(ledger) = known_ledger.or_else(|| infer_fork_ledger(participant, &known)) {
            sides.push(Side { participant, ledger });
        }
    }

    sides
}

/// Returns each validator's side, from the first of these sources that has one:
///
/// 1. Its own status.
/// 2. The status of a validator with the same history.
/// 3. A conflict between its live report and another pod's.
fn stored_or_live_sides<'a>(group: &'a RecoveryGroup<'a>) -> Vec<Side<'a>> {
    let participants = group.participants.iter().enumerate();
    let live_forks =
        find_forks(participants.filter_map(|(index, participant)| Some((index, participant.live_report()?))));

    let mut stored_sides = Vec::new();
    for participant in &group.participants {
        if let Some(ledger) = stored_fork_ledger(participant) {
            stored_sides.push(Side { participant, ledger });
        }
    }

    let mut sides = Vec::new();
    for (index, participant) in group.participants.iter().enumerate() {
        let live_fork_ledger = live_forks.get(&index).and_then(|(_opponent, first_disputed_number)| {
            participant
                .live_report()?
                .ledgers()
                .find(|ledger| ledger.number == *first_disputed_number)
        });

        // Two sides can only be compared at the same ledger number, so stored ledgers take priority. Suppose that A has
        // stored ledger 54, and that D is first seen at ledger 60, with the same hash as A. D then takes A's ledger 54
        // as its side, instead of ledger 60.
        let ledger = stored_fork_ledger(participant)
            .or_else(|| infer_fork_ledger(participant, &stored_sides))
            .or(live_fork_ledger);
        if let Some(ledger) = ledger {
            sides.push(Side { participant, ledger });
        }
    }

    sides
}

/// Returns the ledger of the first side whose history `participant` is shown to share.
fn infer_fork_ledger(participant: &Participant<'_>, sides: &[Side<'_>]) -> Option<Ledger> {
    sides
        .iter()
        .find(|side| share_ledger_since(participant, side.participant, side.ledger.number))
        .map(|side| side.ledger)
}

/// Returns the ledger in `status.recovery.fork`, if that ledger still describes the data on the validator's volume.
///
/// The user ends a fork by wiping or restoring the volumes of one side, after which their stored ledgers must not
/// count.
fn stored_fork_ledger(participant: &Participant<'_>) -> Option<Ledger> {
    let fork_ledger = Ledger::from_status(participant.stored_status()?.fork.as_ref()?)?;
    let data_was_replaced = participant.startup_ledger().is_some_and(|volume_ledger| {
        let is_wiped_or_rolled_back = volume_ledger.number < fork_ledger.number;
        is_wiped_or_rolled_back || is_freshly_restored(participant)
    });
    if data_was_replaced {
        return None;
    }

    Some(fork_ledger)
}

/// Returns `true` if the data was restored to another PVC, and the validator has not voted with that PVC yet.
///
/// Until that vote, a stored fork describes the data from before the restore. Afterwards, a stored fork may be new.
fn is_freshly_restored(participant: &Participant<'_>) -> bool {
    // A file on the volume records the UID of its PVC. If the current PVC has another UID, the data was restored.
    let reports_pvc_uid = participant.volume_report().is_some_and(|report| report.claim.is_some());
    let is_restored = reports_pvc_uid && !participant.has_original_pvc();
    is_restored && participant.volume.is_some_and(|volume| !volume.was_used_to_vote())
}

/// Returns `true` if both validators have reported an identical ledger with a number of at least `min_number`.
fn share_ledger_since(first: &Participant<'_>, second: &Participant<'_>, min_number: u32) -> bool {
    reported_ledgers(first)
        .filter(|ledger| ledger.number >= min_number)
        .any(|ledger| reported_ledgers(second).any(|other| other == ledger))
}

/// Returns the ledgers that the validator's pod has reported, both while running and before it started.
fn reported_ledgers<'a>(participant: &Participant<'a>) -> impl Iterator<Item = Ledger> + use<'a> {
    let live = participant.live_report().into_iter().flat_map(Report::ledgers);
    live.chain(participant.startup_ledger())
}

/// Two validators whose volumes have different hashes for one ledger.
pub(super) struct VolumeFork<'a> {
    pub(super) first: &'a NodeId,
    pub(super) second: &'a NodeId,
    pub(super) ledger_number: u32,
}

/// Finds two active validators whose volumes contain different histories. Such a pair blocks a recovery plan.
///
/// This compares each volume's last ledger and any stored fork, so it works while the validators are stopped.
pub(super) fn find_volume_fork<'a>(group: &RecoveryGroup<'a>) -> Option<VolumeFork<'a>> {
    let mut ledgers = BTreeSet::new();
    for participant in group.active() {
        for ledger in participant
            .ledger_to_compare()
            .into_iter()
            .chain(stored_fork_ledger(participant))
        {
            ledgers.insert((ledger, participant.id()));
        }
    }

    // The set is sorted by ledger number, so it is enough to compare neighbours.
    for (&(ledger, first), &(next_ledger, second)) in ledgers.iter().zip(ledgers.iter().skip(1)) {
        if ledger.conflicts_with(next_ledger) {
            return Some(VolumeFork {
                first,
                second,
                ledger_number: ledger.number,
            });
        }
    }

    None
}
