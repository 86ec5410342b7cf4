//! Issues start permits, which are the only way for a pod with an unverified volume to start.
//!
//! A volume is unverified if it is empty, restored or resumed, or if the user has requested a comparison. Validators
//! with such volumes may have forgotten a ledger, and would fork the network if they formed a quorum among themselves.
//!
//! **A validator with an unverified volume starts with its own quorum set only if every slice of that set (every way to
//! satisfy it) contains a validator that is voting now.** Every quorum that the validator joins then includes a
//! validator that knows the latest ledger.
//!
//! For example, the set needs three of A, B, C and D, and D is waiting. If A and B are voting, any three validators
//! include one of them, so D starts. If only A is voting, B, C and D could form a quorum without A, so D starts as a
//! follower that trusts only A. D also follows if its set would split the network. If no validator is voting, D waits.
//!
//! Being Ready is not enough to count as voting, because a pod stays Ready for a while after a halt. Suppose that A is
//! still Ready at ledger 100, while the others closed ledger 101 and then lost their volumes. Joining A would close
//! ledger 101 a second time. [`Voters`] therefore distinguishes validators that are merely Ready from those that are
//! *proven* to be voting now, without the waiting validators.
//!
//! Validators outside the group count as voting only with evidence: see [`outside`].
//!
//! The rule has three exceptions: the first start of a new network, a recovery plan that either loses no ledger or has
//! been confirmed by the user, and a volume that is unverified only because an older release did not mark it.
//!
//! A `Clause` names a safety check. [`Clause::applies`] is true except in the test that proves the check is needed.

mod clause;

use std::cell::LazyCell;

use super::group::{RecoveryGroup, every_slice_has, is_satisfied};
use super::outside::{self, OutsideKeys};
use super::participant::Participant;
use super::plan::Plan;
use super::voters::Voters;
use super::{IssuedPermit, Recovery, archives, backup, split};
use crate::core_config::QuorumSet;
use crate::crd::RecoveryRole;
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;
use crate::pod_messages::start::{Role, Source, StartPermit};
pub(super) use clause::Clause;
#[cfg(test)]
pub(super) use clause::REMOVED;

