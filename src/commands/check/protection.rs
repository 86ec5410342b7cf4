//! Warns about settings that conflict with the [`PROTECT`](labels::PROTECT) annotation on a user-managed StatefulSet.
//!
//! Protection sets the update strategy to `OnDelete` and adds a PodDisruptionBudget. The webhook cannot warn about
//! conflicts: it sees no budgets, and cannot tell whether a strategy was written by the user or defaulted.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::Value;

use super::SourceObject;
use super::misplaced_label::is_user_managed;
use crate::admission::join;
use crate::admission::stateful_set::join_label;
use crate::kubernetes::join::MAX_PODS;
use crate::labels;
use crate::util::json::Json;

/// A PodDisruptionBudget that the operator does not manage.
pub(super) struct Budget<'a> {
    metadata: &'a Value,
    selector: Selector,
}

impl<'a> Budget<'a> {
    /// Returns `None` for any other object, and for a budget without a selector, which selects no pods.
    pub(super) fn from_source(source: &'a SourceObject<'_>) -> Option<Self> {
        let object = &source.object;
        let metadata = &object["metadata"];
        if object["kind"] != "PodDisruptionBudget" || metadata["labels"][labels::MANAGED_BY] == labels::OPERATOR {
            return None;
        }

        let selector = LabelSelector::deserialize(&object["spec"]["selector"])
            .ok()?
            .try_into()
            .ok()?;
        Some(Self { metadata, selector })
    }

    /// Returns `false` only if both manifests name a namespace and the names differ. kubectl fills in a missing name.
    fn may_share_namespace(&self, stateful_set: &Value) -> bool {
        let budget_namespace = self.metadata["namespace"].as_str().unwrap_or_default();
        let pod_namespace = stateful_set["metadata"]["namespace"].as_str().unwrap_or_default();
        budget_namespace.is_empty() || pod_namespace.is_empty() || budget_namespace == pod_namespace
    }
}

pub(super) fn warnings(object: &Value, budgets: &[Budget<'_>]) -> Vec<String> {
    if !is_user_managed(object) || !join::is_protection_requested(&object.into()) {
        return Vec::new();
    }
    update_strategy_warning(object)
        .into_iter()
        .chain(budget_warnings(object, budgets))
        .collect()
}

fn update_strategy_warning(stateful_set: &Value) -> Option<String> {
    let strategy = &stateful_set["spec"]["updateStrategy"];
    let is_rolling_update = strategy["type"] == "RollingUpdate" || strategy["rollingUpdate"].is_object();
    if !is_rolling_update {
        return None;
    }

    Some(format!(
        "spec.updateStrategy: {} replaces this strategy with OnDelete, so Argo CD shows the manifest as OutOfSync, \
         and applying the manifest fails while the webhook is down: remove the field, or set only type: OnDelete",
        labels::PROTECT
    ))
}

fn budget_warnings(stateful_set: &Value, budgets: &[Budget<'_>]) -> Vec<String> {
    let pods = labels_of_pods(stateful_set);
    let mut warnings = Vec::new();
    for budget in budgets {
        if budget.may_share_namespace(stateful_set) && pods.iter().any(|pod| budget.selector.matches(pod)) {
            warnings.push(format!(
                "{}: PodDisruptionBudget {} selects these pods, and the operator adds a second budget for \
                 validators. Kubernetes cannot evict a pod that has two budgets, so drains fail: remove your budget \
                 (core.podDisruptionBudget in SDF's chart)",
                labels::PROTECT,
                budget.metadata["name"]
            ));
        }
    }
    warnings
}

/// Returns the labels of each pod, including those that Kubernetes and the operator add.
fn labels_of_pods(stateful_set: &Value) -> Vec<BTreeMap<String, String>> {
    let template_labels = stateful_set["spec"]["template"]["metadata"]["labels"]
        .as_object()
        .into_iter()
        .flatten();
    let template_labels =
        template_labels.map(|(name, value)| (name.clone(), value.as_str().unwrap_or_default().to_owned()));
    let mut shared: BTreeMap<String, String> = template_labels.collect();
    if let Some((_, peer_list)) = join_label(&Json::from(stateful_set)) {
        shared.insert(labels::JOINED.to_owned(), peer_list.to_owned());
        shared.insert(labels::PEERS.to_owned(), labels::peers_value(peer_list));
    }

    let name = stateful_set["metadata"]["name"].as_str().unwrap_or_default();
    let replicas = stateful_set["spec"]["replicas"]
        .as_u64()
        .unwrap_or(1)
        .clamp(1, MAX_PODS.into());

    let mut pods = Vec::new();
    for ordinal in 0..replicas {
        let mut pod = shared.clone();
        pod.insert(
            "statefulset.kubernetes.io/pod-name".to_owned(),
            format!("{name}-{ordinal}"),
        );
        pod.insert("apps.kubernetes.io/pod-index".to_owned(), ordinal.to_string());
        pods.push(pod);
    }
    pods
}
