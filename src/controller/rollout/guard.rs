//! What holds back the restart of a voting validator that the quorum sets of others cannot spare. Pure.
//!
//! Within a group, a quorum set holds back a restart for as long as that helps. The quorum sets of other groups, in
//! whatever namespace, are claims of those who write them: they hold back a restart for `--rollout-deadline` after what
//! asked for it, and no longer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use jiff::Timestamp;

use super::older_sets;
use super::quorums::{Effect, Quorums, has_older_set};
use crate::controller::model::options::{Options, QuorumGuard};
use crate::controller::model::snapshot::{Cause, ListId, Slot, Snapshot, Validator};
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::volumes::Volumes;
use crate::controller::peering::groups::Group;
use crate::crd::Network;
use crate::peers::NodeId;

/// The quorum sets of all groups. Each is judged once for a decision.
#[derive(Debug)]
pub struct Guard<'a> {
    snapshot: &'a Snapshot,
    options: &'a Options,
    groups: &'a [Group<'a>],
    volumes: &'a Volumes,
    known: RefCell<Known<'a>>,
}

/// Judgements by scope and by the uids of the validators that have a slot; `None` where members are counted.
type Known<'a> = BTreeMap<(Scope<'a>, Vec<String>), Option<Rc<Quorums<'a>>>>;

/// Whose quorum sets are judged together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope<'a> {
    Group(&'a ListId),
    Network(&'a Network),
}

/// The answer of the quorum sets of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Allow,
    Wait(String),
    /// Not all of them are known, or they are not to decide: the number of members that vote does.
    Unknown,
}

impl<'a> Guard<'a> {
    pub fn new(snapshot: &'a Snapshot, options: &'a Options, groups: &'a [Group<'a>]) -> Self {
        Self {
            snapshot,
            options,
            groups,
            volumes: &Volumes::Ignored,
            known: RefCell::default(),
        }
    }

    /// The same, with the claims that name the sets of running pods.
    pub(crate) fn with_volumes(self, volumes: &'a Volumes) -> Self {
        Self { volumes, ..self }
    }

    /// Whether a voting validator may go down while the holders of the slots in `others` are down.
    pub(crate) fn check_restart(&self, validator: &Validator, cause: Cause, others: &[&Slot]) -> Verdict {
        let group = self.groups.iter().find(|group| group.id == validator.list);
        let decides = self.options.quorum_guard == QuorumGuard::Hold && validator.is_voting();
        let Some(group) = group.filter(|_| decides) else {
            return Verdict::Unknown;
        };
        let effect = |scope| self.quorums(scope, group, others)?.effect(validator);
        match effect(Scope::Group(&group.id)) {
            None => return Verdict::Unknown,
            Some(Effect::Waits(reason)) => return Verdict::Wait(reason),
            Some(Effect::Spared | Effect::Halts(_)) => {}
        }
        let Some(end) = self.end_of_claims(group, validator, cause) else {
            return Verdict::Allow;
        };
        match effect(Scope::Network(&group.network)) {
            Some(Effect::Waits(reason)) => Verdict::Wait(format!("{reason}; it waits until {end} at the latest")),
            _ => Verdict::Allow,
        }
    }

    /// The holder of a slot, with the reason why the network halts while it is down; `None` if the network does not.
    pub(crate) fn halt_warning(&self, slot: &Slot, all: &[Slot]) -> Option<(NodeId, String)> {
        if self.options.quorum_guard == QuorumGuard::Off || !slot.voting {
            return None;
        }
        let group = self.groups.iter().find(|group| group.id == slot.group)?;
        let holder = group.validators.iter().find(|holder| holder.uid == slot.uid)?;
        let others: Vec<&Slot> = all.iter().filter(|other| other.uid != slot.uid).collect();
        let (snapshot, options) = (self.snapshot, self.options);
        let reason = if group.validators.iter().any(|one| has_older_set(snapshot, options, one)) {
            let stays_up = |one: &&Validator| one.is_voting() && all.iter().all(|slot| slot.uid != one.uid);
            let voting: Vec<&Validator> = group.validators.iter().copied().filter(stays_up).collect();
            Quorums::from_specs(snapshot, options, std::slice::from_ref(group), &group.network, &others)?
                .halt_warning(holder)
                .or_else(|| older_sets::halt_warning(&voting, self.volumes.in_namespace(&group.id.namespace)?))
        } else {
            self.quorums(Scope::Group(&group.id), group, &others)?
                .halt_warning(holder)
        }?;
        Some((slot.node.clone(), reason))
    }

    /// The number of validators of a group that can still fail; `None` if that is not known.
    pub fn tolerated(&self, list: &ListId) -> Option<usize> {
        let group = self.groups.iter().find(|group| group.id == *list)?;
        let quorums = self.quorums(Scope::Group(&group.id), group, &[])?;
        quorums.tolerated()
    }

    /// Until when the quorum sets of other groups hold back a restart. Nobody but the validator's own group can move
    /// that time.
    fn end_of_claims(&self, group: &Group<'_>, validator: &Validator, cause: Cause) -> Option<Timestamp> {
        let asked = match cause {
            Cause::SpecChanged => validator.asked()?,
            Cause::PeersChanged | Cause::NotLinked => group.list.version,
        };
        let end = later(asked, self.options.rollout_deadline);
        (end > self.snapshot.now && is_credible(asked, self.snapshot.now)).then_some(end)
    }

    fn quorums(&self, scope: Scope<'a>, group: &'a Group<'a>, others: &[&Slot]) -> Option<Rc<Quorums<'a>>> {
        let holders = others.iter().map(|slot| slot.uid.clone()).collect();
        let mut known = self.known.borrow_mut();
        let quorums = known.entry((scope, holders)).or_insert_with(|| {
            let Self {
                snapshot,
                options,
                groups,
                ..
            } = self;
            let found = match scope {
                Scope::Group(_) => Quorums::for_group(snapshot, options, group, others),
                Scope::Network(network) => Quorums::for_network(snapshot, options, groups, network, others),
            };
            found.map(Rc::new)
        });
        quorums.clone()
    }
}
