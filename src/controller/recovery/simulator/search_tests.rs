//! Tests: no sequence of disturbances within the bounds breaks rule R13, R14 or R16, and each clause of the gate is needed.

use std::sync::Mutex;

use strum::VariantArray as _;

use super::disturbance::Disturbance::{self, *};
use super::disturbance::Who::{All, AllButLast, First, Half, Last};
use super::oracle::Unseen;
use super::search::{Bounds, search};
use super::world::Sets::{self, Generated, Written};
use super::world::World;
use crate::controller::recovery::start_gate::{Clause, REMOVED};
use crate::util::exhaustive::is_exhaustive;

/// The disturbances that most often matter together.
pub(super) const CORE: &[Disturbance] = &[
    PowerCutInALedger(Last),
    LoseMachines(Last),
    Wipe(Last),
    Wipe(AllButLast),
    Suspend(All),
    Delete(AllButLast),
    Create(All),
    Restore(All),
    RollBackAndRecover(All),
    Decline,
    Grow,
    AddTenant,
    StopOperator,
    BlockReportPort,
];

/// All others. `SwapClaims` is missing because any fork after it is excused.
pub(super) const OTHERS: &[Disturbance] = &[
    LosePods(First),
    LosePods(All),
    LoseMachines(AllButLast),
    LoseReports,
    Wipe(Half),
    Wipe(All),
    Suspend(First),
    Suspend(AllButLast),
    Resume(Last),
    Resume(All),
    Delete(Last),
    Delete(All),
    Create(First),
    Replace(Half),
    NewSeeds(First),
    NewSeeds(All),
    Restart,
    Restore(AllButLast),
    ReplaceClaims(Half),
    ReplaceClaims(All),
    RollBack(All),
    RollBackAndRecover(AllButLast),
    GrowAndEditSets,
    RestoreACopy,
    Recover,
    Interrupt,
    Partition(Last),
    Partition(Half),
    KillOperatorInAPlan,
    SkewClock,
    PauseRestarts,
    LoseSavedMessages,
];

/// What matters to external archives. `Replace(All)` is the loss of a cluster.
const OF_ARCHIVES: &[Disturbance] = &[
    Replace(All),
    Restore(All),
    ReplaceClaims(All),
    Wipe(Last),
    Wipe(All),
    Suspend(Last),
    Suspend(All),
    Resume(All),
    LosePods(All),
    ReuseArchives(Last),
    LoseHeaders,
    StopStore,
    StopOperator,
    Decline,
];
/// What matters to a backup.
const OF_BACKUP: &[Disturbance] = &[
    Replace(All),
    LoseSightOfCluster,
    Restore(All),
    ReplaceClaims(All),
    Wipe(Last),
    Wipe(AllButLast),
    Suspend(All),
    Resume(All),
    LosePods(All),
    StopStore,
    KillOperatorInAPlan,
    Decline,
];
const BACKED_UP: &[Network] = &[BackedUp(4, Generated), BackedUp(1, Written)];
const PUBLISHING: &[Network] = &[Publishing(4, Generated), Publishing(1, Written)];

/// A world with which a search begins.
#[derive(Clone, Copy, Debug)]
pub(super) enum Network {
    /// So many validators that vote.
    Running(usize, Sets),
    /// The same at the moment at which they are applied.
    New(usize, Sets),
    /// One validator, and room for three more.
    Growing(Sets),
    /// Two validators in each of two namespaces.
    Joined,
    /// Three validators, and room for a tenant of a joined namespace.
    WithTenant(Sets),
    /// So many validators, and room for their copies in a second namespace.
    WithCopy(usize, Sets),
    /// Four validators, of which the last so many have an external archive.
    Publishing(usize, Sets),
    /// The same with a backup.
    BackedUp(usize, Sets),
    /// Four validators and an RPC.
    WithRpc(Sets),
}

use Network::{BackedUp, Growing, Joined, New, Publishing, Running, WithCopy, WithRpc, WithTenant};

impl Network {
    pub(super) fn world(self) -> World {
        match self {
            Running(count, sets) => World::applied(count, sets).started(),
            Publishing(count, sets) => World::applied(4, sets).with_archives(count).started(),
            BackedUp(count, sets) => World::applied(4, sets).with_backup(count).started(),
            WithRpc(sets) => World::applied(4, sets).with_rpc().started(),
            New(count, sets) => World::applied(count, sets),
            Growing(sets) => World::applied(1, sets).with_room_for(3).started(),
            Joined => World::applied(4, Written).with_remote_members(2).started(),
            WithTenant(sets) => World::applied(3, sets).with_tenant().started(),
            WithCopy(count, sets) => World::applied(count, sets).with_room_for_a_copy().started(),
        }
    }
}

