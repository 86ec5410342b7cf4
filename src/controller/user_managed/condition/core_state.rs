//! Turns the last report of a user-managed node's sidecar into a candidate for the node's `Connected` condition.
//!
//! stellar-core passes through unhealthy states during every normal start. Such a state has the severity `Waiting` at
//! first, and *escalates* to `NeedsUser` after a timeout. `validator` and `node` describe the same node.

use jiff::Timestamp;

use super::{ConnectedCondition, NOT_IN_SYNC};
use crate::controller::model::options::Options;
use crate::controller::model::severity::Severity::{Healthy, NeedsUser, Waiting};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::times::later;
use crate::controller::model::user_managed::UserManagedNode;
use crate::labels;
use crate::pod_messages::identity_report::State;

/// Describes the state of stellar-core that the sidecar last reported, with the time at which that state will escalate.
///
/// The time is `None` if there is no report, or the state is healthy or has already escalated.
pub(super) fn describe_core_state(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    node: &UserManagedNode,
) -> (ConnectedCondition, Option<Timestamp>) {
    let status = node.recorded_status_for(validator.pod.as_ref());
    // `template_additions` is the webhook's record, which has the ports at which the sidecar expects stellar-core.
    let (Some(status), Some(injected)) = (status, &node.stateful_set.template_additions) else {
        let message = describe_missing_report(validator, node);
        return (ConnectedCondition::new(Waiting, "Starting", message), None);
    };

    // Ports should answer soon after a start, whereas booting and catching up can take minutes.
    let short_timeout = options.propagation;
    let long_timeout = options.catch_up.saturating_mul(2);
    let (reason, timeout, message) = match status.state {
        State::Unanswered => (
            "SidecarUnreachable",
            short_timeout,
            format!(
                "the pod's sidecar does not answer: allow the operator to reach port {port} of the pod in every \
                 NetworkPolicy and service mesh",
                port = labels::HEALTH_PORT
            ),
        ),
        State::Starting => (
            "Starting",
            long_timeout,
            format!(
                "stellar-core does not answer on port {}: if this lasts, check its log",
                injected.command_port
            ),
        ),
        State::CommandPortClosed => (
            "CommandPortClosed",
            short_timeout,
            format!(
                "stellar-core accepts no commands on port {port}, so the sidecar cannot send it peers: set \
                 HTTP_PORT={port}, or set the actual port in the annotation {annotation}",
                port = injected.command_port,
                annotation = labels::COMMAND_PORT
            ),
        ),
        State::PeerPortClosed => (
            "PeerPortClosed",
            short_timeout,
            format!(
                "stellar-core accepts no peer connections on port {port}: set PEER_PORT={port}, or set the actual \
                 port in the annotation {annotation}",
                port = injected.peer_port,
                annotation = labels::PEER_PORT
            ),
        ),
        State::Undelivered => (
            "ListNotDelivered",
            short_timeout + options.live_wait,
            "stellar-core has no peers and has not received the peer list: check the log of the health container"
                .to_owned(),
        ),
        State::InSync if node.is_watcher() => {
            let message = "the node follows the ledger as a watcher, without voting";
            return (ConnectedCondition::new(Healthy, "Watching", message), None);
        }
        State::InSync if validator.is_voting() => {
            let message = "the validator is closing ledgers with its network";
            return (ConnectedCondition::new(Healthy, "Voting", message), None);
        }
        // A node that is in sync does not count as voting while its role or key is unknown or has changed.
        State::Behind | State::InSync => (
            NOT_IN_SYNC,
            long_timeout,
            "stellar-core is waiting for its quorum or catching up: check its log".to_owned(),
        ),
    };

    let escalates_at = later(status.since, timeout);
    if escalates_at <= snapshot.now {
        return (ConnectedCondition::new(NeedsUser, reason, &message), None);
    }

    // The kubelet takes a while to deliver the peer list, so the advice to check the log would be premature.
    let condition = if status.state == State::Undelivered {
        ConnectedCondition::new(Waiting, "Starting", "waiting for the peer list to reach the pod")
    } else {
        ConnectedCondition::new(Waiting, reason, &message)
    };
    (condition, Some(escalates_at))
}

/// Explains why there is no sidecar report for the node's current pod.
fn describe_missing_report(validator: &Validator, node: &UserManagedNode) -> &'static str {
    match &validator.pod {
        None if node.is_protected() => "waiting for the pod to be created",
        None => {
            "the StatefulSet has no pod with the operator's sidecar yet. With podManagementPolicy OrderedReady, \
             Kubernetes does not replace an old pod that is not Ready: delete that pod"
        }
        Some(_) if node.lacks_sidecar => "the pod has no sidecar, so the operator relies on its readiness probe",
        Some(pod) if pod.deleting => "the pod is terminating, and will be replaced once it has stopped",
        Some(_) => "waiting for a status report from the pod",
    }
}
