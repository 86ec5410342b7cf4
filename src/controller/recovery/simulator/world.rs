//! The objects of one simulated network, and the passing of time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::backup::Backup;
use super::keys::{Bits, Key, Keys};
use super::leader::ProgressTracker;
use super::oracle::{GENESIS, LedgerId, Oracle, Unseen};
use super::rpc::Rpc;
use super::user::Task;
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::snapshot::{LastRestart, ListId, MemberRecord, SharedList, SlotLease};
use crate::controller::model::starts::StartState;
use crate::controller::model::volumes::LedgerRecord;
use crate::crd::{QuorumStatus, RecoveryStatus};
use crate::ledger::marker::Marker;

/// Seconds of one step, in which a quorum closes one ledger.
pub(super) const TICK: i64 = 5;

/// Seconds without a change after which the world is at rest. No wait of the operator is longer.
const REST: i64 = 1000;

pub(super) const LOCAL_NAMESPACE: &str = "stellar";
pub(super) const REMOTE_NAMESPACE: &str = "other";

/// What a stellar-core has saved of the open ledger.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote {
    pub(super) key: Key,
    /// The set that it had when it first voted on that ledger.
    pub(super) set: Keys,
    /// The ledger that was decided, and that it has not applied.
    pub(super) decided: Option<LedgerId>,
}

/// The content of a volume, and what only the oracle knows of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    /// Its last ledger.
    pub(super) tip: LedgerId,
    pub(super) marker: Option<Marker>,
    pub(super) vote: Option<Vote>,
    /// Whether it has had the newest ledger since it was made or restored.
    pub(super) has_caught_up: bool,
    /// Whether it was rolled back, and has not caught up since.
    pub(super) is_rolled_back: bool,
    /// What the operator cannot know of it, until it has caught up.
    pub(super) unseen: Option<Unseen>,
}

#[derive(Clone, Debug)]
pub(super) struct Pvc {
    pub(super) uid: String,
    pub(super) created: i64,
    pub(super) record: Option<LedgerRecord>,
    pub(super) data: Data,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Template {
    /// `None` for a pod that only reports its key.
    pub(super) set: Option<Keys>,
    pub(super) version: u32,
    pub(super) volume: String,
    pub(super) restarts: usize,
}

/// A stellar-core that was started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Core {
    pub(super) set: Keys,
    pub(super) started: i64,
    /// The number of the ledger with which it started.
    pub(super) first: u32,
    /// When it last got a ledger that had just been closed.
    pub(super) closed: Option<i64>,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: String,
    pub(super) template: Template,
    /// The key that it read, and when.
    pub(super) rendered: Option<(Key, i64)>,
    pub(super) start: StartState,
    pub(super) core: Option<Core>,
    pub(super) voting_since: Option<i64>,
    pub(super) not_voting_since: i64,
    /// Whether its machine is gone. Nothing runs in it, and its status stays as it was.
    pub(super) is_frozen: bool,
    pub(super) tracker: Option<ProgressTracker>,
}

/// A StellarNode with its StatefulSet and pod.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    pub(super) uid: String,
    pub(super) created: i64,
    /// When a person last changed it.
    pub(super) changed: i64,
    pub(super) suspended: bool,
    pub(super) version: u32,
    /// The version with which an init container keeps failing.
    pub(super) bad_version: Option<u32>,
    pub(super) approved: Option<String>,
    pub(super) request: Option<String>,
    pub(super) public_key: Option<Key>,
    pub(super) quorum: Option<QuorumStatus>,
    /// `status.peers.quorumHeld`.
    pub(super) quorum_held: Option<String>,
    pub(super) is_joined: bool,
    pub(super) condition: Option<LedgerCondition>,
    pub(super) recovery: Option<RecoveryStatus>,
    /// The last ledger that the leader has heard of it, and when.
    pub(super) last_polled: Option<(LedgerId, i64)>,
    /// Whether the operator has seen its pod on a volume with a ledger.
    pub(super) has_shown_a_ledger: bool,
    pub(super) template: Option<Template>,
    pub(super) replicas: i32,
    pub(super) member: Option<MemberRecord>,
    pub(super) last_restart: Option<LastRestart>,
    pub(super) given_back: Option<jiff::Timestamp>,
    pub(super) pod: Option<Pod>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Member,
    /// It becomes a member when the network grows.
    Spare,
    /// A validator of a joined namespace that runs its own image, trusts only itself, and has its own history.
    Tenant,
    /// A member's backup, restored into a namespace that is not joined.
    Copy,
}