/// The costly ones first, so that the threads end together.
const NETWORKS: &[Network] = &[
    Running(5, Generated),
    Running(4, Generated),
    Joined,
    Running(5, Written),
    Running(4, Written),
    Running(3, Generated),
    Running(3, Written),
    WithTenant(Written),
    Running(2, Generated),
    Running(2, Written),
    Growing(Generated),
    Growing(Written),
    WithCopy(1, Generated),
    WithCopy(1, Written),
];

/// Where the networks of one validator begin.
const SMALL: usize = 10;

#[derive(Debug)]
struct Job {
    network: Network,
    disturbances: Vec<Disturbance>,
    bounds: Bounds,
}

fn jobs(networks: &[Network], disturbances: &[&[Disturbance]], depth: usize, midway: usize) -> Vec<Job> {
    let job = |network: &Network| Job {
        network: *network,
        disturbances: disturbances.concat(),
        bounds: Bounds { depth, midway },
    };
    networks.iter().map(job).collect()
}

/// Searches on all processors, and prints the bounds and the number of states.
fn assert_no_violation(jobs: impl IntoIterator<Item = Vec<Job>>) {
    let jobs: Vec<Job> = jobs.into_iter().flatten().collect();
    let (queue, outcomes) = (Mutex::new(jobs.iter()), Mutex::new(Vec::new()));
    let work = || {
        for job in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            let outcome = search(job.network.world(), &job.disturbances, job.bounds);
            let (Bounds { depth, midway }, kinds) = (job.bounds, job.disturbances.len());
            let line = format!(
                "{:?}: up to {depth} of {kinds} disturbances, {midway} of them at any step: {} states in {} courses, of \
                 which {} end in a fork that no operator can prevent",
                job.network, outcome.states, outcome.traces, outcome.excused
            );
            println!("{line}");
            let violation = outcome.violation.map(|found| format!("{line}\n{found}"));
            outcomes.lock().unwrap().push((outcome.states, violation));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let (states, violations): (Vec<usize>, Vec<_>) = outcomes.into_inner().unwrap().into_iter().unzip();
    println!("{} states in all", states.iter().sum::<usize>());
    let violations: Vec<String> = violations.into_iter().flatten().collect();
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[test]
fn short_search() {
    if is_exhaustive() {
        assert_no_violation([
            jobs(&[Running(4, Generated), Running(3, Written)], &[CORE], 2, 0),
            jobs(NETWORKS, &[CORE, OTHERS], 1, 0),
            jobs(PUBLISHING, &[OF_ARCHIVES], 2, 0),
            jobs(BACKED_UP, &[OF_BACKUP], 2, 0),
            jobs(&[WithRpc(Generated), WithRpc(Written)], &[CORE, OTHERS], 1, 0),
        ]);
    } else {
        assert_no_violation([
            jobs(&[Running(3, Written)], &[CORE], 2, 0),
            jobs(&[Running(4, Generated)], &[CORE, OTHERS], 1, 0),
            jobs(PUBLISHING, &[OF_ARCHIVES], 1, 0),
            jobs(BACKED_UP, &[OF_BACKUP], 1, 0),
            jobs(&[WithRpc(Generated)], &[CORE], 1, 0),
        ]);
    }
}

#[test]
#[ignore = "it takes minutes: make simulation"]
fn medium_search() {
    let large = [
        Running(5, Generated),
        Running(4, Generated),
        Running(3, Written),
        Joined,
    ];
    assert_no_violation([
        jobs(&[Running(4, Generated), Running(2, Written)], &[CORE, OTHERS], 2, 0),
        jobs(&large, &[CORE], 3, 0),
        jobs(PUBLISHING, &[OF_ARCHIVES], 3, 0),
        jobs(BACKED_UP, &[OF_BACKUP], 3, 0),
        jobs(&[WithRpc(Generated), WithRpc(Written)], &[CORE], 2, 0),
        jobs(&[WithTenant(Written)], &[CORE], 3, 0),
        jobs(&NETWORKS[SMALL..], &[CORE], 3, 0),
        jobs(&NETWORKS[SMALL..], &[CORE, OTHERS], 2, 0),
        jobs(&[Running(3, Generated)], &[CORE], 2, 1),
        jobs(&[New(4, Generated), New(4, Written)], &[CORE, OTHERS], 1, 1),
    ]);
}

#[test]
#[ignore = "it takes many minutes: make search"]
fn long_search() {
    assert_no_violation([
        jobs(NETWORKS, &[CORE, OTHERS], 2, 0),
        jobs(NETWORKS, &[CORE], 3, 0),
        jobs(NETWORKS, &[CORE], 2, 1),
        jobs(BACKED_UP, &[OF_BACKUP], 2, 1),
        jobs(&[WithRpc(Generated)], &[CORE], 2, 1),
    ]);
}

/// A network, and a few disturbances among which the search finds what a clause prevents.
fn ground_for(clause: Clause) -> (Network, &'static [Disturbance]) {
    match clause {
        Clause::VoterInEachSlice => (Growing(Written), &[Grow]),
        Clause::ReadyIsNoProof => (Running(4, Written), &[LoseMachines(Last), Wipe(AllButLast)]),
        Clause::OneNewcomer => (Running(4, Written), &[LoseMachines(Last), Replace(Half)]),
        Clause::TrustedRemotesOnly => (WithTenant(Written), &[AddTenant, Wipe(AllButLast)]),
        Clause::GenesisNeedsNoHistory => (Running(2, Written), &[Wipe(All)]),
        Clause::StatusRemembersVotes => (Running(1, Written), &[BlockReportPort, Wipe(All), Suspend(All)]),
        Clause::IntactInEachQuorum => (Running(3, Generated), &[Restore(All)]),
        Clause::UneditedSets => (Running(2, Written), &[PowerCutInALedger(First), Delete(First)]),
        Clause::NextLedgerKept => (Running(3, Written), &[PowerCutInALedger(Last), Wipe(Last)]),
        Clause::NothingHigherReported => (Running(4, Generated), &[Delete(AllButLast), RollBack(All), Create(All)]),
        Clause::RequestLasts => (
            Running(1, Written),
            &[BlockReportPort, RollBackAndRecover(All), Decline],
        ),
        Clause::GenesisOnEmptyArchives => (Publishing(4, Generated), &[LoseHeaders, Replace(All)]),
        Clause::PlanBeyondArchives => (Publishing(4, Generated), &[LoseHeaders, Restore(All)]),
        Clause::JoinBeyondArchives => (Publishing(1, Written), &[ReuseArchives(Last)]),
        Clause::GenesisOnEmptyBackup => (BackedUp(4, Generated), &[StopStore, Replace(All)]),
        Clause::PlanFromBackup => (BackedUp(4, Generated), &[Replace(All)]),
        Clause::BackupIsRead => (BackedUp(4, Generated), &[StopStore, Restore(All)]),
        Clause::BackupAtRest => (BackedUp(4, Generated), &[LoseSightOfCluster]),
        Clause::ConsumersStop | Clause::ResetBeforeStart => (WithRpc(Generated), &[Restore(All)]),
        Clause::RequestShowsRollback => (Running(1, Written), &[BlockReportPort, RollBackAndRecover(All)]),
    }
}

#[test]
fn the_search_fails_without_any_one_clause_of_the_gate() {
    let finds = |clause: Clause, removed: Option<Clause>| {
        let (network, disturbances) = ground_for(clause);
        let (world, depth) = (network.world(), disturbances.len());
        REMOVED.set(removed);
        let outcome = search(world, disturbances, Bounds { depth, midway: 0 });
        REMOVED.set(None);
        outcome.violation
    };
    let mut faults = Vec::new();
    for &clause in Clause::VARIANTS {
        faults.extend(finds(clause, None).map(|violation| format!("with {clause:?}:\n{violation}")));
        match finds(clause, Some(clause)) {
            Some(violation) => println!("without {clause:?}:\n{violation}"),
            None => faults.push(format!("nothing fails without {clause:?}")),
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_manual_names_the_restores_that_the_oracle_excuses() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/snapshots.md")).unwrap();
    let (_, section) = page.split_once("## Restores that the operator cannot see").unwrap();
    let names: Vec<String> = section
        .lines()
        .take_while(|line| !line.starts_with("## "))
        .filter_map(|line| line.strip_prefix("**")?.split_once(".**"))
        .map(|(name, _)| name.to_lowercase())
        .collect();
    let name = |unseen: &Unseen| match unseen {
        Unseen::RolledBack => "rollback in place",
        Unseen::TemplateKept => "same template",
        Unseen::LeftOut => "left-out volumes",
        Unseen::AllGone => "nothing left",
    };
    assert_eq!(names, Unseen::VARIANTS.iter().map(name).collect::<Vec<_>>());
}
