//! Names what a person should know about the ledger of a running validator: a fork, a halt, a follower, a new seed.

use std::time::Duration;

use super::Recovery;
use super::circle::Circle;
use super::party::Party;
use crate::controller::model::ledger_note::{LedgerReason, Note};
use crate::ledger::live::forks;

/// How long nobody may vote before the network counts as halted. Its validators come back from a power cut sooner.
const HALT: Duration = Duration::from_secs(120);

/// What the volume of a validator holds, as the beginning of a message.
pub(super) fn holds(party: &Party<'_>) -> String {
    match party.ledger() {
        Some(ledger) if ledger.is_genesis() => "its volume is empty".to_owned(),
        Some(ledger) => format!("its volume holds {ledger}"),
        None if party.holding().is_some() => "stellar-core cannot read its volume, see the log of new-db".to_owned(),
        None => "its volume has not been read".to_owned(),
    }
}

pub(super) fn of_running(circle: &Circle<'_>, recovery: &mut Recovery) {
    let reports = circle
        .all
        .iter()
        .filter_map(|party| Some((&party.validator.id, party.live?)));
    let forks = forks(reports);
    for party in circle.own() {
        let id = &party.validator.id;
        let fork = forks.get(id).map(|(other, number)| {
            let message = format!(
                "it and {other} hold different ledgers {number}: the network has forked. Keep all volumes, and see \
                 docs/recovery.md, \"A fork\""
            );
            Note::new(LedgerReason::Forked, &message)
        });
        let note = fork.or_else(|| known_fork(circle, party));
        let note = note.or_else(|| following(circle, party)).or_else(|| new_seed(party));
        recovery.notes.extend(note.map(|note| (id.clone(), note)));
    }
}

/// A fork stays named until its running pod has been compared again: a new leader has no answers yet.
fn known_fork(circle: &Circle<'_>, party: &Party<'_>) -> Option<Note> {
    let known = circle.input.starts.notes.get(&party.validator.id)?;
    let is_unknown = party.runs() && party.live.is_none_or(|live| live.earlier.is_empty());
    (known.reason == LedgerReason::Forked && is_unknown && party.reported().is_none()).then(|| known.clone())
}

fn following(circle: &Circle<'_>, party: &Party<'_>) -> Option<Note> {
    let key = party.follows().filter(|_| circle.votes())?;
    let leader = circle.all.iter().find(|other| other.key() == Some(key));
    let leader = leader.map_or_else(|| "another validator".to_owned(), |one| one.validator.id.to_string());
    let message = format!("it trusts only {leader}, and gets its quorum set back with a restart once it votes");
    Some(Note::new(LedgerReason::Following, &message))
}

fn new_seed(party: &Party<'_>) -> Option<Note> {
    let key = party
        .key()
        .filter(|_| party.started().is_some_and(|(started, _)| started.has_new_seed))?;
    let message = format!(
        "its pod started with another seed than the one before: its public key is now {key}. A quorum set that names the \
         old key misses it, which can halt the network"
    );
    Some(Note::new(LedgerReason::NewSeed, &message))
}

/// Names the way out for a network in which nobody votes, and no pod waits.
pub(super) fn of_halt(circle: &Circle<'_>, recovery: &mut Recovery) {
    let pods = circle.wanted().filter_map(|party| party.pod);
    let last_change = pods.filter_map(|pod| pod.silent_since.max(pod.rendered)).max();
    let is_halted = last_change.is_some_and(|since| circle.is_over(since, HALT, recovery));
    if is_halted && circle.wanted().any(Party::runs) {
        let message = way_out(circle);
        circle.tell(recovery, |_| Note::new(LedgerReason::Halted, &message));
    }
}

/// A follower replays the saved messages of the one that it follows. A new seed or a catch-up leaves a gap in those, which
/// only a new checkpoint bridges. Another comparison would end in the same halt.
fn way_out(circle: &Circle<'_>) -> String {
    let command = circle.command();
    let followers = circle.wanted().filter(|party| party.follows().is_some());
    let followers: Vec<String> = followers.map(|party| party.validator.id.to_string()).collect();
    if followers.is_empty() {
        return format!(
            "no validator of its group votes. If their pods run and reach each other, compare their volumes and go on: \
             {command}"
        );
    }
    let sets = circle.generated().map_or(", take them out of the quorum sets", |_| "");
    format!(
        "no validator of its group votes, and these have not caught up: {}. If their logs show no progress, suspend \
         them{sets}, and run: {command}. Resume them once the others vote: they catch up at the next checkpoint",
        followers.join(", ")
    )
}
