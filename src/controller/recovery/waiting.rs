//! The next step for a group: it finds the grounds on which waiting pods may start, or hands over to a comparison.
//!
//! The times here decide only when the operator speaks or compares. None of them starts a volume.

use std::time::Duration;

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::start_gate::{self, StartBasis};
use super::voters::Voters;
use super::{Recovery, comparison, conditions, genesis, user_managed};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::times::is_past;

/// How long a pod waits for others to report or to vote. Validators that can vote by themselves have begun to by then.
const WAIT_FOR_OTHERS: Duration = Duration::from_secs(60);

/// How long a pod waits before its condition says so. Most wait for a moment.
const QUIET_WAIT: Duration = Duration::from_secs(10);

/// The least time that the controller gets to make the StatefulSet of a new validator. It makes them one by one.
const TO_BE_MADE: Duration = Duration::from_secs(10);

pub(super) fn plan(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    remind(group, recovery);
    let has_ready_pod = group.has_ready_pod();
    let is_asked = group.is_forced_stop_requested() || (!has_ready_pod && group.is_comparison_requested());
    if group.waiting().next().is_none() {
        if is_asked || (!has_ready_pod && group.may_recover_automatically() && has_new_seed(group)) {
            comparison::plan(group, recovery);
        } else if conditions::is_halted(group, recovery) {
            conditions::report_halt(group, recovery);
        }
        return;
    }
    let mut waiting = Vec::new();
    let mut is_impatient = false;
    for member in group.waiting() {
        recovery.without_slot.insert(member.validator.id.clone());
        let has_waited = has_waited(group, member, WAIT_FOR_OTHERS, recovery);
        is_impatient |= has_waited;
        if member.is_outdated() {
            // No stellar-core runs in it, so it needs no slot.
            group.stop_for_inspection(member, recovery);
        } else if member.volume.is_some() || member.is_ephemeral() || has_waited {
            waiting.push(member);
        }
    }
    // Without a Ready pod they start all at once, or the first would lack the addresses of the others.
    if !has_ready_pod && !is_impatient && group.fits_in_permit() {
        let all = group.local().copied().chain(group.remote_participants());
        let mut late = all.filter(|member| member.validator.is_wanted() && is_starting(group, member));
        let late = late
            .next()
            .or_else(|| user_managed::find_starting(group).copied())
            .map(|late| late.validator);
        let replaced = group.waiting().find(|member| member.is_outdated());
        if let Some(late) = late.or(replaced.map(|member| member.validator)) {
            return report_if_still_waiting(group, &format!("it waits for {}", late.id), recovery);
        }
        if waiting.len() < group.waiting().count() {
            return report_if_still_waiting(group, "it waits until its volume claim is read", recovery);
        }
    }
    if !has_ready_pod && !is_asked && genesis::is_new_network(group) {
        return start_gate::issue_permits(group, &waiting, StartBasis::Genesis, recovery);
    }
    let (voters, before) = (Voters::new(group), recovery.permits.len());
    start_gate::issue_permits(group, &waiting, StartBasis::Voters(&voters), recovery);
    if recovery.permits.len() > before {
        return;
    }
    if is_asked {
        comparison::plan(group, recovery);
    } else if has_ready_pod && is_impatient {
        conditions::report_unrelated_sets(group, &voters, recovery);
        let why = format!(
            "too few of its quorum set are proven to vote, although pods are Ready. To stop all validators and compare \
             their volumes: {}",
            group.recover_command()
        );
        report(group, LedgerReason::Halted, &why, recovery);
    } else if has_ready_pod {
        report_if_still_waiting(group, "it waits until enough of its quorum set vote", recovery);
    } else if !is_impatient && may_vote_soon(group, &voters) {
        report_if_still_waiting(group, "it waits for the others to vote", recovery);
    } else {
        comparison::plan(group, recovery);
    }
}

