//! Guests and their pods → their records. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt as _};

use super::assemble::{Objects, add_event_details, select_pod};
use super::blocked::LastEvents;
use super::convert::{convert_pod, convert_workload, json_annotation, leaves_updates_to_a_person, member_record};
use super::namespaces::pauses_restarts;
use super::observed::Observed;
use crate::controller::exclusivity::shared_keys::{MAX_NAMED_PODS, SharedKey};
use crate::controller::model::roster::{Details, Record};
use crate::controller::model::snapshot::{self, ListId, Validator, Workload};
use crate::controller::model::template;
use crate::controller::model::upgrade_votes::NodeVersion;
use crate::controller::model::user_managed::{
    DELETE_POD_SPEC_HASH, LedgerRetention, Protection, RecordedStatus, UserManagedNode, UserManagedStatefulSet,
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

/// Stands for the hash of a spec. Only a request for a restart changes the identity of a guest's template.
const TEMPLATE: &str = "guest";

/// The record of each guest, and of each pod that outlives one. `claimant` finds the StellarNode that stands for a
/// StatefulSet, and `is_node` tells the names of StellarNodes.
pub(super) fn records(
    objects: &Objects,
    events: &LastEvents<'_>,
    claimant: impl Fn(&StatefulSet) -> Option<String>,
    is_node: impl Fn(&NodeId) -> bool,
) -> Vec<Record> {
    let mut pods: BTreeMap<NodeId, Vec<Arc<Pod>>> = BTreeMap::new();
    for pod in objects
        .pods
        .iter()
        .filter(|pod| pod.labels().contains_key(labels::JOINED) && !pod.has_ended())
    {
        if let Some((namespace, (set, _))) = pod.namespace().zip(pod.name_any().rsplit_once('-')) {
            pods.entry(NodeId::new(namespace, set))
                .or_default()
                .push(Arc::clone(pod));
        }
    }
    let sets = objects.stateful_sets.iter().filter_map(|set| {
        let list = set.joined_peer_list()?;
        Some((NodeId::new(set.namespace()?, set.name_any()), (&**set, list)))
    });
    let sets: BTreeMap<NodeId, (&StatefulSet, &String)> = sets.collect();
    let of_pod = |set: &NodeId, pod: String| {
        let mut id = NodeId::new(&set.namespace, pod);
        if sets.contains_key(&id) || is_node(&id) {
            id.name = format!("{}.{}", id.name, set.name);
        }
        id
    };
    let mut records = Vec::new();
    for (id, (set, list)) in &sets {
        let own = pods.remove(id).unwrap_or_default();
        let has_several = set.has_distinct_seeds();
        let places = places(set, &own, has_several);
        let shared = Arc::new(guest_set(set, list, &places, claimant(set)));
        for (ordinal, pod) in places {
            let id = if has_several {
                of_pod(id, format!("{}-{ordinal}", id.name))
            } else {
                id.clone()
            };
            let mut guest = guest(set, Arc::clone(&shared), ordinal, pod.as_deref());
            guest.is_active |= !own.is_empty();
            let mut record = record(validator(id, list, set, pod.as_deref(), &guest), guest);
            record.details.restart_anyway = set.annotations().get(labels::RESTART_ANYWAY).cloned();
            record.details.veto = super::details::veto(pod.as_deref());
            add_event_details(&mut record.validator, Some(set), pod.as_deref(), events);
            records.push(record);
        }
    }
    for (id, pods) in &pods {
        let name = |pod: &Pod| {
            if pods.len() > 1 {
                of_pod(id, pod.name_any())
            } else {
                id.clone()
            }
        };
        records.extend(pods.iter().filter_map(|pod| left_over(name(pod), pod)));
    }
    records.sort_by(|one, other| one.validator.id.cmp(&other.validator.id));
    records
}

/// The pods of a StatefulSet, by ordinal.
type Places = BTreeMap<u32, Option<Arc<Pod>>>;

fn replicas(set: &StatefulSet) -> u32 {
    set.spec
        .as_ref()
        .and_then(|spec| spec.replicas)
        .map_or(1, i32::unsigned_abs)
}

/// The ordinals that have a pod or are to get one. The first also stands for a StatefulSet without pods.
fn places(set: &StatefulSet, pods: &[Arc<Pod>], has_several: bool) -> Places {
    let name = set.name_any();
    if !has_several {
        return [(0, select_pod(pods, Some(set), &name))].into();
    }
    let own = pods.iter().filter_map(|pod| {
        let pod = select_pod(std::slice::from_ref(pod), Some(set), &name)?;
        Some((split_pod_name(&pod.name_any())?.1, Some(pod)))
    });
    let wanted = 0..replicas(set).clamp(1, MAX_PODS);
    wanted.map(|ordinal| (ordinal, None)).chain(own).collect()
}

fn record(validator: Validator, guest: UserManagedNode) -> Record {
    let details = Details {
        user_managed: Some(Box::new(guest)),
        ..Details::default()
    };
    Record::new(validator, details)
}

/// A user's annotation, on the StatefulSet or on its pod template.
fn setting<'a>(set: &'a StatefulSet, annotation: &str) -> Option<&'a String> {
    set.annotations()
        .get(annotation)
        .or_else(|| set.template_annotation(annotation))
}

