//! Stops Horizon and RPC nodes (*consumers*) during a recovery that may lose ledgers, and restarts them afterwards.
//!
//! Each consumer embeds a stellar-core, its captive core. While that runs, it relays the votes for lost ledgers back to
//! some validators, which halts or forks the network. Stopping the pod discards those votes. The lost ledgers remain in
//! the consumer's database, however, so the user may also have to *reset* the consumer by deleting its data.
//!
//! The operator stops a consumer by putting it *on hold*: it sets `status.recovery.hold`, which the StellarNode
//! controller obeys. This is unrelated to the gate's holds on restarts. `spec.suspended` belongs to the user and is
//! never changed.
//!
//! A `Clause` names a safety check. [`Clause::applies`] is false only in the test that proves the check necessary.

use super::group::RecoveryGroup;
use super::plan::Plan;
use super::start_gate::Clause;
use super::{Input, Recovery};
use crate::controller::model::consumer::{Consumer, PersistentData};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::crd::{RecoveryStatus, ServerHold};
use crate::pod_messages::Ledger;

/// Ledgers per checkpoint on a network with accelerated time. The usual 64 is a multiple of this.
const MIN_CHECKPOINT_LENGTH: u32 = 8;

/// Returns the network's consumers in the group's namespace. Other namespaces have not confirmed the plan (rule R10).
pub(super) fn in_group<'a>(group: &RecoveryGroup<'a>) -> impl Iterator<Item = &'a Consumer> {
    group.input.consumers.iter().filter(|consumer| {
        consumer.node.namespace == group.list.namespace && consumer.network == group.network.short_hash()
    })
}

/// Returns `true` if the consumer's data may contain a ledger that is lost by resuming from `resume_ledger`.
///
/// The operator sees only the captive core's ledger, not the database, so a reset is the default. A consumer is spared
/// if it has no persistent data, cannot have ingested a ledger, or is provably at `resume_ledger`.
pub(super) fn needs_reset(group: &RecoveryGroup<'_>, consumer: &Consumer, resume_ledger: Ledger) -> bool {
    if consumer.data == PersistentData::Nothing {
        return false;
    }

    if let Some(hold) = consumer.hold()
        && stored_decision_applies(hold, resume_ledger)
    {
        return awaits_reset(consumer, hold);
    }

    !has_ingested_nothing(group, consumer) && !data_provably_ends_at(consumer, resume_ledger)
}

/// Returns `true` if the decision in `hold.needs_reset` is valid for a plan that resumes from `resume_ledger`.
///
/// The hold stores the decision because a stopped consumer cannot report its ledger. A decision to reset is valid for
/// any plan, until the user has done the reset. A decision to keep the data is valid only for the same ledger: data
/// that is fine for a plan from ledger 100 is too new for a plan from ledger 90.
fn stored_decision_applies(hold: &ServerHold, resume_ledger: Ledger) -> bool {
    hold.needs_reset || hold.ledger == resume_ledger.into()
}

/// Returns `true` if the consumer cannot have ingested a ledger after genesis.
///
/// `Unused` alone is not enough, because it means only that the consumer has never been Ready.
fn has_ingested_nothing(group: &RecoveryGroup<'_>, consumer: &Consumer) -> bool {
    consumer.data == PersistentData::Unused
        && validators_report_no_history(group)
        && is_none_or_genesis(consumer.last_ledger)
}

/// Returns `true` if the captive core's ledger proves that the consumer's database ends at `resume_ledger`.
///
/// The database normally ends at the captive core's ledger. Genesis and checkpoints prove nothing, because a captive
/// core can fall back to those ledgers when it restarts. For example, the captive core stays at checkpoint 63 during
/// the halt, although the database has already ingested ledger 70.
fn data_provably_ends_at(consumer: &Consumer, resume_ledger: Ledger) -> bool {
    let all_pods_report_ledger = consumer.current_ledger == Some(resume_ledger);
    let may_be_checkpoint = resume_ledger.number % MIN_CHECKPOINT_LENGTH == MIN_CHECKPOINT_LENGTH - 1;
    all_pods_report_ledger && !may_be_checkpoint && !resume_ledger.is_genesis()
}

