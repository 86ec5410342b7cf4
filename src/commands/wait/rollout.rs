//! Tells how far each StellarNode is from running its current spec.
//!
//! The conditions say most of it. A restart request and another program's edit change no generation, so the conditions
//! do not show whether the operator has seen them yet. Those two are compared with the pods.
//!
//! A pending restart for peers and the template of an older operator leave a node up to date.

use kube::ResourceExt as _;

use super::stages::{Namespace, find_condition, is_true};
use crate::commands::network::{Component, SelectedNetwork};
use crate::controller::model::conditions::{ConditionType, Joined, Progressing, Reconciling, UpdatePending};
use crate::controller::model::ledger_condition::{self, LedgerCondition, LedgerReason};
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::{problems, template, upgrade_votes};
use crate::crd::{NodeType, StellarNode};
use crate::kubernetes::template_edit;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;

/// The annotations that identify a pod template, apart from its restarts for peers.
const TEMPLATE_IDENTITY: [&str; 3] = [labels::SPEC_HASH, labels::RESTART, labels::APPLIED_EDIT];

/// A node's place in a rollout. Of several nodes, that with the first phase explains a delay best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The pod is being replaced, or the new pod is not Ready yet.
    Updating,
    /// The pod has the current spec, but does not run.
    NotRunning,
    /// The pod runs the current spec, but its restart has not ended. It may still fail its trial.
    OnTrial,
    /// A change has yet to reach the pod template.
    Queued,
    Current,
}

/// The state of one active StellarNode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeState {
    pub(super) name: String,
    pub(super) generation: Option<i64>,
    pub(super) phase: Phase,
    /// What the node is doing or waiting for.
    pub(super) message: String,
    /// Whether the node will stay in its phase until the user acts.
    pub(super) needs_user: bool,
    /// Whether a change is being rolled out to the node, as opposed to its first start.
    pub(super) is_changing: bool,
    /// Whether the node takes turns with the other validators of its organisation, which may run in other clusters.
    pub(super) has_organisation: bool,
    /// Those of them that are not in consensus, perhaps because it is their turn.
    pub(super) missing_members: Vec<String>,
}

/// Returns the state of each node of the network that should be running.
pub(super) fn node_states(namespace: &Namespace, network: &SelectedNetwork) -> Vec<NodeState> {
    let nodes = namespace.nodes.iter();
    let nodes = network.filter(nodes.map(|node| (Component::from_node(node), node)).collect());
    nodes
        .into_iter()
        .filter(|(_, node)| is_active(node))
        .map(|(_, node)| node_state(namespace, node))
        .collect()
}

fn is_validator(node: &StellarNode) -> bool {
    node.spec.node_type == NodeType::Validator
}

fn is_active(node: &StellarNode) -> bool {
    let spec = &node.spec;
    let has_replicas = is_validator(node) || spec.replicas > 0;
    has_replicas && !spec.suspended && node.metadata.deletion_timestamp.is_none()
}

fn node_state(namespace: &Namespace, node: &StellarNode) -> NodeState {
    let (phase, message) = find_phase(namespace, node);
    let required_action = required_action(node);

    let has_run_before = node.metadata.generation > Some(1)
        || node.annotations().contains_key(labels::RESTART)
        || is_true(node, ConditionType::Joined.as_str());
    let config = node.spec.validator_config.as_ref();
    let organisation = node.status.as_ref().and_then(|status| status.organisation.as_ref());
    NodeState {
        name: node.name_any(),
        generation: node.metadata.generation,
        phase,
        message: required_action.unwrap_or(message).to_owned(),
        needs_user: required_action.is_some(),
        is_changing: phase == Phase::Queued || (phase == Phase::Updating && has_run_before),
        has_organisation: config.is_some_and(|config| config.home_domain.is_some()),
        missing_members: organisation.map_or_default(|status| status.missing.clone()),
    }
}

/// Returns the node's phase, and a message that explains it.
fn find_phase<'a>(namespace: &Namespace, node: &'a StellarNode) -> (Phase, &'a str) {
    let update = find(node, ConditionType::UpdatePending, "True");
    let replacement = find(node, ConditionType::Progressing, "True");
    let hold = find(node, ConditionType::Progressing, "False")
        .filter(|hold| hold.reason != <&str>::from(Progressing::RolloutComplete));
    let blocked_pod = find(node, ConditionType::PodBlocked, "True");

    if let Some(update) = update {
        let has_slot = update.reason == <&str>::from(UpdatePending::Rolling);
        return (if has_slot { Phase::Updating } else { Phase::Queued }, update.message);
    }
    if let Some(replacement) = replacement {
        return (Phase::Updating, blocked_pod.unwrap_or(replacement).message);
    }
    if let Some(hold) = hold {
        return (Phase::Queued, hold.message);
    }
    if let Some(unreported) = find_unreported_change(namespace, node) {
        return unreported;
    }

    let never_ready =
        find(node, ConditionType::Joined, "False").filter(|joined| joined.reason == <&str>::from(Joined::NeverReady));
    if let Some(cause) = blocked_pod.or(never_ready) {
        return (Phase::NotRunning, cause.message);
    }
    match find_unfinished_restart(node) {
        // A revert returns to the StatefulSet's current revision, so `Progressing` does not cover its new pod.
        Some(restart) if find(node, ConditionType::Voting, "False").is_some() => (Phase::Updating, restart.message),
        Some(restart) => (Phase::OnTrial, restart.message),
        None => (Phase::Current, ""),
    }
}

