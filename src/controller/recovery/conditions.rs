//! Builds the `Ledger` status condition, which tells the user about a recovery plan, a fork, a halt, a follower or a
//! changed seed.
//!
//! The condition is absent while all is well. This module also decides when a network counts as halted.

use std::time::Duration;

use super::group::RecoveryGroup;
use super::outside::{self, OutsideKeys};
use super::participant::Participant;
use super::voters::Voters;
use super::{Recovery, forks, split};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::plan_text;
use crate::controller::model::snapshot::ListId;
use crate::crd::RecoveryPlan;
use crate::labels;

/// How long a network may be without a voting quorum before it counts as halted. This leaves enough time for all pods to
/// restart after a power cut.
const HALT_TIMEOUT: Duration = Duration::from_secs(120);

/// Describes the contents of the validator's volume. Most condition messages begin with this.
pub(super) fn describe_volume(participant: &Participant<'_>) -> String {
    match participant.ledger_to_compare() {
        Some(ledger) if ledger.is_genesis() => "the validator's volume is empty".to_owned(),
        Some(ledger) => format!("the validator's volume holds {ledger}"),
        None if participant.waiting_report().is_some() => {
            "stellar-core cannot read the validator's volume (see the log of the new-db container)".to_owned()
        }
        None => "the validator's volume has not been read yet".to_owned(),
    }
}

/// Returns the condition that presents a recovery plan for one validator.
pub(super) fn for_plan(
    group: &RecoveryGroup<'_>,
    participant: &Participant<'_>,
    plan: &RecoveryPlan,
    awaits_confirmation: bool,
) -> LedgerCondition {
    let step = format!("{}; {}", describe_volume(participant), plan_text::describe_role(plan));
    if !awaits_confirmation {
        return LedgerCondition::new(LedgerReason::Recovering, &format!("the recovery is under way: {step}"));
    }

    let command = group.recover_command();
    if let Some(missing) = plan_text::describe_missing_validators(plan) {
        let message = format!(
            "{step}. {missing} Then run: {command}. If the missing validators are running elsewhere, you can instead \
             start without checking their ledgers: kubectl annotate stellarnode {name} --namespace {namespace} \
             --overwrite {annotation}={hash}",
            name = participant.id().name,
            namespace = participant.id().namespace,
            annotation = labels::APPROVE_RESTART,
            hash = plan.hash,
        );
        return with_failed_change(group, LedgerReason::Halted, &message);
    }

    let risks: String = plan_text::describe_risks(plan)
        .iter()
        .flat_map(|risk| [" ", risk])
        .collect();
    let message = format!("{step}.{risks} To confirm: {command}. Plan: {}", plan.hash);
    LedgerCondition::new(LedgerReason::NeedsConfirmation, &message)
}

/// Returns the message for a fork at ledger `number`. `other` names the validators that have a different hash.
pub(super) fn describe_fork(group: &RecoveryGroup<'_>, other: &str, number: u32) -> String {
    format!(
        "ledger {number} has a different hash on {other}: the network has forked. Stop all validators with \
         `{recover_command}`, take snapshots of all volumes, and then wipe the volumes whose history you want to \
         discard (docs/recovery.md, \"A fork\")",
        recover_command = group.recover_command()
    )
}

/// Reports what can affect a running validator. In order of priority: a fork, a wait for evidence, being a
/// follower, and a new seed.
pub(super) fn report_running(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let forks = forks::detect(group);

    for participant in group.local() {
        let id = participant.id();
        let fork = forks.get(id);
        if let Some(fork) = fork {
            recovery.statuses.entry(id.clone()).or_default().fork = Some(fork.ledger.into());
        }

        // The status remembers every fork, but a fork affects the network only if both sides are meant to run.
        let condition = match fork {
            Some(fork) if participant.is_active() && fork.other.is_active() => {
                let message = describe_fork(group, &fork.other.id().to_string(), fork.ledger.number);
                Some(LedgerCondition::new(LedgerReason::Forked, &message))
            }
            _ => outside::condition_while_awaiting(participant)
                .or_else(|| for_follower(group, participant))
                .or_else(|| for_new_seed(participant)),
        };
        if let Some(condition) = condition {
            recovery.conditions.insert(id.clone(), condition);
        }
    }
}

/// Returns the condition that names a follower's source, provided that some pod of the group is Ready.
fn for_follower<'a>(group: &RecoveryGroup<'a>, participant: &Participant<'a>) -> Option<LedgerCondition> {
    let source_key = participant.followed_key()?;
    if !group.has_ready_pod() {
        return None;
    }

    let source = match group.participants.iter().find(|other| other.key() == Some(source_key)) {
        Some(source) => source.id().to_string(),
        None => "another validator".to_owned(),
    };
    let message = match split::explain(group, participant) {
        Some(problem) => format!("the validator temporarily trusts only {source}; {problem}"),
        None => format!(
            "the validator temporarily trusts only {source} to catch up, and will restart with its own \
             quorum set once it is voting"
        ),
    };
    Some(LedgerCondition::new(LedgerReason::Following, &message))
}

fn for_new_seed(participant: &Participant<'_>) -> Option<LedgerCondition> {
    let key = participant.key()?;
    let (started, _) = participant.started()?;
    if !started.has_new_seed {
        return None;
    }

    let message = format!(
        "the pod started with a new seed: its public key is now {key}. Replace the validator's old public key in \
         every spec.validatorConfig.quorumSet that names it, or the network may halt. Generated quorum sets need no \
         edit"
    );
    Some(LedgerCondition::new(LedgerReason::NewSeed, &message))
}

