//! Recovers a halted network by comparing its volumes and resuming from the newest ledger.
//!
//! 1. Every validator stops, and its next pod reports the last ledger on its volume. The reports yield a [`Plan`].
//! 2. The user confirms the plan, unless it is *lossless* (proven to keep every ledger) and the operator may act alone.
//! 3. Horizon and RPC nodes stop, unless the plan is lossless.
//! 4. If a generated quorum set can no longer be satisfied, it is replaced by a set of the remaining validators.
//! 5. The validators with the newest ledger start. The others follow one of them, or join once the network votes.
//!
//! The current step is not stored anywhere. A pod's report stays valid from its start until its first vote, so every
//! planning cycle derives the same plan until the network has recovered.

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::plan::Plan;
use super::start_gate::{self, StartBasis};
use super::{Recovery, archives, backup, conditions, consumers, forks, split, user_managed};
use crate::controller::model::ledger_condition::{self, LedgerCondition, LedgerReason};
use crate::controller::model::snapshot::Validator;
use crate::controller::peering::tally;
use crate::crd::RecoveryRole;

/// Advances the comparison as far as the group's current state allows.
pub(super) fn plan(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let Some(volumes) = group.volumes_with_history() else {
        let message = "waiting for the operator to read the namespace's PVCs";
        report(group, LedgerReason::Comparing, message, recovery);
        return;
    };

    // Even an incomplete plan is needed here, to recognise the pods that are already carrying it out.
    let plan = Plan::new(group, &volumes);
    let to_stop: Vec<_> = group
        .local()
        .filter(|member| must_stop(member, plan.as_ref()))
        .collect();
    if let Some((reason, message)) = find_stop_blocker(group, &to_stop) {
        report(group, reason, &message, recovery);
        return;
    }
    stop_validators(group, &to_stop, recovery);

    let unreported = group.active().find(|member| member.ledger().is_none());
    if let Some(member) = unreported.or(to_stop.first().copied()) {
        let (reason, message) = describe_missing_report(group, member);
        report(group, reason, &message, recovery);
        return;
    }

    let Some(plan) = plan else { return };
    match find_plan_blocker(group, &plan, recovery) {
        Some((reason, message)) => report(group, reason, &message, recovery),
        None if plan.awaits_confirmation() => report_plan(group, &plan, recovery),
        None => execute_plan(group, &plan, recovery),
    }
}

/// Returns `true` if the validator's running pod must be replaced by one that reports its volume and waits.
fn must_stop(member: &Participant<'_>, plan: Option<&Plan<'_, '_>>) -> bool {
    if !member.is_active() || !member.is_running() {
        return false;
    }

    // Replacing the pod would delete a ledger that is not stored on a PVC.
    if member.volume.is_none() || member.is_ephemeral() {
        return false;
    }

    // `startup_ledger` is set only for a pod that has reported its volume and has not voted since.
    let is_executing_plan =
        member.startup_ledger().is_some() && plan.is_some_and(|plan| has_planned_role(member, plan));
    member.is_stop_requested() || member.is_outdated() || !is_executing_plan
}

/// Returns `true` if the way in which the validator's pod was started is consistent with `plan`.
fn has_planned_role(member: &Participant<'_>, plan: &Plan<'_, '_>) -> bool {
    if let Some(key) = member.followed_key() {
        return plan.source.key() == Some(key);
    }
    if let Some(ledger) = member.restore_target() {
        return ledger == plan.newest;
    }

    plan.role(member) == RecoveryRole::Continue
}

/// Returns a reason and a message if the validators in `to_stop` may not be stopped until the user requests it.
fn find_stop_blocker(group: &RecoveryGroup<'_>, to_stop: &[&Participant<'_>]) -> Option<(LedgerReason, String)> {
    if to_stop.is_empty() || group.is_comparison_requested() {
        return None;
    }

    let possible_voter = to_stop
        .iter()
        .find(|member| member.may_close_ledgers() || member.awaits_first_poll());
    if let Some(member) = possible_voter {
        let message = format!(
            "no pod is Ready, but {id} may still be closing ledgers. To stop all validators anyway and recover the \
             network, run: {recover_command}",
            id = member.id(),
            recover_command = group.recover_command()
        );
        return Some((LedgerReason::Comparing, message));
    }

    if !group.may_stop_automatically() {
        let message = format!(
            "no validator is voting. To resume the network from the newest ledger on any validator's volume, run: \
             {recover_command}",
            recover_command = group.recover_command()
        );
        return Some((LedgerReason::Halted, message));
    }

    None
}

/// Exempts the group's validators from ordinary rollouts, and replaces the pods that are holding up the comparison.
fn stop_validators(group: &RecoveryGroup<'_>, to_stop: &[&Participant<'_>], recovery: &mut Recovery) {
    recovery
        .without_slot
        .extend(group.local().map(|member| member.id().clone()));

    for member in to_stop {
        group.stop_for_inspection(member, recovery);
    }

    // A pod that cannot start, for example because of a wrong image, never reports. If the user has since corrected the
    // spec, replace the pod here, because rollouts no longer do.
    for member in group.local() {
        if member.is_active()
            && member.is_outdated()
            && !member.is_running()
            && !member.is_waiting()
            && member.is_stuck()
        {
            group.stop_for_inspection(member, recovery);
        }
    }
}

