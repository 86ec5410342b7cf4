//! The guests whose pods the operator deletes itself, and what each waits for. Pure.
//!
//! Such a guest may be no member of a group: it is a watcher, its pod has no sidecar yet, or a new template gave it another
//! role. So they are judged by their list, and all of one list take their slots from one Lease.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::progress::deadline;
use super::unavailable::members_not_voting;
use super::wait::Wait;
use crate::controller::model::guest::{Guest, Presence};
use crate::controller::model::options::{Options, Spacing};
use crate::controller::model::snapshot::{ListId, Slot, Snapshot, Validator};
use crate::controller::model::times::{is_credible, later};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::util::digest;

#[derive(Clone, Copy, Debug)]
pub(crate) struct GuestPod<'a> {
    pub(crate) validator: &'a Validator,
    pub(crate) guest: &'a Guest,
    pub(crate) presence: Presence,
}

impl GuestPod<'_> {
    /// The revisions of its pod and of its template.
    fn revisions(&self) -> Option<(&String, &String)> {
        let (pod, workload) = (self.validator.pod.as_ref()?, self.validator.workload.as_ref()?);
        pod.revision.as_ref().zip(workload.update_revision.as_ref())
    }

    /// Whether its record has its present pod and template. If it is down, the template came before it stopped.
    pub(crate) fn is_recorded(&self) -> bool {
        let proven = self.guest.proven.as_ref();
        proven.is_some_and(|proven| proven.revision.as_ref().zip(proven.template.as_ref()) == self.revisions())
    }

    /// Whether its pod has a withdrawn template: one with which it has never been up, or one that was rolled back after it
    /// stopped.
    pub(crate) fn needs_repair(&self) -> bool {
        let is_due = self.guest.is_protected() && self.validator.is_outdated();
        let Some((running, template)) = self.revisions().filter(|_| is_due) else {
            return false;
        };
        let proven = self.guest.proven.as_ref();
        match (self.presence, proven.and_then(|proven| proven.revision.as_ref())) {
            (Presence::Down | Presence::Doubted, Some(revision)) if revision != running => true,
            (Presence::Down, Some(_)) => {
                !self.is_recorded() && proven.is_some_and(|proven| proven.earlier.as_ref() == Some(template))
            }
            (Presence::Down, None) => {
                let member = self
                    .validator
                    .workload
                    .as_ref()
                    .and_then(|workload| workload.member.as_ref());
                member.is_none_or(|member| member.never_voted)
            }
            _ => false,
        }
    }

    /// One that stopped while a template waited keeps its turn: that template may have taken its quorum down.
    fn waits_for_others(&self) -> bool {
        let keeps_turn = self.validator.is_outdated() && self.is_recorded();
        !self.needs_repair() && (self.presence != Presence::Down || keeps_turn)
    }

    fn absence(&self) -> String {
        let state = match self.presence {
            _ if self.guest.new_role(self.validator.pod.as_ref()).is_some() => "has another key, network or role",
            _ if self.guest.is_bare => "is not Ready",
            _ if !self.guest.owes_vote() => "does not follow the ledger",
            Presence::Down => "does not vote",
            _ => "is not known to vote",
        };
        format!("{}, which {state}", self.validator.id)
    }
}

/// Those of one list.
#[derive(Debug)]
pub(crate) struct GuestList<'a> {
    /// The key of their Lease: that of their network, or one of their own until a sidecar has told it.
    pub(crate) lease: String,
    pub(crate) group: Option<&'a Group<'a>>,
    pub(crate) pods: Vec<GuestPod<'a>>,
}

impl GuestList<'_> {
    pub(crate) fn has_voter(&self) -> bool {
        let members = self
            .group
            .iter()
            .flat_map(|group| &group.members)
            .map(|member| member.validator);
        members
            .chain(self.pods.iter().map(|pod| pod.validator))
            .any(Validator::is_voting)
    }
}

#[derive(Debug)]
pub(crate) struct GuestPods<'a> {
    snapshot: &'a Snapshot,
    options: &'a Options,
    spacing: Spacing,
    pub(crate) lists: BTreeMap<&'a ListId, GuestList<'a>>,
    by_uid: BTreeMap<&'a str, GuestPod<'a>>,
}

