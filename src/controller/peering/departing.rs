//! Keeps suspended validators running until their group's generated quorum set can do without them.
//!
//! Such a *departing* validator is first removed from the set, and stopped only once the others vote with the new set.
//! Stopping it first would halt the network, and shrinking the set afterwards would not help: on startup, stellar-core
//! restores its vote for the ledger in progress, and that vote refers to the old set.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::tally::{is_built_with, is_in_set, is_quorum, is_staying, newest_set, recorded_set, runs_with, threshold};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Snapshot, Validator};
use crate::core_config::QuorumSet;
use crate::peers::NodeId;

/// The suspended validators that must keep running.
#[derive(Debug, Default)]
pub(crate) struct DepartingValidators(BTreeMap<NodeId, Stage>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The validator is still in the current set.
    InTheSet,
    /// The validator has been removed from the set, but others may still be running with the previous one.
    Removed,
}

impl DepartingValidators {
    pub(crate) fn new(snapshot: &Snapshot, roster: &Roster) -> Self {
        // Usually no validator is suspended, so collect only the groups that have a candidate.
        let mut groups: BTreeMap<_, Vec<&Validator>> = BTreeMap::new();
        for validator in snapshot.validators.iter().filter(|validator| is_candidate(validator)) {
            groups.entry((&validator.list, &validator.network)).or_default();
        }
        if groups.is_empty() {
            return Self::default();
        }

        for validator in &snapshot.validators {
            if !roster.is_user_managed(validator)
                && let Some(group) = groups.get_mut(&(&validator.list, &validator.network))
            {
                group.push(validator);
            }
        }

        Self(
            groups
                .values()
                .flat_map(|group| find_in_group(snapshot, group))
                .collect(),
        )
    }

    /// Returns a snapshot in which the departing validators are not suspended, so that they stay in the peer list and
    /// count when restart slots are given out.
    pub(crate) fn still_running_in<'a>(&self, snapshot: &'a Snapshot) -> Cow<'a, Snapshot> {
        if self.0.is_empty() {
            return Cow::Borrowed(snapshot);
        }

        let mut snapshot = snapshot.clone();
        for validator in &mut snapshot.validators {
            if self.contains(&validator.id) {
                validator.suspended = false;
            }
        }
        Cow::Owned(snapshot)
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.0.contains_key(node)
    }

    /// Returns `true` if the validator is only waiting to be stopped, so that there is no point in restarting it.
    pub(crate) fn has_left_the_set(&self, node: &NodeId) -> bool {
        self.0.get(node) == Some(&Stage::Removed)
    }
}

/// Explains to the user why a departing validator is still running.
pub(crate) fn status_message(validator: &Validator) -> String {
    let NodeId { namespace, name } = &validator.id;
    format!(
        "the validator is suspended, but keeps running until the others vote with a quorum set that excludes it. To \
         stop it now, which can halt the network, run: kubectl scale statefulset {name} --namespace {namespace} \
         --replicas=0"
    )
}

/// Returns `true` if the validator is suspended but has not been stopped, and is in the generated set in its status.
///
/// That set can be older than the group's newest set, so a candidate may already be at `Stage::Removed`.
fn is_candidate(validator: &Validator) -> bool {
    if !validator.suspended || validator.deleting {
        return false;
    }

    // When the operator lets a validator stop, it clears the `member` record on the StatefulSet, so the validator does
    // not become a candidate again.
    let managed_stateful_set = validator.workload.as_ref().filter(|workload| workload.ours);
    let is_member = managed_stateful_set.is_some_and(|workload| workload.replicas > 0 && workload.member.is_some());
    let has_lasting_problem = validator.blocked().is_some_and(|blocked| !blocked.passes);
    is_member && !has_lasting_problem && recorded_set(validator).is_some_and(|set| is_in_set(validator, set))
}

/// Returns the group's suspended validators that are still needed.
///
/// A *staying* validator is one that is neither suspended nor being deleted.
fn find_in_group(snapshot: &Snapshot, group: &[&Validator]) -> Vec<(NodeId, Stage)> {
    let Some(set) = newest_set(group) else {
        return Vec::new();
    };
    if !group.iter().any(|validator| is_staying(validator)) {
        return Vec::new();
    }
    let set_members: Vec<&Validator> = group
        .iter()
        .copied()
        .filter(|validator| is_in_set(validator, set))
        .collect();

    // A quorum is voting now, but would be lost without the suspended validators.
    let has_voting_quorum = is_quorum(group, set, Validator::is_voting);
    let needed_for_quorum =
        has_voting_quorum && !is_quorum(group, set, |validator| is_staying(validator) && validator.is_voting());

    // A restart can briefly halt the network, so that no quorum is voting. If the staying validators are too few for a
    // quorum, that halt ends only if the suspended validators are still running.
    let is_restarting = set_members
        .iter()
        .any(|member| !runs_with(member, set) || has_slot(snapshot, member));
    let needed_after_restart = is_restarting && !is_quorum(group, set, is_staying);

    // Loading the smaller set takes restarts, which should not halt the network. For example, if four of five
    // validators stay, the old set needs all four and the new set only three. The fifth votes while the four restart.
    let remaining = set_members.iter().filter(|member| is_staying(member)).count();
    let needed_as_spare = remaining == threshold(set) && QuorumSet::can_spare_one(remaining, set.threshold_percent);

    // A follower, or a pod with an earlier set, may need any voting validator, because earlier sets are not recorded.
    let older_set_in_use = set_members
        .iter()
        .any(|member| member.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set));

    // A validator that is no longer in the set runs until all pods are configured with that set and a quorum votes.
    let set_is_in_effect = has_voting_quorum && set_members.iter().all(|member| is_built_with(member, set));

    let mut departing = Vec::new();
    for validator in group.iter().filter(|validator| is_candidate(validator)) {
        let supports_older_set = older_set_in_use && validator.is_voting();
        let serves_as_spare = needed_as_spare && validator.is_voting();

        if is_in_set(validator, set) {
            if needed_for_quorum || needed_after_restart || supports_older_set || serves_as_spare {
                departing.push((validator.id.clone(), Stage::InTheSet));
            }
        } else if !set_is_in_effect || supports_older_set {
            departing.push((validator.id.clone(), Stage::Removed));
        }
    }

    departing
}

fn has_slot(snapshot: &Snapshot, validator: &Validator) -> bool {
    let lease = snapshot.slots.get(validator.network.short_hash());
    lease.is_some_and(|lease| lease.slots.iter().any(|slot| slot.uid == validator.uid))
}
