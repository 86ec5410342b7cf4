//! Gate checks that refuse to stop a voter that the network needs, unless waiting cannot help (rule R17).
//!
//! No single source shows the whole network, so there are three checks. Each returns `None` if the pod may stop.
//!
//! - [`quorum_sets`] evaluates the quorum sets in the StellarNode specs.
//! - [`user_managed_pods`] covers pods without such a spec, by requiring that they are all up.
//! - [`observers`] uses live reports of the votes that each node receives.
//!
//! A [`Stop`] is either a restart by the operator or an eviction by a drain. For an eviction, a refusal *closes* the
//! peer list's PodDisruptionBudget (its *budget*), which then allows no eviction.
//!
//! A user-managed pod is *up* while it votes or, as a watcher, follows the ledger. If the previous pod had no sidecar,
//! the new pod's key is *unconfirmed* until the user confirms that the key is unchanged. Until then the pod counts as
//! broken rather than up, although it may be voting. Replacing such a pod is a *repair of a voter*.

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

/// Refuses a restart that the quorum sets in the specs cannot spare.
pub(super) fn quorum_sets(stop: &Stop<'_, '_>) -> Option<Refusal> {
    // A validator that is not voting has no vote to lose, and is exempt unless it restarts only for changed peers.
    if stop.may_restore_voting() {
        return None;
    }

    let gate = stop.gate;
    let group = stop.validator_group()?;
    match gate.quorums.check_restart(stop.validator, stop.cause()?, stop.slots) {
        Verdict::Wait(message) => Some(Refusal::waiting(message, Remedy::Override)),
        Verdict::Allow if !has_uncertain_voter(stop, group) => None,
        Verdict::Allow | Verdict::Unknown => limit_unavailable_members(stop, group),
    }
}

/// Counts validators when the quorum sets give no reliable answer.
///
/// The restart waits if another member is not voting, and at least `--max-unavailable` validators are down in total.
fn limit_unavailable_members(stop: &Stop<'_, '_>, group: &Group<'_>) -> Option<Refusal> {
    let gate = stop.gate;
    let active_slots = stop.active_slots();
    let not_voting = members_not_voting(gate.snapshot, gate.options, group, stop.validator, &active_slots);
    let first = not_voting.first()?;
    let down_without_slot = one_at_a_time::unavailable(stop);
    let down_count = not_voting.len() + down_without_slot.len() + active_slots.len();
    if down_count < stop.max_unavailable() {
        return None;
    }

    let message = format!("waiting for {first}: stopping another validator could lose the quorum");
    Some(Refusal::waiting(message, Remedy::Override))
}

/// Returns `true` if a user-managed member may be voting although its sidecar does not confirm it.
///
/// Such a member has no spec, so the validators that it depends on are unknown.
fn has_uncertain_voter(stop: &Stop<'_, '_>, group: &Group<'_>) -> bool {
    let members = group.members.iter().map(|member| member.validator);
    members.filter(|validator| !validator.is_voting()).any(|validator| {
        let Some(node) = &stop.gate.details(validator).user_managed else {
            return false;
        };
        let availability = node.availability(validator.pod.as_ref());
        matches!(availability, Availability::Uncertain | Availability::NotPolled)
    })
}

/// Refuses a stop while another user-managed pod of the peer list is not up.
///
/// This includes pods that are not group members, because they have no sidecar yet or their role has changed.
pub(super) fn user_managed_pods(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let absent = if stop.is_eviction() {
        describe_eviction_blocker(stop.list)?
    } else {
        describe_restart_blocker(stop)?
    };
    Some(Refusal::waiting(format!("waiting for {absent}"), Remedy::Override))
}

/// Describes a node that must come back before the restart, if there is one.
fn describe_restart_blocker(stop: &Stop<'_, '_>) -> Option<String> {
    // A repair normally does not wait, unless the pod votes with an unconfirmed key. Other pods with unconfirmed keys
    // are skipped, because such pods would otherwise wait for each other.
    if stop.is_repair_of_a_voter() {
        let absent = stop
            .other_user_managed_pods()
            .find(|other| !other.availability.is_up() && !other.votes_with_unconfirmed_key())?;
        return Some(absent.describe_absence());
    }

    if !stop.waits_for_user_managed_pods() {
        return None;
    }
    if let Some(other) = stop.other_user_managed_pods().find(|other| !other.availability.is_up()) {
        return Some(other.describe_absence());
    }

    // A user-managed validator also waits for every group member. For other validators, `quorum_sets` decides that.
    if !stop.user_managed?.node.is_expected_to_vote() {
        return None;
    }
    let group = stop.list.group?;
    members_not_voting(stop.gate.snapshot, stop.gate.options, group, stop.validator, &[]).pop()
}

