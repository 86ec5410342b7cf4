//! Keeps a plan away from the namespaces whose caches may be old or incomplete. Pure.
//!
//! The other namespaces go on. Only what they share with such a namespace waits with it: a joined group, and the slots
//! of a network, because a validator there may be down.

use std::collections::BTreeSet;

use super::decide::Plan;
use crate::controller::model::snapshot::Snapshot;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::upgrades::UpgradePlan;
use crate::peers::NodeId;

pub(super) fn exclude_unsynced_namespaces(plan: &mut Plan, snapshot: &Snapshot, awaited: &BTreeSet<String>) {
    if awaited.is_empty() {
        return;
    }
    let held = snapshot.with_joined_namespaces(awaited.clone());
    let is_free = |node: &NodeId| !held.contains(&node.namespace);
    // Without `..`, so that a new field does not compile until it is confined.
    let Plan {
        records,
        lists,
        removals,
        budgets,
        slots,
        rollout,
        recovery,
        user_managed: guests,
        upgrades,
        reports,
        problems: _,
        views: _,
        // The reports and the budgets carry these two.
        organisations: _,
        strict_budgets: _,
        group_metrics: _,
        wake: _,
    } = plan;
    let UpgradePlan {
        parameters,
        reminders,
        statuses,
    } = upgrades;
    records.retain(|write| is_free(&write.node));
    lists.retain(|write| !held.contains(&write.id.namespace));
    removals.retain(|removal| !held.contains(&removal.id.namespace));
    budgets.retain(|(BudgetStep::Write { id, .. } | BudgetStep::Remove { id, .. })| !held.contains(&id.namespace));
    reports.retain(|node, _| is_free(node));
    slots.retain(|network, planned| {
        let validators = snapshot
            .validators
            .iter()
            .filter(|one| one.network.short_hash() == network);
        let holders = snapshot.slots.get(network).into_iter().flat_map(|lease| &lease.slots);
        let holders = holders.chain(planned.write.iter().flat_map(|write| &write.slots));
        validators
            .map(|one| &one.id)
            .chain(holders.map(|slot| &slot.node))
            .all(is_free)
    });
    rollout.vetoes.retain(|write| is_free(&write.node));
    guests.writes.retain(|write| is_free(&write.node));
    guests.statuses.retain(|node, _| is_free(node));
    recovery.permits.retain(|order| is_free(&order.node));
    recovery.stops.retain(|stop| is_free(&stop.node));
    recovery.reminders.retain(is_free);
    recovery.statuses.retain(|node, _| is_free(node));
    recovery.conditions.retain(|node, _| is_free(node));
    parameters.retain(|(node, _)| is_free(node));
    statuses.retain(|node, _| is_free(node));
    reminders.retain(is_free);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::discovery::decide::decide;
    use crate::controller::model::options::Options;
    use crate::controller::model::snapshot::SlotLease;
    use crate::controller::samples::{member, snapshot};

    #[test]
    fn only_the_awaited_namespace_and_those_joined_with_it_wait() {
        let namespaces = ["awaited", "free", "joined"];
        let validators = namespaces.map(|namespace| {
            let mut validator = member(namespace, "10.0.0.1");
            validator.id.namespace = namespace.to_owned();
            validator.list.namespace = namespace.to_owned();
            validator
        });
        let lease = SlotLease {
            joined: [(validators[0].list.clone(), validators[2].list.clone())].into(),
            ..SlotLease::default()
        };
        let mut snapshot = snapshot(validators.into());
        let mut plan = decide(&snapshot, &Options::default());
        assert_eq!((plan.lists.len(), plan.slots.len()), (3, 1));
        snapshot.slots.insert("any".to_owned(), lease);
        exclude_unsynced_namespaces(&mut plan, &snapshot, &["awaited".to_owned()].into());
        let lists = plan.lists.iter().map(|write| &write.id.namespace);
        let reports = plan.reports.keys().map(|node| &node.namespace);
        assert_eq!(lists.chain(reports).collect::<Vec<_>>(), ["free", "free"]);
        assert!(plan.slots.is_empty(), "all three are on one network");
    }
}
