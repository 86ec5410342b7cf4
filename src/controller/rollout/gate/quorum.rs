//! Gate checks that refuse to stop a voter that the network needs, unless waiting cannot help (rule R17).
//!
//! No single source shows the whole network, so there are three checks. Each returns `None` if the pod may stop.
//!
//! - [`quorum_sets`] evaluates the quorum sets in the StellarNode specs.
//! - [`user_managed_pods`] covers pods without such a spec, by requiring that they are all up.
//! - [`observers`] uses live reports of the votes that each node receives.
//!
//! This file has the first check, which applies only to restarts. A [`Stop`] describes the restart, and its *active*
//! slots are those of other validators that have not reached their deadline.

mod observer_check;
mod user_managed_check;

use super::stop::{ListContext, Stop};
use super::{Refusal, Remedy, one_at_a_time};
use crate::controller::model::budget;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::user_managed::Availability;
use crate::controller::peering::groups::Group;
use crate::controller::rollout::guard::Verdict;
use crate::controller::rollout::unavailable::members_not_voting;
pub(super) use observer_check::{halt_warning, max_concurrent_evictions, observers};
pub(super) use user_managed_check::user_managed_pods;

/// Refuses a restart that the quorum sets in the specs cannot spare.
pub(super) fn quorum_sets(stop: &Stop<'_, '_>) -> Option<Refusal> {
    // A validator that is not voting has no vote to lose. It is exempt if the restart may be a fix, which a mere reload
    // of changed peers is not.
    if stop.may_restore_voting() {
        return None;
    }

    let gate = stop.gate;
    // The check skips a validator on a different network than its group, and an eviction, which has no cause.
    let group = stop.validator_group()?;
    let restart_cause = stop.cause()?;
    match gate.quorums.check_restart(stop.validator, restart_cause, stop.slots) {
        Verdict::Wait(message) => Some(Refusal::waiting(message, Remedy::Override)),
        Verdict::Allow if !has_uncertain_voter(stop, group) => None,
        Verdict::Allow | Verdict::Unknown => limit_unavailable_members(stop, group),
    }
}

/// Counts validators when the quorum sets give no reliable answer.
///
/// The restart waits if another member is not voting, and at least `--max-unavailable` validators are down in total.
fn limit_unavailable_members(stop: &Stop<'_, '_>, group: &Group<'_>) -> Option<Refusal> {
    let gate = stop.gate;
    let active_slots = stop.active_slots();
    let not_voting = members_not_voting(gate.snapshot, gate.options, group, stop.validator, &active_slots);
    let first = not_voting.first()?;
    let down_without_slot = one_at_a_time::unavailable(stop);
    let down_count = not_voting.len() + down_without_slot.len() + active_slots.len();
    if down_count < stop.max_unavailable() {
        return None;
    }

    let message = format!("waiting for {first}: stopping another validator could lose the quorum");
    Some(Refusal::waiting(message, Remedy::Override))
}

/// Returns `true` if a user-managed member may be voting although its sidecar does not confirm it.
///
/// Such a member has no spec, so the validators that it depends on are unknown.
fn has_uncertain_voter(stop: &Stop<'_, '_>, group: &Group<'_>) -> bool {
    let members = group.members.iter().map(|member| member.validator);
    members.filter(|validator| !validator.is_voting()).any(|validator| {
        let Some(node) = &stop.gate.details(validator).user_managed else {
            return false;
        };
        let availability = node.availability(validator.pod.as_ref());
        matches!(availability, Availability::Uncertain | Availability::NotPolled)
    })
}

/// Returns `true` if the peer list's PodDisruptionBudget covers the validator's pod.
fn is_counted_by_budget(list: &ListContext<'_, '_>, validator: &Validator) -> bool {
    let is_protected_validator = list
        .gate
        .user_managed
        .get(validator)
        .is_some_and(|pod| pod.is_covered());
    validator.list == *list.id && (budget::covers(validator) || is_protected_validator)
}
