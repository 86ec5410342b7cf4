//! Decides whether a private network is new, so that its validators may start from the genesis ledger.
//!
//! Empty volumes are not enough, because an existing network may have lost its data. Starting it from genesis again
//! would create a second history (rule R13). Any trace of an earlier ledger therefore prevents an automatic start.

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::start_gate::Clause;
use super::{archives, backup, user_managed};
use crate::controller::model::volumes::Volume;
use crate::pod_messages::Ledger;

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
fn has_no_history(group: &RecoveryGroup<'_>, participant: &Participant<'_>) -> bool {
    if participant.is_ephemeral() {
        return has_no_ephemeral_history(participant);
    }
    if has_vote_or_ledger_on_record(participant) {
        return false;
    }

    if has_reported(participant) {
        has_empty_volume(participant)
    } else {
        has_new_or_no_pvc(group, participant)
    }
}

/// Returns `true` if nothing suggests that the current pod of an ephemeral validator has a ledger after genesis.
///
/// With ephemeral storage, the user has chosen to lose the ledger with each pod. Earlier votes therefore count only
/// while stellar-core is running and may still have their ledgers.
fn has_no_ephemeral_history(participant: &Participant<'_>) -> bool {
    if has_reported(participant) {
        return has_empty_volume(participant);
    }

    let runs_with_ledgers = participant.is_running() && participant.validator.has_voted_since_joining();
    !runs_with_ledgers
}

fn has_vote_or_ledger_on_record(participant: &Participant<'_>) -> bool {
    let has_closed_ledgers = participant
        .highest_live_ledger()
        .is_some_and(|ledger| !ledger.is_genesis());
    let pvc_records_vote = participant.volume.is_some_and(|volume| volume.record.is_some());
    participant.has_recorded_history() || has_closed_ledgers || pvc_records_vote
}

/// Returns `true` if the pod has a current report on its volume.
///
/// A waiting pod has always reported, although the report has no ledger if the pod could not read the volume.
fn has_reported(participant: &Participant<'_>) -> bool {
    participant.is_waiting() || participant.startup_ledger().is_some()
}

/// Returns `true` if the validator is known to have no PVC, or a PVC that was created empty for this StellarNode.
///
/// A PVC that is older than the StellarNode or lacks the operator's label may have been restored or left behind. Such a
/// PVC may contain a ledger even though it records no vote.
fn has_new_or_no_pvc(group: &RecoveryGroup<'_>, participant: &Participant<'_>) -> bool {
    let pvcs_are_known = group.input.volumes.in_namespace(&participant.id().namespace).is_some();
    pvcs_are_known
        && participant
            .volume
            .is_none_or(|volume| participant.validator.created <= volume.created && volume.is_labelled)
}
