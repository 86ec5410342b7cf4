//! Describes user-managed nodes: the pods of a user's StatefulSet with the `stellar.org/join` label.
//!
//! Such a node has no StellarNode, but peer lists and rollouts treat it like any other validator. Its
//! [`Validator`] is pieced together from annotations on the StatefulSet and the pod:
//!
//! - The *admission record* (`labels::ADDED`) describes what the webhook injected into the pod template, such as the
//!   sidecar. Each pod inherits a copy. The template's own is the field `template_additions`.
//! - The [`RecordedStatus`] (`labels::STANDING`) has the network, public key and state that the sidecar last reported.
//!
//! Some annotations exist once for each pod. `record_name` gives their names, by appending the pod's ordinal.
//!
//! A StatefulSet normally counts as one node. With `stellar.org/distinct-seeds`, each of its pods is a separate node.
//!
//! [`nodes`] builds them. The re-exported functions add the nodes' versions, shared keys and disruption
//! budgets to the observation.

mod as_validator;
mod disruption_budgets;
mod key_conflicts;
mod protocol_versions;
mod retention;
mod stateful_set;

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use kube::ResourceExt as _;

use super::assemble::{Objects, add_event_details, select_pod};
use super::blocked::LastEvents;
use super::conversions::ConversionCache;
use super::convert::{container_status, convert_pod, json_annotation, running_since};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::user_managed::{
    LedgerRetention, RecordedStatus, UserManagedNode, UserManagedStatefulSet,
};
use crate::crd::default_peer_port;
use crate::kubernetes::join::{AdmissionRecord, MAX_PODS, record_name, split_pod_name};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;
use crate::pod_messages::identity_report::Identity;
use crate::util::shared::Shared;
use as_validator::{blank_validator, to_snapshot_pod, to_validator};
pub(super) use disruption_budgets::budgets;
pub(super) use key_conflicts::shared_keys;
pub(super) use protocol_versions::node_versions;
use retention::ledger_retention;
use stateful_set::stateful_set_state;

/// The user-managed StatefulSets, each with the name of the peer list that it has joined.
type UserManagedSets<'a> = BTreeMap<NodeId, (&'a StatefulSet, &'a String)>;

/// The nodes of one StatefulSet, each with its pod if that exists.
type PodsByOrdinal = BTreeMap<u32, Option<Arc<Pod>>>;

/// Returns each user-managed node and each pod that has outlived its StatefulSet, sorted by ID.
///
/// `cache` must already contain the StellarNodes, which take precedence when names clash.
pub(super) fn nodes(objects: &Objects, events: &LastEvents<'_>, cache: &ConversionCache) -> Vec<Shared<Validator>> {
    let sets = user_managed_sets(&objects.stateful_sets);
    let mut pods_by_set = group_pods_by_set(&objects.pods);
    let mut nodes = Vec::new();

    for (set_id, &(set, peer_list)) in &sets {
        let set_pods = pods_by_set.remove(set_id).unwrap_or_default();
        let has_distinct_seeds = set.has_distinct_seeds();
        let ordinals = pods_by_ordinal(set, &set_pods, has_distinct_seeds);
        let set_state = Arc::new(stateful_set_state(set, peer_list, &ordinals, claiming_node(set, cache)));

        for (ordinal, pod) in ordinals {
            let pod = pod.as_deref();
            let id = if has_distinct_seeds {
                id_for_pod(set_id, format!("{}-{ordinal}", set_id.name), &sets, cache)
            } else {
                set_id.clone()
            };

            let mut node = node_state(set, Arc::clone(&set_state), ordinal, pod);
            // A StatefulSet that was scaled to zero stays active until its last pod has ended.
            node.is_active |= !set_pods.is_empty();
            node.has_unadopted_pod = pod.is_none() && is_pod_running(&set_pods, &set_id.name, ordinal);

            let mut validator = Shared::from(to_validator(id, peer_list, set, pod, &node));
            validator.user_managed = Some(Box::new(node));
            validator.restart_anyway = set.annotations().get(labels::RESTART_ANYWAY).cloned();
            validator.veto = super::details::veto(pod);
            add_event_details(&mut validator, Some(set), pod, events);
            nodes.push(validator);
        }
    }

    // The remaining pods have no user-managed StatefulSet.
    for (set_id, pods) in &pods_by_set {
        for pod in pods {
            // Without the StatefulSet, only the number of pods suggests whether each pod was a separate node.
            let id = if pods.len() > 1 {
                id_for_pod(set_id, pod.name_any(), &sets, cache)
            } else {
                set_id.clone()
            };
            nodes.extend(orphan(id, pod).map(Shared::from));
        }
    }

    nodes.sort_by(|a, b| a.id.cmp(&b.id));
    nodes
}

