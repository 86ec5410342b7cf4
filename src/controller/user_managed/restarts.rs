//! The reasons to restart a guest: a person asks, its protected template changed, or its sidecar could not deliver the list.

use std::collections::BTreeMap;

use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Cause, Snapshot, Validator};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::controller::model::user_managed::{Availability, LedgerRetention, UserManagedNode};
use crate::controller::peering::groups::Group;
use crate::controller::rollout::ledgers::{wait_if_ledger_left_behind, wait_if_ledger_lost};
use crate::controller::rollout::user_managed_pods::{UserManagedList, UserManagedPod, UserManagedPods};
use crate::controller::rollout::wait::{
    Need, Wait, link_hash, pending_hash, restartable, wait_for_annotation, wait_if_manual_strategy, wait_if_paused,
};
use crate::labels;
use crate::ledger::identity_report::State;
use crate::peers::NodeId;

/// Adds the needs of the guests of a group: the reasons of a StellarNode do not apply to them.
pub(crate) fn add_template_needs(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    group: &Group<'_>,
    needs: &mut BTreeMap<NodeId, Vec<Need>>,
) {
    for validator in group.validators.iter().chain(&group.other_network) {
        let Some(guest) = roster.user_managed(validator) else {
            continue;
        };
        if guest.restarts_by_pod_deletion() {
            continue;
        }
        let need = requested_restart(snapshot, options, validator, guest)
            .or_else(|| undelivered(snapshot, options, group, validator, guest));
        needs.extend(need.map(|need| (validator.id.clone(), vec![need])));
    }
}

pub(super) fn requested_restart(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    guest: &UserManagedNode,
) -> Option<Need> {
    let is_ours = guest.stateful_set.injected.is_some()
        && guest.stateful_set.claimed_by.is_none()
        && !guest.restarts_by_pod_deletion()
        && validator.is_wanted();
    let hash = pending_hash(
        "restart",
        guest.stateful_set.requested_restart.as_ref().filter(|_| is_ours)?,
    );
    // A validator that does not vote gets its slot whatever the others do.
    let may_vote_unseen = || {
        let pod = validator.pod.as_ref()?;
        (pod.started.is_some() && !pod.ready).then(|| Wait::For("it is not known whether it votes".into()))
    };
    Some(Need {
        cause: Cause::SpecChanged,
        wait: held_back(snapshot, options, validator, guest, &hash)
            .or_else(|| wait_if_ledger_lost(validator, guest))
            .or_else(may_vote_unseen),
        hash,
    })
}

/// The needs of the guests whose pods the operator deletes.
pub(crate) fn pod_replacement_needs(
    snapshot: &Snapshot,
    options: &Options,
    pods: &UserManagedPods<'_>,
) -> impl Iterator<Item = (NodeId, Vec<Need>)> {
    let all = pods
        .lists
        .values()
        .flat_map(|list| list.pods.iter().map(move |pod| (list, pod)));
    all.filter_map(|(list, pod)| Some((pod.validator.id.clone(), vec![new_pod(snapshot, options, list, pod)?])))
}

fn new_pod(
    snapshot: &Snapshot,
    options: &Options,
    list: &UserManagedList<'_>,
    own: &UserManagedPod<'_>,
) -> Option<Need> {
    let UserManagedPod {
        validator,
        node: guest,
        presence,
    } = *own;
    let (_, pod) = restartable(validator).filter(|_| guest.stateful_set.is_admitted)?;
    if !(guest.is_protected() && validator.is_outdated()) && guest.pod_to_replace.as_ref() != Some(&pod.uid) {
        return None;
    }
    let hash = own.pending_hash()?;
    // Its record is what the new pod is compared with.
    let is_unknown =
        presence == Availability::NotPolled || (presence.is_up() && guest.is_protected() && !own.is_recorded());
    let unknown = || is_unknown.then(|| Wait::For("the operator has not heard from its pod yet".into()));
    let lower = || {
        guest.stateful_set.injected.as_ref().filter(|added| added.is_ordered)?;
        let mut lower = list.pods.iter().filter(|other| {
            other.node.stateful_set.uid == guest.stateful_set.uid && other.node.ordinal < guest.ordinal
        });
        let id = &lower.find(|other| other.node.ready_since.is_none())?.validator.id;
        Some(Wait::For(
            format!("with OrderedReady, it would get no new pod until {id} is Ready").into(),
        ))
    };
    Some(Need {
        cause: Cause::SpecChanged,
        wait: held_back(snapshot, options, validator, guest, &hash)
            .or_else(|| wait_if_ledger_lost(validator, guest))
            .or_else(|| wait_if_ledger_left_behind(validator, guest, &hash))
            .or_else(|| below_partition(validator, guest, &hash))
            .or_else(unknown)
            .or_else(lower)
            .or_else(|| min_ready_seconds(snapshot, list, own)),
        hash,
    })
}

