//! The check of rule R18: after a change has failed at one validator, no other of its group gets a changed template.
//!
//! The hold is on the group, because a change has no identity: the hashes of its validators differ, and releases arrive one by one.

use super::stop::{Change, Stop};
use super::{Refusal, Remedy};
use crate::controller::model::rollout::ChangedValidator;
use crate::controller::model::template::spec_hash_part;
use crate::controller::rollout::record::{self, Outcome};
use crate::controller::rollout::wait::Wait;

pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if !gets_a_changed_template(stop) || stop.is_repair() {
        return None;
    }
    let all: Vec<_> = record::changed_validators(stop.gate)
        .filter(|changed| stop.list.includes(&changed.group))
        .collect();
    let mut others: Vec<_> = all
        .iter()
        .filter(|changed| changed.node != stop.validator.id && !record::is_in_slot(changed, stop.slots))
        .collect();
    if let Some(own) = all.iter().find(|changed| changed.node == stop.validator.id) {
        if is_revert(stop, own) {
            return None;
        }
        if record::outcome(stop.gate, own) != Outcome::Voting {
            if is_still_in_its_slot(stop, own) {
                return None;
            }
            // This corrects its own failure, unless it is silent only because a later change has halted the network.
            others.retain(|other| other.since > own.since);
        }
    }
    others
        .iter()
        .find_map(|other| refusal(other, record::outcome(stop.gate, other)))
}

fn is_still_in_its_slot(stop: &Stop<'_, '_>, own: &ChangedValidator) -> bool {
    let mut slots = stop.gate.snapshot.slots.values().flat_map(|lease| &lease.slots);
    slots.any(|slot| record::is_in_slot(own, &[slot]))
}

fn gets_a_changed_template(stop: &Stop<'_, '_>) -> bool {
    match stop.change() {
        // An evicted pod returns with the newest template of its StatefulSet.
        None => stop.user_managed.is_some() && stop.validator.is_outdated(),
        Some(Change::Peers | Change::GeneratedQuorumSet) => false,
        // A halted group may vote only once all have their new sets.
        Some(Change::WrittenQuorumSet) => stop.validator.is_voting(),
        Some(Change::QuorumSetOrMore | Change::Template) => true,
    }
}

/// Whether it returns to the template that it had before this rollout.
fn is_revert(stop: &Stop<'_, '_>, own: &ChangedValidator) -> bool {
    let validator = stop.validator;
    let Some(earlier) = own.earlier.as_deref() else {
        return false;
    };
    if stop.user_managed.is_some() {
        let wanted = validator
            .workload
            .as_ref()
            .and_then(|workload| workload.update_revision.as_deref());
        return validator.is_outdated() && wanted == Some(earlier);
    }
    let Some(update) = &stop.gate.details(validator).pending_update else {
        return false;
    };
    update.to == earlier || validator.spec_hash.as_deref().map(spec_hash_part) == Some(earlier)
}

fn refusal(changed: &ChangedValidator, outcome: Outcome) -> Option<Refusal> {
    let node = &changed.node;
    let wait = match outcome {
        Outcome::Voting => return None,
        Outcome::ProvenAt(end) => {
            let why = format!("it waits until {end:.0}, when {node} has voted long enough with its changed template");
            Wait::Until(end, why.into())
        }
        Outcome::NotVoting => {
            Wait::For(format!("it waits for {node}, which got a changed template and does not vote: revert the change, or correct it there").into())
        }
        Outcome::Stopped => Wait::ForPerson(
            format!("{node} got a changed template and was then stopped or deleted, so the change may be bad: revert it, or let that validator vote again").into(),
        ),
    };
    Some(Refusal::new(wait, Remedy::Approval(record::approval_hash(changed))))
}