/// What has the name of one validator.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) kind: Kind,
    pub(super) namespace: &'static str,
    /// The public key of the seed in its Secret.
    pub(super) key: Key,
    /// The quorum set in its manifest; `None` where the operator generates it.
    pub(super) written_set: Option<Keys>,
    pub(super) node: Option<Node>,
    pub(super) pvc: Option<Pvc>,
    pub(super) snapshot: Option<Pvc>,
    /// The newest ledger in its external archive, if it has one. Each ledger is a checkpoint.
    pub(super) archive: Option<LedgerId>,
    pub(super) has_backup: bool,
    /// Whether its stellar-core hears only the slot after a gap, until a pod fetches a checkpoint.
    pub(super) is_lagging: bool,
    /// Whether a partition separates it from those without this mark.
    pub(super) is_cut_off: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sets {
    Generated,
    Written,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Operator {
    #[default]
    Up,
    /// It goes down after the next order or recall that it writes.
    Dying,
    Down,
}

/// What is wrong around the validators.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    pub(super) operator: Operator,
    /// Seconds by which the operator's clock is ahead.
    pub(super) skew: i64,
    /// Whether the operator cannot reach port 11628.
    pub(super) is_port_blocked: bool,
    /// Whether the external archives tell the number of their last ledger, and no hash.
    pub(super) lacks_headers: bool,
    /// Whether the external archives cannot be read.
    pub(super) is_store_down: bool,
    pub(super) is_paused: bool,
    /// Whether the StatefulSet controller sees no new template.
    pub(super) is_controller_late: bool,
    /// Whether the saved messages have gaps, so that a validator catches up only while ledgers close.
    pub(super) has_gaps: bool,
    /// Every n-th write of the operator fails.
    pub(super) fails_every: Option<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) now: i64,
    pub(super) instances: Vec<Instance>,
    pub(super) is_ephemeral: bool,
    pub(super) faults: Faults,
    pub(super) oracle: Oracle,
    pub(super) backup: Backup,
    pub(super) rpc: Option<Rpc>,
    pub(super) lists: BTreeMap<ListId, SharedList>,
    pub(super) lease: Option<SlotLease>,
    pub(super) options: Options,
    /// When the operator wants to decide again.
    pub(super) requeue_at: Option<i64>,
    /// The rest of the procedure that a person has begun.
    pub(super) tasks: VecDeque<Task>,
    /// Whether `stellar-operator recover` runs.
    pub(super) is_recovering: bool,
    pub(super) pods_created: usize,
    serial: usize,
}

impl Instance {
    fn new(kind: Kind, namespace: &'static str, key: usize, written: Option<Keys>) -> Self {
        Self {
            kind,
            namespace,
            key: Key(key),
            written_set: written,
            node: None,
            pvc: None,
            snapshot: None,
            archive: None,
            has_backup: false,
            is_lagging: false,
            is_cut_off: false,
        }
    }

    pub(super) fn pod(&self) -> Option<&Pod> {
        self.node.as_ref()?.pod.as_ref()
    }

    pub(super) fn pod_mut(&mut self) -> Option<&mut Pod> {
        self.node.as_mut()?.pod.as_mut()
    }

    pub(super) fn tip(&self) -> LedgerId {
        self.pvc.as_ref().map_or(GENESIS, |claim| claim.data.tip)
    }

    /// Its StellarNode, if it is a member that is to run.
    pub(super) fn active_node(&self) -> Option<&Node> {
        let node = self.node.as_ref()?;
        (self.kind == Kind::Member && !node.suspended).then_some(node)
    }

    pub(super) fn is_stopped(&self) -> bool {
        let node = self.node.as_ref();
        node.is_none_or(|node| node.replicas == 0 && node.pod.is_none())
    }
}

impl World {
    /// Validators that have just been applied together.
    pub(super) fn applied(count: usize, sets: Sets) -> Self {
        let written = (sets == Sets::Written).then_some(Keys::first(count));
        let place = |key| Instance::new(Kind::Member, LOCAL_NAMESPACE, key, written);
        let tick = Duration::from_secs(TICK.unsigned_abs());
        let mut world = Self {
            now: 0,
            instances: (0..count).map(place).collect(),
            is_ephemeral: false,
            faults: Faults::default(),
            oracle: Oracle::new(),
            backup: Backup::default(),
            rpc: None,
            lists: BTreeMap::new(),
            lease: None,
            options: Options {
                restart: RestartMode::Live,
                min_ready: tick,
                cross_namespace_groups: true,
                ..Options::default()
            },
            requeue_at: None,
            tasks: VecDeque::new(),
            is_recovering: false,
            pods_created: 0,
            serial: 0,
        };
        world.for_each_member(Self::create);
        world
    }

    /// Lets the network vote for a while. Each volume gets a snapshot, and that of the last is one ledger newer.
    pub(super) fn started(mut self) -> Self {
        self.settle();
        assert!(self.all_vote(), "{self:#?}");
        self.for_each_member(Self::take_snapshot);
        self.tick();
        self.take_snapshot(self.members().last().unwrap());
        self.run(3);
        self
    }

