//! The guests whose pods the operator deletes itself, and the state of each. Pure.
//!
//! Such a guest may be no member of a group: it is a watcher, its pod has no sidecar yet, or a new template gave it another
//! role. So they are judged by their list, and all of one list take their slots from one Lease.

use std::collections::BTreeMap;

use super::wait::pending_hash;
use crate::controller::model::snapshot::{ListId, Slot, Validator};
use crate::controller::model::user_managed::{Availability, UserManagedNode};
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::ledger::identity_report::State;
use crate::util::digest;

#[derive(Clone, Copy, Debug)]
pub(crate) struct UserManagedPod<'a> {
    pub(crate) validator: &'a Validator,
    pub(crate) node: &'a UserManagedNode,
    pub(crate) presence: Availability,
}

impl UserManagedPod<'_> {
    /// The revisions of its pod and of its template.
    fn revisions(&self) -> Option<(&String, &String)> {
        let (pod, workload) = (self.validator.pod.as_ref()?, self.validator.workload.as_ref()?);
        pod.revision.as_ref().zip(workload.update_revision.as_ref())
    }

    /// The value of `approve-restart` for this pod and its newest template.
    pub(crate) fn pending_hash(&self) -> Option<String> {
        let (pod, workload) = (self.validator.pod.as_ref()?, self.validator.workload.as_ref()?);
        Some(pending_hash(&pod.uid, workload.update_revision.as_ref()?))
    }

    /// Whether its record has its present pod and template. If it is down, the template came before it stopped.
    pub(crate) fn is_recorded(&self) -> bool {
        let proven = self.node.proven.as_ref();
        proven.is_some_and(|proven| proven.revision.as_ref().zip(proven.template.as_ref()) == self.revisions())
    }

    /// Whether its pod has a withdrawn template.
    pub(crate) fn needs_repair(&self) -> bool {
        if !self.node.is_protected() || !self.validator.is_outdated() {
            return false;
        }
        match self.presence {
            Availability::Up(_) | Availability::NotPolled => false,
            Availability::Unverified => self.failed_with_its_template(),
            Availability::Down => self.failed_with_its_template() || self.was_rolled_back() || self.never_came_up(),
        }
    }

    /// Whether it votes with a key that may be its old one. No other counts on that vote, and yet the network may need it.
    pub(super) fn may_vote_as_before(&self) -> bool {
        let standing = self.node.recorded_status_for(self.validator.pod.as_ref());
        let is_in_sync = standing.is_some_and(|standing| standing.state == State::InSync);
        is_in_sync && self.node.had_unknown_role() && !self.node.is_watcher()
    }

    /// The revision of the last pod that was up.
    fn proven_revision(&self) -> Option<&String> {
        self.node.proven.as_ref()?.revision.as_ref()
    }

    pub(super) fn was_ever_up(&self) -> bool {
        self.proven_revision().is_some()
    }

    /// Whether it has been up, but never with the template of this pod.
    fn failed_with_its_template(&self) -> bool {
        match (self.proven_revision(), self.revisions()) {
            (Some(proven), Some((running, _))) => proven != running,
            _ => false,
        }
    }

    /// Whether its earlier template returned after it had stopped.
    fn was_rolled_back(&self) -> bool {
        match (&self.node.proven, self.revisions()) {
            (Some(proven), Some((_, template))) => proven.earlier.as_ref() == Some(template) && !self.is_recorded(),
            _ => false,
        }
    }

    fn never_came_up(&self) -> bool {
        let member = self
            .validator
            .workload
            .as_ref()
            .and_then(|workload| workload.member.as_ref());
        !self.was_ever_up() && member.is_none_or(|member| member.never_voted)
    }

    /// Whether the budget of its list covers it.
    pub(super) fn is_covered(&self) -> bool {
        self.node.is_protected() && self.node.is_expected_to_vote()
    }

    pub(super) fn describe_absence(&self) -> String {
        let state = match self.presence {
            _ if self.node.changed_role(self.validator.pod.as_ref()).is_some() => "has another key, network or role",
            _ if self.node.lacks_sidecar => "is not Ready",
            _ if !self.node.is_expected_to_vote() => "does not follow the ledger",
            Availability::Down => "does not vote",
            _ => "is not known to vote",
        };
        format!("{}, which {state}", self.validator.id)
    }
}

/// Those of one list.
#[derive(Debug)]
pub(crate) struct UserManagedList<'a> {
    /// The key of their Lease: that of their network, or one of their own until a sidecar has told it.
    pub(crate) lease: String,
    pub(crate) group: Option<&'a Group<'a>>,
    pub(crate) pods: Vec<UserManagedPod<'a>>,
}

impl<'a> UserManagedList<'a> {
    /// The pods that its budget covers.
    pub(crate) fn covered(&self) -> impl Iterator<Item = &UserManagedPod<'a>> {
        self.pods.iter().filter(|pod| pod.is_covered())
    }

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
pub(crate) struct UserManagedPods<'a> {
    pub(crate) lists: BTreeMap<&'a ListId, UserManagedList<'a>>,
    by_uid: BTreeMap<&'a str, UserManagedPod<'a>>,
}

impl<'a> UserManagedPods<'a> {
    pub(crate) fn new(observed: &'a Observed, groups: &'a [Group<'a>]) -> Self {
        let (mut lists, mut by_uid) = (BTreeMap::new(), BTreeMap::new());
        for (validator, _, guest) in observed
            .user_managed_nodes()
            .filter(|(validator, ..)| validator.is_wanted())
        {
            let presence = guest.availability(validator.pod.as_ref());
            let pod = UserManagedPod {
                validator,
                node: guest,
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
                UserManagedList {
                    lease,
                    group,
                    pods: Vec::new(),
                }
            };
            if guest.restarts_by_pod_deletion() {
                lists.entry(&validator.list).or_insert_with(new).pods.push(pod);
            }
        }
        Self { lists, by_uid }
    }

    pub(crate) fn get(&self, validator: &Validator) -> Option<UserManagedPod<'a>> {
        self.by_uid
            .get(validator.uid.as_str())
            .copied()
            .filter(|pod| pod.node.restarts_by_pod_deletion())
    }

    /// The holder of a slot that deletes a pod, also if its annotations have changed since.
    pub(crate) fn holder(&self, slot: &Slot) -> Option<UserManagedPod<'a>> {
        if !slot.deletes_pod() {
            return None;
        }
        self.by_uid.get(slot.uid.as_str()).copied()
    }
}
