//! Lets a validator whose new pod is broken restart again in the same slot.
//!
//! The slot's *holder* normally keeps the slot until its pod works, so a fix cannot wait for a new slot. The slot is
//! *renewed* instead, to apply a changed template or to reconnect the pod.
//!
//! `Slot::voting` says whether the holder voted before its restart. A *ready* need is a pending restart that has only
//! the gate left to pass.

use super::Planner;
use crate::controller::model::snapshot::{Cause, Slot, Validator, Workload};
use crate::controller::model::times::{is_past, later};
use crate::controller::rollout::gate::{FAILED_CHANGE_CHECK, HELD_CHANGE_CHECK};
use crate::controller::rollout::needs::Need;
use crate::controller::rollout::progress::is_replaced;

impl<'a> Planner<'a, '_> {
    /// Returns a need that may fix the holder's broken pod, and for which the slot should be renewed.
    pub(super) fn need_for_renewal(
        &mut self,
        slot: &Slot,
        validator: &Validator,
        workload: &Workload,
    ) -> Option<&'a Need> {
        let pod = validator.pod.as_ref();
        let voting_since = pod.and_then(|pod| pod.voting_since);

        // If the new pod does not vote, or its votes reach nobody, a reverted or corrected template reuses the slot.
        if (voting_since.is_none() || self.are_votes_missing(validator))
            && let Some(need) = self.ready_need(validator, Cause::SpecChanged)
            && self.may_renew_for_template(slot, validator, need)
        {
            return Some(need);
        }

        // A new pod that neither votes nor is linked to its peers reuses the slot to reconnect. Its peer port need not
        // be open, because a hung stellar-core eventually stops accepting connections.
        if voting_since.is_none()
            && pod.is_some_and(|pod| is_replaced(slot, workload, pod))
            && let Some(need) = self.ready_need(validator, Cause::NotLinked)
        {
            return Some(need);
        }

        None
    }

    /// Returns `true` if the slot may be renewed to apply a changed template.
    fn may_renew_for_template(&mut self, slot: &Slot, holder: &Validator, need: &Need) -> bool {
        // A renewal is meant for a broken pod, but no pod votes straight after a restart. A voter that restarted only
        // for its peers therefore first gets the `--propagation` period to reconnect.
        if slot.voting && slot.cause != Cause::SpecChanged {
            self.wake_at(later(slot.since, self.options.propagation));
            if !is_past(slot.since, self.options.propagation, self.snapshot.now) {
                return false;
            }
        }

        // Two kinds of change are not a fix for the new pod: a change that has failed on another validator (rule R18),
        // and a change that the gate was already holding when the holder stopped.
        let checks = [FAILED_CHANGE_CHECK, HELD_CHANGE_CHECK];
        if let Some(hold) = self.gate.check_only(&checks, holder, need, self.network) {
            self.report_hold(holder, hold);
            return false;
        }
        true
    }

    /// Renews the slot for another need. The holder has been down throughout, so the original deadline still applies.
    pub(super) fn renewed(&mut self, slot: &Slot, validator: &Validator, need: &Need) -> Slot {
        let renewed = Slot {
            voting: slot.voting,
            began: Some(slot.began()),
            ..self.new_slot(validator, slot.group.clone(), need)
        };
        self.watch_deadline(&renewed);
        renewed
    }
}
