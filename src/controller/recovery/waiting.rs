//! Who of the waiting validators may start as it is, without a comparison of all volumes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::circle::Circle;
use super::party::Party;
use super::{Recovery, comparison, notes};
use crate::controller::model::ledger_note::{LedgerReason, Note};
use crate::controller::model::quorum::MOST_VALIDATORS;
use crate::controller::model::starts::Stage;
use crate::controller::model::times::is_past;
use crate::core_config::QuorumSet;
use crate::ledger::Ledger;
use crate::ledger::start::Role;

/// A pod is Ready for up to 35 s after its last ledger, and for up to 50 s after its node is lost. Beyond this time
/// Ready is true, and validators that can vote by themselves have begun to.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// How long a pod waits before its condition says so. Most wait for a moment.
const SILENCE: Duration = Duration::from_secs(10);

/// A kubelet can miss an annotation until its next periodic sync, up to 90 s later. Each change of the pod is another
/// chance.
pub(super) fn remind(circle: &Circle<'_>, recovery: &mut Recovery) {
    for party in circle.own().filter(|party| party.has_order()) {
        recovery.reminders.push(party.validator.id.clone());
        circle.is_over(circle.input.snapshot.now, super::REMINDER, recovery);
    }
}

pub(super) fn plan(circle: &Circle<'_>, recovery: &mut Recovery) {
    let votes = circle.votes();
    if circle.waiting().next().is_none() {
        if !votes && !circle.is_asked() {
            notes::of_halt(circle, recovery);
        }
        if !votes && (circle.is_asked() || (circle.is_automatic() && has_new_seed(circle))) {
            comparison::plan(circle, recovery);
        }
        return;
    }
    let mut waiting = Vec::new();
    for party in circle.waiting() {
        recovery.without_slot.insert(party.validator.id.clone());
        if party.is_outdated() || party.must_answer() {
            // No stellar-core runs in it, so it needs no slot.
            recovery.recall(circle, party);
        } else if party.volume.is_some() || party.is_ephemeral || has_waited(circle, party, PATIENCE, recovery) {
            waiting.push(party);
        }
    }
    let goes_alone = !circle.is_asked() && !circle.is_automatic();
    let is_spared = votes && is_spared(circle);
    waiting.retain(|party| {
        let starts = is_spared
            || is_of_earlier_release(party)
            // It waits only after a request, which is withdrawn now.
            || (goes_alone && party.is_intact())
            || (votes && has_waited(circle, party, PATIENCE, recovery));
        if starts && !circle.has_left(party) {
            recovery.release(party, Role::Start, None);
        }
        !starts
    });
    let is_released = |party: &Party<'_>| recovery.orders.iter().any(|one| one.node == party.validator.id);
    if circle.waiting().all(is_released) {
        return;
    }
    if votes {
        let why = "the others may have lost their quorum with it: it waits until that is certain";
        return tell_later(circle, why, recovery);
    }
    let is_impatient = circle
        .waiting()
        .any(|party| has_waited(circle, party, PATIENCE, recovery));
    let is_small = circle.all.len() <= MOST_VALIDATORS;
    let late = circle.wanted().find(|party| is_on_its_way(circle, party));
    if let Some(late) = late.filter(|_| is_small && !is_impatient) {
        return tell_later(circle, &format!("it waits for {}", late.validator.id), recovery);
    }
    if (is_new(circle) && !circle.is_asked()) || (goes_alone && needs_others(circle)) {
        let peers = circle.peers();
        // All at once, or the first would lack the address of one whose pod is replaced.
        if waiting.len() == circle.waiting().count() || is_impatient || !is_small {
            for party in waiting {
                recovery.release(party, Role::Start, peers.clone());
            }
        }
    } else if !circle.is_asked() && !is_impatient && may_vote_soon(circle) {
        tell_later(circle, "it waits for the others to vote", recovery);
    } else {
        comparison::plan(circle, recovery);
    }
}

fn has_waited(circle: &Circle<'_>, party: &Party<'_>, span: Duration, recovery: &mut Recovery) -> bool {
    let since = party.waits_since();
    since.is_some_and(|since| circle.is_over(since, span, recovery))
}

fn tell_later(circle: &Circle<'_>, why: &str, recovery: &mut Recovery) {
    for party in circle.waiting() {
        if has_waited(circle, party, SILENCE, recovery) {
            let note = Note::new(LedgerReason::Comparing, &format!("{}; {why}", notes::holds(party)));
            recovery.notes.insert(party.validator.id.clone(), note);
        }
    }
}

