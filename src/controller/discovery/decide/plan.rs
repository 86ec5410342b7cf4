//! Defines [`Plan`], the output of one discovery cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;

use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::model::problems::Problem;
use crate::controller::model::records::{AssumedLoad, MemberRecord};
use crate::controller::model::snapshot::{ListId, Snapshot, Validator};
use crate::controller::organisation::OrganisationPlan;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::recovery::Recovery;
use crate::controller::resources;
use crate::controller::rollout::plan::{RolloutPlan, SlotPlan};
use crate::controller::status::peers::PeersReport;
use crate::controller::upgrades::UpgradePlan;
use crate::controller::user_managed::UserManagedPlan;
use crate::crd::Network;
use crate::metrics::GroupMetrics;
use crate::peers::{NodeId, View, Views};

/// Everything that one discovery cycle writes or reports.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// Membership annotations to update.
    pub records: Vec<RecordWrite>,
    /// Peer lists to create or update.
    pub lists: Vec<ListWrite>,
    /// Peer lists to delete.
    pub removals: Vec<ListRemoval>,
    /// PodDisruptionBudgets to write or delete.
    pub budgets: Vec<BudgetStep>,
    /// The budgets that also protect pods that are not Ready, as those of an organisation do.
    pub(crate) strict_budgets: BTreeSet<ListId>,
    /// The restart slots and the next steps for their holders, keyed by the network's short hash.
    pub slots: BTreeMap<String, SlotPlan>,
    /// The rest of the restart plan, such as the gate's holds and the pods to poll.
    pub(crate) rollout: RolloutPlan,
    /// For each peer list, the peers that each member would load if it started now.
    pub(super) views: BTreeMap<ListId, Arc<Views>>,
    pub(crate) recovery: Recovery,
    pub(crate) user_managed: UserManagedPlan,
    pub(crate) upgrades: UpgradePlan,
    pub(crate) organisations: OrganisationPlan,
    /// Problems such as a full volume or a hung stellar-core, which are written to the status along with `reports`.
    pub(crate) problems: BTreeMap<NodeId, Vec<Problem>>,
    /// The `Ledger` conditions, which combine those of `recovery` with the diagnoses.
    pub(crate) ledger_conditions: BTreeMap<NodeId, LedgerCondition>,
    /// Discovery's part of each node's status.
    pub reports: BTreeMap<NodeId, PeersReport>,
    pub group_metrics: Vec<GroupMetrics>,
    /// When to plan again even if no watched object changes, because a timer expires.
    pub wake: Option<Timestamp>,
}

/// An update to the membership annotations on a validator's StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordWrite {
    pub node: NodeId,
    /// The name of the StatefulSet.
    pub workload: String,
    pub resource_version: String,
    /// The validator's membership. `None` removes the annotation.
    pub member: Option<MemberRecord>,
    /// The peers that the pod is assumed to have loaded, if it does not report them. `None` removes the annotation.
    pub assumed: Option<AssumedLoad>,
}

/// A peer list ConfigMap to create or update.
#[derive(Clone, Debug, PartialEq)]
pub struct ListWrite {
    pub id: ListId,
    pub network: Network,
    /// The complete data of the ConfigMap.
    pub data: BTreeMap<String, String>,
    /// The number of peers in the list.
    pub peers: usize,
    /// Whether this write reverts a change by another program.
    pub repair: bool,
    /// The validators that get an Event if this write is a repair.
    pub members: Vec<NodeId>,
}

/// A peer list ConfigMap to delete.
#[derive(Clone, Debug, PartialEq)]
pub struct ListRemoval {
    pub id: ListId,
    /// The UID of the ConfigMap, used as a precondition.
    pub uid: String,
}

impl Plan {
    /// Builds the PodDisruptionBudget for an entry of `budgets` that lets `evictions` pods be unavailable. A budget
    /// that covers user-managed nodes takes its limit from `self.user_managed` instead.
    pub(crate) fn build_budget(&self, snapshot: &Snapshot, list: &ListId, evictions: u32) -> serde_json::Value {
        let pods = ExpectedPods::new(snapshot).count(list);
        match self.user_managed.drains.budgets.get(list) {
            Some(budget) => resources::user_managed_disruption_budget(&list.name, budget.min_available()),
            None if self.strict_budgets.contains(list) => {
                resources::strict_disruption_budget(&list.name, evictions, pods)
            }
            None => resources::disruption_budget_for_pods(&list.name, evictions, pods),
        }
    }

    /// Returns the peers that the validator would load after a restart, or `None` if it is not a member.
    pub fn view(&self, validator: &Validator) -> Option<&View> {
        self.views.get(&validator.list)?.get(&validator.id)
    }

    /// Adds a problem, unless the node already has a problem with the same type of condition.
    pub(super) fn add_problem(&mut self, node: &NodeId, problem: Problem) {
        let problems = self.problems.entry(node.clone()).or_default();
        let condition_type = problem.reason.condition_type();
        if problems
            .iter()
            .all(|other| other.reason.condition_type() != condition_type)
        {
            problems.push(problem);
        }
    }

    pub(super) fn wake_no_later_than(&mut self, time: Timestamp) {
        if self.wake.is_none_or(|wake| time < wake) {
            self.wake = Some(time);
        }
    }
}
