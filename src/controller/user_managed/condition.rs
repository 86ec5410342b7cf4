//! Computes the `Connected` condition, which summarises the health of a user-managed node.
//!
//! A node can have several problems at once, in its StatefulSet, its pod, its peer list or a pending restart. It has
//! only this one condition, so [`evaluate`] has to choose. `docs/own-statefulsets.md` lists the reasons.
//!
//! A node restarts in one of two ways, and each has its own source of status:
//!
//! - By pod deletion, if the node is protected or each replica has its own seed: `decisions.restart_statuses`.
//! - Otherwise by a template change: peer discovery's findings, and [`check_requested_restart`].

mod core_state;
mod stateful_set;

use std::cmp::Reverse;

use jiff::Timestamp;

use super::drains::DrainPlan;
use super::restart_status::RestartStatus;
use super::{GroupDecisions, peer_list_on_same_network, restart_status, restarts};
use crate::controller::model::conditions::{ConditionType, Finding, PeersReady, PodBlocked};
use crate::controller::model::observed::Observed;
use crate::controller::model::options::Options;
use crate::controller::model::problems::Problem;
use crate::controller::model::refused_write::RefusedWrite;
use crate::controller::model::severity::Condition;
use crate::controller::model::severity::Severity::{self, Healthy, NeedsUser, Waiting};
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::controller::model::user_managed::UserManagedNode;
use crate::controller::peering::unreachable;
use crate::controller::rollout::wait::Wait;
use crate::controller::status::peers::PeersReport;
use crate::crd::Network;
use crate::labels;
use crate::util::text::plain;
use core_state::describe_core_state;
use stateful_set::check_stateful_set;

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

/// Returns the node's condition, and the future time, if any, at which a slow start escalates to `NeedsUser`.
///
/// The first of these that applies is reported:
///
/// 1. A PVC that is being deleted, or an unreachable machine. If the node also has a shared key, that is reported.
/// 2. A StatefulSet that is leaving, misconfigured or not running the node.
/// 3. An imminent restart of a pod that is not up.
/// 4. The most severe of: a shared key, a blocked pod, a refused write, a restart by pod deletion, an unusable peer list,
///    unreachable members, stellar-core's state, the findings, and a blocked restart request. Notes on drains and pending
///    restarts only extend the message.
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

    if let Some(danger) = check_deleted_pvc(validator).or_else(|| check_lost_machine(observed, validator)) {
        // A shared key is more urgent, because it harms consensus.
        return (check_shared_key(observed, validator).unwrap_or(danger), None);
    }
    if let Some(condition) = check_stateful_set(validator, node) {
        return (condition, None);
    }

    // The problems of a pod that is about to be fixed are not worth reporting.
    let pod_deletion = decisions.restart_statuses.get(&validator.uid);
    if let Some(restart) = pod_deletion
        && restart.may_fix_pod
    {
        return (restart.condition.clone(), None);
    }

    let findings = relevant_findings(node, report);
    let (core_state, escalates_at) = describe_core_state(snapshot, options, validator, node);

    // Among equally severe candidates, the first wins. `max_by_key` would pick the last.
    let candidates = [
        check_shared_key(observed, validator),
        check_blocked_pod(validator, node),
        RefusedWrite::problem_for(&observed.refused_writes, validator)
            .as_ref()
            .map(from_problem),
        pod_deletion.map(|restart| restart.condition.clone()),
        check_peer_list(snapshot, validator),
        unreachable::peers_problem(observed, validator)
            .as_ref()
            .map(from_problem),
        Some(core_state.clone()),
    ];
    let most_severe = candidates
        .into_iter()
        .flatten()
        .chain(findings.iter().copied().filter_map(from_finding))
        .chain(check_requested_restart(snapshot, options, validator, node))
        .min_by_key(|condition| Reverse(condition.severity));
    let cause = most_severe.as_ref().unwrap_or(&core_state);

    let mut clauses = vec![cause.message.clone()];
    if *cause == core_state {
        if pod_deletion.is_none() {
            clauses.extend(describe_blocked_drain(observed, validator, node, &decisions.drains));
        }
        let may_still_be_starting = escalates_at.is_some();
        if !may_still_be_starting && let Some(pending) = find_restart_for_peers(&findings) {
            clauses.push(pending.message.to_string());
        }
    }
    // A pending pod deletion is mentioned beside another problem, because the new pod may fix that problem.
    if let Some(RestartStatus { condition: restart, .. }) = pod_deletion
        && restart.severity == Waiting
        && restart.reason != cause.reason
    {
        clauses.push(restart.message.clone());
    }

    let condition = ConnectedCondition::new(cause.severity, cause.reason, &clauses.join("; "));
    (condition, escalates_at)
}

