//! Fits a user-managed node into the snapshot types, which were designed for StellarNodes.
//!
//! The node has no spec, so its network and key come from the sidecar's stored report, and its port from the webhook's
//! admission record (`template_additions`).
//!
//! With no spec to hash, the two `spec_hash` fields track restart requests:
//!
//! - `Workload::spec_hash` is the current state: an ID for the request that the pod template already contains.
//! - `Validator::spec_hash` is the desired state: the [`restart_target`].

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;

use super::{container_started_at, pod_annotation, user_setting};
use crate::controller::model::snapshot::{self, ListId, Validator, Workload};
use crate::controller::model::template;
use crate::controller::model::user_managed::{DELETE_POD_SPEC_HASH, UserManagedNode};
use crate::controller::observe::convert::{convert_pod, convert_workload, json_annotation, member_record};
use crate::controller::observe::namespaces::pauses_restarts;
use crate::crd::{Network, default_peer_port};
use crate::kubernetes::join::{AdmissionRecord, record_name};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::peers::NodeId;

/// Stands in for the hash of a StellarNode's spec, which a user-managed node does not have.
///
/// The ID of a pod template combines that hash with the latest restart request. With a constant hash, only a new
/// request changes the ID. Restart slots store these IDs, so this value must not change.
const PLACEHOLDER_SPEC_HASH: &str = "guest";

/// Presents a user-managed node as a [`Validator`], the type that peer lists and rollouts work with.
pub(super) fn to_validator(
    id: NodeId,
    peer_list: &str,
    set: &StatefulSet,
    pod: Option<&Pod>,
    node: &UserManagedNode,
) -> Validator {
    let set_state = &node.stateful_set;
    let workload = to_workload(&id, set, pod, node);

    Validator {
        // An empty passphrase means that the sidecar has not reported the network yet.
        network: Network::parse(node.identity().map_or("", |identity| &identity.network)),
        // Append the ordinal, so that each node of a StatefulSet has its own UID.
        uid: record_name(&set_state.uid, node.ordinal),
        spec_port: set_state
            .template_additions
            .as_ref()
            .map_or_else(default_peer_port, |admission| admission.peer_port),
        suspended: workload.replicas == 0,
        deleting: set.metadata.deletion_timestamp.is_some(),
        paused: pauses_restarts(user_setting(set, labels::PAUSE_RESTARTS)),
        approved: set.annotations().get(labels::APPROVE_RESTART).cloned(),
        spec_hash: Some(restart_target(set, node)),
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

    let set_workload = convert_user_stateful_set(set, id);
    let slot_returned_at = pod_annotation(pod, labels::SLOT_GIVEN_BACK).and_then(|time| time.parse().ok());
    Workload {
        // A valid admission record lets the operator write, even if the webhook's other changes are missing.
        ours: set_state.template_additions.is_some(),
        // Each node appears to have its own StatefulSet, which is scaled to zero if the node's ordinal is scaled away.
        replicas: i32::from(node.ordinal < set_state.replicas),
        member: member_record(set.annotations(), &record_name(labels::MEMBER, node.ordinal), id),
        // An unused slot is marked on the object that the restart would have changed: the StatefulSet or the pod.
        given_back: set_workload.given_back.max(slot_returned_at),
        spec_hash: Some(template::identity(PLACEHOLDER_SPEC_HASH, applied_restart)),
        ..set_workload
    }
}

/// Converts a user's StatefulSet, and clears the fields that apply only to StatefulSets that the operator builds.
///
/// Those fields could be set by mistake if a user's container is called `render-config` or `history`, or if a former
/// StellarNode has left annotations behind.
fn convert_user_stateful_set(set: &StatefulSet, id: &NodeId) -> Workload {
    Workload {
        reports: false,
        history: None,
        drift: None,
        assumed: None,
        ..convert_workload(set, id)
    }
}

/// Returns the target that a restart slot stores: the ID of the template to write, or the marker for deleting the pod.
fn restart_target(set: &StatefulSet, node: &UserManagedNode) -> String {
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
pub(super) fn blank_validator(id: NodeId, peer_list: &str, metadata: &ObjectMeta) -> Validator {
    let list = ListId {
        namespace: id.namespace.clone(),
        name: peer_list.to_owned(),
    };
    Validator {
        uid: metadata.uid.clone().unwrap_or_default(),
        created: metadata.creation_timestamp.as_ref().map_or_default(|time| time.0),
        deleting: true,
        ..Validator::new(id, Network::parse(""), list)
    }
}

/// Converts a user-managed pod, taking its voting state from what the sidecar has reported.
pub(super) fn to_snapshot_pod(object: &Pod, node: &UserManagedNode) -> snapshot::Pod {
    let admission = json_annotation::<AdmissionRecord>(object.annotations(), labels::ADDED)
        .or_else(|| node.stateful_set.template_additions.clone())
        .unwrap_or_default();
    let base = convert_pod(object, admission.peer_port);

    // A pod without the sidecar predates the admission record, so its stellar-core container may have another name.
    let mut started = container_started_at(object, &admission.container);
    if started.is_none() && node.lacks_sidecar {
        started = base.started;
    }

    let mut pod = snapshot::Pod {
        // The port is 0 if neither the pod nor the template has an admission record.
        port: Some(admission.peer_port).filter(|port| *port != 0),
        started,
        // If the sidecar's image cannot be pulled, the pod stays Pending even though stellar-core is running.
        running: base.running || started.is_some(),
        // The sidecar connects stellar-core to new members while it runs, so no report of loaded peers is needed.
        dials_peers: true,
        list: None,
        rendered: None,
        report: None,
        ..base
    };
    set_voting_state(&mut pod, node);
    pod
}

/// Overwrites `ready`, `voting_since` and `silent_since` according to the sidecar's reports.
///
/// The pod's Ready condition is used only if there is no sidecar, because the user's probe may prove little. The probe
/// in SDF's chart passes at ledger 1, without any peers.
fn set_voting_state(pod: &mut snapshot::Pod, node: &UserManagedNode) {
    let recorded_status = node.recorded_status_for(Some(&*pod));
    let availability = node.availability(Some(&*pod));
    // A node is *up* while it votes or, as a watcher, follows the ledger. `ready` only requires an open peer port.
    pod.ready = availability.is_up() || recorded_status.is_some_and(|status| status.state.is_serving());
    if availability.is_up() && !node.is_watcher() {
        pod.voting_since = availability.up_since();
        pod.silent_since = None;
    } else {
        pod.voting_since = None;
        pod.silent_since = recorded_status.map(|status| status.since);
    }
}
