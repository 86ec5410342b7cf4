//! Plans the extra work that peer discovery does for user-managed nodes.
//!
//! These nodes have no StellarNode, so the operator keeps their state in labels and annotations on the user's
//! StatefulSets and pods. This module plans those writes, without doing any I/O. Its submodules cover:
//!
//! - [`records`]: the annotations that store what each node's sidecar has reported.
//! - [`pod_metadata`]: the operator's labels and annotations on each pod.
//! - [`restarts`]: the reasons to restart a node.
//! - [`drains`]: the PodDisruptionBudgets for protected nodes.
//! - [`condition`] and [`restart_status`]: each node's health and restart progress, as shown to the user.
//!
//! Two values describe each node, even a watcher: `validator` has the state that all kinds of node share, and `node`
//! has the state that only user-managed nodes have.

pub(crate) mod condition;
pub(crate) mod drains;
#[cfg(test)]
mod fixtures;
mod pod_metadata;
mod records;
pub(crate) mod restart_status;
pub(crate) mod restarts;
#[cfg(test)]
mod restarts_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::model::observed::Observed;
use super::model::options::Options;
use super::model::records::MemberRecord;
use super::model::snapshot::{Snapshot, Validator};
use super::model::times::later;
use super::model::user_managed::{Protection, UserManagedNode};
use super::recovery::REMINDER_INTERVAL;
use super::status::peers::PeersReport;
use crate::crd::PeersStatus;
use crate::kubernetes::join::{RELEASED, record_name};
use crate::labels;
use crate::peers::{NodeId, PeerList};
use crate::pod_messages::to_text;
use condition::ConnectedCondition;
use drains::DrainPlan;
use pod_metadata::{is_prompting_kubelet, label_unwatched_pod, plan_pod_write};
use restart_status::RestartStatus;

/// Labels or annotations to write; `None` removes one.
type Edits = BTreeMap<String, Option<String>>;

/// The decisions about user-managed nodes that were made earlier in the cycle, when the groups were planned.
#[derive(Debug, Default)]
pub(crate) struct GroupDecisions {
    /// The membership records that change. `None` removes the record.
    pub(crate) members: BTreeMap<NodeId, Option<MemberRecord>>,
    /// The progress of each pending or ongoing restart, by node UID.
    pub(crate) restart_statuses: BTreeMap<String, RestartStatus>,
    pub(crate) drains: DrainPlan,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct UserManagedPlan {
    /// At most one write per object, because a second write would fail its `resourceVersion` precondition.
    pub(crate) writes: Vec<UserManagedWrite>,
    /// Each node's status. A StatefulSet cannot store it, so it appears in Events, metrics and `stellar-operator
    /// peers`.
    pub(crate) statuses: BTreeMap<NodeId, (ConnectedCondition, PeersStatus)>,
    pub(crate) drains: DrainPlan,
    /// The next time at which the plan may change without an event.
    pub(crate) wake: Option<Timestamp>,
}

/// A patch for the StatefulSet or the pod of a user-managed node.
#[derive(Debug, PartialEq)]
pub(crate) struct UserManagedWrite {
    pub(crate) node: NodeId,
    pub(crate) change: Change,
    /// The name of the object to patch. `change` determines its kind.
    pub(crate) object: String,
    /// A merge patch.
    pub(crate) patch: Value,
}

/// The purpose of a [`UserManagedWrite`].
#[derive(Debug, PartialEq)]
pub(crate) enum Change {
    /// Updates the operator's annotations on the StatefulSet.
    Records,
    /// Changes the pod template, to carry out a restart that the user requested.
    Restart,
    /// Ends the StatefulSet's protection by restoring the user's update strategy.
    Release,
    /// Updates the operator's labels and annotations on the pod.
    Pod,
    /// Labels a pod so that the operator's watch sees it, provided that the StatefulSet with this UID controls it.
    Watch(String),
}

impl UserManagedWrite {
    fn for_stateful_set(validator: &Validator, change: Change, mut patch: Value) -> Option<Self> {
        let workload = validator.workload.as_ref()?;
        patch["metadata"]["resourceVersion"] = json!(workload.resource_version);
        Some(Self {
            node: validator.id.clone(),
            change,
            object: workload.name.clone(),
            patch,
        })
    }

    /// Returns the write that carries out the user's restart request, if there is a request.
    pub(crate) fn restart(validator: &Validator, node: &UserManagedNode) -> Option<Self> {
        let request = node.stateful_set.requested_restart.as_ref()?;
        let metadata = json!({ "annotations": { labels::RESTART: request } });
        Self::for_stateful_set(
            validator,
            Change::Restart,
            json!({ "spec": { "template": { "metadata": metadata } } }),
        )
    }
}

/// The nodes of one StatefulSet, and the annotation changes that they need.
#[derive(Default)]
struct StatefulSetChanges<'a> {
    nodes: Vec<(&'a Validator, &'a UserManagedNode)>,
    annotations: Edits,
    /// Whether a pod mounts a PVC that is being deleted, and so must not be replaced.
    has_deleted_pvc: bool,
}

