//! Computes the `Connected` condition, which summarises the health of a user-managed node.
//!
//! A node can have several problems at once, in its StatefulSet, its pod, its peer list or a pending restart. It has
//! only this one condition, which reports the most severe. `docs/own-statefulsets.md` lists the reasons.
//!
//! stellar-core passes through unhealthy states during every normal start. Such a state has the severity `Waiting` at
//! first, and *escalates* to `NeedsUser` after a timeout.

use std::cmp::Reverse;

use jiff::Timestamp;

use super::drains::DrainPlan;
use super::{GroupDecisions, published_peer_list, restart_status, restarts};
use crate::controller::model::conditions::{ConditionType, Finding, PeersReady, PodBlocked};
use crate::controller::model::options::Options;
use crate::controller::model::severity::Condition;
use crate::controller::model::severity::Severity::{self, Healthy, NeedsUser, Waiting};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::times::later;
use crate::controller::model::user_managed::UserManagedNode;
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::wait::Wait;
use crate::controller::status::peers::PeersReport;
use crate::crd::Network;
use crate::kubernetes::join::MAX_PODS;
use crate::labels;
use crate::ledger::identity_report::State;
use crate::util::text::plain;

/// The type of the condition.
pub(crate) const CONDITION: &str = "Connected";

/// The reason for a node that accepts peer connections but is not closing ledgers.
pub(crate) const NOT_IN_SYNC: &str = "NotInSync";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectedCondition {
    pub(crate) severity: Severity,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl ConnectedCondition {
    /// Sanitises `message`, which may contain text from a tenant.
    pub(super) fn new(severity: Severity, reason: &'static str, message: &str) -> Self {
        Self {
            severity,
            reason,
            message: plain(message),
        }
    }

    /// Returns the condition's `status` field.
    pub(crate) fn status(&self) -> &'static str {
        match self.severity {
            Healthy => "True",
            Waiting => "Unknown",
            NeedsUser => "False",
        }
    }
}

/// Returns the node's condition, and the time at which stellar-core's state will escalate, if that is still to come.
///
/// `report` contains peer discovery's findings, and exists only for validators.
pub(super) fn evaluate(
    observed: &Observed,
    options: &Options,
    validator: &Validator,
    node: &UserManagedNode,
    report: Option<&PeersReport>,
    decisions: &GroupDecisions,
) -> (ConnectedCondition, Option<Timestamp>) {
    let snapshot = &observed.snapshot;

    // The status of a pod on an unreachable machine is stale, so report the machine. Only a shared key is more urgent.
    if let Some(problem) = observed.lost_machines.problems.get(&validator.id) {
        let lost_machine = ConnectedCondition::new(NeedsUser, problem.reason.as_str(), &problem.message);
        return (check_shared_key(observed, validator).unwrap_or(lost_machine), None);
    }
    if let Some(condition) = check_stateful_set(validator, node) {
        return (condition, None);
    }

    // The problems of a pod that is about to be fixed are not worth reporting.
    let restart = decisions.restart_statuses.get(&validator.uid);
    if let Some(restart) = restart
        && restart.may_fix_pod
    {
        return (restart.condition.clone(), None);
    }

    let findings = relevant_findings(node, report);
    let (mut core_state, escalates_at) = describe_core_state(snapshot, options, validator, node);
    if restart.is_none()
        && let Some(hint) = describe_blocked_drain(observed, validator, node, &decisions.drains)
    {
        core_state.message += &format!("; {hint}");
    }
    let may_be_starting = escalates_at.is_some();
    if !may_be_starting
        && let Some(pending) = findings
            .iter()
            .find(|finding| finding.reason == PeersReady::RestartPending.into())
    {
        core_state.message += &format!("; {}", pending.message);
    }

    // Among equally severe candidates, the first wins. `max_by_key` would pick the last.
    let candidates = [
        check_shared_key(observed, validator),
        check_blocked_pod(validator, node),
        restart.map(|restart| restart.condition.clone()),
        check_peer_list(snapshot, validator),
        Some(core_state.clone()),
    ];
    let mut most_severe = candidates
        .into_iter()
        .flatten()
        .chain(findings.into_iter().filter_map(from_finding))
        .chain(check_requested_restart(snapshot, options, validator, node))
        .min_by_key(|condition| Reverse(condition.severity))
        .unwrap_or(core_state);

    // Always mention a pending restart, because it may be the fix for the more severe problem.
    if let Some(restart) = restart
        && restart.condition.severity == Waiting
        && restart.condition.reason != most_severe.reason
    {
        most_severe.message += &format!("; {}", restart.condition.message);
    }

    (most_severe, escalates_at)
}

