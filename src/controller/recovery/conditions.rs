//! The messages of the condition `Ledger`: a plan, a fork, a halt, a follower, a new seed.

use std::time::Duration;

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::voters::Voters;
use super::{Recovery, forks, split};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::plan_text;
use crate::crd::RecoveryPlan;
use crate::labels;

/// How long no quorum may vote before the network counts as halted. Its validators come back from a power cut sooner.
const HALTED_AFTER: Duration = Duration::from_secs(120);

/// What the volume of a validator holds, as the beginning of a message.
pub(super) fn describe_volume(member: &Participant<'_>) -> String {
    match member.ledger() {
        Some(ledger) if ledger.is_genesis() => "its volume is empty".to_owned(),
        Some(ledger) => format!("its volume holds {ledger}"),
        None if member.waiting_report().is_some() => {
            "stellar-core cannot read its volume, see the log of new-db".to_owned()
        }
        None => "its volume has not been read".to_owned(),
    }
}

/// The `recover` of format 3 prints the first sentence for each validator, and what follows up to "To confirm" as the
/// risks. Without any, it says that no ledger is lost.
pub(super) fn for_plan(
    group: &RecoveryGroup<'_>,
    member: &Participant<'_>,
    plan: &RecoveryPlan,
    waits: bool,
) -> LedgerCondition {
    let step = format!("{}; {}", describe_volume(member), plan_text::describe_role(plan));
    if !waits {
        return LedgerCondition::new(LedgerReason::Recovering, &format!("the recovery is under way: {step}"));
    }
    let command = group.recover_command();
    if let Some(lack) = plan_text::describe_missing_validators(plan) {
        let (annotation, hash, id) = (labels::APPROVE_RESTART, &plan.hash, &member.validator.id);
        let message = format!(
            "{step}. {lack} Then run: {command}. If they run elsewhere, start without a comparison with them: kubectl \
             annotate stellarnode {} --namespace {} --overwrite {annotation}={hash}",
            id.name, id.namespace
        );
        return LedgerCondition::new(LedgerReason::Halted, &message);
    }
    let risks: String = plan_text::describe_risks(plan)
        .iter()
        .flat_map(|risk| [" ", risk])
        .collect();
    LedgerCondition::needs_confirmation(&format!("{step}.{risks} To confirm: {command}."), &plan.hash)
}

/// `other` names the validators with another hash.
pub(super) fn describe_fork(group: &RecoveryGroup<'_>, other: &str, number: u32) -> String {
    format!(
        "ledger {number} has a different hash on {other}: the network has forked. Take snapshots, stop all validators \
         with `{}`, and wipe the volumes of the history that you give up (docs/recovery.md, \"A fork\")",
        group.recover_command()
    )
}

pub(super) fn report_running(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let forks = forks::detect(group);
    for member in group.local() {
        let id = &member.validator.id;
        let fork = forks.get(id);
        if let Some((ledger, _)) = fork {
            recovery.statuses.entry(id.clone()).or_default().fork = Some((*ledger).into());
        }
        let fork = fork.filter(|(_, other)| member.validator.is_wanted() && other.validator.is_wanted());
        let fork = fork.map(|(ledger, other)| describe_fork(group, &other.validator.id.to_string(), ledger.number));
        let note = fork.map(|message| LedgerCondition::new(LedgerReason::Forked, &message));
        let note = note.or_else(|| following(group, member)).or_else(|| new_seed(member));
        recovery.conditions.extend(note.map(|note| (id.clone(), note)));
    }
}

fn following<'a>(group: &RecoveryGroup<'a>, member: &Participant<'a>) -> Option<LedgerCondition> {
    let key = member.followed_key().filter(|_| group.has_ready_pod())?;
    let source = group.participants.iter().find(|other| other.key() == Some(key));
    let source = source.map_or_else(|| "another validator".to_owned(), |it| it.validator.id.to_string());
    let message = match split::explain(group, member) {
        Some(why) => format!("it trusts only {source}; {why}"),
        None => format!("it trusts only {source}, and gets its quorum set back with a restart once it votes"),
    };
    Some(LedgerCondition::new(LedgerReason::Following, &message))
}

