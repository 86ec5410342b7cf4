//! Reads and updates the [`RolloutRecord`] of each Lease. Pure.
//!
//! A voter enters the record in the write that gives it a slot for a changed template. It leaves once it votes and no template
//! of its group waits, when a person approves, or with the last validator of its group.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::gate::{Change, Gate};
use super::observers::VoteStatus;
use super::progress::is_triggered;
use super::wait::{Need, pending_hash};
use crate::controller::model::rollout::{ChangedValidator, DeletedValidator, RolloutRecord};
use crate::controller::model::snapshot::{Cause, ListId, Slot, Validator};
use crate::controller::model::template::spec_hash_part;
use crate::controller::model::times::{is_credible, later};
use crate::controller::model::user_managed::Protection;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::peers::NodeId;

/// The limit on the entries of one kind and namespace, because all tenants of a network share its Lease.
const MAX_ENTRIES: usize = 32;

/// The limit on the length of a key or hash, which a tenant can write.
const MAX_TEXT: usize = 64;

/// The time after which each witness misses a stopped validator: the grace period of its pod, and some slow ledgers.
const SURELY_MISSED: Duration = Duration::from_secs(120);

/// How a validator fares with its changed template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Voting,
    /// It votes, and has done so for `--min-ready` at this time.
    ProvenAt(Timestamp),
    NotVoting,
    /// It is suspended, scaled to 0 or deleted.
    Stopped,
}

/// The changed validators of all Leases: a list of labelled pods can move to another Lease in the middle of a rollout.
pub(super) fn changed_validators<'a>(gate: &Gate<'a>) -> impl Iterator<Item = Cow<'a, ChangedValidator>> {
    gate.observed.rollouts.keys().flat_map(|lease| changed_in(gate, lease))
}

fn changed_in<'a>(gate: &Gate<'a>, lease: &str) -> Vec<Cow<'a, ChangedValidator>> {
    let (mut changed, known): (Vec<Cow<'a, ChangedValidator>>, &[Timestamp]) = match gate.observed.rollouts.get(lease) {
        Some(Some(record)) => (record.changed.iter().map(Cow::Borrowed).collect(), &record.slots),
        Some(None) | None => (Vec::new(), &[]),
    };
    let stored = gate.snapshot.slots.get(lease);
    for slot in stored.into_iter().flat_map(|lease| &lease.slots) {
        let is_of_earlier_release = !known.contains(&slot.began());
        if is_of_earlier_release && let Some(new) = entry(gate, slot) {
            changed.retain(|one| one.node != slot.node);
            changed.push(Cow::Owned(new));
        }
    }
    changed
}

/// The entry for a slot; `None` unless it gives a voter a changed template.
fn entry(gate: &Gate<'_>, slot: &Slot) -> Option<ChangedValidator> {
    let is_watcher = gate
        .user_managed
        .holder(slot)
        .is_some_and(|pod| !pod.node.is_expected_to_vote());
    if !slot.voting || slot.cause != Cause::SpecChanged || is_watcher {
        return None;
    }
    let holder = gate.holder(slot);
    if holder.is_some_and(|holder| gate.classify_change(holder, slot.cause) == Change::GeneratedQuorumSet) {
        return None;
    }
    let bounded = |text: Option<&str>| text.filter(|text| text.len() <= MAX_TEXT).map(str::to_owned);
    Some(ChangedValidator {
        group: slot.group.clone(),
        node: slot.node.clone(),
        uid: holder.map(|holder| holder.uid.clone()),
        since: slot.began(),
        key: bounded(holder.and_then(|holder| owed_key(gate, holder))),
        earlier: bounded(holder.and_then(|holder| running_template(gate, holder))),
        has_left: false,
    })
}

/// The new key of a labelled pod counts only once a person has approved it.
fn owed_key<'a>(gate: &Gate<'a>, validator: &'a Validator) -> Option<&'a str> {
    match &gate.details(validator).user_managed {
        Some(guest) if guest.is_protected() => guest.proven_role()?.key.as_deref(),
        _ => validator.public_key.as_deref(),
    }
}

