//! Converts individual Kubernetes objects into the plain data types of a snapshot.
//!
//! The operator keeps its state in annotations and statuses, and pods report to it through the termination messages of
//! their init containers. This module parses both. Tenants can tamper with them, so a malformed value counts as absent.
//!
//! The operator decides whether a validator needs a new pod template by comparing two *template IDs*. An ID is a hash
//! of the StellarNode's spec, followed by a digest of the user's restart request if there is one. Despite their
//! names, `Validator::spec_hash` is the ID of the desired template, and `Workload::spec_hash` is the ID of the
//! template in the StatefulSet. A parameter called `spec_hash` is the hash alone.

mod pods;

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, ContainerPort};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use serde::de::DeserializeOwned;

use super::namespaces::pauses_restarts;
use super::starts::{init_container_statuses, start_confirmation};
use crate::controller::exclusivity::shared_keys::{announced_key, reported_key};
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::quorum::{MadeQuorum, declared_key};
use crate::controller::model::records::MemberRecord;
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::snapshot::{ListId, Pod, PublishedBudget, PublishedList, SlotLease, Validator, Workload};
use crate::controller::model::template::{self, Drift};
use crate::controller::model::verdict::Verdict;
use crate::controller::resources;
use crate::crd::{Network, NodeType, PeersStatus, StellarNode, ValidatorConfig};
use crate::kubernetes::stored::{self, StoredStatefulSet, is_ours};
use crate::kubernetes::watched::{Container, Pod as KubePod, PodSpec, StatefulSet};
use crate::labels;
use crate::peers::{NodeId, PeerList, port_of_address};
pub(super) use pods::{container_status, convert_pod, running_since};

/// Converts a StellarNode with its StatefulSet and pod. Returns `None` if the node is not a validator.
///
/// The caller fills in the fields that need the cached node or other validators, such as the parsed `quorum_set`.
pub(crate) fn to_validator(
    node: &StellarNode,
    spec_hash: &str,
    stateful_set: Option<&StatefulSet>,
    pod: Option<&KubePod>,
) -> Option<Validator> {
    if node.spec.node_type != NodeType::Validator {
        return None;
    }

    let namespace = node.namespace()?;
    let id = NodeId::new(namespace.clone(), node.name_any());
    let config = node.spec.validator_config.as_ref();
    let spec_port = config.map_or_else(crate::crd::default_peer_port, ValidatorConfig::peer_port);
    let peer_list = config.map_or(
        labels::DEFAULT_PEERS_CONFIG_MAP,
        ValidatorConfig::known_peers_config_map,
    );

    let workload = stateful_set.map(|set| Workload {
        convertible: resources::is_convertible(set, node),
        spec_hash: template::stored_identity(set),
        ..convert_workload(set, &id)
    });

    let list = ListId {
        namespace,
        name: peer_list.to_owned(),
    };
    let generated_quorum = MadeQuorum::of(node);
    // Whether the StellarNode controller has applied the spec, is still applying it, or needs the user to act.
    let reconcile_progress = Verdict::of(node);

    Some(Validator {
        uid: node.uid()?,
        created: node.creation_timestamp().map_or(Timestamp::UNIX_EPOCH, |time| time.0),
        peer_group: config.and_then(|config| config.peer_group.clone()),
        spec_port,
        suspended: node.spec.suspended,
        deleting: node.metadata.deletion_timestamp.is_some(),
        paused: pauses_restarts(node.annotations().get(labels::PAUSE_RESTARTS)),
        approved: node.annotations().get(labels::APPROVE_RESTART).cloned(),
        changed: last_modified(node),
        spec_hash: desired_template_id(node, spec_hash, stateful_set),
        public_key: public_key(node, pod).map(str::to_owned),
        made_quorum: generated_quorum,
        mirror: membership_from_status(node, &id),
        verdict: reconcile_progress,
        workload,
        has_deleted_owner: pod.is_some_and(|pod| has_deleted_owner(pod, stateful_set, node)),
        pod: pod.map(|pod| Pod {
            // A follower counts too, because it also runs without the node's current quorum set.
            has_older_quorum_set: has_older_quorum_set(node, pod) || is_follower(pod),
            ..convert_pod(pod, spec_port)
        }),
        ..Validator::new(id, Network::parse(&node.spec.network), list)
    })
}

