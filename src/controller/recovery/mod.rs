//! One ledger for each private network: no fork, no second genesis, no halt without a way out (rules R13, R14). Pure.
//!
//! A pod on a doubted volume waits before its stellar-core starts, and only `start_gate` lets it go on. While a quorum
//! of the others votes, it joins them. Otherwise all volumes are compared, and the network goes on from the newest.
//!
//! | module | what it is for |
//! |---|---|
//! | `waiting` | the next step for a group in which pods wait |
//! | `comparison` | stops a halted network, and has its plan confirmed |
//! | `start_gate` | the one rule by which a doubted volume starts |
//! | `plan` | from which ledger a halted network goes on, and what that may lose |
//! | `genesis` | whether a network never began |
//! | `archives` | whether a start would overwrite an external archive |
//! | `backup` | what the backup offers to a plan, and when it holds one up |
//! | `voters` | which validators are proven to close ledgers |
//! | `guests` | what users' own StatefulSets prove, and what they hold up |
//! | `consumers` | stops Horizon and RPC for a plan, and starts them again |
//! | `split` | whether a written quorum set would split its network |
//! | `stragglers` | which validators need a restart after an absence |
//! | `restarts` | what all that changes for restarts |
//! | `notes`, `status` | the condition `Ledger`, and `status.recovery` |
//! | `forks` | which validators hold different histories |
//! | `group`, `participant` | the validators whose volumes are compared, each with what its pod and its claim say |

mod archives;
mod backup;
mod comparison;
mod conditions;
mod consumers;
mod forks;
mod genesis;
mod group;
pub(crate) mod lagging;
mod participant;
mod plan;
pub(crate) mod restarts;
#[cfg(test)]
mod simulator;
mod split;
mod start_gate;
mod status;
mod user_managed;
mod voters;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::model::consumer::Consumer;
use super::model::ledger_condition::LedgerCondition;
use super::model::options::Options;
use super::model::roster::{Details, Roster};
use super::model::snapshot::{ListId, Snapshot, Validator};
use super::model::volumes::Volumes;
use super::peering::groups::Group;
use crate::crd::RecoveryStatus;
use crate::ledger::start::StartPermit;
use crate::peers::{NodeId, PeerList};
use group::RecoveryGroup;
use participant::Participant;

/// Time between two reminders of an order.
pub(crate) const REMINDER_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

/// What a decision knows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) roster: &'a Roster,
    pub(crate) consumers: &'a [Consumer],
    pub(crate) volumes: &'a Volumes,
    pub(crate) options: &'a Options,
}

/// What one cycle does about ledgers.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Recovery {
    pub(crate) permits: Vec<IssuedPermit>,
    /// The validators whose pods have not obeyed their orders yet.
    pub(crate) reminders: Vec<NodeId>,
    pub(crate) stops: Vec<StopForInspection>,
    /// The condition `Ledger` of each validator that is to have one.
    pub(crate) conditions: BTreeMap<NodeId, LedgerCondition>,
    /// The `status.recovery` of each validator that is to have one.
    pub(crate) statuses: BTreeMap<NodeId, RecoveryStatus>,
    /// The groups whose generated quorum set is to consist of those that remain.
    pub(crate) compared: BTreeSet<ListId>,
    /// The validators that restart to fetch a checkpoint, each with the next name of its volume.
    pub(crate) lagging: BTreeMap<NodeId, String>,
    /// The validators whose pods are replaced here, and so not in a slot.
    without_slot: BTreeSet<NodeId>,
    /// The followers that are not to get their own quorum sets yet, and why.
    keeps_following: BTreeMap<NodeId, String>,
    /// The voters whose new quorum sets need validators that are about to join them.
    keeps_voting: BTreeSet<NodeId>,
    pub(crate) requeue_at: Option<Timestamp>,
}

/// An order for a waiting pod.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IssuedPermit {
    pub(crate) node: NodeId,
    pub(crate) permit: StartPermit,
    /// The validators that start together.
    pub(crate) peers: Option<PeerList>,
}

/// Replaces a pod by one of the present spec, which waits for an order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StopForInspection {
    pub(crate) node: NodeId,
    /// The name of the volume in the new template.
    pub(crate) volume: String,
}

pub(crate) fn plan(input: Input<'_>, groups: &[Group<'_>]) -> Recovery {
    let mut recovery = Recovery::default();
    consumers::keep_holds(input, &mut recovery);
    for group in groups {
        // Validators that name the list of another network have a ledger, too.
        let mut others: BTreeMap<_, Vec<&Validator>> = BTreeMap::new();
        for validator in &group.other_network {
            others.entry(&validator.network).or_default().push(validator);
        }
        let others = others.iter().map(|(network, own)| (*network, &own[..], &[][..]));
        let all = std::iter::once((&group.network, &group.validators[..], &group.remote_members[..])).chain(others);
        for (network, own, remote) in all.filter(|(network, ..)| network.is_private()) {
            if own
                .iter()
                .any(|one| !input.roster.is_user_managed(one) && takes_part(one, input.roster))
            {
                let (guests, nodes): (Vec<_>, Vec<_>) = own.iter().partition(|one| input.roster.is_user_managed(one));
                let group = RecoveryGroup::new(input, &group.id, network, &nodes, &guests, remote);
                conditions::report_running(&group, &mut recovery);
                waiting::plan(&group, &mut recovery);
                archives::report_foreign(&group, &mut recovery);
                restarts::hold_for_quorum(&group, &mut recovery);
                lagging::find(&group, &mut recovery);
                status::report(&group, &mut recovery);
            }
        }
    }
    recovery
}

fn takes_part(validator: &Validator, roster: &Roster) -> bool {
    let Details {
        volume,
        polled: answers,
        ..
    } = roster.get(&validator.id);
    validator.made_quorum.is_some()
        || volume.start.is_some()
        || volume.comparison_request.is_some()
        || volume.recovery_status.is_some()
        || (validator.suspended && Participant::new(validator, roster).has_voted())
        || answers.last_ledger.is_some()
}

/// The namespaces whose volume claims a decision needs.
pub(crate) fn pvc_namespaces<'a>(snapshot: &'a Snapshot, roster: &Roster) -> BTreeSet<&'a str> {
    let needs_claims = |participant: &Participant<'_>| {
        let is_silent = !participant.validator.is_voting();
        // A suspended validator waits too, while its generated set cannot spare it.
        let waits = participant.volume_report().is_some() && !participant.is_running();
        participant.is_comparison_requested() || (is_silent && (waits || !participant.earlier_keys().is_empty()))
    };
    let validators = snapshot.validators.iter();
    let needy = validators
        .filter(|validator| !validator.is_voting() || roster.get(&validator.id).volume.comparison_request.is_some());
    let needy = needy.filter(|validator| needs_claims(&Participant::new(validator, roster)));
    let namespaces = needy.map(|validator| validator.id.namespace.clone()).collect();
    let namespaces = snapshot.with_joined_namespaces(namespaces);
    let all = snapshot.validators.iter().filter(|_| !namespaces.is_empty());
    let all = all.map(|validator| validator.id.namespace.as_str());
    all.filter(|namespace| namespaces.contains(*namespace)).collect()
}
