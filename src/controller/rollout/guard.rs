//! Delays the restart of a voting validator while the quorum sets in other validators' specs cannot spare it.
//!
//! A quorum set in the validator's own group blocks the restart for as long as the return of an absent validator would
//! avoid or shorten the halt. The quorum sets of other groups are untrusted, because any tenant can name any key. They
//! block a restart for at most `--rollout-deadline` after the change that made the restart necessary.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use jiff::Timestamp;

use super::older_sets;
use super::quorums::{Effect, Quorums, is_switching_quorum_set};
use super::wait::pending_until;
use crate::controller::model::options::{Options, QuorumGuard};
use crate::controller::model::snapshot::{Cause, ListId, Slot, Snapshot, Validator};
use crate::controller::model::volumes::Volumes;
use crate::controller::peering::groups::Group;
use crate::crd::Network;
use crate::peers::NodeId;

/// Evaluates restarts against the quorum sets of all groups. Results are cached for the planning cycle.
#[derive(Debug)]
pub struct Guard<'a> {
    snapshot: &'a Snapshot,
    options: &'a Options,
    groups: &'a [Group<'a>],
    volumes: &'a Volumes,
    cache: RefCell<Cache<'a>>,
}

/// Analyses by scope and by the UIDs of the slot holders. `None` means that the quorum sets are not all known.
type Cache<'a> = BTreeMap<(Scope<'a>, Vec<String>), Option<Rc<Quorums<'a>>>>;

/// The validators whose quorum sets are analysed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope<'a> {
    Group(&'a ListId),
    Network(&'a Network),
}

/// Whether the quorum sets allow a restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allow,
    /// The restart must wait, for the reason in this message.
    Wait(String),
    /// Some quorum sets are unknown, or the guard does not apply. The caller counts voting members instead.
    Unknown,
}