/// Returns `true` if the pod's StatefulSet was deleted, or belongs to an earlier StellarNode of the same name.
///
/// The garbage collector can lag far behind such a deletion, for example while it does not know the kind StellarNode.
fn has_deleted_owner(pod: &KubePod, stateful_set: Option<&StatefulSet>, node: &StellarNode) -> bool {
    let Some(set) = stateful_set else {
        // A pod that was orphaned on purpose has no controller, and stays.
        let mut owners = pod.owner_references().iter();
        return owners.any(|owner| owner.controller == Some(true));
    };

    let mut owners = set.owner_references().iter();
    let is_of_earlier_node = owners.any(|owner| {
        owner.kind == labels::KIND && owner.name == node.name_any() && Some(&owner.uid) != node.metadata.uid.as_ref()
    });
    is_of_earlier_node || set.metadata.deletion_timestamp.is_some()
}

/// Returns `true` if the pod was built with a different quorum set than the node has now.
///
/// A generated set is compared by its fingerprint. A written set is compared by a hash in a pod annotation, which
/// changes with any edit of `coreConfig`. A pod without that annotation counts as current.
fn has_older_quorum_set(node: &StellarNode, pod: &KubePod) -> bool {
    if let Some(is_current) = resources::generated_set::is_current(pod.spec.as_ref(), node) {
        return !is_current;
    }

    let pod_hash = pod.annotations().get(labels::QUORUM_SET);
    pod_hash.is_some_and(|hash| *hash != resources::quorum_hash(&node.spec))
}

/// Returns `true` if the pod was started as a follower, which trusts a single validator instead of its quorum set.
fn is_follower(pod: &KubePod) -> bool {
    init_container_statuses(pod)
        .filter_map(start_confirmation)
        .any(|(started, _)| started.follows.is_some())
}

/// Returns the validator's public key from the first source that has it: a running pod, a pod that is waiting to start,
/// the user's annotation (only while the validator awaits its first generated quorum set), or the status.
fn public_key<'a>(node: &'a StellarNode, pod: Option<&'a KubePod>) -> Option<&'a str> {
    pod.and_then(|pod| reported_key(pod).or_else(|| announced_key(pod)))
        .or_else(|| declared_key(node))
        .or_else(|| node.status.as_ref()?.peers.as_ref()?.public_key.as_deref())
}

/// Returns when anything other than the node's status was last modified, according to its `managedFields`.
pub(crate) fn last_modified(node: &StellarNode) -> Option<Timestamp> {
    let managers = node.metadata.managed_fields.iter().flatten();
    managers
        .filter(|entry| entry.subresource.as_deref().unwrap_or_default().is_empty())
        .filter_map(|entry| entry.time.as_ref().map(|time| time.0))
        .max()
}

/// Returns the ID of the pod template that the validator should have: `spec_hash` plus any restart request and edit.
///
/// Returns `None` for a new spec that is invalid, so that the validator takes no restart slot and its pod keeps
/// running. A spec from which the StatefulSet was already built is not checked again.
fn desired_template_id(node: &StellarNode, spec_hash: &str, stored: Option<&StatefulSet>) -> Option<String> {
    let is_applied = stored.is_some_and(|stored| stored::built_from(stored) == Some(spec_hash));
    if !is_applied && resources::check_node(node).is_err() {
        return None;
    }

    Some(template::desired_identity(node, spec_hash, stored))
}

