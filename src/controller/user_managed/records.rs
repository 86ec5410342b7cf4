//! Stores the state of user-managed nodes in annotations on their StatefulSet, where it outlives pods and leaders.
//!
//! Each node (pod ordinal) has up to three of these records:
//!
//! - [`labels::STANDING`] holds the [`RecordedStatus`]: what the sidecar last reported.
//! - [`labels::PROVEN`] holds the [`ProvenState`]: the revision and role with which a protected node was last up.
//! - [`labels::REPLACE`] holds the UID of a pod that the user has asked to restart.
//!
//! A [`Role`] is a node's network and, for a validator, its key. A node is *up* while it votes or, as a watcher,
//! follows the ledger.

use jiff::Timestamp;

use super::{Edits, peer_list_on_same_network};
use crate::controller::model::snapshot::{Pod, Snapshot, Validator, Workload};
use crate::controller::model::times::is_credible;
use crate::controller::model::user_managed::{LedgerRetention, ProvenState, RecordedStatus, Role, UserManagedNode};
use crate::controller::observe::trim::MAX_ANNOTATION_LEN;
use crate::controller::rollout::wait::pending_hash;
use crate::kubernetes::join::record_name;
use crate::labels;
use crate::peers::PeerList;
use crate::pod_messages::identity_report::{Identity, IdentityReport, State};
use crate::pod_messages::to_text;

/// Adds the node's changed records to `edits`. `report` is the sidecar's latest response to this leader.
pub(super) fn update(
    snapshot: &Snapshot,
    validator: &Validator,
    node: &UserManagedNode,
    report: Option<&IdentityReport>,
    edits: &mut Edits,
) {
    let pod = validator.pod.as_ref().filter(|pod| !pod.deleting);

    // `next_proven_state` judges the node by its recorded status, which may date from a previous leader. That status is
    // current if this leader's report leaves it unchanged. A changed status is written now, and counts in a later
    // cycle. A pod without a sidecar is judged by its readiness, which is always current.
    let mut is_status_current = node.lacks_sidecar;
    if node.is_sidecar_running
        && let (Some(pod), Some(report)) = (pod, report)
    {
        let peer_list = peer_list_on_same_network(snapshot, validator);
        let status = next_status(validator, pod, node, report, peer_list, snapshot.now);
        if node.recorded_status.as_ref() == Some(&status) {
            is_status_current = true;
        } else {
            edits.insert(record_name(labels::STANDING, node.ordinal), Some(to_text(&status)));
        }
    }

    let proven = next_proven_state(validator, node, is_status_current);
    if proven != node.proven {
        edits.insert(record_name(labels::PROVEN, node.ordinal), proven.as_ref().map(to_text));
    }

    mark_for_requested_restart(node, pod, edits);

    // Remove the records of replicas that no longer exist.
    edits.extend(
        node.stateful_set
            .stale_annotations
            .iter()
            .map(|name| (name.clone(), None)),
    );
}

/// Marks the node's current pod for deletion if the user has requested a restart of the StatefulSet.
fn mark_for_requested_restart(node: &UserManagedNode, pod: Option<&Pod>, edits: &mut Edits) {
    let Some(request) = &node.stateful_set.requested_restart else {
        return;
    };
    if !node.restarts_by_pod_deletion() {
        return;
    }
    // A request is handled only once, so a pod that the operator cannot see yet would miss its restart.
    if node.stateful_set.has_unseen_pods {
        return;
    }

    let pod_uid = pod.map(|pod| pod.uid.clone());
    edits.insert(record_name(labels::REPLACE, node.ordinal), pod_uid);
    // Mark the request as handled, so that it does not also restart the new pods.
    edits.insert(labels::RESTART_SEEN.to_owned(), Some(request.clone()));
}

/// Returns the hash with which the user approves a node's new key, network or role.
pub(super) fn role_approval_hash(validator: &Validator, role: &Role) -> String {
    pending_hash(validator.pod.as_ref().map_or("", |pod| &pod.uid), &to_text(role))
}

/// Returns the proven state to store, or `None` if the node needs no such record.
///
/// The revisions change only while the node is up. After a failure, they therefore show what last worked, and whether
/// the user has since reverted or corrected the template.
fn next_proven_state(validator: &Validator, node: &UserManagedNode, is_status_current: bool) -> Option<ProvenState> {
    let workload = validator.workload.as_ref()?;
    if !node.is_protected() || !validator.is_wanted() {
        return None;
    }

    let pod = validator.pod.as_ref();
    let mut proven = node.proven.clone().unwrap_or_default();
    record_approved_role(&mut proven, validator, node);
    record_first_role(&mut proven, node);

    let is_up = is_status_current && node.availability(pod).is_up();
    if is_up
        && workload.is_spec_observed()
        && let Some(pod) = pod
    {
        record_revisions(&mut proven, pod, workload);
    }

    if proven == ProvenState::default() {
        return None;
    }
    Some(proven)
}