/// Plans the writes and statuses of all user-managed nodes.
///
/// Removes these nodes from `reports`, so that the remaining reports can be written to StellarNodes.
pub(crate) fn plan(
    observed: &Observed,
    options: &Options,
    decisions: GroupDecisions,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) -> UserManagedPlan {
    let snapshot = &observed.snapshot;
    let mut plan = UserManagedPlan::default();
    let mut stateful_sets: BTreeMap<&str, StatefulSetChanges<'_>> = BTreeMap::new();

    for (validator, node) in observed.user_managed_nodes() {
        let id = &validator.id;
        let identity_report = validator.polled.identity_report.as_ref();

        let changes = stateful_sets.entry(&node.stateful_set.uid).or_default();
        changes.nodes.push((validator, node));
        changes.has_deleted_pvc |= validator.deleted_pvc.is_some();
        records::update(snapshot, validator, node, identity_report, &mut changes.annotations);
        if node.is_validator()
            && let Some(member) = decisions.members.get(id)
        {
            let name = record_name(labels::MEMBER, node.ordinal);
            changes.annotations.insert(name, member.as_ref().map(to_text));
        }

        let label_write = label_unwatched_pod(validator, node);
        // Two cases need a timer, because no event would start the next cycle:
        // - A pod that still needs its `label_write` is invisible to the operator's watch.
        // - While `is_prompting_kubelet`, a pod annotation has to keep changing, so that the kubelet mounts the new
        //   peer list (`list_version_annotation`).
        let retry_at = if label_write.is_some() || is_prompting_kubelet(node) {
            Some(later(snapshot.now, REMINDER_INTERVAL))
        } else {
            None
        };
        let pod_write =
            label_write.or_else(|| plan_pod_write(snapshot, validator, node, identity_report, &decisions.drains));
        plan.writes.extend(pod_write);

        let peers_report = if node.is_validator() { reports.remove(id) } else { None };
        let (condition, escalates_at) =
            condition::evaluate(observed, options, validator, node, peers_report.as_ref(), &decisions);
        let peers = peers_report.map_or_default(|report| report.peers);
        plan.statuses.insert(id.clone(), (condition, peers));

        plan.wake = [plan.wake, escalates_at, retry_at].into_iter().flatten().min();
    }

    for changes in stateful_sets.values() {
        plan.writes.extend(plan_stateful_set_write(snapshot, options, changes));
    }
    plan.drains = decisions.drains;
    plan
}

/// Returns a StatefulSet's first due write: its annotations, the end of its protection, or a watcher's restart.
///
/// Any other writes follow in later cycles.
fn plan_stateful_set_write(
    snapshot: &Snapshot,
    options: &Options,
    changes: &StatefulSetChanges<'_>,
) -> Option<UserManagedWrite> {
    let StatefulSetChanges {
        nodes,
        annotations,
        has_deleted_pvc,
    } = changes;
    // All nodes share the StatefulSet's state, so the first node can stand for the others.
    let &(validator, node) = nodes.first()?;

    if !annotations.is_empty() {
        let patch = json!({ "metadata": { "annotations": annotations } });
        return UserManagedWrite::for_stateful_set(validator, Change::Records, patch);
    }

    if *has_deleted_pvc {
        return None;
    }
    plan_end_of_protection(snapshot, nodes).or_else(|| plan_watcher_restart(snapshot, options, validator, node))
}

/// Restores the user's update strategy on the StatefulSet of `nodes`, if the user has turned protection off.
///
/// This waits until every pod has been replaced and the last slot has ended, because an unprotected StatefulSet no
/// longer delays other restarts.
fn plan_end_of_protection(snapshot: &Snapshot, nodes: &[(&Validator, &UserManagedNode)]) -> Option<UserManagedWrite> {
    let &(validator, node) = nodes.first()?;
    let Some(Protection::Ending(strategy)) = &node.stateful_set.protection else {
        return None;
    };
    let is_rollout_over =
        node.stateful_set.is_up_to_date && nodes.iter().all(|(validator, _)| !snapshot.has_slot(validator));
    if !is_rollout_over {
        return None;
    }

    // `HELD` has stored the user's strategy so far. The value `RELEASED` marks the protection as ended.
    let patch = json!({
        "metadata": { "annotations": { labels::HELD: RELEASED } },
        "spec": { "updateStrategy": strategy },
    });
    UserManagedWrite::for_stateful_set(validator, Change::Release, patch)
}

/// Plans a watcher's requested restart through its pod template. A watcher has no vote to lose, so it needs no slot.
fn plan_watcher_restart(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    node: &UserManagedNode,
) -> Option<UserManagedWrite> {
    let need = restarts::requested_restart(snapshot, options, validator, node)?;
    if node.is_watcher() && need.wait.is_none() {
        return UserManagedWrite::restart(validator, node);
    }
    None
}

/// Returns the node's published peer list, unless the list is known to belong to another network.
fn peer_list_on_same_network<'a>(snapshot: &'a Snapshot, validator: &Validator) -> Option<&'a PeerList> {
    let peer_list = snapshot.list(&validator.list)?.list.as_ref()?;

    // The passphrase is empty until the sidecar has reported it.
    let passphrase = validator.network.passphrase();
    if !passphrase.is_empty() && peer_list.other_network(passphrase).is_some() {
        return None;
    }
    Some(peer_list)
}
