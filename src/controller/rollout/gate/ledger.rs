//! The check of rule R12: a drain replaces no pod that the operator keeps for its ledger.

use super::stop::Stop;
use super::{Refusal, Remedy};
use crate::controller::rollout::ledgers::{wait_if_ledger_left_behind, wait_if_ledger_lost};

/// A pod without a PVC that has its newest template passes. It runs as its user wrote it, and would block drains for ever.
pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let pod = stop.user_managed?;
    if !pod.validator.is_outdated() {
        return None;
    }
    let hash = pod.pending_hash()?;
    let wait = wait_if_ledger_lost(pod.validator, pod.node)
        .or_else(|| wait_if_ledger_left_behind(pod.validator, pod.node, &hash))?;
    Some(Refusal::new(wait, Remedy::InMessage))
}
