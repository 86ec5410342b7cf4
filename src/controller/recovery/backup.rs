//! The backup as a witness in a comparison.
//!
//! The pods never overwrite it. The rules here keep a network from beginning another history beside it, which would lose
//! its ledgers and get no backup. It holds up no validator that joins a running network, and no lossless plan.
//!
//! A validator without a backup offers its external archive instead, to which the rules of `archives` apply too.

use std::time::Duration;

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::plan::Plan;
use super::start_gate::Clause;
use super::{Recovery, archives};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::labels;
use crate::ledger::Ledger;
use crate::ledger::backup::{BackupContents, MAX_CHECKPOINT_INTERVAL};

const NEW_PATH: &str = "a new path in validatorConfig.history.backup.url";
/// Time after which a pod that missed a file of the backup looks for it again.
const AWAIT_REPAIR: Duration = Duration::from_secs(120);

pub(super) fn allows_genesis(member: &Participant<'_>) -> bool {
    matches!(member.backup(), None | Some(BackupContents::Empty)) || !Clause::GenesisOnEmptyBackup.applies()
}

/// The ledger that a validator can take from its backup, or is taking.
pub(super) fn restorable_ledger(member: &Participant<'_>) -> Option<Ledger> {
    let (own, held) = member.startup_ledger().zip(member.backup()?.ledger())?;
    (own.number < held.number && (!member.is_running() || member.restore_target() == Some(held))).then_some(held)
}

/// The newest such ledger. A backup that disagrees has none to offer.
pub(super) fn restore_point(group: &RecoveryGroup<'_>) -> Option<Ledger> {
    let newest = group.active().filter_map(restorable_ledger).max();
    let is_agreed = |newest: &Ledger| disagreeing(group).is_none() && continues_the_volumes(group, *newest);
    newest.filter(|newest| is_agreed(newest) && Clause::PlanFromBackup.applies())
}

/// Only its own pod can read an external archive. So unless all volumes are empty, one must be shown to lead to its end.
fn continues_the_volumes(group: &RecoveryGroup<'_>, newest: Ledger) -> bool {
    let offers = |member: &Participant<'_>| restorable_ledger(member) == Some(newest);
    let used = || {
        group
            .active()
            .filter(|member| member.ledger().is_some_and(|own| !own.is_genesis()))
    };
    group
        .active()
        .any(|member| member.details.volume.has_backup && offers(member))
        || used().next().is_none()
        || used().any(|member| offers(member) || member.ledger() == Some(newest))
}

fn disagreeing<'a, 'b>(group: &'b RecoveryGroup<'a>) -> Option<&'b Participant<'a>> {
    let known = group
        .active()
        .flat_map(|member| [member.ledger(), restorable_ledger(member)]);
    let newest = group.active().filter_map(restorable_ledger).max();
    let disputed = newest.filter(|newest| known.flatten().any(|other| other.conflicts_with(*newest)));
    group.active().find(|member| {
        (member.backup() == Some(BackupContents::Foreign) && !member.is_running())
            || (disputed.is_some() && restorable_ledger(member) == disputed)
    })
}

