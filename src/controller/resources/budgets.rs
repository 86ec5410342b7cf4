//! Builds the variants of the PodDisruptionBudget that limits how many of a group's validators a drain may evict.
//!
//! The base is [`disruption_budget`], which selects the StellarNode pods of the peer list named `list`. The variants
//! differ in the pods that they protect:
//!
//! - The ordinary budget protects Ready pods only. Any other pod can always be evicted.
//! - The strict budget also protects pods that are not Ready.
//! - The user-managed budget selects the user's own pods too, and is normally strict.

use serde_json::{Value, json};

use super::disruption_budget;
use crate::labels;

/// Builds the PodDisruptionBudget for a group that should have `pods` pods.
///
/// The budget uses `minAvailable` where possible. Kubernetes evaluates `maxUnavailable` from the pods that exist
/// (`getExpectedScale` in the disruption controller), and so overlooks a validator whose pod is missing.
pub(crate) fn disruption_budget_for_pods(list: &str, max_unavailable: u32, pods: u32) -> Value {
    let mut budget = disruption_budget(list, max_unavailable);
    // A group that is too small for a positive `minAvailable` keeps `maxUnavailable`.
    if pods > max_unavailable
        && let Some(spec) = budget["spec"].as_object_mut()
    {
        spec.remove("maxUnavailable");
        spec.insert("minAvailable".to_owned(), json!(pods - max_unavailable));
    }
    budget
}

/// Like [`disruption_budget_for_pods`], but also protects pods that are not Ready.
///
/// Such a pod may still be voting, because a kubelet can mark a pod as not Ready while stellar-core is closing ledgers.
/// The pod may also be all that keeps a deleted PVC.
pub(crate) fn strict_disruption_budget(list: &str, max_unavailable: u32, pods: u32) -> Value {
    let mut budget = disruption_budget_for_pods(list, max_unavailable, pods);
    budget["spec"]["unhealthyPodEvictionPolicy"] = json!(labels::STRICT_EVICTION);
    budget
}

/// Builds the PodDisruptionBudget for a group that includes protected user-managed pods.
///
/// The selector omits `app.kubernetes.io/name`, because users choose that label for their own pods.
pub(crate) fn user_managed_disruption_budget(list: &str, min_available: u32) -> Value {
    // Only the metadata of this budget is kept, so its `max_unavailable` does not matter.
    let mut budget = disruption_budget(list, 0);
    budget["spec"] = json!({
        "minAvailable": min_available,
        "selector": { "matchLabels": { labels::PEERS: labels::peers_value(list) } },
        // The strict policy also protects unready pods, because a user-managed pod may be voting without being Ready.
        // It is not used with a minimum of zero, where Kubernetes would never allow such a pod to be evicted.
        "unhealthyPodEvictionPolicy": if min_available > 0 { labels::STRICT_EVICTION } else { "AlwaysAllow" },
    });
    budget["metadata"]["annotations"] = json!({ "kubernetes.io/description":
        "A drain waits while any other validator does not vote. `stellar-operator peers` names that validator. \
         Deleting a pod skips this check, and may cost the quorum. To move a pod anyway, delete it."
    });
    budget
}
