//! Describes user-managed nodes: the pods of a user's StatefulSet with the `stellar.org/join` label.
//!
//! Such a node has no StellarNode, but peer lists and rollouts treat it like any other validator. Its [`Record`] is
//! pieced together from annotations on the StatefulSet and the pod:
//!
//! - The [`AdmissionRecord`] (`stellar.org/added`) describes what the webhook injected into the pod template, such as
//!   the sidecar.
//! - The [`RecordedStatus`] (`stellar.org/standing`) holds the network, public key and state that the sidecar last
//!   reported.
//! - The *hold record* saves the user's update strategy while the StatefulSet is protected. The webhook then sets the
//!   strategy to `OnDelete`, so that the operator decides when each pod is replaced.
//!
//! Some annotations exist once for each pod. `record_name` gives their names, by appending the pod's ordinal.
//!
//! A StatefulSet normally counts as one node. With `stellar.org/distinct-seeds`, each of its pods is a separate node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt as _};

use super::assemble::{Objects, add_event_details, list_id, select_pod};
use super::blocked::LastEvents;
use super::conversions::ConversionCache;
use super::convert::{
    container_status, convert_pod, convert_workload, json_annotation, leaves_updates_to_a_person, member_record,
    running_since,
};
use super::namespaces::pauses_restarts;
use super::observed::Observed;
use crate::controller::exclusivity::shared_keys::{MAX_NAMED_PODS, SharedKey};
use crate::controller::model::roster::{Details, Record};
use crate::controller::model::snapshot::{self, ListId, Validator, Workload};
use crate::controller::model::template;
use crate::controller::model::upgrade_votes::NodeVersion;
use crate::controller::model::user_managed::{
    Availability, DELETE_POD_SPEC_HASH, LedgerRetention, Protection, RecordedStatus, UserManagedNode,
    UserManagedStatefulSet,
};
use crate::controller::model::verdict::Verdict;
use crate::controller::resources::user_managed_disruption_budget;
use crate::crd::{Network, default_peer_port};
use crate::kubernetes::core_container;
use crate::kubernetes::join::{
    AdmissionRecord, MAX_PODS, ordinal_of_record, partition, record_name, restart_digest, split_pod_name,
};
use crate::kubernetes::ledger_volume::MountedPvcs;
use crate::kubernetes::names::is_subdomain;
use crate::kubernetes::watched::{Pod, PodSpec, StatefulSet, extra_fields};
use crate::labels;
use crate::ledger::identity_report::Identity;
use crate::peers::NodeId;

/// Stands in for the hash of a StellarNode's spec, which a user-managed node does not have.
///
/// The ID of a pod template combines that hash with the latest restart request. With a constant hash, only a new
/// request changes the ID. Restart slots store these IDs, so this value must not change.
const PLACEHOLDER_SPEC_HASH: &str = "guest";

/// The user-managed StatefulSets, each with the name of the peer list that it has joined.
type JoinedSets<'a> = BTreeMap<NodeId, (&'a StatefulSet, &'a String)>;

/// The nodes of one StatefulSet, each with its pod if that exists.
type PodsByOrdinal = BTreeMap<u32, Option<Arc<Pod>>>;

/// Returns a record for each user-managed node and for each pod that has outlived its StatefulSet, sorted by ID.
///
/// `cache` must already contain the StellarNodes, which take precedence when names clash.
pub(super) fn records(objects: &Objects, events: &LastEvents<'_>, cache: &ConversionCache) -> Vec<Record> {
    let sets = joined_sets(&objects.stateful_sets);
    let mut pods_by_set = group_joined_pods(&objects.pods);
    let mut records = Vec::new();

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

            let mut record = new_record(to_validator(id, peer_list, set, pod, &node), node);
            record.details.restart_anyway = set.annotations().get(labels::RESTART_ANYWAY).cloned();
            record.details.veto = super::details::veto(pod);
            add_event_details(&mut record.validator, Some(set), pod, events);
            records.push(record);
        }
    }

    // The remaining pods have no user-managed StatefulSet.
    for (set_id, pods) in &pods_by_set {
        for pod in pods {
            let id = if pods.len() > 1 {
                id_for_pod(set_id, pod.name_any(), &sets, cache)
            } else {
                set_id.clone()
            };
            records.extend(orphan_record(id, pod));
        }
    }

    records.sort_by(|a, b| a.validator.id.cmp(&b.validator.id));
    records
}

