//! Explains in the `Voting` condition why a validator is not voting.
//!
//! By default that condition only describes the pod. Other planning steps often know the root cause, and this module
//! picks the cause that the user has to fix first.

use std::collections::{BTreeMap, BTreeSet};

use super::starting::StartupMessages;
use crate::controller::model::conditions::{ConditionType, Finding, Voting};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::problems::Problem;
use crate::controller::status::peers::PeersReport;
use crate::peers::NodeId;

/// A message for each validator whose generated quorum set is blocked until the user acts.
pub(super) type QuorumBlockers = BTreeMap<NodeId, String>;

/// Replaces the message of each `Voting=False` condition with the first of these causes that applies:
///
/// 1. A problem with the machine, the volume or the release.
/// 2. The `Ledger` condition.
/// 3. A blocked quorum set.
///
/// Except in the first case, the message begins with the pod's startup step if the pod is still starting.
pub(super) fn explain(
    problems: &BTreeMap<NodeId, Vec<Problem>>,
    ledger_conditions: &BTreeMap<NodeId, LedgerCondition>,
    quorum_blockers: &QuorumBlockers,
    startup_messages: &StartupMessages,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) {
    let nodes: BTreeSet<&NodeId> = problems
        .keys()
        .chain(ledger_conditions.keys())
        .chain(quorum_blockers.keys())
        .chain(startup_messages.keys())
        .collect();

    for node in nodes {
        let Some(voting) = reports.get_mut(node).and_then(not_voting_condition) else {
            continue;
        };

        let mut node_problems = problems.get(node).into_iter().flatten();
        if let Some(problem) = node_problems.find(|problem| problem.reason.not_ready_cause().is_some()) {
            voting.message = problem.message.clone().into();
            continue;
        }

        let cause = ledger_conditions
            .get(node)
            .and_then(ledger_cause)
            .or(quorum_blockers.get(node));
        let has_specific_reason = voting.reason != Voting::PodNotReady.into();
        let message = if let Some(step) = startup_messages.get(node) {
            match cause {
                Some(cause) => format!("{step}; {cause}"),
                // Keep a message that says more than that the pod is not Ready.
                None if has_specific_reason => format!("{step}; {}", voting.message),
                None => step.clone(),
            }
        } else if let Some(cause) = cause {
            cause.clone()
        } else {
            continue;
        };
        voting.message = message.into();
    }
}

fn not_voting_condition(report: &mut PeersReport) -> Option<&mut Finding> {
    report
        .conditions
        .iter_mut()
        .find(|finding| finding.condition() == ConditionType::Voting && !finding.status)
}

/// Returns the message of a `Ledger` condition if it explains why this particular validator is not voting.
fn ledger_cause(condition: &LedgerCondition) -> Option<&String> {
    match condition.reason {
        // A halt describes the whole network, and neither following nor a new seed keeps a validator from voting.
        LedgerReason::Following | LedgerReason::Halted | LedgerReason::NewSeed => None,
        _ => Some(&condition.message),
    }
}