/// Describes a validator that is down without Kubernetes subtracting it from the budget.
///
/// Either the validator's pod is still Ready by the user's own probe, or the budget does not cover that pod.
fn describe_eviction_blocker(list: &ListContext<'_, '_>) -> Option<String> {
    let user_managed = list.user_managed.filter(|pods| pods.covered().next().is_some())?;
    for pod in user_managed.covered() {
        let budget_counts_as_healthy = pod.node.budget_label.is_some() && pod.node.ready_since.is_some();
        if budget_counts_as_healthy && !pod.availability.is_up() {
            return Some(pod.describe_absence());
        }
    }

    let uncounted = list.group?.own_members().find(|member| {
        let stopped_voting = !member.record.never_voted && !member.validator.is_voting();
        stopped_voting && !is_counted_by_budget(list, member.validator)
    })?;
    Some(format!("{}, which does not vote", uncounted.validator.id))
}

fn is_counted_by_budget(list: &ListContext<'_, '_>, validator: &Validator) -> bool {
    let is_protected_validator = list
        .gate
        .user_managed
        .get(validator)
        .is_some_and(|pod| pod.is_covered());
    validator.list == *list.id && (budget::covers(validator) || is_protected_validator)
}

/// Refuses a stop that would cost a quorum observer its quorum.
///
/// Unlike the specs, observers reveal failed validators outside the peer list, and pods that wrongly report voting.
pub(super) fn observers(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let gate = stop.gate;
    let observers = stop.list.observers?;
    let is_enforced = gate.options.quorum_guard == QuorumGuard::Hold;
    if !is_enforced {
        return None;
    }
    // Observers can object to an eviction only while some validator is absent.
    let may_have_absence = observers.know_of_absence() || observers.unpolled.is_some();
    if stop.is_eviction() && !may_have_absence {
        return None;
    }
    if !costs_a_vote(stop, observers) {
        return None;
    }

    if let Some(veto) = find_veto(stop, observers).or_else(|| stored_veto(stop)) {
        return Some(refusal_for_veto(veto));
    }
    wait_for_first_poll(stop, observers).or_else(|| wait_after_list_change(stop, observers))
}

fn refusal_for_veto(veto: Veto) -> Refusal {
    let message = plain(&veto.why).into();
    let wait = if veto.needs_person {
        Wait::ForPerson(message)
    } else {
        Wait::For(message)
    };
    Refusal {
        wait,
        remedy: Remedy::Override,
        veto: Some(veto),
    }
}

/// Delays a stop until this leader has polled every observer.
fn wait_for_first_poll(stop: &Stop<'_, '_>, observers: &Observers<'_>) -> Option<Refusal> {
    let observer = observers.unpolled?;
    // The lack of a report keeps a closed budget closed, but is no reason to close an open budget.
    if stop.is_eviction() && !stop.gate.is_budget_closed(stop.list.id) {
        return None;
    }

    let message = format!("waiting for the operator to check which votes {} receives", observer.id);
    Some(Refusal::waiting(message, Remedy::WaitBriefly))
}

/// Delays a new template until a peer list with user-managed pods has been unchanged for `--quiet`.
///
/// The list may have changed because the user deleted a StatefulSet, and with it the record of its key. Only the
/// observers can then show that a vote is missing, and they take time to notice.
fn wait_after_list_change(stop: &Stop<'_, '_>, observers: &Observers<'_>) -> Option<Refusal> {
    let applies =
        stop.list.user_managed.is_some() && stop.change() == Some(Change::Template) && observers.have_reported();
    if !applies {
        return None;
    }

    let end = stop.gate.unsettled_until(stop.list.id, stop.gate.options.quiet)?;
    let message = "the peer list has just changed; waiting for the validators to report any missing votes";
    Some(Refusal::new(Wait::Until(end, message.into()), Remedy::WaitBriefly))
}