fn running_template<'a>(gate: &Gate<'a>, validator: &'a Validator) -> Option<&'a str> {
    let details = gate.details(validator);
    if details.user_managed.is_some() {
        return validator.pod.as_ref()?.revision.as_deref();
    }
    let without_quorum = details
        .pending_update
        .as_ref()
        .and_then(|update| update.from.as_deref());
    without_quorum.or(validator.workload.as_ref()?.spec_hash.as_deref().map(spec_hash_part))
}

/// Whether the slot that gave it the change goes on. That slot then holds the others.
pub(super) fn is_in_slot(changed: &ChangedValidator, slots: &[&Slot]) -> bool {
    slots
        .iter()
        .any(|slot| slot.node == changed.node && slot.began() == changed.since)
}

/// The value of `approve-restart` that lets its group go on without it.
pub(super) fn approval_hash(changed: &ChangedValidator) -> String {
    pending_hash("failed", &format!("{} {}", changed.node, changed.since))
}

pub(super) fn outcome(gate: &Gate<'_>, changed: &ChangedValidator) -> Outcome {
    let wanted: Vec<&Validator> = successors(gate, changed)
        .filter(|one| one.is_wanted() && !has_unchecked_key(gate, changed, one))
        .collect();
    if wanted.is_empty() && changed.has_left {
        return match gate.vote_status(&changed.group, changed.key.as_deref()) {
            VoteStatus::Missing => Outcome::NotVoting,
            VoteStatus::ReceivedSince(_) | VoteStatus::Unknown => Outcome::Voting,
        };
    }
    let since = if wanted.is_empty() {
        let Some(since) = heard_elsewhere(gate, &changed.group, changed.key.as_deref()) else {
            return Outcome::Stopped;
        };
        since
    } else {
        let Some(since) = wanted.iter().filter_map(|one| votes_since(gate, changed, one)).min() else {
            return Outcome::NotVoting;
        };
        since
    };
    let (now, end) = (gate.snapshot.now, later(since, gate.options.min_ready));
    if end > now && is_credible(since, now) {
        Outcome::ProvenAt(end)
    } else {
        Outcome::Voting
    }
}

/// Whether its StatefulSet was made again before its first key was confirmed. The new one takes any key for the right one.
fn has_unchecked_key(gate: &Gate<'_>, changed: &ChangedValidator, successor: &Validator) -> bool {
    let guest = gate.details(successor).user_managed.as_ref();
    let is_new = changed.uid.as_ref().is_some_and(|uid| *uid != successor.uid);
    changed.key.is_none() && is_new && guest.is_some_and(|guest| !guest.lacks_sidecar)
}

/// The nodes of its namespace that have its name or its key.
fn successors<'a>(gate: &Gate<'a>, changed: &ChangedValidator) -> impl Iterator<Item = &'a Validator> {
    all_nodes(gate).filter(|one| {
        let has_key = changed.key.is_some() && one.public_key == changed.key && one.list == changed.group;
        has_key || one.id == changed.node
    })
}

fn all_nodes<'a>(gate: &Gate<'a>) -> impl Iterator<Item = &'a Validator> + use<'a> {
    let unlisted = gate.observed.roster.unlisted.iter().map(|record| &record.validator);
    gate.snapshot.validators.iter().chain(unlisted).map(|one| &**one)
}

fn votes_since(gate: &Gate<'_>, changed: &ChangedValidator, validator: &Validator) -> Option<Timestamp> {
    let since = match &gate.details(validator).user_managed {
        Some(guest) if changed.key.is_none() || guest.lacks_sidecar => {
            guest.availability(validator.pod.as_ref()).up_since()?
        }
        // The spec of a StellarNode names its seed, so a new key is wanted. That of a labelled pod may be a slip in its config.
        Some(_) if validator.public_key != changed.key => return None,
        _ => validator.pod.as_ref()?.voting_since?,
    };
    match gate.vote_status(&changed.group, validator.public_key.as_deref()) {
        VoteStatus::ReceivedSince(heard) => Some(since.max(heard)),
        VoteStatus::Unknown => Some(since),
        VoteStatus::Missing => None,
    }
}

