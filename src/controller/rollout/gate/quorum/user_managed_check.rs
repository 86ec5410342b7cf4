//! Makes a stop wait until the other user-managed pods of the peer list are up (rule R17).
//!
//! These pods have no spec that shows their quorum sets, so any of them may be needed. A [`Stop`] is either a restart
//! by the operator or an eviction by a drain. Evictions are refused through the peer list's PodDisruptionBudget (its
//! *budget*). `stop.user_managed` is the pod to stop, or `None` for a StellarNode.
//!
//! A user-managed pod is *up* while it votes or, as a watcher, follows the ledger.

use super::is_counted_by_budget;
use crate::controller::model::times::is_past;
use crate::controller::model::user_managed::Availability;
use crate::controller::rollout::gate::stop::{ListContext, Stop};
use crate::controller::rollout::gate::{Refusal, Remedy};
use crate::controller::rollout::record;
use crate::controller::rollout::unavailable::members_not_voting;
use crate::controller::rollout::user_managed_pods::UserManagedPod;

/// Refuses a stop while another user-managed pod of the peer list is not up.
///
/// This includes pods that are not group members, because they have no sidecar yet or their role has changed.
pub(in crate::controller::rollout::gate) fn user_managed_pods(stop: &Stop<'_, '_>) -> Option<Refusal> {
    let absent = if stop.is_eviction() {
        describe_eviction_blocker(stop.list)?
    } else {
        describe_restart_blocker(stop)?
    };
    Some(Refusal::waiting(format!("waiting for {absent}"), Remedy::Override))
}

/// Describes a node that must come back before the restart, or returns `None` if this check allows the restart.
///
/// A restart normally waits until the other user-managed pods are up. The restart of a user-managed validator also
/// waits until the group's other members, including StellarNodes, are voting.
fn describe_restart_blocker(stop: &Stop<'_, '_>) -> Option<String> {
    if stop.replaces_unconfirmed_voter() {
        return describe_voter_repair_blocker(stop);
    }
    if !stop.risks_vote_or_bad_update() {
        return None;
    }
    if let Some(other) = stop.other_user_managed_pods().find(|other| !other.availability.is_up()) {
        return Some(other.describe_absence());
    }

    // A StellarNode's quorum set shows which members it needs, and a watcher has no vote to lose.
    let is_user_managed_validator = stop.user_managed.is_some_and(|pod| pod.node.is_expected_to_vote());
    if !is_user_managed_validator {
        return None;
    }
    describe_member_not_voting(stop)
}

/// Describes a pod that must be up before the repair of a pod that votes with an unconfirmed key.
///
/// Such a pod counts as broken, but the network may need its vote, so this repair waits although others do not. Pods in
/// the same state do not block the repair, or two such pods would wait for each other for ever.
fn describe_voter_repair_blocker(stop: &Stop<'_, '_>) -> Option<String> {
    let absent = stop
        .other_user_managed_pods()
        .find(|other| !other.availability.is_up() && !other.votes_with_unconfirmed_key())?;
    Some(absent.describe_absence())
}

fn describe_member_not_voting(stop: &Stop<'_, '_>) -> Option<String> {
    let group = stop.list.group?;
    let exempt_slots = [];
    members_not_voting(
        stop.gate.snapshot,
        stop.gate.options,
        group,
        stop.validator,
        &exempt_slots,
    )
    .pop()
}

/// Describes a validator whose absence must block evictions, because Kubernetes cannot see that absence.
///
/// Kubernetes normally counts a failed pod against the budget by itself. It misses two cases:
///
/// 1. The budget selects the pod, but the user's probe keeps the pod Ready although it is not up.
/// 2. A member has stopped voting, but the budget does not select its pod.
fn describe_eviction_blocker(list: &ListContext<'_, '_>) -> Option<String> {
    // This check applies only if the budget covers at least one user-managed pod.
    let list_pods = list.user_managed.filter(|pods| pods.covered().next().is_some())?;
    for pod in list_pods.covered() {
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

impl<'a> Stop<'_, 'a> {
    /// Returns `true` if the stop may cost a vote or spread a bad update. The first matching case decides:
    ///
    /// - A StellarNode: `true` while it votes.
    /// - A user-managed pod that needs a repair: `false`, because it already counts as broken. If it votes with an
    ///   unconfirmed key, `describe_restart_blocker` protects that vote separately.
    /// - A pod that is not known to be down, even a watcher: `true`.
    /// - A pod that is down: `true` only if its pending update is suspected of causing the outage.
    pub(in crate::controller::rollout::gate) fn risks_vote_or_bad_update(&self) -> bool {
        let Some(pod) = self.user_managed else {
            return self.validator.is_voting();
        };
        if pod.needs_repair() {
            return false;
        }
        if pod.availability != Availability::Down {
            return true;
        }

        // An update is suspect if it was already pending while the pod was still up. For example, the update breaks A
        // and B, and C goes down because it has lost its quorum. Updating C would spread the fault, so C keeps waiting
        // unless another pod shows that the update works.
        let went_down_with_update_pending = self.validator.is_outdated() && pod.has_same_revisions_as_when_up();
        went_down_with_update_pending
            && !self
                .other_user_managed_pods()
                .any(|other| self.shows_that_update_works(pod, other))
    }

    /// Returns `true` if `other` has been up long enough with what appears to be the update that `pod` is waiting for.
    fn shows_that_update_works(&self, pod: UserManagedPod<'_>, other: &UserManagedPod<'_>) -> bool {
        let Some(since) = other.availability.up_since() else {
            return false;
        };

        // Pods of one StatefulSet get the same update. Revisions of different StatefulSets cannot be compared, so any
        // validator that was changed in the current rollout is assumed to have got the same update too.
        let has_the_change = other.node.stateful_set.uid == pod.node.stateful_set.uid
            || record::changed_validators(self.gate).any(|changed| changed.node == other.validator.id);
        has_the_change
            && !other.validator.is_outdated()
            && is_past(since, self.required_uptime(), self.gate.snapshot.now)
    }

    /// Returns the user-managed pods of the peer list that this stop depends on.
    pub(in crate::controller::rollout::gate) fn other_user_managed_pods(
        &self,
    ) -> impl Iterator<Item = &UserManagedPod<'a>> {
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
            // A StellarNode is being stopped. The `quorum_sets` check decides which group members it waits for, so this
            // check adds only the protected pods that are not members.
            return member.is_none() && other.node.is_protected();
        }

        // A user-managed pod waits for every other pod, except for a new member that has not come up within
        // `--join-wait`. That member has never been seen to vote, and could otherwise block restarts for ever.
        let failed_to_join = !other.was_ever_up()
            && member.is_some_and(|member| member.is_given_up(self.gate.options.join_wait, self.gate.snapshot.now));
        !failed_to_join
    }
}