/// Finds the condition that shows a restart in progress. An overdue restart is `Stalled` instead of `Reconciling`.
fn find_unfinished_restart(node: &StellarNode) -> Option<Condition<'_>> {
    if find(node, ConditionType::Stalled, "True").is_some() {
        return find(node, ConditionType::RolloutStalled, "True");
    }
    find(node, ConditionType::Reconciling, "True")
        .filter(|restart| restart.reason == <&str>::from(Reconciling::Progressing))
}

/// Finds a condition that this operator writes. With `--no-node-controller`, another operator writes some of the types.
fn find<'a>(node: &'a StellarNode, condition_type: ConditionType, status: &str) -> Option<Condition<'a>> {
    let mut conditions = Condition::stored(node).map(|(condition, _)| condition);
    conditions.find(|condition| condition.has_type(condition_type) && condition.status == status)
}

/// Finds a request, an edit or a new template that has not reached the node's pods, although no condition says so yet.
fn find_unreported_change(namespace: &Namespace, node: &StellarNode) -> Option<(Phase, &'static str)> {
    let name = node.name_any();
    let set = namespace.stateful_sets.iter().find(|set| set.name_any() == name);
    let mut pods = namespace.pods.iter().filter(|pod| {
        let is_built_by_operator = pod.annotations().contains_key(labels::SPEC_HASH);
        pod.labels().get(labels::INSTANCE) == Some(&name) && is_built_by_operator && !pod.has_ended()
    });

    if set.is_some_and(|set| pods.clone().any(|pod| has_older_template(pod, set))) {
        return Some((Phase::Updating, "waiting for the pod to be replaced"));
    }
    if set.is_some_and(has_waiting_edit) {
        return Some((Phase::Queued, "another program edited the StatefulSet"));
    }
    if pods.any(|pod| predates_restart_request(pod, node)) {
        return Some((Phase::Queued, "a restart was requested"));
    }
    None
}

fn has_older_template(pod: &Pod, set: &StatefulSet) -> bool {
    TEMPLATE_IDENTITY
        .into_iter()
        .any(|name| pod.annotations().get(name) != set.template_annotation(name))
}

fn has_waiting_edit(set: &StatefulSet) -> bool {
    let applied = set.template_annotation(labels::APPLIED_EDIT);
    template::waiting_edit(set).is_some_and(|edit| applied.and_then(|text| template_edit::id(text)) != Some(edit))
}

fn predates_restart_request(pod: &Pod, node: &StellarNode) -> bool {
    let Some(request) = node.annotations().get(labels::RESTART) else {
        return false;
    };
    match pod.annotations().get(labels::RESTART) {
        Some(applied) => template::requested_restart(node).as_ref() != Some(applied),
        // A Horizon or RPC pod without the annotation is replaced only for a request with this prefix.
        None => is_validator(node) || request.starts_with(labels::REBUILD_PREFIX),
    }
}

/// Returns what the user has to do before the node can come to run its spec.
fn required_action(node: &StellarNode) -> Option<&str> {
    let stalled = find_condition(node, ConditionType::Stalled.as_str()).filter(|stalled| stalled.status == "True")?;
    if stops_rollout(node, &stalled.reason) {
        return Some(&stalled.message);
    }

    // `Stalled` has room for one cause only.
    [ConditionType::UpdatePending, ConditionType::RolloutStalled]
        .into_iter()
        .filter_map(|condition_type| find(node, condition_type, "True"))
        .find(|condition| condition.severity == Severity::NeedsUser)
        .map(|condition| condition.message)
}

/// Returns `false` for the causes of `Stalled` despite which a rollout goes on. `cause` is the type of a condition.
fn stops_rollout(node: &StellarNode, cause: &str) -> bool {
    match cause {
        problems::BACKUP | upgrade_votes::CONDITION => false,
        // A volume that is running low stops nothing yet.
        problems::STORAGE => !is_true(node, ConditionType::Voting.as_str()),
        // A small network halts for each restart.
        ledger_condition::CONDITION => {
            LedgerCondition::from_node(node).is_none_or(|ledger| ledger.reason != LedgerReason::Halted)
        }
        _ => cause != ConditionType::PeersReady.as_str(),
    }
}
