//! Maintains the [`RolloutRecord`], which is stored in each network's Lease and so outlives the validators in it.
//!
//! The record has three lists:
//!
//! - **Changed validators** have received a new pod template in the current rollout. While the [`outcome`] of any of
//!   them is in doubt, the gate blocks further template changes in the group (rule R18). A voter is added in the same
//!   write that grants its slot. It is removed once it votes and the group has no more pending templates, when the user
//!   approves continuing without it, or when the whole group is deleted.
//! - **Deleted validators** are still named in a quorum set. Without the record, their keys would be mistaken for
//!   validators outside the cluster.
//! - **Held changes** were already pending while their validators voted, and so are no fix for a later outage.
//!
//! The record also keeps the *software hash* of each validator that restarts for a generated quorum set. That hash
//! covers the sidecars' image, any restart request, and the spec apart from its peers and quorum set.
//!
//! A slot is *renewed* if its holder gets several in a row. `slot.since` is then the start of the latest slot, and
//! `slot.began()` the start of the first. The field `slot.began` is set only after a renewal.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use super::gate::{Change, Gate, held_change};
use super::observers::VoteStatus;
use super::progress::is_triggered;
use super::wait::{Need, pending_hash, pending_until};
use crate::controller::model::rollout::{ChangedValidator, DeletedValidator, HeldChange, RolloutRecord};
use crate::controller::model::snapshot::{Cause, ListId, Slot, Validator};
use crate::controller::model::template::spec_hash_part;
use crate::controller::model::user_managed::Protection;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::peers::NodeId;

/// The maximum number of entries per namespace in each list. All tenants of a network share its Lease.
const MAX_ENTRIES: usize = 32;

/// The maximum length of a recorded key or hash. Tenants control these values.
const MAX_VALUE_LENGTH: usize = 64;

/// How long observers may take to notice a stopped validator: the pod's grace period, plus a few slow ledgers.
const MAX_DETECTION_DELAY: Duration = Duration::from_secs(120);

/// The state of a validator after it received a changed template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The validator has been voting for at least `--min-ready`.
    Voting,
    /// The validator is voting, and will reach `--min-ready` at this time.
    ProvenAt(Timestamp),
    NotVoting,
    /// The validator was suspended, scaled to 0 or deleted.
    Stopped,
}

/// Returns the changed validators in all Leases, because user-managed pods can switch Leases during a rollout.
pub(super) fn changed_validators<'a>(gate: &Gate<'a>) -> impl Iterator<Item = Cow<'a, ChangedValidator>> {
    gate.observed
        .rollouts
        .keys()
        .flat_map(|lease| changed_validators_in(gate, lease))
}

/// Returns the changed validators in one Lease, oldest first.
fn changed_validators_in<'a>(gate: &Gate<'a>, lease: &str) -> Vec<Cow<'a, ChangedValidator>> {
    let record = stored_record(gate, lease);
    let mut changed: Vec<Cow<'a, ChangedValidator>> = match record {
        Some(record) => record.changed.iter().map(Cow::Borrowed).collect(),
        None => Vec::new(),
    };

    // Older releases of the operator grant slots without updating the record.
    for slot in stored_slots(gate, lease) {
        let is_recorded = record.is_some_and(|record| record.slots.contains(&slot.began()));
        if !is_recorded && let Some(new) = entry_for_slot(gate, slot) {
            changed.retain(|entry| entry.node != slot.node);
            changed.push(Cow::Owned(new));
        }
    }

    changed
}

fn stored_record<'a>(gate: &Gate<'a>, lease: &str) -> Option<&'a RolloutRecord> {
    gate.observed.rollouts.get(lease)?.as_ref()
}

fn stored_slots<'a>(gate: &Gate<'a>, lease: &str) -> &'a [Slot] {
    match gate.snapshot.slots.get(lease) {
        Some(lease) => &lease.slots,
        None => &[],
    }
}