impl<'a> GuestPods<'a> {
    pub(crate) fn new(observed: &'a Observed, options: &'a Options, groups: &'a [Group<'a>]) -> Self {
        let (mut lists, mut by_uid) = (BTreeMap::new(), BTreeMap::new());
        for (validator, _, guest) in observed.guests().filter(|(validator, ..)| validator.is_wanted()) {
            let presence = guest.presence(validator.pod.as_ref());
            let pod = GuestPod {
                validator,
                guest,
                presence,
            };
            by_uid.insert(validator.uid.as_str(), pod);
            let new = || {
                let group = groups.iter().find(|group| group.id == validator.list);
                let ListId { namespace, name } = &validator.list;
                let own = || {
                    format!(
                        "list-{}",
                        digest::short_hex(format!("{namespace}/{name}").as_bytes(), 16)
                    )
                };
                let lease = group.map_or_else(own, |group| group.network.short_hash().to_owned());
                GuestList {
                    lease,
                    group,
                    pods: Vec::new(),
                }
            };
            if guest.is_restarted_alone() {
                lists.entry(&validator.list).or_insert_with(new).pods.push(pod);
            }
        }
        Self {
            snapshot: &observed.snapshot,
            options,
            spacing: observed.spacing,
            lists,
            by_uid,
        }
    }

    pub(crate) fn get(&self, validator: &Validator) -> Option<GuestPod<'a>> {
        self.by_uid
            .get(validator.uid.as_str())
            .copied()
            .filter(|pod| pod.guest.is_restarted_alone())
    }

    /// The holder of a slot that deletes a pod, also if its annotations have changed since.
    pub(crate) fn holder(&self, slot: &Slot) -> Option<GuestPod<'a>> {
        self.by_uid
            .get(slot.uid.as_str())
            .copied()
            .filter(|_| slot.deletes_pod())
    }

    /// Why a validator of any kind may not go down while others hold these slots of this Lease.
    pub(super) fn holds(&self, validator: &Validator, lease: &str, slots: &[&Slot]) -> Option<Wait> {
        let (list, own) = (self.lists.get(&validator.list)?, self.get(validator));
        let (now, is_repair) = (self.snapshot.now, own.is_some_and(|own| own.needs_repair()));
        let elsewhere = self.snapshot.slots.iter().filter(|(key, _)| *key != lease);
        let mut elsewhere = elsewhere
            .flat_map(|(_, lease)| &lease.slots)
            .filter(|slot| slot.deletes_pod());
        let blocks = |slot: &Slot| !is_repair || deadline(slot, self.snapshot, self.options) > now;
        if let Some(slot) =
            elsewhere.find(|slot| slot.uid == validator.uid || (slot.group == validator.list && blocks(slot)))
        {
            return Some(Wait::For(format!("it is the slot of {}", slot.node).into()));
        }
        if !own.map_or(validator.is_voting(), |own| own.waits_for_others()) {
            return None;
        }
        let owes_vote = own.is_none_or(|own| own.guest.owes_vote());
        let others = list.pods.iter().filter(|other| {
            let member = list.group.and_then(|group| group.member(other.validator));
            let is_new = other
                .guest
                .proven
                .as_ref()
                .is_none_or(|proven| proven.revision.is_none());
            let is_given_up = is_new && member.is_some_and(|member| member.is_given_up(self.options.join_wait, now));
            // The rules of its group have judged the members for any other validator.
            let counts = own.is_some() || (member.is_none() && other.guest.is_protected());
            counts && !is_given_up && other.validator.uid != validator.uid && other.guest.owes_vote() == owes_vote
        });
        let group = list.group.filter(|_| own.is_some() && owes_vote);
        let absent = others
            .clone()
            .find(|other| !other.presence.is_up())
            .map(GuestPod::absence);
        let absent = absent.or_else(|| members_not_voting(self.snapshot, self.options, group?, validator, &[]).pop());
        let is_shared = |slot: &&&Slot| slot.group == validator.list && (own.is_some() || slot.deletes_pod());
        let restarting = || Some(format!("{}, which restarts", slots.iter().find(is_shared)?.node));
        if let Some(absent) = absent.or_else(restarting) {
            return Some(Wait::For(format!("it waits for {absent}").into()));
        }
        let members = group
            .iter()
            .flat_map(|group| &group.members)
            .map(|member| member.validator);
        let members = members.filter_map(|one| Some((one.pod.as_ref()?.voting_since?, one)));
        let all = others
            .filter_map(|other| Some((other.presence.since()?, other.validator)))
            .chain(members);
        let is_spaced = own?.guest.is_protected() && group.is_some_and(|group| !group.network.is_private());
        let spacing = if is_spaced { self.spacing.span() } else { Duration::ZERO };
        self.too_soon(
            all.filter(|(_, other)| other.uid != validator.uid),
            spacing.max(self.options.min_ready),
        )
    }

    /// A version can fail some time after its start, and a pod can get it without a slot.
    fn too_soon<'v>(&self, others: impl Iterator<Item = (Timestamp, &'v Validator)>, span: Duration) -> Option<Wait> {
        let credible = others.filter(|(since, _)| is_credible(*since, self.snapshot.now));
        let (since, newest) = credible.max_by_key(|(since, _)| *since)?;
        let end = Some(later(since, span)).filter(|end| *end > self.snapshot.now)?;
        let why = format!(
            "it waits until {end:.0}, when {} has been up for {} s",
            newest.id,
            span.as_secs()
        );
        Some(Wait::Until(end, why.into()))
    }
}
