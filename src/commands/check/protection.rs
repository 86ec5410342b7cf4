//! Finds what works against [`PROTECT`](labels::PROTECT) in the manifests. The webhook sees neither a PodDisruptionBudget,
//! nor whether an update strategy was written or defaulted.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::Value;

use super::SourceObject;
use super::misplaced_label::is_user_managed;
use crate::admission::join;
use crate::kubernetes::join::MAX_PODS;
use crate::labels;
use crate::util::json::Json;

/// A PodDisruptionBudget of the user's.
pub(super) struct Budget<'a> {
    metadata: &'a Value,
    selector: Selector,
}

impl<'a> Budget<'a> {
    /// `None` for another kind, and for a budget without a selector, which selects no pod.
    pub(super) fn from_source(source: &'a SourceObject<'_>) -> Option<Self> {
        let (object, metadata) = (&source.object, &source.object["metadata"]);
        if object["kind"] != "PodDisruptionBudget" || metadata["labels"][labels::MANAGED_BY] == labels::OPERATOR {
            return None;
        }
        let selector = LabelSelector::deserialize(&object["spec"]["selector"])
            .ok()?
            .try_into()
            .ok()?;
        Some(Self { metadata, selector })
    }

    /// An object without a namespace gets that of the command that applies it.
    fn may_share_namespace(&self, set: &Value) -> bool {
        match [self.metadata, &set["metadata"]].map(|metadata| metadata["namespace"].as_str().unwrap_or_default()) {
            ["", _] | [_, ""] => true,
            [own, other] => own == other,
        }
    }
}

pub(super) fn warnings(object: &Value, budgets: &[Budget<'_>]) -> Vec<String> {
    if !is_user_managed(object) || !join::asks_for_protection(&object.into()) {
        return Vec::new();
    }
    replaced_strategy(object)
        .into_iter()
        .chain(second_budgets(object, budgets))
        .collect()
}

fn replaced_strategy(set: &Value) -> Option<String> {
    let strategy = &set["spec"]["updateStrategy"];
    let is_replaced = strategy["type"] == "RollingUpdate" || strategy["rollingUpdate"].is_object();
    is_replaced.then(|| {
        format!(
            "spec.updateStrategy: {} replaces it with OnDelete, so Argo CD shows this manifest as OutOfSync, and it is refused \
             while the webhook is down: remove the field, or write only type: OnDelete",
            labels::PROTECT
        )
    })
}

fn second_budgets(set: &Value, budgets: &[Budget<'_>]) -> Vec<String> {
    let pods = labels_of_pods(set);
    let selecting = budgets
        .iter()
        .filter(|budget| budget.may_share_namespace(set) && pods.iter().any(|pod| budget.selector.matches(pod)));
    let warning = |budget: &Budget<'_>| {
        format!(
            "{}: PodDisruptionBudget {} selects these pods, and the operator adds its own for validators. Kubernetes evicts no pod \
             with two budgets, so drains fail: remove yours, in SDF's chart core.podDisruptionBudget",
            labels::PROTECT,
            budget.metadata["name"]
        )
    };
    selecting.map(warning).collect()
}

/// The labels of each pod, with those that Kubernetes and the operator add.
fn labels_of_pods(set: &Value) -> Vec<BTreeMap<String, String>> {
    let written = set["spec"]["template"]["metadata"]["labels"]
        .as_object()
        .into_iter()
        .flatten();
    let written = written.map(|(name, value)| (name.clone(), value.as_str().unwrap_or_default().to_owned()));
    let mut shared: BTreeMap<String, String> = written.collect();
    if let Some((_, list)) = join::label(&Json::from(set)) {
        shared.insert(labels::JOINED.to_owned(), list.to_owned());
        shared.insert(labels::PEERS.to_owned(), labels::peers_value(list));
    }
    let name = set["metadata"]["name"].as_str().unwrap_or_default();
    let replicas = set["spec"]["replicas"].as_u64().unwrap_or(1).clamp(1, MAX_PODS.into());
    let of_pod = |ordinal: u64| {
        let mut all = shared.clone();
        all.insert(
            "statefulset.kubernetes.io/pod-name".to_owned(),
            format!("{name}-{ordinal}"),
        );
        all.insert("apps.kubernetes.io/pod-index".to_owned(), ordinal.to_string());
        all
    };
    (0..replicas).map(of_pod).collect()
}
