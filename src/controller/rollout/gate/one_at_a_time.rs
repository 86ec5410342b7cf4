//! The checks of rule R3: a network has at most `--max-unavailable` validators down for restarts.

use super::stop::{Purpose, Stop};
use super::{Refusal, Remedy};
use crate::controller::model::snapshot::{Cause, Slot, Validator};
use crate::controller::rollout::observers::VoteStatus;
use crate::controller::rollout::unavailable::unavailable_others;
use crate::peers::NodeId;

/// No restart of its group is past its deadline.
pub(super) fn stalled_slot(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.is_relinking() || stop.is_repair() {
        return None;
    }
    let stalled = stop
        .slots
        .iter()
        .find(|slot| stop.list.includes(&slot.group) && stop.is_overdue(slot))?;
    let why = format!(
        "the restart of {} has not ended within its deadline",
        holder(stop, stalled)
    );
    Some(Refusal::waiting(why, Remedy::Wait))
}

/// Its network has a slot left.
pub(super) fn free_slot(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.is_eviction() {
        // Kubernetes takes a Ready holder for healthy. One that is stuck may need a drain itself.
        let is_stuck = |slot: &Slot| stop.is_overdue(slot) && !stop.gate.holder(slot).is_some_and(Validator::is_voting);
        let slot = stop
            .slots
            .iter()
            .find(|slot| slot.voting && stop.list.includes(&slot.group) && !is_stuck(slot))?;
        return Some(slot_of(stop, slot));
    }
    let active = stop.active_slots();
    // Each pod that reconnects must read the new address of the one before.
    if stop.cause() == Some(Cause::NotLinked)
        && let Some(slot) = active.iter().find(|slot| stop.list.includes(&slot.group))
    {
        return Some(slot_of(stop, slot));
    }
    if active.len() < stop.max_unavailable() {
        return None;
    }
    Some(slot_of(stop, active.first()?))
}

/// A list with labelled pods has one restart at a time, in whatever Lease. Their quorum sets may allow no more.
pub(super) fn one_pod_of_a_list(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let (Some(_), Purpose::Restart { lease, .. }) = (stop.list.user_managed, stop.purpose) else {
        return None;
    };
    // A list changes its Lease when the first sidecar tells its network.
    let other_leases = stop.gate.snapshot.slots.iter().filter(|(key, _)| *key != lease);
    for slot in other_leases
        .flat_map(|(_, lease)| &lease.slots)
        .filter(|slot| slot.deletes_pod())
    {
        let yields = stop.is_repair() && stop.is_overdue(slot);
        if slot.uid == stop.validator.uid || (slot.group == *stop.list.id && !yields) {
            return Some(slot_of(stop, slot));
        }
    }
    if !stop.waits_for_user_managed_pods() {
        return None;
    }
    let slot = stop
        .slots
        .iter()
        .find(|slot| slot.group == *stop.list.id && (stop.user_managed.is_some() || slot.deletes_pod()))?;
    Some(Refusal::waiting(
        format!("it waits for {}, which restarts", slot.node),
        Remedy::Wait,
    ))
}

/// Stalled holders of other groups, and pods that Kubernetes is about to replace, leave room for it.
pub(super) fn other_restarts(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.may_restore_voting() || stop.list.group.is_none() {
        return None;
    }
    let unavailable = unavailable(stop);
    let (node, reason) = unavailable.first()?;
    if unavailable.len() + stop.active_slots().len() < stop.max_unavailable() {
        return None;
    }
    Some(Refusal::waiting(format!("it waits for {node}, {reason}"), Remedy::Wait))
}

/// A halted group gets no restart for new members. Restarts for links, or a recovery, end the halt.
pub(super) fn another_voter(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.validator.is_voting() || stop.may_restore_voting() {
        return None;
    }
    if stop
        .validator_group()?
        .members
        .iter()
        .any(|member| member.validator.is_voting())
    {
        return None;
    }
    Some(Refusal::waiting(
        "it waits until another member of its group votes".to_owned(),
        Remedy::Wait,
    ))
}

/// A voter uses its slot only once no drain can take another pod of its group in the same moment.
pub(super) fn closed_budget(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let snapshot = stop.gate.snapshot;
    let has_slot = snapshot
        .slots
        .values()
        .flat_map(|lease| &lease.slots)
        .any(|slot| slot.uid == stop.validator.uid);
    if !has_slot || !stop.validator.is_voting() || stop.gate.options.no_disruption_budgets {
        return None;
    }
    let open = snapshot.budgets.keys().find(|list| {
        stop.list.includes(list)
            && stop.gate.list(list).covered_validators().next().is_some()
            && !stop.gate.is_budget_closed(list)
    })?;
    let why = format!(
        "it waits until PodDisruptionBudget {}/{} allows no eviction",
        open.namespace, open.name
    );
    Some(Refusal::waiting(why, Remedy::WaitBriefly))
}

/// The validators of its network that count as down without an active slot, each with the reason.
pub(super) fn unavailable(stop: &Stop<'_, '_>) -> Vec<(NodeId, &'static str)> {
    let Purpose::Restart { lease, .. } = stop.purpose else {
        return Vec::new();
    };
    let created = stop.gate.snapshot.slots.get(lease).and_then(|lease| lease.created);
    unavailable_others(
        stop.gate.snapshot,
        stop.gate.options,
        created,
        stop.validator,
        stop.slots,
    )
}

fn slot_of(stop: &Stop<'_, '_>, slot: &Slot) -> Refusal {
    Refusal::waiting(format!("it is the slot of {}", holder(stop, slot)), Remedy::Wait)
}

/// Names the holder of a slot, and what it lacks if that is not its readiness.
fn holder(stop: &Stop<'_, '_>, slot: &Slot) -> String {
    let Some(holder) = stop.gate.holder(slot) else {
        return slot.node.to_string();
    };
    if stop.gate.organisations.has_pending_uploads(holder) {
        format!("{} (it has checkpoints to publish)", slot.node)
    } else if holder.is_voting()
        && stop.gate.vote_status(&slot.group, holder.public_key.as_deref()) == VoteStatus::Missing
    {
        format!("{} (the others do not hear its votes)", slot.node)
    } else {
        slot.node.to_string()
    }
}