fn joined_sets(sets: &[Arc<StatefulSet>]) -> JoinedSets<'_> {
    let mut joined = JoinedSets::new();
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
fn group_joined_pods(pods: &[Arc<Pod>]) -> BTreeMap<NodeId, Vec<Arc<Pod>>> {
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
fn id_for_pod(set_id: &NodeId, pod_name: String, sets: &JoinedSets<'_>, cache: &ConversionCache) -> NodeId {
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

    // Several StatefulSets can name a StellarNode in their instance label. Only its actual workload is claimed.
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

/// Returns the ordinals that have a pod or should have one. Ordinal 0 is included even with no replicas.
fn pods_by_ordinal(set: &StatefulSet, pods: &[Arc<Pod>], has_distinct_seeds: bool) -> PodsByOrdinal {
    let set_name = set.name_any();
    if !has_distinct_seeds {
        return PodsByOrdinal::from([(0, select_pod(pods, Some(set), &set_name))]);
    }

    let desired_ordinals = 0..desired_replicas(set).clamp(1, MAX_PODS);
    let mut ordinals: PodsByOrdinal = desired_ordinals.map(|ordinal| (ordinal, None)).collect();
    for pod in pods {
        let belongs_to_set = select_pod(std::slice::from_ref(pod), Some(set), &set_name).is_some();
        if belongs_to_set && let Some((_, ordinal)) = split_pod_name(&pod.name_any()) {
            ordinals.insert(ordinal, Some(Arc::clone(pod)));
        }
    }
    ordinals
}

fn new_record(validator: Validator, node: UserManagedNode) -> Record {
    let details = Details {
        user_managed: Some(Box::new(node)),
        ..Details::default()
    };
    Record::new(validator, details)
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

/// Collects the state that all nodes of a StatefulSet share.
fn stateful_set_state(
    set: &StatefulSet,
    peer_list: &str,
    ordinals: &PodsByOrdinal,
    claimed_by: Option<String>,
) -> UserManagedStatefulSet {
    // The admission record counts only if it is well formed and was written for this peer list.
    let injected = set
        .admission_record()
        .filter(|record| record.list == peer_list && is_subdomain(peer_list) && record.peer_port != 0);

    let requests_protection = set.join_label().is_some() && is_true(user_setting(set, labels::PROTECT));
    // The hold record counts only while the update strategy really stops Kubernetes from replacing the pods.
    let hold = if leaves_updates_to_a_person(set) {
        set.hold_record()
    } else {
        None
    };

    // *Admitted* means that the StatefulSet has all of the webhook's changes. An update that was stored while the
    // webhook was down lacks them.
    let has_required_hold = hold.is_some() || !requests_protection;
    let is_admitted = injected.is_some() && template_matches_join_label(set) && has_required_hold;

    // Without the admission record, `ordinals` may be incomplete, so no per-pod annotation counts as stale (rule R5).
    let stale_records = if injected.is_some() {
        stale_records(set, ordinals)
    } else {
        Vec::new()
    };

    let status = set.status.clone().unwrap_or_default();
    let existing_pods = status.replicas.unwrap_or_default();
    let observed_pods = ordinals.values().flatten().count();

    UserManagedStatefulSet {
        uid: set.uid().unwrap_or_default(),
        replicas: desired_replicas(set),
        is_admitted,
        claimed_by,
        partition: hold.as_ref().map_or(0, |hold| partition(&hold.strategy)),
        only_label_changed: hold.as_ref().is_some_and(|hold| hold.is_only_labelled),
        min_ready: extra_fields::min_ready(set),
        protection: match hold {
            Some(_) if requests_protection => Some(Protection::Active),
            Some(hold) => Some(Protection::Ending(hold.strategy)),
            None => None,
        },
        requested_restart: pending_restart_request(set),
        has_unseen_pods: usize::try_from(existing_pods).is_ok_and(|existing| existing > observed_pods),
        is_up_to_date: status.observed_generation == set.metadata.generation
            && status.updated_replicas.unwrap_or_default() == existing_pods,
        stale_records,
        injected,
    }
}

/// Returns `true` if the join label and the template's admission record are both present or both absent, which is how
/// the webhook leaves them.
fn template_matches_join_label(set: &StatefulSet) -> bool {
    set.join_label().is_some() == set.template_annotation(labels::ADDED).is_some()
}

/// Returns the digest of the user's `stellar.org/restart` annotation, unless the operator has already acted on it.
fn pending_restart_request(set: &StatefulSet) -> Option<String> {
    let digest = restart_digest(set.annotations().get(labels::RESTART)?);

    // The operator acts either by copying the digest to the template, or by marking the pods for deletion.
    let is_handled = set.template_annotation(labels::RESTART) == Some(&digest)
        || set.annotations().get(labels::RESTART_SEEN) == Some(&digest);
    if is_handled { None } else { Some(digest) }
}

/// Returns the names of the annotations that describe ordinals which the StatefulSet no longer has.
fn stale_records(set: &StatefulSet, ordinals: &PodsByOrdinal) -> Vec<String> {
    set.annotations()
        .keys()
        .filter(|name| ordinal_of_record(name).is_some_and(|ordinal| !ordinals.contains_key(&ordinal)))
        .cloned()
        .collect()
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

    let ledger_retention = match &set_state.injected {
        Some(template_admission) => ledger_retention(set, template_admission, pod, pod_admission.as_ref()),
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
        is_sidecar_running,
        lacks_sidecar: pod_lacks_sidecar && set_state.protection.is_some(),
        ready_since: pod.and_then(|pod| convert_pod(pod, default_peer_port()).voting_since),
        ledger_retention,
        accepts_data_loss: is_true(accept_data_loss),
        peer_list_version: pod_annotation(pod, labels::LIST_VERSION).cloned(),
        budget_label: pod.and_then(|pod| pod.labels().get(labels::PEERS).cloned()),
        operator_labels: pod.map(operator_labels).unwrap_or_default(),
        stateful_set: set_state,
    }
}

/// Determines whether a replacement pod would find the current pod's ledger.
///
/// The pod's own volumes are compared with the template's, because the pod can be older than the template, and even
/// older than the StatefulSet.
fn ledger_retention(
    set: &StatefulSet,
    template_admission: &AdmissionRecord,
    pod: Option<&Pod>,
    pod_admission: Option<&AdmissionRecord>,
) -> LedgerRetention {
    // Users can name the volume that holds the ledger. A rollback or the removal of the join label can delete that
    // annotation, so the copies on the pod and in the hold record count too.
    let ledger_volume = user_setting(set, labels::LEDGER_VOLUME)
        .or_else(|| pod_annotation(pod, labels::LEDGER_VOLUME))
        .cloned()
        .or_else(|| set.hold_record()?.ledger_volume);
    let ledger_volume = ledger_volume.as_deref();

    let template = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let next_pvcs = core_pvcs(set, template, template_admission);
    if !next_pvcs.persists_ledger(ledger_volume) {
        return LedgerRetention::Lost;
    }

    let Some(pod) = pod else { return LedgerRetention::Kept };
    let current_pvcs = core_pvcs(pod, pod.spec.as_ref(), pod_admission.unwrap_or(template_admission));
    if !current_pvcs.persists_ledger(ledger_volume) {
        return LedgerRetention::Lost;
    }

    let pod_name = pod.name_any();
    if current_pvcs.ledger_locations(ledger_volume, &pod_name) == next_pvcs.ledger_locations(ledger_volume, &pod_name) {
        LedgerRetention::Kept
    } else {
        LedgerRetention::LeftBehind
    }
}

/// Returns the PVCs that stellar-core's container mounts in a pod or pod template.
fn core_pvcs(object: &impl Resource, spec: Option<&PodSpec>, admission: &AdmissionRecord) -> MountedPvcs {
    let containers = spec.map(|spec| spec.containers.iter()).unwrap_or_default();

    // The recorded name may not match, because the update that adds or removes the join label can rename the container.
    containers
        .clone()
        .find(|container| container.name == admission.container)
        .or_else(|| core_container::find(&containers, || admission.peer_port))
        .and_then(|core| extra_fields::mounted_pvcs(object, &core.name))
        .unwrap_or_default()
}

/// Returns the labels that the operator has added to the pod, according to the annotation in which it lists them.
fn operator_labels(pod: &Pod) -> Vec<&'static str> {
    let listed = pod.annotations().get(labels::LABELLED).map_or("", String::as_str);
    [labels::JOINED, labels::PEERS]
        .into_iter()
        .filter(|label| listed.contains(label))
        .collect()
}

/// Presents a user-managed node as a [`Validator`], the type that peer lists and rollouts work with.
fn to_validator(
    id: NodeId,
    peer_list: &str,
    set: &StatefulSet,
    pod: Option<&Pod>,
    node: &UserManagedNode,
) -> Validator {
    let set_state = &node.stateful_set;
    let workload = to_workload(&id, set, pod, node);

    Validator {
        network: Network::parse(node.identity().map_or("", |identity| &identity.network)),
        // Append the ordinal, so that each node of a StatefulSet has its own UID.
        uid: record_name(&set_state.uid, node.ordinal),
        spec_port: set_state
            .injected
            .as_ref()
            .map_or_else(default_peer_port, |admission| admission.peer_port),
        suspended: workload.replicas == 0,
        deleting: set.metadata.deletion_timestamp.is_some(),
        paused: pauses_restarts(user_setting(set, labels::PAUSE_RESTARTS)),
        approved: set.annotations().get(labels::APPROVE_RESTART).cloned(),
        spec_hash: Some(desired_template_id(set, node)),
        public_key: node.identity().map(|identity| identity.public_key.clone()),
        workload: Some(workload),
        pod: pod.map(|pod| to_snapshot_pod(pod, node)),
        ..blank_validator(id, peer_list, &set.metadata)
    }
}

/// Presents the user's StatefulSet as the workload of one of its nodes.
fn to_workload(id: &NodeId, set: &StatefulSet, pod: Option<&Pod>, node: &UserManagedNode) -> Workload {
    let set_state = &node.stateful_set;
    let applied_restart = set.template_annotation(labels::RESTART).map(String::as_str);

    let set_workload = convert_workload(set, id);
    let slot_returned_at = pod_annotation(pod, labels::SLOT_GIVEN_BACK).and_then(|time| time.parse().ok());
    Workload {
        // The operator may write to the StatefulSet once the webhook has admitted it.
        ours: set_state.injected.is_some(),
        // Each node appears to have its own StatefulSet, which is scaled to zero if the node's ordinal is scaled away.
        replicas: i32::from(node.ordinal < set_state.replicas),
        member: member_record(set.annotations(), &record_name(labels::MEMBER, node.ordinal), id),
        given_back: set_workload.given_back.max(slot_returned_at),
        spec_hash: Some(template::identity(PLACEHOLDER_SPEC_HASH, applied_restart)),
        // The next four fields apply only to StatefulSets that the operator builds. `convert_workload` may have set
        // them by mistake, if a user's container is called `render-config` or `history`, or if a former StellarNode has
        // left annotations behind.
        reports: false,
        history: None,
        drift: None,
        assumed: None,
        ..set_workload
    }
}

/// Returns the target that a restart slot stores: the ID of the template to write, or the marker for deleting the pod.
fn desired_template_id(set: &StatefulSet, node: &UserManagedNode) -> String {
    if node.restarts_by_pod_deletion() {
        return DELETE_POD_SPEC_HASH.to_owned();
    }

    let requested_restart = node.stateful_set.requested_restart.as_deref();
    let applied_restart = set.template_annotation(labels::RESTART).map(String::as_str);
    template::identity(PLACEHOLDER_SPEC_HASH, requested_restart.or(applied_restart))
}

/// Returns a validator that has only a name and a peer list.
///
/// It is marked as being deleted, so that a pod whose StatefulSet is gone cannot be a member of the peer list.
fn blank_validator(id: NodeId, peer_list: &str, metadata: &ObjectMeta) -> Validator {
    Validator {
        uid: metadata.uid.clone().unwrap_or_default(),
        created: metadata
            .creation_timestamp
            .as_ref()
            .map(|time| time.0)
            .unwrap_or_default(),
        network: Network::parse(""),
        list: ListId {
            namespace: id.namespace.clone(),
            name: peer_list.to_owned(),
        },
        id,
        peer_group: None,
        spec_port: default_peer_port(),
        suspended: false,
        deleting: true,
        paused: false,
        approved: None,
        changed: None,
        spec_hash: None,
        seed_held_by: None,
        public_key: None,
        quorum_set: None,
        made_quorum: None,
        mirror: None,
        verdict: Verdict::default(),
        workload: None,
        pod: None,
    }
}

/// Returns the record of a pod whose StatefulSet has been deleted or has left its peer list.
///
/// The pod is still tracked because its stellar-core can pass ledgers on to other nodes.
fn orphan_record(id: NodeId, pod: &Pod) -> Option<Record> {
    let peer_list = pod.labels().get(labels::JOINED)?;

    let node = UserManagedNode {
        is_active: true,
        operator_labels: operator_labels(pod),
        ..UserManagedNode::default()
    };
    let validator = Validator {
        pod: Some(to_snapshot_pod(pod, &node)),
        ..blank_validator(id, peer_list, &pod.metadata)
    };
    Some(new_record(validator, node))
}

fn container_started_at(pod: &Pod, container: &str) -> Option<Timestamp> {
    container_status(pod, container).and_then(running_since)
}

/// Converts a user-managed pod, taking its voting state from what the sidecar has reported.
///
/// The pod's Ready condition is used only if there is no sidecar, because the user's probe may prove little. The probe
/// in SDF's chart passes at ledger 1, without any peers.
fn to_snapshot_pod(object: &Pod, node: &UserManagedNode) -> snapshot::Pod {
    let admission = json_annotation::<AdmissionRecord>(object.annotations(), labels::ADDED)
        .or_else(|| node.stateful_set.injected.clone())
        .unwrap_or_default();
    let base = convert_pod(object, admission.peer_port);

    // A pod without the sidecar predates the admission record, so its stellar-core container may have another name.
    let mut started = container_started_at(object, &admission.container);
    if started.is_none() && node.lacks_sidecar {
        started = base.started;
    }

    let mut pod = snapshot::Pod {
        port: Some(admission.peer_port).filter(|port| *port != 0),
        started,
        // If the sidecar's image cannot be pulled, the pod stays Pending even though stellar-core is running.
        running: base.running || started.is_some(),
        dials_peers: true,
        list: None,
        rendered: None,
        report: None,
        ..base
    };

    let recorded_status = node.recorded_status_for(Some(&pod));
    let availability = node.availability(Some(&pod));
    // A node is *up* while it votes or, as a watcher, follows the ledger. `ready` only requires an open peer port.
    pod.ready = availability.is_up() || recorded_status.is_some_and(|status| status.state.is_serving());
    if availability.is_up() && !node.is_watcher() {
        pod.voting_since = availability.up_since();
        pod.silent_since = None;
    } else {
        pod.voting_since = None;
        pod.silent_since = recorded_status.map(|status| status.since);
    }

    pod
}

/// Returns the versions of the user-managed nodes on private networks, which limit the protocol that can be adopted.
pub(super) fn node_versions(observed: &Observed) -> Vec<NodeVersion> {
    let mut versions = Vec::new();
    for (validator, _, node) in observed.user_managed_nodes() {
        if node.stateful_set.claimed_by.is_none()
            && let Some(protocol) = node.identity().and_then(|identity| identity.protocol)
            && validator.network.is_private()
        {
            // A Ready pod is not enough. The user's probes may pass while stellar-core is out of sync (`Down`), and
            // `protocol` may still be the previous pod's (`NotPolled`).
            let availability = node.availability(validator.pod.as_ref());
            let is_ready =
                node.ready_since.is_some() && !matches!(availability, Availability::Down | Availability::NotPolled);
            versions.push(NodeVersion {
                // Only the supported protocol is known, which corresponds to the major version.
                version: format!("{protocol}.0.0"),
                node: validator.id.clone(),
                network: validator.network.clone(),
                has_outdated_pod: validator.is_outdated(),
                lacks_ready_pods: node.is_active && !is_ready,
            });
        }
    }
    versions
}

/// Finds the user-managed nodes whose public key is in use by another pod on the same network.
///
/// The result has an entry for each node that is involved, including StellarNodes.
pub(super) fn shared_keys(observed: &Observed) -> BTreeMap<NodeId, SharedKey> {
    // Until a pod is ready, the recorded key may still be that of the pod that it replaced.
    let user_managed: Vec<&Validator> = observed
        .user_managed_nodes()
        .map(|(validator, ..)| validator)
        .filter(|validator| validator.pod.as_ref().is_some_and(|pod| pod.ready))
        .collect();
    let keys: BTreeSet<&String> = user_managed
        .iter()
        .filter_map(|validator| validator.public_key.as_ref())
        .collect();
    if keys.is_empty() {
        return BTreeMap::new();
    }

    let validators = observed.snapshot.validators.iter().map(|validator| &**validator);
    let stellar_nodes = validators.filter(|validator| !observed.roster.is_user_managed(validator));

    // For each network and key, map the name of every pod that uses the key to that pod's node.
    let mut pods_by_key: BTreeMap<_, BTreeMap<String, &NodeId>> = BTreeMap::new();
    for validator in stellar_nodes.chain(user_managed) {
        if let Some(key) = &validator.public_key
            && let Some(pod) = &validator.pod
            && pod.running
            && keys.contains(key)
        {
            let pods = pods_by_key.entry((&validator.network, key)).or_default();
            pods.insert(format!("{}/{}", validator.id.namespace, pod.name), &validator.id);
        }
    }
    pods_by_key.retain(|_, pods| pods.len() > 1);

    let mut conflicts = BTreeMap::new();
    for ((_network, key), pods) in pods_by_key {
        for (pod_name, &id) in &pods {
            let other_pods = pods.keys().filter(|other| *other != pod_name);
            let conflict = SharedKey {
                key: key.clone(),
                pods: other_pods.take(MAX_NAMED_PODS).cloned().collect(),
            };
            conflicts.insert(id.clone(), conflict);
        }
    }
    conflicts
}

/// Returns the `minAvailable` of each PodDisruptionBudget that covers protected user-managed pods.
pub(super) fn budgets(objects: &Objects) -> BTreeMap<ListId, u32> {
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
