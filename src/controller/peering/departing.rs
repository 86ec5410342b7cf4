//! Suspended validators that a generated quorum set cannot spare. They leave the set first, and stop last. Pure.
//!
//! The other order halts the network for good. Each stellar-core restores its vote for the open ledger at its start, and
//! that vote names the old set, so a smaller set does not end a halt.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::tally::{is_built_with, is_in_set, is_quorum, is_staying, newest_set, recorded_set, runs_with, threshold};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::core_config::QuorumSet;
use crate::crd::QuorumStatus;
use crate::peers::NodeId;

/// The suspended validators that must keep running.
#[derive(Debug, Default)]
pub(crate) struct DepartingValidators(BTreeMap<NodeId, Stage>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The present set has it.
    InTheSet,
    /// Only the set before has it, with which some still run.
    Removed,
}

impl DepartingValidators {
    pub(crate) fn new(snapshot: &Snapshot, roster: &Roster) -> Self {
        let mut groups: BTreeMap<_, Vec<&Validator>> = BTreeMap::new();
        for one in snapshot.validators.iter().filter(|one| could_leave(one)) {
            groups.entry((&one.list, &one.network)).or_default();
        }
        if groups.is_empty() {
            return Self::default();
        }
        for one in snapshot.validators.iter().filter(|one| !roster.is_user_managed(one)) {
            if let Some(group) = groups.get_mut(&(&one.list, &one.network)) {
                group.push(one);
            }
        }
        Self(groups.values().flat_map(|group| of_group(snapshot, group)).collect())
    }

    /// The snapshot in which the leavers are not suspended yet: they stay on the list, and count for the slots.
    pub(crate) fn still_running_in<'a>(&self, snapshot: &'a Snapshot) -> Cow<'a, Snapshot> {
        if self.0.is_empty() {
            return Cow::Borrowed(snapshot);
        }
        let mut snapshot = snapshot.clone();
        for leaver in snapshot.validators.iter_mut().filter(|one| self.contains(&one.id)) {
            leaver.suspended = false;
        }
        Cow::Owned(snapshot)
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.0.contains_key(node)
    }

    /// Whether a leaver only waits to be stopped, so that no restart would help it.
    pub(crate) fn has_left_the_set(&self, node: &NodeId) -> bool {
        self.0.get(node) == Some(&Stage::Removed)
    }
}

/// What the status of a leaver says.
pub(crate) fn status_message(leaver: &Validator) -> String {
    let NodeId { namespace, name } = &leaver.id;
    format!(
        "it is suspended, and runs until the others vote with a quorum set without it. To stop it now, which can halt the \
         network: kubectl scale statefulset {name} --namespace {namespace} --replicas=0"
    )
}

/// Whether a suspended validator still runs as a member of its own set. A release clears its member record, and so is
/// final. A pod that cannot run helps nobody.
fn could_leave(validator: &Validator) -> bool {
    let is_member = || {
        let workload = validator.workload.as_ref();
        workload.is_some_and(|workload| workload.ours && workload.replicas > 0 && workload.member.is_some())
    };
    validator.suspended
        && !validator.deleting
        && is_member()
        && recorded_set(validator).is_some_and(|own| is_in_set(validator, own))
        && validator.blocked().is_none_or(|blocked| blocked.passes)
}

fn of_group(snapshot: &Snapshot, group: &[&Validator]) -> Vec<(NodeId, Stage)> {
    let Some(set) = newest_set(group).filter(|_| group.iter().any(|one| is_staying(one))) else {
        return Vec::new();
    };
    let of_set = || group.iter().filter(|one| is_in_set(one, set));
    let is_rolled_out = of_set().all(|one| runs_with(one, set));
    let is_built = of_set().all(|one| is_built_with(one, set));
    let votes = is_quorum(group, set, Validator::is_voting);
    let is_needed_now = votes && !is_quorum(group, set, |one| is_staying(one) && one.is_voting());
    // A restart halts a network without a validator to spare, and then nobody is Ready. That halt ends by itself.
    let restarts = !is_rolled_out || has_slot(snapshot, group, set);
    let is_needed_again = restarts && !is_quorum(group, set, is_staying);
    // The set before may have a higher threshold, and nothing records it.
    let has_older_set = of_set().any(|one| one.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set));
    // Of five, four remain and all are needed, until they have restarted with a set that needs three.
    let remaining = of_set().filter(|one| is_staying(one)).count();
    let averts_halts = remaining == threshold(set) && QuorumSet::can_spare_one(remaining, set.threshold_percent);
    let helps = |leaver: &Validator| (has_older_set || averts_halts) && leaver.is_voting();
    let stage = |leaver: &Validator| match is_in_set(leaver, set) {
        true => (is_needed_now || is_needed_again || helps(leaver)).then_some(Stage::InTheSet),
        // A follower also counts as having an older set. It can need only a leaver that votes.
        false => (!is_built || !votes || (has_older_set && leaver.is_voting())).then_some(Stage::Removed),
    };
    let leavers = group.iter().filter(|one| could_leave(one));
    leavers.filter_map(|one| Some((one.id.clone(), stage(one)?))).collect()
}

/// Whether a validator of the set holds a slot.
fn has_slot(snapshot: &Snapshot, group: &[&Validator], set: &QuorumStatus) -> bool {
    group.iter().filter(|one| is_in_set(one, set)).any(|one| {
        let lease = snapshot.slots.get(one.network.short_hash());
        lease.is_some_and(|lease| lease.slots.iter().any(|slot| slot.uid == one.uid))
    })
}
