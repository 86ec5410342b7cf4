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

/// Describes a node that must come back before the restart, if there is one.
fn describe_restart_blocker(stop: &Stop<'_, '_>) -> Option<String> {
    // If a pod's predecessor had no sidecar, the user may have to confirm that the key is unchanged. Until then the pod
    // is not up, although it may be voting. Replacing such a pod is the only repair that waits here. Other pods with
    // unconfirmed keys are skipped, because such pods would otherwise wait for each other.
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

    // A user-managed validator also waits for every group member. For other validators, the `quorum_sets` check
    // decides which members are needed.
    let pod_to_stop = stop.user_managed?;
    if !pod_to_stop.node.is_expected_to_vote() {
        return None;
    }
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

/// Describes a validator that is down without Kubernetes subtracting it from the budget.
///
/// Either the validator's pod is still Ready by the user's own probe, or the budget does not cover that pod.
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
    /// Returns `true` if the stop has to wait for the other user-managed pods, as it may cost a vote or spread a bad
    /// update.
    pub(in crate::controller::rollout::gate) fn waits_for_user_managed_pods(&self) -> bool {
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

    /// Returns `true` if `other` has been up long enough with what appears to be the update that `pod` is waiting for.
    fn shows_that_update_works(&self, pod: UserManagedPod<'_>, other: &UserManagedPod<'_>) -> bool {
        let Some(since) = other.availability.up_since() else {
            return false;
        };

        // Revisions cannot be compared across StatefulSets, so any change in this rollout counts as the same update.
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
