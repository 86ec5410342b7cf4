//! One PodDisruptionBudget per group: a node drain evicts no more of its validators at once than the operator restarts.
//!
//! Pure. The budget has the name of the group's ConfigMap, and selects the pods by the label that names this ConfigMap.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::groups::Group;
use crate::controller::model::budget::{ExpectedPods, covers};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Snapshot};

pub use crate::released::plan;

/// One change of a group's budget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BudgetStep {
    /// Create it, or update this version.
    Write {
        /// The list that gives the budget its name.
        id: ListId,
        max_unavailable: u32,
        /// The version in the snapshot; `None` if there is no budget.
        seen: Option<String>,
    },
    /// Delete it: its group no longer exists, or budgets are switched off.
    Remove { id: ListId, uid: String },
}

/// The evictions that some groups allow.
type Limits = BTreeMap<ListId, u32>;

/// Plans the changes of all budgets, and names those that are to be strict: the lists of `organisations`. Some stored budgets
/// are `strict`. `evictions` tells how many of a limit a list allows now. While some StellarNode cannot be parsed, budgets of
/// missing groups stay. It leaves out each budget that `has_guests`.
///
/// Kubernetes evicts a pod that is not Ready under a strict budget only while another pod is. So a single validator that
/// may go gets an ordinary one.
pub(crate) fn plan_with(
    snapshot: &Snapshot,
    options: &Options,
    groups: &[Group<'_>],
    organisations: &BTreeSet<ListId>,
    strict: &Limits,
    has_guests: impl Fn(&ListId) -> bool,
    mut evictions: impl FnMut(&ListId, u32) -> u32,
) -> (Vec<BudgetStep>, BTreeSet<ListId>) {
    let expected = LazyCell::new(|| ExpectedPods::new(&snapshot.validators));
    let wanted: BTreeMap<&ListId, u32> = groups
        .iter()
        .filter(|group| {
            !options.no_disruption_budgets
                && !has_guests(&group.id)
                && (!group.nodes.is_empty() || group.other_network.iter().any(|one| covers(one)))
        })
        .map(|group| {
            let limit = if organisations.contains(&group.id) {
                1
            } else {
                options.max_unavailable
            };
            (&group.id, evictions(&group.id, limit))
        })
        .collect();
    let strictly = wanted
        .iter()
        .filter(|(id, most)| organisations.contains(**id) && expected.count(id) > **most);
    let strictly: BTreeSet<ListId> = strictly.map(|(id, _)| (*id).clone()).collect();
    let writes = wanted.iter().filter_map(|(id, most)| {
        let seen = snapshot.budgets.get(*id);
        let allows = match strictly.contains(*id) {
            true => strict.get(*id).copied(),
            false => seen.and_then(|seen| seen.max_unavailable),
        };
        (allows != Some(*most)).then(|| BudgetStep::Write {
            id: (*id).clone(),
            max_unavailable: *most,
            seen: seen.map(|seen| seen.resource_version.clone()),
        })
    });
    let all_read = snapshot.unreadable.is_empty() || options.no_disruption_budgets;
    let removals = snapshot
        .budgets
        .iter()
        .filter(|(id, _)| all_read && !wanted.contains_key(id) && !has_guests(id))
        .map(|(id, budget)| BudgetStep::Remove {
            id: id.clone(),
            uid: budget.uid.clone(),
        });
    (writes.chain(removals).collect(), strictly)
}
