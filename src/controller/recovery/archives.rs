//! Keeps validators from overwriting the external archives that they publish to (rule R16).
//!
//! Such an archive outlives volumes and clusters, and stellar-core replaces its files without a look. So no doubted volume
//! starts in a network that is behind one of its checkpoints.

use super::Recovery;
use super::group::RecoveryGroup;
use super::participant::Participant;
use super::plan::Plan;
use super::start_gate::Clause;
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::starts::LedgerProgress;
use crate::labels;
use crate::ledger::start::Archives;

const NEW_PATH: &str = "a new path in validatorConfig.history.commands or coreConfig";

/// Whether the archives of a validator let its network begin. One that has any must say so first.
pub(super) fn allow_genesis(member: &Participant<'_>) -> bool {
    let volume = &member.details.volume;
    let publishes = member.validator.is_wanted() && (volume.has_external_archive || volume.has_backup);
    let has_reported = member.is_running() || (member.volume_report().is_some() && !member.is_outdated());
    let are_empty = member.archives() == Archives::default() && (has_reported || !publishes);
    are_empty || !Clause::GenesisOnEmptyArchives.applies()
}

/// Whether they let it join validators that vote. Neither a store nor a port that does not answer keeps it out.
pub(super) fn allow_join(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    let checkpoint = member.archives().checkpoint;
    let is_reached = || match reached(group) {
        Some(reached) => checkpoint <= reached,
        None => !group.voting().any(Participant::awaits_first_poll),
    };
    checkpoint == 0 || (is_reached() && !is_foreign(group, member)) || !Clause::JoinBeyondArchives.applies()
}

/// Names each waiting validator whose archive belongs to another history.
pub(super) fn report_foreign(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    for member in group.waiting().filter(|member| is_foreign(group, member)) {
        let message = format!(
            "its archive goes up to ledger {}, which its network had not closed, so it holds another history. Give it \
             {NEW_PATH}",
            member.archives().checkpoint
        );
        let note = LedgerCondition::new(LedgerReason::ForeignArchive, &message);
        recovery.conditions.insert(member.validator.id.clone(), note);
    }
}

/// Why the archives of a validator stop a plan, and the way on; `None` if they do not.
pub(super) fn find_blocker(
    group: &RecoveryGroup<'_>,
    member: &Participant<'_>,
    plan: &Plan<'_, '_>,
) -> Option<(LedgerReason, String)> {
    let Archives { checkpoint, has_unread } = member.archives();
    let id = &member.validator.id;
    if (checkpoint > plan.newest.number || is_foreign(group, member)) && Clause::PlanBeyondArchives.applies() {
        return Some(describe_conflict(group, member));
    }
    // After a lossless plan no checkpoint is written twice.
    (has_unread && !plan.is_lossless).then(|| {
        let why = format!(
            "the archive of {id} cannot be read, and may hold later ledgers. Give it {NEW_PATH}, or correct what the log \
             of its init containers names and run: kubectl delete pod {} --namespace {}",
            labels::pod_name(&id.name),
            id.namespace
        );
        (LedgerReason::ArchiveUnreadable, why)
    })
}

/// What to say of an archive that no plan can go on from.
pub(super) fn describe_conflict(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> (LedgerReason, String) {
    let why = format!(
        "the archive of {} goes up to ledger {}, and may hold another history than the volumes or the other archives. \
         Restore a volume with that ledger, or give the archive {NEW_PATH} (docs/existing-data.md). Then run: {}",
        member.validator.id,
        member.archives().checkpoint,
        group.recover_command()
    );
    (LedgerReason::ArchiveAhead, why)
}

/// Whether the network has closed ledgers below its checkpoint after it read that. Its condition remembers this, because
/// the network will pass that number.
fn is_foreign(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    let checkpoint = member.archives().checkpoint;
    let stored = member.details.volume.ledger_condition.as_ref();
    let is_shown = || {
        reached(group).is_some_and(|reached| reached < checkpoint)
            && group
                .voting()
                .any(|voter| voter.progress() == Some(LedgerProgress::AdvancedSinceWait))
    };
    checkpoint > 0 && (stored.is_some_and(|note| note.reason == LedgerReason::ForeignArchive) || is_shown())
}

/// The highest ledger that a Ready pod reports.
fn reached(group: &RecoveryGroup<'_>) -> Option<u32> {
    group
        .voting()
        .filter_map(|voter| Some(voter.live_report()?.ledger.number))
        .max()
}