/// Builds the entry for `slot`, if the slot gives a voter a template that the user has changed.
fn entry_for_slot(gate: &Gate<'_>, slot: &Slot) -> Option<ChangedValidator> {
    let is_watcher = gate
        .user_managed
        .holder(slot)
        .is_some_and(|pod| !pod.node.is_expected_to_vote());
    let holder_was_voting = slot.voting;
    if !holder_was_voting || slot.cause != Cause::SpecChanged || is_watcher {
        return None;
    }

    let holder = gate.holder(slot);
    if holder.is_some_and(|holder| gate.classify_change(holder, slot.cause) == Change::GeneratedQuorumSet) {
        return None;
    }

    Some(ChangedValidator {
        group: slot.group.clone(),
        node: slot.node.clone(),
        uid: holder.map(|holder| holder.uid.clone()),
        since: slot.began(),
        key: bounded(holder.and_then(|holder| expected_key(gate, holder))),
        earlier: bounded(holder.and_then(|holder| running_template(gate, holder))),
        has_left: false,
    })
}

/// Copies a value into the record, unless it is too long.
fn bounded(value: Option<&str>) -> Option<String> {
    value.filter(|value| value.len() <= MAX_VALUE_LENGTH).map(str::to_owned)
}

/// Returns the key that the validator should vote with. A protected pod's new key counts only once it is approved.
fn expected_key<'a>(gate: &Gate<'a>, validator: &'a Validator) -> Option<&'a str> {
    match &gate.details(validator).user_managed {
        Some(node) if node.is_protected() => node.proven_role()?.key.as_deref(),
        _ => validator.public_key.as_deref(),
    }
}

/// Returns the revision or spec hash of the validator's current template, which is used to recognise a revert.
fn running_template<'a>(gate: &Gate<'a>, validator: &'a Validator) -> Option<&'a str> {
    let details = gate.details(validator);
    if details.user_managed.is_some() {
        return validator.pod.as_ref()?.revision.as_deref();
    }

    // Prefer the hash that leaves out the peers and the quorum set. Templates from older releases lack that hash.
    let without_quorum = details
        .pending_update
        .as_ref()
        .and_then(|update| update.from.as_deref());
    without_quorum.or(validator.workload.as_ref()?.spec_hash.as_deref().map(spec_hash_part))
}

/// Returns `true` if `slots` contains the slot in which the validator received its change.
pub(super) fn was_changed_in(changed: &ChangedValidator, slots: &[&Slot]) -> bool {
    slots
        .iter()
        .any(|slot| slot.node == changed.node && slot.began() == changed.since)
}

/// Returns the value of `approve-restart` that lets the group's rollout continue without this validator.
pub(super) fn approval_hash(changed: &ChangedValidator) -> String {
    pending_hash("failed", &format!("{} {}", changed.node, changed.since))
}

/// Determines whether a changed validator has resumed voting.
pub(super) fn outcome(gate: &Gate<'_>, changed: &ChangedValidator) -> Outcome {
    let active: Vec<&Validator> = nodes_of_entry(gate, changed)
        .filter(|validator| validator.is_wanted() && !has_uncheckable_key(gate, changed, validator))
        .collect();
    if active.is_empty() {
        return outcome_from_observers(gate, changed);
    }

    let since = active
        .iter()
        .filter_map(|validator| voting_since(gate, changed, validator))
        .min();
    since.map_or(Outcome::NotVoting, |since| outcome_for_voter(gate, since))
}

/// Determines the outcome when there is no local pod to judge by. The validator's key may be voting somewhere else.
fn outcome_from_observers(gate: &Gate<'_>, changed: &ChangedValidator) -> Outcome {
    let key = changed.key.as_deref();
    if changed.has_left {
        // The validator was voting when the operator stopped managing it, so only a report can show otherwise.
        return match gate.vote_status(&changed.group, key) {
            VoteStatus::Missing => Outcome::NotVoting,
            VoteStatus::ReceivedSince(_) | VoteStatus::Unknown => Outcome::Voting,
        };
    }

    // Otherwise, the observers must confirm its votes.
    match voting_elsewhere_since(gate, &changed.group, key) {
        Some(since) => outcome_for_voter(gate, since),
        None => Outcome::Stopped,
    }
}