/// Records a changed role, such as a new key, only once the user has approved it, because the change may be a mistake.
fn record_approved_role(proven: &mut ProvenState, validator: &Validator, node: &UserManagedNode) {
    if let Some(role) = node.changed_role(validator.pod.as_ref())
        && validator.approved == Some(role_approval_hash(validator, &role))
    {
        proven.role = Some(role);
    }
}

/// Records the node's first reported role without approval, unless the node has been up in an unknown role.
///
/// That happens if one update both adds the sidecar and edits the template. The old pod never reported its key, so the
/// edit may have replaced that key unnoticed.
fn record_first_role(proven: &mut ProvenState, node: &UserManagedNode) {
    if proven.role.is_none() && !node.had_unknown_role() {
        proven.role = node.role();
    }
}

/// Records the revision of a working pod, the revision that worked `earlier`, and the StatefulSet's latest `template`,
/// which the pod may not run yet.
fn record_revisions(proven: &mut ProvenState, pod: &Pod, workload: &Workload) {
    if proven.revision != pod.revision {
        proven.earlier = std::mem::replace(&mut proven.revision, pod.revision.clone());
    }
    proven.template.clone_from(&workload.update_revision);
}

/// Returns the status to record for a sidecar's report.
///
/// Anything that a new pod has not reported yet keeps its old value, so that a restart removes no member (rule R5).
fn next_status(
    validator: &Validator,
    pod: &Pod,
    node: &UserManagedNode,
    report: &IdentityReport,
    peer_list: Option<&PeerList>,
    now: Timestamp,
) -> RecordedStatus {
    let state = state_to_record(validator, report, peer_list);
    let since = match &node.recorded_status {
        Some(old) if old.pod == pod.uid && old.state == state && is_credible(old.since, now) => old.since,
        _ => now,
    };
    let identity_to_record = match valid_identity(report) {
        Some(reported_identity) => Some(merge_identity(node, reported_identity)),
        None => node.identity().cloned(),
    };

    let mut status = RecordedStatus {
        pod: pod.uid.clone(),
        state,
        since,
        core: identity_to_record,
        unreachable_peers: Vec::new(),
    };
    for address in &report.unreachable_peers {
        status.unreachable_peers.push(*address);
        // The caches would truncate a longer annotation, and so make the whole status unreadable.
        if to_text(&status).len() > MAX_ANNOTATION_LEN {
            status.unreachable_peers.pop();
            break;
        }
    }
    status
}

/// Returns the reported state, with two corrections:
///
/// - A serving stellar-core always has an identity, so a report that lacks a valid identity counts as `Unanswered`.
/// - `Behind` becomes `Undelivered` if the pod is still waiting for the published peer list. The sidecar cannot report
///   that state, because it sees only the list that is mounted.
fn state_to_record(validator: &Validator, report: &IdentityReport, peer_list: Option<&PeerList>) -> State {
    if report.state.is_serving() && valid_identity(report).is_none() {
        return State::Unanswered;
    }
    if peer_list.is_some_and(|peer_list| is_waiting_for_peer_list(validator, report, peer_list)) {
        return State::Undelivered;
    }
    report.state
}

/// Returns stellar-core's reported identity (its public key and network), if that identity is valid.
fn valid_identity(report: &IdentityReport) -> Option<&Identity> {
    report.core.as_ref().filter(|identity| identity.is_valid())
}

/// Returns `true` if stellar-core is isolated, and has not received a peer list that would give it someone to dial.
fn is_waiting_for_peer_list(validator: &Validator, report: &IdentityReport, peer_list: &PeerList) -> bool {
    let has_current_list = report.delivered == Some(peer_list.version);
    report.state == State::Behind
        && !report.has_peer
        && !has_current_list
        && peer_list.others(&validator.id).any(|peer| peer.address.is_some())
}

/// Fills the gaps in a reported identity from the recorded identity, provided that the network is the same.
fn merge_identity(node: &UserManagedNode, reported: &Identity) -> Identity {
    let mut identity = reported.clone();
    if let Some(recorded) = node.identity()
        && recorded.network == reported.network
    {
        // `None` means that stellar-core has not yet shown whether it is a validator or a watcher.
        identity.is_validator = reported.is_validator.or(recorded.is_validator);
        // A node that had closed ledgers still has them, unless its ledger is lost with each pod.
        identity.has_ledgers |= recorded.has_ledgers && node.ledger_retention != LedgerRetention::Lost;
    }
    identity
}