/// A kubelet can miss an annotation until its next periodic sync, up to 90 s later. Each change of the pod is another
/// chance.
fn remind(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    for member in group.local().filter(|member| member.has_unused_permit()) {
        recovery.reminders.push(member.validator.id.clone());
        group.elapsed_or_requeue(group.input.snapshot.now, super::REMINDER_INTERVAL, recovery);
    }
}

fn has_waited(group: &RecoveryGroup<'_>, member: &Participant<'_>, span: Duration, recovery: &mut Recovery) -> bool {
    let waiting = member.waiting_report();
    waiting.is_some_and(|(_, since)| group.elapsed_or_requeue(*since, span, recovery))
}

fn report_if_still_waiting(group: &RecoveryGroup<'_>, why: &str, recovery: &mut Recovery) {
    let mut waiting = group.waiting();
    if waiting.any(|member| has_waited(group, member, QUIET_WAIT, recovery)) {
        report(group, LedgerReason::Comparing, why, recovery);
    }
}

fn report(group: &RecoveryGroup<'_>, reason: LedgerReason, why: &str, recovery: &mut Recovery) {
    for member in group.waiting() {
        let note = LedgerCondition::new(reason, &format!("{}; {why}", conditions::describe_volume(member)));
        recovery.conditions.entry(member.validator.id.clone()).or_insert(note);
    }
}

/// Whether its pod will report or start in a moment.
pub(super) fn is_starting(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    let (validator, input) = (member.validator, group.input);
    let is_made = match &validator.workload {
        Some(workload) => workload.ours,
        None => !is_past(
            validator.created,
            input.options.quiet.max(TO_BE_MADE),
            input.snapshot.now,
        ),
    };
    is_made
        && member.volume_report().is_none()
        && !member.is_running()
        && validator.blocked().is_none_or(|blocked| blocked.passes)
}

/// Whether the validators that run unaided may be a quorum by themselves, as after a power cut.
fn may_vote_soon(group: &RecoveryGroup<'_>, voters: &Voters<'_>) -> bool {
    let mut coming = group
        .keys_where(|member| member.validator.is_wanted() && member.is_running() && member.startup_ledger().is_none());
    let guests = group.user_managed.iter().filter(|member| member.validator.is_wanted());
    coming.extend(guests.filter_map(Participant::key));
    let counts = |key: &str| coming.contains(key) || voters.is_external(key);
    !coming.is_empty() && group.quorum_sets().iter().any(|set| is_satisfied(set, counts))
}

/// Whether the generated set still names a key that a validator has replaced.
fn has_new_seed(group: &RecoveryGroup<'_>) -> bool {
    let present = group.keys_where(|_| true);
    let mut earlier = group.active().flat_map(Participant::earlier_keys);
    let set = group.generated_set();
    set.is_some_and(|set| earlier.any(|key| set.validators.contains(key) && !present.contains(key.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::model::options::Options;
    use crate::controller::model::roster::Roster;
    use crate::controller::model::volumes::Volumes;
    use crate::controller::recovery::Input;
    use crate::controller::samples;

    #[test]
    fn a_short_quiet_time_still_waits_for_the_stateful_set_of_a_new_validator() {
        let (snapshot, roster) = (samples::snapshot(Vec::new()), Roster::default());
        for (quiet, age, is_awaited) in [(1, 3, true), (1, 15, false), (30, 15, true)] {
            let mut new = samples::member("a", "10.0.0.1");
            (new.workload, new.pod, new.created) = (None, None, snapshot.now - Duration::from_secs(age));
            let options = Options {
                quiet: Duration::from_secs(quiet),
                ..Options::default()
            };
            let input = Input {
                snapshot: &snapshot,
                roster: &roster,
                consumers: &[],
                volumes: &Volumes::Ignored,
                options: &options,
            };
            let group = RecoveryGroup::new(input, &new.list, &new.network, &[], &[], &[]);
            assert_eq!(
                is_starting(&group, &Participant::new(&new, &roster)),
                is_awaited,
                "{quiet} {age}"
            );
        }
    }
}
