//! The complete state of a simulated private network, and the loop that advances it.
//!
//! A [`World`] has an [`Instance`] for each validator, which holds its StellarNode, pod and volume. [`World::tick`] lets
//! every simulated component act once; the sibling modules implement those components as further methods of `World`.
//! Times are seconds since the start of the simulation.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::backup::Backup;
use super::keys::{Bits, Key, KeySet};
use super::leader::ProgressTracker;
use super::oracle::{GENESIS, LedgerId, Oracle, Unseen};
use super::parties::{CheckpointWait, Party};
use super::rpc::Rpc;
use super::user::Task;
use crate::controller::model::ledger_condition::LedgerCondition;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::model::records::{LastRestart, MemberRecord};
use crate::controller::model::rollout::RolloutRecord;
use crate::controller::model::snapshot::{ListId, SharedList, SlotLease};
use crate::controller::model::starts::StartState;
use crate::controller::model::volumes::LedgerRecord;
use crate::crd::{QuorumStatus, RecoveryStatus};
use crate::pod_messages::marker::Marker;

/// The length of a tick in seconds. A quorum closes one ledger per tick.
pub(super) const TICK: i64 = 5;

/// Seconds without a change after which the world is *at rest*. None of the operator's timeouts is longer.
const REST_TIMEOUT: i64 = 1000;

pub(super) const LOCAL_NAMESPACE: &str = "stellar";
pub(super) const REMOTE_NAMESPACE: &str = "other";

/// The vote that stellar-core has saved for the ledger in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Vote {
    pub(super) key: Key,
    /// The quorum set with which the validator first voted on this ledger.
    pub(super) set: KeySet,
    /// The result, if the ledger was decided but this validator has not applied it.
    pub(super) decided: Option<LedgerId>,
}

/// The contents of a volume, with facts about its past that the operator cannot see.
#[derive(Clone, Debug, Default)]
pub(super) struct Data {
    /// The last ledger on the volume.
    pub(super) tip: LedgerId,
    /// The file that records the volume as verified, so that a pod can start without a permit.
    pub(super) marker: Option<Marker>,
    pub(super) vote: Option<Vote>,
    /// Whether the volume has reached the network's newest ledger since it was created or restored.
    pub(super) has_caught_up: bool,
    /// Whether the volume was rolled back and has not caught up since.
    pub(super) is_rolled_back: bool,
    /// Set after a restore that the operator cannot detect. Until the volume has caught up, a fork is not held against
    /// the operator.
    pub(super) unseen: Option<Unseen>,
}

#[derive(Clone, Debug)]
pub(super) struct Pvc {
    pub(super) uid: String,
    pub(super) created: i64,
    /// The annotation with which the operator records that the validator has voted with this PVC.
    pub(super) record: Option<LedgerRecord>,
    pub(super) data: Data,
}

/// A pod template. Changing any field replaces the pod.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Template {
    /// The quorum set, or `None` for a pod that only reports its key.
    pub(super) set: Option<KeySet>,
    pub(super) version: u32,
    /// The volume name that the pod compares with the marker file on its volume.
    pub(super) volume: String,
    /// Incremented by the operator to restart the pod without any other change.
    pub(super) restarts: usize,
    /// Whether the operator has replaced only the quorum set, so that the template matches no spec.
    pub(super) has_replaced_set: bool,
}

/// A stellar-core process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Core {
    /// The quorum set that the process runs with.
    pub(super) set: KeySet,
    pub(super) started: i64,
    /// The ledger number at which the process started.
    pub(super) first: u32,
    /// When the process last applied a ledger that had just closed.
    pub(super) closed: Option<i64>,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: String,
    pub(super) template: Template,
    /// The key with which the pod rendered its config, and when it did so.
    pub(super) rendered: Option<(Key, i64)>,
    pub(super) start: StartState,
    /// Set while the main container waits for evidence in a trusted archive.
    pub(super) checkpoint_wait: Option<CheckpointWait>,
    pub(super) core: Option<Core>,
    pub(super) voting_since: Option<i64>,
    pub(super) not_voting_since: i64,
    /// Whether the pod's machine is gone, so that nothing runs and its status no longer changes.
    pub(super) is_frozen: bool,
    /// What the leader's polls have shown of this pod's ledger number.
    pub(super) tracker: Option<ProgressTracker>,
}

