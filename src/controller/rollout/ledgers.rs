//! Blocks the restart of a user-managed pod if its replacement would not find the ledger data (rule R12).
//!
//! The user can release each of these waits by annotating the StatefulSet. `wait_for_annotation` completes each message
//! with the command that does so.

use super::wait::{Wait, wait_for_annotation};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::user_managed::{LedgerRetention, UserManagedNode};
use crate::labels;

/// Blocks the restart if the ledger is not known to be on a PVC, unless the user has accepted losing it.
pub(crate) fn wait_if_ledger_lost(validator: &Validator, node: &UserManagedNode) -> Option<Wait> {
    if node.ledger_retention != LedgerRetention::Lost || node.accepts_data_loss {
        return None;
    }

    let message = format!(
        "the pod has no PVC that is known to hold its ledger, so a restart may lose the ledger. If the ledger is on \
         a PVC, name that volume in the annotation {annotation}. To accept the loss",
        annotation = labels::LEDGER_VOLUME
    );
    Some(wait_for_annotation(
        &message,
        validator,
        labels::ACCEPT_DATA_LOSS,
        "true",
    ))
}

/// Blocks the restart if the new template looks for the ledger elsewhere, unless the user has approved that restart by
/// its `hash`.
///
/// If the user has not copied the data, the new pod starts at ledger 1. A lone validator would then fork the history.
pub(crate) fn wait_if_ledger_left_behind(validator: &Validator, node: &UserManagedNode, hash: &str) -> Option<Wait> {
    if node.ledger_retention != LedgerRetention::LeftBehind || validator.approved.as_deref() == Some(hash) {
        return None;
    }

    let message = "the pod template uses a different PVC or subPath for the ledger than the running pod, so the new \
                   pod may start without its ledger. Revert that change, or approve the restart";
    Some(wait_for_annotation(message, validator, labels::APPROVE_RESTART, hash))
}
