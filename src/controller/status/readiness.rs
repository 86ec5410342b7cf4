//! Derives the `Reconciling` and `Stalled` conditions, which tell GitOps tools whether a node has finished rolling out.
//!
//! The conditions follow the kstatus convention, on which Flux, Helm and the health script for Argo CD rely.
//! `Reconciling` means that the operator is making progress, and `Stalled` that the user has to act. A node has at most
//! one of the two. With neither, it is done once its `Ready` condition is true. docs/gitops.md lists all cases.
//!
//! A `Finding` is a condition that has been computed but not yet written. Its boolean is the status, which is always
//! `true` for these two conditions: a condition that does not apply is omitted.

use jiff::Timestamp;

use crate::controller::model::conditions::{ConditionType, Finding, PeersReady, Reconciling, Stalled};
use crate::controller::model::severity::Condition;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::times::{BLOCKED_POD_TIMEOUT, is_past, later};
use crate::controller::model::verdict::Progress;
use crate::controller::observe::consumer_pods::stored_fault;
use crate::controller::observe::convert::last_modified;
use crate::controller::rollout::needs::{Need, Wait};
use crate::crd::StellarNode;

/// Returns the condition for a Horizon or RPC node, given the StellarNode controller's other conditions.
pub(super) fn consumer_condition(findings: &[Finding]) -> Option<Finding> {
    progress_condition(Progress::found(findings))
}

/// Returns the fault that peer discovery has found in a Horizon or RPC node, and the time at which the node becomes
/// `Stalled` if the fault persists.
pub(crate) fn consumer_stall(node: &StellarNode) -> Option<(Condition<'_>, Timestamp)> {
    let (fault, mut since) = stored_fault(node)?;

    // Any edit of the node may be the fix, so it restarts the timeout.
    if let Some(modified) = last_modified(node) {
        since = since.max(modified);
    }

    Some((fault, later(since, BLOCKED_POD_TIMEOUT)))
}

/// Returns `true` unless the validator has a pending update, or a pod that may be outdated.
///
/// A fault in an outdated pod should not stall the validator, because the new pod may fix it.
pub(crate) fn pod_matches_spec(validator: &Validator, findings: &[Finding]) -> bool {
    let is_update_pending = findings
        .iter()
        .any(|finding| finding.condition() == ConditionType::UpdatePending && finding.status);
    if is_update_pending {
        return false;
    }

    let Some(pod) = &validator.pod else { return true };
    // The pod's revision can be judged only after the StatefulSet controller has `observed` the latest spec.
    let workload = validator.workload.as_ref();
    workload.is_some_and(|workload| workload.is_spec_observed() && !workload.is_outdated(pod))
}

fn progress_condition(progress: Progress) -> Option<Finding> {
    match progress {
        Progress::Done => None,
        Progress::Moving(message) => Some(Finding::new(Reconciling::Progressing, true, message)),
        Progress::Stalled(reason, message) => Some(Finding::new(reason, true, message)),
    }
}

/// Returns the condition for a validator, or `None` if its rollout is done.
///
/// This combines peer discovery's other conditions (`findings`) and the validator's reasons to restart (`needs`) with
/// the progress that the StellarNode controller last reported. The first matching case wins.
pub(super) fn validator_condition(
    now: Timestamp,
    validator: &Validator,
    findings: &[Finding],
    needs: &[Need],
    has_slot: bool,
) -> Option<Finding> {
    let controller_progress = validator.verdict.progress.clone();
    if matches!(controller_progress, Progress::Stalled(..)) {
        return progress_condition(controller_progress);
    }

    let is_active = validator.is_wanted();
    if !is_active {
        if matches!(controller_progress, Progress::Done) && validator.pod.is_some() {
            return Some(Finding::new(Reconciling::Progressing, true, "the pod is being stopped"));
        }
        return progress_condition(controller_progress);
    }

    let is_pod_current = pod_matches_spec(validator, findings);
    if is_pod_current && let Some(condition) = blocked_pod_condition(now, validator, findings) {
        return Some(condition);
    }
    if let Some(condition) = restart_condition(findings, needs, has_slot) {
        return Some(condition);
    }

    // Peer discovery, not the StellarNode controller, replaces pods. The controller can therefore report `Done` before
    // the restart has finished.
    let is_being_replaced = has_slot || !is_pod_current;
    if matches!(controller_progress, Progress::Done) && is_being_replaced {
        let message = "the pod is being replaced, and the restart has not finished";
        return Some(Finding::new(Reconciling::Progressing, true, message));
    }
    progress_condition(controller_progress)
}