/// Since when a key that no pod of the list has any more votes somewhere else. No pod confirms that, so all witnesses must.
fn heard_elsewhere(gate: &Gate<'_>, list: &ListId, key: Option<&str>) -> Option<Timestamp> {
    if !gate.group(list)?.is_published() || gate.unsettled_until(list, SURELY_MISSED).is_some() {
        return None;
    }
    gate.enforced_observers(list)?.received_by_all_since(key?)
}

/// The keys of this list's deleted validators: those on record, and those whose pods are ending.
pub(super) fn deleted_keys<'a>(observed: &'a Observed, list: &ListId) -> Vec<&'a str> {
    let recorded = observed.rollouts.values().flatten().flat_map(|record| &record.deleted);
    let recorded = recorded
        .filter(|deleted| deleted.group == *list)
        .map(|deleted| deleted.key.as_str());
    let ending = observed
        .snapshot
        .keys_without_node
        .iter()
        .filter(|(namespace, _)| *namespace == list.namespace);
    recorded.chain(ending.map(|(_, key)| key.as_str())).collect()
}

/// The record to store with these slots.
pub(super) fn next(gate: &Gate<'_>, lease: &str, slots: &[Slot], needs: &BTreeMap<NodeId, Vec<Need>>) -> RolloutRecord {
    let mut changed: Vec<ChangedValidator> = changed_in(gate, lease).into_iter().map(Cow::into_owned).collect();
    let stored = gate
        .snapshot
        .slots
        .get(lease)
        .into_iter()
        .flat_map(|lease| &lease.slots);
    for slot in stored {
        if ended_unused(gate, slot) {
            changed.retain(|one| !is_in_slot(one, &[slot]));
        } else if changed.iter().any(|one| is_in_slot(one, &[slot])) {
            // The approval of a new key or role can end its slot at once.
            note_slot(gate, slot, &mut changed);
        }
    }
    for slot in slots {
        note_slot(gate, slot, &mut changed);
    }
    let slots: Vec<&Slot> = slots.iter().collect();
    for one in &mut changed {
        one.has_left = !is_in_slot(one, &slots) && has_left(gate, one);
    }
    changed.retain(|one| is_in_slot(one, &slots) || is_unknown(gate, &one.group) || !is_over(gate, one, needs));
    // The oldest of those that vote go first.
    while let Some(full) = over_limit(changed.iter().map(|one| &one.group)) {
        let own = changed
            .iter()
            .enumerate()
            .filter(|(_, one)| one.group.namespace == full);
        let Some((place, _)) = own.min_by_key(|(_, one)| outcome(gate, one) != Outcome::Voting) else {
            break;
        };
        changed.remove(place);
    }
    RolloutRecord {
        changed,
        deleted: next_deleted(gate, lease),
        slots: slots.iter().map(|slot| slot.began()).collect(),
    }
}

/// Once its key votes out of sight, that is remembered: each later restart changes the list, and would raise the doubt again.
fn has_left(gate: &Gate<'_>, entry: &ChangedValidator) -> bool {
    let stays = |one: &Validator| match gate.user_managed.get(one) {
        Some(pod) => !matches!(pod.node.stateful_set.protection, Some(Protection::Ending(_))),
        None if gate.details(one).user_managed.is_some() => one.is_wanted() && !entry.has_left,
        None => one.is_wanted(),
    };
    !successors(gate, entry).any(stays) && (entry.has_left || outcome(gate, entry) == Outcome::Voting)
}

fn ended_unused(gate: &Gate<'_>, slot: &Slot) -> bool {
    let given_back = gate
        .holder(slot)
        .and_then(|holder| holder.workload.as_ref()?.given_back);
    slot.began.is_none() && given_back == Some(slot.since)
}