fn is_true(value: Option<&String>) -> bool {
    value.is_some_and(|value| value == "true")
}

fn guest_set(set: &StatefulSet, list: &str, places: &Places, claimed_by: Option<String>) -> UserManagedStatefulSet {
    let (annotations, status) = (set.annotations(), set.status.clone().unwrap_or_default());
    let added = set
        .admission_record()
        .filter(|added| added.list == list && is_subdomain(list) && added.peer_port != 0);
    let has_label = set.join_label().is_some();
    let is_asked = has_label && is_true(setting(set, labels::PROTECT));
    let held = set.hold_record().filter(|_| leaves_updates_to_a_person(set));
    let request = annotations.get(labels::RESTART).map(|text| restart_digest(text));
    let served = [
        set.template_annotation(labels::RESTART),
        annotations.get(labels::RESTART_SEEN),
    ];
    let is_stale = |name: &&String| ordinal_of_record(name).is_some_and(|ordinal| !places.contains_key(&ordinal));
    let present = status.replicas.unwrap_or_default();
    UserManagedStatefulSet {
        uid: set.uid().unwrap_or_default(),
        replicas: replicas(set),
        is_admitted: added.is_some()
            && has_label == set.template_annotation(labels::ADDED).is_some()
            && (held.is_some() || !is_asked),
        claimed_by,
        partition: held.as_ref().map_or(0, |held| partition(&held.strategy)),
        only_label_changed: held.as_ref().is_some_and(|held| held.is_only_labelled),
        min_ready: extra_fields::min_ready(set),
        protection: held.map(|held| {
            if is_asked {
                Protection::Active
            } else {
                Protection::Ending(held.strategy)
            }
        }),
        requested_restart: request.filter(|request| !served.contains(&Some(request))),
        has_unseen_pods: usize::try_from(present).is_ok_and(|present| present > places.values().flatten().count()),
        is_up_to_date: status.observed_generation == set.metadata.generation
            && status.updated_replicas.unwrap_or_default() == present,
        // Without admission it is not known which pods it has (rule R5).
        stale_records: annotations
            .keys()
            .filter(|_| added.is_some())
            .filter(is_stale)
            .cloned()
            .collect(),
        injected: added,
    }
}

fn guest(set: &StatefulSet, shared: Arc<UserManagedStatefulSet>, ordinal: u32, pod: Option<&Pod>) -> UserManagedNode {
    let (annotations, name) = (set.annotations(), |record| record_name(record, ordinal));
    let standing: Option<RecordedStatus> = json_annotation(annotations, &name(labels::STANDING));
    let of_pod = |name| pod?.annotations().get(name);
    let running = of_pod(labels::ADDED).and_then(|text| AdmissionRecord::parse(text));
    let is_bare = pod.is_some() && running.is_none();
    // A rollback also takes back the acceptance that came with the withdrawn template.
    let accepted = setting(set, labels::ACCEPT_DATA_LOSS).or_else(|| of_pod(labels::ACCEPT_DATA_LOSS));
    UserManagedNode {
        ordinal,
        recorded_status: standing.filter(|standing| standing.core.as_ref().is_none_or(Identity::is_valid)),
        proven: json_annotation(annotations, &name(labels::PROVEN)),
        pod_to_replace: annotations.get(&name(labels::REPLACE)).cloned(),
        is_active: shared.replicas > 0 || shared.has_unseen_pods,
        is_sidecar_running: !is_bare && pod.is_some_and(|pod| started(pod, labels::HEALTH_CONTAINER).is_some()),
        lacks_sidecar: is_bare && shared.protection.is_some(),
        ready_since: pod.and_then(|pod| convert_pod(pod, default_peer_port()).voting_since),
        ledger_retention: shared.injected.as_ref().map_or(LedgerRetention::Lost, |added| {
            ledger_fate(set, added, pod, running.as_ref())
        }),
        accepts_data_loss: is_true(accepted),
        peer_list_version: of_pod(labels::LIST_VERSION).cloned(),
        budget_label: pod.and_then(|pod| pod.labels().get(labels::PEERS).cloned()),
        operator_labels: pod.map(labelled).unwrap_or_default(),
        stateful_set: shared,
    }
}

