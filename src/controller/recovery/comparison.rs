//! Brings a halted network back from the newest ledger on its volumes.
//!
//! 1. Every validator stops, and its next pod reports its volume.
//! 2. A person confirms, unless the operator may act alone and no volume is missing.
//! 3. A generated quorum set that has lost its quorum becomes that of the present validators.
//! 4. Those with the newest ledger start, and the others follow one of them.
//!
//! No step is stored. A pod that has started and not voted yet still counts with its report, so each decision finds the
//! same plan until the network votes.

use std::collections::BTreeSet;

use super::admission::without;
use super::circle::Circle;
use super::party::Party;
use super::{Recovery, notes};
use crate::controller::model::ledger_note::{self, LedgerReason, Note};
use crate::controller::model::snapshot::Validator;
use crate::controller::peering::{approval, tally};
use crate::labels;
use crate::ledger::Ledger;
use crate::ledger::start::{Newest, Role};
use crate::peers::NodeId;

/// Most missing validators that a message names.
const MOST_NAMED: usize = 3;

pub(super) fn plan(circle: &Circle<'_>, recovery: &mut Recovery) {
    let tell = |recovery: &mut Recovery, reason: LedgerReason, why: &str| {
        circle.tell(recovery, |party| {
            Note::new(reason, &format!("{}; {why}", notes::holds(party)))
        });
    };
    let Some(kept) = circle.kept() else {
        let why = "the volume claims of its namespace are not read yet";
        return tell(recovery, LedgerReason::Comparing, why);
    };
    let (is_asked, is_automatic) = (circle.is_asked(), circle.is_automatic());
    let newest = circle.wanted().filter_map(Party::ledger).max();
    let to_stop: Vec<&Party<'_>> = circle.own().filter(|party| must_stop(circle, party, newest)).collect();
    if !to_stop.is_empty() && !is_asked && !is_automatic {
        let why = format!("nobody votes. To compare all volumes and go on: {}", circle.command());
        return tell(recovery, LedgerReason::Halted, &why);
    }
    recovery
        .without_slot
        .extend(circle.own().map(|party| party.validator.id.clone()));
    to_stop.iter().for_each(|party| recovery.recall(circle, party));

    let silent = circle.wanted().find(|party| party.ledger().is_none());
    let (None, Some(newest)) = (silent.or(to_stop.first().copied()), newest) else {
        let why = silent.or(to_stop.first().copied()).map(|late| waits_for(circle, late));
        let why = why.unwrap_or_default();
        return tell(recovery, LedgerReason::Comparing, &why);
    };
    if let Some((one, other, number)) = conflict(circle) {
        let why = format!(
            "{one} and {other} hold different ledgers {number}. Keep all volumes, suspend the validators of the history \
             that you give up, and run: {}",
            circle.command()
        );
        return tell(recovery, LedgerReason::Forked, &why);
    }
    let Some(leader) = leader(circle, newest) else { return };

    let mut missing = missing(circle);
    if !has_the_newest(circle, newest) {
        let has_reported = |node: &str| circle.wanted().any(|party| party.validator.id.name == node);
        let is_named = |node: &str| missing.contains(&NodeId::new(&circle.list.namespace, node).to_string());
        let unread = kept
            .iter()
            .filter(|volume| !has_reported(&volume.node) && !is_named(&volume.node));
        let unread: Vec<_> = unread.collect();
        missing.extend(
            unread
                .iter()
                .map(|volume| format!("the claim {}", labels::pod_claim_name(&volume.node))),
        );
    }
    let set = circle.generated();
    let is_lost = set.is_some_and(|set| !tally::is_quorum(circle.validators, set, tally::stays));
    let has_followers = circle.wanted().any(|party| party.ledger() != Some(newest));
    let needs_person =
        is_asked || newest.is_genesis() || !missing.is_empty() || ((has_followers || is_lost) && !is_automatic);
    let summary = |party: &Party<'_>| describe(party, leader, newest);
    let hash = hash(circle);
    if needs_person && !approval::is_given(circle.validators, &hash) {
        let risks = risks(newest, &missing, is_lost);
        let asking = |party: &Party<'_>| format!("{}.{risks} To confirm: {}.", summary(party), circle.command());
        return circle.tell(recovery, |party| Note::asking(&asking(party), &hash));
    }
    let recovering = |party: &Party<'_>| format!("the network is halted: {}", summary(party));
    circle.tell(recovery, |party| {
        Note::new(LedgerReason::Recovering, &recovering(party))
    });
    if is_lost {
        recovery.compared.insert(circle.list.clone());
    } else if circle
        .own()
        .all(|party| party.holding().is_none() || is_current(circle, party))
    {
        start(circle, leader, newest, recovery);
    }
}

fn waits_for(circle: &Circle<'_>, late: &Party<'_>) -> String {
    let Validator { id, list, .. } = late.validator;
    let remedy = match list == circle.list {
        true => "If none comes, suspend that one and run",
        false => "Only its own namespace can stop it",
    };
    let command = ledger_note::command(&list.namespace, &list.name);
    format!("nobody votes, and it waits for the report of {id}. {remedy}: {command}")
}

/// Whether the pod of a validator has to make way for one that reports. That would delete data outside of a claim.
fn must_stop(circle: &Circle<'_>, party: &Party<'_>, newest: Option<Ledger>) -> bool {
    let is_newest = |key: &str| {
        circle
            .wanted()
            .any(|one| one.key() == Some(key) && one.ledger() == newest)
    };
    let is_placed =
        party.reported().is_some() && (party.reported() == newest || party.follows().is_some_and(is_newest));
    party.validator.is_wanted()
        && party.runs()
        && party.volume.is_some()
        && !party.is_ephemeral
        && (party.is_asked_to_stop() || party.is_outdated() || !is_placed)
}

