//! `Reconciling` and `Stalled`: the conditions by which kstatus tells whether a node is done. Flux, Helm and the health
//! script for Argo CD wait by it. Pure.
//!
//! At most one of them is there. A node with neither is done once its condition `Ready` is True. docs/gitops.md has the
//! table.

use jiff::Timestamp;

use crate::controller::model::conditions::{ConditionType, Finding, PeersReady, Reconciling, Stalled};
use crate::controller::model::severity::Condition;
use crate::controller::model::snapshot::{Pod, Validator};
use crate::controller::model::times::{BLOCKED_POD_TIMEOUT, is_past, later};
use crate::controller::model::verdict::Progress;
use crate::controller::observe::consumer_pods::stored_fault;
use crate::controller::observe::convert::last_modified;
use crate::controller::rollout::needs::{Need, Wait};
use crate::crd::StellarNode;

/// The condition of a Horizon or SorobanRpc, from what the controller found.
pub(super) fn consumer_condition(findings: &[Finding]) -> Option<Finding> {
    of_progress(Progress::found(findings))
}

/// What discovery has found wrong with the pods of a Horizon or SorobanRpc, and from when that stalls it. A change of the
/// node may be the correction, so the time begins again.
pub(crate) fn consumer_stall(node: &StellarNode) -> Option<(Condition<'_>, Timestamp)> {
    let (fault, since) = stored_fault(node)?;
    Some((
        fault,
        later(
            last_modified(node).map_or(since, |changed| changed.max(since)),
            BLOCKED_POD_TIMEOUT,
        ),
    ))
}

/// Whether the pod of a validator is of its present spec. What is wrong with an older pod may be what the new one corrects.
pub(crate) fn pod_matches_spec(validator: &Validator, findings: &[Finding]) -> bool {
    let is_outdated = |pod: &Pod| {
        let workload = validator.workload.as_ref();
        workload.is_none_or(|workload| !workload.observed || workload.is_outdated(pod))
    };
    let is_pending = |one: &Finding| one.condition() == ConditionType::UpdatePending && one.status;
    !findings.iter().any(is_pending) && !validator.pod.as_ref().is_some_and(is_outdated)
}

fn of_progress(progress: Progress) -> Option<Finding> {
    match progress {
        Progress::Done => None,
        Progress::Moving(message) => Some(Finding::new(Reconciling::Progressing, true, message)),
        Progress::Stalled(reason, message) => Some(Finding::new(reason, true, message)),
    }
}

/// The condition of a validator, from what discovery found of it, and what the controller said before.
pub(super) fn validator_condition(
    now: Timestamp,
    validator: &Validator,
    findings: &[Finding],
    needs: &[Need],
    has_slot: bool,
) -> Option<Finding> {
    let told = validator.verdict.progress.clone();
    if !validator.is_wanted() || matches!(told, Progress::Stalled(..)) {
        let stops = || Finding::new(Reconciling::Progressing, true, "its pod is being stopped");
        return of_progress(told).or_else(|| validator.pod.as_ref().map(|_| stops()));
    }
    let find = |about: ConditionType| findings.iter().find(|one| one.condition() == about);
    let stalled = |reason: Stalled, why: &Finding| Some(Finding::new(reason, true, why.message.clone()));
    let moving = |reason: Reconciling, why: &Finding| Some(Finding::new(reason, true, why.message.clone()));
    let update = find(ConditionType::UpdatePending).filter(|update| update.status);
    let restart = find(ConditionType::PeersReady).filter(|peers| peers.reason == PeersReady::RestartPending.into());
    let is_of_its_spec = pod_matches_spec(validator, findings);
    let blocked = find(ConditionType::PodBlocked).filter(|blocked| blocked.warns && is_of_its_spec);
    if let Some(blocked) = blocked {
        let silent_since = validator.pod.as_ref().and_then(|pod| pod.silent_since);
        return match silent_since.is_none_or(|since| is_past(since, BLOCKED_POD_TIMEOUT, now)) {
            true => stalled(Stalled::PodBlocked, blocked),
            false => moving(Reconciling::Progressing, blocked),
        };
    }
    let waits_for_person = needs.iter().any(|need| matches!(need.wait, Some(Wait::ForPerson(_))));
    if let Some(update) = update.filter(|_| waits_for_person) {
        return stalled(Stalled::UpdatePending, update);
    }
    if let Some(restart) = restart.filter(|_| waits_for_person) {
        return stalled(Stalled::PeersReady, restart);
    }
    let others = find(ConditionType::RolloutStalled).filter(|_| has_slot || !needs.is_empty());
    if let Some(rollout) = others {
        return stalled(Stalled::RolloutStalled, rollout);
    }
    if let Some(update) = update {
        return moving(Reconciling::UpdatePending, update);
    }
    if let Some(restart) = restart {
        return moving(Reconciling::PeersReady, restart);
    }
    let is_replaced = has_slot || !is_of_its_spec;
    of_progress(told).or_else(|| {
        is_replaced.then(|| {
            Finding::new(
                Reconciling::Progressing,
                true,
                "its pod is being replaced, and its slot is not over",
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::discovery::decide::decide;
    use crate::controller::model::conditions::PodBlocked;
    use crate::controller::model::options::Options;
    use crate::controller::model::snapshot::Blocked;
    use crate::controller::samples::{at, member, pod, published, snapshot, with_list, workload};
    use crate::peers::NodeId;

    type Case = (&'static str, fn(&mut Validator), Option<(&'static str, &'static str)>);

    fn change_spec(node: &mut Validator) {
        node.spec_hash = Some("new".to_owned());
        workload(node).spec_hash = Some("old".to_owned());
    }

    fn block(node: &mut Validator, passes: bool) {
        let blocked = Blocked {
            reason: PodBlocked::ImagePullBackOff,
            message: "no such image".to_owned(),
            passes,
        };
        (pod(node).voting_since, pod(node).ready, pod(node).blocked) = (None, false, Some(blocked));
    }

    fn revise(node: &mut Validator) {
        (workload(node).update_revision, pod(node).revision) = (Some("2".to_owned()), Some("1".to_owned()));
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
                    pod(node).silent_since = Some(at(900));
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
            all.iter_mut().for_each(|node| pod(node).voting_since = Some(at(10)));
            change(&mut all[0]);
            let list = published(&[("a", "10.0.0.1"), ("b", "10.0.0.2")]);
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
