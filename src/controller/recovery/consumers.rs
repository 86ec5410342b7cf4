//! Stops Horizon and RPC for a plan that may lose ledgers, and starts them again.
//!
//! A captive core that runs hands the votes of lost ledgers back to some validators, which halts or forks them. Those votes
//! end with its pod. The ledgers in its database do not, so that needs a reset.
//!
//! The stop is `status.recovery.hold`, which the StellarNode controller obeys. `spec.suspended` stays the user's.

use super::group::RecoveryGroup;
use super::plan::Plan;
use super::start_gate::Clause;
use super::{Input, Recovery};
use crate::controller::model::consumer::{Consumer, PersistentData};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::crd::{RecoveryStatus, ServerHold};
use crate::ledger::Ledger;

/// Those of this namespace: no other has confirmed the plan (rule R10).
pub(super) fn in_group<'a>(group: &RecoveryGroup<'a>) -> impl Iterator<Item = &'a Consumer> {
    group.input.consumers.iter().filter(|consumer| {
        consumer.node.namespace == group.list.namespace && consumer.network == group.network.short_hash()
    })
}

/// Whether its data may hold a ledger that does not lead to `newest`.
pub(super) fn needs_reset(group: &RecoveryGroup<'_>, consumer: &Consumer, newest: Ledger) -> bool {
    let is_empty = |ledger: Option<Ledger>| ledger.is_none_or(Ledger::is_genesis);
    let is_new_cluster = group
        .local()
        .all(|member| is_empty(member.ledger()) && is_empty(member.last_live_ledger()));
    // A captive core that starts in a halt stays at a checkpoint, whatever the database beside it holds.
    let is_level = consumer.current_ledger == Some(newest) && newest.number % 8 != 7 && !newest.is_genesis();
    match (consumer.data, consumer.hold()) {
        (PersistentData::Nothing, _) => false,
        (_, Some(hold)) if hold.needs_reset || hold.ledger == newest.into() => awaits_reset(consumer, hold),
        (PersistentData::Unused, _) if is_new_cluster && is_empty(consumer.last_ledger) => false,
        (PersistentData::Unused | PersistentData::Used, _) => !is_level,
    }
}

fn awaits_reset(consumer: &Consumer, hold: &ServerHold) -> bool {
    hold.needs_reset && consumer.reset_for_plan.as_ref() != Some(&hold.plan) && Clause::ResetBeforeStart.applies()
}

/// Stops them for a confirmed plan. Returns one that may still run.
pub(super) fn stop<'a>(
    group: &RecoveryGroup<'a>,
    plan: &Plan<'_, '_>,
    recovery: &mut Recovery,
) -> Option<&'a Consumer> {
    if plan.is_lossless || group.waiting().next().is_none() || !Clause::ConsumersStop.applies() {
        return None;
    }
    let mut late = None;
    for consumer in in_group(group) {
        let hold = ServerHold {
            plan: plan.status.hash.clone(),
            ledger: plan.newest.into(),
            needs_reset: needs_reset(group, consumer, plan.newest),
        };
        if consumer.hold() != Some(&hold) || !consumer.pods.is_empty() {
            late = Some(consumer);
        }
        report(consumer, hold, recovery);
    }
    late
}

/// Keeps each stored hold until new ledgers close and nothing is left to reset. It outlasts the plan and the validators.
pub(super) fn keep_holds(input: Input<'_>, recovery: &mut Recovery) {
    for (consumer, hold) in input.consumers.iter().filter_map(|one| Some((one, one.hold()?))) {
        let has_voter = input.snapshot.validators.iter().any(|validator| {
            validator.id.namespace == consumer.node.namespace
                && validator.network.short_hash() == consumer.network
                && validator.is_voting()
        });
        if !has_voter || awaits_reset(consumer, hold) {
            report(consumer, hold.clone(), recovery);
        }
    }
}

fn report(consumer: &Consumer, hold: ServerHold, recovery: &mut Recovery) {
    let stopped = format!(
        "it is stopped, because its network goes on from ledger {}",
        hold.ledger.number
    );
    let note = match awaits_reset(consumer, &hold) {
        true => {
            let command = format!("stellar-operator reset --namespace {}", consumer.node.namespace);
            let message =
                format!("{stopped} and its data may hold lost ledgers. To delete that data and start it: {command}");
            LedgerCondition::new(LedgerReason::NeedsReset, &message)
        }
        false => LedgerCondition::new(
            LedgerReason::Recovering,
            &format!("{stopped}; that ends once a validator votes"),
        ),
    };
    let status = RecoveryStatus {
        hold: Some(hold),
        ..RecoveryStatus::default()
    };
    recovery.conditions.insert(consumer.node.clone(), note);
    recovery.statuses.insert(consumer.node.clone(), status);
}
