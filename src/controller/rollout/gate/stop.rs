//! Defines [`Stop`], the input of every gate check: a request to restart or evict one pod.
//!
//! The methods here classify the request, because several checks exempt restarts that cost no vote or that may fix a
//! broken validator. The lifetime `'a` is that of the planning cycle, and `'s` that of a single request.

use super::Gate;
use crate::controller::model::snapshot::{Cause, ListId, Slot, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::observers::Observers;
use crate::controller::rollout::progress::deadline;
use crate::controller::rollout::record;
use crate::controller::rollout::restart::Need;
use crate::controller::rollout::user_managed_pods::{UserManagedList, UserManagedPod};

/// The gate's state for the nodes that share one peer list.
pub(super) struct ListContext<'s, 'a> {
    pub(super) gate: &'s Gate<'a>,
    pub(super) id: &'s ListId,
    /// `None` until at least one of the nodes is known to be a validator.
    pub(super) group: Option<&'a Group<'a>>,
    /// The list's user-managed nodes that restart by pod deletion, or `None` if there are none.
    pub(super) user_managed: Option<&'s UserManagedList<'a>>,
    /// `None` with `--quorum-guard off`.
    pub(super) observers: Option<&'s Observers<'a>>,
}

/// A request to stop one pod.
pub(super) struct Stop<'s, 'a> {
    pub(super) gate: &'s Gate<'a>,
    pub(super) list: &'s ListContext<'s, 'a>,
    pub(super) validator: &'s Validator,
    /// Set if the validator is a user-managed node that the operator restarts by deleting its pod.
    pub(super) user_managed: Option<UserManagedPod<'a>>,
    pub(super) purpose: Purpose<'s>,
    /// For a restart, the other validators' slots in the same Lease. For an eviction, all slots.
    pub(super) slots: &'s [&'s Slot],
}

#[derive(Clone, Copy)]
pub(super) enum Purpose<'s> {
    /// The operator wants to restart the pod, using a slot in the Lease with the key `lease`.
    Restart { need: &'s Need, lease: &'s str },
    /// A drain may want to evict the pod.
    Eviction,
}

/// What a restart changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// The pod keeps its template and reloads the peer list.
    Peers,
    /// Only the generated quorum set or `knownPeers` changes.
    GeneratedQuorumSet,
    /// Only the quorum set in the spec or `knownPeers` changes.
    WrittenQuorumSet,
    /// The quorum set changes, and possibly more. Templates written by older releases lack the hash that would tell.
    QuorumSetOrMore,
    /// Any other change. This includes a requested restart, because the new pod rereads ConfigMaps, Secrets and image
    /// tags.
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
}

impl Change {
    /// Determines what restarting the validator for `cause` would change.
    pub(crate) fn of(validator: &Validator, cause: Cause) -> Self {
        // If a new generated set and a spec change are both pending, a `PeersChanged` restart loads the set first.
        if validator.loads_only_quorum_set(cause) {
            return Self::GeneratedQuorumSet;
        }
        if cause != Cause::SpecChanged {
            return Self::Peers;
        }
        // Only an outdated StellarNode has a `pending_update`. Without that description, anything may have changed.
        let Some(update) = &validator.pending_update else {
            return Self::Template;
        };

        let has_generated_set = validator.made_quorum.is_some();

        // `from` and `to` are hashes of the old and new spec that leave out the peers and the quorum set. If they are
        // equal, nothing else changes. `from` is `None` if the running template records no such hash.
        match &update.from {
            Some(from) if *from != update.to => Self::Template,
            Some(_) if has_generated_set => Self::GeneratedQuorumSet,
            Some(_) => Self::WrittenQuorumSet,
            None if validator.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set) => Self::QuorumSetOrMore,
            None => Self::Template,
        }
    }
}

impl<'a> ListContext<'_, 'a> {
    /// Builds a request to stop the validator's pod, for the gate to check.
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

    /// Returns `true` if `other` is this peer list, or another namespace's list in the same group.
    pub(super) fn includes(&self, other: &ListId) -> bool {
        other == self.id || self.group.is_some_and(|group| group.includes(other))
    }

    /// Returns the validators that should be running and that the list's PodDisruptionBudget covers.
    pub(super) fn covered_validators(&self) -> impl Iterator<Item = &'a Validator> {
        // The budget selects StellarNodes by peer list, so it also covers those configured for another network.
        let nodes = self
            .group
            .into_iter()
            .flat_map(|group| group.nodes.iter().chain(&group.other_network).copied());
        let user_managed = self
            .user_managed
            .into_iter()
            .flat_map(UserManagedList::covered)
            .map(|pod| pod.validator);

        nodes.filter(|node| node.is_wanted()).chain(user_managed)
    }
}