/// A StellarNode with its StatefulSet and pod.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    pub(super) uid: String,
    pub(super) created: i64,
    /// When the user last edited the StellarNode.
    pub(super) changed: i64,
    pub(super) suspended: bool,
    /// Stands for the rest of the spec. Incrementing it causes a rollout.
    pub(super) version: u32,
    /// The version with which an init container keeps failing.
    pub(super) bad_version: Option<u32>,
    /// The version with which the init containers succeed, and stellar-core keeps crashing.
    pub(super) crashing_version: Option<u32>,
    /// The `stellar.org/approve-restart` annotation.
    pub(super) approved: Option<String>,
    /// The `stellar.org/recover` annotation.
    pub(super) request: Option<String>,

    // The StellarNode's status.
    pub(super) public_key: Option<Key>,
    pub(super) quorum: Option<QuorumStatus>,
    /// Why the generated quorum set cannot be created or changed yet (`status.peers.quorumHeld`).
    pub(super) quorum_held: Option<String>,
    /// Whether the `Joined` condition is true.
    pub(super) is_joined: bool,
    pub(super) condition: Option<LedgerCondition>,
    pub(super) recovery: Option<RecoveryStatus>,

    /// The last ledger that the leader polled from this node, and when.
    pub(super) last_polled: Option<(LedgerId, i64)>,
    /// Whether the operator has seen the node's pod on a volume that is not empty.
    pub(super) has_shown_a_ledger: bool,

    // The StatefulSet and its pod.
    pub(super) template: Option<Template>,
    pub(super) replicas: i32,
    pub(super) member: Option<MemberRecord>,
    pub(super) last_restart: Option<LastRestart>,
    /// The start time of the restart slot that the node last returned unused.
    pub(super) given_back: Option<jiff::Timestamp>,
    pub(super) pod: Option<Pod>,
}

impl Node {
    pub(super) fn is_broken_by(&self, version: u32) -> bool {
        [self.bad_version, self.crashing_version].contains(&Some(version))
    }

    /// Returns `true` if one of the pod's containers is in a crash loop.
    pub(super) fn is_crashing(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| {
            let version = Some(pod.template.version);
            self.bad_version == version || (self.crashing_version == version && pod.start.started.is_some())
        })
    }
}

/// The part that an [`Instance`] plays in the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An ordinary validator of the network.
    Member,
    /// A validator that is created, and becomes a member, when the network grows.
    Spare,
    /// A hostile validator in a joined namespace. It runs its own image, trusts only itself and has its own history.
    Tenant,
    /// A copy of a member, restored from its snapshot into a namespace that is not joined.
    Copy,
}

/// Everything that belongs to one validator name. It persists when the StellarNode or the PVC is deleted.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) kind: Kind,
    pub(super) namespace: &'static str,
    /// The public key of the seed in the validator's Secret.
    pub(super) key: Key,
    /// The quorum set in the manifest, or `None` if the operator generates it.
    pub(super) written_set: Option<KeySet>,
    pub(super) node: Option<Node>,
    pub(super) pvc: Option<Pvc>,
    /// The volume snapshot from which the user can restore the PVC.
    pub(super) snapshot: Option<Pvc>,
    /// The newest ledger in the validator's external archive, if it has one. Every ledger is a checkpoint.
    pub(super) archive: Option<LedgerId>,
    pub(super) has_backup: bool,
    /// The version with which the validator's pod has crashed, until the user reverts it or continues the rollout.
    pub(super) failed_version: Option<u32>,
    /// Whether stellar-core is stuck on an old ledger until a new pod fetches a checkpoint.
    pub(super) is_lagging: bool,
    /// Whether a network partition separates this validator from those without the flag.
    pub(super) is_cut_off: bool,
    /// Whether the operator sees the PVC as being deleted. The search never sets this flag.
    pub(super) is_pvc_terminating: bool,
}

/// The kind of quorum set that the validators have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sets {
    Generated,
    Written,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Operator {
    #[default]
    Up,
    /// The operator goes down after it next issues a start permit or stops a pod for a comparison.
    Dying,
    Down,
}

