//! Takes from the stored status what only the operator can know: it asks the pods, and may read every claim. Pure.

use std::collections::BTreeSet;

use crate::controller::discovery::decide::Plan;
use crate::controller::model::ledger_note::LedgerReason;
use crate::controller::model::votes::{UpgradeStatus, UpgradedReason};
use crate::controller::observe::observed::Observed;

/// `unread` are the namespaces whose claims the plan lacked.
pub(super) fn fill_in(plan: &mut Plan, observed: &Observed, unread: &BTreeSet<String>) {
    for (node, note) in &observed.starts.notes {
        let needs_answers = matches!(
            note.reason,
            LedgerReason::Forked | LedgerReason::Halted | LedgerReason::NeedsConfirmation
        );
        if needs_answers || unread.contains(&node.namespace) {
            plan.recovery.notes.insert(node.clone(), note.clone());
        }
    }
    for (node, status) in &mut plan.upgrades.statuses {
        let generation = |status: &UpgradeStatus| status.condition.as_ref().map(|condition| condition.generation);
        let reason = status.condition.as_ref().map(|condition| condition.reason);
        if let Some(stored) = observed.upgrades.stored.get(node)
            && reason == Some(UpgradedReason::NotReported)
            && generation(stored) == generation(status)
        {
            status.clone_from(stored);
        }
    }
}