fn outcome_for_voter(gate: &Gate<'_>, voting_since: Timestamp) -> Outcome {
    match pending_until(voting_since, gate.options.min_ready, gate.snapshot.now) {
        Some(end) => Outcome::ProvenAt(end),
        None => Outcome::Voting,
    }
}

/// Returns `true` if the user recreated the StatefulSet before the operator had learnt the validator's key.
///
/// Neither the entry nor the new StatefulSet then says which key is right, so the new pod's votes prove nothing.
fn has_uncheckable_key(gate: &Gate<'_>, changed: &ChangedValidator, validator: &Validator) -> bool {
    let node = gate.details(validator).user_managed.as_ref();
    let was_recreated = changed.uid.as_ref().is_some_and(|uid| *uid != validator.uid);
    // A pod that still lacks the sidecar reports no key, and is judged by its readiness alone.
    changed.key.is_none() && was_recreated && node.is_some_and(|node| !node.lacks_sidecar)
}

/// Returns the nodes that the entry now refers to: those with the same name, or with the same key and peer list.
fn nodes_of_entry<'a>(gate: &Gate<'a>, changed: &ChangedValidator) -> impl Iterator<Item = &'a Validator> {
    all_nodes(gate).filter(|node| {
        let has_key = changed.key.is_some() && node.public_key == changed.key && node.list == changed.group;
        has_key || node.id == changed.node
    })
}

/// Returns all validators, followed by the user-managed nodes that are in no peer list.
fn all_nodes<'a>(gate: &Gate<'a>) -> impl Iterator<Item = &'a Validator> + use<'a> {
    let unlisted = gate.observed.roster.unlisted.iter().map(|record| &record.validator);
    gate.snapshot.validators.iter().chain(unlisted).map(|node| &**node)
}

/// Returns when the validator began voting with the expected key, according to both its pod and the observers.
fn voting_since(gate: &Gate<'_>, changed: &ChangedValidator, validator: &Validator) -> Option<Timestamp> {
    let since = match &gate.details(validator).user_managed {
        // There is no key to compare, so it is enough for the user-managed pod to be up.
        Some(node) if changed.key.is_none() || node.lacks_sidecar => {
            node.availability(validator.pod.as_ref()).up_since()?
        }
        // A user-managed pod's new key may be a mistake in its config. A StellarNode's new key is intended, because the
        // spec names the seed.
        Some(_) if validator.public_key != changed.key => return None,
        _ => validator.pod.as_ref()?.voting_since?,
    };

    match gate.vote_status(&changed.group, validator.public_key.as_deref()) {
        VoteStatus::ReceivedSince(received_since) => Some(since.max(received_since)),
        VoteStatus::Unknown => Some(since),
        VoteStatus::Missing => None,
    }
}

/// Returns when a key that has left the peer list began voting somewhere else.
///
/// No local pod can confirm this, so all observers must agree, and must have had time to notice the old pod stopping.
fn voting_elsewhere_since(gate: &Gate<'_>, list: &ListId, key: Option<&str>) -> Option<Timestamp> {
    if !gate.group(list)?.is_published() || gate.unsettled_until(list, MAX_DETECTION_DELAY).is_some() {
        return None;
    }
    gate.enforced_observers(list)?.received_by_all_since(key?)
}

/// Returns the keys of the list's deleted validators: those in the record, and those whose pods are still terminating.
pub(super) fn deleted_keys<'a>(observed: &'a Observed, list: &ListId) -> Vec<&'a str> {
    let recorded = observed
        .rollouts
        .values()
        .flatten()
        .flat_map(|record| &record.deleted)
        .filter(|deleted| deleted.group == *list)
        .map(|deleted| deleted.key.as_str());
    let terminating = observed
        .snapshot
        .keys_without_node
        .iter()
        .filter(|(namespace, _)| *namespace == list.namespace)
        .map(|(_, key)| key.as_str());

    recorded.chain(terminating).collect()
}

