//! Decides what the condition `Voting` says of a validator that does not vote. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::starting::StartupMessages;
use crate::controller::model::conditions::{ConditionType, Voting};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::problems::Problem;
use crate::controller::status::peers::PeersReport;
use crate::peers::NodeId;

/// Why the generated quorum set of each validator waits for a person.
pub(super) type QuorumHolds = BTreeMap<NodeId, String>;

/// Names the cause that a person must mend first: the volume or the release, then the ledger, then the quorum set.
/// Without any, the message describes the pod. The step of a start that still runs stands before all but the first.
pub(super) fn explain(
    troubles: &BTreeMap<NodeId, Vec<Problem>>,
    ledgers: &BTreeMap<NodeId, LedgerCondition>,
    quorums: &QuorumHolds,
    starts: &StartupMessages,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) {
    use LedgerReason::{Following, Halted, NewSeed};

    let nodes: BTreeSet<&NodeId> = troubles
        .keys()
        .chain(ledgers.keys())
        .chain(quorums.keys())
        .chain(starts.keys())
        .collect();
    for node in nodes {
        let mut conditions = reports
            .get_mut(node)
            .into_iter()
            .flat_map(|report| &mut report.conditions);
        let Some(voting) = conditions.find(|one| one.condition() == ConditionType::Voting && !one.status) else {
            continue;
        };
        let trouble = troubles
            .get(node)
            .into_iter()
            .flatten()
            .find(|one| one.reason.not_ready_cause().is_some());
        let ledger = ledgers
            .get(node)
            .filter(|note| !matches!(note.reason, Following | Halted | NewSeed));
        let cause = ledger.map(|note| &note.message).or(quorums.get(node));
        let message = match (trouble, starts.get(node), cause) {
            (Some(trouble), ..) => trouble.message.clone(),
            (None, Some(step), Some(cause)) => format!("{step}; {cause}"),
            (None, Some(step), None) if voting.reason != Voting::PodNotReady.into() => {
                format!("{step}; {}", voting.message)
            }
            (None, Some(only), None) | (None, None, Some(only)) => only.clone(),
            (None, None, None) => continue,
        };
        voting.message = message.into();
    }
}