/// A pod is judged by its own volumes: it can be older than its template, and even than its StatefulSet. `running` is what
/// admission added to that pod.
fn ledger_fate(
    set: &StatefulSet,
    added: &AdmissionRecord,
    pod: Option<&Pod>,
    running: Option<&AdmissionRecord>,
) -> LedgerRetention {
    // A rollback, or the removal of the label, can take the annotation along.
    let named = setting(set, labels::LEDGER_VOLUME)
        .or_else(|| pod?.annotations().get(labels::LEDGER_VOLUME))
        .cloned()
        .or_else(|| set.hold_record()?.ledger_volume);
    let template = set.spec.as_ref().and_then(|spec| spec.template.spec.as_ref());
    let (named, next) = (named.as_deref(), core_claims(set, template, added));
    if !next.persists_ledger(named) {
        return LedgerRetention::Lost;
    }
    let Some(pod) = pod else { return LedgerRetention::Kept };
    let (name, present) = (
        pod.name_any(),
        core_claims(pod, pod.spec.as_ref(), running.unwrap_or(added)),
    );
    if !present.persists_ledger(named) {
        LedgerRetention::Lost
    } else if present.ledger_locations(named, &name) == next.ledger_locations(named, &name) {
        LedgerRetention::Kept
    } else {
        LedgerRetention::LeftBehind
    }
}

fn core_claims(object: &impl Resource, spec: Option<&PodSpec>, added: &AdmissionRecord) -> MountedPvcs {
    let containers = spec.map(|spec| spec.containers.iter()).unwrap_or_default();
    // The upgrade that adds or removes the label may also rename the container.
    let core = containers.clone().find(|one| one.name == added.container);
    let core = core.or_else(|| core_container::find(&containers, || added.peer_port));
    core.and_then(|core| extra_fields::mounted_pvcs(object, &core.name))
        .unwrap_or_default()
}

fn labelled(pod: &Pod) -> Vec<&'static str> {
    let named = pod.annotations().get(labels::LABELLED).map_or("", String::as_str);
    [labels::JOINED, labels::PEERS]
        .into_iter()
        .filter(|label| named.contains(label))
        .collect()
}

fn validator(id: NodeId, list: &str, set: &StatefulSet, pod: Option<&Pod>, guest: &UserManagedNode) -> Validator {
    let (stored, whole) = (
        set.template_annotation(labels::RESTART).map(String::as_str),
        convert_workload(set, &id),
    );
    let given_back = pod.and_then(|pod| pod.annotations().get(labels::SLOT_GIVEN_BACK)?.parse().ok());
    let workload = Workload {
        ours: guest.stateful_set.injected.is_some(),
        replicas: (guest.ordinal < guest.stateful_set.replicas).into(),
        member: member_record(set.annotations(), &record_name(labels::MEMBER, guest.ordinal), &id),
        given_back: whole.given_back.max(given_back),
        spec_hash: Some(template::identity(TEMPLATE, stored)),
        // Whatever its containers are called, and whatever annotations a StellarNode left on it.
        reports: false,
        history: None,
        drift: None,
        assumed: None,
        ..whole
    };
    Validator {
        network: Network::parse(guest.identity().map_or("", |core| &core.network)),
        uid: record_name(&guest.stateful_set.uid, guest.ordinal),
        spec_port: guest
            .stateful_set
            .injected
            .as_ref()
            .map_or_else(default_peer_port, |added| added.peer_port),
        suspended: workload.replicas == 0,
        deleting: set.metadata.deletion_timestamp.is_some(),
        paused: pauses_restarts(setting(set, labels::PAUSE_RESTARTS)),
        approved: set.annotations().get(labels::APPROVE_RESTART).cloned(),
        spec_hash: Some(match guest.restarts_by_pod_deletion() {
            true => DELETE_POD_SPEC_HASH.to_owned(),
            false => template::identity(TEMPLATE, guest.stateful_set.requested_restart.as_deref().or(stored)),
        }),
        public_key: guest.identity().map(|core| core.public_key.clone()),
        workload: Some(workload),
        pod: pod.map(|pod| convert(pod, guest)),
        ..leaver(id, list, &set.metadata)
    }
}