/// Returns `true` if stopping the pod may remove a vote. The observers' reports take precedence over the pod's status.
fn costs_a_vote(stop: &Stop<'_, '_>, observers: &Observers<'_>) -> bool {
    let repairs_non_voter = stop.is_repair() && !stop.is_repair_of_a_voter();
    if repairs_non_voter || stop.is_reconnecting() {
        return false;
    }

    let may_vote = match stop.user_managed {
        Some(pod) => pod.node.is_expected_to_vote() && pod.availability != Availability::Down,
        None if stop.validator_group().is_none() => return false,
        None => stop.validator.is_voting(),
    };

    let Some(key) = stop.validator.public_key.as_deref() else {
        return may_vote;
    };
    match observers.vote_status(key) {
        VoteStatus::ReceivedSince(_) => true,
        VoteStatus::Missing => false,
        VoteStatus::Unknown => may_vote,
    }
}

/// Returns the objection of the first observer that cannot spare the validator.
fn find_veto(stop: &Stop<'_, '_>, observers: &Observers<'_>) -> Option<Veto> {
    let next_keys = stop.validator.quorum_set.as_deref().map(QuorumSet::keys);
    let change = stop.change();
    let mut proposal = Proposal {
        is_excused: &|key| {
            let is_dropped = next_keys.as_ref().is_some_and(|keys| !keys.contains(&key));
            change.is_some_and(|change| is_excused(stop.validator, change, observers, key, is_dropped))
        },
        ..proposal_to_stop(stop.validator.public_key.as_deref())
    };

    if stop.is_eviction() {
        proposal.assumed_present = keys_subtracted_from_budget(stop.list, observers);
    } else {
        proposal.stopping = stop
            .active_slots()
            .into_iter()
            .filter_map(|slot| stop.gate.holder(slot)?.public_key.as_deref())
            .collect();
    }

    observers.veto(&proposal, |key| display_name(stop.list, key))
}

/// Returns `true` if the validator's restart need not wait for the absent `key` to vote again.
///
/// `is_dropped` says whether the validator's next quorum set omits the key.
fn is_excused(validator: &Validator, change: Change, observers: &Observers<'_>, key: &str, is_dropped: bool) -> bool {
    // After a validator has changed its seed, its old key never votes again. A generated set drops that key only after
    // the pending restarts, so waiting for the key would be a deadlock.
    let has_generated_set = validator.made_quorum.is_some();
    let is_retired = observers.is_replaced(key) && (has_generated_set || is_dropped);

    // A key is *gone* if it will not return without the user's help, as after a suspension or deletion. The group must
    // still be able to update its peers and quorum sets in that case.
    match change {
        Change::Peers => observers.is_gone(key),
        // The template is from an older release, so the change may include more than the written set, such as a new
        // version. As for any other template change, a key that is merely gone is not excused.
        Change::QuorumSetOrMore if !has_generated_set => is_dropped || is_retired,
        Change::GeneratedQuorumSet | Change::WrittenQuorumSet | Change::QuorumSetOrMore => {
            observers.is_gone(key) || is_dropped || is_retired
        }
        Change::Template => is_retired,
    }
}

/// Returns the veto that the leader stored on the pod, if this process does not poll pods for quorum reports itself.
fn stored_veto(stop: &Stop<'_, '_>) -> Option<Veto> {
    if stop.gate.observed.quorum_reports.is_some() || stop.is_eviction() {
        return None;
    }
    stop.gate.details(stop.validator).veto.as_deref().cloned()
}

/// Returns a proposal to stop `key` alone, with no absent validator excused.
fn proposal_to_stop(key: Option<&str>) -> Proposal<'_> {
    Proposal {
        key,
        stopping: BTreeSet::new(),
        assumed_present: BTreeSet::new(),
        is_excused: &|_| false,
    }
}

/// Returns the keys of the stopped validators that Kubernetes already subtracts from the budget.
fn keys_subtracted_from_budget<'a>(list: &ListContext<'_, '_>, observers: &Observers<'a>) -> BTreeSet<&'a str> {
    let counted = observers.down.iter().filter(|(_, down)| match down {
        Down::Returns(validator) | Down::Gone(validator) => {
            validator.is_wanted() && is_counted_by_budget(list, validator)
        }
        Down::Deleted => false,
    });
    counted.map(|(key, _)| *key).collect()
}

