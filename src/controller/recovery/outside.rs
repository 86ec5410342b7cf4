//! Decides how validators *outside* the operator's view, such as a partner's, affect a start.
//!
//! A written quorum set may name keys of which the group has no trace. Such a key is no evidence of a running network.
//! Suppose that two parties need each other, and both lose their volumes. If each took the other to be voting, they
//! would start from genesis together, although one has a backup. So an unverified volume relies on outside validators
//! only in these cases:
//!
//! - A validator of the group has closed ledgers since the pod began to wait (see [`super::voters`]).
//! - The volume is intact, and behind no archive ([`remembers_all_ledgers`]).
//! - A *trusted* archive, one that the spec names only for reading, gains a checkpoint. Only the pod can read those
//!   archives, so its permit tells it what to wait for ([`await_checkpoint`]).
//! - Nothing shows that the network has ever closed a ledger ([`role_at_genesis`]).
//! - The user has confirmed a plan.
//!
//! A party that has lost every trace cannot tell that from a first start. It starts from genesis, but closes no ledger
//! without the party that still knows the history.
//!
//! A `Clause` names a safety check. [`Clause::applies`] is false only in the test that proves the check necessary.

use std::collections::BTreeSet;

use super::group::{RecoveryGroup, every_slice_has, is_satisfied, matching_keys};
use super::participant::Participant;
use super::plan::Plan;
use super::start_gate::Clause;
use super::{Recovery, user_managed};
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::model::plan_text::SEVERAL_PARTIES;
use crate::pod_messages::backup::BackupContents;
use crate::pod_messages::start::{Evidence, Role};

/// The maximum number of keys that a message names.
const MAX_NAMED_KEYS: usize = 5;

/// The number of characters to which stellar-core's log shortens a public key.
const SHORT_KEY_LENGTH: usize = 5;

/// The keys of the group's quorum sets that belong to no validator of the group.
#[derive(Clone, Debug, Default)]
pub(super) struct OutsideKeys<'a>(BTreeSet<&'a str>);

impl<'a> OutsideKeys<'a> {
    pub(super) fn new(group: &RecoveryGroup<'a>) -> Self {
        // A generated set never names outside validators, and an unidentified user-managed node could have any key.
        if group.generated_set().is_some() || user_managed::has_unidentified_node(group) {
            return Self::default();
        }

        let known = known_keys(group);
        let remote_sets = group
            .active()
            .filter(|participant| participant.validator.list != *group.list)
            .filter_map(|participant| participant.validator.quorum_set.as_deref());
        let sets = group.quorum_sets().into_iter().chain(remote_sets);
        Self(
            sets.flat_map(|set| matching_keys(set, |key| !known.contains(key)))
                .collect(),
        )
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.0.contains(key)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().copied()
    }

    /// Returns `true` if a quorum set of the group cannot be satisfied without outside validators.
    pub(super) fn are_needed(&self, group: &RecoveryGroup<'_>) -> bool {
        !self.is_empty()
            && group
                .quorum_sets()
                .iter()
                .any(|set| !is_satisfied(set, |key| !self.contains(key)))
    }
}

/// Returns every public key of which the group has a trace: on a node, a volume, a PVC or an orphaned pod.
///
/// The traces keep a deleted validator or a replaced key from being mistaken for an outside validator.
fn known_keys<'a>(group: &RecoveryGroup<'a>) -> BTreeSet<&'a str> {
    let mut known = group.keys_where(|_any_participant| true);
    known.extend(group.user_managed.iter().filter_map(Participant::key));
    let earlier_keys = group.participants.iter().flat_map(Participant::earlier_keys);
    known.extend(earlier_keys.map(String::as_str));

    for volume in group.volumes_with_history().unwrap_or_default() {
        if let Some(record) = &volume.record {
            known.insert(record.public_key.as_str());
        }
    }

    for (namespace, key) in &group.input.snapshot.keys_without_node {
        if *namespace == group.list.namespace {
            known.insert(key.as_str());
        }
    }

    known
}

/// Returns the highest ledger number in the validator's backup, external archives and trusted archives.
fn last_archived_ledger(participant: &Participant<'_>) -> u32 {
    let backup = participant.backup().and_then(BackupContents::ledger);
    let in_backup = backup.map_or(0, |ledger| ledger.number);
    in_backup
        .max(participant.archives().checkpoint)
        .max(participant.trusted_checkpoint())
}

/// Returns `true` if the validator has forgotten no vote, and would vote on no ledger that an archive already has.
///
/// Starting such a validator is as safe as its restart after a power cut, whether or not the others are voting.
pub(super) fn remembers_all_ledgers(participant: &Participant<'_>) -> bool {
    let disagrees_with_backup = matches!(
        participant.backup(),
        Some(BackupContents::Foreign | BackupContents::OutOfReach)
    );
    let is_up_to_date = participant
        .startup_ledger()
        .is_some_and(|ledger| ledger.number >= last_archived_ledger(participant));

    participant.is_intact() && is_up_to_date && !disagrees_with_backup
}

/// Returns the role in which the pod waits for its network's next checkpoint, or `None` if it cannot do that.
pub(super) fn await_checkpoint(participant: &Participant<'_>) -> Option<Role> {
    participant.trusted_archives()?;

    let on_volume = participant.startup_ledger()?.number;
    let known_ledger = on_volume.max(last_archived_ledger(participant));
    Some(Role::Await(Evidence::NewCheckpointAfter(known_ledger)))
}

