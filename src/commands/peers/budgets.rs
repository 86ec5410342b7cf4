//! Warns about user-created PodDisruptionBudgets that overlap with the operator's.
//!
//! Kubernetes refuses to evict a pod that has two budgets, so an overlap blocks node drains. The caches contain only the
//! operator's budgets, so this module queries the API server directly.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::{PartialObjectMeta, Selector, SelectorExt as _};
use kube::{Api, Client, ResourceExt as _};

use super::rows::Row;
use crate::kubernetes::api::DEADLINE;
use crate::kubernetes::stored::is_ours;
use crate::labels;

/// A user-created budget, and one of the validator pods that it selects.
struct Overlap {
    budget: String,
    pod: String,
}

/// Logs a warning for each overlap. Errors and timeouts are ignored, because the table does not depend on budgets.
pub(super) async fn warn_about_overlaps(client: &Client, rows: &[Row]) {
    let namespaces: BTreeSet<&str> = rows.iter().map(|row| row.namespace.as_str()).collect();
    let check = async {
        for namespace in namespaces {
            for Overlap { budget, pod } in find_overlaps(client, namespace).await.unwrap_or_default() {
                tracing::warn!(
                    "PodDisruptionBudget {namespace}/{budget} selects pod {pod}, which the operator's budget already \
                     covers. Kubernetes cannot evict a pod with two budgets, so drains will fail: remove your budget"
                );
            }
        }
    };

    let _ = tokio::time::timeout(DEADLINE, check).await;
}

async fn find_overlaps(client: &Client, namespace: &str) -> kube::Result<Vec<Overlap>> {
    let budget_api = Api::<PodDisruptionBudget>::namespaced(client.clone(), namespace);
    let budgets = budget_api.list(&ListParams::default()).await?;
    let (operator_budgets, user_budgets): (Vec<_>, Vec<_>) =
        budgets.into_iter().partition(|budget| is_ours(budget.labels()));
    if operator_budgets.is_empty() || user_budgets.is_empty() {
        return Ok(Vec::new());
    }

    // The operator's budgets select pods by this label.
    let params = ListParams::default().labels(labels::PEERS);
    let pod_api = Api::<Pod>::namespaced(client.clone(), namespace);
    let pods = pod_api.list_metadata(&params).await?;

    Ok(user_budgets
        .into_iter()
        .filter_map(|budget| find_overlap(budget, &pods.items))
        .collect())
}

fn find_overlap(budget: PodDisruptionBudget, pods: &[PartialObjectMeta<Pod>]) -> Option<Overlap> {
    let selector = Selector::try_from(budget.spec?.selector?).ok()?;
    let pod = pods.iter().find(|pod| selector.matches(pod.labels()))?;

    Some(Overlap {
        budget: budget.metadata.name?,
        pod: pod.name_any(),
    })
}
