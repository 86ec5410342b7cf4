//! Asks the gate for the slots of all networks and the budgets of all groups. Pure.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::decide::Plan;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Slot, SlotLease, Snapshot};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets;
use crate::controller::peering::groups::{self, Group};
use crate::controller::recovery::{Recovery, restarts};
use crate::controller::rollout::gate::{Gate, Remedy};
use crate::controller::rollout::plan::{PlannedSlots, VetoWrite};
use crate::controller::rollout::slots;
use crate::controller::rollout::wait::Need;
use crate::controller::user_managed::drains::{self, DrainPlan};
use crate::peers::NodeId;

pub(super) struct RolloutPlanner<'r, 'a> {
    pub(super) gate: &'r Gate<'a>,
    pub(super) observed: &'r Observed,
    pub(super) snapshot: &'r Snapshot,
    pub(super) options: &'r Options,
    pub(super) groups: &'r [Group<'r>],
}

impl RolloutPlanner<'_, '_> {
    pub(super) fn plan_slots(&self, recovery: &Recovery, needs: &BTreeMap<NodeId, Vec<Need>>, plan: &mut Plan) {
        let unseen = SlotLease {
            readable: true,
            ..SlotLease::default()
        };
        let mut leases = groups::networks(self.snapshot, self.groups);
        leases.extend(self.gate.user_managed.lists.values().map(|list| list.lease.as_str()));
        for (key, record) in &self.observed.rollouts {
            let has_entries = record.as_ref().is_some_and(|record| !record.is_empty());
            if has_entries && self.snapshot.slots.contains_key(key) {
                leases.insert(key);
            }
        }
        for key in leases {
            let lease = self.snapshot.slots.get(key).unwrap_or(&unseen);
            let lease = restarts::without_stuck_slots(lease, self.groups, recovery);
            let mut slots = slots::plan_with_gate(self.gate, key, &lease, needs, &mut plan.rollout);
            if let Cow::Owned(SlotLease {
                slots: kept,
                served,
                joined,
                ..
            }) = lease
            {
                slots.write.get_or_insert(PlannedSlots {
                    slots: kept,
                    served,
                    joined,
                });
            }
            plan.slots.insert(key.to_owned(), slots);
        }
        if self.observed.quorum_reports.is_some() {
            plan.rollout.poll_targets = self.gate.poll_targets();
            plan.rollout.vetoes = self.vetoes(plan);
        }
    }

    /// The pods that have another veto on record than the gate has now.
    fn vetoes(&self, plan: &Plan) -> Vec<VetoWrite> {
        let roster = &self.observed.roster;
        let listed = self.snapshot.validators.iter().map(|one| (one, roster.get(&one.id)));
        let unlisted = roster
            .unlisted
            .iter()
            .map(|record| (&record.validator, &*record.details));
        let writes = listed.chain(unlisted).filter_map(|(validator, details)| {
            let hold = plan.rollout.holds.get(&validator.id);
            let veto = hold.and_then(|hold| hold.veto.as_ref());
            let is_undecided = hold.is_some_and(|hold| hold.remedy == Remedy::WaitBriefly);
            if is_undecided || veto == details.veto.as_deref() {
                return None;
            }
            Some(VetoWrite {
                node: validator.id.clone(),
                pod: validator.pod.clone()?,
                veto: veto.cloned(),
            })
        });
        writes.collect()
    }

    /// The budgets follow the slots of this plan, so that one cycle writes both.
    pub(super) fn plan_budgets(&self, plan: &mut Plan) -> DrainPlan {
        let stored = self.snapshot.slots.values().flat_map(|lease| &lease.slots);
        let planned = plan
            .slots
            .values()
            .filter_map(|slots| slots.write.as_ref())
            .flat_map(|write| &write.slots);
        let slots: Vec<&Slot> = stored.chain(planned).collect();
        let mut evictions = |list: &ListId, limit: u32| {
            self.gate.allowed_evictions(list, limit, &slots).unwrap_or_else(|hold| {
                plan.rollout.drain_holds.insert(list.clone(), *hold);
                0
            })
        };
        let drains = drains::plan(self.snapshot, self.options, &self.gate.user_managed, &mut evictions);
        (plan.budgets, plan.strict_budgets) = budgets::plan_with(
            self.snapshot,
            self.options,
            self.groups,
            &self.gate.organisation_plan.lists,
            &self.observed.strict_budgets,
            |list| drains.budgets.contains_key(list),
            &mut evictions,
        );
        plan.budgets.extend(drains.steps(self.observed));
        drains
    }
}
