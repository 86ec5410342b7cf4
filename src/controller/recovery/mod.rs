//! One ledger for each private network: no fork, no second genesis, no halt without a way out (rules R13, R14). Pure.
//!
//! A pod on a new or restored volume waits before its stellar-core starts. While a quorum of the others votes, it may
//! start. While nobody votes, all volumes are compared, and whoever is behind follows the newest.
//!
//! | module | what it is for |
//! |---|---|
//! | `party` | one validator, with what its pod and its claim say |
//! | `circle` | the validators whose volumes are compared with each other, and the writes for them |
//! | `admission` | who may start without a comparison |
//! | `comparison` | stops a halted network, compares its volumes, and starts it |
//! | `notes` | names forks, halts, followers and new seeds |
//! | `restarts` | what all that changes for restarts |

mod admission;
mod circle;
mod comparison;
mod notes;
mod party;
pub(crate) mod restarts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::model::ledger_note::Note;
use super::model::options::Options;
use super::model::snapshot::{ListId, Pod, Snapshot, Validator};
use super::model::starts::Starts;
use super::model::volumes::Volumes;
use super::peering::groups::Group;
use crate::crd::RecoveryStatus;
use crate::ledger::start::Order;
use crate::peers::{NodeId, PeerList};
use circle::Circle;
use party::Party;

/// Time between two reminders of an order.
pub(crate) const REMINDER: std::time::Duration = std::time::Duration::from_secs(3);

/// What a decision knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) starts: &'a Starts,
    pub(crate) volumes: &'a Volumes,
    pub(crate) options: &'a Options,
}

/// What one cycle does about ledgers.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Recovery {
    pub(crate) orders: Vec<Release>,
    /// The validators whose pods have not obeyed their orders yet.
    pub(crate) reminders: Vec<NodeId>,
    pub(crate) recalls: Vec<Recall>,
    /// The condition `Ledger` of each validator that is to have one.
    pub(crate) notes: BTreeMap<NodeId, Note>,
    /// The `status.recovery` of each validator that is to have one.
    pub(crate) statuses: BTreeMap<NodeId, RecoveryStatus>,
    /// The groups whose generated quorum set is to consist of those that remain.
    pub(crate) compared: BTreeSet<ListId>,
    /// The validators whose pods are replaced here, and so not in a slot.
    without_slot: BTreeSet<NodeId>,
    pub(crate) wake: Option<Timestamp>,
}

/// An order for a waiting pod.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Release {
    pub(crate) node: NodeId,
    pub(crate) order: Order,
    /// The validators that start together.
    pub(crate) peers: Option<PeerList>,
}

/// Replaces a pod that does not vote by one of the present spec, which waits for an order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Recall {
    pub(crate) node: NodeId,
    /// The name of the volume in the new template.
    pub(crate) volume: String,
}

pub(crate) fn plan(input: Input<'_>, groups: &[Group<'_>]) -> Recovery {
    let mut recovery = Recovery::default();
    for group in groups {
        // Validators that name the list of another network have a ledger, too.
        let mut others: BTreeMap<_, Vec<&Validator>> = BTreeMap::new();
        for validator in &group.other_network {
            others.entry(&validator.network).or_default().push(validator);
        }
        let others = others.iter().map(|(network, own)| (*network, &own[..], &[][..]));
        let all = std::iter::once((&group.network, &group.validators[..], &group.remote_members[..])).chain(others);
        for (network, own, remote) in all.filter(|(network, ..)| network.is_private()) {
            let reports = |pod: &Pod| input.starts.pods.contains_key(&pod.uid);
            let takes_part = |one: &&Validator| {
                one.made_quorum.is_some()
                    || one.pod.as_ref().is_some_and(reports)
                    || input.starts.requests.contains_key(&one.id)
            };
            if own.iter().any(takes_part) {
                let circle = Circle::new(input, &group.id, network, own, remote);
                notes::of_running(&circle, &mut recovery);
                admission::remind(&circle, &mut recovery);
                admission::plan(&circle, &mut recovery);
            }
        }
    }
    recovery
}

/// The namespaces whose volume claims a decision needs.
pub(crate) fn namespaces<'a>(snapshot: &'a Snapshot, starts: &Starts) -> BTreeSet<&'a str> {
    let silent = snapshot.validators.iter().filter(|one| !one.is_voting());
    let needy = silent.filter(|one| {
        let party = Party::new(one, starts);
        party.holding().is_some() || party.is_asked() || !party.earlier_keys().is_empty()
    });
    needy.map(|one| one.id.namespace.as_str()).collect()
}

impl Recovery {
    /// The conditions to write; `None` removes one.
    pub(crate) fn changed_notes<'a>(&'a self, starts: &'a Starts) -> Vec<(&'a NodeId, Option<&'a Note>)> {
        let changed = self
            .notes
            .iter()
            .filter(|(id, note)| starts.notes.get(id) != Some(note));
        let gone = starts.notes.keys().filter(|id| !self.notes.contains_key(id));
        let changed = changed.map(|(id, note)| (id, Some(note)));
        changed.chain(gone.map(|id| (id, None))).collect()
    }
}
