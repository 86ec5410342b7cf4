//! Restarts a validator that was away, and would need up to 37 minutes to return by itself.
//!
//! Peers send their oldest slots first. stellar-core 27 latches onto one that does not follow its own ledger, and then takes
//! one more in 35 s, until it passes a checkpoint (`HerderImpl::herderOutOfSync`). The restart makes its volume doubted, so
//! that its next pod fetches the last checkpoint first.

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

/// Ledgers by which the answers of pods that hear the same network may differ.
const SKEW: u32 = 16;

pub(crate) const RESTART_MESSAGE: &str = "it was away, and its stellar-core hears only old ledgers";

pub(super) fn find(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let voters = std::cell::LazyCell::new(|| Voters::new(group));
    let voting = group.local().filter(|member| member.validator.is_voting());
    let Some(reached) = voting
        .filter_map(|member| Some(member.live_report()?.ledger.number))
        .min()
    else {
        return;
    };
    for member in group.local().filter(|member| crawls(member, reached)) {
        // Otherwise the start gate would hold its next pod.
        let can_join = |set| is_satisfied(set, |key| voters.is_proven(key));
        if let Some((_, pod)) = restartable(member.validator)
            && member.validator.quorum_set.as_deref().is_some_and(can_join)
            && !pod.has_older_quorum_set
            && group.input.options.restart != RestartMode::Never
        {
            recovery
                .lagging
                .insert(member.validator.id.clone(), inspected_volume_name(&pod.uid));
        }
    }
}

fn crawls(member: &Participant<'_>, reached: u32) -> bool {
    let (Some(live), Some((started, _))) = (member.live_report(), member.started()) else {
        return false;
    };
    // A pod that had an order and gained nothing finds no checkpoint, and neither would the next one (rule R2).
    let was_in_vain = started.ledger == Some(live.ledger);
    live.heard.is_some_and(|heard| heard.saturating_add(SKEW) < reached)
        && is_too_far_behind(live.ledger, reached)
        && member.validator.is_wanted()
        && !member.may_close_ledgers()
        && !member.is_ephemeral()
        && !was_in_vain
}

/// It has the cause of the other restart that lets a validator hear its network again.
pub(super) fn restart_need(input: Input<'_>, validator: &Validator, recovery: &Recovery) -> Option<Need> {
    recovery.lagging.get(&validator.id)?;
    let hash = link_hash(validator);
    let is_unapproved = input.options.restart == RestartMode::Manual && validator.approved.as_ref() != Some(&hash);
    let approval = || Wait::ForPerson(format!("it waits for the annotation {}={hash}", labels::APPROVE_RESTART).into());
    Some(Need {
        cause: Cause::NotLinked,
        wait: wait_if_paused(input.snapshot, validator)
            .or_else(|| wait_if_manual_strategy(validator))
            .or_else(|| is_unapproved.then(approval)),
        hash,
    })
}