/// Returns the name of the group's validator with this key, or else the key itself.
fn display_name(list: &ListContext<'_, '_>, key: &str) -> String {
    let mut validators = list
        .group
        .iter()
        .flat_map(|group| group.validators.iter().chain(&group.remote_members));
    match validators.find(|validator| validator.public_key.as_deref() == Some(key)) {
        Some(validator) => validator.id.to_string(),
        None => key.to_owned(),
    }
}

/// Returns how many pods may be evicted at once, up to `limit`.
///
/// A budget is only a number, so the observers must be able to spare that many validators, whichever they are.
pub(super) fn max_concurrent_evictions(list: &ListContext<'_, '_>, limit: u32) -> u32 {
    let Some(observers) = list.observers else { return limit };
    if limit <= 1 || list.gate.options.quorum_guard != QuorumGuard::Hold {
        return limit;
    }

    let proposal = Proposal {
        assumed_present: keys_subtracted_from_budget(list, observers),
        ..proposal_to_stop(None)
    };
    let spare = observers.spare(&proposal).and_then(|spare| u32::try_from(spare).ok());
    spare.map_or(limit, |spare| spare.clamp(1, limit))
}

/// Returns a warning if the observers cannot spare the holder of a slot.
///
/// Such a restart goes ahead if the absent validator was excused, the user overrode the check, or the guard only warns.
pub(super) fn halt_warning(list: &ListContext<'_, '_>, holder: &Validator) -> Option<String> {
    if !holder.is_voting() {
        return None;
    }

    let proposal = proposal_to_stop(holder.public_key.as_deref());
    let veto = list.observers?.veto(&proposal, str::to_owned);
    veto.map(|_| format!("{HALT_WARNING}: another validator in the quorum sets is not voting"))
}

impl<'a> Stop<'_, 'a> {
    /// Returns `true` if the stop may cost a vote, and so has to wait for the other user-managed pods.
    pub(super) fn waits_for_user_managed_pods(&self) -> bool {
        let Some(pod) = self.user_managed else {
            return self.validator.is_voting();
        };
        if pod.needs_repair() {
            return false;
        }
        if pod.availability != Availability::Down {
            return true;
        }

        // The pod is down, so its restart costs no vote, but could still spread a bad update. For example, the update
        // breaks A and B, and C loses its quorum before its own turn. C then keeps waiting for the other pods, unless
        // one of them shows that the update works.
        let went_down_with_update_pending = self.validator.is_outdated() && pod.has_same_revisions_as_when_up();
        went_down_with_update_pending
            && !self
                .other_user_managed_pods()
                .any(|other| self.shows_that_update_works(pod, other))
    }

    /// Returns `true` if `other` has been up long enough with the update that `pod` is waiting for.
    fn shows_that_update_works(&self, pod: UserManagedPod<'_>, other: &UserManagedPod<'_>) -> bool {
        let Some(since) = other.availability.up_since() else {
            return false;
        };

        let has_the_change = other.node.stateful_set.uid == pod.node.stateful_set.uid
            || record::changed_validators(self.gate).any(|changed| changed.node == other.validator.id);
        has_the_change
            && !other.validator.is_outdated()
            && is_past(since, self.required_uptime(), self.gate.snapshot.now)
    }

    /// Returns the user-managed pods of the peer list that this stop depends on.
    pub(super) fn other_user_managed_pods(&self) -> impl Iterator<Item = &UserManagedPod<'a>> {
        // Validators wait for validators, and watchers for watchers.
        let is_validator = self.user_managed.is_none_or(|pod| pod.node.is_expected_to_vote());

        let pods = self.list.user_managed.into_iter().flat_map(|list| &list.pods);
        pods.filter(move |other| {
            other.validator.uid != self.validator.uid
                && other.node.is_expected_to_vote() == is_validator
                && self.depends_on(other)
        })
    }

    /// Returns `true` if this stop has to wait whenever `other` is not up.
    fn depends_on(&self, other: &UserManagedPod<'_>) -> bool {
        let member = self.list.group.and_then(|group| group.member(other.validator));
        if self.user_managed.is_none() {
            // A StellarNode is being stopped. `quorum_sets` covers the group members, which leaves the protected pods
            // outside the group.
            return member.is_none() && other.node.is_protected();
        }

        // A new pod that has not come up within `--join-wait` must not block the others for ever.
        let failed_to_join = !other.was_ever_up()
            && member.is_some_and(|member| member.is_given_up(self.gate.options.join_wait, self.gate.snapshot.now));
        !failed_to_join
    }
}
