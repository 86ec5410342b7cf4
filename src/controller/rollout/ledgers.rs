//! Holds back a labelled pod whose successor would not find its ledger (rule R12). Pure.

use super::wait::{Wait, wait_for_annotation};
use crate::controller::model::snapshot::Validator;
use crate::controller::model::user_managed::{LedgerRetention, UserManagedNode};
use crate::labels;

pub(crate) fn wait_if_ledger_lost(validator: &Validator, guest: &UserManagedNode) -> Option<Wait> {
    if guest.ledger_retention != LedgerRetention::Lost || guest.accepts_data_loss {
        return None;
    }
    let why = format!(
        "it has no PVC for its ledger, so a restart loses that. If its pod does mount one, name that volume in the annotation \
         {}. To accept the loss",
        labels::LEDGER_VOLUME
    );
    Some(wait_for_annotation(&why, validator, labels::ACCEPT_DATA_LOSS, "true"))
}

/// The new pod would begin at ledger 1, unless a person has copied the data. A single validator then votes for a second history.
pub(crate) fn wait_if_ledger_left_behind(validator: &Validator, guest: &UserManagedNode, hash: &str) -> Option<Wait> {
    if guest.ledger_retention != LedgerRetention::LeftBehind || validator.approved.as_deref() == Some(hash) {
        return None;
    }
    let why = "its template has another PVC or subPath for the ledger than its pod, so the new pod may start empty. Revert that, or \
               approve this pod";
    Some(wait_for_annotation(why, validator, labels::APPROVE_RESTART, hash))
}