/// Reports a pod whose blocker is not expected to clear by itself: `Reconciling` for a grace period, then `Stalled`.
fn blocked_pod_condition(now: Timestamp, validator: &Validator, findings: &[Finding]) -> Option<Finding> {
    // A transient blocker is not marked as a warning.
    let blocked = find(findings, ConditionType::PodBlocked).filter(|blocked| blocked.warns)?;

    // The grace period begins when the pod ceases to be Ready. If that time is unknown, for example because the pod
    // could not be created, the validator is `Stalled` at once.
    let not_voting_since = validator.pod.as_ref().and_then(|pod| pod.silent_since);
    if not_voting_since.is_none_or(|since| is_past(since, BLOCKED_POD_TIMEOUT, now)) {
        return Some(stalled(Stalled::PodBlocked, blocked));
    }
    Some(reconciling(Reconciling::Progressing, blocked))
}

/// Reports a restart for a new template or for peers. The restart is `Stalled` if it needs the user, or if the group's
/// rollout is stuck.
fn restart_condition(findings: &[Finding], needs: &[Need], has_slot: bool) -> Option<Finding> {
    let pending_update = find(findings, ConditionType::UpdatePending).filter(|update| update.status);
    let pending_restart =
        find(findings, ConditionType::PeersReady).filter(|peers| peers.reason == PeersReady::RestartPending.into());

    let is_waiting_for_user = needs.iter().any(|need| matches!(need.wait, Some(Wait::ForPerson(_))));
    if is_waiting_for_user {
        if let Some(update) = pending_update {
            return Some(stalled(Stalled::UpdatePending, update));
        }
        if let Some(restart) = pending_restart {
            return Some(stalled(Stalled::PeersReady, restart));
        }
    }

    let is_part_of_rollout = has_slot || !needs.is_empty();
    if is_part_of_rollout && let Some(rollout) = find(findings, ConditionType::RolloutStalled) {
        return Some(stalled(Stalled::RolloutStalled, rollout));
    }

    if let Some(update) = pending_update {
        return Some(reconciling(Reconciling::UpdatePending, update));
    }
    pending_restart.map(|restart| reconciling(Reconciling::PeersReady, restart))
}

fn find(findings: &[Finding], condition_type: ConditionType) -> Option<&Finding> {
    findings.iter().find(|finding| finding.condition() == condition_type)
}

fn stalled(reason: Stalled, cause: &Finding) -> Finding {
    Finding::new(reason, true, cause.message.clone())
}

