//! Remembers the spec changes that were waiting while their validator voted.
//!
//! A change to a validator that is not voting normally goes ahead at once, because it may be a repair. But suppose that
//! A's change is waiting, and B's failure halts the network. A stops voting, so its change now looks like a
//! repair. If the change went ahead and were bad, the halt would last.
//!
//! This module therefore records the change while A still votes, and the gate's `keep_holding` check reads the entry.
//!
//! An entry names the change by the hash of the new spec (`update.to`). An edit during the outage has a different hash,
//! and so still counts as a repair.
//!
//! `lease` is the key of the network's Lease, which stores the rollout record. A group *may be incomplete* if its
//! namespace is not synced or has an unreadable node. Such a group keeps its stored entries.

use super::{MAX_ENTRIES, may_be_incomplete, stored_record};
use crate::controller::model::rollout::HeldChange;
use crate::controller::model::snapshot::{Cause, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::gate::{Change, Gate};

/// Returns `true` if the validator's pending spec change was already being held back while the validator voted.
pub(crate) fn was_held_while_voting(gate: &Gate<'_>, validator: &Validator) -> bool {
    let record = stored_record(gate, validator.network.short_hash());
    let (Some(record), Some(update)) = (record, &gate.details(validator).pending_update) else {
        return false;
    };
    record
        .held
        .iter()
        .any(|held| held.uid == validator.uid && held.hash == update.to)
}

/// Builds the record's list of held changes, with at most `MAX_ENTRIES` for each namespace.
pub(super) fn next_held(gate: &Gate<'_>, lease: &str) -> Vec<HeldChange> {
    let mut held: Vec<HeldChange> = stored_record(gate, lease)
        .into_iter()
        .flat_map(|record| &record.held)
        .filter(|entry| may_be_incomplete(gate, &entry.group))
        .cloned()
        .collect();

    for group in gate.groups {
        if group.network.short_hash() != lease || may_be_incomplete(gate, &group.id) {
            continue;
        }

        let used_entries = held
            .iter()
            .filter(|entry| entry.group.namespace == group.id.namespace)
            .count();
        let entries = group
            .nodes
            .iter()
            .filter_map(|validator| held_entry(gate, group, validator));
        held.extend(entries.take(MAX_ENTRIES.saturating_sub(used_entries)));
    }

    held
}

/// Returns the entry for the validator's pending change, if the change needs an entry.
///
/// Only a voter gets a new entry. A validator that has stopped voting can only keep the entry that it has.
fn held_entry(gate: &Gate<'_>, group: &Group<'_>, validator: &Validator) -> Option<HeldChange> {
    let update = gate.observed.roster.get(&validator.id).pending_update.as_ref()?;
    let was_pending_while_voting = validator.is_voting() || was_held_while_voting(gate, validator);
    if !was_pending_while_voting || gate.classify_change(validator, Cause::SpecChanged) != Change::Template {
        return None;
    }

    Some(HeldChange {
        group: group.id.clone(),
        uid: validator.uid.clone(),
        hash: update.to.clone(),
    })
}
