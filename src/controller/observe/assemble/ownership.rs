//! Selects the StatefulSet and pod that belong to a StellarNode.
//!
//! The candidates form an *instance*: the objects of one namespace whose `app.kubernetes.io/instance` label has the
//! node's name. Unrelated workloads can have the same label, so names, other labels and owner references decide.

use std::sync::Arc;

use kube::{Resource as _, ResourceExt};

use crate::controller::observe::conversions::Sources;
use crate::controller::observe::instances::Instance;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;

/// Returns an instance's StellarNode, with the StatefulSet and pod that belong to it.
pub(super) fn select_sources<T>(instance: &Instance<T>) -> Option<Sources> {
    let node = instance.node.clone()?;
    let name = node.meta().name.as_deref()?;
    let workload = select_stateful_set(&instance.stateful_sets, name);
    let pod = select_pod(&instance.pods, workload.as_deref(), name);
    Some(Sources { node, workload, pod })
}

/// Selects the StatefulSet that has the node's name, or else the only candidate that is labelled as a validator.
pub(super) fn select_stateful_set(candidates: &[Arc<StatefulSet>], node_name: &str) -> Option<Arc<StatefulSet>> {
    let same_name = candidates
        .iter()
        .find(|set| set.metadata.name.as_deref() == Some(node_name));
    if let Some(set) = same_name {
        return Some(Arc::clone(set));
    }

    let mut labelled = candidates.iter().filter(|set| has_validator_labels(set));
    let first = labelled.next()?;
    let is_ambiguous = labelled.next().is_some();
    if is_ambiguous { None } else { Some(Arc::clone(first)) }
}

fn has_validator_labels(set: &StatefulSet) -> bool {
    let name = set.labels().get(labels::NAME);
    let component = set.labels().get(labels::COMPONENT);
    name.is_some_and(|name| name == labels::STELLAR_NODE)
        && component.is_none_or(|component| component == labels::VALIDATOR)
}

/// Selects the validator's pod. Among several, prefers a pod that is not terminating, and then ordinal 0.
pub(crate) fn select_pod(candidates: &[Arc<Pod>], set: Option<&StatefulSet>, node_name: &str) -> Option<Arc<Pod>> {
    let set_name = match set {
        Some(set) => set.metadata.name.as_deref()?,
        None => node_name,
    };
    let first_pod_name = labels::pod_name(set_name);

    candidates
        .iter()
        .filter(|pod| has_ordinal_name(pod, set_name) && belongs_to(pod, set, set_name))
        .min_by_key(|pod| {
            let is_terminating = pod.metadata.deletion_timestamp.is_some();
            let name = pod.metadata.name.as_deref();
            let has_later_ordinal = name != Some(&first_pod_name);
            (is_terminating, has_later_ordinal, name)
        })
        .cloned()
}

/// Returns `true` if the pod's name has the form `{set_name}-{number}`.
fn has_ordinal_name(pod: &Pod, set_name: &str) -> bool {
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    let ordinal = name.strip_prefix(set_name).and_then(|rest| rest.strip_prefix('-'));
    ordinal.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns `true` if `set` controls the pod. This excludes exporters, Jobs and an earlier StatefulSet of the same name.
///
/// If the StatefulSet is gone, a pod still counts if it was orphaned (`--cascade=orphan`) or if its controller was a
/// StatefulSet called `set_name`.
fn belongs_to(pod: &Pod, set: Option<&StatefulSet>, set_name: &str) -> bool {
    let mut owners = pod.owner_references().iter();
    let Some(controller) = owners.find(|owner| owner.controller == Some(true)) else {
        return set.is_none();
    };

    let set_uid = set.and_then(|set| set.metadata.uid.as_deref());
    controller.kind == "StatefulSet" && controller.name == set_name && set_uid.is_none_or(|uid| controller.uid == uid)
}