/// The justification for starting waiting validators.
#[derive(Clone, Copy, Debug)]
pub(super) enum StartBasis<'a, 'b> {
    /// They join validators that are already voting. These voters include the assumed outside validators.
    Voters(&'b Voters<'a>),
    /// They join the same voters, but each pod first waits for evidence that the outside validators are voting.
    NextCheckpoint(&'b Voters<'a>),
    /// The network has never closed a ledger.
    Genesis,
    /// They carry out a recovery plan.
    Plan(&'b Plan<'a, 'b>),
}

/// Issues a permit to each validator in `waiting` that can safely start on the given basis. Returns `true` if any can.
pub(super) fn issue_permits<'a>(
    group: &RecoveryGroup<'a>,
    waiting: &[&Participant<'a>],
    basis: StartBasis<'a, '_>,
    recovery: &mut Recovery,
) -> bool {
    // If the network is down, each permit carries the addresses of the validators that start together.
    let peers = LazyCell::new(|| {
        if group.has_ready_pod() {
            None
        } else {
            group.starting_peers()
        }
    });
    // The permit names the local voters' lowest ledger. A pod that is far behind first catches up from an archive.
    let lowest_voter_ledger = group
        .voting()
        .filter(|participant| participant.validator.list == *group.list)
        .filter_map(|participant| Some(participant.live_report()?.ledger.number))
        .min();
    let mut another_is_joining = group
        .participants
        .iter()
        .any(|participant| participant.is_running() && !participant.validator.is_voting());
    let observed_voters = LazyCell::new(|| Voters::observed(group));
    let are_outside_validators_needed = LazyCell::new(|| OutsideKeys::new(group).are_needed(group));

    let permits_before = recovery.permits.len();
    for participant in waiting {
        let role = match basis {
            // `None` keeps the pod waiting. If the validator's external archive is ahead of the network or has another
            // history, joining could overwrite that archive.
            StartBasis::Voters(_) | StartBasis::NextCheckpoint(_) if !archives::allow_join(group, participant) => None,
            StartBasis::Voters(_) if has_trusted_legacy_volume(participant) => Some(Role::Start),
            // Without evidence, the role must not depend on the outside validators.
            StartBasis::Voters(voters) if needs_evidence(participant, voters) => {
                role_for_join(group, participant, voters, another_is_joining).filter(|role| {
                    role_for_join(group, participant, &observed_voters, another_is_joining).as_ref() == Some(role)
                })
            }
            StartBasis::Voters(voters) => role_for_join(group, participant, voters, another_is_joining),
            StartBasis::NextCheckpoint(voters) => match role_for_join(group, participant, voters, another_is_joining) {
                Some(Role::Start) => outside::await_checkpoint(participant),
                _ => None,
            },
            StartBasis::Genesis => Some(outside::role_at_genesis(participant, *are_outside_validators_needed)),
            StartBasis::Plan(plan) if plan.is_lossless || plan.is_confirmed => role_in_plan(group, participant, plan),
            StartBasis::Plan(_) => None,
        };
        let (Some(role), Some(pod), Some((volume_report, _))) = (role, participant.pod, participant.waiting_report())
        else {
            continue;
        };

        another_is_joining = true;
        recovery.permits.push(IssuedPermit {
            node: participant.id().clone(),
            permit: StartPermit {
                pod: pod.uid.clone(),
                ledger: volume_report.ledger,
                claim: participant.volume.map(|volume| volume.uid.clone()),
                from_trusted_archive: matches!(role, Role::Restore(ledger) if backup::is_only_trusted(participant, ledger)),
                role,
                reached: lowest_voter_ledger,
                request: participant.last_request().map(|request| request.digest.to_owned()),
            },
            peers: (*peers).clone(),
        });
    }

    recovery.permits.len() > permits_before
}

/// Returns `true` if the validator must not rely on the outside validators among `voters` yet.
fn needs_evidence(participant: &Participant<'_>, voters: &Voters<'_>) -> bool {
    voters.lacks_evidence() && !outside::remembers_all_ledgers(participant) && Clause::OutsideNeedsEvidence.applies()
}

/// Returns the role in which the validator may join the voters, or `None` if it has to wait.
///
/// Normally, the validator starts with its own quorum set. If that could fork the network, the validator follows one
/// proven voter instead. If its set names no voter that it could follow, the validator waits.
///
/// `another_is_joining` is whether another validator has started, or has just received a permit, but is not voting.
fn role_for_join<'a>(
    group: &RecoveryGroup<'a>,
    participant: &Participant<'a>,
    voters: &Voters<'_>,
    another_is_joining: bool,
) -> Option<Role> {
    // A pod with an older quorum set has to wait, because the operator knows only the current set.
    let set = participant.pod_quorum_set()?;

    if !group.has_ready_pod() && !may_rely_on_outside_voters(group, participant) {
        return None;
    }

    let has_voter_in_every_slice = every_slice_has_voter(set, participant, voters, another_is_joining);

    // The network could split if some validators form a quorum alone, while this validator's set does not need them.
    let independent_quorum = split::independent_quorum(group, participant);
    let is_safe = has_voter_in_every_slice && independent_quorum.is_empty();
    let is_waived_by_test = voters.has_proven_voter() && !Clause::VoterInEachSlice.applies();
    if is_safe || is_waived_by_test {
        return Some(Role::Start);
    }

    // Prefer a member of the independent quorum, so that both sides close the same ledgers.
    let trusted_keys = set.keys();
    let source = independent_quorum
        .into_iter()
        .chain(group.local())
        .find(|other| can_be_source(other, voters, &trusted_keys))?;
    let halted_at = None;
    follow(source, halted_at)
}

/// Returns `true` if the validator may join outside validators although no pod of its group is Ready.
///
/// It may not if it could be a restored copy whose original still runs in another namespace, or if the user has
/// requested a comparison.
fn may_rely_on_outside_voters(group: &RecoveryGroup<'_>, participant: &Participant<'_>) -> bool {
    let may_be_copy = !is_new_validator(participant) && group.is_running_elsewhere();
    !may_be_copy && !group.is_comparison_requested()
}

/// Returns `true` if a validator whose quorum set names `trusted_keys` may follow `candidate`.
fn can_be_source(candidate: &Participant<'_>, voters: &Voters<'_>, trusted_keys: &[&str]) -> bool {
    !candidate.is_follower()
        && candidate
            .key()
            .is_some_and(|key| voters.is_proven(key) && trusted_keys.contains(&key))
}