/// Reads the copy (*mirror*) of a validator's membership record from its status. The original is on the StatefulSet.
fn membership_from_status(node: &StellarNode, id: &NodeId) -> Option<MemberRecord> {
    let status = node.status.as_ref()?;
    let joined = status
        .conditions
        .iter()
        .find(|condition| condition.r#type == ConditionType::Joined.as_str() && condition.status == "True")?;
    mirrored(id, status.peers.as_ref()?, joined.last_transition_time.as_ref()?.0)
}

/// Rebuilds the membership record that `status.peers` mirrors, for a validator that joined its group at `joined`.
///
/// Returns `None` if the address is missing, or is not one that the operator could have written.
pub fn mirrored(id: &NodeId, peers: &PeersStatus, joined: Timestamp) -> Option<MemberRecord> {
    // `lost` holds the last address of a member whose pod is gone.
    let address = match &peers.lost {
        Some(lost) => &lost.address,
        None => peers.address.as_ref()?,
    };

    Some(MemberRecord {
        joined,
        port: port_of_address(id, address)?,
        address: address.clone(),
        since: joined,
        lost: peers.lost.as_ref().map(|lost| lost.since.0),
        // The status has no such field. `false` is safe, because restarts wait for any member that may have voted.
        never_voted: false,
    })
}

/// An upper bound on the size of the JSON annotations that the operator writes to a tenant's objects.
const MAX_RECORD_BYTES: usize = 1024;

/// Parses a JSON annotation. Returns `None` if it is missing, malformed or too long to be the operator's.
pub(super) fn json_annotation<T: DeserializeOwned>(annotations: &BTreeMap<String, String>, name: &str) -> Option<T> {
    let text = annotations.get(name).filter(|text| text.len() <= MAX_RECORD_BYTES)?;
    serde_json::from_str(text).ok()
}

/// Reads a validator's membership record from an annotation on its StatefulSet.
///
/// Anyone who can edit the StatefulSet can forge the record, and its address ends up in the peer lists of other
/// namespaces. The record is therefore ignored unless the operator could have written that address.
pub(super) fn member_record(annotations: &BTreeMap<String, String>, name: &str, id: &NodeId) -> Option<MemberRecord> {
    let record: MemberRecord = json_annotation(annotations, name)?;
    let has_valid_address = port_of_address(id, &record.address) == Some(record.port);
    has_valid_address.then_some(record)
}

/// Converts a StatefulSet. The caller fills in the fields that depend on other objects: `convertible` (whether the
/// immutable fields allow an update to the desired spec) and `refused` (why the API server refused to create the pod).
pub(super) fn convert_workload(object: &StatefulSet, id: &NodeId) -> Workload {
    let annotations = object.annotations();
    let spec = object.spec.as_ref();
    let status = object.status.as_ref();
    let pod_spec = spec.and_then(|spec| spec.template.spec.as_ref());

    let stored_template_id = template::of_stored(object);
    let reports_loaded_peers = pod_spec.is_some_and(has_render_container);
    // For a pod that cannot report which peers it loaded, the operator records an assumption.
    let assumed_loaded_peers = json_annotation(annotations, labels::LOADED_PEERS);
    // The last slot that the validator gave back without restarting is identified by the time of its grant.
    let unused_slot_granted_at = annotations
        .get(labels::SLOT_GIVEN_BACK)
        .and_then(|time| time.parse().ok());

    Workload {
        name: object.name_any(),
        resource_version: object.resource_version().unwrap_or_default(),
        ours: is_ours(object.labels()),
        replicas: spec.and_then(|spec| spec.replicas).unwrap_or(1),
        observed: status.and_then(|status| status.observed_generation) == object.metadata.generation,
        update_revision: status.and_then(|status| status.update_revision.clone()),
        waits_for_person: leaves_updates_to_a_person(object),
        convertible: false,
        reports: reports_loaded_peers,
        history: pod_spec.and_then(history_sidecar_port),
        spec_hash: stored_template_id,
        drift: Drift::of(&object.metadata),
        member: member_record(annotations, labels::MEMBER, id),
        last_restart: json_annotation(annotations, labels::LAST_RESTART),
        given_back: unused_slot_granted_at,
        assumed: assumed_loaded_peers,
        refused: None,
    }
}

/// Returns `true` if Kubernetes will not update the StatefulSet's pod by itself, because of a partition or `OnDelete`.
pub fn leaves_updates_to_a_person(stored: &impl StoredStatefulSet) -> bool {
    let strategy = stored.update_strategy();
    let partition = strategy.and_then(|strategy| strategy.rolling_update.as_ref()?.partition);
    partition.unwrap_or(0) > 0 || strategy.is_some_and(|strategy| strategy.type_.as_deref() == Some("OnDelete"))
}

/// Returns `true` if the pod has the operator's `render-config` container, which reports the peers that it loaded.
fn has_render_container(pod: &PodSpec) -> bool {
    find_init_container(pod, labels::RENDER_CONTAINER).is_some()
}

fn history_sidecar_port(pod: &PodSpec) -> Option<u16> {
    let sidecar = find_init_container(pod, labels::HISTORY_CONTAINER)?;
    history_port(sidecar.ports.as_deref())
}

fn find_init_container<'a>(pod: &'a PodSpec, name: &str) -> Option<&'a Container> {
    pod.init_containers
        .iter()
        .flatten()
        .find(|container| container.name == name)
}

