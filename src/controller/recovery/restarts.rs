//! What the ledger changes for restarts: a follower needs one, a halted network needs no slots, a forked one can spare no
//! validator, and ephemeral data must not go while the network depends on it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::group::{RecoveryGroup, is_blocked, is_satisfied};
use super::participant::Participant;
use super::voters::Voters;
use super::waiting::is_starting;
use super::{Input, Recovery, lagging, split};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::snapshot::{Cause, Slot, SlotLease, Validator};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::wait::{
    Need, Wait, pending_hash, restartable, wait_if_manual_strategy, wait_if_paused,
};
use crate::labels;
use crate::peers::NodeId;

pub(crate) fn adjust(
    input: Input<'_>,
    groups: &[Group<'_>],
    recovery: &Recovery,
    needs: &mut BTreeMap<NodeId, Vec<Need>>,
) {
    let is_quiet = recovery.without_slot.is_empty() && recovery.conditions.is_empty();
    if is_quiet
        && !input
            .roster
            .any(|one| one.volume.start.is_some() || one.volume.is_ephemeral)
    {
        return;
    }
    let is_forked = |validator: &&&Validator| {
        let note = recovery.conditions.get(&validator.id);
        note.is_some_and(|note| note.reason == LedgerReason::Forked)
    };
    for group in groups {
        let own = group.validators.iter().chain(&group.other_network);
        let forked: BTreeSet<_> = own.clone().filter(is_forked).map(|it| &it.network).collect();
        for validator in own {
            let member = Participant::new(validator, input.roster);
            if let Some(need) =
                lagging::restart_need(input, validator, recovery).or_else(|| for_its_own_set(input, &member, recovery))
            {
                let all = needs.entry(validator.id.clone()).or_default();
                all.retain(|other| other.cause != need.cause);
                all.push(need);
            }
            // In a fork, Ready proves nothing. A validator of the other history may be Ready, and a voter that took
            // that history's old close times is not.
            if forked.contains(&validator.network) && validator.is_wanted() {
                let why = "the network has forked: the condition Ledger says what to do";
                for need in needs.get_mut(&validator.id).into_iter().flatten() {
                    need.wait = Some(Wait::ForPerson(why.into()));
                }
            }
            if recovery.keeps_voting.contains(&validator.id) {
                let why = "its new quorum set needs validators that can join only while it votes";
                for need in needs.get_mut(&validator.id).into_iter().flatten() {
                    need.wait.get_or_insert(Wait::For(why.into()));
                }
            }
            if let Some(all) = needs.get_mut(&validator.id).filter(|_| member.is_ephemeral())
                && member.has_voted()
                && member.is_running()
                && is_needed(group, validator)
            {
                all.iter_mut().for_each(|need| hold(need, validator));
            }
        }
    }
    needs.retain(|node, _| !recovery.without_slot.contains(node));
}

/// Notes the validators that could not vote after a restart, and will be able to later.
pub(super) fn hold_for_quorum(group: &RecoveryGroup<'_>, recovery: &mut Recovery) {
    let voters = std::cell::LazyCell::new(|| Voters::new(group));
    let joins = |member: &Participant<'_>| member.waiting_report().is_some() || is_starting(group, member);
    let has_joiners = std::cell::LazyCell::new(|| group.active().any(joins));
    for member in group.local() {
        let Participant { validator, pod, .. } = member;
        let Some(set) = validator.quorum_set.as_deref() else {
            continue;
        };
        let is_other = |key: &str| voters.is_ready(key) && member.key() != Some(key);
        if member.followed_key().is_some() {
            // Where the gate would only let it follow again, the restarts would never end.
            let can_vote = match member.follows_a_voter() {
                true => is_satisfied(set, is_other),
                false => set.keys().len() == 1 || is_blocked(set, is_other),
            };
            let alone = || (!can_vote).then(|| "too few validators of its own quorum set vote".to_owned());
            let why = split::explain(group, member).or_else(alone);
            recovery
                .keeps_following
                .extend(why.map(|why| (validator.id.clone(), why)));
        } else if validator.made_quorum.is_none()
            && validator.is_voting()
            && pod.is_some_and(|pod| pod.has_older_quorum_set)
            && *has_joiners
            && !is_satisfied(set, |key| voters.is_ready(key))
        {
            recovery.keeps_voting.insert(validator.id.clone());
        }
    }
}

/// The restart that gives a follower its quorum set back. It has the cause of any restart with the same template.
fn for_its_own_set(input: Input<'_>, member: &Participant<'_>, recovery: &Recovery) -> Option<Need> {
    let validator = member.validator;
    let (_, pod) = member.followed_key().and(restartable(validator))?;
    let behind = || Wait::For("it has not caught up with the validator that it follows".into());
    let held = recovery.keeps_following.get(&validator.id);
    Some(Need {
        cause: Cause::PeersChanged,
        hash: pending_hash("follower", &pod.uid),
        wait: wait_if_paused(input.snapshot, validator)
            .or_else(|| wait_if_manual_strategy(validator))
            .or_else(|| (!validator.is_voting()).then(behind))
            .or_else(|| held.map(|why| Wait::For(why.clone().into()))),
    })
}

/// Whether a private network stops without this validator. It could then not catch up from an empty volume.
fn is_needed(group: &Group<'_>, validator: &Validator) -> bool {
    let all = group.validators.iter().chain(&group.remote_members);
    let gone = all.filter(|other| !other.is_wanted() || other.uid == validator.uid);
    let gone: BTreeSet<&str> = gone.filter_map(|other| other.public_key.as_deref()).collect();
    let set = validator.quorum_set.as_ref();
    validator.network.is_private() && set.is_some_and(|set| set.is_blocked_by(&gone))
}

fn hold(need: &mut Need, validator: &Validator) {
    if validator.approved.as_ref() != Some(&need.hash) {
        let NodeId { namespace, name } = &validator.id;
        let reason = format!(
            "a restart deletes its ledger (storage.mode: EmptyDir), and its network cannot spare it. To restart it all the \
             same: kubectl annotate stellarnode {name} --namespace {namespace} --overwrite {}={}",
            labels::APPROVE_RESTART,
            need.hash
        );
        need.wait = Some(Wait::ForPerson(reason.into()));
    }
}

/// A Lease without the slots that would wait for a vote that cannot come: the network is halted, and is being compared.
pub(crate) fn without_stuck_slots<'a>(
    lease: &'a SlotLease,
    groups: &[Group<'_>],
    recovery: &Recovery,
) -> Cow<'a, SlotLease> {
    let is_void = |slot: &Slot| {
        let own = groups.iter().filter(|group| group.id == slot.group);
        let mut all = own.flat_map(|group| &group.members);
        recovery.without_slot.contains(&slot.node) && !all.any(|member| member.validator.is_voting())
    };
    let mut lease = Cow::Borrowed(lease);
    if lease.slots.iter().any(is_void) {
        lease.to_mut().slots.retain(|slot| !is_void(slot));
    }
    lease
}
