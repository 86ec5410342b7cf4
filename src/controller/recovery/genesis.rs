//! Whether a network never began.

use super::group::RecoveryGroup;
use super::participant::Participant;
use super::start_gate::Clause;
use super::{archives, backup, user_managed};
use crate::ledger::Ledger;

/// Whether no volume, archive, claim, StatefulSet or status says that this network has closed a ledger.
pub(super) fn is_new_network(group: &RecoveryGroup<'_>) -> bool {
    let Some(kept) = group.volumes_with_history() else {
        return false;
    };
    if !Clause::NeverBegan.applies() {
        return group.waiting().all(is_empty);
    }
    let has_reported_none = |node: &str| group.local().any(|own| own.validator.id.name == node && is_empty(own));
    user_managed::allow_genesis(group)
        && kept
            .iter()
            .all(|volume| volume.record.is_none() && has_reported_none(&volume.node))
        && group
            .participants
            .iter()
            .all(|member| is_blank(group, member) && archives::allow_genesis(member) && backup::allows_genesis(member))
}

fn is_empty(member: &Participant<'_>) -> bool {
    member.startup_ledger().is_some_and(Ledger::is_genesis)
}

fn is_blank(group: &RecoveryGroup<'_>, member: &Participant<'_>) -> bool {
    let has_reported = member.waiting_report().is_some() || member.startup_ledger().is_some();
    if member.is_ephemeral() {
        // Ephemeral data is meant to end with the last pod.
        let may_hold_ledgers = has_reported || (member.is_running() && member.has_voted());
        return is_empty(member) || !may_hold_ledgers;
    }
    let has_closed = member.last_live_ledger().is_some_and(|last| !last.is_genesis());
    if member.has_ever_voted() || has_closed || member.volume.is_some_and(|volume| volume.record.is_some()) {
        return false;
    }
    if has_reported {
        return is_empty(member);
    }
    let are_claims_read = group
        .input
        .volumes
        .in_namespace(&member.validator.id.namespace)
        .is_some();
    // A claim that is older than its StellarNode may hold a ledger without a record.
    let is_new = |created| member.validator.created <= created;
    are_claims_read
        && member
            .volume
            .is_none_or(|volume| is_new(volume.created) && volume.is_labelled)
}
