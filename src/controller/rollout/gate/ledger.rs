//! Stops a drain from evicting a user-managed pod whose update is being held back to protect its ledger (rule R12).
//!
//! An evicted pod is recreated from the latest template, so the eviction would carry out that update.

use super::stop::Stop;
use super::{Refusal, Remedy};
use crate::controller::rollout::ledgers::{wait_if_ledger_left_behind, wait_if_ledger_lost};

/// Refuses to stop an outdated pod if its replacement would not find the ledger.
///
/// An up-to-date pod passes even without a PVC. No update is being held back, so a refusal would block drains for ever.
pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let pod = stop.user_managed?;
    if !pod.validator.is_outdated() {
        return None;
    }

    let approval_hash = pod.pending_hash()?;
    let wait = wait_if_ledger_lost(pod.validator, pod.node)
        .or_else(|| wait_if_ledger_left_behind(pod.validator, pod.node, &approval_hash))?;
    Some(Refusal::new(wait, Remedy::InMessage))
}
