//! Decides what the condition `Voting` says of a validator that does not vote. Pure.

use std::collections::BTreeMap;

use crate::controller::model::conditions::ConditionType;
use crate::controller::model::ledger_note::{LedgerCondition, LedgerReason};
use crate::controller::model::troubles::Trouble;
use crate::controller::status::peers::PeersReport;
use crate::peers::NodeId;

/// Why the generated quorum set of each validator waits for a person.
pub(super) type QuorumHolds = BTreeMap<NodeId, String>;

/// Names the cause that a person must mend first: the volume or the release, then the ledger, then the quorum set.
/// Without any, the message describes the pod.
pub(super) fn explain(
    troubles: &BTreeMap<NodeId, Vec<Trouble>>,
    ledgers: &BTreeMap<NodeId, LedgerCondition>,
    quorums: &QuorumHolds,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) {
    use LedgerReason::{Following, Halted, NewSeed};

    for node in troubles.keys().chain(ledgers.keys()).chain(quorums.keys()) {
        let trouble = troubles
            .get(node)
            .into_iter()
            .flatten()
            .find(|one| one.reason.as_cause().is_some());
        let ledger = ledgers
            .get(node)
            .filter(|note| !matches!(note.reason, Following | Halted | NewSeed));
        let cause = trouble
            .map(|one| &one.message)
            .or(ledger.map(|note| &note.message))
            .or(quorums.get(node));
        let mut conditions = reports
            .get_mut(node)
            .into_iter()
            .flat_map(|report| &mut report.conditions);
        let voting = conditions.find(|one| one.condition() == ConditionType::Voting && !one.status);
        if let Some((voting, cause)) = voting.zip(cause) {
            voting.message = cause.clone().into();
        }
    }
}
