//! Prevents private networks from forking (rule R13), and recovers them when they halt (rule R14).
//!
//! stellar-core proposes the next ledger from whatever its volume contains, so validators with empty or restored volumes
//! can begin a second history. A pod with such an *unverified* volume therefore reports its last ledger and waits for a
//! start permit. If a quorum of the other validators is voting, the pod joins them. Otherwise, the operator compares all
//! volumes and resumes the network from the newest ledger.
//!
//! This module performs no I/O. [`plan()`] returns a [`Recovery`], which peer discovery carries out.
//!
//! | module | purpose |
//! |---|---|
//! | `waiting` | chooses the next step for a group |
//! | `comparison` | stops a halted network, gets its plan confirmed and carries it out |
//! | `participant::template` | decides what a replaced pod's template keeps |
//! | `start_gate` | issues start permits |
//! | `plan` | chooses the ledger to resume from, and works out what may be lost |
//! | `genesis` | decides whether a network is new |
//! | `archives` | prevents a start from overwriting an external archive |
//! | `backup` | decides when a backup is restored, and when it blocks a plan |
//! | `voters` | finds the validators that are known to be closing ledgers |
//! | `outside` | decides when a start may rely on validators that the operator cannot observe |
//! | `user_managed` | takes user-managed nodes into account |
//! | `consumers` | stops Horizon and RPC nodes for a plan, and restarts them |
//! | `split` | detects written quorum sets that would split the network |
//! | `lagging` | restarts validators that are stuck behind the network |
//! | `hangs` | restarts validators whose stellar-core has stopped responding |
//! | `restarts` | adds, delays and cancels ordinary restarts |
//! | `conditions`, `status` | build the `Ledger` condition and `status.recovery` |
//! | `forks` | detects validators with different histories |
//! | `group`, `participant` | describe the validators whose volumes are compared |

mod archives;
mod backup;
mod comparison;
mod conditions;
mod consumers;
mod forks;
mod genesis;
mod group;
pub(crate) mod hangs;
mod lagging;
mod outside;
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
use super::model::ledger_condition::{LedgerCondition, LedgerReason};
use super::model::options::Options;
use super::model::rollout::PendingChanges;
use super::model::snapshot::{ListId, Snapshot, Validator};
use super::model::volumes::Volumes;
use super::peering::groups::Group;
use crate::crd::{Network, RecoveryStatus};
use crate::peers::{NodeId, PeerList};
use crate::pod_messages::start::StartPermit;
use group::RecoveryGroup;
use participant::Participant;

/// How often the operator updates a pod that has not acted on its start permit, to make the kubelet deliver the permit.
pub(crate) const REMINDER_INTERVAL: std::time::Duration = std::time::Duration::from_secs(3);

/// The observed state on which a planning cycle is based.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) consumers: &'a [Consumer],
    pub(crate) volumes: &'a Volumes,
    pub(crate) options: &'a Options,
    pub(crate) changes: &'a PendingChanges,
}

/// The recovery actions and status updates of one planning cycle.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Recovery {
    pub(crate) permits: Vec<IssuedPermit>,
    /// The validators whose pods have not acted on their start permits yet.
    pub(crate) reminders: Vec<NodeId>,
    pub(crate) stops: Vec<StopForInspection>,
    /// What recovery has to say in the `Ledger` conditions. A node without an entry has no such condition.
    pub(crate) conditions: BTreeMap<NodeId, LedgerCondition>,
    /// The desired values of `status.recovery`. A node without an entry has no such field.
    pub(crate) statuses: BTreeMap<NodeId, RecoveryStatus>,
    /// The groups whose volumes have been compared, and whose generated set may now shrink to the remaining validators.
    pub(crate) compared: BTreeSet<ListId>,
    /// The validators that need a restart to fetch a checkpoint, each with a new [volume name](StopForInspection::volume).
    pub(crate) lagging: BTreeMap<NodeId, String>,
    /// The result of [`hangs::plan`], which runs once all other reasons to restart are known.
    pub(crate) hangs: BTreeMap<NodeId, hangs::Hang>,
    /// The validators whose pods recovery replaces without a restart slot. Ordinary rollouts skip them.
    replaced_directly: BTreeSet<NodeId>,
    /// The followers that must not restart with their own quorum sets yet, each with a status message.
    keeps_following: BTreeMap<NodeId, String>,
    /// The voters that must not restart yet, because their new quorum sets need validators that are still joining.
    keeps_voting: BTreeSet<NodeId>,
    /// When to plan again if nothing changes before then.
    pub(crate) requeue_at: Option<Timestamp>,
}

/// A start permit to deliver to a waiting pod.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IssuedPermit {
    pub(crate) node: NodeId,
    pub(crate) permit: StartPermit,
    /// The addresses of the validators that start together, if the network is not running yet.
    pub(crate) peers: Option<PeerList>,
}

