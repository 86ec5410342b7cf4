//! The checks of rule R17: the operator stops no voter that the network needs, unless waiting cannot help.

use std::collections::BTreeSet;

use super::stop::{Change, List, Stop};
use super::{Refusal, WayOut, one_at_a_time};
use crate::controller::model::budget;
use crate::controller::model::guest::Presence;
use crate::controller::model::hearing::Veto;
use crate::controller::model::options::QuorumGuard;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::times::is_past;
use crate::controller::peering::groups::Group;
use crate::controller::rollout::guard::Answer;
use crate::controller::rollout::guest_pods::GuestPod;
use crate::controller::rollout::quorums::HALTS;
use crate::controller::rollout::record;
use crate::controller::rollout::unavailable::members_not_voting;
use crate::controller::rollout::wait::Wait;
use crate::controller::rollout::witnesses::{Down, Heard, Proposal, Witnesses};
use crate::core_config::QuorumSet;
use crate::util::text::plain;

/// The quorum sets in the specs can spare it. Where they are not known, all other members vote.
pub(super) fn quorum_sets(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.may_be_cure() {
        return None;
    }
    let group = stop.own_group()?;
    match stop.gate.quorums.answer(stop.validator, stop.cause()?, stop.slots) {
        Answer::Goes if !has_unseen_voter(stop, group) => return None,
        Answer::Waits(why) => return Some(Refusal::waits(why, WayOut::Override)),
        Answer::Goes | Answer::Unknown => {}
    }
    let active = stop.active_slots();
    let silent = members_not_voting(stop.gate.snapshot, stop.gate.options, group, stop.validator, &active);
    let first = silent.first()?;
    if silent.len() + one_at_a_time::unavailable(stop).len() + active.len() < stop.max_unavailable() {
        return None;
    }
    Some(Refusal::waits(
        format!("it waits for {first}: the others cannot spare two"),
        WayOut::Override,
    ))
}

/// Whether a labelled member may vote, though its sidecar does not say so. No spec tells whom it needs.
fn has_unseen_voter(stop: &Stop<'_, '_>, group: &Group<'_>) -> bool {
    let members = group.members.iter().map(|member| member.validator);
    members
        .filter(|one| !one.is_voting())
        .any(|one| match &stop.gate.details(one).guest {
            Some(guest) => matches!(guest.presence(one.pod.as_ref()), Presence::Doubted | Presence::Unheard),
            None => false,
        })
}

/// The other labelled pods of its list are up. Such a pod may be no member: it has no sidecar yet, or another role.
pub(super) fn labelled_pods(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let absent = if stop.is_eviction() {
        unseen_by_budget(stop.list)
    } else {
        absent_beside(stop)
    };
    Some(Refusal::waits(format!("it waits for {}", absent?), WayOut::Override))
}

fn absent_beside(stop: &Stop<'_, '_>) -> Option<String> {
    if stop.is_repair_of_a_voter() {
        let is_absent = |other: &&GuestPod<'_>| !other.presence.is_up() && !other.may_vote_as_before();
        return Some(stop.other_labelled_pods().find(is_absent)?.absence());
    }
    if !stop.waits_for_labelled_pods() {
        return None;
    }
    if let Some(other) = stop.other_labelled_pods().find(|other| !other.presence.is_up()) {
        return Some(other.absence());
    }
    // `quorum_sets` has judged the members for any other validator.
    if !stop.guest?.guest.owes_vote() {
        return None;
    }
    members_not_voting(
        stop.gate.snapshot,
        stop.gate.options,
        stop.list.group?,
        stop.validator,
        &[],
    )
    .pop()
}

/// A validator that is down, and that Kubernetes takes for healthy or does not miss.
fn unseen_by_budget(list: &List<'_, '_>) -> Option<String> {
    let guests = list.guests.filter(|guests| guests.covered().next().is_some())?;
    let looks_healthy = |pod: &GuestPod<'_>| pod.guest.budget.is_some() && pod.guest.ready_since.is_some();
    if let Some(pod) = guests.covered().find(|pod| looks_healthy(pod) && !pod.presence.is_up()) {
        return Some(pod.absence());
    }
    let mut silent = list
        .group?
        .own_members()
        .filter(|member| !member.record.never_voted && !member.validator.is_voting());
    let uncounted = silent.find(|member| !is_counted_by_budget(list, member.validator))?;
    Some(format!("{}, which does not vote", uncounted.validator.id))
}

