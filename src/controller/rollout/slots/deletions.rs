//! The slots in which the operator deletes the pod of a guest.

use super::Planner;
use crate::controller::model::snapshot::{Cause, Slot, Validator};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::controller::model::user_managed::Availability;
use crate::controller::rollout::user_managed_pods::UserManagedPod;

impl<'a> Planner<'a, '_> {
    pub(super) fn user_managed_pod(&self, validator: &Validator) -> Option<UserManagedPod<'a>> {
        self.gate.user_managed.get(validator)
    }

    /// The guests of this Lease that need a new pod.
    pub(super) fn user_managed_candidates(&self) -> Vec<&'a Validator> {
        let lists = self.gate.user_managed.lists.values();
        let pods = lists
            .filter(|list| list.lease == self.network)
            .flat_map(|list| &list.pods);
        pods.map(|pod| pod.validator)
            .filter(|validator| self.needs.contains_key(&validator.id))
            .collect()
    }

    /// A slot whose pod was deleted. It ends when the new pod does what the old one did, in the same role.
    pub(super) fn advance_after_deletion(&mut self, slot: &Slot, holder: UserManagedPod<'_>) -> Option<Slot> {
        let (validator, now, min_ready) = (holder.validator, self.snapshot.now, self.options.min_ready);
        let pod = validator.pod.as_ref();
        if (!holder.presence.is_up() || self.is_unheard(validator))
            && let Some(need) = self.ready_need(validator, Cause::SpecChanged)
        {
            return Some(self.renewed(slot, validator, need));
        }
        if let Some(since) = holder.presence.up_since() {
            let unseen = min_ready.saturating_sub(pod.and_then(|pod| pod.voted_for).unwrap_or(min_ready));
            let is_back = unseen.is_zero() && (is_past(since, min_ready, now) || !is_credible(since, now));
            if is_back && self.is_heard_long_enough(slot, validator) {
                return None;
            }
            self.wake_at(later(since, min_ready));
            self.wake_at(later(now, unseen));
        } else {
            let serves = pod.is_some_and(|pod| pod.ready) && holder.node.changed_role(pod).is_none();
            if (serves && !slot.voting) || self.yields_to_repair(holder) {
                return None;
            }
        }
        self.watch_deadline(slot);
        Some(slot.clone())
    }

    /// Whether another pod of the list needs the slot: the holder may lack its quorum until that one is repaired. No voter
    /// goes meanwhile, because the holder is down. A pod that may vote unseen waits until the network shows a halt.
    fn yields_to_repair(&mut self, holder: UserManagedPod<'_>) -> bool {
        let Some(list) = self.gate.user_managed.lists.get(&holder.validator.list) else {
            return false;
        };
        let started = holder
            .validator
            .pod
            .as_ref()
            .filter(|pod| !pod.deleting)
            .and_then(|pod| pod.started);
        let tried = started.map(|started| later(started, self.options.propagation));
        tried.into_iter().for_each(|time| self.wake_at(time));
        let is_halted = tried.is_some_and(|time| time <= self.snapshot.now) && !list.has_voter();
        list.pods.iter().any(|other| {
            other.needs_repair()
                && self.ready_need(other.validator, Cause::SpecChanged).is_some()
                && (other.presence == Availability::Down || is_halted)
        })
    }
}
