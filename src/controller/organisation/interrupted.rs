//! A validator that stops voting before its turn.
//!
//! A change that came after it stopped is a repair, and waits for nothing. An earlier one keeps its turn: it may be the
//! version that took a colleague down, and this validator's quorum with it. Kubernetes dates only the last write to a
//! StellarNode, which may be that of a label. So the status keeps the hash of the earlier spec.

use std::time::Duration;

use jiff::Timestamp;

use super::members::OrgMember;
use crate::controller::model::options::Spacing;
use crate::controller::model::organisation::OrgMembership;
use crate::controller::model::severity::Severity;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::template::spec_hash_part;
use crate::controller::model::times::{BLOCKED_POD_TIMEOUT, is_past};

/// How long a validator may take to vote again by itself. The alert `StellarValidatorDoesNotVote` waits as long.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// Whether the templates of a validator wait for their turn.
pub(super) fn is_rollout_spaced(validator: &Validator, colleagues: &[OrgMember<'_>], spacing: Spacing) -> bool {
    let is_spaced = |one: &OrgMember<'_>| one.is_remote() || !validator.network.is_private();
    let member = validator
        .workload
        .as_ref()
        .and_then(|workload| workload.member.as_ref());
    spacing != Spacing::NONE && colleagues.iter().any(is_spaced) && member.is_some_and(|member| !member.never_voted)
}

/// The hash of its spec, if that is still to be applied and is no repair.
pub(super) fn waiting_spec<'a>(validator: &'a Validator, affiliation: &'a OrgMembership) -> Option<&'a str> {
    let recorded = affiliation.stored_status.waiting_spec.as_deref();
    let Some(wanted) = validator.spec_hash.as_deref().map(spec_hash_part) else {
        // An invalid spec repairs nothing.
        return recorded;
    };
    let applied = validator.workload.as_ref()?.spec_hash.as_deref().map(spec_hash_part);
    let came_before = validator.is_voting() || recorded == Some(wanted) || is_unwritten_since_stop(validator);
    (applied != Some(wanted) && came_before).then_some(wanted)
}

/// The wait of a validator that takes turns and does not vote.
pub(super) fn wait(validator: &Validator, affiliation: &OrgMembership, now: Timestamp) -> Option<(Severity, String)> {
    let is_pending = validator.workload.as_ref()?.spec_hash != validator.spec_hash;
    let came_before = is_unwritten_since_stop(validator) || waiting_spec(validator, affiliation).is_some();
    if !is_pending || !came_before {
        return None;
    }
    let why = "it stopped voting before its turn, and keeps its template until it votes again";
    let has_lasted = |span| stopped(validator).map(|since| is_past(since, span, now));
    let is_blocked = validator.blocked().is_some_and(|blocked| !blocked.passes);
    let trouble = if is_blocked && has_lasted(BLOCKED_POD_TIMEOUT) != Some(false) {
        "its pod cannot run: see the condition PodBlocked".to_owned()
    } else if has_lasted(REJOIN_TIMEOUT) == Some(true) {
        format!("it has not for over {} minutes", REJOIN_TIMEOUT.as_secs() / 60)
    } else {
        return Some((Severity::Waiting, why.to_owned()));
    };
    Some((Severity::NeedsUser, format!("{why}, but {trouble}")))
}

/// When it stopped voting; `None` if it votes, or is stopping just now.
fn stopped(validator: &Validator) -> Option<Timestamp> {
    let silent = validator.pod.as_ref().and_then(|pod| pod.silent_since);
    let lost = validator.workload.as_ref()?.member.as_ref()?.lost;
    silent.into_iter().chain(lost).min()
}

/// Kubernetes timestamps are in whole seconds.
fn is_unwritten_since_stop(validator: &Validator) -> bool {
    let is_earlier = |asked: Timestamp| stopped(validator).is_none_or(|stop| asked.as_second() < stop.as_second());
    validator.asked().is_some_and(is_earlier)
}
