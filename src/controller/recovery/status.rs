//! Completes `status.recovery`. The next decision reads the last ledger and the request back from it.

use super::Recovery;
use super::group::RecoveryGroup;
use super::participant::Participant;
use crate::controller::model::ledger_condition::LedgerReason;
use crate::crd::{RecoveryPhase, RecoveryRequest, RecoveryStatus};
use crate::ledger::Ledger;
use crate::ledger::backup::BackupContents;

pub(super) fn report(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    for member in group.local() {
        let id = &member.validator.id;
        let phase = recovery.conditions.get(id).and_then(|note| phase(note.reason));
        let request = member.last_request().map(|(digest, open)| RecoveryRequest {
            digest: digest.to_owned(),
            open,
        });
        let status = RecoveryStatus {
            phase,
            volume: member.ledger().filter(|_| phase.is_some()).map(Into::into),
            last_reported: last_reported(member).map(Into::into),
            has_voted: has_voted(member),
            follows: member.followed_key().map(str::to_owned),
            may_close_ledgers: member.may_close_ledgers() && !member.validator.is_voting(),
            request,
            ..recovery.statuses.remove(id).unwrap_or_default()
        };
        if status != RecoveryStatus::default() {
            recovery.statuses.insert(id.clone(), status);
        }
    }
}

/// It is recorded when stellar-core stops, and kept until the validator votes again. So nothing is written at rest.
fn last_reported(member: &Participant<'_>) -> Option<Ledger> {
    match (
        member.validator.is_wanted() && member.is_running(),
        member.validator.is_voting(),
    ) {
        (true, true) => None,
        (true, false) => member.stored_live_ledger(),
        (false, _) => member.last_live_ledger(),
    }
}

/// A suspension clears the member record of the StatefulSet, and a restored volume or an archive may be gone before it
/// votes. So the status keeps what they showed, until the validator votes again.
fn has_voted(member: &Participant<'_>) -> bool {
    let is_wanted = member.validator.is_wanted();
    let is_shown = (!is_wanted && member.has_voted())
        || member.startup_ledger().is_some_and(|own| !own.is_genesis())
        || member.archives().checkpoint > 0
        || member.backup().and_then(BackupContents::ledger).is_some();
    (is_shown || member.stored_status().is_some_and(|stored| stored.has_voted))
        && !(is_wanted && member.validator.is_voting())
}

fn phase(reason: LedgerReason) -> Option<RecoveryPhase> {
    match reason {
        LedgerReason::Comparing
        | LedgerReason::ArchiveAhead
        | LedgerReason::ArchiveUnreadable
        | LedgerReason::ForeignArchive => Some(RecoveryPhase::Comparing),
        LedgerReason::NeedsConfirmation => Some(RecoveryPhase::NeedsConfirmation),
        LedgerReason::Recovering => Some(RecoveryPhase::Recovering),
        LedgerReason::Following => Some(RecoveryPhase::Following),
        LedgerReason::Halted => Some(RecoveryPhase::Halted),
        LedgerReason::Forked => Some(RecoveryPhase::Forked),
        LedgerReason::NewSeed | LedgerReason::AwaitingCheckpoint | LedgerReason::NeedsReset => None,
    }
}