/// Returns the findings of peer discovery that apply to the node.
///
/// If the node restarts by pod deletion, `restart_status` describes its restarts, so only `Reachable` applies.
fn relevant_findings<'a>(node: &UserManagedNode, report: Option<&'a PeersReport>) -> Vec<&'a Finding> {
    let findings = report.into_iter().flat_map(|report| &report.conditions);
    if node.restarts_by_pod_deletion() {
        return findings
            .filter(|finding| finding.condition() == ConditionType::Reachable)
            .collect();
    }
    findings.collect()
}

/// Reports a node whose key is also in use in another pod.
fn check_shared_key(observed: &Observed, validator: &Validator) -> Option<ConnectedCondition> {
    let shared = observed.shared_keys.get(&validator.id)?;
    let message = format!(
        "this node's key {} also runs in {}, which harms consensus: stop one of the pods immediately, and use a \
         separate seed for each node",
        shared.key,
        shared.pods.join(", ")
    );
    Some(ConnectedCondition::new(NeedsUser, "SeedInUse", &message))
}

/// Reports a pod that cannot start, with advice if the injected sidecar may be the cause.
fn check_blocked_pod(validator: &Validator, node: &UserManagedNode) -> Option<ConnectedCondition> {
    let blocked = validator.blocked()?;
    let is_transient = blocked.passes;
    let severity = if is_transient { Waiting } else { NeedsUser };

    let sidecar_setting = match blocked.reason {
        _ if node.is_sidecar_running => None,
        PodBlocked::ImagePullBackOff => Some(("pull secret", labels::SIDECAR_PULL_SECRET)),
        PodBlocked::PodRefused => Some(("resources", labels::SIDECAR_RESOURCES)),
        _ => None,
    };
    let advice = match sidecar_setting {
        Some((setting, annotation)) => format!("; the annotation {annotation} sets the {setting} of the sidecar"),
        None => String::new(),
    };

    let message = format!("{}{advice}", blocked.message);
    Some(ConnectedCondition::new(severity, blocked.reason.into(), &message))
}

/// Explains what a drain would have to wait for before it could evict the pod, if anything.
fn describe_blocked_drain(
    observed: &Observed,
    validator: &Validator,
    node: &UserManagedNode,
    drains: &DrainPlan,
) -> Option<String> {
    let budget = drains.budgets.get(&validator.list)?;
    let is_selected_by_budget = node.budget_label.is_some();
    if !is_selected_by_budget {
        return None;
    }

    let stored_min_available = observed.user_managed_budgets.get(&validator.list);
    let allows_no_eviction = stored_min_available.is_some_and(|min_available| *min_available >= budget.pods);
    // `awaited` has to recover before a drain continues. Do not tell a voting validator that its own vote is missing.
    let awaits_own_vote = budget.awaited.as_ref() == Some(&validator.id) && validator.is_voting();
    let until = match &budget.awaited {
        Some(awaited) if !awaits_own_vote => format!("{awaited} votes and is Ready"),
        _ if allows_no_eviction => "the quorum is safe without this validator".to_owned(),
        _ => return None,
    };

    let command = restart_status::delete_command(validator)?;
    Some(format!(
        "a drain waits until {until}; to move the pod anyway, which can halt the network: {command}"
    ))
}

/// Reports a requested restart that cannot go ahead until the user acts.
fn check_requested_restart(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    node: &UserManagedNode,
) -> Option<ConnectedCondition> {
    let need = restarts::requested_restart(snapshot, options, validator, node)?;
    let Some(Wait::ForPerson(blocker)) = need.wait else {
        return None;
    };

    let message = format!("a restart was requested; {blocker}");
    Some(ConnectedCondition::new(NeedsUser, "WaitsForPerson", &message))
}

/// Reports a StatefulSet that is leaving, misconfigured or not running the node.
fn check_stateful_set(validator: &Validator, node: &UserManagedNode) -> Option<ConnectedCondition> {
    let workload = match &validator.workload {
        Some(workload) if !validator.deleting => workload,
        _ => return Some(leaving()),
    };
    if let Some(condition) = check_configuration(validator, node) {
        return Some(condition);
    }

    if workload.replicas == 0 {
        // Ordinal 0 remains, to report that the StatefulSet is stopped. The other nodes disappear with their pods.
        if node.ordinal > 0 {
            return Some(leaving());
        }
        return Some(ConnectedCondition::new(
            Healthy,
            "Stopped",
            "the StatefulSet is scaled to 0",
        ));
    }

    let is_updated_manually = workload.waits_for_person && !node.is_protected();
    if is_updated_manually && validator.pod.is_none() && validator.blocked().is_none() {
        let message = "the StatefulSet has no pod with the operator's sidecar, and its updateStrategy does not replace pods: \
             delete the old pod manually, which can halt the network if the quorum needs that pod";
        return Some(ConnectedCondition::new(Waiting, "Starting", message));
    }

    None
}