/// Builds the record to store in the Lease together with the planned `slots`.
pub(super) fn next(gate: &Gate<'_>, lease: &str, slots: &[Slot], needs: &BTreeMap<NodeId, Vec<Need>>) -> RolloutRecord {
    RolloutRecord {
        changed: next_changed(gate, lease, slots, needs),
        deleted: next_deleted(gate, lease),
        held: next_held(gate, lease),
        slots: slots.iter().map(Slot::began).collect(),
        software: slots
            .iter()
            .filter_map(|slot| Some((slot.uid.clone(), software_before_restart(gate, lease, slot)?)))
            .collect(),
    }
}

/// Builds the record's list of changed validators.
fn next_changed(
    gate: &Gate<'_>,
    lease: &str,
    slots: &[Slot],
    needs: &BTreeMap<NodeId, Vec<Need>>,
) -> Vec<ChangedValidator> {
    let mut changed: Vec<ChangedValidator> = changed_validators_in(gate, lease)
        .into_iter()
        .map(Cow::into_owned)
        .collect();

    for slot in stored_slots(gate, lease) {
        if ended_unused(gate, slot) {
            changed.retain(|entry| !was_changed_in(entry, &[slot]));
        } else if changed.iter().any(|entry| was_changed_in(entry, &[slot])) {
            // The user's approval of a new key or role can end the slot in this cycle. The loop over the planned slots
            // would then miss that key or role.
            update_entry(gate, slot, &mut changed);
        }
    }
    for slot in slots {
        update_entry(gate, slot, &mut changed);
    }

    let slots: Vec<&Slot> = slots.iter().collect();
    for entry in &mut changed {
        let is_restarting = was_changed_in(entry, &slots);
        entry.has_left = !is_restarting && has_left(gate, entry);
    }

    changed.retain(|entry| {
        let is_restarting = was_changed_in(entry, &slots);
        is_restarting || may_be_incomplete(gate, &entry.group) || !is_resolved(gate, entry, needs)
    });
    enforce_entry_limit(gate, &mut changed);
    changed
}

/// Returns the software hash that the holder had before its restart, if the slot is for a generated quorum set.
fn software_before_restart(gate: &Gate<'_>, lease: &str, slot: &Slot) -> Option<String> {
    let holder = gate.holder(slot)?;
    if is_triggered(slot, holder) {
        // The new template is already written, so only the record still has the old hash.
        return stored_record(gate, lease)?.software.get(&slot.uid).cloned();
    }

    if gate.classify_change(holder, slot.cause) != Change::GeneratedQuorumSet {
        return None;
    }
    bounded(gate.details(holder).software_hash.as_deref())
}

/// Returns `true` if the restart in `slot` has changed nothing but the holder's peers or its generated quorum set.
pub(super) fn keeps_software(gate: &Gate<'_>, lease: &str, slot: &Slot, holder: &Validator) -> bool {
    // A renewed slot may have begun with any change, and the operator cannot see the config of a user-managed node.
    let details = gate.details(holder);
    let was_renewed = slot.began.is_some();
    if was_renewed || details.user_managed.is_some() {
        return false;
    }
    if slot.cause != Cause::SpecChanged {
        return true;
    }

    // The template was built anew. After an upgrade of the operator, it has new sidecars even if the spec is the same.
    let before = software_before_restart(gate, lease, slot);
    before.is_some() && before.as_deref() == details.software_hash.as_deref()
}

/// Returns `true` if the validator was voting when the operator stopped managing its restarts.
///
/// That happens when the validator moves elsewhere, or the user ends its protection. The result is stored in the entry,
/// because [`voting_elsewhere_since`] cannot confirm the votes for a while after each change to the peer list.
fn has_left(gate: &Gate<'_>, entry: &ChangedValidator) -> bool {
    let is_still_managed = nodes_of_entry(gate, entry).any(|validator| match gate.user_managed.get(validator) {
        // A user-managed node that the operator restarts by deleting its pod.
        Some(pod) => !matches!(pod.node.stateful_set.protection, Some(Protection::Ending(_))),
        // Any other user-managed node. A node keeps running after its protection has ended, which must not be mistaken
        // for a return to the operator's care.
        None if gate.details(validator).user_managed.is_some() => validator.is_wanted() && !entry.has_left,
        // A StellarNode, which is managed for as long as it should run.
        None => validator.is_wanted(),
    });

    if is_still_managed {
        return false;
    }
    entry.has_left || outcome(gate, entry) == Outcome::Voting
}