/// Why the backup stops a plan, and the way on; `None` if it does not.
pub(super) fn find_blocker(
    group: &RecoveryGroup<'_>,
    plan: &Plan<'_, '_>,
    recovery: &mut Recovery,
) -> Option<(LedgerReason, String)> {
    if plan.is_lossless {
        return None;
    }
    if let Some(member) = disagreeing(group) {
        if member.archives().checkpoint > 0 && !member.details.volume.has_backup {
            return Some(archives::describe_conflict(group, member));
        }
        let why = format!(
            "the backup of {} is of another network, or does not continue the ledger on a volume. To go on from the \
             volumes, give all validators {NEW_PATH}. To go on from the backup, correct spec.network, or wipe the volumes",
            member.validator.id
        );
        return Some((LedgerReason::ForeignArchive, why));
    }
    for (member, (report, since)) in group
        .active()
        .filter_map(|member| Some((member, member.waiting_report()?)))
    {
        let misses_file = matches!(
            report.backup,
            Some(BackupContents::Unreadable | BackupContents::OutOfReach)
        ) && report.culprit.is_some();
        if misses_file && group.elapsed_or_requeue(*since, AWAIT_REPAIR, recovery) {
            group.request_new_report(member, recovery);
        }
    }
    let waiting = || group.active().filter(|member| member.waiting_report().is_some());
    if let Some(member) = waiting().find(|member| member.backup() == Some(BackupContents::OutOfReach)) {
        let gap = match member.volume_report().and_then(|report| report.culprit.as_ref()) {
            Some(file) => format!("{file} between them is missing or damaged. Repair that file, suspend"),
            None => "does not reach back to it, so the two cannot be compared. Suspend".to_owned(),
        };
        let why = format!(
            "the backup has later ledgers than the volume of {}, and {gap} that validator, or give it a newer volume. To go on \
             from the backup alone, keep a snapshot of its volume and give it an empty one",
            member.validator.id
        );
        return Some((LedgerReason::ArchiveAhead, why));
    }
    let unread = waiting().find_map(|member| Some((member, why_unread(member)?)));
    if let Some((member, cause)) = unread.filter(|_| Clause::BackupIsRead.applies()) {
        let (id, list) = (&member.validator.id, &member.validator.list);
        let why = format!(
            "the backup of {id} cannot be read, and may hold later ledgers{cause}. `kubectl logs {pod} --namespace {namespace} -c \
             {container}` says why. Correct the bucket or the credentials, or give it {NEW_PATH}. Then run: \
             kubectl delete pods --namespace {namespace} --field-selector status.phase=Pending -l {label}={list}",
            pod = labels::pod_name(&id.name),
            namespace = id.namespace,
            container = labels::REPORT_CONTAINER,
            label = labels::PEERS,
            list = labels::peers_value(&list.name),
        );
        return Some((LedgerReason::ArchiveUnreadable, why));
    }
    let is_restore = plan.status.from_backup && Clause::BackupAtRest.applies();
    let why = is_restore.then(|| await_rest(group, recovery)).flatten()?;
    Some((LedgerReason::Comparing, why))
}

/// What the pod knows of the cause, as the end of a sentence; `None` if it has read its backup.
fn why_unread(member: &Participant<'_>) -> Option<String> {
    match (member.backup()?, &member.volume_report()?.culprit) {
        (
            BackupContents::Empty | BackupContents::Holds { .. } | BackupContents::Foreign | BackupContents::OutOfReach,
            _,
        ) => None,
        (BackupContents::Misconfigured, Some(key)) => Some(format!(": key {key} of its Secret is invalid")),
        (BackupContents::Unreadable, Some(file)) => Some(format!(
            ": {file} is missing or damaged, and `stellar-operator backup verify` names a way on"
        )),
        (_, None) => Some(String::new()),
    }
}

/// Has a young backup read again once validators that still run would have added to it.
fn await_rest(group: &RecoveryGroup<'_>, recovery: &mut Recovery) -> Option<String> {
    let mut newest = None;
    for member in group.active() {
        let (
            Some(BackupContents::Holds {
                ledger,
                rests_in: left @ 1..,
            }),
            Some((_, since)),
        ) = (member.backup(), member.waiting_report())
        else {
            continue;
        };
        newest = newest.max(Some(ledger.number));
        let left = Duration::from_secs(left).min(MAX_CHECKPOINT_INTERVAL);
        if group.elapsed_or_requeue(*since, left, recovery) {
            group.request_new_report(member, recovery);
        }
    }
    Some(format!(
        "the backup has just got ledger {}, so the old validators may still run: stop them if they write to this prefix. The plan comes once \
         the backup stands still, within {} minutes",
        newest?,
        MAX_CHECKPOINT_INTERVAL.as_secs() / 60
    ))
}
