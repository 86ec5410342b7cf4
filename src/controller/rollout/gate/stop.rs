//! The question that each check answers, with the facts that several of them need.

use super::Gate;
use crate::controller::model::snapshot::{Cause, ListId, Slot, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::observers::Observers;
use crate::controller::rollout::progress::deadline;
use crate::controller::rollout::record;
use crate::controller::rollout::user_managed_pods::{UserManagedList, UserManagedPod};
use crate::controller::rollout::wait::Need;

/// What is known of the nodes that read one list.
pub(super) struct ListContext<'s, 'a> {
    pub(super) gate: &'s Gate<'a>,
    pub(super) id: &'s ListId,
    /// `None` until one of them is known to be a validator.
    pub(super) group: Option<&'a Group<'a>>,
    pub(super) user_managed: Option<&'s UserManagedList<'a>>,
    /// `None` with `--quorum-guard off`.
    pub(super) observers: Option<&'s Observers<'a>>,
}

/// One pod that is to stop.
pub(super) struct Stop<'s, 'a> {
    pub(super) gate: &'s Gate<'a>,
    pub(super) list: &'s ListContext<'s, 'a>,
    pub(super) validator: &'s Validator,
    /// `None` unless the operator restarts it by deleting its pod.
    pub(super) user_managed: Option<UserManagedPod<'a>>,
    pub(super) purpose: Purpose<'s>,
    /// For a restart, the other slots of its Lease. For an eviction, all slots.
    pub(super) slots: &'s [&'s Slot],
}

#[derive(Clone, Copy)]
pub(super) enum Purpose<'s> {
    /// In a slot of the Lease with this key.
    Restart {
        need: &'s Need,
        lease: &'s str,
    },
    Eviction,
}

/// What a restart changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The pod keeps its template, and loads the list again.
    Peers,
    /// Only the quorum set that the operator generates, or `knownPeers`.
    GeneratedQuorumSet,
    /// Only the quorum set in its spec, or `knownPeers`.
    WrittenQuorumSet,
    /// The quorum set, and maybe more: a template of an earlier release does not tell.
    QuorumSetOrMore,
    /// Anything else. A requested restart counts too, because the new pod reads ConfigMaps, Secrets and image tags again.
    Template,
}

impl<'a> Gate<'a> {
    pub(super) fn list<'s>(&'s self, id: &'s ListId) -> ListContext<'s, 'a> {
        ListContext {
            gate: self,
            id,
            group: self.group(id),
            user_managed: self.user_managed.lists.get(id),
            observers: self.observers.get(id),
        }
    }

    pub(crate) fn classify_change(&self, validator: &Validator, cause: Cause) -> Change {
        if cause != Cause::SpecChanged {
            return Change::Peers;
        }
        let Some(update) = &self.details(validator).pending_update else {
            return Change::Template;
        };
        match &update.from {
            Some(from) if *from != update.to => Change::Template,
            Some(_) if validator.made_quorum.is_some() => Change::GeneratedQuorumSet,
            Some(_) => Change::WrittenQuorumSet,
            None if validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set) => Change::QuorumSetOrMore,
            None => Change::Template,
        }
    }
}

impl<'a> ListContext<'_, 'a> {
    pub(super) fn stop<'s>(
        &'s self,
        validator: &'s Validator,
        purpose: Purpose<'s>,
        slots: &'s [&'s Slot],
    ) -> Stop<'s, 'a> {
        Stop {
            gate: self.gate,
            list: self,
            validator,
            user_managed: self.gate.user_managed.get(validator),
            purpose,
            slots,
        }
    }

    /// Whether the nodes of another list belong to this group.
    pub(super) fn includes(&self, other: &ListId) -> bool {
        other == self.id || self.group.is_some_and(|group| group.includes(other))
    }

    /// The validators that its budget covers.
    pub(super) fn covered_validators(&self) -> impl Iterator<Item = &'a Validator> {
        let nodes = self
            .group
            .into_iter()
            .flat_map(|group| group.nodes.iter().chain(&group.other_network).copied());
        let guests = self
            .user_managed
            .into_iter()
            .flat_map(UserManagedList::covered)
            .map(|pod| pod.validator);
        nodes.filter(|node| node.is_wanted()).chain(guests)
    }
}

impl<'s, 'a> Stop<'s, 'a> {
    pub(super) fn is_eviction(&self) -> bool {
        matches!(self.purpose, Purpose::Eviction)
    }

    /// `None` for an eviction.
    pub(super) fn cause(&self) -> Option<Cause> {
        match self.purpose {
            Purpose::Restart { need, .. } => Some(need.cause),
            Purpose::Eviction => None,
        }
    }

    /// `None` for an eviction.
    pub(super) fn change(&self) -> Option<Change> {
        Some(self.gate.classify_change(self.validator, self.cause()?))
    }

    /// Whether it reconnects a validator that does not vote. That costs no vote, and a stuck validator may wait for it.
    pub(super) fn is_relinking(&self) -> bool {
        self.cause() == Some(Cause::NotLinked) && !self.validator.is_voting()
    }

    /// Whether it replaces a labelled pod that has a withdrawn template.
    pub(super) fn is_repair(&self) -> bool {
        !self.is_eviction()
            && self
                .user_managed
                .is_some_and(|pod| pod.needs_repair() && !self.may_be_halted_by_a_change(pod))
    }

    /// A StatefulSet that was made again does not know that its pod was up. If that pod ran before another got a change, it may
    /// lack only its quorum.
    fn may_be_halted_by_a_change(&self, pod: UserManagedPod<'_>) -> bool {
        let Some(started) = self.validator.pod.as_ref().and_then(|pod| pod.started) else {
            return false;
        };
        !pod.was_ever_up()
            && record::changed_validators(self.gate)
                .any(|changed| self.list.includes(&changed.group) && changed.since > started)
    }

    /// Whether it is a repair that may cost a vote.
    pub(super) fn is_repair_of_a_voter(&self) -> bool {
        self.is_repair() && self.user_managed.is_some_and(|pod| pod.may_vote_as_before())
    }

    /// Whether the validator does not vote, and this restart may be what lets it.
    pub(super) fn may_restore_voting(&self) -> bool {
        !self.validator.is_voting() && self.cause() != Some(Cause::PeersChanged)
    }

    /// Its group, unless it is on another network than its list.
    pub(super) fn validator_group(&self) -> Option<&'a Group<'a>> {
        self.list.group.filter(|group| group.network == self.validator.network)
    }

    pub(super) fn is_overdue(&self, slot: &Slot) -> bool {
        deadline(slot, self.gate.snapshot, self.gate.options) <= self.gate.snapshot.now
    }

    /// The slots that are within their deadline.
    pub(super) fn active_slots(&self) -> Vec<&'s Slot> {
        self.slots
            .iter()
            .copied()
            .filter(|slot| !self.is_overdue(slot))
            .collect()
    }

    pub(super) fn max_unavailable(&self) -> usize {
        self.gate.options.max_unavailable as usize
    }
}