/// Returns `true` unless a trusted archive shows that the network has closed ledgers.
pub(super) fn allow_genesis(group: &RecoveryGroup<'_>) -> bool {
    let are_empty = group
        .participants
        .iter()
        .all(|participant| participant.trusted_checkpoint() == 0);
    are_empty || !Clause::GenesisOnEmptyTrustedArchives.applies()
}

/// Returns the role in which a validator starts if its network appears to be new.
///
/// Validators that need outside validators can start at once, because a party that knows of a history stays away. Those
/// that are a quorum by themselves have no such protection, and first have to see an empty trusted archive. That is no
/// deadlock: of two parties, at most one is a quorum by itself, and the other serves its archive once it has started.
pub(super) fn role_at_genesis(participant: &Participant<'_>, are_outside_validators_needed: bool) -> Role {
    let has_read_no_archive = participant
        .trusted_archives()
        .is_some_and(|archives| archives.checkpoint.is_none());
    if has_read_no_archive && !are_outside_validators_needed && Clause::GenesisAloneNeedsArchive.applies() {
        return Role::Await(Evidence::NewCheckpointOrNone);
    }

    Role::Start
}

/// Returns `true` if every quorum needs a validator of the group that matches `is_down`, or that no longer exists.
///
/// The whole network is then halted, whatever the outside validators do, provided that their sets are the same.
pub(super) fn is_network_blocked<'a>(
    group: &RecoveryGroup<'a>,
    outside: &OutsideKeys<'_>,
    is_down: impl Fn(&Participant<'a>) -> bool,
) -> bool {
    let mut may_vote = group.keys_where(|participant| participant.is_active() && !is_down(participant));
    may_vote.extend(group.user_managed.iter().filter_map(Participant::key));

    group
        .quorum_sets()
        .iter()
        .all(|set| every_slice_has(set, |key| !outside.contains(key) && !may_vote.contains(key)))
}

/// Returns a status message if `plan` would close ledgers again that a trusted archive has.
///
/// The histories need not differ: the archive may have gone down before the pods with a ledger could read it.
pub(super) fn find_blocker(group: &RecoveryGroup<'_>, plan: &Plan<'_, '_>) -> Option<String> {
    // A lossless plan is proven to keep every closed ledger, so such an archive is not of this network.
    if plan.is_lossless {
        return None;
    }

    let participant = group
        .waiting()
        .find(|participant| participant.trusted_checkpoint() > plan.newest.number)?;
    Some(format!(
        "a trusted archive of {id} goes up to ledger {checkpoint}, but has another history than the volumes, or could \
         not be compared with them. Follow {SEVERAL_PARTIES}, which reads it again. If the problem remains, take \
         snapshots and wipe the volumes to continue from that archive, or remove it from the spec to continue from the \
         volumes",
        id = participant.id(),
        checkpoint = participant.trusted_checkpoint(),
    ))
}

/// Returns the condition of a pod that is waiting for evidence in its trusted archives.
pub(super) fn condition_while_awaiting(participant: &Participant<'_>) -> Option<LedgerCondition> {
    let reason = match participant.awaited_evidence()? {
        Evidence::NewCheckpointAfter(_) => {
            "the validator starts once a trusted archive gains a checkpoint, which shows that the network is running. \
             That takes up to six minutes"
        }
        Evidence::NewCheckpointOrNone => {
            "no trusted archive could be read, so the network may already have a history. The validator starts once \
             such an archive is found empty, or gains a checkpoint"
        }
    };
    let message = format!(
        "{reason}. If the wait lasts, check that the pod can read those archives, and ask the other parties whether \
         the network is halted ({SEVERAL_PARTIES})"
    );
    Some(LedgerCondition::new(LedgerReason::AwaitingNetwork, &message))
}

/// Reports that the group's validators are not voting, although the cause may lie with outside validators.
///
/// No message advises a recovery, because the operator cannot see whether the other parties need one.
pub(super) fn report_missing_quorum(group: &RecoveryGroup<'_>, outside: &OutsideKeys<'_>, recovery: &mut Recovery) {
    // stellar-core hears the network close ledgers, so it is only catching up. `Voting` shows its estimate.
    let is_catching_up = group
        .active()
        .filter_map(Participant::live_report)
        .any(|report| report.network_ledger.is_some());
    if is_catching_up {
        return;
    }

    // Validators that have never voted prove nothing, because the others may not trust them yet.
    let has_stopped_voting = |participant: &Participant<'_>| {
        participant.validator.has_voted_since_joining()
            && participant.startup_ledger().is_none()
            && !participant.may_close_ledgers()
    };
    let (reason, state) = if is_network_blocked(group, outside, has_stopped_voting) {
        (LedgerReason::Halted, "the network is halted")
    } else {
        (LedgerReason::AwaitingNetwork, "the validator hears no quorum")
    };

    let message = format!(
        "{state}: the quorum set needs validators outside this group ({keys}). Check that they run and can be reached; \
         voting then begins by itself. If a party has lost its volumes or is gone for good, see {SEVERAL_PARTIES}",
        keys = name_keys(outside)
    );
    group.set_conditions(recovery, |participant| {
        condition_while_awaiting(participant)
            .unwrap_or_else(|| super::conditions::with_failed_change(group, reason, &message))
    });
}

fn name_keys(outside: &OutsideKeys<'_>) -> String {
    let mut names: Vec<&str> = outside
        .iter()
        .take(MAX_NAMED_KEYS)
        .map(|key| key.get(..SHORT_KEY_LENGTH).unwrap_or(key))
        .collect();
    if outside.iter().count() > MAX_NAMED_KEYS {
        names.push("and others");
    }
    names.join(", ")
}
