//! The checks of rule R17: the operator stops no voter that the network needs, unless waiting cannot help.

use std::collections::BTreeSet;

use super::stop::{Change, ListContext, Stop};
use super::{Refusal, Remedy, one_at_a_time};
use crate::controller::model::budget;
use crate::controller::model::options::QuorumGuard;
use crate::controller::model::quorum_report::Veto;
use crate::controller::model::snapshot::Validator;
use crate::controller::model::times::is_past;
use crate::controller::model::user_managed::Availability;
use crate::controller::peering::groups::Group;
use crate::controller::rollout::guard::Verdict;
use crate::controller::rollout::observers::{Down, Observers, Proposal, VoteStatus};
use crate::controller::rollout::quorums::HALT_WARNING;
use crate::controller::rollout::record;
use crate::controller::rollout::unavailable::members_not_voting;
use crate::controller::rollout::user_managed_pods::UserManagedPod;
use crate::controller::rollout::wait::Wait;
use crate::core_config::QuorumSet;
use crate::util::text::plain;

/// The quorum sets in the specs can spare it. Where they are not known, all other members vote.
pub(super) fn quorum_sets(stop: &Stop<'_, '_>) -> Option<Refusal> {
    if stop.may_restore_voting() {
        return None;
    }
    let group = stop.validator_group()?;
    match stop
        .gate
        .quorums
        .check_restart(stop.validator, stop.cause()?, stop.slots)
    {
        Verdict::Allow if !has_unseen_voter(stop, group) => return None,
        Verdict::Wait(why) => return Some(Refusal::waiting(why, Remedy::Override)),
        Verdict::Allow | Verdict::Unknown => {}
    }
    let active = stop.active_slots();
    let silent = members_not_voting(stop.gate.snapshot, stop.gate.options, group, stop.validator, &active);
    let first = silent.first()?;
    if silent.len() + one_at_a_time::unavailable(stop).len() + active.len() < stop.max_unavailable() {
        return None;
    }
    Some(Refusal::waiting(
        format!("it waits for {first}: the others cannot spare two"),
        Remedy::Override,
    ))
}

/// Whether a labelled member may vote, though its sidecar does not say so. No spec tells whom it needs.
fn has_unseen_voter(stop: &Stop<'_, '_>, group: &Group<'_>) -> bool {
    let members = group.members.iter().map(|member| member.validator);
    members
        .filter(|one| !one.is_voting())
        .any(|one| match &stop.gate.details(one).user_managed {
            Some(guest) => matches!(
                guest.availability(one.pod.as_ref()),
                Availability::Unverified | Availability::NotPolled
            ),
            None => false,
        })
}

/// The other labelled pods of its list are up. Such a pod may be no member: it has no sidecar yet, or another role.
pub(super) fn user_managed_pods(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let absent = if stop.is_eviction() {
        unseen_by_budget(stop.list)
    } else {
        absent_beside(stop)
    };
    Some(Refusal::waiting(format!("it waits for {}", absent?), Remedy::Override))
}

fn absent_beside(stop: &Stop<'_, '_>) -> Option<String> {
    if stop.is_repair_of_a_voter() {
        let is_absent = |other: &&UserManagedPod<'_>| !other.presence.is_up() && !other.may_vote_as_before();
        return Some(stop.other_user_managed_pods().find(is_absent)?.describe_absence());
    }
    if !stop.waits_for_user_managed_pods() {
        return None;
    }
    if let Some(other) = stop.other_user_managed_pods().find(|other| !other.presence.is_up()) {
        return Some(other.describe_absence());
    }
    // `quorum_sets` has judged the members for any other validator.
    if !stop.user_managed?.node.is_expected_to_vote() {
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
fn unseen_by_budget(list: &ListContext<'_, '_>) -> Option<String> {
    let guests = list.user_managed.filter(|guests| guests.covered().next().is_some())?;
    let looks_healthy = |pod: &UserManagedPod<'_>| pod.node.budget_label.is_some() && pod.node.ready_since.is_some();
    if let Some(pod) = guests.covered().find(|pod| looks_healthy(pod) && !pod.presence.is_up()) {
        return Some(pod.describe_absence());
    }
    let mut silent = list
        .group?
        .own_members()
        .filter(|member| !member.record.never_voted && !member.validator.is_voting());
    let uncounted = silent.find(|member| !is_counted_by_budget(list, member.validator))?;
    Some(format!("{}, which does not vote", uncounted.validator.id))
}

fn is_counted_by_budget(list: &ListContext<'_, '_>, validator: &Validator) -> bool {
    let is_covered = list
        .gate
        .user_managed
        .get(validator)
        .is_some_and(|pod| pod.is_covered());
    validator.list == *list.id && (budget::covers(validator) || is_covered)
}

/// Each witness keeps its quorum without it. This sees validators outside the list, and those that only say that they vote.
pub(super) fn observers(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let (gate, witnesses) = (stop.gate, stop.list.observers?);
    if gate.options.quorum_guard != QuorumGuard::Hold {
        return None;
    }
    if stop.is_eviction() && witnesses.miss_nobody() && witnesses.unpolled.is_none() {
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
            remedy: Remedy::Override,
            veto: Some(veto),
        });
    }
    // A budget stays as the last leader left it.
    if let Some(witness) = witnesses.unpolled
        && (!stop.is_eviction() || gate.is_budget_closed(stop.list.id))
    {
        let why = format!("the operator has not asked {} yet which votes it hears", witness.id);
        return Some(Refusal::waiting(why, Remedy::WaitBriefly));
    }
    // The key of a labelled pod is gone with its StatefulSet, so only the witnesses can miss it.
    if stop.list.user_managed.is_some() && stop.change() == Some(Change::Template) && witnesses.have_reported() {
        let end = gate.unsettled_until(stop.list.id, gate.options.quiet)?;
        return Some(Refusal::new(
            Wait::Until(end, "its list has just changed".into()),
            Remedy::WaitBriefly,
        ));
    }
    None
}