/// Reports a PVC that is being deleted. The advice for most other problems would replace the pod.
fn check_deleted_pvc(validator: &Validator) -> Option<ConnectedCondition> {
    Some(from_problem(&validator.deleted_pvc.as_ref()?.problem()))
}

/// Reports a pod on an unreachable machine.
///
/// This outranks the pod's status, which is stale. It also outranks the StatefulSet's state, because stopping or
/// changing the node does not free the stuck pod.
fn check_lost_machine(observed: &Observed, validator: &Validator) -> Option<ConnectedCondition> {
    observed.lost_machines.problems.get(&validator.id).map(from_problem)
}

fn from_problem(problem: &Problem) -> ConnectedCondition {
    ConnectedCondition::new(NeedsUser, problem.reason.as_str(), &problem.message)
}

fn find_restart_for_peers<'a>(findings: &[&'a Finding]) -> Option<&'a Finding> {
    findings
        .iter()
        .copied()
        .find(|finding| finding.reason == PeersReady::RestartPending.into())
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
        "this node's public key {} is also used by {}, which harms consensus: stop one of the pods immediately, and \
         use a separate seed for each node",
        shared.key,
        shared.pods.join(", ")
    );
    Some(ConnectedCondition::new(NeedsUser, "SeedInUse", &message))
}

/// Reports a pod that cannot start, with advice if the injected sidecar may be the cause.
fn check_blocked_pod(validator: &Validator, node: &UserManagedNode) -> Option<ConnectedCondition> {
    let blocked = validator.blocked()?;
    let severity = if blocked.is_transient() { Waiting } else { NeedsUser };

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
    // `awaited` is a validator that is not yet both voting and Ready, and so holds up drains. If that is this validator
    // and it is already voting, a message about its vote would mislead.
    let awaits_own_vote = budget.awaited.as_ref() == Some(&validator.id) && validator.is_voting();
    let until = match (&budget.orphan, &budget.awaited) {
        (Some(orphan), _) => format!("{orphan} has a StatefulSet again, or has stopped"),
        (None, Some(awaited)) if !awaits_own_vote => format!("{awaited} votes and is Ready"),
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

/// Reports a peer list that the operator does not manage, or that belongs to another network.
fn check_peer_list(snapshot: &Snapshot, validator: &Validator) -> Option<ConnectedCondition> {
    let config_map = snapshot.list(&validator.list)?;
    let name = &validator.list.name;
    let label = labels::JOIN;

    if !config_map.is_managed() {
        let message = format!(
            "ConfigMap {name} is not managed by {}: use a different ConfigMap name in the label {label}",
            labels::OPERATOR
        );
        return Some(ConnectedCondition::new(NeedsUser, PeersReady::NotOurs.into(), &message));
    }

    let list_network = config_map.list.as_ref()?.network.as_ref()?;
    // `peer_list_on_same_network` omits a list whose network differs from the passphrase that the sidecar has reported.
    let may_be_same_network = peer_list_on_same_network(snapshot, validator).is_some();
    if may_be_same_network {
        return None;
    }

    let message = format!(
        "ConfigMap {name} lists the peers of the network {}, but this pod's stellar-core is on {}: correct \
         NETWORK_PASSPHRASE, or name another peer list in the label {label}",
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
