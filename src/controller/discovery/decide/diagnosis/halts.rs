//! Builds the `Ledger` conditions from what recovery has found, and from the diagnoses.
//!
//! Recovery sees that a network has halted, but not why. A broken validator or a partition needs other advice than a
//! recovery.

use std::collections::BTreeMap;

use crate::controller::discovery::decide::Plan;
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::observed::Observed;
use crate::controller::model::problems::ProblemReason;
use crate::controller::model::snapshot::{ListId, Validator};
use crate::controller::status::peers::{Diagnosis, NotVoting};
use crate::crd::Network;
use crate::peers::NodeId;

/// A validator that may be the reason why its group is halted, with its problem.
///
/// Of several suspects the least is named, so that the cache's order has no effect (rule R6). The order of the
/// variants matters: a partition is named before a broken validator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suspect<'a> {
    /// The network resumes by itself once its validators can connect.
    Partitioned(&'a NodeId, &'a str),
    /// A recovery would not repair this validator.
    Broken(&'a NodeId, &'a str),
}

/// Returns the `Ledger` condition of each node that recovery has something to say about.
pub(super) fn ledger_conditions(
    observed: &Observed,
    diagnoses: &BTreeMap<NodeId, Diagnosis>,
    plan: &Plan,
) -> BTreeMap<NodeId, LedgerCondition> {
    let mut suspects: BTreeMap<(&ListId, &Network), Suspect<'_>> = BTreeMap::new();
    for validator in &observed.snapshot.validators {
        if let Some(suspect) = Suspect::find(validator, diagnoses, plan) {
            let least = suspects.entry((&validator.list, &validator.network)).or_insert(suspect);
            *least = suspect.min(*least);
        }
    }

    let mut conditions = plan.recovery.conditions.clone();
    for validator in &observed.snapshot.validators {
        // A plan already says which validators it waits for.
        let status = plan.recovery.statuses.get(&validator.id);
        let has_plan = status.is_some_and(|status| status.plan.is_some());

        if let Some(condition) = conditions.get_mut(&validator.id)
            && condition.reason == LedgerReason::Halted
            && !has_plan
            && let Some(suspect) = suspects.get(&(&validator.list, &validator.network))
        {
            *condition = suspect.explain_halt(&condition.message);
        }
    }
    conditions
}

impl<'a> Suspect<'a> {
    fn find(validator: &'a Validator, diagnoses: &'a BTreeMap<NodeId, Diagnosis>, plan: &'a Plan) -> Option<Self> {
        let id = &validator.id;
        let mut problems = plan.problems.get(id).into_iter().flatten();
        if let Some(problem) = problems.find(|problem| problem.reason == ProblemReason::PeersUnreachable) {
            return Some(Self::Partitioned(id, &problem.message));
        }

        match &diagnoses.get(id)?.cause {
            Some(NotVoting::Failure(message)) if validator.is_wanted() => Some(Self::Broken(id, message)),
            _ => None,
        }
    }

    /// Names the suspect ahead of the `advice` to recover, or in its place.
    fn explain_halt(self, advice: &str) -> LedgerCondition {
        let message = match self {
            Self::Partitioned(id, problem) => {
                format!("the network is halted, and needs its validators to reach each other. {id}: {problem}")
            }
            Self::Broken(id, problem) => {
                format!("{id} may have caused a halt, so fix that validator first: {problem}. Meanwhile, {advice}")
            }
        };
        LedgerCondition::new(LedgerReason::Halted, &message)
    }
}