/// Returns `true` if the holder gave the slot back without ever having restarted in it.
fn ended_unused(gate: &Gate<'_>, slot: &Slot) -> bool {
    // `given_back` names only the latest slot. The holder of a renewed slot may have restarted in an earlier slot.
    let returned_slot = gate
        .holder(slot)
        .and_then(|holder| holder.workload.as_ref()?.given_back);
    let was_renewed = slot.began.is_some();
    !was_renewed && returned_slot == Some(slot.since)
}

/// Adds, updates or removes the entry for the slot's holder.
fn update_entry(gate: &Gate<'_>, slot: &Slot, changed: &mut Vec<ChangedValidator>) {
    let Some(holder) = gate.holder(slot) else { return };

    let existing = changed.iter().position(|entry| entry.node == slot.node);
    let new_entry = entry_for_slot(gate, slot);

    let Some(index) = existing else {
        // An entry is added only before the restart, while the holder still has the template to revert to.
        if let Some(new) = new_entry
            && !is_triggered(slot, holder)
        {
            changed.push(new);
        }
        return;
    };

    if let Some(new) = new_entry {
        changed[index].since = new.since;
        changed[index].key = new.key;
    } else if slot.deletes_pod() && was_changed_in(&changed[index], &[slot]) {
        // The holder became a watcher during this slot, so it is no longer expected to vote.
        changed.remove(index);
    }
}

/// Returns `true` if the snapshot may lack some validators of `list`, whose entries must then be kept (rule R5).
fn may_be_incomplete(gate: &Gate<'_>, list: &ListId) -> bool {
    gate.observed.unsynced_namespaces.contains(&list.namespace)
        || gate
            .snapshot
            .unreadable
            .iter()
            .any(|node| node.namespace == list.namespace)
}

/// Returns `true` if the entry can be removed: the rollout has finished, the group is gone, or the user has approved.
fn is_resolved(gate: &Gate<'_>, entry: &ChangedValidator, needs: &BTreeMap<NodeId, Vec<Need>>) -> bool {
    let group = gate.group(&entry.group);
    let is_in_group = |list: &ListId| *list == entry.group || group.is_some_and(|group| group.includes(list));
    let members: Vec<&Validator> = all_nodes(gate).filter(|node| is_in_group(&node.list)).collect();

    if outcome(gate, entry) == Outcome::Voting {
        let mut pending = members.iter().filter_map(|member| needs.get(&member.id)).flatten();
        return !pending.any(|need| need.cause == Cause::SpecChanged);
    }
    if members.is_empty() {
        return true;
    }

    // One approval, on any member, covers all of the group's failed validators.
    changed_validators(gate)
        .filter(|other| is_in_group(&other.group))
        .map(|other| approval_hash(&other))
        .any(|hash| members.iter().any(|member| member.approved.as_ref() == Some(&hash)))
}

/// Returns `true` if the validator's pending spec change was already being held back while the validator voted.
pub(super) fn was_held_while_voting(gate: &Gate<'_>, validator: &Validator) -> bool {
    let record = stored_record(gate, validator.network.short_hash());
    let (Some(record), Some(update)) = (record, &gate.details(validator).pending_update) else {
        return false;
    };
    record
        .held
        .iter()
        .any(|held| held.uid == validator.uid && held.hash == update.to)
}

