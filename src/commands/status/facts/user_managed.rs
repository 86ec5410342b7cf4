//! Derives a user-managed node's facts from the plan that `peers` computes.

use super::{Kind, Node, Objects, Restart, pods};
use crate::commands::problems::Problem;
use crate::controller::discovery::decide::Plan;
use crate::controller::model::conditions::UpdatePending;
use crate::controller::model::severity::Severity;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::user_managed::UserManagedNode;
use crate::controller::rollout::restart::Phase;
use crate::controller::user_managed::condition::ConnectedCondition;
use crate::crd::{self, PeersStatus};

/// Returns the user-managed nodes of the selected peer lists, each with the network of its list.
pub(super) fn read(objects: &Objects<'_>, is_selected: impl Fn(&str) -> bool) -> Vec<(Option<crd::Network>, Node)> {
    let mut nodes = Vec::new();
    for (operator, plan) in objects.plans {
        for (validator, node) in operator.observed.user_managed_nodes() {
            if !is_selected(&validator.list.name) {
                continue;
            }

            let peer_list = operator.observed.snapshot.list(&validator.list);
            let listed = peer_list.and_then(|list| list.list.as_ref()?.network.as_deref());
            let reported = Some(validator.network.passphrase()).filter(|passphrase| !passphrase.is_empty());
            let passphrase = listed.or(reported).map(crd::Network::parse);
            nodes.push((passphrase, read_node(objects, plan, validator, node)));
        }
    }

    nodes.sort_by_key(|(passphrase, _)| passphrase.is_none());
    nodes
}

fn read_node(objects: &Objects<'_>, plan: &Plan, validator: &Validator, node: &UserManagedNode) -> Node {
    let pod = validator.pod.as_ref();
    let pods = pods::find(objects, |other| {
        pod.is_some_and(|pod| other.metadata.uid.as_ref() == Some(&pod.uid))
    });
    let up_since = node.availability(pod).up_since();
    let status = plan.user_managed.statuses.get(&validator.id);

    let condition = status.map(|(condition, _)| condition);
    let problem = condition
        .filter(|condition| condition.severity > Severity::Healthy)
        .map(|condition| Problem::new(condition.severity, condition.reason, &condition.message));
    let described = pods::describe(objects, &validator.id.name, Some(validator.created), &pods);

    // The user's readiness probe says nothing about votes, so the times come from the sidecar's last report.
    let reported_since = node.recorded_status_for(pod).map(|status| status.since);
    // The operator stores that report on the StatefulSet, so an orphaned pod has none.
    let is_orphan = node.is_orphaned && validator.workload.is_none();
    Node {
        kind: if is_orphan {
            Kind::Unknown
        } else if node.is_expected_to_vote() {
            Kind::Validator
        } else {
            Kind::Watcher
        },
        is_user_managed: true,
        is_stopped: !validator.is_wanted() && !is_orphan,
        is_ready: up_since.is_some(),
        counts_in_tolerance: validator.is_voting(),
        since: up_since
            .or(reported_since)
            .or(described.since)
            .or(validator.stopped_at()),
        starting_since: Some(validator.created),
        has_voted: validator.has_voted_since_joining() || proven_revision(node).is_some(),
        restart: find_restart(plan, validator, node, status),
        has_revert_advice: node.restarts_by_pod_deletion()
            && plan.rollout.phase(&validator.id) == Some(Phase::Replacing),
        problems: Vec::from_iter(problem),
        ..described
    }
}

fn find_restart(
    plan: &Plan,
    validator: &Validator,
    node: &UserManagedNode,
    status: Option<&(ConnectedCondition, PeersStatus)>,
) -> Option<Restart> {
    let workload = validator.workload.as_ref().filter(|_| validator.is_wanted())?;
    let pod = validator.pod.as_ref();
    let is_up = node.availability(pod).is_up();

    let is_queued = status.is_some_and(|(condition, peers)| {
        peers.pending_restart.is_some() || condition.reason == <&str>::from(UpdatePending::WaitsForTurn)
    });
    let is_requested = node.stateful_set.requested_restart.is_some()
        || pod.is_some_and(|pod| node.pod_to_replace.as_ref() == Some(&pod.uid));
    let is_pending = is_queued || is_requested || validator.is_outdated() || (is_up && !workload.is_spec_observed());

    // Without the Leases, the evidence of a restart is a template with which the node has not been up yet.
    let is_unproven = proven_revision(node).is_some_and(|proven| workload.update_revision.as_ref() != Some(proven));
    if let Some(phase) = plan.rollout.phase(&validator.id) {
        Some(Restart::in_slot(phase, is_pending))
    } else if is_unproven && !is_up && !validator.is_outdated() {
        Some(Restart::Running)
    } else {
        is_pending.then_some(Restart::Waiting)
    }
}

/// Returns the revision with which a protected node was last up.
fn proven_revision(node: &UserManagedNode) -> Option<&String> {
    node.proven.as_ref()?.revision.as_ref()
}
