//! The reasons to restart a guest: a person asks, its protected template changed, or its sidecar could not deliver the list.

use std::collections::BTreeMap;

use crate::controller::model::guest::{Guest, LedgerFate, Presence};
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Cause, Snapshot, Validator};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::guest_pods::{GuestList, GuestPod, GuestPods};
use crate::controller::rollout::ledgers::{leaves_ledger_behind, loses_ledger};
use crate::controller::rollout::wait::{Need, Wait, annotation, by_hand, link_hash, pause, pending_hash, restartable};
use crate::labels;
use crate::ledger::introduction::State;
use crate::peers::NodeId;

/// Adds the needs of the guests of a group: the reasons of a StellarNode do not apply to them.
pub(crate) fn add(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    group: &Group<'_>,
    needs: &mut BTreeMap<NodeId, Vec<Need>>,
) {
    for validator in group.validators.iter().chain(&group.other_network) {
        let Some(guest) = roster.guest(validator) else { continue };
        if guest.is_restarted_alone() {
            continue;
        }
        let need = requested(snapshot, options, validator, guest)
            .or_else(|| undelivered(snapshot, options, group, validator, guest));
        needs.extend(need.map(|need| (validator.id.clone(), vec![need])));
    }
}

pub(super) fn requested(snapshot: &Snapshot, options: &Options, validator: &Validator, guest: &Guest) -> Option<Need> {
    let is_ours = guest.set.added.is_some()
        && guest.set.claimed_by.is_none()
        && !guest.is_restarted_alone()
        && validator.is_wanted();
    let hash = pending_hash("restart", guest.set.requested_restart.as_ref().filter(|_| is_ours)?);
    // A validator that does not vote gets its slot whatever the others do.
    let may_vote_unseen = || {
        let pod = validator.pod.as_ref()?;
        (pod.started.is_some() && !pod.ready).then(|| Wait::For("it is not known whether it votes".into()))
    };
    Some(Need {
        cause: Cause::SpecChanged,
        wait: held_back(snapshot, options, validator, guest, &hash)
            .or_else(|| loses_ledger(validator, guest))
            .or_else(may_vote_unseen),
        hash,
    })
}

/// The needs of the guests whose pods the operator deletes.
pub(crate) fn of_pods(
    snapshot: &Snapshot,
    options: &Options,
    pods: &GuestPods<'_>,
) -> impl Iterator<Item = (NodeId, Vec<Need>)> {
    let all = pods
        .lists
        .values()
        .flat_map(|list| list.pods.iter().map(move |pod| (list, pod)));
    all.filter_map(|(list, pod)| Some((pod.validator.id.clone(), vec![new_pod(snapshot, options, list, pod)?])))
}

fn new_pod(snapshot: &Snapshot, options: &Options, list: &GuestList<'_>, own: &GuestPod<'_>) -> Option<Need> {
    let GuestPod {
        validator,
        guest,
        presence,
    } = *own;
    let (_, pod) = restartable(validator).filter(|_| guest.set.is_admitted)?;
    if !(guest.is_protected() && validator.is_outdated()) && guest.replace.as_ref() != Some(&pod.uid) {
        return None;
    }
    let hash = own.pending_hash()?;
    // Its record is what the new pod is compared with.
    let is_unknown = presence == Presence::Unheard || (presence.is_up() && guest.is_protected() && !own.is_recorded());
    let unknown = || is_unknown.then(|| Wait::For("the operator has not heard from its pod yet".into()));
    let lower = || {
        guest.set.added.as_ref().filter(|added| added.is_ordered)?;
        let mut lower = list
            .pods
            .iter()
            .filter(|other| other.guest.set.uid == guest.set.uid && other.guest.ordinal < guest.ordinal);
        let id = &lower.find(|other| other.guest.ready_since.is_none())?.validator.id;
        Some(Wait::For(
            format!("with OrderedReady, it would get no new pod until {id} is Ready").into(),
        ))
    };
    Some(Need {
        cause: Cause::SpecChanged,
        wait: held_back(snapshot, options, validator, guest, &hash)
            .or_else(|| loses_ledger(validator, guest))
            .or_else(|| leaves_ledger_behind(validator, guest, &hash))
            .or_else(|| below_partition(validator, guest, &hash))
            .or_else(unknown)
            .or_else(lower)
            .or_else(|| min_ready_seconds(snapshot, list, own)),
        hash,
    })
}