fn new_seed(member: &Participant<'_>) -> Option<LedgerCondition> {
    let key = member
        .key()
        .filter(|_| member.started().is_some_and(|(started, _)| started.has_new_seed))?;
    let message = format!(
        "its pod started with another seed than the one before: its public key is now {key}. A quorum set that names the \
         old key misses it, which can halt the network"
    );
    Some(LedgerCondition::new(LedgerReason::NewSeed, &message))
}

/// Names the edit for each waiting validator whose quorum set has none of the voters. No comparison would start it.
pub(super) fn report_unrelated_sets(group: &RecoveryGroup<'_>, voters: &Voters<'_>, recovery: &mut Recovery) {
    for member in group.waiting().filter(|_| voters.has_proven_voter()) {
        let set = member.validator.quorum_set.as_deref();
        if set.is_some_and(|set| !set.keys().iter().any(|key| voters.is_ready(key))) {
            let message = format!(
                "{}; its quorum set has none of the validators that vote, so it would close other ledgers than they \
                 do. Add them to spec.validatorConfig.quorumSet",
                describe_volume(member)
            );
            let note = LedgerCondition::new(LedgerReason::Comparing, &message);
            recovery.conditions.entry(member.validator.id.clone()).or_insert(note);
        }
    }
}

/// Whether validators have run for a while, and no quorum votes.
pub(super) fn is_halted(group: &RecoveryGroup<'_>, recovery: &mut Recovery) -> bool {
    let is_silent = |member: &Participant<'_>| member.is_running() && !member.may_close_ledgers();
    // Nothing shows whether a Ready pod has a quorum of a set that is not known.
    let may_have_quorum = |member: &Participant<'_>| {
        let is_known = member.validator.quorum_set.is_some() && member.pod.is_some_and(|pod| !pod.has_older_quorum_set);
        member.validator.is_voting() && !is_known && member.followed_key().is_none()
    };
    if !group.active().any(is_silent) || group.voting().any(may_have_quorum) || Voters::new(group).has_proven_voter() {
        return false;
    }
    // A restore takes as long as its archive is large, and the condition PodBlocked names its failure.
    let is_restoring =
        |member: &Participant<'_>| member.restore_target().is_some() && member.startup_ledger().is_some();
    let is_at_work =
        |member: &Participant<'_>| !member.pod.is_some_and(|pod| pod.ready) && member.validator.blocked().is_none();
    if group.active().any(|member| is_restoring(member) && is_at_work(member)) {
        return false;
    }
    let pods = group.active().filter_map(|member| member.pod);
    let last_change = pods.filter_map(|pod| pod.silent_since.max(pod.rendered)).max();
    last_change.is_some_and(|since| group.elapsed_or_requeue(since, HALTED_AFTER, recovery))
}

pub(super) fn report_halt(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let message = way_out(group);
    group.set_conditions(recovery, |_| LedgerCondition::new(LedgerReason::Halted, &message));
}

/// A follower replays the saved messages of its source. A new seed or a catch-up leaves a gap in those, which only a new
/// checkpoint bridges. Another comparison would end in the same halt.
fn way_out(group: &RecoveryGroup<'_>) -> String {
    let command = group.recover_command();
    let followers = group.active().filter(|member| member.followed_key().is_some());
    let followers: Vec<String> = followers.map(|member| member.validator.id.to_string()).collect();
    if followers.is_empty() {
        return format!(
            "no quorum of its group votes. If their pods run and reach each other, compare their volumes and go on: \
             {command}"
        );
    }
    let sets = group
        .generated_set()
        .map_or(", take them out of the quorum sets", |_| "");
    format!(
        "no quorum of its group votes, and these have not caught up: {}. If their logs show no progress, suspend \
         them{sets}, and run: {command}. Resume them once the others vote: they catch up at the next checkpoint",
        followers.join(", ")
    )
}