/// Returns `true` if every slice of `set`, the waiting validator's quorum set, contains a voter.
///
/// Normally, only proven voters count. A validator that is merely Ready may have missed a ledger that the waiting
/// validators closed and then forgot.
///
/// Ready validators count too if they satisfy `set` by themselves (`ready_pods_satisfy_set`). Quorums overlap, so the
/// quorum that closed the latest ledger then included a validator that is still Ready.
fn every_slice_has_voter(
    set: &QuorumSet,
    participant: &Participant<'_>,
    voters: &Voters<'_>,
    another_is_joining: bool,
) -> bool {
    // A new validator has no votes to forget, so it may count itself towards `ready_pods_satisfy_set`. For example, B
    // could otherwise not rely on a Ready A under a set that needs both. Only one validator at a time may count itself,
    // because two quorums that overlap only in new validators could fork.
    let counts_itself = is_new_validator(participant) && (!another_is_joining || !Clause::OneNewcomer.applies());
    let ready_pods_satisfy_set = is_satisfied(set, |key| {
        voters.is_ready(key) || (counts_itself && participant.key() == Some(key))
    });

    every_slice_has(set, |key| {
        voters.is_proven(key) || (ready_pods_satisfy_set && voters.is_ready(key))
    })
}

/// Returns the role in which `plan` starts the validator, or `None` if it has to wait.
fn role_in_plan(group: &RecoveryGroup<'_>, participant: &Participant<'_>, plan: &Plan<'_, '_>) -> Option<Role> {
    // Validators that were removed from the generated set still have the old set, and could form a second quorum. Only
    // the plan's source may start regardless, because the network resumes from the source's ledger.
    if group.has_left_generated_set(participant) && participant.id() != plan.source.id() {
        return None;
    }

    match plan.role(participant) {
        // `Resume` differs from `Start` in discarding the vote that stellar-core saved for the ledger in progress.
        RecoveryRole::Continue if plan.drops_votes => Some(Role::Resume),
        RecoveryRole::Continue => Some(Role::Start),
        RecoveryRole::Restore => Some(Role::Restore(plan.newest)),
        // A follower downloads from its source's archive as soon as it starts, so the source must be up first.
        RecoveryRole::Follow if plan.source.is_serving() => follow(plan.source, Some(plan.newest.number)),
        // A `CatchUp` validator joins later, once the others are voting.
        RecoveryRole::Follow | RecoveryRole::CatchUp => None,
    }
}

/// Returns the role of a follower of `source`. `halted_at` is the source's last ledger, or `None` if it is voting.
fn follow(source: &Participant<'_>, halted_at: Option<u32>) -> Option<Role> {
    let backup_ledger = source.backup().and_then(BackupContents::ledger);
    Some(Role::Follow(Source {
        node: source.id().clone(),
        key: source.key()?.to_owned(),
        ledger: halted_at,
        // A source that halted exactly where its backup ends may have been restored. Such a source has no saved votes
        // to send, so the follower can reach that ledger only through the source's archive.
        restored: backup_ledger.is_some_and(|ledger| Some(ledger.number) == halted_at),
        history: source.validator.workload.as_ref().and_then(|workload| workload.history),
    }))
}

/// Returns `true` if the validator has an empty volume, and nothing shows that it has ever voted.
fn is_new_validator(participant: &Participant<'_>) -> bool {
    participant.startup_ledger().is_some_and(Ledger::is_genesis)
        && !participant.has_recorded_history()
        && participant.live_ledger_in_status().is_none()
}

/// Returns `true` if the pod waits only because an older release (format 2) wrote no marker file to its volume.
///
/// The marker records an earlier start permit. A pod that waits despite a marker has a real reason, such as a resume.
/// Without a marker, the pod may start without a voter in every slice, if nothing suggests a replaced volume:
///
/// - The volume has a ledger after genesis, so it was not wiped.
/// - The validator has voted since it was last resumed, so it is not returning from a suspension.
/// - The user has requested no comparison, and the operator did not create the pod for an inspection.
fn has_trusted_legacy_volume(participant: &Participant<'_>) -> bool {
    let Some(report) = participant.volume_report() else {
        return false;
    };

    !report.is_marked
        && report.ledger.is_some_and(|ledger| !ledger.is_genesis())
        && participant.validator.has_voted_since_joining()
        && !participant.is_comparison_requested()
        && participant.start.is_some_and(|start| !start.is_for_inspection())
}
