//! Brings a halted network back from the newest ledger on its volumes.
//!
//! 1. Every validator stops, and its next pod reports its volume.
//! 2. A person confirms the plan, unless it is lossless and the operator may act alone.
//! 3. Horizon and RPC stop, unless the plan is lossless.
//! 4. A generated quorum set that has lost its quorum becomes that of the present validators.
//! 5. The validators with the newest ledger start. The others follow one of them, or join once those vote.
//!
//! No step is stored. A pod that has started and not voted yet still counts with its report, so each decision finds the
//! same plan until the network votes.

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::plan::Plan;
use super::start_gate::{self, StartBasis};
use super::{Recovery, archives, backup, conditions, consumers, forks, split, user_managed};
use crate::controller::model::ledger_condition::{self, LedgerCondition, LedgerReason};
use crate::controller::model::snapshot::Validator;
use crate::controller::peering::tally;
use crate::crd::{RecoveryPlan, RecoveryRole};

pub(super) fn plan(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let tell = |recovery: &mut Recovery, reason: LedgerReason, why: &str| {
        group.set_conditions(recovery, |member| {
            LedgerCondition::new(reason, &format!("{}; {why}", conditions::describe_volume(member)))
        });
    };
    let Some(kept) = group.volumes_with_history() else {
        let why = "the volume claims of its namespace are not read yet";
        return tell(recovery, LedgerReason::Comparing, why);
    };
    let plan = Plan::new(group, &kept);
    let to_stop: Vec<_> = group
        .local()
        .filter(|member| must_stop(member, plan.as_ref()))
        .collect();
    if !to_stop.is_empty() && !group.is_comparison_requested() {
        if let Some(rising) = to_stop
            .iter()
            .find(|member| member.may_close_ledgers() || member.awaits_first_poll())
        {
            let why = format!(
                "no pod is Ready, but {} may still close ledgers. To stop all validators even so: {}",
                rising.validator.id,
                group.recover_command()
            );
            return tell(recovery, LedgerReason::Comparing, &why);
        }
        if !group.may_stop_automatically() {
            let why = format!(
                "no validator votes. To compare all volumes and go on: {}",
                group.recover_command()
            );
            return tell(recovery, LedgerReason::Halted, &why);
        }
    }
    let own = group.local().map(|member| member.validator.id.clone());
    recovery.without_slot.extend(own);
    // A blocked pod never reports, and now no slot brings the spec that corrects it.
    let is_blocked = |member: &Participant<'_>| {
        !member.is_running()
            && member.waiting_report().is_none()
            && member.validator.blocked().is_some_and(|why| !why.passes)
    };
    let corrected = group
        .local()
        .filter(|member| member.validator.is_wanted() && member.is_outdated() && is_blocked(member));
    for member in to_stop.iter().copied().chain(corrected) {
        group.stop_for_inspection(member, recovery);
    }

    let silent = group.active().find(|member| member.ledger().is_none());
    let plan = match (silent.or(to_stop.first().copied()), plan) {
        (None, Some(plan)) => plan,
        (Some(late), _) => return tell(recovery, LedgerReason::Comparing, &waits_for(group, late)),
        (None, None) => return,
    };
    if let Some((other, number)) = forks::among_volumes(group) {
        return tell(
            recovery,
            LedgerReason::Forked,
            &conditions::describe_fork(group, &other, number),
        );
    }
    if let Some(why) = group.active().find_map(|member| split::explain(group, member)) {
        return tell(recovery, LedgerReason::Halted, &why);
    }
    for member in group.active() {
        match archives::find_blocker(group, member, &plan) {
            // Its next pod may have another archive.
            Some(_) if member.may_be_outdated() => {
                return tell(recovery, LedgerReason::Comparing, &waits_for(group, member));
            }
            Some((reason, why)) => return tell(recovery, reason, &why),
            None => {}
        }
    }
    if let Some((reason, why)) = backup::find_blocker(group, &plan, recovery) {
        return match group.waiting().find(|member| member.may_be_outdated()) {
            Some(member) => tell(recovery, LedgerReason::Comparing, &waits_for(group, member)),
            None => tell(recovery, reason, &why),
        };
    }
    if let Some(why) = user_managed::find_blocker(group, &plan) {
        return tell(recovery, LedgerReason::Halted, &why);
    }
    let waits = plan.needs_confirmation && !plan.is_confirmed;
    let status = |member: &Participant<'_>| RecoveryPlan {
        role: plan.role(member),
        ..plan.status.clone()
    };
    let running = (!waits).then(|| consumers::stop(group, &plan, recovery)).flatten();
    if let Some(consumer) = running {
        let why = format!("it waits until the pods of {} are gone", consumer.node);
        tell(recovery, LedgerReason::Recovering, &why);
    }
    // A plan that has brought no vote is a halt like any other, also while some wait to join.
    if !waits && conditions::is_halted(group, recovery) {
        conditions::report_halt(group, recovery);
    } else {
        group.set_conditions(recovery, |member| {
            conditions::for_plan(group, member, &status(member), waits)
        });
        for member in group.local().filter(|member| member.validator.is_wanted()) {
            recovery.statuses.entry(member.validator.id.clone()).or_default().plan = Some(status(member));
        }
    }
    if waits || running.is_some() {
        return;
    }
    if plan.status.replaces_quorum_set {
        recovery.compared.insert(group.list.clone());
    } else if group.waiting().all(|member| is_current(group, member)) {
        let waiting: Vec<_> = group.waiting().collect();
        start_gate::issue_permits(group, &waiting, StartBasis::Plan(&plan), recovery);
    }
}

fn waits_for(group: &RecoveryGroup<'_>, late: &Participant<'_>) -> String {
    let Validator { id, list, .. } = late.validator;
    let remedy = match list == group.list {
        true => "If none comes, suspend that one and run",
        false => "Only its own namespace can stop it",
    };
    let command = ledger_condition::recover_command(&list.namespace, &list.name);
    format!("no quorum votes, and it waits for the report of {id}. {remedy}: {command}")
}

/// Whether the pod of a validator has to make way for one that reports. That would delete data outside of a claim.
fn must_stop(member: &Participant<'_>, plan: Option<&Plan<'_, '_>>) -> bool {
    let runs_by = |plan: &Plan<'_, '_>| match member.followed_key() {
        Some(key) => plan.source.key() == Some(key),
        None if member.restore_target().is_some() => member.restore_target() == Some(plan.newest),
        None => plan.role(member) == RecoveryRole::Continue,
    };
    let is_placed = member.startup_ledger().is_some() && plan.is_some_and(runs_by);
    member.validator.is_wanted()
        && member.is_running()
        && member.volume.is_some()
        && !member.is_ephemeral()
        && (member.is_stop_requested() || member.is_outdated() || !is_placed)
}

/// Whether its pod stays, and has the newest generated set. One that has left that set keeps the one before.
fn is_current(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    let set = group.generated_set().filter(|_| !group.has_left_generated_set(member));
    !member.is_outdated() && set.is_none_or(|set| tally::recorded_set(member.validator) == Some(set))
}