/// Returns the port on which a `history` sidecar with these ports serves its archive.
pub fn history_port(ports: Option<&[ContainerPort]>) -> Option<u16> {
    let port = tcp_ports(ports).find(|port| port.name.as_deref() == Some(labels::HISTORY_CONTAINER))?;
    u16::try_from(port.container_port).ok()
}

fn tcp_ports(ports: Option<&[ContainerPort]>) -> impl Iterator<Item = &ContainerPort> {
    let ports = ports.unwrap_or_default().iter();
    ports.filter(|port| port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP"))
}

/// Converts the ConfigMap of a peer list.
pub fn published_list(object: &ConfigMap) -> PublishedList {
    let data = object.data.clone().unwrap_or_default();
    PublishedList {
        uid: object.uid().unwrap_or_default(),
        resource_version: object.resource_version().unwrap_or_default(),
        ours: is_ours(object.labels()),
        network: object.labels().get(labels::NETWORK).cloned(),
        settings: object.annotations().get(labels::SETTINGS).cloned(),
        list: data.get(labels::PEERS_JSON).and_then(|json| PeerList::parse(json).ok()),
        data,
    }
}

/// Converts the PodDisruptionBudget of a group that should have `pods` pods.
///
/// `max_unavailable` is `None` if the spec differs from what the operator builds.
pub(crate) fn published_budget(object: &PodDisruptionBudget, pods: u32) -> PublishedBudget {
    PublishedBudget {
        uid: object.uid().unwrap_or_default(),
        resource_version: object.resource_version().unwrap_or_default(),
        max_unavailable: allowed_evictions(object, pods, resources::disruption_budget_for_pods),
    }
}

/// Returns how many evictions a budget allows, or `None` unless it is *strict*: it also protects pods that are not
/// Ready.
pub(super) fn strict_budget_evictions(object: &PodDisruptionBudget, pods: u32) -> Option<u32> {
    allowed_evictions(object, pods, resources::strict_disruption_budget)
}

/// Returns how many evictions a budget allows, or `None` if the budget differs from what `build` produces.
///
/// `build` takes the budget's name, the number of evictions and the number of pods.
fn allowed_evictions(
    object: &PodDisruptionBudget,
    pods: u32,
    build: fn(&str, u32, u32) -> serde_json::Value,
) -> Option<u32> {
    let spec = object.spec.as_ref()?;
    let evictions = match (&spec.max_unavailable, &spec.min_available) {
        (Some(IntOrString::Int(max)), _) => u32::try_from(*max).ok()?,
        (_, Some(IntOrString::Int(min))) => pods.checked_sub(u32::try_from(*min).ok()?)?,
        _ => return None,
    };

    let expected = build(&object.name_any(), evictions, pods);
    // `holds` checks that the stored spec contains every expected field. It ignores extra fields, such as defaults.
    let has_expected_fields = resources::holds(&serde_json::json!(spec), &expected["spec"]);
    has_expected_fields.then_some(evictions)
}

/// Parses a JSON annotation that only the operator can write, falling back to the default.
///
/// There is no size limit, because these annotations grow with the number of namespaces.
fn trusted_annotation<T: DeserializeOwned + Default>(annotations: &BTreeMap<String, String>, name: &str) -> T {
    let text = annotations.get(name);
    text.and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default()
}

/// Returns the rollout record in a network's Lease, or `None` if the record is missing or damaged.
pub(super) fn rollout_record(object: &Lease) -> Option<RolloutRecord> {
    serde_json::from_str(object.annotations().get(labels::ROLLOUT)?).ok()
}

/// Converts the Lease that records a network's restart slots. A damaged Lease blocks all slots until a user deletes it.
pub fn slot_lease(object: &Lease) -> SlotLease {
    let annotations = object.annotations();
    let slots = match annotations.get(labels::SLOTS) {
        None => Some(Vec::new()),
        Some(json) => serde_json::from_str(json).ok(),
    };
    let is_record_damaged = annotations.contains_key(labels::ROLLOUT) && rollout_record(object).is_none();
    let last_slot_time_by_namespace = trusted_annotation(annotations, labels::SLOTS_SERVED);

    SlotLease {
        resource_version: object.resource_version(),
        readable: slots.is_some() && !is_record_damaged && is_ours(object.labels()),
        created: object.creation_timestamp().map(|time| time.0),
        slots: slots.unwrap_or_default(),
        served: last_slot_time_by_namespace,
        joined: trusted_annotation(annotations, labels::JOINED_LISTS),
    }
}

#[cfg(test)]
#[path = "convert_tests.rs"]
mod tests;
