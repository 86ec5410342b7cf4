//! The checks of rule R15: the organisation keeps its vote, also with a version that fails some time after its start.

use std::time::Duration;

use super::stop::Stop;
use super::{Refusal, Remedy};
use crate::controller::model::severity::Severity;
use crate::controller::model::times::{is_credible, later};
use crate::controller::organisation::Blocker;
use crate::controller::rollout::wait::Wait;

/// The other validators of its home domain take part in consensus.
pub(super) fn others_vote(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if let Some(cause) = stop.cause() {
        return stop
            .gate
            .organisations
            .check_members(stop.validator, cause, stop.slots)
            .map(refusal);
    }
    let missing = stop
        .gate
        .organisation_plan
        .statuses
        .get(&stop.validator.id)?
        .missing
        .first()?;
    Some(Refusal::waiting(
        format!("it waits for {missing} of its organisation"),
        Remedy::Wait,
    ))
}

/// The others of a labelled pod's list have been up long enough. A pod can get a template without a slot.
pub(super) fn spacing(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let own = stop.user_managed?;
    if !stop.waits_for_user_managed_pods() {
        return None;
    }
    let mut others: Vec<_> = stop
        .other_user_managed_pods()
        .filter_map(|other| Some((other.presence.up_since()?, other.validator)))
        .collect();
    if own.node.is_expected_to_vote()
        && let Some(group) = stop.list.group
    {
        let members = group.members.iter().map(|member| member.validator);
        others.extend(members.filter_map(|other| Some((other.pod.as_ref()?.voting_since?, other))));
    }
    let (now, span) = (stop.gate.snapshot.now, stop.time_to_prove());
    others.retain(|(since, other)| other.uid != stop.validator.uid && is_credible(*since, now));
    let (since, newest) = others.into_iter().max_by_key(|(since, _)| *since)?;
    let end = later(since, span);
    if end <= now {
        return None;
    }
    let why = format!(
        "it waits until {end:.0}, when {} has been up for {} s",
        newest.id,
        span.as_secs()
    );
    Some(Refusal::new(Wait::Until(end, why.into()), Remedy::Override))
}

/// The others of its home domain have voted for `--rollout-spacing`, and no other cluster may begin a restart now.
pub(super) fn window(stop: &Stop<'_, '_>) -> Option<Refusal> {
    stop.gate
        .organisations
        .check_timing(stop.validator, stop.cause()?)
        .map(refusal)
}

fn refusal(
    Blocker {
        severity,
        message: why,
        may_be_overridden,
    }: Blocker,
) -> Refusal {
    let wait = if severity == Severity::NeedsUser {
        Wait::ForPerson(why.into())
    } else {
        Wait::For(why.into())
    };
    Refusal::new(
        wait,
        if may_be_overridden {
            Remedy::Override
        } else {
            Remedy::Wait
        },
    )
}

impl Stop<'_, '_> {
    /// How long another labelled pod must have been up before this one follows.
    pub(super) fn time_to_prove(&self) -> Duration {
        let is_public = self.list.group.is_some_and(|group| !group.network.is_private());
        if is_public && self.user_managed.is_some_and(|own| own.is_covered()) {
            return self.gate.observed.spacing.duration().max(self.gate.options.min_ready);
        }
        self.gate.options.min_ready
    }
}
