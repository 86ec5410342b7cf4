//! Builds each validator's `status.recovery`.
//!
//! Besides informing users and tools, this field is the operator's persistent memory. Later planning cycles read back
//! the *last live ledger* (the newest that stellar-core reported while running), the state of the user's request for a
//! comparison, and evidence that the network has had ledgers (the stored field `has_voted`).

use super::Recovery;
use super::group::RecoveryGroup;
use super::participant::Participant;
use crate::controller::model::ledger_condition::LedgerReason;
use crate::crd::{RecoveryPhase, RecoveryRequest, RecoveryStatus};
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;

/// Completes the status of each local validator, keeping the plan and the fork that earlier steps have recorded.
pub(super) fn report(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    for participant in group.local() {
        let id = participant.id();
        let phase = recovery
            .conditions
            .get(id)
            .and_then(|condition| phase(condition.reason));
        // The volume's ledger is shown only during a recovery, which is when the status has a phase.
        let volume_ledger = if phase.is_some() {
            participant.ledger_to_compare()
        } else {
            None
        };
        let request = participant.last_request().map(|request| RecoveryRequest {
            digest: request.digest.to_owned(),
            open: request.is_open,
        });

        let status = RecoveryStatus {
            phase,
            volume: volume_ledger.map(Into::into),
            last_reported: ledger_to_remember(participant).map(Into::into),
            // This field is set only while the validator is stopped or not voting. A voter needs no such record.
            has_voted: must_remember_history(participant),
            follows: participant.followed_key().map(str::to_owned),
            // Readiness already shows a voting validator. This flags one that may be working without being Ready.
            may_close_ledgers: participant.may_close_ledgers() && !participant.validator.is_voting(),
            request,
            ..recovery.statuses.remove(id).unwrap_or_default()
        };
        if status != RecoveryStatus::default() {
            recovery.statuses.insert(id.clone(), status);
        }
    }
}

/// Returns the ledger against which the volume is later checked for a rollback.
///
/// It is recorded when stellar-core stops and kept until the validator votes again, so a healthy validator causes no
/// status writes.
fn ledger_to_remember(participant: &Participant<'_>) -> Option<Ledger> {
    if !participant.is_active() || !participant.is_running() {
        // Stopped: record the highest ledger that stellar-core reached.
        participant.highest_live_ledger()
    } else if participant.validator.is_voting() {
        None
    } else {
        // Restarted but not voting yet: keep the ledger from before the stop, and ignore the new pod's reports.
        participant.live_ledger_in_status()
    }
}

/// Returns `true` if the status must record that the network has had ledgers, so that it is not restarted from genesis.
///
/// The record is needed only while the validator is not voting. During that time the other evidence can disappear: a
/// suspension clears the StatefulSet's record of past votes, and the user may delete a volume, an archive or a backup.
fn must_remember_history(participant: &Participant<'_>) -> bool {
    if participant.is_active() && participant.validator.is_voting() {
        return false;
    }

    let was_stopped_after_voting = !participant.is_active() && participant.validator.has_voted_since_joining();
    let volume_has_ledgers = participant.startup_ledger().is_some_and(|ledger| !ledger.is_genesis());
    let archive_has_ledgers = participant.archives().checkpoint > 0;
    let backup_has_ledgers = participant.backup().and_then(BackupContents::ledger).is_some();
    let is_already_recorded = participant.stored_status().is_some_and(|status| status.has_voted);

    was_stopped_after_voting || volume_has_ledgers || archive_has_ledgers || backup_has_ledgers || is_already_recorded
}

fn phase(reason: LedgerReason) -> Option<RecoveryPhase> {
    match reason {
        LedgerReason::Comparing
        | LedgerReason::AwaitingNetwork
        | LedgerReason::ArchiveAhead
        | LedgerReason::ArchiveUnreadable
        | LedgerReason::ForeignArchive => Some(RecoveryPhase::Comparing),
        LedgerReason::NeedsConfirmation => Some(RecoveryPhase::NeedsConfirmation),
        LedgerReason::Recovering => Some(RecoveryPhase::Recovering),
        LedgerReason::Following => Some(RecoveryPhase::Following),
        LedgerReason::Halted => Some(RecoveryPhase::Halted),
        LedgerReason::Forked => Some(RecoveryPhase::Forked),
        LedgerReason::NewSeed
        | LedgerReason::AwaitingCheckpoint
        | LedgerReason::CatchingUp
        | LedgerReason::NotServing
        | LedgerReason::NeedsReset => None,
    }
}