fn is_counted_by_budget(list: &List<'_, '_>, validator: &Validator) -> bool {
    let is_covered = list.gate.guests.get(validator).is_some_and(|pod| pod.is_covered());
    validator.list == *list.id && (budget::selects(validator) || is_covered)
}

/// Each witness keeps its quorum without it. This sees validators outside the list, and those that only say that they vote.
pub(super) fn witnesses(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let (gate, witnesses) = (stop.gate, stop.list.witnesses?);
    if gate.options.quorum_guard != QuorumGuard::Hold {
        return None;
    }
    if stop.is_eviction() && witnesses.miss_nobody() && witnesses.unasked.is_none() {
        return None;
    }
    if !costs_a_vote(stop, witnesses) {
        return None;
    }
    if let Some(veto) = veto(stop, witnesses).or_else(|| stored_veto(stop)) {
        let why = plain(&veto.why).into();
        let wait = if veto.needs_person {
            Wait::ForPerson(why)
        } else {
            Wait::For(why)
        };
        return Some(Refusal {
            wait,
            way_out: WayOut::Override,
            veto: Some(veto),
        });
    }
    // A budget stays as the last leader left it.
    if let Some(witness) = witnesses.unasked
        && (!stop.is_eviction() || gate.is_budget_closed(stop.list.id))
    {
        let why = format!("the operator has not asked {} yet which votes it hears", witness.id);
        return Some(Refusal::waits(why, WayOut::Moment));
    }
    // The key of a labelled pod is gone with its StatefulSet, so only the witnesses can miss it.
    if stop.list.guests.is_some() && stop.change() == Some(Change::Template) && witnesses.have_reported() {
        let end = gate.unsettled_until(stop.list.id, gate.options.quiet)?;
        return Some(Refusal::new(
            Wait::Until(end, "its list has just changed".into()),
            WayOut::Moment,
        ));
    }
    None
}

fn costs_a_vote(stop: &Stop<'_, '_>, witnesses: &Witnesses<'_>) -> bool {
    if (stop.is_repair() && !stop.is_repair_of_a_voter()) || stop.is_relinking() {
        return false;
    }
    let may_vote = match stop.guest {
        Some(pod) => pod.guest.owes_vote() && pod.presence != Presence::Down,
        None if stop.own_group().is_none() => return false,
        None => stop.validator.is_voting(),
    };
    match stop
        .validator
        .public_key
        .as_deref()
        .map_or(Heard::Unknown, |key| witnesses.heard(key))
    {
        Heard::Since(_) => true,
        Heard::No => false,
        Heard::Unknown => may_vote,
    }
}

fn veto(stop: &Stop<'_, '_>, witnesses: &Witnesses<'_>) -> Option<Veto> {
    let change = stop.change();
    let next_set = stop.validator.quorum_set.as_deref().map(QuorumSet::keys);
    let is_dropped = |key: &str| next_set.as_ref().is_some_and(|keys| !keys.contains(&key));
    // A generated set drops a key only after the restarts that wait.
    let is_retired =
        |key: &str| witnesses.is_replaced(key) && (stop.validator.made_quorum.is_some() || is_dropped(key));
    let is_excused = |key: &str| match change {
        Some(Change::Peers) => witnesses.is_gone(key),
        Some(Change::GeneratedQuorumSet | Change::WrittenQuorumSet | Change::QuorumSetOrMore) => {
            witnesses.is_gone(key) || is_dropped(key) || is_retired(key)
        }
        Some(Change::Template) => is_retired(key),
        None => false,
    };
    let mut proposal = plain_proposal(stop.validator.public_key.as_deref());
    proposal.is_excused = &is_excused;
    if stop.is_eviction() {
        proposal.presumed = missed_by_budget(stop.list, witnesses);
    } else {
        let holders = stop
            .active_slots()
            .into_iter()
            .filter_map(|slot| stop.gate.holder(slot));
        proposal.stopping = holders.filter_map(|holder| holder.public_key.as_deref()).collect();
    }
    witnesses.veto(&proposal, |key| name(stop.list, key))
}

/// What the leader found, for a program that asks no pod.
fn stored_veto(stop: &Stop<'_, '_>) -> Option<Veto> {
    if stop.gate.observed.hearings.is_some() || stop.is_eviction() {
        return None;
    }
    stop.gate.details(stop.validator).veto.as_deref().cloned()
}