/// Returns a reason and a message if the plan is unsafe. The user cannot override these checks by confirming it.
fn find_plan_blocker(
    group: &RecoveryGroup<'_>,
    plan: &Plan<'_, '_>,
    recovery: &mut Recovery,
) -> Option<(LedgerReason, String)> {
    if let Some(fork) = forks::among_volumes(group) {
        let validators = format!("{} and on {}", fork.first, fork.second);
        let message = conditions::describe_fork(group, &validators, fork.ledger_number);
        return Some((LedgerReason::Forked, message));
    }

    // Written quorum sets that allow two independent quorums would fork the network as soon as it resumes.
    if let Some(message) = group.active().find_map(|member| split::explain(group, member)) {
        return Some((LedgerReason::Halted, message));
    }

    // An outdated pod is about to be replaced, and its successor may use a different archive or backup. In that case,
    // wait for the new report instead of showing a problem that the user may already have fixed.
    for member in group.active() {
        if let Some(blocker) = archives::find_blocker(group, member, plan) {
            if member.may_be_outdated() {
                return Some(describe_missing_report(group, member));
            }
            return Some(blocker);
        }
    }
    if let Some(blocker) = backup::find_blocker(group, plan, recovery) {
        if let Some(member) = group.waiting().find(|member| member.may_be_outdated()) {
            return Some(describe_missing_report(group, member));
        }
        return Some(blocker);
    }

    user_managed::find_blocker(group, plan).map(|message| (LedgerReason::Halted, message))
}

/// Carries out steps 3 to 5 of a plan that is confirmed or needs no confirmation.
fn execute_plan(group: &RecoveryGroup<'_>, plan: &Plan<'_, '_>, recovery: &mut Recovery) {
    let running_consumer = consumers::stop(group, plan, recovery);
    if let Some(consumer) = running_consumer {
        let message = format!("waiting for the pods of {} to terminate", consumer.node);
        report(group, LedgerReason::Recovering, &message, recovery);
    }

    // If the plan has failed to restore consensus, report an ordinary halt, even if some pods are still waiting to join.
    if conditions::is_halted(group, recovery) {
        conditions::report_halt(group, recovery);
    } else {
        report_plan(group, plan, recovery);
    }

    if running_consumer.is_some() {
        return;
    }

    if plan.status.replaces_quorum_set {
        // Step 4. This lets the quorum set generator shrink the set. The validators start in a later cycle.
        recovery.compared.insert(group.list.clone());
    } else if group.waiting().all(|member| is_up_to_date(group, member)) {
        let waiting: Vec<_> = group.waiting().collect();
        start_gate::issue_permits(group, &waiting, StartBasis::Plan(plan), recovery);
    }
}

/// Returns `true` if the validator's pod matches its spec and the group's newest generated quorum set.
fn is_up_to_date(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    if member.is_outdated() {
        return false;
    }
    let Some(set) = group.generated_set() else {
        return true;
    };

    // A validator that has been removed from the set keeps the previous one.
    group.has_left_generated_set(member) || tally::recorded_set(member.validator) == Some(set)
}

/// Shows the plan in the `Ledger` condition and in `status.recovery` of the local validators.
fn report_plan(group: &RecoveryGroup<'_>, plan: &Plan<'_, '_>, recovery: &mut Recovery) {
    group.set_conditions(recovery, |member| {
        conditions::for_plan(group, member, &plan.status_for(member), plan.awaits_confirmation())
    });

    for member in group.local().filter(|member| member.is_active()) {
        let status = recovery.statuses.entry(member.id().clone()).or_default();
        status.plan = Some(plan.status_for(member));
    }
}

/// Sets the group's `Ledger` conditions. Each message begins with the state of that validator's volume.
fn report(group: &RecoveryGroup<'_>, reason: LedgerReason, message: &str, recovery: &mut Recovery) {
    group.set_conditions(recovery, |member| {
        let reason = archives::reason_for(member, reason);
        LedgerCondition::new(reason, &format!("{}; {message}", conditions::describe_volume(member)))
    });
}

fn describe_missing_report(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> (LedgerReason, String) {
    let Validator { id, list, .. } = member.validator;
    let command = ledger_condition::recover_command(&list.namespace, &list.name);

    let message = if list == group.list {
        format!(
            "no quorum is voting, and recovery is waiting for {id} to report its last ledger. If that validator's pod \
             cannot start, suspend {id} and run: {command}"
        )
    } else {
        format!(
            "no quorum is voting, and recovery is waiting for {id}, in another namespace, to stop and report its last \
             ledger. To stop that validator, run: {command}"
        )
    };
    (LedgerReason::Comparing, message)
}
