//! Finds the validators that got a change in this rollout, and cannot start or keep crashing.
//!
//! A changed validator that runs without voting may merely lack a quorum. A validator that does not even open its peer
//! port has no such excuse, so its change is the likely cause.
//!
//! A pod alone cannot show this, because a recovery replaces even a crashing pod with one that waits quietly. The entry
//! therefore remembers how far the validator has come.

use super::{Outcome, all_entries, nodes_of_entry, outcome, was_changed_in};
use crate::controller::model::rollout::{ChangedValidator, Progress};
use crate::controller::model::snapshot::{Cause, Slot, Validator};
use crate::controller::rollout::gate::Gate;
use crate::controller::rollout::progress::{is_triggered, new_pod};

/// A changed validator that has not started with its new template.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) entry: ChangedValidator,
    /// Whether Kubernetes reports a problem with the pod. Otherwise, the pod may still be starting.
    pub(crate) is_blocked: bool,
}

pub(crate) fn find_failures(gate: &Gate<'_>) -> Vec<Failure> {
    let slots: Vec<&Slot> = gate.stored_slots().collect();

    all_entries(gate)
        .filter(|entry| progress(gate, entry, &slots) == Progress::NotStarted)
        .filter(|entry| !is_about_to_change(gate, entry, &slots))
        .filter(|entry| matches!(outcome(gate, entry), Outcome::NotVoting | Outcome::Stopped))
        .map(|entry| {
            let is_blocked = nodes_of_entry(gate, &entry).any(is_blocked);
            Failure {
                entry: entry.into_owned(),
                is_blocked,
            }
        })
        .collect()
}

/// Returns `true` if the validator still has its old template. Its entry is written before the template.
fn is_about_to_change(gate: &Gate<'_>, entry: &ChangedValidator, slots: &[&Slot]) -> bool {
    slots.iter().any(|slot| {
        let is_unused = !slot.was_renewed() && gate.holder(slot).is_some_and(|holder| !is_triggered(slot, holder));
        is_unused && was_changed_in(entry, &[slot])
    })
}

/// Returns the entry's current progress. A suspended or deleted validator keeps its last value.
pub(super) fn progress(gate: &Gate<'_>, entry: &ChangedValidator, slots: &[&Slot]) -> Progress {
    let Some(validator) = nodes_of_entry(gate, entry).find(|validator| validator.is_wanted()) else {
        return entry.progress;
    };
    let awaits_new_pod = slots.iter().any(|slot| {
        let is_for_change = slot.cause == Cause::SpecChanged && was_changed_in(entry, &[slot]);
        is_for_change && (!is_triggered(slot, validator) || new_pod(slot, validator).is_none())
    });

    if awaits_new_pod || is_blocked(validator) {
        Progress::NotStarted
    } else if validator.is_voting() {
        Progress::Voted
    } else if validator.serves_peer_port() {
        entry.progress.max(Progress::Started)
    } else {
        entry.progress
    }
}

fn is_blocked(validator: &Validator) -> bool {
    validator.blocked().is_some_and(|blocked| !blocked.is_transient())
}
