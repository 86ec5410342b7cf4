//! Decides whether a private network is new, so that its validators may start from the genesis ledger.
//!
//! Empty volumes are not enough, because an existing network may have lost its data. Starting it from genesis again
//! would create a second history (rule R13). Any trace of an earlier ledger therefore prevents an automatic start.

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::start_gate::Clause;
use super::{archives, backup, user_managed};
use crate::controller::model::volumes::Volume;
use crate::ledger::Ledger;

/// Returns `true` if no volume, archive, backup, PVC, StatefulSet or status shows that the network has closed a ledger.
///
/// The PVCs are checked separately from the validators, because a PVC can outlive its StellarNode.
pub(super) fn is_new_network(group: &RecoveryGroup<'_>) -> bool {
    let Some(pvcs_that_may_have_ledgers) = group.volumes_with_history() else {
        // The PVCs have not been read yet.
        return false;
    };
    // Only a test takes this branch, to prove that checking for empty volumes is not enough.
    if !Clause::GenesisNeedsNoHistory.applies() {
        return group.waiting().all(has_empty_volume);
    }

    let all_pvcs_are_empty = pvcs_that_may_have_ledgers
        .iter()
        .all(|volume| is_known_to_be_empty(group, volume));
    if !all_pvcs_are_empty || !user_managed::allow_genesis(group) {
        return false;
    }

    group.participants.iter().all(|participant| {
        has_no_history(group, participant)
            && archives::allow_genesis(participant)
            && backup::allows_genesis(participant)
    })
}

/// Returns `true` if no validator has voted on the PVC, and its validator's pod has found it empty.
///
/// The operator adds `record` to a PVC when its validator votes. A PVC without a validator has no pod to inspect it,
/// and so is never known to be empty.
fn is_known_to_be_empty(group: &RecoveryGroup<'_>, volume: &Volume) -> bool {
    volume.record.is_none()
        && group
            .local()
            .any(|participant| participant.id().name == volume.node && has_empty_volume(participant))
}

/// Returns `true` if the validator's pod reported, before starting, that its volume has no ledger after genesis.
fn has_empty_volume(participant: &Participant<'_>) -> bool {
    participant.startup_ledger().is_some_and(Ledger::is_genesis)
}

/// Returns `true` if nothing suggests that the validator has, or once had, a ledger after genesis.
///
/// Normally, its pod must have reported an empty volume, and no vote or closed ledger may be on record.
fn has_no_history(group: &RecoveryGroup<'_>, participant: &Participant<'_>) -> bool {
    // A waiting pod has always reported. If it could not read its volume, the report has no ledger and fails
    // `has_empty_volume`.
    let has_reported = participant.is_waiting() || participant.startup_ledger().is_some();

    // With ephemeral storage, the user has chosen to lose the ledger with each pod. Earlier votes therefore count only
    // while stellar-core is running and may still have their ledgers.
    if participant.is_ephemeral() {
        if has_reported {
            return has_empty_volume(participant);
        }
        let runs_with_ledgers = participant.is_running() && participant.has_voted_since_resume();
        return !runs_with_ledgers;
    }

    let has_closed_ledgers = participant
        .highest_live_ledger()
        .is_some_and(|ledger| !ledger.is_genesis());
    let pvc_records_vote = participant.volume.is_some_and(|volume| volume.record.is_some());
    if participant.has_recorded_history() || has_closed_ledgers || pvc_records_vote {
        return false;
    }

    if has_reported {
        return has_empty_volume(participant);
    }

    // The pod has not reported, so judge by the PVC's origin. A PVC that does not exist yet has no ledger. A PVC that
    // is no older than the StellarNode and has the operator's label was created empty for this node. Any other PVC may
    // have been restored or left behind, and may contain a ledger even though no vote is recorded on it.
    let pvcs_are_known = group.input.volumes.in_namespace(&participant.id().namespace).is_some();
    pvcs_are_known
        && participant
            .volume
            .is_none_or(|volume| participant.validator.created <= volume.created && volume.is_labelled)
}