/// Whether the validators that are Ready are a quorum. Those that do not vote are then too few to be another one.
///
/// Only a set that a person wrote can name validators outside of the group. They count as voting.
fn is_spared(circle: &Circle<'_>) -> bool {
    let voting = circle.keys(|party| party.validator.is_voting());
    let silent = circle.keys(|party| !party.validator.is_voting());
    let mut voters = circle.all.iter().filter(|party| party.validator.is_voting());
    voters.any(
        |voter| match (&voter.validator.quorum_set, &voter.validator.made_quorum) {
            (Some(set), Some(_)) => !set.is_blocked_by(&without(set, &voting)),
            (Some(set), None) => !set.is_blocked_by(&silent),
            // Nothing is known of a pod that another program built.
            (None, _) => voter.validator.workload.as_ref().is_none_or(|one| !one.reports),
        },
    )
}

/// The keys of a set other than these.
pub(super) fn without<'a>(set: &'a QuorumSet, keys: &BTreeSet<&str>) -> BTreeSet<&'a str> {
    set.keys().into_iter().filter(|key| !keys.contains(key)).collect()
}

/// Whether its volume got no marker from the release before, with which it has been a member without a pause.
fn is_of_earlier_release(party: &Party<'_>) -> bool {
    let has_ledger = |ledger: Ledger| !ledger.is_genesis();
    let holding = party.holding();
    holding.is_some_and(|holding| !holding.is_marked && holding.ledger.is_some_and(has_ledger))
        && party.has_voted()
        && party.start.is_some_and(|start| !start.is_recalled())
}

/// Whether its pod will report or start in a moment.
fn is_on_its_way(circle: &Circle<'_>, party: &Party<'_>) -> bool {
    let (validator, input) = (party.validator, circle.input);
    let is_made = match &validator.workload {
        Some(workload) => workload.ours,
        None => !is_past(validator.created, input.options.quiet, input.snapshot.now),
    };
    let has_reported = party.start.is_some_and(|start| start.stage != Stage::Before);
    is_made && !has_reported && !party.runs() && validator.blocked().is_none_or(|blocked| blocked.passes)
}

/// Whether nothing says that this network has closed a ledger.
pub(super) fn is_new(circle: &Circle<'_>) -> bool {
    let Some(kept) = circle.kept() else { return false };
    let is_empty = |party: &Party<'_>| party.reported().is_some_and(Ledger::is_genesis);
    let has_reported_none = |node: &str| circle.own().any(|one| one.validator.id.name == node && is_empty(one));
    let is_blank = |party: &Party<'_>| {
        let validator = party.validator;
        if party.holding().is_some() || party.reported().is_some() {
            // Ephemeral data is meant to end with the last pod.
            return is_empty(party) && (party.is_ephemeral || !party.has_voted());
        }
        let is_own = validator.list == *circle.list;
        let has_no_data = match party.is_ephemeral {
            true => !party.runs(),
            false => is_own && party.volume.is_none(),
        };
        // A StatefulSet that was made before its claim, and was never stopped, has seen all of it.
        let is_first_life = party.start.is_some_and(|start| start.volume == validator.uid);
        // The check of the claims below covers these pods. It reads only this namespace.
        let is_told_by_claim = is_own && (party.runs() || party.key().is_none());
        let never_voted = !party.has_voted() && (is_first_life || is_told_by_claim);
        never_voted || (has_no_data && (party.is_ephemeral || !party.has_voted()))
    };
    kept.iter()
        .all(|one| one.record.is_none() && has_reported_none(&one.node))
        && circle.all.iter().all(is_blank)
}

/// Whether these validators cannot close a ledger without others. Their sets name validators outside of the group, or
/// ones that come later and are compared then.
fn needs_others(circle: &Circle<'_>) -> bool {
    let (keys, sets) = (circle.keys(|_| true), circle.sets());
    let is_blocked = |set: &&QuorumSet| set.is_blocked_by(&without(set, &keys));
    circle.generated().is_none() && !sets.is_empty() && sets.iter().all(is_blocked)
}

/// Whether the validators that run may be a quorum by themselves, as after a power cut.
fn may_vote_soon(circle: &Circle<'_>) -> bool {
    let is_coming = |party: &Party<'_>| party.validator.is_wanted() && party.runs() && party.reported().is_none();
    let (coming, down) = (circle.keys(is_coming), circle.keys(|party| !is_coming(party)));
    let is_blocked = |set: &&QuorumSet| match circle.generated() {
        Some(_) => set.is_blocked_by(&without(set, &coming)),
        None => set.is_blocked_by(&down),
    };
    !coming.is_empty() && !circle.sets().iter().all(is_blocked)
}

/// Whether the generated set still names a key that a validator has replaced.
fn has_new_seed(circle: &Circle<'_>) -> bool {
    let present = circle.keys(|_| true);
    let mut earlier = circle.wanted().flat_map(Party::earlier_keys);
    let set = circle.generated();
    set.is_some_and(|set| earlier.any(|key| set.validators.contains(key) && !present.contains(key.as_str())))
}