/// Whether its pod stays, and has the newest generated set. One that has left that set keeps the one before.
fn is_current(circle: &Circle<'_>, party: &Party<'_>) -> bool {
    let set = circle.generated().filter(|_| !circle.has_left(party));
    !party.is_outdated() && !party.must_answer() && set.is_none_or(|set| tally::set_of(party.validator) == Some(set))
}

/// Two validators whose volumes hold different ledgers of one number.
fn conflict(circle: &Circle<'_>) -> Option<(String, String, u32)> {
    let all = circle
        .wanted()
        .filter_map(|party| Some((party.ledger()?, &party.validator.id)));
    let all: Vec<_> = all.collect::<BTreeSet<_>>().into_iter().collect();
    let (one, other) = all
        .iter()
        .zip(all.iter().skip(1))
        .find(|(one, other)| one.0.conflicts_with(other.0))?;
    Some((one.1.to_string(), other.1.to_string(), one.0.number))
}

/// The validator that the others follow: one with the newest ledger. If there is a choice, one that stays in the quorum
/// set and has an archive of its own.
fn leader<'a, 'b>(circle: &'b Circle<'a>, newest: Ledger) -> Option<&'b Party<'a>> {
    let candidates = circle.wanted().filter(|party| party.ledger() == Some(newest));
    candidates.min_by_key(|party| (circle.has_left(party), history(party).is_none(), &party.validator.id))
}

fn history(party: &Party<'_>) -> Option<u16> {
    party.validator.workload.as_ref()?.history
}

/// The members of the quorum sets whose volumes have not reported.
fn missing(circle: &Circle<'_>) -> BTreeSet<String> {
    let others = circle.keys(|_| true);
    let mut present = circle.keys(|party| party.validator.is_wanted());
    // A volume that was copied from another validator does not stand for that one.
    let earlier = circle.wanted().flat_map(Party::earlier_keys).map(String::as_str);
    present.extend(earlier.filter(|key| !others.contains(key)));
    let name = |key: &str| {
        let owner = circle.all.iter().find(|party| party.key() == Some(key));
        owner.map_or_else(|| key.to_owned(), |party| party.validator.id.to_string())
    };
    let sets = circle.sets().into_iter();
    sets.flat_map(|set| without(set, &present)).map(name).collect()
}

/// Whether no volume outside of the quorum sets can hold a newer ledger: each quorum has a validator whose volume was
/// never replaced. A start from this ledger has settled the question, too.
fn has_the_newest(circle: &Circle<'_>, newest: Ledger) -> bool {
    let intact = circle.wanted().filter(|party| party.is_intact());
    let keys = intact.flat_map(|party| party.earlier_keys().iter().map(String::as_str).chain(party.key()));
    let keys: BTreeSet<&str> = keys.collect();
    let has_begun = circle
        .wanted()
        .any(|party| party.runs() && party.ledger() == Some(newest));
    !newest.is_genesis() && (has_begun || circle.sets().iter().all(|set| set.is_blocked_by(&keys)))
}

/// Identifies who goes on, on which claim and from which ledger. A new pod or a new quorum set keeps it.
fn hash(circle: &Circle<'_>) -> String {
    let state = |party: &Party<'_>| {
        let claim = party.volume.map(|volume| &volume.uid);
        format!("{:?} {claim:?} {:?}", party.key(), party.ledger())
    };
    let validators: Vec<_> = circle.wanted().map(|party| party.validator).collect();
    approval::hash(&validators, &circle.wanted().map(state).collect::<Vec<_>>())
}

fn describe(party: &Party<'_>, leader: &Party<'_>, newest: Ledger) -> String {
    let holds = notes::holds(party);
    if newest.is_genesis() {
        format!("{holds}; it begins a new ledger")
    } else if party.ledger() == Some(newest) {
        format!("{holds}, the newest; it goes on from there")
    } else {
        format!(
            "{holds}; it follows {} to ledger {}",
            leader.validator.id, newest.number
        )
    }
}

/// What a confirmation can lose, in sentences that begin with a blank.
fn risks(newest: Ledger, missing: &BTreeSet<String>, is_lost: bool) -> String {
    let mut risks = String::new();
    if newest.is_genesis() {
        risks.push_str(" The network starts over, without any accounts that it had.");
    }
    if !missing.is_empty() {
        let named: Vec<&str> = missing.iter().take(MOST_NAMED).map(String::as_str).collect();
        let more = if missing.len() > MOST_NAMED { " and others" } else { "" };
        risks.push_str(&format!(
            " Not compared: {}{more}. A ledger that only they hold is lost, and its number is used again.",
            named.join(", ")
        ));
    }
    if is_lost {
        risks.push_str(" The quorum set becomes that of the present validators.");
    }
    risks
}

fn start(circle: &Circle<'_>, leader: &Party<'_>, newest: Ledger, recovery: &mut Recovery) {
    // A follower fetches from the leader's archive at once.
    let serves = leader.pod.is_some_and(|pod| pod.ready);
    let follow = leader.key().filter(|_| serves).map(|key| Newest {
        node: leader.validator.id.clone(),
        key: key.to_owned(),
        ledger: newest.number,
        history: history(leader),
    });
    let peers = circle.peers();
    let is_needed = |party: &&Party<'_>| !circle.has_left(party) || party.validator.id == leader.validator.id;
    for party in circle.waiting().filter(is_needed) {
        let role = match party.ledger() == Some(newest) {
            true => Some(Role::Resume),
            false => follow.clone().map(Role::Follow),
        };
        if let Some(role) = role {
            recovery.release(party, role, peers.clone());
        }
    }
}