fn leaving() -> ConnectedCondition {
    let message = "the node has left its peer list; waiting for its pod to terminate";
    ConnectedCondition::new(Waiting, "Leaving", message)
}

/// Reports a mistake in the StatefulSet that the user has to correct.
fn check_configuration(validator: &Validator, node: &UserManagedNode) -> Option<ConnectedCondition> {
    let stateful_set = &node.stateful_set;
    let namespace = &validator.id.namespace;
    let name = validator.stateful_set();

    if let Some(stellar_node) = &stateful_set.claimed_by {
        let message = format!(
            "StellarNode {stellar_node} already covers this StatefulSet, so the label {} has no effect: delete that \
             StellarNode",
            labels::JOIN
        );
        return Some(ConnectedCondition::new(NeedsUser, "NameInUse", &message));
    }

    if stateful_set.replicas > MAX_PODS && node.has_distinct_seeds() {
        let message = format!(
            "the StatefulSet has more replicas than the operator supports, so scale it down: \
             kubectl scale statefulset {name} --namespace {namespace} --replicas {MAX_PODS}"
        );
        return Some(ConnectedCondition::new(NeedsUser, "TooManyPods", &message));
    }

    if !stateful_set.is_admitted {
        let message = format!(
            "the StatefulSet was stored while the webhook was down, so its stellar.org label and annotations have no \
             effect. To apply them, restart its pods, which can halt the network: \
             kubectl rollout restart statefulset {name} --namespace {namespace}"
        );
        return Some(ConnectedCondition::new(NeedsUser, "NotAdmitted", &message));
    }

    if stateful_set.replicas > 1 && !node.has_distinct_seeds() {
        let message = format!(
            "the StatefulSet has several replicas, and pods that share a seed harm consensus. Run: kubectl scale \
             statefulset {name} --namespace {namespace} --replicas 1. If each pod has its own seed, add the annotation \
             {}: \"true\"",
            labels::DISTINCT_SEEDS
        );
        return Some(ConnectedCondition::new(NeedsUser, "SecondPod", &message));
    }

    None
}

/// Reports a peer list that the operator does not manage, or that belongs to another network.
fn check_peer_list(snapshot: &Snapshot, validator: &Validator) -> Option<ConnectedCondition> {
    let config_map = snapshot.list(&validator.list)?;
    let name = &validator.list.name;
    let label = labels::JOIN;

    if !config_map.ours {
        let message = format!(
            "ConfigMap {name} is not managed by {}: use a different ConfigMap name in the label {label}",
            labels::OPERATOR
        );
        return Some(ConnectedCondition::new(NeedsUser, PeersReady::NotOurs.into(), &message));
    }

    let list_network = config_map.list.as_ref()?.network.as_ref()?;
    let may_be_same_network = published_peer_list(snapshot, validator).is_some();
    if may_be_same_network {
        return None;
    }

    let message = format!(
        "ConfigMap {name} lists the peers of {}, but this pod's stellar-core is on {}: correct NETWORK_PASSPHRASE, or \
         name another peer list in the label {label}",
        Network::parse(list_network).display_name(),
        validator.network.display_name()
    );
    Some(ConnectedCondition::new(
        NeedsUser,
        PeersReady::NetworkConflict.into(),
        &message,
    ))
}

/// Converts one of peer discovery's findings, if it concerns a restart or the node's reachability.
fn from_finding(finding: &Finding) -> Option<ConnectedCondition> {
    match finding.condition() {
        ConditionType::UpdatePending | ConditionType::RolloutStalled | ConditionType::Reachable => {
            let condition = Condition::from(finding);
            Some(ConnectedCondition::new(
                condition.severity,
                condition.reason,
                condition.message,
            ))
        }
        _ => None,
    }
}

/// Describes the state of stellar-core that the sidecar last reported, with the time at which that state will escalate.
fn describe_core_state(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    node: &UserManagedNode,
) -> (ConnectedCondition, Option<Timestamp>) {
    let status = node.recorded_status_for(validator.pod.as_ref());
    // `injected` records what the webhook added to the pod template, including the ports that the sidecar uses.
    let (Some(status), Some(injected)) = (status, &node.stateful_set.injected) else {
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
                "stellar-core accepts no peers on port {port}: set PEER_PORT={port}, or set the actual port in the \
                 annotation {annotation}",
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
