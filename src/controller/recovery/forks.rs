//! Which validators hold different histories.
//!
//! A volume tells only its last ledger, and a running pod remembers only what it has seen. So the status keeps the
//! ledger on which a validator was seen to differ, until one side has given its history up.

use std::collections::{BTreeMap, BTreeSet};

use super::group::RecoveryGroup;
use super::participant::Participant;
use crate::ledger::Ledger;
use crate::ledger::live::{Report, find_forks};
use crate::peers::NodeId;

/// For each validator that differs from another: its own ledger, and that other validator.
pub(super) type Forks<'a> = BTreeMap<&'a NodeId, (Ledger, &'a Participant<'a>)>;

pub(super) fn detect<'a>(group: &'a RecoveryGroup<'a>) -> Forks<'a> {
    let reports = group.participants.iter().enumerate();
    let seen = find_forks(reports.filter_map(|(index, member)| Some((index, member.live_report()?))));
    let stored: Vec<_> = group
        .participants
        .iter()
        .filter_map(|member| Some((member, remembered(member)?)))
        .collect();
    let own = |(index, member): (usize, &'a Participant<'a>)| {
        let now = seen.get(&index).and_then(|(_, number)| {
            let mut ledgers = member.live_report()?.ledgers();
            ledgers.find(|ledger| ledger.number == *number)
        });
        // Sides are compared at one number. So one that sees the fork late takes the ledger that its side has stored.
        let of_its_side = || {
            stored
                .iter()
                .find(|(other, ledger)| agree(member, other, ledger.number))
        };
        Some((member, remembered(member).or_else(|| Some(of_its_side()?.1)).or(now)?))
    };
    let known: Vec<_> = group.participants.iter().enumerate().filter_map(own).collect();
    // A pod misses ledgers that close between two of its looks. A later ledger in common shows the side as well.
    let side = |member: &'a Participant<'a>| {
        let own = known
            .iter()
            .find(|(other, _)| other.validator.id == member.validator.id);
        let shared = || known.iter().find(|(other, ledger)| agree(member, other, ledger.number));
        own.or_else(shared).map(|(_, ledger)| (member, *ledger))
    };
    let sides: Vec<_> = group.participants.iter().filter_map(side).collect();
    let with_other = |(member, ledger): &(&'a Participant<'a>, Ledger)| {
        let differs = |(other, theirs): &&(&Participant<'_>, Ledger)| {
            theirs.conflicts_with(*ledger) && !agree(member, other, ledger.number)
        };
        // One that is to run first: only then is the fork a matter of the network.
        let others = sides.iter().filter(differs);
        let (other, _) = others.min_by_key(|(other, _)| !other.validator.is_wanted())?;
        Some((&member.validator.id, (*ledger, *other)))
    };
    sides.iter().filter_map(with_other).collect()
}

/// The ledger in its status, unless its volume was wiped, replaced or rolled back to before it.
fn remembered(member: &Participant<'_>) -> Option<Ledger> {
    let stored = Ledger::from_status(member.stored_status()?.fork.as_ref()?)?;
    // A marker keeps the name of another claim if its volume started unaided on this one.
    let is_new = member.volume.is_some_and(|volume| !volume.has_voted());
    let is_replaced = is_new && member.volume_report().is_some_and(|report| report.claim.is_some());
    let is_gone = |own: Ledger| own.number < stored.number || (is_replaced && !member.has_original_pvc());
    (!member.startup_ledger().is_some_and(is_gone)).then_some(stored)
}

/// Whether two validators share a ledger from this number on.
fn agree(first: &Participant<'_>, second: &Participant<'_>, from: u32) -> bool {
    let mut later = history(first).filter(|ledger| ledger.number >= from);
    later.any(|ledger| history(second).any(|other| other == ledger))
}

/// The ledgers that its pod has told of: while it runs, and before its start.
fn history<'a>(member: &Participant<'a>) -> impl Iterator<Item = Ledger> + use<'a> {
    let live = member.live_report().into_iter().flat_map(Report::ledgers);
    live.chain(member.startup_ledger())
}

/// Two validators that are to run and whose volumes hold different histories, and the number of a ledger that shows it.
pub(super) fn among_volumes(group: &RecoveryGroup<'_>) -> Option<(String, u32)> {
    let ledgers = group.active().flat_map(|member| {
        let ledgers = member.ledger().into_iter().chain(remembered(member));
        ledgers.map(|ledger| (ledger, &member.validator.id))
    });
    let ledgers: Vec<_> = ledgers.collect::<BTreeSet<_>>().into_iter().collect();
    let mut pairs = ledgers.iter().zip(ledgers.iter().skip(1));
    let ((ledger, first), (_, second)) = pairs.find(|(first, second)| first.0.conflicts_with(second.0))?;
    Some((format!("{first} and on {second}"), ledger.number))
}
