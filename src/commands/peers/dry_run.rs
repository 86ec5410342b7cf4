//! `peers --dry-run`: describes the writes that the operator would make next, and why pending restarts are waiting.
//!
//! The input is a locally computed [`Plan`] for each operator that is installed in the cluster. A plan lists the writes
//! of one discovery cycle. Where a write replaces a whole object, it is compared with the current state in the
//! [`Snapshot`] to show what changes.

use std::collections::BTreeSet;

use super::settings::OperatorState;
use crate::controller::discovery::decide::{ListWrite, Plan};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::snapshot::{Cause, Slot, Snapshot};
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::rollout::plan::{SlotPlan, Step};
use crate::controller::user_managed::{Change, UserManagedWrite};
use crate::labels;
use crate::util::text::plain;

/// Returns one line for each write, and one for each validator that is waiting for a restart.
pub(crate) fn render(plans: &[(OperatorState, Plan)]) -> String {
    let mut lines: Vec<String> = plans
        .iter()
        .flat_map(|(operator, plan)| describe_plan(&operator.observed.snapshot, plan))
        .collect();
    if lines.is_empty() {
        lines.push("nothing to write, and no restart is pending".to_owned());
    }

    lines.iter().map(|line| plain(line) + "\n").collect()
}

fn describe_plan(snapshot: &Snapshot, plan: &Plan) -> Vec<String> {
    let mut lines = Vec::new();

    // Group membership is recorded in an annotation on each validator's StatefulSet.
    for record in &plan.records {
        let membership = match &record.member {
            Some(member) => format!("{} is a member at {}", record.node, member.address),
            None => format!("{} is no longer a member", record.node),
        };
        lines.push(format!("record on StatefulSet {}: {membership}", record.workload));
    }
    lines.extend(plan.user_managed.writes.iter().filter_map(describe_user_managed_write));

    for write in &plan.lists {
        lines.push(describe_peer_list_write(snapshot, write));
    }
    for removal in &plan.removals {
        let id = &removal.id;
        lines.push(format!(
            "remove ConfigMap {}/{}: no validator refers to it",
            id.namespace, id.name
        ));
    }

    lines.extend(plan.budgets.iter().map(describe_budget_step));
    for (network, slots) in &plan.slots {
        lines.extend(describe_slots(snapshot, network, slots));
    }

    for permit in &plan.recovery.permits {
        lines.push(format!("let the waiting pod of {} start", permit.node));
    }
    for stop in &plan.recovery.stops {
        lines.push(format!(
            "replace the pod of {}, to compare its last ledger with the other validators'",
            stop.node
        ));
    }

    // Show each validator's `Ledger` condition. `NewSeed` only reports a changed key, and is not part of a recovery.
    for validator in &snapshot.validators {
        let id = &validator.id;
        if let Some(condition) = plan.ledger_conditions.get(id)
            && condition.reason != LedgerReason::NewSeed
        {
            lines.push(format!("{id}: {}: {}", condition.reason.as_str(), condition.message));
        }
    }

    lines
}

fn describe_user_managed_write(write: &UserManagedWrite) -> Option<String> {
    let object = &write.object;
    match write.change {
        Change::Records => Some(format!("record on StatefulSet {object}: the state of its pods")),
        Change::Restart => Some(format!("restart the watcher {object}")),
        Change::Release => Some(format!("restore the update strategy of StatefulSet {object}")),
        // These only maintain the operator's labels and annotations on a pod.
        Change::Pod | Change::Watch(_) => None,
    }
}

fn describe_peer_list_write(snapshot: &Snapshot, write: &ListWrite) -> String {
    let stored = snapshot.list(&write.id);
    let before = parse_addresses(stored.and_then(|list| list.data.get(labels::KNOWN_PEERS)));
    let after = parse_addresses(write.data.get(labels::KNOWN_PEERS));

    let mut text = format!(
        "write ConfigMap {}/{}: {} peers",
        write.id.namespace, write.id.name, write.peers
    );
    for added in after.difference(&before) {
        text.push_str(&format!(" +{added}"));
    }
    for removed in before.difference(&after) {
        text.push_str(&format!(" -{removed}"));
    }
    text
}

fn parse_addresses(known_peers: Option<&String>) -> BTreeSet<&str> {
    known_peers.map_or_default(|text| text.lines().collect())
}

fn describe_budget_step(step: &BudgetStep) -> String {
    match step {
        BudgetStep::Write {
            id, max_unavailable, ..
        } => format!(
            "write PodDisruptionBudget {}/{}: at most {max_unavailable} unavailable",
            id.namespace, id.name
        ),
        BudgetStep::Remove { id, .. } => format!("remove PodDisruptionBudget {}/{}", id.namespace, id.name),
    }
}

/// Describes one network's restarts: the slots that are assigned or released, the next steps, and what has to wait.
fn describe_slots(snapshot: &Snapshot, network: &str, plan: &SlotPlan) -> Vec<String> {
    let mut lines = Vec::new();

    if let Some(lease_write) = &plan.write {
        let current: &[Slot] = snapshot.slots.get(network).map_or(&[], |lease| &lease.slots);
        let planned = &lease_write.slots;
        for slot in planned.iter().filter(|slot| !has_holder(current, &slot.uid)) {
            lines.push(format!(
                "assign a restart slot to {}: {}",
                slot.node,
                slot.cause.as_str()
            ));
        }
        for slot in current.iter().filter(|slot| !has_holder(planned, &slot.uid)) {
            lines.push(format!("release the restart slot of {}", slot.node));
        }
    }

    lines.extend(plan.steps.iter().map(describe_step));

    for (group, holder) in &plan.stalled {
        lines.push(format!(
            "stalled: the restart of {holder} is not complete, which blocks all other restarts in group {}/{}",
            group.namespace, group.name
        ));
    }
    for (node, message) in &plan.waiting {
        lines.push(format!("{node} is waiting to restart: {message}"));
    }

    lines
}

fn has_holder(slots: &[Slot], uid: &str) -> bool {
    slots.iter().any(|slot| slot.uid == uid)
}

fn describe_step(step: &Step) -> String {
    match step {
        Step::Restart { slot, .. } if slot.cause == Cause::SpecChanged => {
            format!("restart {}: its spec changed", slot.node)
        }
        Step::Restart { slot, .. } => format!("restart {}: {}", slot.node, slot.cause.as_str()),
        Step::GiveBack { slot, .. } => format!(
            "cancel the restart of {}, which is no longer needed or allowed",
            slot.node
        ),
        Step::DeletePod { node, name, .. } => format!("delete pod {name} of {node}, which is not Ready"),
    }
}