/// A validator of which only name and list are known, and that is not to run.
fn leaver(id: NodeId, list: &str, metadata: &ObjectMeta) -> Validator {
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
            name: list.to_owned(),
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

/// A pod whose StatefulSet is gone, or no guest any more. Its stellar-core may still hand ledgers to others.
fn left_over(id: NodeId, pod: &Pod) -> Option<Record> {
    let guest = UserManagedNode {
        is_active: true,
        operator_labels: labelled(pod),
        ..UserManagedNode::default()
    };
    let validator = Validator {
        pod: Some(convert(pod, &guest)),
        ..leaver(id, pod.labels().get(labels::JOINED)?, &pod.metadata)
    };
    Some(record(validator, guest))
}

fn started(pod: &Pod, container: &str) -> Option<jiff::Timestamp> {
    let mut statuses = pod.status.as_ref()?.container_statuses.iter().flatten();
    let state = statuses.find(|status| status.name == container)?.state.as_ref()?;
    Some(state.running.as_ref()?.started_at.as_ref()?.0)
}

/// The condition Ready counts only without a sidecar: the probe of SDF's chart passes at ledger 1, without a peer.
fn convert(object: &Pod, guest: &UserManagedNode) -> snapshot::Pod {
    let own: Option<AdmissionRecord> = json_annotation(object.annotations(), labels::ADDED);
    let added = own.or_else(|| guest.stateful_set.injected.clone()).unwrap_or_default();
    let any = convert_pod(object, added.peer_port);
    let mut pod = snapshot::Pod {
        port: Some(added.peer_port).filter(|port| *port != 0),
        started: started(object, &added.container).or(any.started.filter(|_| guest.lacks_sidecar)),
        dials_peers: true,
        list: None,
        rendered: None,
        report: None,
        ..any
    };
    // A sidecar without its image keeps the pod Pending.
    pod.running |= pod.started.is_some();
    let (standing, presence) = (guest.recorded_status_for(Some(&pod)), guest.availability(Some(&pod)));
    pod.ready = presence.is_up() || standing.is_some_and(|standing| standing.state.is_serving());
    pod.voting_since = presence.up_since().filter(|_| !guest.is_watcher());
    pod.silent_since = standing
        .filter(|_| pod.voting_since.is_none())
        .map(|standing| standing.since);
    pod
}

/// The programs of the guests of private networks: no vote for a protocol may leave one of them behind.
pub(super) fn programs(observed: &Observed) -> Vec<NodeVersion> {
    let known = observed.user_managed_nodes().filter_map(|(validator, _, guest)| {
        Some(NodeVersion {
            version: format!(
                "{}.0.0",
                guest
                    .identity()
                    .filter(|_| guest.stateful_set.claimed_by.is_none())?
                    .protocol?
            ),
            node: validator.id.clone(),
            network: Some(validator.network.clone()).filter(Network::is_private)?,
            has_outdated_pod: false,
        })
    });
    known.collect()
}

/// The guests whose key runs in another pod of their network, and the validators of those pods.
pub(super) fn shared_keys(observed: &Observed) -> BTreeMap<NodeId, SharedKey> {
    let guests = observed.user_managed_nodes().map(|(validator, ..)| validator);
    // Until it answers, its key may be that of the pod before.
    let guests: Vec<&Validator> = guests
        .filter(|one| one.pod.as_ref().is_some_and(|pod| pod.ready))
        .collect();
    let keys: BTreeSet<&String> = guests.iter().filter_map(|one| one.public_key.as_ref()).collect();
    let nodes = observed.snapshot.validators.iter().take_while(|_| !keys.is_empty());
    let nodes = nodes
        .map(|one| &**one)
        .filter(|one| !observed.roster.is_user_managed(one));
    let mut owners: BTreeMap<_, BTreeMap<String, &NodeId>> = BTreeMap::new();
    for one in nodes.chain(guests) {
        if let (Some(key), Some(pod)) = (&one.public_key, &one.pod)
            && pod.running
            && keys.contains(key)
        {
            let pod = format!("{}/{}", one.id.namespace, pod.name);
            owners.entry((&one.network, key)).or_default().insert(pod, &one.id);
        }
    }
    let shared = owners.iter().filter(|(_, pods)| pods.len() > 1);
    let found = shared.flat_map(|((_, key), pods)| {
        pods.iter().map(move |(own, id)| {
            let pods = pods
                .keys()
                .filter(|other| *other != own)
                .take(MAX_NAMED_PODS)
                .cloned()
                .collect();
            (
                (*id).clone(),
                SharedKey {
                    key: (*key).clone(),
                    pods,
                },
            )
        })
    });
    found.collect()
}

/// The budgets that are as the operator writes one for protected guests, each with the pods that it keeps.
pub(super) fn budgets(objects: &Objects) -> BTreeMap<ListId, u32> {
    let found = objects.budgets.iter().filter_map(|budget| {
        let spec = budget.spec.as_ref()?;
        spec.selector
            .as_ref()?
            .match_labels
            .as_ref()
            .filter(|all| all.len() == 1)?;
        let Some(IntOrString::Int(least)) = spec.min_available else {
            return None;
        };
        let (name, least) = (budget.name_any(), u32::try_from(least).ok()?);
        let is_ours = serde_json::json!(spec) == user_managed_disruption_budget(&name, least)["spec"];
        is_ours.then_some((
            ListId {
                namespace: budget.namespace()?,
                name,
            },
            least,
        ))
    });
    found.collect()
}
