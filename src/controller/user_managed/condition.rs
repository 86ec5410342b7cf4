//! The one condition of a guest: the gravest thing that is known of it. `docs/own-statefulsets.md` lists the reasons.

use std::cmp::Reverse;

use jiff::Timestamp;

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

/// The reason of a guest that serves its peers and closes no ledgers.
pub(crate) const NOT_IN_SYNC: &str = "NotInSync";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectedCondition {
    pub(crate) severity: Severity,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl ConnectedCondition {
    pub(crate) fn status(&self) -> &'static str {
        match self.severity {
            Healthy => "True",
            Waiting => "Unknown",
            NeedsUser => "False",
        }
    }
}

pub(super) fn says(severity: Severity, reason: &'static str, message: &str) -> ConnectedCondition {
    ConnectedCondition {
        severity,
        reason,
        message: plain(message),
    }
}

/// The condition, and when it begins to need a person. `report` is what discovery found of a validator.
pub(super) fn evaluate(
    observed: &Observed,
    options: &Options,
    validator: &Validator,
    guest: &UserManagedNode,
    report: Option<&PeersReport>,
    decided: &GroupDecisions,
) -> (ConnectedCondition, Option<Timestamp>) {
    let snapshot = &observed.snapshot;
    if let Some(condition) = of_stateful_set(validator, guest) {
        return (condition, None);
    }
    let turn = decided.restart_statuses.get(&validator.uid);
    if let Some(turn) = turn.filter(|turn| turn.may_fix_pod) {
        return (turn.condition.clone(), None);
    }
    let shared = observed.shared_keys.get(&validator.id).map(|shared| {
        let message = format!(
            "its key {} also runs in {}, which harms consensus: stop one of them at once, and give it a seed of its own",
            shared.key,
            shared.pods.join(", ")
        );
        says(NeedsUser, "SeedInUse", &message)
    });
    let blocked = validator.blocked().map(|why| {
        let annotation = match why.reason {
            _ if guest.is_sidecar_running => None,
            PodBlocked::ImagePullBackOff => Some(("pull secret", labels::SIDECAR_PULL_SECRET)),
            PodBlocked::PodRefused => Some(("resources", labels::SIDECAR_RESOURCES)),
            _ => None,
        };
        let advice = annotation.map(|(what, name)| format!("; the annotation {name} sets the {what} of its sidecar"));
        says(
            if why.passes { Waiting } else { NeedsUser },
            why.reason.into(),
            &format!("{}{}", why.message, advice.unwrap_or_default()),
        )
    });
    let (mut state, due) = of_state(snapshot, options, validator, guest);
    let budget = decided
        .drains
        .budgets
        .get(&validator.list)
        .filter(|_| guest.budget_label.is_some() && turn.is_none());
    let awaited = budget
        .and_then(|budget| budget.awaited.as_ref())
        .filter(|awaited| **awaited != validator.id || !validator.is_voting());
    let is_closed =
        budget.is_some_and(|budget| observed.user_managed_budgets.get(&validator.list) >= Some(&budget.pods));
    let until = match awaited {
        Some(awaited) => Some(format!("{awaited} votes and is Ready")),
        None => is_closed.then(|| "its network can spare it".to_owned()),
    };
    if let Some((until, command)) = until.zip(restart_status::delete_command(validator)) {
        state.message += &format!("; a drain waits until {until}; to move it anyway: {command}");
    }
    let findings = report.iter().flat_map(|report| &report.conditions);
    let findings =
        findings.filter(|one| !guest.restarts_by_pod_deletion() || one.condition() == ConditionType::Reachable);
    if let Some(restart) = findings
        .clone()
        .find(|one| one.reason == PeersReady::RestartPending.into())
        .filter(|_| due.is_none())
    {
        state.message = format!("{}; {}", state.message, restart.message);
    }
    let held = restarts::requested_restart(snapshot, options, validator, guest).and_then(|need| match need.wait? {
        Wait::ForPerson(why) => Some(says(
            NeedsUser,
            "WaitsForPerson",
            &format!("a restart was requested; {why}"),
        )),
        Wait::For(_) | Wait::Until(..) => None,
    });
    let wait = turn
        .filter(|turn| turn.condition.severity == Waiting)
        .map(|turn| &turn.condition);
    let turn = turn.map(|turn| turn.condition.clone());
    let first = [shared, blocked, turn, of_list(snapshot, validator), Some(state.clone())]
        .into_iter()
        .flatten();
    let all = first.chain(findings.filter_map(of_restart)).chain(held);
    let mut gravest = all.min_by_key(|one| Reverse(one.severity)).unwrap_or(state);
    // The change that waits may be the cure of a graver fault.
    if let Some(wait) = wait.filter(|wait| wait.reason != gravest.reason) {
        gravest.message += &format!("; {}", wait.message);
    }
    (gravest, due)
}

