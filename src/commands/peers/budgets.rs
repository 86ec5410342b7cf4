//! Names each PodDisruptionBudget of the user's that selects a validator beside the operator's. The caches hold only the operator's.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use kube::{Api, Client, ResourceExt as _};

use super::rows::Row;
use crate::kubernetes::api::DEADLINE;
use crate::labels;

/// It says nothing of a namespace that it cannot read: the table does not depend on budgets.
pub(super) async fn warn_about_overlaps(client: &Client, rows: &[Row]) {
    let namespaces: BTreeSet<&str> = rows.iter().map(|row| row.namespace.as_str()).collect();
    let look = async {
        for namespace in namespaces {
            for (budget, pod) in second_ones(client, namespace).await.unwrap_or_default() {
                tracing::warn!(
                    "PodDisruptionBudget {namespace}/{budget} selects pod {pod}, and so does the operator's. Kubernetes evicts no \
                     pod with two budgets, so drains fail: remove yours"
                );
            }
        }
    };
    _ = tokio::time::timeout(DEADLINE, look).await;
}

/// The name of each such budget, with one of its pods.
async fn second_ones(client: &Client, namespace: &str) -> Option<Vec<(String, String)>> {
    let budgets = Api::<PodDisruptionBudget>::namespaced(client.clone(), namespace);
    let (ours, others): (Vec<_>, Vec<_>) = budgets
        .list(&ListParams::default())
        .await
        .ok()?
        .into_iter()
        .partition(is_ours);
    if ours.is_empty() || others.is_empty() {
        return None;
    }
    let covered = ListParams::default().labels(labels::PEERS);
    let pods = Api::<Pod>::namespaced(client.clone(), namespace)
        .list_metadata(&covered)
        .await
        .ok()?;
    let with_pod = |budget: PodDisruptionBudget| {
        let selector = Selector::try_from(budget.spec?.selector?).ok()?;
        let pod = pods.iter().find(|pod| selector.matches(pod.labels()))?;
        Some((budget.metadata.name?, pod.name_any()))
    };
    Some(others.into_iter().filter_map(with_pod).collect())
}

fn is_ours(budget: &PodDisruptionBudget) -> bool {
    budget
        .labels()
        .get(labels::MANAGED_BY)
        .is_some_and(|manager| manager == labels::OPERATOR)
}
