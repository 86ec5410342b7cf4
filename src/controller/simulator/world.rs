//! The state of the simulated cluster, and its clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::ProptestConfig;
use proptest::test_runner::RngSeed;
use serde::{Deserialize, Serialize};

use super::api::Api;
use super::consensus::{Consensus, Keys};
use super::kubelet::{Crash, Process};
use super::kubernetes::Controllers;
use super::operator::Operator;
use super::reconciler::Reconciler;
use super::rules::Tally;
use super::user::{Kind, Quorum, Values};
use crate::controller::model::options::Options;
use crate::controller::samples::at;
use crate::peers::{NodeId, PeerList};

/// Milliseconds since the beginning.
pub(super) type Millis = i64;

pub(super) const PRIVATE: &str = "Ours ; 2026";

pub(super) fn time(millis: Millis) -> Timestamp {
    at(0) + SignedDuration::from_millis(millis)
}

/// Kubernetes stores times in whole seconds.
pub(super) fn whole_second(millis: Millis) -> Timestamp {
    at(millis / 1000)
}

/// So many fixed histories, so that a failure comes from a change of the code. `HISTORIES=N` sets their number, and `SEED=N`
/// draws others.
pub(super) fn histories(count: u32) -> ProptestConfig {
    ProptestConfig {
        cases: std::env::var("HISTORIES").map_or(count, |count| count.parse().unwrap()),
        rng_seed: RngSeed::Fixed(std::env::var("SEED").map_or(2026, |seed| seed.parse().unwrap())),
        max_shrink_iters: 12,
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

/// What a pod template makes of stellar-core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Version {
    Good(u32),
    /// It serves its peers, and never votes.
    Mute,
    Crashing,
    /// The same as `Mute`, and its sidecar does not answer.
    Silent,
    /// Its votes come too late for the others. For a minute it does not notice that.
    Slow,
    /// It hangs soon after `--min-ready`.
    FailsLate,
    OtherKey,
    OtherNetwork,
    Watcher(u8),
}

impl Version {
    pub(super) fn is_good(self) -> bool {
        matches!(self, Self::Good(_))
    }
}

/// What the successive pods of one name share: their machine, their volume, and what the operator did to them.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    /// Whether it never votes, whatever its template is.
    pub(super) broken: bool,
    /// Since when its machine is too slow for its network, as with [`Version::Slow`].
    pub(super) lags_since: Option<Millis>,
    pub(super) crash: Option<Crash>,
    pub(super) unready_until: Millis,
    /// Whether no machine takes its next pod.
    pub(super) no_machine: bool,
    /// Whether a policy refuses every change of its pod template.
    pub(super) refused: bool,
    /// Its peer database: where it last met each of the others.
    pub(super) database: BTreeMap<NodeId, String>,
    pub(super) has_voted: bool,
    /// Whether its Secret has got another seed.
    pub(super) has_new_seed: bool,
    /// When the operator restarted it.
    pub(super) restarts: Vec<Millis>,
}

/// How fast the cluster is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    /// The time between two steps of everything.
    pub(super) step: Millis,
    /// The time from the creation of a pod until it can vote.
    pub(super) boot: Millis,
    /// How long a sidecar still says that its stellar-core votes after the last ledger.
    pub(super) sync_timeout: Millis,
    /// How late kubelets read a ConfigMap.
    pub(super) kubelet_lag: Millis,
    /// How late the StatefulSet controller sees a new spec.
    pub(super) controller_lag: Millis,
}

#[derive(Clone)]
pub(super) struct World {
    pub(super) now: Millis,
    pub(super) timing: Timing,
    pub(super) api: Api,
    /// What people have applied: each is a StellarNode, or a StatefulSet of their own.
    pub(super) releases: Vec<Values>,
    /// By the name of the pod.
    pub(super) processes: BTreeMap<NodeId, Process>,
    pub(super) hosts: BTreeMap<NodeId, Host>,
    /// Each list that was ever written, for kubelets that read late.
    pub(super) lists: Vec<(Millis, NodeId, Arc<PeerList>)>,
    pub(super) paused_namespaces: BTreeSet<String>,
    pub(super) controllers: Controllers,
    pub(super) consensus: Consensus,
    pub(super) operator: Operator,
    pub(super) reconciler: Reconciler,
    pub(super) tally: Tally,
    /// When an object or an answer last changed.
    pub(super) changed: Millis,
}

impl World {
    pub(super) fn empty(options: Options, timing: Timing) -> Self {
        Self {
            now: 0,
            timing,
            api: Api::default(),
            releases: Vec::new(),
            processes: BTreeMap::new(),
            hosts: BTreeMap::new(),
            lists: Vec::new(),
            paused_namespaces: BTreeSet::new(),
            controllers: Controllers::default(),
            consensus: Consensus::default(),
            operator: Operator::new(options),
            reconciler: Reconciler::default(),
            tally: Tally::default(),
            changed: 0,
        }
    }