/// The injected faults that affect the whole network.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    pub(super) operator: Operator,
    /// Seconds by which the operator's clock is ahead.
    pub(super) skew: i64,
    /// Whether the operator cannot reach the sidecars on port 11628.
    pub(super) is_port_blocked: bool,
    /// Whether the external archives reveal only the number of their last ledger, and not its hash.
    pub(super) lacks_headers: bool,
    /// Whether the external archives and the backup cannot be read.
    pub(super) is_store_down: bool,
    /// Whether the user has paused restarts.
    pub(super) is_paused: bool,
    /// Whether the StatefulSet controller sees no new template.
    pub(super) is_controller_late: bool,
    /// Whether the consensus messages that peers have saved are incomplete, so that a validator can catch up only while
    /// the network is closing ledgers.
    pub(super) has_gaps: bool,
    /// If set to `n`, roughly one in `n` of the operator's writes fails.
    pub(super) fails_every: Option<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) now: i64,
    pub(super) instances: Vec<Instance>,
    /// Whether the validators use ephemeral storage instead of PVCs.
    pub(super) is_ephemeral: bool,
    /// Whether the pods are of a release that does not read trusted archives.
    pub(super) has_old_pods: bool,
    pub(super) faults: Faults,
    /// The record of every closed ledger, which detects forks.
    pub(super) oracle: Oracle,
    pub(super) backup: Backup,
    pub(super) rpc: Option<Rpc>,
    pub(super) lists: BTreeMap<ListId, SharedList>,
    /// The Lease of each party's operator, with its restart slots and its rollout record.
    pub(super) leases: BTreeMap<Party, (SlotLease, RolloutRecord)>,
    /// Whether the operator has given a broken version to a second validator (rule R18).
    pub(super) has_spread_change: bool,
    pub(super) options: Options,
    /// When the operator has asked to plan again.
    pub(super) requeue_at: Option<i64>,
    /// The remaining steps of the procedure that the user is following.
    pub(super) tasks: VecDeque<Task>,
    /// Whether `stellar-operator recover` is running.
    pub(super) is_recovering: bool,
    pub(super) pods_created: usize,
    serial: usize,
}

impl Instance {
    fn new(kind: Kind, namespace: &'static str, key: usize, written: Option<KeySet>) -> Self {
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
            failed_version: None,
            is_lagging: false,
            is_cut_off: false,
            is_pvc_terminating: false,
        }
    }

    pub(super) fn pod(&self) -> Option<&Pod> {
        self.node.as_ref()?.pod.as_ref()
    }

    pub(super) fn pod_mut(&mut self) -> Option<&mut Pod> {
        self.node.as_mut()?.pod.as_mut()
    }

    pub(super) fn tip(&self) -> LedgerId {
        self.pvc.as_ref().map_or(GENESIS, |pvc| pvc.data.tip)
    }

    /// Returns the StellarNode if this is a member that should be running.
    pub(super) fn active_node(&self) -> Option<&Node> {
        self.node
            .as_ref()
            .filter(|node| self.kind == Kind::Member && !node.suspended)
    }

    /// Returns `true` if the validator has this broken version, or was suspended or deleted after crashing with it.
    pub(super) fn has_failed_with(&self, version: u32) -> bool {
        let Some(node) = self.active_node() else {
            return self.failed_version == Some(version);
        };

        let has_version = node
            .template
            .as_ref()
            .is_some_and(|template| template.version == version);
        has_version && node.is_broken_by(version)
    }

    pub(super) fn is_stopped(&self) -> bool {
        let node = self.node.as_ref();
        node.is_none_or(|node| node.replicas == 0 && node.pod.is_none())
    }
}