/// A request to replace a pod with one that reports its ledger and waits for a start permit.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StopForInspection {
    pub(crate) node: NodeId,
    /// The *volume name* for the new pod template: a token, unrelated to the PVC's name. A pod that starts saves it in
    /// a marker file on the volume. If a later pod's token differs from the saved one, the volume is unverified.
    pub(crate) volume: String,
    pub(crate) template: TemplateUpdate,
}

/// What a recovery changes in a pod template, besides the volume name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TemplateUpdate {
    Keep,
    /// The stored template gets the desired quorum set.
    QuorumSet,
    /// The template gets its pending change, or is built anew if there is none.
    PendingChange,
}

/// Plans the next recovery step for every private network.
pub(crate) fn plan(input: Input<'_>, groups: &[Group<'_>]) -> Recovery {
    let mut recovery = Recovery::default();
    consumers::keep_holds(input, &mut recovery);

    for group in groups {
        plan_network(
            input,
            &group.id,
            &group.network,
            &group.validators,
            &group.remote_members,
            &mut recovery,
        );

        // Validators that refer to another network's peer list are not in the group, but still have a ledger to protect.
        let mut other_networks: BTreeMap<_, Vec<&Validator>> = BTreeMap::new();
        for validator in &group.other_network {
            other_networks.entry(&validator.network).or_default().push(validator);
        }
        for (network, validators) in other_networks {
            let remote_members = &[];
            plan_network(input, &group.id, network, &validators, remote_members, &mut recovery);
        }
    }

    recovery
}

/// Plans for the `local` validators, which share a peer list and a network. `remote` are those of joined namespaces.
fn plan_network(
    input: Input<'_>,
    peer_list: &ListId,
    network: &Network,
    local: &[&Validator],
    remote: &[&Validator],
    recovery: &mut Recovery,
) {
    if !network.is_private() || !local.iter().any(|validator| has_recovery_state(validator)) {
        return;
    }

    let (user_managed, nodes): (Vec<_>, Vec<_>) = local.iter().partition(|validator| validator.is_user_managed());
    let group = RecoveryGroup::new(input, peer_list, network, &nodes, &user_managed, remote);

    // The order matters: later steps may replace a condition, and the status is derived from the final one.
    conditions::report_running(&group, recovery);
    waiting::plan(&group, recovery);
    archives::report_foreign(&group, recovery);
    restarts::hold_for_quorum(&group, recovery);
    lagging::find(&group, recovery);
    status::report(&group, recovery);
}

/// Returns `true` if the validator is a StellarNode with any state that recovery acts on or has to record.
fn has_recovery_state(validator: &Validator) -> bool {
    if validator.is_user_managed() {
        return false;
    }

    let Validator { volume, polled, .. } = validator;
    let has_generated_set = validator.made_quorum.is_some();
    let uses_start_permits = volume.start.is_some();
    let is_in_recovery = volume.comparison_request.is_some() || volume.recovery_status.is_some();
    // The status must record that this validator had a ledger, or the network could later restart from genesis.
    let was_suspended_after_voting = validator.suspended && validator.has_voted_since_joining();
    let has_reported_ledger = polled.last_ledger.is_some();

    has_generated_set || uses_start_permits || is_in_recovery || was_suspended_after_voting || has_reported_ledger
}

/// Returns the namespaces whose PVCs must be read before planning.
pub(crate) fn pvc_namespaces(snapshot: &Snapshot) -> BTreeSet<&str> {
    let local_namespaces = snapshot
        .validators
        .iter()
        .filter(|validator| needs_pvcs(validator))
        .map(|validator| validator.id.namespace.clone())
        .collect();
    let namespaces = snapshot.with_joined_namespaces(local_namespaces);
    if namespaces.is_empty() {
        return BTreeSet::new();
    }

    // Keep the namespaces that have validators, and borrow their names from the snapshot.
    snapshot
        .validators
        .iter()
        .map(|validator| validator.id.namespace.as_str())
        .filter(|namespace| namespaces.contains(*namespace))
        .collect()
}

/// Returns `true` if the validator may need a start permit or a comparison, both of which depend on PVCs.
fn needs_pvcs(validator: &Validator) -> bool {
    let participant = Participant::new(validator);
    // A voter needs no permit, and is compared only at the user's request.
    if validator.is_voting() {
        return participant.validator.volume.comparison_request.is_some() && participant.is_comparison_requested();
    }

    // A suspended validator counts too. Its pod stays until the generated quorum set can spare it, and so may need a
    // permit.
    let is_waiting = participant.volume_report().is_some() && !participant.is_running();
    // A generated set that still names the old key can halt the network, and only a comparison can then replace the
    // set.
    let has_changed_seed = !participant.earlier_keys().is_empty();
    // The advice for a halt depends on whether a missing key is an outside validator's, or is on a retained PVC.
    let stored_condition = participant.validator.volume.ledger_condition.as_ref();
    let lacks_quorum = participant.has_written_set()
        && stored_condition
            .is_some_and(|condition| matches!(condition.reason, LedgerReason::Halted | LedgerReason::AwaitingNetwork));
    participant.is_comparison_requested() || is_waiting || has_changed_seed || lacks_quorum
}
