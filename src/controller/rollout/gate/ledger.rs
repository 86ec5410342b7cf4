//! The check of rule R12: a drain replaces no pod that the operator keeps for its ledger.

use super::stop::Stop;
use super::{Refusal, WayOut};
use crate::controller::rollout::ledgers::{leaves_ledger_behind, loses_ledger};

/// A pod without a PVC that has its newest template passes. It runs as its user wrote it, and would block drains for ever.
pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let pod = stop.guest?;
    if !pod.validator.is_outdated() {
        return None;
    }
    let hash = pod.pending_hash()?;
    let wait =
        loses_ledger(pod.validator, pod.guest).or_else(|| leaves_ledger_behind(pod.validator, pod.guest, &hash))?;
    Some(Refusal::new(wait, WayOut::Named))
}
