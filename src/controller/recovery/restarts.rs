//! Adjusts ordinary restarts to the state of a private network's ledger.
//!
//! The rollout planner gives each validator a list of [`Need`]s: reasons to restart, each of which may have to [`Wait`].
//! Recovery changes that list in these cases:
//!
//! - A follower needs a restart to get its own quorum set back, and a lagging validator to fetch a checkpoint.
//! - No active validator restarts while the network is forked.
//! - A validator does not restart into a quorum set with which it could not vote yet.
//! - A validator with ephemeral storage does not restart while the network depends on it.
//! - A validator that is waiting to start or being compared gets no slot, because recovery replaces its pod directly.
//!
//! `hold_for_quorum` runs first, and records which validators have to wait. `adjust` then edits the list.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use super::group::{RecoveryGroup, every_slice_has, is_satisfied};
use super::participant::Participant;
use super::voters::Voters;
use super::waiting::is_starting;
use super::{Input, Recovery, lagging, split};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::rollout::PendingChange;
use crate::controller::model::snapshot::{Cause, Slot, SlotLease, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::restart::{Need, Why};
use crate::controller::rollout::wait::{Wait, pending_hash, restartable, wait_for_user};
use crate::core_config::QuorumSet;
use crate::labels;
use crate::peers::NodeId;

/// Adds, delays and removes entries of `needs`, as described in the module documentation.
pub(crate) fn adjust(
    input: Input<'_>,
    groups: &[Group<'_>],
    recovery: &Recovery,
    needs: &mut BTreeMap<NodeId, Vec<Need>>,
) {
    // A shortcut for the usual case, in which none of the adjustments can apply to any validator.
    let has_work = !recovery.replaced_directly.is_empty()
        || !recovery.conditions.is_empty()
        || input.snapshot.validators.iter().any(|validator| {
            let uses_start_permits = validator.volume.start.is_some();
            uses_start_permits || validator.volume.is_ephemeral
        });
    if !has_work {
        return;
    }

    for group in groups {
        let validators = group.validators.iter().chain(&group.other_network);
        let forked_networks: BTreeSet<_> = validators
            .clone()
            .filter(|validator| is_forked(validator, recovery))
            .map(|validator| &validator.network)
            .collect();

        for validator in validators {
            let participant = Participant::new(validator);
            let new_need = lagging::restart_need(input, validator, recovery)
                .or_else(|| follower_need(input, &participant, recovery));
            if let Some(need) = new_need {
                let pending = needs.entry(validator.id.clone()).or_default();
                pending.retain(|other| other.cause() != need.cause());
                pending.push(need);
            }

            if let Some(pending) = needs.get_mut(&validator.id) {
                let network_is_forked = forked_networks.contains(&validator.network);
                delay_unsafe_restarts(group, &participant, network_is_forked, recovery, pending);
            }
        }
    }

    for node in &recovery.replaced_directly {
        leave_to_recovery(input, node, needs);
    }
}

/// Removes the node's needs, because its next pod satisfies them. Only a pending change remains, and has to wait.
fn leave_to_recovery(input: Input<'_>, node: &NodeId, needs: &mut BTreeMap<NodeId, Vec<Need>>) {
    let mut pending = needs.remove(node).into_iter().flatten();
    let Some(mut need) = pending.find(|need| need.cause() == Cause::SpecChanged) else {
        return;
    };

    need.wait = Some(match input.changes.by_node.get(node) {
        Some(PendingChange::Blocked(message)) => Wait::ForPerson(message.clone().into()),
        _ => Wait::For("waiting for the validator to start: see the Ledger condition".into()),
    });
    needs.insert(node.clone(), vec![need]);
}

fn is_forked(validator: &Validator, recovery: &Recovery) -> bool {
    let condition = recovery.conditions.get(&validator.id);
    condition.is_some_and(|condition| condition.reason == LedgerReason::Forked)
}

/// Adds a wait to each of the validator's `pending` restarts that could harm the network.
///
/// A need has only one wait. A wait for the user (`ForPerson`) replaces an existing wait, whereas the wait for joining
/// validators does not.
fn delay_unsafe_restarts(
    group: &Group<'_>,
    participant: &Participant<'_>,
    network_is_forked: bool,
    recovery: &Recovery,
    pending: &mut [Need],
) {
    // A suspension empties an ephemeral volume, so only votes since the last resume show that there is data to lose.
    let would_lose_needed_data = participant.is_ephemeral()
        && participant.validator.has_voted_since_joining()
        && participant.is_running()
        && is_indispensable(group, participant.validator);

    for need in pending {
        // Restarts rely on readiness, which is misleading during a fork: a validator on the wrong history can be Ready.
        if network_is_forked && participant.is_active() {
            let message = "the network has forked: see the Ledger condition for the next steps";
            need.wait = Some(Wait::ForPerson(message.into()));
        }

        if recovery.keeps_voting.contains(participant.id()) {
            let message = "the validator must keep voting until the other validators in its new quorum set have joined";
            need.wait.get_or_insert(Wait::For(message.into()));
        }

        if would_lose_needed_data {
            require_data_loss_approval(need, participant.validator);
        }
    }
}

/// Records the validators that could not vote if they restarted now with their own quorum sets, for [`adjust`] to delay.
pub(super) fn hold_for_quorum(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let voters = LazyCell::new(|| Voters::assuming_outside(group));
    let has_joining_validators = LazyCell::new(|| {
        group
            .active()
            .any(|participant| participant.is_waiting() || is_starting(group, participant))
    });

    for participant in group.local() {
        let Some(set) = participant.validator.quorum_set.as_deref() else {
            continue;
        };

        if participant.is_follower() {
            // A follower keeps following if its own quorum set could split the network into two separate quorums.
            if let Some(message) = split::explain(group, participant) {
                recovery.keeps_following.insert(participant.id().clone(), message);
            } else if !can_stop_following(participant, set, &voters) {
                let message = "too few validators in this validator's quorum set are voting, so it keeps trusting \
                               only the validator that it caught up from"
                    .to_owned();
                recovery.keeps_following.insert(participant.id().clone(), message);
            }
            continue;
        }

        // For example, the user adds B and C to the set of A, which votes alone. A must keep voting with its old set
        // while B and C join, because the new set cannot be satisfied without them.
        let votes_with_old_set =
            participant.has_written_set() && participant.validator.is_voting() && participant.has_older_quorum_set();
        if votes_with_old_set && *has_joining_validators && !is_satisfied(set, |key| voters.is_ready(key)) {
            recovery.keeps_voting.insert(participant.id().clone());
        }
    }
}

/// Returns `true` if enough other validators are Ready for the follower to restart with its own quorum `set`.
///
/// How many are enough depends on whether the follower joined a running network, or is part of a recovery plan.
fn can_stop_following(participant: &Participant<'_>, set: &QuorumSet, voters: &Voters<'_>) -> bool {
    let is_other_and_ready = |key: &str| voters.is_ready(key) && participant.key() != Some(key);

    // After joining a running network, the next pod needs a start permit. Unless the others satisfy the set by
    // themselves, that permit would make the pod a follower again, and the restarts would never end.
    if participant.follows_a_voter() {
        return is_satisfied(set, is_other_and_ready);
    }

    // A set of just the follower has no other validator to wait for.
    let is_alone_in_set = set.keys().len() == 1;

    // In a recovery plan, the next pod starts without a permit. It cannot fork if each of its slices includes another
    // Ready validator. With a set that needs three of four, two Ready validators are enough for that.
    is_alone_in_set || every_slice_has(set, is_other_and_ready)
}

/// Returns the restart that gives a follower its own quorum set back.
fn follower_need(input: Input<'_>, participant: &Participant<'_>, recovery: &Recovery) -> Option<Need> {
    if !participant.is_follower() {
        return None;
    }
    let validator = participant.validator;
    let (_, pod) = restartable(validator)?;

    // With `--restart manual`, the user has confirmed every plan that has followers, and with it their restarts. Such a
    // restart keeps the template, so it releases no pending change. A follower that joined by itself had no plan.
    let hash = pending_hash("follower", &pod.uid);
    let hash_to_approve = participant.follows_a_voter().then_some(hash.as_str());
    let wait = wait_for_user(input.snapshot, input.options, validator, hash_to_approve)
        .or_else(|| wait_if_source_is_needed(validator, recovery));

    Some(Need {
        why: Why::Follower,
        hash,
        wait,
    })
}

fn wait_if_source_is_needed(follower: &Validator, recovery: &Recovery) -> Option<Wait> {
    if !follower.is_voting() {
        return Some(Wait::For(
            "the validator is still catching up from another validator, and will restart with its own quorum set \
             afterwards"
                .into(),
        ));
    }

    let message = recovery.keeps_following.get(&follower.id)?;
    Some(Wait::For(message.clone().into()))
}

/// Returns `true` if the network is private, and the other active validators cannot satisfy this validator's quorum set.
///
/// Restarting such a validator with an empty volume would halt the network, leaving no quorum to catch up with.
fn is_indispensable(group: &Group<'_>, validator: &Validator) -> bool {
    let absent_keys: BTreeSet<&str> = group
        .validators
        .iter()
        .chain(&group.remote_members)
        .filter(|other| !other.is_wanted() || other.uid == validator.uid)
        .filter_map(|other| other.public_key.as_deref())
        .collect();

    let set = validator.quorum_set.as_ref();
    validator.network.is_private() && set.is_some_and(|set| set.is_blocked_by(&absent_keys))
}

fn require_data_loss_approval(need: &mut Need, validator: &Validator) {
    if validator.approved.as_ref() != Some(&need.hash) {
        let NodeId { namespace, name } = &validator.id;
        let reason = format!(
            "a restart would delete the validator's ledger (storage.mode: EmptyDir), and the network would lose its \
             quorum without this validator. To restart it anyway, run: kubectl annotate stellarnode {name} \
             --namespace {namespace} --overwrite {annotation}={hash}",
            annotation = labels::APPROVE_RESTART,
            hash = need.hash
        );
        need.wait = Some(Wait::ForPerson(reason.into()));
    }
}

/// Returns the Lease without the slots of validators that are being recovered in a halted network.
///
/// A slot is normally released when its validator votes again, which cannot happen during the halt.
pub(crate) fn without_stuck_slots<'a>(
    lease: &'a SlotLease,
    groups: &[Group<'_>],
    recovery: &Recovery,
) -> Cow<'a, SlotLease> {
    let mut lease = Cow::Borrowed(lease);
    if lease.slots.iter().any(|slot| is_stuck(slot, groups, recovery)) {
        lease.to_mut().slots.retain(|slot| !is_stuck(slot, groups, recovery));
    }
    lease
}

fn is_stuck(slot: &Slot, groups: &[Group<'_>], recovery: &Recovery) -> bool {
    let mut members = groups
        .iter()
        .filter(|group| group.id == slot.group)
        .flat_map(|group| &group.members);
    let is_replaced_by_recovery = recovery.replaced_directly.contains(&slot.node);
    is_replaced_by_recovery && !members.any(|member| member.validator.is_voting())
}
