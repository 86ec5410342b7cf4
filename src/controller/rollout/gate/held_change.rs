//! Gate checks that hold a spec change back while the group adapts to the loss of a validator (rule R17).
//!
//! After a validator has been suspended or deleted, the others restart to load their new peers or quorum set, even if
//! each restart briefly halts the network. A spec change must not slip into those restarts: if the change is bad, the
//! halt lasts. Each check returns `None` if the pod may stop.

use std::collections::BTreeSet;

use super::stop::{Change, Stop};
use super::{Gate, Refusal, Remedy, failed_change};
use crate::controller::model::snapshot::{Cause, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::observers::VoteStatus;
use crate::controller::rollout::record;

/// Refuses a voter's spec change until the templates of all voters have the group's new generated quorum set.
///
/// The old set may still count on a removed validator. If the change then broke a second validator, too few might be
/// left for a quorum.
pub(super) fn quorum_set_first(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if !changes_spec(stop) || !appears_to_vote(stop) {
        return None;
    }

    // The pod may stop if the validator has no group, or no voter is outdated.
    let group = stop.validator_group()?;
    let outdated = validators_with_outdated_set(stop.gate, group).find(|validator| validator.is_voting())?;
    let message = format!("waiting for {} to load the group's new quorum set first", outdated.id);
    Some(Refusal::waiting(message, Remedy::Override))
}

/// Returns `true` if the validator's pending spec change must keep waiting even if the validator stops voting.
///
/// While the group adapts, another validator's restart can halt the network. This validator then stops voting, and its
/// change would pass for a repair. To prevent that, `record::held` stores the change in the network's Lease, where
/// [`keep_holding`] finds it.
pub(in crate::controller::rollout) fn must_outlast_outage(
    gate: &Gate<'_>,
    group: &Group<'_>,
    validator: &Validator,
) -> bool {
    if gate.classify_change(validator, Cause::SpecChanged) != Change::Template {
        return false;
    }

    // The group is still adapting if another validator has yet to get the new generated set, or if a removal has left
    // the quorum unable to spare this validator.
    let has_generated_set = validator.made_quorum.is_some();
    let is_set_changing =
        has_generated_set && validators_with_outdated_set(gate, group).any(|other| other.uid != validator.uid);
    is_set_changing || is_needed_because_of_removal(gate, validator)
}

/// Keeps a spec change waiting although the validator has meanwhile stopped voting.
///
/// Such a validator normally gets its new spec at once, because the spec may be a fix. But a change that is older than
/// the outage was not meant as a fix.
pub(super) fn keep_holding(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let looks_like_fix = changes_spec(stop) && !appears_to_vote(stop);
    let is_older_than_outage = looks_like_fix && record::was_held_while_voting(stop.gate, stop.validator);
    if !is_older_than_outage || may_fix_applied_change(stop) {
        return None;
    }

    let message = "the change was already waiting when this validator stopped voting, and could halt the network if it \
                   fails. The change keeps waiting until the network has a quorum without this validator";
    Some(Refusal::waiting(message.to_owned(), Remedy::Override))
}

/// Returns `true` if the held change may fix a change that the validator has already received in this rollout.
///
/// Suppose that the validator went from version 1 to version 2, and then stops voting while version 3 is being held.
/// If stellar-core has started in the current pod, version 2 runs without voting and may be at fault, so holding
/// version 3 could leave the network halted. If stellar-core has not started, the pod shows no such fault, and only a
/// revert to version 1 counts as a fix.
fn may_fix_applied_change(stop: &Stop<'_, '_>) -> bool {
    let has_core_started = stop.validator.pod.as_ref().is_some_and(|pod| pod.started.is_some());
    let applied_change = record::changed_validators(stop.gate).find(|changed| changed.node == stop.validator.id);
    applied_change.is_some_and(|changed| has_core_started || failed_change::is_revert(stop, &changed))
}

/// Returns `true` if the restart applies an edit of a StellarNode that affects more than its peers and quorum set.
fn changes_spec(stop: &Stop<'_, '_>) -> bool {
    stop.change() == Some(Change::Template) && stop.gate.details(stop.validator).pending_update.is_some()
}

/// Returns `true` if the validator is voting, and the observers do not report its votes as missing.
fn appears_to_vote(stop: &Stop<'_, '_>) -> bool {
    let key = stop.validator.public_key.as_deref();
    stop.validator.is_voting() && stop.gate.vote_status(stop.list.id, key) != VoteStatus::Missing
}

/// Returns the group's active validators whose template does not have the current generated set yet.
fn validators_with_outdated_set<'a>(gate: &Gate<'_>, group: &Group<'a>) -> impl Iterator<Item = &'a Validator> {
    group.nodes.iter().copied().filter(|validator| {
        let update = gate.details(validator).pending_update.as_ref();
        validator.is_wanted() && update.is_some_and(|update| update.changes_generated_set)
    })
}

/// Returns `true` if the quorum needs this validator only because others were suspended or deleted.
///
/// For example, a set that needs three of four validators can spare any of them, but none once the fourth is deleted.
/// The result is always `false` without `--quorum-guard hold`.
fn is_needed_because_of_removal(gate: &Gate<'_>, validator: &Validator) -> bool {
    let (Some(set), Some(key)) = (&validator.quorum_set, validator.public_key.as_deref()) else {
        return false;
    };
    let Some(observers) = gate.enforced_observers(&validator.list) else {
        return false;
    };
    // This is only a shortcut: every gone key is also down.
    if observers.down.is_empty() {
        return false;
    }

    let mut absent = BTreeSet::from([key]);
    let is_always_needed = set.is_blocked_by(&absent);

    let gone_keys = set.keys().into_iter().filter(|key| observers.is_gone(key));
    absent.extend(gone_keys);
    !is_always_needed && set.is_blocked_by(&absent)
}