    /// Moves the last members into a joined namespace.
    pub(super) fn with_remote_members(mut self, count: usize) -> Self {
        let last = self.instances.iter_mut().rev().take(count);
        last.for_each(|place| place.namespace = REMOTE_NAMESPACE);
        self
    }

    /// Adds places for more validators. Their written sets are those of the grown network.
    pub(super) fn with_room_for(mut self, count: usize) -> Self {
        let (before, after) = (self.instances.len(), self.instances.len() + count);
        let written = self.instances[0].written_set.map(|_| Keys::first(after));
        let spare = |key| Instance::new(Kind::Spare, LOCAL_NAMESPACE, key, written);
        self.instances.extend((before..after).map(spare));
        self
    }

    /// Gives the last members an external archive each.
    pub(super) fn with_archives(mut self, count: usize) -> Self {
        let last = self.instances.iter_mut().rev().take(count);
        last.for_each(|place| place.archive = Some(GENESIS));
        self
    }

    pub(super) fn with_tenant(mut self) -> Self {
        let index = self.instances.len();
        let own = Keys::default().with(Key(index));
        self.instances
            .push(Instance::new(Kind::Tenant, REMOTE_NAMESPACE, index, Some(own)));
        self
    }

    /// Adds a place for the copy of each member.
    pub(super) fn with_room_for_a_copy(mut self) -> Self {
        let copy = |place: &Instance| Instance::new(Kind::Copy, REMOTE_NAMESPACE, place.key.0, place.written_set);
        let copies: Vec<Instance> = self.instances.iter().map(copy).collect();
        self.instances.extend(copies);
        self
    }

    pub(super) fn next_serial(&mut self) -> usize {
        self.serial += 1;
        self.serial
    }

    pub(super) fn uid(&mut self, kind: &str) -> String {
        format!("{kind}-{}", self.next_serial())
    }

    pub(super) fn indices(&self, counts: impl Fn(&Instance) -> bool) -> Bits {
        let places = self.instances.iter().enumerate();
        Bits(places.fold(0, |mask, (index, place)| mask | u64::from(counts(place)) << index))
    }

    pub(super) fn members(&self) -> Bits {
        self.indices(|place| place.kind == Kind::Member)
    }

    /// Does the same to each member.
    pub(super) fn for_each_member(&mut self, action: impl Fn(&mut Self, usize)) {
        self.members().for_each(|index| action(self, index));
    }

    pub(super) fn active_nodes(&self) -> impl Iterator<Item = &Node> + Clone {
        self.instances.iter().filter_map(Instance::active_node)
    }

    /// Whether its stellar-core got the ledger of this step.
    pub(super) fn is_closing_ledgers(&self, node: &Node) -> bool {
        let core = node.pod.as_ref().filter(|pod| !pod.is_frozen).and_then(|pod| pod.core);
        core.is_some_and(|core| core.closed == Some(self.now))
    }

    /// Whether some are to run, and all of them close ledgers with their own quorum sets.
    pub(super) fn all_vote(&self) -> bool {
        let has_own_set = |pod: &Pod| pod.core.map(|core| core.set) == pod.template.set;
        let votes = |node: &Node| self.is_closing_ledgers(node) && node.pod.as_ref().is_some_and(has_own_set);
        self.active_nodes().next().is_some() && self.active_nodes().all(votes)
    }

    pub(super) fn tick(&mut self) {
        self.now += TICK;
        for index in 0..self.instances.len() {
            if self.faults.operator != Operator::Down {
                self.reconcile(index);
            }
            self.run_pod(index);
        }
        self.close_ledgers();
        self.run_lost_cluster();
        self.run_rpc();
        self.update_readiness();
        self.poll_pods();
        self.operate();
        self.advance_tasks();
    }

    pub(super) fn run(&mut self, ticks: usize) {
        (0..ticks).for_each(|_| self.tick());
    }

    /// Runs until the world has another fingerprint than this one, and returns that; `None` if it is at rest. Time in
    /// which nothing is due is skipped.
    pub(super) fn run_until_change(&mut self, fingerprint: u64) -> Option<u64> {
        let end = self.now + REST;
        loop {
            self.tick();
            let next = self.fingerprint();
            if next != fingerprint {
                return Some(next);
            }
            let due = self
                .requeue_at
                .into_iter()
                .chain(self.readiness_deadlines())
                .chain(self.stall_deadlines())
                .min();
            self.now = self.now.max(due.filter(|due| *due < end)? - TICK);
        }
    }

    /// Runs until the world is at rest.
    pub(super) fn settle(&mut self) {
        let changes = std::iter::successors(Some(self.fingerprint()), |last| self.run_until_change(*last));
        assert!(changes.take(500).count() < 500, "it never rests: {self:#?}");
    }
}