fn note_slot(gate: &Gate<'_>, slot: &Slot, changed: &mut Vec<ChangedValidator>) {
    let Some(holder) = gate.holder(slot) else { return };
    let known = changed.iter().position(|one| one.node == slot.node);
    match (known, entry(gate, slot)) {
        (None, Some(new)) if !is_triggered(slot, holder) => changed.push(new),
        (Some(place), Some(new)) => (changed[place].since, changed[place].key) = (new.since, new.key),
        // It has become a watcher in this slot, and owes no vote any more.
        (Some(place), None) if slot.deletes_pod() && is_in_slot(&changed[place], &[slot]) => _ = changed.remove(place),
        _ => {}
    }
}

/// Whether the validators of a list may be missing from the snapshot (rule R5).
fn is_unknown(gate: &Gate<'_>, list: &ListId) -> bool {
    gate.observed.unsynced_namespaces.contains(&list.namespace)
        || gate
            .snapshot
            .unreadable
            .iter()
            .any(|node| node.namespace == list.namespace)
}

fn is_over(gate: &Gate<'_>, entry: &ChangedValidator, needs: &BTreeMap<NodeId, Vec<Need>>) -> bool {
    let group = gate.group(&entry.group);
    let is_of_group = |list: &ListId| *list == entry.group || group.is_some_and(|group| group.includes(list));
    let members: Vec<&Validator> = all_nodes(gate).filter(|one| is_of_group(&one.list)).collect();
    if outcome(gate, entry) == Outcome::Voting {
        let awaits_template = |one: &&Validator| {
            let mut needs = needs.get(&one.id).into_iter().flatten();
            needs.any(|need| need.cause == Cause::SpecChanged)
        };
        return !members.iter().any(awaits_template);
    }
    // One approval covers all of the group that do not vote.
    let mut hashes = changed_validators(gate)
        .filter(|other| is_of_group(&other.group))
        .map(|other| approval_hash(&other));
    members.is_empty() || hashes.any(|hash| members.iter().any(|one| one.approved.as_ref() == Some(&hash)))
}

fn next_deleted(gate: &Gate<'_>, lease: &str) -> Vec<DeletedValidator> {
    let stored = gate
        .observed
        .rollouts
        .get(lease)
        .into_iter()
        .flatten()
        .flat_map(|record| &record.deleted);
    let mut deleted: Vec<DeletedValidator> = stored.filter(|one| is_unknown(gate, &one.group)).cloned().collect();
    for group in gate.groups {
        if group.network.short_hash() != lease || is_unknown(gate, &group.id) {
            continue;
        }
        let mut keys = deleted_keys(gate.observed, &group.id);
        keys.extend(
            group
                .validators
                .iter()
                .filter(|one| one.deleting)
                .filter_map(|one| one.public_key.as_deref()),
        );
        keys.sort_unstable();
        keys.dedup();
        let taken = deleted
            .iter()
            .filter(|one| one.group.namespace == group.id.namespace)
            .count();
        let missed = keys
            .into_iter()
            .filter(|key| is_still_missed(gate, group, key))
            .take(MAX_ENTRIES.saturating_sub(taken));
        deleted.extend(missed.map(|key| DeletedValidator {
            group: group.id.clone(),
            key: key.to_owned(),
        }));
    }
    deleted
}

/// Whether a spec of the group names this key in its quorum set, and nobody votes with it.
fn is_still_missed(gate: &Gate<'_>, group: &Group<'_>, key: &str) -> bool {
    let mut staying = group.validators.iter().filter(|one| !one.deleting);
    let is_named = staying
        .clone()
        .any(|one| one.quorum_set.as_ref().is_some_and(|set| set.keys().contains(&key)));
    let has_node = staying.any(|one| one.public_key.as_deref() == Some(key));
    is_named && !has_node && heard_elsewhere(gate, &group.id, Some(key)).is_none()
}

/// A namespace with too many of these entries.
fn over_limit<'l>(lists: impl Iterator<Item = &'l ListId>) -> Option<String> {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    for list in lists {
        *counts.entry(&list.namespace).or_default() += 1;
    }
    counts
        .into_iter()
        .find(|(_, count)| *count > MAX_ENTRIES)
        .map(|(namespace, _)| namespace.clone())
}