impl<'s, 'a> Stop<'s, 'a> {
    pub(super) fn is_eviction(&self) -> bool {
        matches!(self.purpose, Purpose::Eviction)
    }

    /// Returns the cause of the restart, or `None` for an eviction.
    pub(super) fn cause(&self) -> Option<Cause> {
        match self.purpose {
            Purpose::Restart { need, .. } => Some(need.cause()),
            Purpose::Eviction => None,
        }
    }

    /// Returns what the restart changes, or `None` for an eviction.
    pub(super) fn change(&self) -> Option<Change> {
        Some(Change::of(self.validator, self.cause()?))
    }

    /// Returns `true` if the validator is not voting, and restarts because it cannot reach its group (`NotLinked`).
    ///
    /// Such a restart costs no vote, and another validator may be stuck until it happens.
    pub(super) fn is_reconnecting(&self) -> bool {
        self.cause() == Some(Cause::NotLinked) && !self.validator.is_voting()
    }

    /// Returns `true` if the restart replaces a pod whose stellar-core hangs, and keeps its template.
    pub(super) fn ends_hang(&self) -> bool {
        let pod = self.validator.pod.as_ref();
        let diagnostics = pod.and_then(|pod| self.gate.observed.diagnostics.get(&pod.uid)?.as_ref());
        self.is_reconnecting() && diagnostics.is_some_and(|diagnostics| diagnostics.hung_seconds.is_some())
    }

    /// Returns `true` if the restart replaces a broken user-managed pod whose template has been reverted or corrected.
    pub(super) fn replaces_broken_pod(&self) -> bool {
        !self.is_eviction()
            && self
                .user_managed
                .is_some_and(|pod| pod.needs_repair() && !self.may_be_halted_by_another_update(pod))
    }

    /// Returns `true` if a pod that looks broken may only have lost its quorum to another validator's update.
    ///
    /// A pod that was never up normally counts as broken. However, recreating A's StatefulSet around its running pod
    /// erases the record that A was up. If a bad update of B then halts the network, A would get the same update as a
    /// repair. A therefore does not count as broken if a validator of its group was changed after A's pod started.
    fn may_be_halted_by_another_update(&self, pod: UserManagedPod<'_>) -> bool {
        let Some(started) = self.validator.pod.as_ref().and_then(|pod| pod.started) else {
            return false;
        };
        // The Leases record each voter that got a new template during the current rollout.
        !pod.was_ever_up()
            && record::changed_validators(self.gate)
                .any(|changed| self.list.includes(&changed.group) && changed.since > started)
    }

    /// Returns `true` if the restart is a repair, but may cost a vote: the pod is in sync, and counts as broken only
    /// because the user has not confirmed its key.
    pub(super) fn replaces_unconfirmed_voter(&self) -> bool {
        self.replaces_broken_pod() && self.user_managed.is_some_and(|pod| pod.votes_with_unconfirmed_key())
    }

    /// Returns `true` if the validator is not voting, and the stop may fix that.
    ///
    /// A new template, a new quorum set, a reconnection and an eviction all count as possible fixes. A routine reload
    /// of changed peers does not: a restart that is needed to reach the group has the cause `NotLinked` instead.
    pub(super) fn may_restore_voting(&self) -> bool {
        let only_reloads_peers = self.cause() == Some(Cause::PeersChanged) && self.change() == Some(Change::Peers);
        !self.validator.is_voting() && !only_reloads_peers
    }

    /// Returns the peer list's group, unless the validator is configured for a different network.
    pub(super) fn validator_group(&self) -> Option<&'a Group<'a>> {
        self.list.group.filter(|group| group.network == self.validator.network)
    }

    /// Returns `true` if no member of the validator's group is voting.
    pub(super) fn is_group_halted(&self) -> bool {
        self.validator_group()
            .is_some_and(|group| !group.members.iter().any(|member| member.validator.is_voting()))
    }

    pub(super) fn is_overdue(&self, slot: &Slot) -> bool {
        deadline(slot, self.gate.snapshot, self.gate.options) <= self.gate.snapshot.now
    }

    /// Returns the slots that have not reached their deadline.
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
