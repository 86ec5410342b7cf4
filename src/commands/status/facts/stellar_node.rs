//! Derives a StellarNode's facts from the status that the operator stored.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;

use super::{Kind, Node, Objects, Restart, pods};
use crate::commands::network::{Component, Role};
use crate::commands::problems::{PendingPlan, Problem};
use crate::controller::cached_node::CachedNode;
use crate::controller::model::conditions::{ConditionType, PeersReady, Progressing, Reconciling, UpdatePending};
use crate::controller::model::problems::ProblemReason;
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::snapshot::{Cause, Validator};
use crate::controller::model::{diagnosis, ledger_condition, problems};
use crate::controller::rollout::restart::Phase;
use crate::crd::{self, StellarNode};
use crate::labels;
use crate::peers::NodeId;

pub(super) fn read(objects: &Objects<'_>, cached: &CachedNode, node: &StellarNode) -> Node {
    let name = node.name_any();
    let id = NodeId::new(objects.namespace, &name);
    let mut validators = objects
        .plans
        .iter()
        .flat_map(|(operator, _)| &operator.observed.snapshot.validators);
    let validator: Option<&Validator> = validators.find(|validator| validator.id == id).map(|found| &**found);

    // Another application's Helm release may have the same instance label.
    let pods = pods::find(objects, |pod| {
        let has_label = |label: &str, value: &str| pod.labels().get(label).is_some_and(|found| found == value);
        let is_ours = has_label(labels::NAME, labels::STELLAR_NODE) || pod.name_any() == labels::pod_name(&name);
        is_ours && has_label(labels::INSTANCE, &name)
    });
    let mut facts = pods::describe(objects, &name, node.creation_timestamp().map(|time| time.0), &pods);

    let role = Component::from_node(node).role;
    facts.is_stopped = node.spec.suspended || node.metadata.deletion_timestamp.is_some();
    if role != Role::Validator {
        facts.kind = Kind::Server(role);
        facts.is_stopped |= node.spec.replicas == 0;
    }

    let status = node.status.clone().unwrap_or_default();
    facts.counts_in_tolerance = validator.is_some_and(Validator::is_voting);
    facts.is_unseen = is_unseen(objects, node, &id);
    facts.has_voted = validator.is_some_and(Validator::has_voted_since_joining)
        || status.recovery.as_ref().is_some_and(|state| state.has_voted);
    facts.missing_members = status
        .organisation
        .iter()
        .flat_map(|organisation| organisation.missing.clone())
        .collect();
    facts.stored = status;
    if pods.is_empty() {
        let not_ready = find_condition(node, ConditionType::Ready).filter(|ready| ready.status == "False");
        facts.since = not_ready.and_then(|ready| Some(ready.last_transition_time.as_ref()?.0));
    }

    let phase = objects.plans.iter().find_map(|(_, plan)| plan.rollout.phase(&id));
    facts.restart = find_restart(node, &facts, &pods, phase);

    // The stored condition does not say whether a blocked pod only waits, for example for a new volume.
    let blocker = pods::blocker(&pods);
    let is_blocked_briefly = match validator.and_then(Validator::blocked) {
        Some(blocked) => blocked.is_transient(),
        None => blocker
            .as_ref()
            .is_some_and(|problem| problem.severity == Severity::Waiting),
    };
    facts.problems = stored_problems(cached, node, facts.is_ready, is_blocked_briefly);

    // An operator that is down, perhaps with the same machine, has stored nothing about these failures.
    if facts
        .problems
        .iter()
        .all(|problem| problem.severity < Severity::NeedsUser)
    {
        let mut planned = objects
            .plans
            .iter()
            .filter_map(|(_, plan)| plan.problems.get(&id))
            .flatten();
        let failure = planned.find(|problem| {
            matches!(
                problem.reason,
                ProblemReason::MachineUnreachable | ProblemReason::PvcDeleted
            )
        });
        let failure = failure.map(|problem| to_problem(&Condition::from(problem)));
        let failure = failure.or(blocker.filter(|problem| problem.severity == Severity::NeedsUser));
        facts.problems.splice(..0, failure);
    }
    facts
}

/// Returns `true` if the status describes an older spec, or does not reflect a restart request.
fn is_unseen(objects: &Objects<'_>, node: &StellarNode, id: &NodeId) -> bool {
    let Some(status) = &node.status else { return true };

    // With `--no-node-controller`, the operator writes the generation only into its conditions.
    let has_other_controller = objects
        .plans
        .iter()
        .any(|(operator, _)| operator.options.no_node_controller);
    let generation = if has_other_controller {
        status
            .conditions
            .iter()
            .filter_map(|condition| condition.observed_generation)
            .max()
    } else {
        status.observed_generation
    };

    // A restart request is an annotation, which does not change the generation.
    let planned = objects.plans.iter().find_map(|(_, plan)| plan.reports.get(id));
    let planned_restart = planned.and_then(|report| report.peers.pending_restart.as_deref());
    let has_stored_restart = status
        .peers
        .as_ref()
        .is_some_and(|peers| peers.pending_restart.is_some());

    generation < node.metadata.generation
        || (planned_restart == Some(Cause::SpecChanged.as_str()) && !has_stored_restart)
}