/// Builds the record's list of held changes.
fn next_held(gate: &Gate<'_>, lease: &str) -> Vec<HeldChange> {
    let mut held: Vec<HeldChange> = stored_record(gate, lease)
        .into_iter()
        .flat_map(|record| &record.held)
        .filter(|entry| may_be_incomplete(gate, &entry.group))
        .cloned()
        .collect();

    for group in gate.groups {
        if group.network.short_hash() != lease || may_be_incomplete(gate, &group.id) {
            continue;
        }

        let used_entries = held
            .iter()
            .filter(|entry| entry.group.namespace == group.id.namespace)
            .count();
        let entries = group
            .nodes
            .iter()
            .filter_map(|validator| held_entry(gate, group, validator));
        held.extend(entries.take(MAX_ENTRIES.saturating_sub(used_entries)));
    }

    held
}

fn held_entry(gate: &Gate<'_>, group: &Group<'_>, validator: &Validator) -> Option<HeldChange> {
    let update = gate.observed.roster.get(&validator.id).pending_update.as_ref()?;
    let was_pending_while_voting = validator.is_voting() || was_held_while_voting(gate, validator);
    if !was_pending_while_voting || !held_change::applies(gate, group, validator) {
        return None;
    }

    Some(HeldChange {
        group: group.id.clone(),
        uid: validator.uid.clone(),
        hash: update.to.clone(),
    })
}

/// Builds the record's list of deleted validators.
fn next_deleted(gate: &Gate<'_>, lease: &str) -> Vec<DeletedValidator> {
    // Groups that may be incomplete keep their stored entries. The entries of all other groups are rebuilt.
    let mut deleted: Vec<DeletedValidator> = stored_record(gate, lease)
        .into_iter()
        .flat_map(|record| &record.deleted)
        .filter(|entry| may_be_incomplete(gate, &entry.group))
        .cloned()
        .collect();

    for group in gate.groups {
        if group.network.short_hash() != lease || may_be_incomplete(gate, &group.id) {
            continue;
        }

        let mut keys = deleted_keys(gate.observed, &group.id);
        let being_deleted = group.validators.iter().filter(|validator| validator.deleting);
        keys.extend(being_deleted.filter_map(|validator| validator.public_key.as_deref()));
        keys.sort_unstable();
        keys.dedup();

        let used_entries = deleted
            .iter()
            .filter(|entry| entry.group.namespace == group.id.namespace)
            .count();
        let absent_keys = keys
            .into_iter()
            .filter(|key| is_named_but_absent(gate, group, key))
            .take(MAX_ENTRIES.saturating_sub(used_entries));
        deleted.extend(absent_keys.map(|key| DeletedValidator {
            group: group.id.clone(),
            key: key.to_owned(),
        }));
    }

    deleted
}

/// Returns `true` if a quorum set in the group still names `key`, and no other validator has taken the key over.
fn is_named_but_absent(gate: &Gate<'_>, group: &Group<'_>, key: &str) -> bool {
    let mut remaining = group.validators.iter().filter(|validator| !validator.deleting);
    let is_in_quorum_set = remaining
        .clone()
        .filter_map(|validator| validator.quorum_set.as_ref())
        .any(|set| set.keys().contains(&key));
    let is_reused = remaining.any(|validator| validator.public_key.as_deref() == Some(key));

    is_in_quorum_set && !is_reused && voting_elsewhere_since(gate, &group.id, Some(key)).is_none()
}

/// Trims each namespace to [`MAX_ENTRIES`], removing the oldest entries of voting validators first.
fn enforce_entry_limit(gate: &Gate<'_>, changed: &mut Vec<ChangedValidator>) {
    while let Some(namespace) = namespace_over_limit(changed) {
        let least_important = changed
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.group.namespace == namespace)
            .min_by_key(|(_, entry)| outcome(gate, entry) != Outcome::Voting);
        let Some((index, _)) = least_important else { break };
        changed.remove(index);
    }
}

fn namespace_over_limit(changed: &[ChangedValidator]) -> Option<&str> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in changed {
        *counts.entry(&entry.group.namespace).or_default() += 1;
    }

    let (namespace, _) = counts.into_iter().find(|(_, count)| *count > MAX_ENTRIES)?;
    Some(namespace)
}
