//! Recognises the PodDisruptionBudgets that the operator writes for peer lists with protected user-managed pods.

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;

use crate::controller::model::snapshot::ListId;
use crate::controller::observe::assemble::{Objects, list_id};
use crate::controller::resources::user_managed_disruption_budget;

/// Returns the `minAvailable` of each PodDisruptionBudget that covers protected user-managed pods.
pub(crate) fn budgets(objects: &Objects) -> BTreeMap<ListId, u32> {
    let mut budgets = BTreeMap::new();
    for budget in &objects.budgets {
        if let Some(min_available) = user_managed_min_available(budget)
            && let Some(id) = list_id(&**budget)
        {
            budgets.insert(id, min_available);
        }
    }
    budgets
}

/// Returns a budget's `minAvailable`, if its spec is exactly what the operator writes for user-managed pods.
fn user_managed_min_available(budget: &PodDisruptionBudget) -> Option<u32> {
    let spec = budget.spec.as_ref()?;

    // Ordinary budgets select by two labels, and can be ruled out without building any JSON.
    let match_labels = spec.selector.as_ref()?.match_labels.as_ref()?;
    if match_labels.len() != 1 {
        return None;
    }

    let Some(IntOrString::Int(min_available)) = spec.min_available else {
        return None;
    };
    let min_available = u32::try_from(min_available).ok()?;

    let expected = user_managed_disruption_budget(&budget.name_any(), min_available);
    let is_unmodified = serde_json::json!(spec) == expected["spec"];
    is_unmodified.then_some(min_available)
}
