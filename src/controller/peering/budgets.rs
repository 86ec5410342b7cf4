//! Plans a PodDisruptionBudget for each group, so that draining a machine takes down no more validators than a rollout
//! would.
//!
//! A budget is named after the group's peer list, and selects pods by the label that names this list. An organisation
//! gets a *strict* budget, which also limits the eviction of pods that are not Ready. Other budgets are *ordinary*.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::groups::Group;
use crate::controller::model::budget::{ExpectedPods, covers};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{ListId, Snapshot};

// A simpler form of `plan_with` that ignores organisations. It remains because it is public API.
pub use crate::released::plan;

/// A change to a group's PodDisruptionBudget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BudgetStep {
    /// Create or update the budget.
    Write {
        /// The peer list after which the budget is named.
        id: ListId,
        max_unavailable: u32,
        /// The resource version to update, or `None` if the budget does not exist yet.
        seen: Option<String>,
    },
    /// Delete the budget, because its group no longer exists or budgets are disabled.
    Remove { id: ListId, uid: String },
}

/// Returns the changes to all budgets, and the peer lists whose budgets should be strict.
///
/// - `organisation_lists` are the peer lists that contain validators of an organisation.
/// - `stored_strict_limits` has the number of evictions that each existing strict budget allows.
/// - `has_user_managed` selects the peer lists with user-managed nodes, whose budgets are not planned here.
/// - `allowed_evictions` takes a peer list and its usual limit, and returns how many evictions are safe right now.
pub(crate) fn plan_with(
    snapshot: &Snapshot,
    options: &Options,
    groups: &[Group<'_>],
    organisation_lists: &BTreeSet<ListId>,
    stored_strict_limits: &BTreeMap<ListId, u32>,
    has_user_managed: impl Fn(&ListId) -> bool,
    mut allowed_evictions: impl FnMut(&ListId, u32) -> u32,
) -> (Vec<BudgetStep>, BTreeSet<ListId>) {
    let mut desired_limits: BTreeMap<&ListId, u32> = BTreeMap::new();
    for group in groups {
        if options.no_disruption_budgets || has_user_managed(&group.id) || !has_validators_to_cover(group) {
            continue;
        }

        // An organisation typically needs two of its three validators, whatever `--max-unavailable` allows.
        let usual_limit = if organisation_lists.contains(&group.id) {
            1
        } else {
            options.max_unavailable
        };
        desired_limits.insert(&group.id, allowed_evictions(&group.id, usual_limit));
    }

    let expected_pods = LazyCell::new(|| ExpectedPods::new(&snapshot.validators));
    let mut steps = Vec::new();
    let mut strict_lists = BTreeSet::new();
    for (&id, &max_unavailable) in &desired_limits {
        let stored = snapshot.budgets.get(id);

        // An organisation's budget is strict, provided that it requires at least one pod to stay available. If it
        // requires none, as with a single validator, Kubernetes would never evict an unready pod under the strict
        // policy, which would block a drain for ever.
        let is_strict = organisation_lists.contains(id) && expected_pods.count(id) > max_unavailable;
        if is_strict {
            strict_lists.insert(id.clone());
        }

        // `stored_strict_limits` has only the limits of strict budgets, and `budget.max_unavailable` is set only for
        // ordinary budgets. A stored budget of the wrong kind therefore yields `None`, and is rewritten.
        let stored_limit = if is_strict {
            stored_strict_limits.get(id).copied()
        } else {
            stored.and_then(|budget| budget.max_unavailable)
        };

        if stored_limit != Some(max_unavailable) {
            steps.push(BudgetStep::Write {
                id: id.clone(),
                max_unavailable,
                seen: stored.map(|budget| budget.resource_version.clone()),
            });
        }
    }

    // A budget that appears unused may belong to a StellarNode that cannot be parsed, so none is removed while such a
    // node exists. If the user has disabled budgets, no group needs one, and the doubt does not arise.
    let may_remove = snapshot.unreadable.is_empty() || options.no_disruption_budgets;
    for (id, budget) in &snapshot.budgets {
        if may_remove && !desired_limits.contains_key(id) && !has_user_managed(id) {
            steps.push(BudgetStep::Remove {
                id: id.clone(),
                uid: budget.uid.clone(),
            });
        }
    }

    (steps, strict_lists)
}

/// Returns `true` if the group has StellarNodes, or if its budget selects the pod of a validator that refers to the
/// same peer list from another network.
fn has_validators_to_cover(group: &Group<'_>) -> bool {
    !group.nodes.is_empty() || group.other_network.iter().any(|validator| covers(validator))
}