fn costs_a_vote(stop: &Stop<'_, '_>, witnesses: &Observers<'_>) -> bool {
    if (stop.is_repair() && !stop.is_repair_of_a_voter()) || stop.is_relinking() {
        return false;
    }
    let may_vote = match stop.user_managed {
        Some(pod) => pod.node.is_expected_to_vote() && pod.presence != Availability::Down,
        None if stop.validator_group().is_none() => return false,
        None => stop.validator.is_voting(),
    };
    match stop
        .validator
        .public_key
        .as_deref()
        .map_or(VoteStatus::Unknown, |key| witnesses.vote_status(key))
    {
        VoteStatus::ReceivedSince(_) => true,
        VoteStatus::Missing => false,
        VoteStatus::Unknown => may_vote,
    }
}

fn veto(stop: &Stop<'_, '_>, witnesses: &Observers<'_>) -> Option<Veto> {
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
        proposal.assumed_present = missed_by_budget(stop.list, witnesses);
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
    if stop.gate.observed.quorum_reports.is_some() || stop.is_eviction() {
        return None;
    }
    stop.gate.details(stop.validator).veto.as_deref().cloned()
}

/// The stop of this key alone, which waits for every absent one.
fn plain_proposal(key: Option<&str>) -> Proposal<'_> {
    Proposal {
        key,
        stopping: BTreeSet::new(),
        assumed_present: BTreeSet::new(),
        is_excused: &|_| false,
    }
}

/// The keys that Kubernetes subtracts from the budget itself.
fn missed_by_budget<'a>(list: &ListContext<'_, '_>, witnesses: &Observers<'a>) -> BTreeSet<&'a str> {
    let counted = witnesses.down.iter().filter(|(_, down)| match down {
        Down::Returns(validator) | Down::Gone(validator) => {
            validator.is_wanted() && is_counted_by_budget(list, validator)
        }
        Down::Deleted => false,
    });
    counted.map(|(key, _)| *key).collect()
}

fn name(list: &ListContext<'_, '_>, key: &str) -> String {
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
pub(super) fn max_concurrent_evictions(list: &ListContext<'_, '_>, limit: u32) -> u32 {
    let Some(witnesses) = list.observers else { return limit };
    if limit <= 1 || list.gate.options.quorum_guard != QuorumGuard::Hold {
        return limit;
    }
    let proposal = Proposal {
        assumed_present: missed_by_budget(list, witnesses),
        ..plain_proposal(None)
    };
    let spare = witnesses.spare(&proposal).and_then(|spare| u32::try_from(spare).ok());
    spare.map_or(limit, |spare| spare.clamp(1, limit))
}

/// The warning for a restart that the witnesses cannot spare: it was excused or overridden, or the guard only warns.
pub(super) fn halt_warning(list: &ListContext<'_, '_>, holder: &Validator) -> Option<String> {
    if !holder.is_voting() {
        return None;
    }
    list.observers?
        .veto(&plain_proposal(holder.public_key.as_deref()), str::to_owned)?;
    Some(format!(
        "{HALT_WARNING}: another validator of the quorum sets is absent"
    ))
}

impl<'a> Stop<'_, 'a> {
    /// Whether it may cost a vote. A pod that stopped while its template waited counts too, until another pod has proved that
    /// template: it may be what took the quorum down.
    pub(super) fn waits_for_user_managed_pods(&self) -> bool {
        let Some(own) = self.user_managed else {
            return self.validator.is_voting();
        };
        if own.needs_repair() {
            return false;
        }
        if own.presence != Availability::Down {
            return true;
        }
        let stopped_while_waiting = self.validator.is_outdated() && own.is_recorded();
        stopped_while_waiting
            && !self
                .other_user_managed_pods()
                .any(|other| self.proves_the_template(own, other))
    }

    fn proves_the_template(&self, own: UserManagedPod<'_>, other: &UserManagedPod<'_>) -> bool {
        let Some(since) = other.presence.up_since() else {
            return false;
        };
        let has_the_change = other.node.stateful_set.uid == own.node.stateful_set.uid
            || record::changed_validators(self.gate).any(|changed| changed.node == other.validator.id);
        has_the_change && !other.validator.is_outdated() && is_past(since, self.time_to_prove(), self.gate.snapshot.now)
    }

    /// The labelled pods of its list that it waits for: a validator for validators, and a watcher for watchers.
    pub(super) fn other_user_managed_pods(&self) -> impl Iterator<Item = &UserManagedPod<'a>> {
        let owes_vote = self.user_managed.is_none_or(|own| own.node.is_expected_to_vote());
        self.list
            .user_managed
            .into_iter()
            .flat_map(|guests| &guests.pods)
            .filter(move |other| {
                if other.validator.uid == self.validator.uid || other.node.is_expected_to_vote() != owes_vote {
                    return false;
                }
                let Some(member) = self.list.group.and_then(|group| group.member(other.validator)) else {
                    return self.user_managed.is_some() || other.node.is_protected();
                };
                let is_given_up =
                    !other.was_ever_up() && member.is_given_up(self.gate.options.join_wait, self.gate.snapshot.now);
                self.user_managed.is_some() && !is_given_up
            })
    }
}
