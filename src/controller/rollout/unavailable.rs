//! Finds validators that are down, or about to stop, without holding an active slot.
//!
//! The gate counts them towards `--max-unavailable`, and names them in the status of a restart that has to wait.
//! `members_not_voting` finds the members of one group that are down for any reason. `others_down_for_restart` searches
//! the whole network.
//!
//! Slots are stored in the network's Lease. A slot is *active* until its deadline, and *stalled* afterwards.

use jiff::Timestamp;

use super::progress::deadline;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{Slot, Snapshot, Validator};
use crate::controller::model::times::is_past;
use crate::controller::peering::groups::{Group, Member};
use crate::peers::NodeId;

/// Describes each group member that is not voting, apart from `except` and the holders of the `active` slots.
///
/// A new member that has still not voted after `--join-wait` is left out, because the operator has given up on it.
pub(crate) fn members_not_voting(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    except: &Validator,
    active: &[&Slot],
) -> Vec<String> {
    let mut descriptions = Vec::new();

    for member in &group.members {
        let uid = &member.validator.uid;
        if *uid == except.uid || active.iter().any(|slot| slot.uid == *uid) {
            continue;
        }
        if !member.validator.is_voting() && !member.is_given_up(options.join_wait, snapshot.now) {
            descriptions.push(describe_absence(snapshot, options, member));
        }
    }

    // A member whose StellarNode cannot be parsed counts as not voting.
    for record in &group.list.members {
        if snapshot.unreadable.contains(&record.node) {
            descriptions.push(format!("{}, whose StellarNode cannot be read", record.node));
        }
    }

    descriptions
}

/// Names a member that a restart is waiting for, and says why that member is unavailable.
pub(crate) fn describe_absence(snapshot: &Snapshot, options: &Options, member: &Member<'_>) -> String {
    let id = &member.validator.id;
    if member.validator.is_voting() {
        return format!("{id}, which is about to restart");
    }
    if let Some(end) = member.awaited_until(options.join_wait) {
        return format!("{id}, which joined and has not voted yet, until {end} at the latest");
    }

    match member.validator.catches_up_until(snapshot.now, options.catch_up) {
        Some(_) => format!("{id}, which does not vote and may be catching up"),
        None => format!("{id}, which does not vote"),
    }
}

/// Returns the other validators in the network that count as down because of a restart, each with an explanation.
///
/// The result lists former voters whose slot has stalled, followed by voters whose pod Kubernetes is about to replace
/// without a slot. `other_slots` are the slots that `validator` does not hold.
pub(crate) fn others_down_for_restart(
    snapshot: &Snapshot,
    options: &Options,
    lease_created: Option<Timestamp>,
    validator: &Validator,
    other_slots: &[&Slot],
) -> Vec<(NodeId, &'static str)> {
    let mut unavailable = Vec::new();

    for slot in other_slots {
        // A holder that was already down before its restart has cost no vote. The gate counts active slots separately.
        if slot.holder_was_voting()
            && deadline(slot, snapshot, options) <= snapshot.now
            && holder_counts_as_down(snapshot, slot, validator)
        {
            unavailable.push((slot.node.clone(), "whose restart has not ended within its deadline"));
        }
    }

    let all_namespaces_wait = slots_may_be_lost(lease_created, options, snapshot.now);
    for other in &snapshot.validators {
        let is_relevant = other.uid != validator.uid
            && other.network == validator.network
            && (all_namespaces_wait || other.id.namespace == validator.id.namespace);
        if is_relevant && other.is_about_to_go() && other_slots.iter().all(|slot| slot.uid != other.uid) {
            unavailable.push((other.id.clone(), "whose pod is about to be replaced"));
        }
    }

    unavailable
}

/// Returns `true` if `validator`, which wants to restart, must assume that the slot's holder is not voting.
///
/// The holder's state may be unknown, for example because its StellarNode cannot be parsed. The holder then counts as
/// down only in its own namespace, so that a tenant cannot block other namespaces with a malformed object.
fn holder_counts_as_down(snapshot: &Snapshot, slot: &Slot, validator: &Validator) -> bool {
    match snapshot.validators.iter().find(|holder| holder.uid == slot.uid) {
        Some(holder) => !holder.is_voting(),
        None => slot.node.namespace == validator.id.namespace,
    }
}

/// Returns `true` if the Lease is missing, or so new that a slot of a deleted Lease could still be active.
///
/// The operator takes a slot before it changes a template. A pod replacement without a slot is therefore normally a
/// tenant's own edit, and blocks only the tenant's namespace. If slots may be lost, the replacement may instead be the
/// operator's, so every namespace has to wait.
fn slots_may_be_lost(lease_created: Option<Timestamp>, options: &Options, now: Timestamp) -> bool {
    lease_created.is_none_or(|created| !is_past(created, options.rollout_deadline, now))
}
