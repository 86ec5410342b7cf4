//! Decides when a missing member of an organisation must block the eviction of another of its validators.
//!
//! [`Organisation`] is the view from the validator that might be evicted. `members` are the organisation's other
//! validators, and `poll` has the pod's report on which of them are in consensus.

use super::Organisation;
use super::members::OrgMember;
use crate::controller::model::budget;
use crate::pod_messages::maintenance::MAX_MEMBERS;

impl Organisation<'_> {
    /// Returns the names of the missing members that the validator's PodDisruptionBudget cannot count by itself.
    ///
    /// A budget only counts the pods that it selects. If a member in another cluster is down, Kubernetes would still
    /// allow this validator's eviction, so the operator has to block it.
    pub(super) fn members_blocking_eviction(&self) -> Vec<String> {
        if !self.eviction_may_cost_a_vote() {
            return Vec::new();
        }
        if self.awaits_first_report() {
            // Until the pod has been polled, as after a change of leader, keep the result stored in the status.
            return self.membership.stored_status.missing.clone();
        }

        self.members
            .iter()
            .filter(|member| !self.is_counted_by_budget(member) && self.may_be_missing(member))
            .take(MAX_MEMBERS)
            .map(OrgMember::name)
            .collect()
    }

    /// Returns `true` if the pod is running and may be voting.
    fn eviction_may_cost_a_vote(&self) -> bool {
        let is_running = self
            .validator
            .pod
            .as_ref()
            .is_some_and(|pod| pod.running && !pod.deleting);
        if !is_running {
            return false;
        }

        // A report has a ledger only while the validator is voting. Without a report, a vote cannot be ruled out.
        self.validator.is_voting() || self.poll.report().is_none_or(|report| report.ledger.is_some())
    }

    /// Returns `true` if the member shares this validator's budget, so that Kubernetes itself notices its absence.
    fn is_counted_by_budget(&self, member: &OrgMember<'_>) -> bool {
        member
            .node()
            .is_some_and(|node| node.list == self.validator.list && node.is_wanted() && budget::covers(node))
    }

    fn may_be_missing(&self, member: &OrgMember<'_>) -> bool {
        if let Some(is_in_consensus) = member.is_in_consensus() {
            return !is_in_consensus;
        }

        // The member's state is unknown. A monitored member counts as missing until a report says otherwise. A member
        // that the pod does not monitor would stay unknown for ever, so it must not block drains.
        let monitored_keys = self.membership.monitored_keys.as_ref();
        monitored_keys.is_some_and(|keys| keys.contains(member.key))
    }
}