impl World {
    /// Creates a world in which `count` validators have just been applied together.
    pub(super) fn applied(count: usize, sets: Sets) -> Self {
        let written_set = match sets {
            Sets::Written => Some(KeySet::first(count)),
            Sets::Generated => None,
        };
        let tick = Duration::from_secs(TICK.unsigned_abs());

        let mut world = Self {
            now: 0,
            instances: (0..count)
                .map(|key| Instance::new(Kind::Member, LOCAL_NAMESPACE, key, written_set))
                .collect(),
            is_ephemeral: false,
            has_old_pods: false,
            faults: Faults::default(),
            oracle: Oracle::new(),
            backup: Backup::default(),
            rpc: None,
            lists: BTreeMap::new(),
            leases: BTreeMap::new(),
            has_spread_change: false,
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

    /// Runs the network until it votes, and snapshots each volume. The last member's snapshot is one ledger newer.
    pub(super) fn started(mut self) -> Self {
        self.settle();
        assert!(self.all_vote(), "{self:#?}");

        self.for_each_member(Self::take_snapshot);
        self.tick();
        self.take_snapshot(self.members().last().unwrap());
        self.run(3);
        self
    }

    /// Moves the last `count` members into a joined namespace.
    pub(super) fn with_remote_members(mut self, count: usize) -> Self {
        for instance in self.instances.iter_mut().rev().take(count) {
            instance.namespace = REMOTE_NAMESPACE;
        }
        self
    }

    /// Adds `count` spare instances. If quorum sets are written, theirs name all validators of the grown network.
    pub(super) fn with_room_for(mut self, count: usize) -> Self {
        let old_size = self.instances.len();
        let new_size = old_size + count;
        let written_set = self.instances[0].written_set.map(|_| KeySet::first(new_size));

        for key in old_size..new_size {
            self.instances
                .push(Instance::new(Kind::Spare, LOCAL_NAMESPACE, key, written_set));
        }
        self
    }

    /// Gives each of the last `count` members an external archive.
    pub(super) fn with_archives(mut self, count: usize) -> Self {
        for instance in self.instances.iter_mut().rev().take(count) {
            instance.archive = Some(GENESIS);
        }
        self
    }

    pub(super) fn with_tenant(mut self) -> Self {
        let index = self.instances.len();
        let only_itself = KeySet::default().with(Key(index));
        self.instances
            .push(Instance::new(Kind::Tenant, REMOTE_NAMESPACE, index, Some(only_itself)));
        self
    }

    /// Adds an instance for a restored copy of each member.
    pub(super) fn with_room_for_a_copy(mut self) -> Self {
        let copies: Vec<Instance> = self
            .instances
            .iter()
            .map(|original| Instance::new(Kind::Copy, REMOTE_NAMESPACE, original.key.0, original.written_set))
            .collect();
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

    /// Returns the indices of the instances that match `predicate`. The result does not borrow the world.
    pub(super) fn indices(&self, predicate: impl Fn(&Instance) -> bool) -> Bits {
        let mut mask = 0;
        for (index, instance) in self.instances.iter().enumerate() {
            if predicate(instance) {
                mask |= 1 << index;
            }
        }
        Bits(mask)
    }

    pub(super) fn members(&self) -> Bits {
        self.indices(|instance| instance.kind == Kind::Member)
    }

    pub(super) fn for_each_member(&mut self, action: impl Fn(&mut Self, usize)) {
        self.members().for_each(|index| action(self, index));
    }

    pub(super) fn active_nodes(&self) -> impl Iterator<Item = &Node> + Clone {
        self.instances.iter().filter_map(Instance::active_node)
    }

    /// Returns `true` if the node's stellar-core applied a new ledger in this tick.
    pub(super) fn is_closing_ledgers(&self, node: &Node) -> bool {
        let core = node.pod.as_ref().filter(|pod| !pod.is_frozen).and_then(|pod| pod.core);
        core.is_some_and(|core| core.closed == Some(self.now))
    }

    /// Returns `true` if there are active validators, and all of them are closing ledgers with their own quorum sets.
    pub(super) fn all_vote(&self) -> bool {
        self.active_nodes().next().is_some()
            && self.active_nodes().all(|node| {
                let uses_own_set = node
                    .pod
                    .as_ref()
                    .is_some_and(|pod| pod.core.map(|core| core.set) == pod.template.set);
                self.is_closing_ledgers(node) && uses_own_set
            })
    }

    /// Advances time by one tick. Kubernetes acts first, then the network, the operator and the user.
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
        for _ in 0..ticks {
            self.tick();
        }
    }

    /// Runs until the world's state no longer hashes to `fingerprint`, and returns the new hash.
    ///
    /// Returns `None` if the world comes to rest without changing.
    pub(super) fn run_until_change(&mut self, fingerprint: u64) -> Option<u64> {
        let rests_at = self.now + REST_TIMEOUT;
        loop {
            self.tick();
            let next = self.fingerprint();
            if next != fingerprint {
                return Some(next);
            }

            // Nothing changed, so skip ahead to the tick in which the next timer expires.
            let next_timer = self
                .requeue_at
                .into_iter()
                .chain(self.readiness_deadlines())
                .chain(self.stall_deadlines())
                .min()?;
            if next_timer >= rests_at {
                return None;
            }
            self.now = self.now.max(next_timer - TICK);
        }
    }

    /// Runs until the world is at rest.
    pub(super) fn settle(&mut self) {
        let changes = std::iter::successors(Some(self.fingerprint()), |last| self.run_until_change(*last));
        assert!(
            changes.take(500).count() < 500,
            "the world never comes to rest: {self:#?}"
        );
    }
}
