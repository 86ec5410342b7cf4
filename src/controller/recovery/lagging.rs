//! Restarts a validator that is stuck behind its network after an absence, and would take up to 37 minutes to recover.
//!
//! Peers send their oldest consensus messages first. stellar-core 27 latches onto a ledger that does not follow its own,
//! and then advances by only one ledger every 35 s until it passes a checkpoint (`HerderImpl::herderOutOfSync`). The
//! restart marks the volume as unverified, which makes the next pod fetch the latest checkpoint before it starts.

use std::cell::LazyCell;

use super::group::{RecoveryGroup, is_satisfied};
use super::participant::Participant;
use super::voters::Voters;
use super::{Input, Recovery};
use crate::controller::model::options::RestartMode;
use crate::controller::model::snapshot::{Cause, Validator};
use crate::controller::model::starts::inspected_volume_name;
use crate::controller::rollout::wait::{Need, Wait, link_hash, restartable, wait_if_manual_strategy, wait_if_paused};
use crate::core_config::recovery::is_too_far_behind;
use crate::labels;

/// By how many ledgers the reports of pods that track the same network may differ.
const MAX_LEDGER_SKEW: u32 = 16;

/// Explains the restart to the user.
pub(crate) const RESTART_MESSAGE: &str = "the validator is stuck on old ledgers after being offline";

/// Records in `recovery` the lagging validators that a restart would help.
pub(super) fn find(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    if group.input.options.restart == RestartMode::Never {
        return;
    }

    let network_ledger = group
        .local()
        .filter(|member| member.validator.is_voting())
        .filter_map(|member| Some(member.live_report()?.ledger.number))
        .min();
    let Some(network_ledger) = network_ledger else { return };

    let voters = LazyCell::new(|| Voters::new(group));
    for member in group.local().filter(|member| is_lagging(member, network_ledger)) {
        let Some((_, pod)) = restartable(member.validator) else {
            continue;
        };

        // Restart only if the next pod would get a start permit.
        let set = member.validator.quorum_set.as_deref();
        let can_rejoin = set.is_some_and(|set| is_satisfied(set, |key| voters.is_proven(key)));
        if can_rejoin && !pod.has_older_quorum_set {
            recovery
                .lagging
                .insert(member.id().clone(), inspected_volume_name(&pod.uid));
        }
    }
}

fn is_lagging(member: &Participant<'_>, network_ledger: u32) -> bool {
    let (Some(live), Some((started, _))) = (member.live_report(), member.started()) else {
        return false;
    };

    // A pod that started with a permit and has made no progress found no checkpoint. Its successor would not find one
    // either, so restarting it would only cause a loop (rule R2).
    if started.ledger == Some(live.ledger) {
        return false;
    }

    // `heard` is the ledger that this stellar-core believes the network to be at.
    let tracks_old_ledger = live
        .heard
        .is_some_and(|heard| heard.saturating_add(MAX_LEDGER_SKEW) < network_ledger);
    tracks_old_ledger
        && is_too_far_behind(live.ledger, network_ledger)
        && member.is_active()
        && !member.may_close_ledgers()
        && !member.is_ephemeral()
}

/// Returns the pending restart of a validator that [`find`] has recorded as lagging.
pub(super) fn restart_need(input: Input<'_>, validator: &Validator, recovery: &Recovery) -> Option<Need> {
    if !recovery.lagging.contains_key(&validator.id) {
        return None;
    }

    let hash = link_hash(validator);
    let needs_approval = input.options.restart == RestartMode::Manual && validator.approved.as_ref() != Some(&hash);
    let mut wait = wait_if_paused(input.snapshot, validator).or_else(|| wait_if_manual_strategy(validator));
    if wait.is_none() && needs_approval {
        let message = format!(
            "waiting for approval: set the annotation {}={hash}",
            labels::APPROVE_RESTART
        );
        wait = Some(Wait::ForPerson(message.into()));
    }

    Some(Need {
        // This cause covers all restarts that reconnect a validator to its network.
        cause: Cause::NotLinked,
        wait,
        hash,
    })
}