/// Admission refuses a new partition, but a stored one still pins its pods.
fn below_partition(validator: &Validator, guest: &UserManagedNode, hash: &str) -> Option<Wait> {
    let is_pinned = u64::from(guest.ordinal) < guest.stateful_set.partition && validator.is_outdated();
    if !is_pinned || validator.approved.as_deref() == Some(hash) {
        return None;
    }
    let why = format!(
        "partition {} of its updateStrategy keeps it at its version. Lower the partition, or approve this pod",
        guest.stateful_set.partition
    );
    Some(wait_for_annotation(&why, validator, labels::APPROVE_RESTART, hash))
}

/// Kubernetes ignores `minReadySeconds` with `OnDelete`. This wait holds no slot, so a long one delays no other list.
fn min_ready_seconds(snapshot: &Snapshot, list: &UserManagedList<'_>, own: &UserManagedPod<'_>) -> Option<Wait> {
    if own.presence == Availability::Down || own.needs_repair() {
        return None;
    }
    let others = list.pods.iter().filter(|other| {
        let is_alike = other.node.stateful_set.uid == own.node.stateful_set.uid
            || other.node.is_expected_to_vote() == own.node.is_expected_to_vote();
        is_alike && other.validator.uid != own.validator.uid && !other.node.stateful_set.min_ready.is_zero()
    });
    let ends = others.filter_map(|other| {
        let since = other
            .presence
            .up_since()
            .filter(|since| is_credible(*since, snapshot.now))?;
        Some((later(since, other.node.stateful_set.min_ready), other))
    });
    let (end, last) = ends
        .filter(|(end, _)| *end > snapshot.now)
        .max_by_key(|(end, _)| *end)?;
    let why = format!(
        "it waits until {end:.0}, when {} has been up for its minReadySeconds of {}",
        last.validator.id,
        last.node.stateful_set.min_ready.as_secs()
    );
    Some(Wait::Until(end, why.into()))
}

/// A new pod mounts the list anew, and gets it in `KNOWN_PEERS`. That is tried once for the same members (rule R2).
fn undelivered(
    snapshot: &Snapshot,
    options: &Options,
    group: &Group<'_>,
    validator: &Validator,
    guest: &UserManagedNode,
) -> Option<Need> {
    let standing = guest
        .recorded_status_for(validator.pod.as_ref())
        .filter(|standing| standing.state == State::Undelivered)?;
    let (view, last) = (
        group.views.get(&validator.id)?,
        validator.workload.as_ref()?.last_restart.as_ref(),
    );
    // On SDF's networks its organisation is not known.
    let is_allowed = options.restart != RestartMode::Never
        && guest.ledger_retention == LedgerRetention::Kept
        && validator.network.is_private();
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

fn held_back(
    snapshot: &Snapshot,
    options: &Options,
    validator: &Validator,
    guest: &UserManagedNode,
    hash: &str,
) -> Option<Wait> {
    let second_pod = || {
        (guest.stateful_set.replicas > 1 && !guest.has_distinct_seeds())
            .then(|| Wait::ForPerson("its StatefulSet has more than one pod".into()))
    };
    let unapproved = || {
        let waits = options.restart == RestartMode::Manual && validator.approved.as_deref() != Some(hash);
        waits.then(|| wait_for_annotation("it waits for approval", validator, labels::APPROVE_RESTART, hash))
    };
    wait_if_paused(snapshot, validator)
        .or_else(|| wait_if_manual_strategy(validator).filter(|_| !guest.is_protected()))
        .or_else(second_pod)
        .or_else(unapproved)
}