/// The stop of this key alone, which waits for every absent one.
fn plain_proposal(key: Option<&str>) -> Proposal<'_> {
    Proposal {
        key,
        stopping: BTreeSet::new(),
        presumed: BTreeSet::new(),
        is_excused: &|_| false,
    }
}

/// The keys that Kubernetes subtracts from the budget itself.
fn missed_by_budget<'a>(list: &List<'_, '_>, witnesses: &Witnesses<'a>) -> BTreeSet<&'a str> {
    let counted = witnesses.down.iter().filter(|(_, down)| match down {
        Down::Returns(validator) | Down::Gone(validator) => {
            validator.is_wanted() && is_counted_by_budget(list, validator)
        }
        Down::Deleted => false,
    });
    counted.map(|(key, _)| *key).collect()
}

fn name(list: &List<'_, '_>, key: &str) -> String {
    let mut validators = list
        .group
        .iter()
        .flat_map(|group| group.validators.iter().chain(&group.remote_members));
    match validators.find(|one| one.public_key.as_deref() == Some(key)) {
        Some(validator) => validator.id.to_string(),
        None => key.to_owned(),
    }
}

/// A budget holds only a number. So it allows several evictions only if the witnesses can spare any such pods.
pub(super) fn evictions_at_once(list: &List<'_, '_>, limit: u32) -> u32 {
    let Some(witnesses) = list.witnesses else { return limit };
    if limit <= 1 || list.gate.options.quorum_guard != QuorumGuard::Hold {
        return limit;
    }
    let proposal = Proposal {
        presumed: missed_by_budget(list, witnesses),
        ..plain_proposal(None)
    };
    let spare = witnesses.spare(&proposal).and_then(|spare| u32::try_from(spare).ok());
    spare.map_or(limit, |spare| spare.clamp(1, limit))
}

/// The warning for a restart that the witnesses cannot spare: it was excused or overridden, or the guard only warns.
pub(super) fn warning(list: &List<'_, '_>, holder: &Validator) -> Option<String> {
    if !holder.is_voting() {
        return None;
    }
    list.witnesses?
        .veto(&plain_proposal(holder.public_key.as_deref()), str::to_owned)?;
    Some(format!("{HALTS}: another validator of the quorum sets is absent"))
}

impl<'a> Stop<'_, 'a> {
    /// Whether it may cost a vote. A pod that stopped while its template waited counts too, until another pod has proved that
    /// template: it may be what took the quorum down.
    pub(super) fn waits_for_labelled_pods(&self) -> bool {
        let Some(own) = self.guest else {
            return self.validator.is_voting();
        };
        if own.needs_repair() {
            return false;
        }
        if own.presence != Presence::Down {
            return true;
        }
        let stopped_while_waiting = self.validator.is_outdated() && own.is_recorded();
        stopped_while_waiting
            && !self
                .other_labelled_pods()
                .any(|other| self.proves_the_template(own, other))
    }

    fn proves_the_template(&self, own: GuestPod<'_>, other: &GuestPod<'_>) -> bool {
        let Some(since) = other.presence.since() else {
            return false;
        };
        let has_the_change = other.guest.set.uid == own.guest.set.uid
            || record::changed(self.gate).any(|changed| changed.node == other.validator.id);
        has_the_change && !other.validator.is_outdated() && is_past(since, self.time_to_prove(), self.gate.snapshot.now)
    }

    /// The labelled pods of its list that it waits for: a validator for validators, and a watcher for watchers.
    pub(super) fn other_labelled_pods(&self) -> impl Iterator<Item = &GuestPod<'a>> {
        let owes_vote = self.guest.is_none_or(|own| own.guest.owes_vote());
        self.list
            .guests
            .into_iter()
            .flat_map(|guests| &guests.pods)
            .filter(move |other| {
                if other.validator.uid == self.validator.uid || other.guest.owes_vote() != owes_vote {
                    return false;
                }
                let Some(member) = self.list.group.and_then(|group| group.member(other.validator)) else {
                    return self.guest.is_some() || other.guest.is_protected();
                };
                let is_given_up =
                    !other.was_ever_up() && member.is_given_up(self.gate.options.join_wait, self.gate.snapshot.now);
                self.guest.is_some() && !is_given_up
            })
    }
}