    /// A network at rest, with short deadlines and long steps. It has the labelled StatefulSets `s0`, `s1`, … with these numbers of
    /// pods, then so many StellarNodes, and validators `outside`. Each trusts two thirds of all, unless `edit` changes that.
    pub(super) fn new(sizes: &[u8], nodes: u8, outside: u8, edit: impl Fn(&mut Values)) -> Self {
        let seconds = Duration::from_secs;
        let options = Options {
            min_ready: seconds(10),
            propagation: seconds(20),
            catch_up: seconds(60),
            rollout_deadline: seconds(100),
            join_wait: seconds(200),
            restart_fuse: seconds(100),
            ..Options::default()
        };
        let timing = Timing {
            step: 5_000,
            boot: 10_000,
            sync_timeout: 0,
            kubelet_lag: 0,
            controller_lag: 0,
        };
        let mut world = Self::empty(options, timing);
        world.consensus.outside = Keys::outside(outside);
        let labelled = sizes.iter().map(|size| (Kind::UserManaged, *size));
        for (kind, replicas) in labelled.chain((0..nodes).map(|_| (Kind::StellarNode, 1))) {
            let values = Values {
                replicas,
                has_distinct_seeds: replicas > 1,
                ..Values::new(kind, world.releases.len())
            };
            world.releases.push(values);
        }
        let all = world
            .releases
            .iter()
            .flat_map(Values::keys)
            .chain(world.consensus.outside.iter())
            .collect();
        world.upgrade_all(|values| {
            values.quorum = Quorum::Written(all, 67);
            edit(values);
        });
        world.settle();
        world.forget_restarts();
        world
    }

    pub(super) fn forget_restarts(&mut self) {
        self.hosts.values_mut().for_each(|place| place.restarts.clear());
        self.tally = Tally::default();
    }

    /// Lets time pass for all but discovery.
    pub(super) fn advance(&mut self, millis: Millis) {
        self.now += millis;
        self.reconcile_changed();
        self.run_controllers();
        self.start_containers();
        self.close_ledgers();
        self.report_pods();
        self.record_returns();
    }

    /// Lets time pass for everything. While nothing changes, the steps get longer.
    pub(super) fn run(&mut self, seconds: i64) {
        let end = self.now + 1000 * seconds;
        self.changed = self.now;
        while self.now < end {
            self.step(end - self.now);
        }
    }

    pub(super) fn step(&mut self, longest: Millis) {
        let step = match self.now - self.changed {
            ..10_000 => self.timing.step,
            10_000..60_000 => 5_000,
            _ => 15_000,
        };
        self.advance(step.min(longest));
        self.cycle_if_due();
    }

    /// Runs until only a person can change anything (rule R2).
    pub(super) fn settle(&mut self) {
        let start = self.now;
        self.changed = start;
        while self.now - self.changed < 60_000 || self.operator.waits_for_time {
            self.step(Millis::MAX);
            assert!(
                self.now - start < 3_600_000,
                "R2: it never comes to rest\n{}",
                self.describe()
            );
        }
    }

    /// Runs until this holds; false if it does not within ten minutes.
    pub(super) fn run_until(&mut self, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + 600_000;
        while !holds(self) && self.now < end {
            self.step(Millis::MAX);
        }
        holds(self)
    }

    /// The name of the first pod of a release.
    pub(super) fn pod(&self, release: usize) -> NodeId {
        self.releases[release].pod(0)
    }

    /// The names of all pods that exist.
    pub(super) fn pods(&self) -> Vec<NodeId> {
        self.processes.keys().cloned().collect()
    }

    pub(super) fn host(&mut self, release: usize) -> &mut Host {
        let pod = self.pod(release);
        self.hosts.entry(pod).or_default()
    }

    pub(super) fn count(&self, version: Version) -> usize {
        self.processes
            .values()
            .filter(|process| process.program.version == version)
            .count()
    }

    /// The pods whose votes count.
    pub(super) fn voting(&self) -> usize {
        self.processes.values().filter(|process| process.votes()).count()
    }

    pub(super) fn restarts(&self) -> usize {
        self.hosts.values().map(|place| place.restarts.len()).sum()
    }

    /// Whether each pod that should run follows the ledger with its newest version, and the operator has nothing left to do.
    pub(super) fn is_done(&self) -> bool {
        let runs = |values: &Values| {
            let is_current = |process: &Process| process.follows && process.program.version == values.version;
            let is_held = self
                .api
                .sets
                .get(&values.id)
                .is_some_and(|set| set["spec"]["updateStrategy"]["type"] == "OnDelete");
            (0..values.replicas).all(|ordinal| self.processes.get(&values.pod(ordinal)).is_some_and(is_current))
                && is_held == (values.kind == Kind::UserManaged && values.joins && values.is_protected)
        };
        self.releases.iter().filter(|values| values.exists).all(runs) && self.operator.is_idle()
    }

    /// The state, for the message of a failed test.
    pub(super) fn describe(&self) -> String {
        let mut lines = vec![format!("at {} ms:", self.now)];
        for (id, process) in &self.processes {
            let Process {
                program,
                created_at: born,
                follows,
                ..
            } = process;
            lines.push(format!(
                "  {id} {:?}, born {born}, follows: {follows}, restarts {:?}",
                program.version, self.hosts[id].restarts
            ));
        }
        lines.extend(
            self.operator
                .notices()
                .iter()
                .map(|said| format!("  {} {}: {}", said.node, said.reason, said.message)),
        );
        lines.extend(
            self.api
                .leases
                .all
                .values()
                .map(|lease| format!("  {}", lease["metadata"]["annotations"])),
        );
        lines.join("\n")
    }
}