fn user_managed_sets(sets: &[Arc<StatefulSet>]) -> UserManagedSets<'_> {
    let mut joined = UserManagedSets::new();
    for set in sets {
        if let Some(peer_list) = set.joined_peer_list()
            && let Some(namespace) = set.namespace()
        {
            joined.insert(NodeId::new(namespace, set.name_any()), (&**set, peer_list));
        }
    }
    joined
}

/// Groups the user-managed pods that have not ended by the name of their StatefulSet.
///
/// Such pods have the operator's label `stellar.org/joined`, which is distinct from the user's `stellar.org/join`.
fn group_pods_by_set(pods: &[Arc<Pod>]) -> BTreeMap<NodeId, Vec<Arc<Pod>>> {
    let mut by_set: BTreeMap<NodeId, Vec<Arc<Pod>>> = BTreeMap::new();
    for pod in pods {
        if !pod.labels().contains_key(labels::JOINED) || pod.has_ended() {
            continue;
        }

        let pod_name = pod.name_any();
        if let Some(namespace) = pod.namespace()
            && let Some((set_name, _ordinal)) = pod_name.rsplit_once('-')
        {
            let set_id = NodeId::new(namespace, set_name);
            by_set.entry(set_id).or_default().push(Arc::clone(pod));
        }
    }
    by_set
}

/// Names a node after its pod, or `{pod}.{StatefulSet}` if another node already has the pod's name.
fn id_for_pod(set_id: &NodeId, pod_name: String, sets: &UserManagedSets<'_>, cache: &ConversionCache) -> NodeId {
    let mut id = NodeId::new(&set_id.namespace, pod_name);
    if sets.contains_key(&id) || is_stellar_node(&id, cache) {
        id.name = format!("{}.{}", id.name, set_id.name);
    }
    id
}

fn is_stellar_node(id: &NodeId, cache: &ConversionCache) -> bool {
    cache.instances.get(id).is_some_and(|instance| instance.node.is_some())
}

/// Returns the StellarNode that claims this StatefulSet, by having the same name or by using it as its workload.
fn claiming_node(set: &StatefulSet, cache: &ConversionCache) -> Option<String> {
    let namespace = set.metadata.namespace.as_ref()?;
    if let Some(name) = &set.metadata.name
        && is_stellar_node(&NodeId::new(namespace, name), cache)
    {
        return Some(name.clone());
    }

    // Several StatefulSets can name a StellarNode in their instance label. The node claims only the StatefulSet that
    // its cached conversion (`derived`) was built from.
    let node_name = set.labels().get(labels::INSTANCE)?;
    let instance = cache.instances.get(&NodeId::new(namespace, node_name))?;
    let workload = instance.derived.as_ref()?.sources.workload.as_ref()?;
    if workload.metadata.uid != set.metadata.uid {
        return None;
    }

    Some(node_name.clone())
}

fn desired_replicas(set: &StatefulSet) -> u32 {
    let replicas = set.spec.as_ref().and_then(|spec| spec.replicas);
    replicas.map_or(1, i32::unsigned_abs)
}

/// Returns the ordinals that count as nodes: always 0, and with distinct seeds any other that has or should have a pod.
fn pods_by_ordinal(set: &StatefulSet, pods: &[Arc<Pod>], has_distinct_seeds: bool) -> PodsByOrdinal {
    let set_name = set.name_any();
    // With `--cascade=orphan`, the pods lose their owner before the StatefulSet disappears.
    let owner = set.metadata.deletion_timestamp.is_none().then_some(set);
    if !has_distinct_seeds {
        return PodsByOrdinal::from([(0, select_pod(pods, owner, &set_name))]);
    }

    let desired_ordinals = 0..desired_replicas(set).clamp(1, MAX_PODS);
    let mut ordinals: PodsByOrdinal = desired_ordinals.map(|ordinal| (ordinal, None)).collect();
    for pod in pods {
        let belongs_to_set = select_pod(std::slice::from_ref(pod), owner, &set_name).is_some();
        if belongs_to_set && let Some((_, ordinal)) = split_pod_name(&pod.name_any()) {
            ordinals.insert(ordinal, Some(Arc::clone(pod)));
        }
    }
    ordinals
}

/// Returns `true` if a pod has the name of this ordinal and is not terminating, whoever owns it.
fn is_pod_running(pods: &[Arc<Pod>], set_name: &str, ordinal: u32) -> bool {
    let name = format!("{set_name}-{ordinal}");
    pods.iter()
        .any(|pod| pod.metadata.name.as_ref() == Some(&name) && pod.metadata.deletion_timestamp.is_none())
}