/// Admission refuses a new partition, but a stored one still pins its pods.
fn below_partition(validator: &Validator, guest: &Guest, hash: &str) -> Option<Wait> {
    let is_pinned = u64::from(guest.ordinal) < guest.set.partition && validator.is_outdated();
    if !is_pinned || validator.approved.as_deref() == Some(hash) {
        return None;
    }
    let why = format!(
        "partition {} of its updateStrategy keeps it at its version. Lower the partition, or approve this pod",
        guest.set.partition
    );
    Some(annotation(&why, validator, labels::APPROVE_RESTART, hash))
}

/// Kubernetes ignores `minReadySeconds` with `OnDelete`. This wait holds no slot, so a long one delays no other list.
fn min_ready_seconds(snapshot: &Snapshot, list: &GuestList<'_>, own: &GuestPod<'_>) -> Option<Wait> {
    if own.presence == Presence::Down || own.needs_repair() {
        return None;
    }
    let others = list.pods.iter().filter(|other| {
        let is_alike = other.guest.set.uid == own.guest.set.uid || other.guest.owes_vote() == own.guest.owes_vote();
        is_alike && other.validator.uid != own.validator.uid && !other.guest.set.min_ready.is_zero()
    });
    let ends = others.filter_map(|other| {
        let since = other
            .presence
            .since()
            .filter(|since| is_credible(*since, snapshot.now))?;
        Some((later(since, other.guest.set.min_ready), other))
    });
    let (end, last) = ends
        .filter(|(end, _)| *end > snapshot.now)
        .max_by_key(|(end, _)| *end)?;
    let why = format!(
        "it waits until {end:.0}, when {} has been up for its minReadySeconds of {}",
        last.validator.id,
        last.guest.set.min_ready.as_secs()
    );
    Some(Wait::Until(end, why.into()))
}

/// A new pod mounts the list anew, and gets it in `KNOWN_PEERS`. That is tried once for the same members (rule R2).
fn undelivered(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
    guest: &Guest,
) -> Option<Need> {
    let standing = guest
        .standing_of(validator.pod.as_ref())
        .filter(|standing| standing.state == State::Undelivered)?;
    let (view, last) = (
        group.views.get(&validator.id)?,
        validator.workload.as_ref()?.last_restart.as_ref(),
    );
    // On SDF's networks its organisation is not known.
    let is_allowed =
        options.restart != RestartMode::Never && guest.ledger == LedgerFate::Kept && validator.network.is_private();
    if !is_allowed || !group.is_published() || last.is_some_and(|last| last.view == *view) {
        return None;
    }
    let (hash, since, span) = (
        link_hash(validator),
        standing.since.max(group.list.version),
        options.propagation + options.live_wait,
    );
    let wait = match is_past(since, span, snapshot.now) {
        true => held_back(snapshot, options, validator, guest, &hash),
        false => Some(Wait::Until(
            later(since, span),
            "first its sidecar has some time to deliver the list".into(),
        )),
    };
    Some(Need {
        cause: Cause::NotLinked,
        hash,
        wait,
    })
}

fn held_back(snapshot: &Snapshot, options: &Options, validator: &Validator, guest: &Guest, hash: &str) -> Option<Wait> {
    let second_pod = || {
        (guest.set.replicas > 1 && !guest.is_one_of_several())
            .then(|| Wait::ForPerson("its StatefulSet has more than one pod".into()))
    };
    let unapproved = || {
        let waits = options.restart == RestartMode::Manual && validator.approved.as_deref() != Some(hash);
        waits.then(|| annotation("it waits for approval", validator, labels::APPROVE_RESTART, hash))
    };
    pause(snapshot, validator)
        .or_else(|| by_hand(validator).filter(|_| !guest.is_protected()))
        .or_else(second_pod)
        .or_else(unapproved)
}