impl<'a> Guard<'a> {
    pub fn new(snapshot: &'a Snapshot, options: &'a Options, groups: &'a [Group<'a>]) -> Self {
        Self {
            snapshot,
            options,
            groups,
            volumes: &Volumes::Ignored,
            cache: RefCell::default(),
        }
    }

    /// Adds the PVC records, which show the generated quorum set that each running pod has loaded.
    pub(crate) fn with_volumes(self, volumes: &'a Volumes) -> Self {
        Self { volumes, ..self }
    }

    /// Checks whether a voting validator may stop while the holders of `other_slots` are down.
    ///
    /// The quorum sets of its own group are checked first. If they allow the restart and the deadline for other groups
    /// has not passed, the sets of the whole network are checked too.
    pub(crate) fn check_restart(&self, validator: &Validator, cause: Cause, other_slots: &[&Slot]) -> Verdict {
        let is_enforced = self.options.quorum_guard == QuorumGuard::Hold;
        if !is_enforced || !validator.is_voting() {
            return Verdict::Unknown;
        }
        let Some(group) = self.group(&validator.list) else {
            return Verdict::Unknown;
        };

        let in_group = self.quorums(Scope::Group(&group.id), group, other_slots);
        match in_group.and_then(|quorums| quorums.effect(validator)) {
            None => return Verdict::Unknown,
            Some(Effect::Waits(reason)) => return Verdict::Wait(reason),
            // `Halts` means that waiting would not help, as with a set that needs all of its validators. Refusing would
            // block the restart forever, so it goes ahead and `halt_warning` warns the user.
            Some(Effect::Spared | Effect::Halts(_)) => {}
        }

        let Some(end) = self.other_groups_block_until(group, validator, cause) else {
            return Verdict::Allow;
        };
        // If the network's sets are not all known, the result is `Allow` instead of `Unknown`. The validator's own
        // group has already consented, and another tenant must not be able to void that answer with an unknown set.
        let in_network = self.quorums(Scope::Network(&group.network), group, other_slots);
        match in_network.and_then(|quorums| quorums.effect(validator)) {
            Some(Effect::Waits(reason)) => Verdict::Wait(format!("{reason}; waiting until {end} at the latest")),
            _ => Verdict::Allow,
        }
    }

    /// Returns the slot's holder and a warning, if the network halts while that holder is down.
    pub(crate) fn halt_warning(&self, slot: &Slot, all_slots: &[Slot]) -> Option<(NodeId, String)> {
        if self.options.quorum_guard == QuorumGuard::Off || !slot.holder_was_voting() {
            return None;
        }

        let group = self.group(&slot.group)?;
        let holder = group.validators.iter().find(|holder| holder.uid == slot.uid)?;
        let other_slots: Vec<&Slot> = all_slots.iter().filter(|other| other.uid != slot.uid).collect();

        let is_changing_sets = group
            .validators
            .iter()
            .any(|validator| is_switching_quorum_set(self.snapshot, self.options, validator));
        let warning = if is_changing_sets {
            // `self.quorums` has no result while the pods run a mix of old and new sets. Check both the sets in the
            // specs and the sets that the pods have loaded, because either can cause a halt.
            let groups = std::slice::from_ref(group);
            let new_sets = Quorums::from_specs(self.snapshot, self.options, groups, &group.network, &other_slots)?;
            new_sets
                .halt_warning(holder)
                .or_else(|| self.halt_warning_for_loaded_sets(group, all_slots))?
        } else {
            self.quorums(Scope::Group(&group.id), group, &other_slots)?
                .halt_warning(holder)?
        };

        Some((slot.node.clone(), warning))
    }

    /// Returns a warning if the voters without a slot have no quorum under the sets that their pods are running.
    fn halt_warning_for_loaded_sets(&self, group: &Group<'_>, slots: &[Slot]) -> Option<String> {
        let voting: Vec<&Validator> = group
            .validators
            .iter()
            .copied()
            .filter(|validator| validator.is_voting() && slots.iter().all(|slot| slot.uid != validator.uid))
            .collect();
        older_sets::halt_warning(&voting, self.volumes.in_namespace(&group.id.namespace)?)
    }

    /// Returns how many more validator failures the group can tolerate, or `None` if that is unknown.
    pub fn tolerated(&self, list: &ListId) -> Option<usize> {
        let group = self.group(list)?;
        let quorums = self.quorums(Scope::Group(&group.id), group, &[])?;
        quorums.tolerated()
    }

    fn group(&self, list: &ListId) -> Option<&'a Group<'a>> {
        self.groups.iter().find(|group| group.id == *list)
    }

    /// Returns the time at which other groups stop being able to block the restart, unless that time has passed.
    ///
    /// The time depends only on the validator's own group, so another tenant cannot extend it.
    fn other_groups_block_until(&self, group: &Group<'_>, validator: &Validator, cause: Cause) -> Option<Timestamp> {
        let requested_at = match cause {
            // The last edit of the StellarNode, or the last change of its generated quorum set.
            Cause::SpecChanged => validator.asked()?,
            // A peer list's version is the time of its last change.
            Cause::PeersChanged | Cause::NotLinked => group.list.version,
        };
        pending_until(requested_at, self.options.rollout_deadline, self.snapshot.now)
    }

    /// Returns the cached analysis for `scope`, in which the holders of `other_slots` count as down.
    fn quorums(&self, scope: Scope<'a>, group: &'a Group<'a>, other_slots: &[&Slot]) -> Option<Rc<Quorums<'a>>> {
        let holders = other_slots.iter().map(|slot| slot.uid.clone()).collect();

        let mut cache = self.cache.borrow_mut();
        let quorums = cache.entry((scope, holders)).or_insert_with(|| {
            let quorums = match scope {
                Scope::Group(_) => Quorums::for_group(self.snapshot, self.options, group, other_slots),
                Scope::Network(network) => {
                    Quorums::for_network(self.snapshot, self.options, self.groups, network, other_slots)
                }
            };
            quorums.map(Rc::new)
        });
        quorums.clone()
    }
}