fn of_stateful_set(validator: &Validator, guest: &UserManagedNode) -> Option<ConnectedCondition> {
    let (namespace, name) = (&validator.id.namespace, validator.stateful_set());
    let leaving = || {
        says(
            Waiting,
            "Leaving",
            "it has left its list, and its pod has not ended yet",
        )
    };
    let Some(workload) = validator.workload.as_ref().filter(|_| !validator.deleting) else {
        return Some(leaving());
    };
    let (reason, message) = if let Some(node) = &guest.stateful_set.claimed_by {
        (
            "NameInUse",
            format!(
                "StellarNode {node} already covers this StatefulSet, so {} has no effect: delete that StellarNode",
                labels::JOIN
            ),
        )
    } else if guest.stateful_set.replicas > MAX_PODS && guest.has_distinct_seeds() {
        (
            "TooManyPods",
            format!(
                "it asks for too many pods: kubectl scale statefulset {name} --namespace {namespace} --replicas {MAX_PODS}"
            ),
        )
    } else if guest.stateful_set.replicas > 1 && !guest.has_distinct_seeds() && guest.stateful_set.is_admitted {
        (
            "SecondPod",
            format!(
                "it asks for several pods, and two with one seed harm consensus: kubectl scale statefulset {name} --namespace {namespace} --replicas 1. If each has its own seed, add the annotation {}: \"true\"",
                labels::DISTINCT_SEEDS
            ),
        )
    } else if !guest.stateful_set.is_admitted {
        (
            "NotAdmitted",
            format!(
                "it was stored while the webhook was down, so its label and annotations have no effect. To apply them, which replaces its pods: \
             kubectl rollout restart statefulset {name} --namespace {namespace}"
            ),
        )
    } else if workload.replicas == 0 && guest.ordinal > 0 {
        return Some(leaving());
    } else if workload.replicas == 0 {
        return Some(says(Healthy, "Stopped", "it is scaled to 0"));
    } else if workload.waits_for_person
        && !guest.is_protected()
        && validator.pod.is_none()
        && validator.blocked().is_none()
    {
        return Some(says(
            Waiting,
            "Starting",
            "it has no pod with the sidecar. Its updateStrategy replaces no pod: delete an older one yourself",
        ));
    } else {
        return None;
    };
    Some(says(NeedsUser, reason, &message))
}

fn of_list(snapshot: &Snapshot, validator: &Validator) -> Option<ConnectedCondition> {
    let (published, name, label) = (snapshot.list(&validator.list)?, &validator.list.name, labels::JOIN);
    if !published.ours {
        let message = format!(
            "ConfigMap {name} is not managed by {}: name another one in the label {label}",
            labels::OPERATOR
        );
        return Some(says(NeedsUser, PeersReady::NotOurs.into(), &message));
    }
    let other = published
        .list
        .as_ref()?
        .network
        .as_ref()
        .filter(|_| published_peer_list(snapshot, validator).is_none())?;
    let message = format!(
        "ConfigMap {name} serves {}, and its stellar-core is on {}: correct NETWORK_PASSPHRASE, or name another list in the label {label}",
        Network::parse(other).display_name(),
        validator.network.display_name()
    );
    Some(says(NeedsUser, PeersReady::NetworkConflict.into(), &message))
}

fn of_restart(finding: &Finding) -> Option<ConnectedCondition> {
    let Condition {
        severity,
        reason,
        message,
        ..
    } = finding.into();
    let counts = matches!(
        finding.condition(),
        ConditionType::UpdatePending | ConditionType::RolloutStalled | ConditionType::Reachable
    );
    counts.then(|| says(severity, reason, message))
}

/// Each state but the last is part of a start, and needs a person only if it lasts.
fn of_state(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    guest: &UserManagedNode,
) -> (ConnectedCondition, Option<Timestamp>) {
    let Some((standing, added)) = guest
        .recorded_status_for(validator.pod.as_ref())
        .zip(guest.stateful_set.injected.as_ref())
    else {
        let message = match &validator.pod {
            None if guest.is_protected() => "it waits for its pod",
            Some(_) if guest.lacks_sidecar => "its pod has no sidecar, and counts by its readiness",
            None => {
                "it has no pod with the sidecar yet. With podManagementPolicy OrderedReady, delete an older pod that is not Ready"
            }
            Some(pod) if pod.deleting => "its pod is stopping, and a new one follows",
            Some(_) => "the operator has not heard from its pod yet",
        };
        return (says(Waiting, "Starting", message), None);
    };
    let (peer, command, health) = (added.peer_port, added.command_port, labels::HEALTH_PORT);
    let (short, long) = (options.propagation, options.catch_up.saturating_mul(2));
    let (reason, patience, message) = match standing.state {
        State::Unanswered => (
            "SidecarUnreachable",
            short,
            format!(
                "its sidecar does not answer: let the operator reach port {health} of its pod, in each NetworkPolicy and \
                 service mesh"
            ),
        ),
        State::Starting => (
            "Starting",
            long,
            format!("its stellar-core does not answer on port {command} yet"),
        ),
        State::CommandPortClosed => (
            "CommandPortClosed",
            short,
            format!(
                "its stellar-core takes no commands on port {command}, so it gets no peers: set HTTP_PORT={command}, or name its port in the annotation {}",
                labels::COMMAND_PORT
            ),
        ),
        State::PeerPortClosed => (
            "PeerPortClosed",
            short,
            format!(
                "its stellar-core accepts no peers on port {peer}: set PEER_PORT={peer}, or name its port in the annotation {}",
                labels::PEER_PORT
            ),
        ),
        State::Undelivered => (
            "ListNotDelivered",
            short + options.live_wait,
            "its stellar-core has no peer, and has not got the list: see the log of container health".to_owned(),
        ),
        State::InSync if guest.is_watcher() => {
            return (
                says(Healthy, "Watching", "it follows the ledger, and is no validator"),
                None,
            );
        }
        State::InSync if validator.is_voting() => {
            return (says(Healthy, "Voting", "it closes ledgers with its network"), None);
        }
        State::Behind | State::InSync => (
            NOT_IN_SYNC,
            long,
            "its stellar-core waits for its quorum, or catches up: its log says which".to_owned(),
        ),
    };
    let due = Some(later(standing.since, patience)).filter(|due| *due > snapshot.now);
    if due.is_some() && standing.state == State::Undelivered {
        return (says(Waiting, "Starting", "it waits for the list of peers"), due);
    }
    (says(due.map_or(NeedsUser, |_| Waiting), reason, &message), due)
}