/// Reports each waiting validator whose quorum set contains none of the voting validators.
///
/// A comparison would not help such a validator, so the message asks the user to edit the set instead.
pub(super) fn report_unrelated_sets(group: &RecoveryGroup<'_>, voters: &Voters<'_>, recovery: &mut Recovery) {
    if !voters.has_proven_voter() {
        return;
    }

    for participant in group.waiting() {
        let set = participant.validator.quorum_set.as_deref();
        let trusts_no_voter = set.is_some_and(|set| !set.keys().iter().any(|key| voters.is_ready(key)));
        if trusts_no_voter {
            let message = format!(
                "{volume_state}; the validator's quorum set contains none of the voting validators, so starting this \
                 validator would fork the network. Add the voting validators to spec.validatorConfig.quorumSet",
                volume_state = describe_volume(participant)
            );
            let condition = with_failed_change(group, LedgerReason::Comparing, &message);
            recovery.conditions.entry(participant.id().clone()).or_insert(condition);
        }
    }
}

/// Returns `true` if validators have been running for [`HALT_TIMEOUT`] without a voting quorum.
///
/// If the timeout has not expired yet, the group is requeued for that time.
pub(super) fn is_halted(group: &RecoveryGroup<'_>, recovery: &mut Recovery) -> bool {
    let has_stalled_validator = group
        .active()
        .any(|participant| participant.is_running() && !participant.may_close_ledgers());
    if !has_stalled_validator || may_have_voting_quorum(group) {
        return false;
    }

    // Restoring a large backup can take arbitrarily long. If it fails, the `PodBlocked` condition says so.
    if group.active().any(is_restoring) {
        return false;
    }

    // The timeout starts over whenever a pod ceases to be Ready (`silent_since`) or a new pod renders its config.
    let pods = group.active().filter_map(|participant| participant.pod);
    let last_change = pods.filter_map(|pod| pod.silent_since.max(pod.rendered)).max();
    last_change.is_some_and(|since| group.elapsed_or_requeue(since, HALT_TIMEOUT, recovery))
}

/// Returns `true` if a Ready pod is proven to be voting, or may have a quorum that the operator cannot check.
///
/// The operator cannot check a pod whose quorum set is unknown, such as a pod that still uses an older set. A follower
/// gets no such benefit of the doubt, because a follower is known to trust only its source.
fn may_have_voting_quorum(group: &RecoveryGroup<'_>) -> bool {
    let has_unknown_quorum = group
        .voting()
        .any(|participant| participant.pod_quorum_set().is_none() && !participant.is_follower());
    has_unknown_quorum || Voters::assuming_outside(group).has_proven_voter()
}

/// Returns `true` if the pod was told to restore a backup, and has neither finished nor failed.
fn is_restoring(participant: &Participant<'_>) -> bool {
    let has_reported_and_not_voted = participant.startup_ledger().is_some();
    participant.restore_target().is_some()
        && has_reported_and_not_voted
        && !participant.is_serving()
        && participant.validator.blocked().is_none()
}

/// Reports the halt, together with the command that ends it (rule R14).
pub(super) fn report_halt(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    // Until each validator has reported its key, an unknown key may belong to one of them.
    let outside = OutsideKeys::new(group);
    if outside.are_needed(group) && group.active().all(|participant| participant.key().is_some()) {
        outside::report_missing_quorum(group, &outside, recovery);
        return;
    }

    let message = describe_halt(group);
    group.set_conditions(recovery, |participant| {
        outside::condition_while_awaiting(participant)
            .unwrap_or_else(|| with_failed_change(group, LedgerReason::Halted, &message))
    });
}

fn describe_halt(group: &RecoveryGroup<'_>) -> String {
    let command = group.recover_command();
    let followers: Vec<String> = group
        .active()
        .filter(|participant| participant.is_follower())
        .map(|participant| participant.id().to_string())
        .collect();
    if followers.is_empty() {
        return format!(
            "the network is halted because no quorum is voting. Check that the validators' pods are running and can \
             reach each other. If the network stays halted, resume from the newest ledger on their volumes by \
             running: {command}"
        );
    }

    // A follower catches up by replaying the consensus messages that its source has saved. Some of those messages are
    // missing if the source has changed its seed, or has itself caught up recently. The follower then needs a new
    // checkpoint instead, but a halted network publishes none. So the advice is to resume without the followers.
    let remove_from_quorum_sets = match group.generated_set() {
        Some(_) => "",
        None => ", remove them from the quorum sets",
    };
    format!(
        "no quorum is voting, and these validators have not caught up: {names}. If their logs show no progress, \
         suspend them{remove_from_quorum_sets}, and run: {command}. Resume them once the other validators are \
         voting; they will catch up at the next checkpoint",
        names = followers.join(", ")
    )
}

/// Builds a validator's condition. One about a halt or a comparison begins with the group's failed change, if there is
/// one, because that may be the cause.
pub(super) fn with_failed_change(group: &RecoveryGroup<'_>, reason: LedgerReason, message: &str) -> LedgerCondition {
    let is_in_group = |list: &ListId| group.participants.iter().any(|other| other.validator.list == *list);
    let failure = group.input.changes.failures.iter().find(|(list, _)| is_in_group(list));

    match (failure, reason) {
        (Some((_, failure)), LedgerReason::Halted | LedgerReason::Comparing) => {
            LedgerCondition::new(reason, &format!("{failure}; {message}"))
        }
        _ => LedgerCondition::new(reason, message),
    }
}
