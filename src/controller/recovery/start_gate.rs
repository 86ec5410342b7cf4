//! The one way by which a doubted volume starts. Only [`issue_permits`] gives orders.

use super::group::{RecoveryGroup, is_blocked, is_satisfied};
use super::participant::Participant;
use super::plan::Plan;
use super::voters::Voters;
use super::{IssuedPermit, Recovery, archives, split};
use crate::crd::RecoveryRole;
use crate::ledger::Ledger;
use crate::ledger::backup::BackupContents;
use crate::ledger::start::{Role, Source, StartPermit};

/// Why waiting validators might start.
#[derive(Clone, Copy, Debug)]
pub(super) enum StartBasis<'a, 'b> {
    Voters(&'b Voters<'a>),
    /// Nothing says that the network has closed a ledger.
    Genesis,
    Plan(&'b Plan<'a, 'b>),
}

/// Gives an order to each of these validators that may start.
///
/// A volume is doubted if it is empty, restored or resumed, or if a person asked for a comparison. **It starts with its
/// own quorum set only if it can be in no quorum without a validator that votes now**: each slice of its set has one.
/// That holds whoever else runs or can start unaided. Where too few vote for that, it follows one of them, which is then
/// in each of its quorums. So it does where its own set would split the network. Otherwise it waits.
///
/// A validator votes now if it is Ready, and something shows that it does not depend on the waiting ones. They may have
/// forgotten a ledger that they closed without it, and would close that number again with it.
///
/// The exceptions are the genesis of a network that never began, and a plan that provably loses no ledger or that a
/// person confirmed.
pub(super) fn issue_permits<'a>(
    group: &RecoveryGroup<'a>,
    waiting: &[&Participant<'a>],
    grounds: StartBasis<'a, '_>,
    recovery: &mut Recovery,
) {
    let peers = std::cell::LazyCell::new(|| group.starting_peers().filter(|_| !group.has_ready_pod()));
    let mut has_unproven = group
        .participants
        .iter()
        .any(|member| member.is_running() && !member.validator.is_voting());
    let voting = group.voting().filter(|member| member.validator.list == *group.list);
    let reached = voting
        .filter_map(|member| Some(member.live_report()?.ledger.number))
        .min();
    for member in waiting {
        let role = match grounds {
            StartBasis::Voters(_) if !archives::allow_join(group, member) => None,
            StartBasis::Voters(_) if is_of_format_2(member) => Some(Role::Start),
            StartBasis::Voters(voters) => beside_voters(group, member, voters, has_unproven),
            StartBasis::Genesis => Some(Role::Start),
            StartBasis::Plan(plan) if plan.is_lossless || plan.is_confirmed => by_plan(group, member, plan),
            StartBasis::Plan(_) => None,
        };
        let (Some(role), Some(pod), Some((report, _))) = (role, member.pod, member.waiting_report()) else {
            continue;
        };
        has_unproven = true;
        recovery.permits.push(IssuedPermit {
            node: member.validator.id.clone(),
            permit: StartPermit {
                pod: pod.uid.clone(),
                ledger: report.ledger,
                claim: member.volume.map(|volume| volume.uid.clone()),
                role,
                reached,
                request: member.last_request().map(|(digest, _)| digest.to_owned()),
            },
            peers: (*peers).clone(),
        });
    }
}

/// `has_unproven` says whether a validator runs that does not vote.
fn beside_voters<'a>(
    group: &RecoveryGroup<'a>,
    member: &Participant<'a>,
    voters: &Voters<'_>,
    has_unproven: bool,
) -> Option<Role> {
    let is_current = member.pod.is_some_and(|pod| !pod.has_older_quorum_set);
    let set = member.validator.quorum_set.as_deref().filter(|_| is_current)?;
    // Outsiders say nothing, so they neither answer a person's request nor tell a copy from its original.
    if !group.has_ready_pod()
        && (group.is_comparison_requested() || (!is_newcomer(member) && group.is_running_elsewhere()))
    {
        return None;
    }
    // Written sets name a newcomer before it votes. One alone cannot be all that two quorums have in common.
    let completes = is_newcomer(member) && (!has_unproven || !Clause::OneNewcomer.applies());
    let is_spared = is_satisfied(set, |key| {
        voters.is_ready(key) || (completes && member.key() == Some(key))
    });
    let votes = |key: &str| voters.is_proven(key) || (is_spared && voters.is_ready(key));
    let independent = split::independent_quorum(group, member);
    if (is_blocked(set, votes) && independent.is_empty())
        || (voters.has_proven_voter() && !Clause::VoterInEachSlice.applies())
    {
        return Some(Role::Start);
    }
    let named = set.keys();
    let is_source = |key: &str| voters.is_proven(key) && named.contains(&key);
    let mut sources = (independent.into_iter().chain(group.local())).filter(|other| other.followed_key().is_none());
    let source = sources.find(|other| other.key().is_some_and(is_source))?;
    source_of(source, None).map(Role::Follow)
}

