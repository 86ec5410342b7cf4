//! Lets the PodDisruptionBudget of a group go by the votes of its protected guests.
//!
//! Kubernetes counts the selected pods that are Ready. So a pod gets the budget's label only once it votes. After an eviction,
//! the next one thus waits for a vote, also while the operator is down.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::controller::model::budget::ExpectedPods;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Snapshot};
use crate::controller::model::user_managed::Availability;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::rollout::user_managed_pods::{UserManagedList, UserManagedPod, UserManagedPods};
use crate::peers::NodeId;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct DrainPlan {
    pub(crate) budgets: BTreeMap<ListId, Budget>,
    /// The uids of the guests whose pods their budget is to select.
    pub(super) selected: BTreeSet<String>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Budget {
    pub(crate) pods: u32,
    pub(crate) evictions: u32,
    /// The validator for which a drain waits, if it waits.
    pub(super) awaited: Option<NodeId>,
}

impl Budget {
    pub(crate) fn min_available(&self) -> u32 {
        self.pods.saturating_sub(self.evictions)
    }
}

impl DrainPlan {
    /// The writes of the budgets that are not stored so.
    pub(crate) fn steps(&self, observed: &Observed) -> impl Iterator<Item = BudgetStep> {
        let due = self
            .budgets
            .iter()
            .filter(|(id, budget)| observed.user_managed_budgets.get(*id) != Some(&budget.min_available()));
        due.map(|(id, budget)| BudgetStep::Write {
            id: id.clone(),
            max_unavailable: budget.evictions,
            seen: observed
                .snapshot
                .budgets
                .get(id)
                .map(|seen| seen.resource_version.clone()),
        })
    }
}

/// `evictions` tells how many of a limit a list allows now.
pub(crate) fn plan(
    snapshot: &Snapshot,
    options: &Options,
    pods: &UserManagedPods<'_>,
    mut evictions: impl FnMut(&ListId, u32) -> u32,
) -> DrainPlan {
    let (mut drains, nodes) = (
        DrainPlan::default(),
        LazyCell::new(|| ExpectedPods::new(&snapshot.validators)),
    );
    for (id, list) in &pods.lists {
        let covered: Vec<&UserManagedPod<'_>> = list.covered().collect();
        if covered.is_empty() || options.no_disruption_budgets {
            continue;
        }
        let selected = covered.iter().filter(|pod| is_selected(pod, list));
        drains.selected.extend(selected.map(|pod| pod.validator.uid.clone()));
        let mut members = list.group.iter().flat_map(|group| group.own_members());
        let absent = members.find(|member| !member.record.never_voted && !member.validator.is_voting());
        let missed = covered
            .iter()
            .find(|pod| !pod.presence.is_up() || pod.node.ready_since.is_none());
        let budget = Budget {
            pods: nodes
                .count(id)
                .saturating_add(u32::try_from(covered.len()).unwrap_or(u32::MAX)),
            evictions: evictions(id, 1),
            awaited: missed
                .map(|pod| pod.validator)
                .or(absent.map(|member| member.validator))
                .map(|one| one.id.clone()),
        };
        drains.budgets.insert((*id).clone(), budget);
    }
    drains
}

/// A pod that is known not to vote must not block the drain of its node. In a halt that is known of all, and they stay.
fn is_selected(pod: &UserManagedPod<'_>, list: &UserManagedList<'_>) -> bool {
    let stays = || pod.presence != Availability::Down || !list.has_voter();
    pod.presence.is_up() || (pod.node.budget_label.is_some() && stays())
}