fn find_condition(node: &StellarNode, condition_type: ConditionType) -> Option<&crd::Condition> {
    let conditions = &node.status.as_ref()?.conditions;
    conditions
        .iter()
        .find(|condition| condition.r#type == condition_type.as_str())
}

/// Returns the reason of a condition, if that condition has the given status.
fn reason<'a>(node: &'a StellarNode, condition_type: ConditionType, status: &str) -> Option<&'a str> {
    let condition = find_condition(node, condition_type)?;
    (condition.status == status).then_some(&condition.reason)
}

fn find_restart(node: &StellarNode, facts: &Node, pods: &[&Pod], phase: Option<Phase>) -> Option<Restart> {
    // A recovery replaces pods too, but that is no rollout.
    let recovery = facts.stored.recovery.as_ref();
    if facts.is_stopped || recovery.is_some_and(|recovery| recovery.plan.is_some()) {
        return None;
    }

    let is_replacing_pod = reason(node, ConditionType::Progressing, "True") == Some(Progressing::RollingOut.into());
    if facts.kind != Kind::Validator {
        return (is_replacing_pod && facts.is_ready && pods.len() > 1).then_some(Restart::Running);
    }

    let update = reason(node, ConditionType::UpdatePending, "True");
    let is_pending =
        update.is_some() || reason(node, ConditionType::PeersReady, "False") == Some(PeersReady::RestartPending.into());
    if let Some(phase) = phase {
        return Some(Restart::in_slot(phase, is_pending));
    }

    // Without access to the Leases, the evidence is the status, which trails the pod.
    let is_stopping = pods.iter().all(|pod| pod.metadata.deletion_timestamp.is_some());
    let has_begun = (is_pending && is_stopping) || (is_replacing_pod && facts.has_voted);
    let is_unfinished = reason(node, ConditionType::Reconciling, "True") == Some(Reconciling::Progressing.into());

    if update == Some(UpdatePending::Rolling.into()) || (has_begun && !facts.is_ready) {
        Some(Restart::Running)
    } else if is_pending {
        Some(Restart::Waiting)
    } else if facts.is_ready && is_unfinished && !is_replacing_pod {
        Some(Restart::OnTrial)
    } else {
        None
    }
}

/// Returns the condition that best explains the node's state, followed by those that the user should see regardless.
fn stored_problems(cached: &CachedNode, node: &StellarNode, is_ready: bool, is_blocked_briefly: bool) -> Vec<Problem> {
    // `Stalled` repeats the condition that its reason names, and says that the user has to act.
    let stalled = find_condition(node, ConditionType::Stalled).filter(|stalled| stalled.status == "True");
    let mut conditions = Vec::new();
    for (mut condition, _) in Condition::stored(node) {
        if stalled.is_some_and(|stalled| stalled.reason == condition.r#type) {
            condition.severity = Severity::NeedsUser;
        } else if condition.has_type(ConditionType::PodBlocked) && is_blocked_briefly {
            condition.severity = Severity::Waiting;
        }
        if !condition.has_type(ConditionType::Stalled) {
            conditions.push(condition);
        }
    }

    // While a node is down, the state of its peers and of its update says little.
    let causes = conditions.iter().copied().filter(|condition| {
        is_ready
            || condition.severity == Severity::NeedsUser
            || condition.has_type(ConditionType::PodBlocked)
            || condition.has_type(ConditionType::Voting)
            || condition.r#type == ledger_condition::CONDITION
    });
    let cause = diagnosis::diagnose(causes).or_else(|| diagnosis::diagnose(conditions.iter().copied()));
    let others = conditions.iter().filter(|condition| {
        let is_notice = condition.severity == Severity::Healthy && condition.warns;
        Some(**condition) != cause && (is_notice || [problems::BACKUP, problems::SIDECAR].contains(&condition.r#type))
    });
    let mut problems: Vec<Problem> = cause.iter().chain(others).map(to_problem).collect();

    if let Some(first) = problems.first_mut() {
        first.plan = PendingPlan::from_node(cached, &first.reason);
    }
    // A newer operator may be stalled by a condition that this program does not know.
    if let Some(stalled) = stalled
        && cause.is_none_or(|cause| cause.severity < Severity::NeedsUser)
    {
        problems.insert(0, Problem::new(Severity::NeedsUser, &stalled.reason, &stalled.message));
    }
    problems
}

fn to_problem(condition: &Condition<'_>) -> Problem {
    Problem::new(condition.severity, condition.reason, condition.message)
}
