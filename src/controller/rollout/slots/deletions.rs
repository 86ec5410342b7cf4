//! Handles the slots of user-managed nodes that the operator restarts by deleting their pod.
//!
//! The user owns the template of such a node, and its readiness probe may not reflect voting. The slot therefore ends
//! according to the pod's [`Availability`], which is based on its sidecar's reports. A validator is *up* while it
//! votes, and a watcher while it follows the ledger. The *holder* is the node that has the slot.

use jiff::Timestamp;

use super::Planner;
use crate::controller::model::snapshot::{Cause, Pod, Slot, Validator};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::controller::model::user_managed::Availability;
use crate::controller::rollout::user_managed_pods::UserManagedPod;

impl<'a> Planner<'a, '_> {
    pub(super) fn user_managed_pod(&self, validator: &Validator) -> Option<UserManagedPod<'a>> {
        self.gate.user_managed.get(validator)
    }

    /// Returns the user-managed nodes that need a new pod and take their slots from the Lease being planned.
    pub(super) fn user_managed_candidates(&self) -> Vec<&'a Validator> {
        let lists = self.gate.user_managed.lists.values();
        let pods = lists
            .filter(|list| list.lease == self.network)
            .flat_map(|list| &list.pods);
        pods.map(|pod| pod.validator)
            .filter(|validator| self.needs.contains_key(&validator.id))
            .collect()
    }

    /// Advances a slot whose pod has been deleted. Returns `None` to release the slot.
    ///
    /// The slot normally ends once the new pod has been up for `--min-ready`. It ends before the pod is up only if the
    /// holder had no vote to lose, or if another pod needs the slot for a repair.
    pub(super) fn advance_after_deletion(&mut self, slot: &Slot, holder: UserManagedPod<'_>) -> Option<Slot> {
        let validator = holder.validator;

        // The new pod may be broken if it is not up, or if no quorum observer receives its votes. A broken pod keeps
        // the slot occupied, so a template that the user has since reverted or corrected is applied in the same slot.
        if (!holder.availability.is_up() || self.are_votes_missing(validator))
            && let Some(need) = self.need_without_wait(validator, Cause::SpecChanged)
        {
            return Some(self.renewed(slot, validator, need));
        }

        let should_release = match holder.availability.up_since() {
            Some(up_since) => self.has_new_pod_passed_trial(slot, validator, up_since),
            None => {
                is_non_voter_back(slot, holder)
                    || self.yields_to_repair(holder)
                    || self.yields_while_stuck(slot, validator)
            }
        };
        if should_release {
            return None;
        }

        // The slot is kept even past its deadline, but is then reported as stalled.
        self.watch_deadline(slot);
        Some(slot.clone())
    }

    /// Returns `true` if the new pod has been up for `--min-ready`. Otherwise, schedules a cycle for that time.
    ///
    /// For a holder that voted before its restart, the sidecars must also confirm that its votes arrive and that it
    /// still closes ledgers.
    fn has_new_pod_passed_trial(&mut self, slot: &Slot, holder: &Validator, up_since: Timestamp) -> bool {
        let now = self.snapshot.now;
        let min_ready = self.options.min_ready;

        // A timestamp far in the future is ignored, because it would hold up the slot until then.
        let has_passed_on_wall_clock = is_past(up_since, min_ready, now) || !is_credible(up_since, now);
        // The wall clock can jump, so if the operator has a monotonic timer for the pod, that timer must agree.
        let elapsed_on_timer = holder.pod.as_ref().and_then(|pod| pod.voted_for).unwrap_or(min_ready);
        let remaining_on_timer = min_ready.saturating_sub(elapsed_on_timer);
        if remaining_on_timer.is_zero() && has_passed_on_wall_clock && self.is_confirmed_by_sidecars(slot, holder) {
            return true;
        }

        self.wake_at(later(up_since, min_ready));
        self.wake_at(later(now, remaining_on_timer));
        false
    }

    /// Returns `true` if a holder that is not up should give its slot to a broken pod of the same peer list.
    ///
    /// The holder may lack a quorum until that pod is repaired, while the repair waits for the holder's slot. Releasing
    /// the slot ends this deadlock. Healthy validators cannot take the free slot, because the gate makes them wait
    /// until every user-managed pod of the list is up (`gate::quorum::user_managed_pods`).
    fn yields_to_repair(&mut self, holder: UserManagedPod<'_>) -> bool {
        let Some(list) = self.gate.user_managed.lists.get(&holder.validator.list) else {
            return false;
        };

        // The network counts as halted once the holder's new pod has had time to connect and still nobody votes.
        let mut is_halted = false;
        if let Some(pod) = &holder.validator.pod
            && !pod.deleting
            && let Some(started) = pod.started
        {
            let connected_by = later(started, self.options.propagation);
            self.wake_at(connected_by);
            is_halted = connected_by <= self.snapshot.now && !list.has_voter();
        }

        // The repair must be ready to begin, and must cost no vote. A pod that is `Down` has no vote to lose. A pod
        // that is `Uncertain` may still be voting, so the holder yields to it only if the network `is_halted`.
        list.pods.iter().any(|other| {
            other.needs_repair()
                && self.need_without_wait(other.validator, Cause::SpecChanged).is_some()
                && (other.availability == Availability::Down || is_halted)
        })
    }
}

/// Returns `true` if the holder did not vote before its restart, and its new pod accepts peers again.
///
/// Such a restart cost no vote, so there is no vote to wait for. The pod must still have the same *role*, which is its
/// network and key.
fn is_non_voter_back(slot: &Slot, holder: UserManagedPod<'_>) -> bool {
    let pod = holder.validator.pod.as_ref();
    let serves_peer_port = pod.is_some_and(Pod::serves_peer_port);
    serves_peer_port && holder.node.changed_role(pod).is_none() && !slot.holder_was_voting()
}