/// Returns `true` if no local validator has reported a ledger that a consumer could have ingested.
fn validators_report_no_history(group: &RecoveryGroup<'_>) -> bool {
    group.local().all(|participant| {
        is_none_or_genesis(participant.ledger_to_compare()) && is_none_or_genesis(participant.highest_live_ledger())
    })
}

fn is_none_or_genesis(ledger: Option<Ledger>) -> bool {
    ledger.is_none_or(Ledger::is_genesis)
}

/// Returns `true` if the hold requires a reset that the user has not yet performed.
fn awaits_reset(consumer: &Consumer, hold: &ServerHold) -> bool {
    hold.needs_reset && consumer.reset_for_plan.as_ref() != Some(&hold.plan) && Clause::ResetBeforeStart.applies()
}

/// Puts the group's consumers on hold for a confirmed plan. Returns a consumer that may still be running, if any.
pub(super) fn stop<'a>(
    group: &RecoveryGroup<'a>,
    plan: &Plan<'_, '_>,
    recovery: &mut Recovery,
) -> Option<&'a Consumer> {
    // A lossless plan keeps every ledger, so the consumers can keep running. For any other plan, they must stop before
    // the validators start. Once no validator waits for a start permit, that step is over, and `keep_holds` takes over.
    let has_waiting_validators = group.waiting().next().is_some();
    if plan.is_lossless || !has_waiting_validators || !Clause::ConsumersStop.applies() {
        return None;
    }

    let mut still_running = None;
    for consumer in in_group(group) {
        let hold = ServerHold {
            plan: plan.status.hash.clone(),
            ledger: plan.newest.into(),
            needs_reset: needs_reset(group, consumer, plan.newest),
        };
        // Until the hold is stored, the StellarNode controller may still start a pod.
        if consumer.hold() != Some(&hold) || !consumer.pods.is_empty() {
            still_running = Some(consumer);
        }
        set_hold(consumer, hold, recovery);
    }

    still_running
}

/// Renews each stored hold until the network votes again and any required reset is done.
///
/// Every cycle builds the statuses afresh, so a hold that is not renewed is released. Renewal does not depend on a
/// group, so a hold survives the end of its plan and the deletion of the validators.
pub(super) fn keep_holds(input: Input<'_>, recovery: &mut Recovery) {
    for consumer in input.consumers {
        let Some(hold) = consumer.hold() else { continue };

        let has_voter = input.snapshot.validators.iter().any(|validator| {
            validator.id.namespace == consumer.node.namespace
                && validator.network.short_hash() == consumer.network
                && validator.is_voting()
        });
        if !has_voter || awaits_reset(consumer, hold) {
            set_hold(consumer, hold.clone(), recovery);
        }
    }
}

/// Records the hold in the consumer's status, with a `Ledger` condition that explains it.
fn set_hold(consumer: &Consumer, hold: ServerHold, recovery: &mut Recovery) {
    let stopped = format!(
        "this node is stopped because its network is being recovered from ledger {}",
        hold.ledger.number
    );
    let condition = if awaits_reset(consumer, &hold) {
        let command = format!("stellar-operator reset --namespace {}", consumer.node.namespace);
        let message = format!(
            "{stopped}, and its data may contain later ledgers, which the network has discarded. To delete that data \
             and start the node, run: {command}"
        );
        LedgerCondition::new(LedgerReason::NeedsReset, &message)
    } else {
        let message = format!("{stopped}; it will start again once a validator is voting");
        LedgerCondition::new(LedgerReason::Recovering, &message)
    };
    recovery.conditions.insert(consumer.node.clone(), condition);

    let status = RecoveryStatus {
        hold: Some(hold),
        ..RecoveryStatus::default()
    };
    recovery.statuses.insert(consumer.node.clone(), status);
}
