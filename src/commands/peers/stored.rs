//! Takes from the stored status what only the operator can know: it asks the pods, and may read every claim. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use kube::ResourceExt as _;

use crate::controller::discovery::decide::Plan;
use crate::controller::model::conditions::{ConditionType, Finding, PeersReady, Reason};
use crate::controller::model::problems::Problem;
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::upgrade_votes::{UpgradeStatus, UpgradedReason};
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::gate::Rule;
use crate::controller::rollout::plan::Step;
use crate::crd::{GuardedNode, StellarNode};
use crate::peers::NodeId;

/// The conditions that say what a restart waits for.
const OF_RESTART: [ConditionType; 4] = [
    ConditionType::UpdatePending,
    ConditionType::PeersReady,
    ConditionType::Reconciling,
    ConditionType::Stalled,
];

/// `unread` are the namespaces whose claims the plan lacked.
pub(super) fn fill_in(plan: &mut Plan, observed: &Observed, nodes: &[Arc<GuardedNode>], unread: &BTreeSet<String>) {
    for node in nodes.iter().filter_map(|node| node.0.as_ref().ok()) {
        let id = NodeId::new(node.namespace().unwrap_or_default(), node.name_any());
        let Some(report) = plan.reports.get_mut(&id) else {
            continue;
        };
        report.conditions.extend(findings(node, &[ConditionType::Reachable]));
        plan.problems.insert(id.clone(), Problem::all_from_node(node));
        let rule = plan.rollout.holds.get(&id).map(|hold| hold.rule);
        if plan.organisations.reporters.contains(&id) && rule == Some(Rule::Organisation) {
            take_restart(plan, &id, node);
        }
    }
    let ids = observed.snapshot.validators.iter().map(|validator| &validator.id);
    for (node, note) in ids.filter_map(|id| Some((id, observed.roster.get(id).volume.ledger_condition.as_ref()?))) {
        let needs_answers = Condition::from(note).severity == Severity::NeedsUser;
        if needs_answers || unread.contains(&node.namespace) {
            plan.recovery.conditions.insert(node.clone(), note.clone());
        }
    }
    for (node, status) in &mut plan.upgrades.statuses {
        let generation = |status: &UpgradeStatus| status.condition.as_ref().map(|condition| condition.generation);
        let reason = status.condition.as_ref().map(|condition| condition.reason);
        let stored = &observed.roster.get(node).upgrades.stored_status;
        if reason == Some(UpgradedReason::NotReported) && generation(stored) == generation(status) {
            status.clone_from(stored);
        }
    }
}

/// Replaces what the plan says of a restart that depends on what its pod hears of its organisation.
fn take_restart(plan: &mut Plan, id: &NodeId, node: &StellarNode) {
    let stored = findings(node, &OF_RESTART);
    let pending = stored.iter().find(|one| {
        (one.condition() == ConditionType::UpdatePending && one.status)
            || one.reason == PeersReady::RestartPending.into()
    });
    for slots in plan.slots.values_mut() {
        slots
            .steps
            .retain(|step| !matches!(step, Step::GiveBack(slot) if slot.node == *id));
        if let Some((why, pending)) = slots.waiting.get_mut(id).zip(pending) {
            *why = pending.message.to_string();
        }
    }
    if let Some(report) = plan.reports.get_mut(id).filter(|_| pending.is_some()) {
        report.conditions.retain(|one| !OF_RESTART.contains(&one.condition()));
        report.conditions.extend(stored);
    }
}

/// The stored conditions of these types that are about the present spec.
fn findings(node: &StellarNode, types: &[ConditionType]) -> Vec<Finding> {
    let current = Condition::stored(node).filter(|(one, stored)| {
        stored.observed_generation == node.metadata.generation && types.iter().any(|of| one.has_type(*of))
    });
    let findings = current.filter_map(|(one, _)| {
        let reason = Reason::all()
            .into_iter()
            .find(|reason| one.has_type(reason.into()) && one.reason == reason.as_str())?;
        Some(Finding::new(reason, one.status == "True", one.message.to_owned()))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::peers::rows::{Health, rows};
    use crate::commands::peers::{dry_run, settings::OperatorState};
    use crate::controller::Options;
    use crate::controller::discovery::decide::make_plan;
    use crate::controller::organisation::tests::Cluster;

    #[test]
    fn what_depends_on_the_answer_of_a_pod_comes_from_the_status() {
        for ([r#type, status, reason], generation, expected) in [
            (["UpdatePending", "True", "WaitsForTurn"], 2, Some(Health::Waits)),
            (["UpdatePending", "True", "WaitsForPerson"], 2, Some(Health::Wrong)),
            (["UpdatePending", "True", "WaitsForPerson"], 1, None),
            (["StorageHealthy", "False", "BytesLow"], 2, Some(Health::Wrong)),
            (["ProtocolSupported", "False", "ReleaseTooOld"], 2, Some(Health::Wrong)),
            (["Reachable", "False", "NoAnswer"], 2, Some(Health::Wrong)),
        ] {
            let node = json!({
                "metadata": { "name": "b", "namespace": "stellar", "generation": 2 },
                "spec": { "nodeType": "Validator", "network": "mainnet", "version": "27" },
                "status": { "conditions": [{
                    "type": r#type, "status": status, "reason": reason,
                    "message": "as stored", "observedGeneration": generation,
                }] },
            });
            let (observed, options) = (Cluster::new("mainnet", "b", "abc").0, Options::default());
            let mut plan = make_plan(&observed, &options);
            fill_in(
                &mut plan,
                &observed,
                &[Arc::new(serde_json::from_value(node).unwrap())],
                &BTreeSet::new(),
            );
            let parts = [(
                OperatorState {
                    options,
                    observed,
                    unread_slots: None,
                },
                plan,
            )];
            let (row, next) = (rows(&parts).remove(0), dry_run::render(&parts));
            assert_eq!((row.why == "as stored").then_some(row.health), expected, "{row:?}");
            assert_eq!(
                next.contains("as stored"),
                r#type == "UpdatePending" && expected.is_some(),
                "{next}"
            );
            assert!(!next.contains("restart-anyway"), "{next}");
        }
    }
}