fn by_plan(group: &RecoveryGroup<'_>, member: &Participant<'_>, plan: &Plan<'_, '_>) -> Option<Role> {
    if group.has_left_generated_set(member) && member.validator.id != plan.source.validator.id {
        return None;
    }
    match plan.role(member) {
        RecoveryRole::Continue if plan.drops_votes => Some(Role::Resume),
        RecoveryRole::Continue => Some(Role::Start),
        RecoveryRole::Restore => Some(Role::Restore(plan.newest)),
        // A follower fetches from the archive of its source at once.
        RecoveryRole::Follow if plan.source.pod.is_some_and(|pod| pod.ready) => {
            source_of(plan.source, Some(plan.newest.number)).map(Role::Follow)
        }
        RecoveryRole::Follow | RecoveryRole::CatchUp => None,
    }
}

fn source_of(source: &Participant<'_>, ledger: Option<u32>) -> Option<Source> {
    Some(Source {
        node: source.validator.id.clone(),
        key: source.key()?.to_owned(),
        ledger,
        restored: ledger.is_some()
            && source.backup().and_then(BackupContents::ledger).map(|held| held.number) == ledger,
        history: source.validator.workload.as_ref().and_then(|workload| workload.history),
    })
}

/// Whether nothing says that this validator has voted.
fn is_newcomer(member: &Participant<'_>) -> bool {
    member.startup_ledger().is_some_and(Ledger::is_genesis)
        && !member.has_ever_voted()
        && member.stored_live_ledger().is_none()
}

/// Whether its volume is not doubted, and only lacks the marker: a release without markers ran it without a pause.
fn is_of_format_2(member: &Participant<'_>) -> bool {
    let has_ledger = |ledger: Ledger| !ledger.is_genesis();
    let report = member.volume_report();
    report.is_some_and(|report| !report.is_marked && report.ledger.is_some_and(has_ledger))
        && member.has_voted()
        && !member.is_comparison_requested()
        && member.start.is_some_and(|start| !start.is_for_inspection())
}

/// The parts of the rule. A test removes each in turn, and expects the search to find a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub(super) enum Clause {
    /// A voter must be in each slice of the set, and not just somewhere in the group.
    VoterInEachSlice,
    /// A Ready pod counts only with a quorum, or with rising ledgers.
    ReadyIsNoProof,
    /// Only one newcomer at a time counts towards its own quorum.
    OneNewcomer,
    /// A validator of a joined namespace counts only if an own set names it.
    OwnKeysOnly,
    /// A genesis needs a network without any trace of a ledger.
    NeverBegan,
    /// The status keeps such a trace when the volume or the member record is gone.
    TraceLasts,
    /// A plan is lossless only if each quorum has an intact volume.
    IntactInEachQuorum,
    /// That proves nothing for a written set other than the one with which the validator voted.
    UneditedSets,
    /// A plan is lossless only if no lost volume can have held the ledger after the newest.
    NextLedgerKept,
    /// A plan is lossless only if no higher ledger was reported.
    NothingHigherReported,
    /// A request for a comparison outlasts its annotation.
    RequestLasts,
    /// A volume that was stopped when a person asked for a comparison may have been rolled back.
    RequestShowsRollback,
    /// A genesis needs external archives without a checkpoint.
    GenesisOnEmptyArchives,
    /// No plan goes on below a checkpoint of such an archive.
    PlanBeyondArchives,
    /// No validator joins a network that is behind its archive.
    JoinBeyondArchives,
    /// A genesis needs an empty backup.
    GenesisOnEmptyBackup,
    /// A plan goes on from the backup if that is ahead of all volumes.
    PlanFromBackup,
    /// A plan that may lose ledgers waits until the backup was read.
    BackupIsRead,
    /// A restore waits until the backup stands still.
    BackupAtRest,
    /// Horizon and RPC stop before a plan that may lose ledgers.
    ConsumersStop,
    /// One that may hold a lost ledger starts only after a reset.
    ResetBeforeStart,
}

#[cfg(test)]
thread_local! {
    /// The clause that does not apply in this thread.
    pub(super) static REMOVED: std::cell::Cell<Option<Clause>> = const { std::cell::Cell::new(None) };
}

impl Clause {
    #[cfg(test)]
    pub(super) fn applies(self) -> bool {
        REMOVED.get() != Some(self)
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "only tests remove a clause")]
    pub(super) fn applies(self) -> bool {
        true
    }
}
