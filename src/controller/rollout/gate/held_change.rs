//! Gate checks that hold a spec change back while the group adapts to the loss of a validator (rule R17).
//!
//! After a validator has been suspended or deleted, the others restart to load their new peers or quorum set, even if
//! each restart briefly halts the network. A spec change must not slip into those restarts: if the change is bad, the
//! halt lasts. Each check returns `None` if the pod may stop.

use std::collections::BTreeSet;

use super::stop::{Change, Stop};
use super::{Refusal, Remedy};
use crate::controller::model::snapshot::{Slot, Validator};
use crate::controller::rollout::observers::VoteStatus;
use crate::controller::rollout::record;

/// Refuses a voter's spec change until all voters have loaded the group's new generated quorum set.
pub(super) fn quorum_set_first(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if !changes_spec(stop) || !is_heard(stop) {
        return None;
    }

    let outdated = with_earlier_set(stop).find(|validator| validator.is_voting())?;
    let message = format!("waiting for {} to load the group's new quorum set first", outdated.id);
    Some(Refusal::waiting(message, Remedy::Override))
}

/// Keeps a spec change waiting although the validator has meanwhile stopped voting.
///
/// Such a validator normally gets its new spec at once, because the spec may be a fix. But a change that is older than
/// the outage was not meant as a fix.
pub(super) fn check(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if !changes_spec(stop) || is_heard(stop) || !is_change_older_than_outage(stop) {
        return None;
    }

    // After a change has reached this validator, the next change may be a revert. Rule R18 decides that case.
    if record::changed_validators(stop.gate).any(|changed| changed.node == stop.validator.id) {
        return None;
    }

    let is_set_changing = with_earlier_set(stop).any(|other| other.uid != stop.validator.uid);
    if !is_set_changing && !is_needed_because_of_removal(stop) {
        return None;
    }

    let message = "the change was already waiting when this validator stopped voting, and could halt the network if \
                   it fails. It keeps waiting until the network can spare this validator";
    Some(Refusal::waiting(message.to_owned(), Remedy::Override))
}

/// Returns `true` if the restart applies an edit of a StellarNode that affects more than its peers and quorum set.
fn changes_spec(stop: &Stop<'_, '_>) -> bool {
    stop.change() == Some(Change::Template) && stop.gate.details(stop.validator).pending_update.is_some()
}

/// Returns `true` if the validator is voting, and the observers do not contradict that.
fn is_heard(stop: &Stop<'_, '_>) -> bool {
    let key = stop.validator.public_key.as_deref();
    stop.validator.is_voting() && stop.gate.vote_status(stop.list.id, key) != VoteStatus::Missing
}

/// Returns the group's active validators whose template does not have the current generated set yet.
fn with_earlier_set<'a>(stop: &Stop<'_, 'a>) -> impl Iterator<Item = &'a Validator> {
    let nodes = stop.validator_group().into_iter().flat_map(|group| &group.nodes);
    nodes.copied().filter(|validator| {
        let update = stop.gate.details(validator).pending_update.as_ref();
        validator.is_wanted() && update.is_some_and(|update| update.changes_generated_set)
    })
}

fn is_change_older_than_outage(stop: &Stop<'_, '_>) -> bool {
    let validator = stop.validator;
    let slot = stop
        .gate
        .stored_slots()
        .find(|slot| slot.uid == validator.uid && slot.voting);
    let member = stop.list.group.and_then(|group| group.member(validator));

    let restarted_at = slot.map(Slot::began);
    let lost_pod_at = member.and_then(|member| member.record.lost);
    let unready_since = validator.pod.as_ref().and_then(|pod| pod.silent_since);
    let outage_began = [restarted_at, lost_pod_at, unready_since].into_iter().flatten().min();

    match (validator.changed, outage_began) {
        (Some(changed_at), Some(outage_began)) => changed_at <= outage_began,
        _ => false,
    }
}

/// Returns `true` if the validator's quorum set could spare the validator, had others not been suspended or deleted.
fn is_needed_because_of_removal(stop: &Stop<'_, '_>) -> bool {
    let (Some(set), Some(key)) = (&stop.validator.quorum_set, stop.validator.public_key.as_deref()) else {
        return false;
    };
    let Some(observers) = stop.gate.enforced_observers(stop.list.id) else {
        return false;
    };

    let mut absent = BTreeSet::from([key]);
    let is_always_needed = set.is_blocked_by(&absent);
    absent.extend(set.keys().into_iter().filter(|key| observers.is_gone(key)));
    !is_always_needed && set.is_blocked_by(&absent)
}