fn reconciling(reason: Reconciling, cause: &Finding) -> Finding {
    Finding::new(reason, true, cause.message.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::discovery::decide::decide;
    use crate::controller::model::conditions::PodBlocked;
    use crate::controller::model::options::Options;
    use crate::controller::model::snapshot::Blocked;
    use crate::controller::samples::{at, member, pod_mut, published_list, snapshot, with_list, workload_mut};
    use crate::peers::NodeId;

    type Case = (&'static str, fn(&mut Validator), Option<(&'static str, &'static str)>);

    fn change_spec(node: &mut Validator) {
        node.spec_hash = Some("new".to_owned());
        workload_mut(node).spec_hash = Some("old".to_owned());
    }

    fn block(node: &mut Validator, passes: bool) {
        let blocked = Blocked {
            reason: PodBlocked::ImagePullBackOff,
            message: "no such image".to_owned(),
            passes,
        };
        (pod_mut(node).voting_since, pod_mut(node).ready, pod_mut(node).blocked) = (None, false, Some(blocked));
    }

    fn revise(node: &mut Validator) {
        (workload_mut(node).update_revision, pod_mut(node).revision) = (Some("2".to_owned()), Some("1".to_owned()));
    }

    fn told(node: &mut Validator, progress: Progress) {
        node.verdict.progress = progress;
    }

    #[test]
    fn a_server_stalls_as_soon_as_a_validator_and_not_just_after_a_correction() {
        use crate::controller::status::{horizon_rpc::Serving, node_part};
        let report = Serving {
            suspended: false,
            replicas: 1,
            endpoint: "",
            deployment: None,
        }
        .report();
        for (condition, changed, now, expected) in [
            (["PodBlocked", "True", "ImagePullBackOff"], 0, 129, "Reconciling"),
            (["PodBlocked", "True", "ImagePullBackOff"], 0, 130, "Stalled"),
            (["PodBlocked", "True", "ImagePullBackOff"], 900, 901, "Reconciling"),
            (["ProtocolSupported", "False", "ReleaseTooOld"], 0, 130, "Stalled"),
            (["Ledger", "False", "AwaitingCheckpoint"], 0, 900, "Reconciling"),
            (["Stalled", "True", "PodBlocked"], 0, 900, "Reconciling"),
        ] {
            let [r#type, status, reason] = condition;
            let node = serde_json::json!({
                "metadata": { "managedFields": [{ "time": at(changed) }] },
                "spec": { "nodeType": "Horizon", "network": "testnet", "version": "27" },
                "status": { "conditions": [
                    { "type": r#type, "status": status, "reason": reason, "lastTransitionTime": at(10) },
                ] },
            });
            let part = node_part(&serde_json::from_value(node).unwrap(), &report, at(now)).unwrap();
            assert_eq!(part["conditions"][3]["type"], expected, "{condition:?} at {now}");
        }
    }

    #[test]
    fn a_validator_is_done_when_nothing_is_left_to_roll_out() {
        let reconciling = |reason| Some(("Reconciling", reason));
        let stalled = |reason| Some(("Stalled", reason));
        let cases: [Case; 15] = [
            ("at rest", |_| {}, None),
            ("its spec changed", change_spec, reconciling("UpdatePending")),
            ("paused", |node| node.paused = true, None),
            (
                "paused, and its spec changed",
                |node| {
                    node.paused = true;
                    change_spec(node);
                },
                stalled("UpdatePending"),
            ),
            ("its new pod is on its way", revise, reconciling("Progressing")),
            (
                "its objects are being made",
                |node| told(node, Progress::Moving(String::new())),
                reconciling("Progressing"),
            ),
            (
                "its spec is invalid",
                |node| told(node, Progress::Stalled(Stalled::ConfigInvalid, String::new())),
                stalled("ConfigInvalid"),
            ),
            (
                "its pod does not start",
                |node| block(node, false),
                stalled("PodBlocked"),
            ),
            (
                "its Secret may still come",
                |node| {
                    block(node, false);
                    pod_mut(node).silent_since = Some(at(900));
                },
                reconciling("Progressing"),
            ),
            ("its volume is being made", |node| block(node, true), None),
            (
                "its old pod does not start",
                |node| {
                    block(node, false);
                    revise(node);
                },
                reconciling("Progressing"),
            ),
            (
                "its spec corrects that",
                |node| {
                    block(node, false);
                    change_spec(node);
                },
                reconciling("UpdatePending"),
            ),
            (
                "suspended, with a pod",
                |node| node.suspended = true,
                reconciling("Progressing"),
            ),
            (
                "suspended",
                |node| {
                    node.suspended = true;
                    node.pod = None;
                },
                None,
            ),
            (
                "suspended, with a new spec",
                |node| {
                    node.suspended = true;
                    node.pod = None;
                    change_spec(node);
                },
                None,
            ),
        ];
        for (what, change, expected) in cases {
            let mut all = [("a", "10.0.0.1"), ("b", "10.0.0.2")].map(|(name, ip)| member(name, ip));
            all.iter_mut()
                .for_each(|node| pod_mut(node).voting_since = Some(at(10)));
            change(&mut all[0]);
            let list = published_list(&[("a", "10.0.0.1"), ("b", "10.0.0.2")]);
            let plan = decide(&with_list(snapshot(all.into()), list), &Options::default());
            let conditions = &plan.reports[&NodeId::new("stellar", "a")].conditions;
            let found: Vec<_> = conditions
                .iter()
                .map(|found| (found.condition().as_str(), found.reason.as_str()))
                .filter(|(about, _)| ["Reconciling", "Stalled"].contains(about))
                .collect();
            assert_eq!(found, Vec::from_iter(expected), "{what}");
        }
    }
}