/// Returns an annotation that users may set either on the StatefulSet or on its pod template.
fn user_setting<'a>(set: &'a StatefulSet, annotation: &str) -> Option<&'a String> {
    set.annotations()
        .get(annotation)
        .or_else(|| set.template_annotation(annotation))
}

fn pod_annotation<'a>(pod: Option<&'a Pod>, name: &str) -> Option<&'a String> {
    pod?.annotations().get(name)
}

fn is_true(value: Option<&String>) -> bool {
    value.is_some_and(|value| value == "true")
}

/// Collects the state of the node at one ordinal.
fn node_state(
    set: &StatefulSet,
    set_state: Arc<UserManagedStatefulSet>,
    ordinal: u32,
    pod: Option<&Pod>,
) -> UserManagedNode {
    let annotations = set.annotations();
    let recorded_status = json_annotation::<RecordedStatus>(annotations, &record_name(labels::STANDING, ordinal))
        .filter(|status| status.core.as_ref().is_none_or(Identity::is_valid));

    let pod_admission = pod_annotation(pod, labels::ADDED).and_then(|text| AdmissionRecord::parse(text));
    let pod_lacks_sidecar = pod.is_some() && pod_admission.is_none();
    let is_sidecar_running =
        pod_admission.is_some() && pod.is_some_and(|pod| container_started_at(pod, labels::HEALTH_CONTAINER).is_some());

    let ledger_retention = match &set_state.template_additions {
        Some(template_admission) => ledger_retention(set, template_admission, pod, pod_admission.as_ref()),
        // Only the admission record says which container's volumes to check, so assume the worst.
        None => LedgerRetention::Lost,
    };

    // If the annotation came with an update that was then rolled back, only the pod still has it.
    let accept_data_loss =
        user_setting(set, labels::ACCEPT_DATA_LOSS).or_else(|| pod_annotation(pod, labels::ACCEPT_DATA_LOSS));

    UserManagedNode {
        ordinal,
        recorded_status,
        proven: json_annotation(annotations, &record_name(labels::PROVEN, ordinal)),
        pod_to_replace: annotations.get(&record_name(labels::REPLACE, ordinal)).cloned(),
        is_active: set_state.replicas > 0 || set_state.has_unseen_pods,
        is_orphaned: set.metadata.deletion_timestamp.is_some(),
        has_unadopted_pod: false,
        is_sidecar_running,
        lacks_sidecar: pod_lacks_sidecar && set_state.protection.is_some(),
        // `convert_pod` stores the Ready condition as `voting_since`. A user-managed pod is Ready when the user's own
        // probes pass, which does not show that it votes.
        ready_since: pod.and_then(|pod| convert_pod(pod, default_peer_port()).voting_since),
        ledger_retention,
        accepts_data_loss: is_true(accept_data_loss),
        peer_list_version: pod_annotation(pod, labels::LIST_VERSION).cloned(),
        budget_label: pod.and_then(|pod| pod.labels().get(labels::PEERS).cloned()),
        operator_labels: pod.map_or_default(operator_labels),
        stateful_set: set_state,
    }
}

/// Returns the labels that the operator has added to the pod, according to the annotation in which it lists them.
fn operator_labels(pod: &Pod) -> Vec<&'static str> {
    let listed = pod.annotations().get(labels::LABELLED).map_or("", String::as_str);
    [labels::JOINED, labels::PEERS]
        .into_iter()
        .filter(|label| listed.contains(label))
        .collect()
}

/// Describes a pod whose StatefulSet has been deleted or has left its peer list.
///
/// The pod is still tracked because its stellar-core may vote, and can pass ledgers on to other nodes.
fn orphan(id: NodeId, pod: &Pod) -> Option<Validator> {
    let peer_list = pod.labels().get(labels::JOINED)?;
    let has_controller = pod
        .owner_references()
        .iter()
        .any(|owner| owner.controller == Some(true));

    let node = UserManagedNode {
        is_active: true,
        is_orphaned: !has_controller,
        budget_label: pod.labels().get(labels::PEERS).cloned(),
        operator_labels: operator_labels(pod),
        ..UserManagedNode::default()
    };
    let mut validator = blank_validator(id, peer_list, &pod.metadata);
    validator.pod = Some(to_snapshot_pod(pod, &node));
    validator.user_managed = Some(Box::new(node));
    Some(validator)
}

fn container_started_at(pod: &Pod, container: &str) -> Option<Timestamp> {
    container_status(pod, container).and_then(running_since)
}
