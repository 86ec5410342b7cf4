//! Checks the numbered invariants of `docs/architecture.md` whenever the simulator stops a pod.
//!
//! The checks use the true state of the cluster, not what the operator saw. Some harm is unavoidable, for example when
//! a failure has not become visible yet. Such a stop passes only if one of the documented [`Excuse`]s applies. Any
//! other violation panics with a message that starts with the rule's number.
//!
//! A [`Process`] is the true state of a pod; its `set` is its StatefulSet, and its [`Program`] holds its template's
//! settings. A *release* is a manifest that the user applied.

mod failed_changes;
mod spared;

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use strum::{IntoStaticStr, VariantArray};

use super::api::Object;
use super::consensus::{Key, KeySet};
use super::kubelet::{Process, Program};
use super::kubernetes::replicas;
use super::plan_checks::assert_that_the_others_vote;
use super::user::Values;
use super::world::{Version, World};
use crate::controller::model::snapshot::{Cause, Slot};
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::progress::deadline;
use crate::kubernetes::watched::StatefulSet;
use crate::labels;
use crate::peers::NodeId;

/// An accepted reason for a stop that halts the network or spreads a failed change. `docs/design.md` lists each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr, VariantArray)]
pub(super) enum Excuse {
    #[strum(serialize = "waiting cannot help")]
    WaitingCannotHelp,
    #[strum(serialize = "only peers or the quorum set change")]
    OnlyPeers,
    #[strum(serialize = "a person approved it")]
    Approved,
    #[strum(serialize = "the absence does not show yet")]
    NotShownYet,
    #[strum(serialize = "no sidecar tells what it hears")]
    NoObserver,
    #[strum(serialize = "no leader updates the budget")]
    NoLeader,
    #[strum(serialize = "the version failed after its rollout")]
    AfterRollout,
    #[strum(serialize = "the failure is not on record")]
    NotOnRecord,
}

/// A voter that the operator has updated to a bad version. `failed_changes` checks that the version does not spread.
#[derive(Clone, Debug)]
struct Trial {
    /// The key that the validator voted with before the update.
    key: Key,
    /// The version that the validator ran before the update.
    earlier: Version,
    /// Whether the validator still appeared to be voting when the rollout finished.
    outlived_rollout: bool,
    /// Whether the validator's slot ended under an older operator, which keeps no rollout record.
    is_forgotten: bool,
}

/// The history that the checks need.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// The excuses that have been needed so far.
    pub(super) excused: BTreeSet<Excuse>,
    /// The number of outstanding restart requests, by pod.
    pub(super) requests: BTreeMap<NodeId, usize>,
    /// The voters that the operator has stopped and that are not back yet, each with its old pod.
    pub(super) down: BTreeMap<NodeId, Process>,
    /// The peak number of such voters in one network.
    pub(super) max_down: usize,
    /// The peak number of slots in one Lease.
    pub(super) max_slots: usize,
    /// The [`slot_id`] of every slot that has ever been past its deadline.
    overdue: BTreeSet<(String, Timestamp)>,
    /// The voters that received a bad version, by pod.
    trials: BTreeMap<NodeId, Trial>,
    /// The version that each restarting pod must not receive yet: see `record_held_version`.
    held_versions: BTreeMap<NodeId, Version>,
    /// The StellarNodes and StatefulSets with an unused `restart-anyway` annotation.
    overridden: BTreeSet<NodeId>,
    /// The StatefulSets with the `accept-data-loss` annotation.
    accepts_loss: BTreeSet<NodeId>,
}

/// Identifies a slot across renewals, by its holder's UID and its original start time.
fn slot_id(slot: &Slot) -> (String, Timestamp) {
    (slot.uid.clone(), slot.began())
}

impl Tally {
    /// Records that the user has set an annotation that waives a rule.
    pub(super) fn record_approval(&mut self, release: &NodeId, annotation: &str) {
        match annotation {
            labels::RESTART_ANYWAY => _ = self.overridden.insert(release.clone()),
            labels::ACCEPT_DATA_LOSS => _ = self.accepts_loss.insert(release.clone()),
            // `approve-restart` lets the rollout continue despite the failed updates.
            _ => self.trials.clear(),
        }
    }
}

impl World {
    #[track_caller]
    fn require(&self, condition: bool, violation: &str, pod: &NodeId) {
        assert!(condition, "{violation}: {pod}\n{}", self.describe());
    }

    /// Returns the release that owns `key`, or `None` for a validator outside the cluster.
    ///
    /// Keys are small numbers. Each release owns seven of them, one per pod ordinal, starting at its `seed`. `original`
    /// maps a replacement key back into that range.
    fn find_release(&self, key: Key) -> Option<&Values> {
        self.releases
            .iter()
            .find(|values| (values.seed..values.seed + 7).contains(&KeySet::original(key)))
    }

    /// Returns `true` if the user has suspended, scaled away or deleted the validator with this key.
    fn is_removed(&self, key: Key) -> bool {
        self.find_release(key)
            .is_some_and(|values| !values.exists || KeySet::original(key) >= values.seed + values.replicas)
    }

    /// Marks each trial whose slot has ended as forgotten, when a test simulates the state left by an older operator.
    ///
    /// That operator kept no rollout record, so a slot was its only memory of an update.
    pub(super) fn forget_ended_slots(&mut self) {
        for (pod, trial) in &mut self.tally.trials {
            let has_slot = self
                .operator
                .slots
                .iter()
                .any(|slot| slot.node == *pod || labels::pod_name(&slot.node.name) == pod.name);
            trial.is_forgotten = !has_slot;
        }
    }

    /// Removes the validators that are back from `down`, and marks the trials that look healthy after the rollout.
    pub(super) fn record_returns(&mut self) {
        let mut down = std::mem::take(&mut self.tally.down);
        down.retain(|pod, old| {
            let is_back = self
                .processes
                .get(pod)
                .is_some_and(|new| new.uid != old.uid && new.is_healthy);
            !is_back && !self.is_removed(old.key)
        });
        self.tally.held_versions.retain(|pod, _| down.contains_key(pod));
        self.tally.down = down;

        if self.tally.trials.is_empty() || !self.is_rollout_finished() {
            return;
        }
        for (pod, trial) in &mut self.tally.trials {
            if let Some(new) = self.processes.get(pod)
                && new.program.version != trial.earlier
                && new.reports_in_sync(self.now)
            {
                trial.outlived_rollout = true;
            }
        }
    }

    /// Returns `true` if no restart is pending and every pod runs its desired version.
    fn is_rollout_finished(&self) -> bool {
        let mut plans = self.operator.plan.slots.values();
        if plans.any(|slots| !slots.waiting.is_empty() || !slots.steps.is_empty()) {
            return false;
        }

        self.releases.iter().all(|values| {
            let mut pods = self.processes.values().filter(|pod| pod.set == values.id);
            pods.all(|pod| pod.program.version == values.version)
        })
    }

    /// R3: no Lease has more than `--max-unavailable` active slots.
    pub(super) fn check_slots(&mut self, observed: &Observed) {
        let snapshot = &observed.snapshot;
        let options = &self.operator.options;

        for lease in snapshot.slots.values() {
            // A slot that was once overdue never counts again. Suppose that A's slot passes its deadline, and B then
            // gets a slot. If the user rolls A back or corrects its unreadable StellarNode, A's deadline can move into
            // the future again. Both slots then look active, although the operator did nothing wrong.
            let overdue = lease
                .slots
                .iter()
                .filter(|slot| deadline(slot, snapshot, options) <= snapshot.now);
            self.tally.overdue.extend(overdue.map(slot_id));

            let active = lease
                .slots
                .iter()
                .filter(|slot| !self.tally.overdue.contains(&slot_id(slot)));
            // Deadlines are judged by the operator's clock, so the count is unreliable while that clock is wrong.
            let has_clock_skew = self.operator.skew != 0;
            assert!(
                has_clock_skew || active.count() <= options.max_unavailable as usize,
                "R3: too many slots\n{}",
                self.describe()
            );
            self.tally.max_slots = self.tally.max_slots.max(lease.slots.len());
        }
    }

    /// R3: a reconcile, which holds no slot, never changes the template of a running pod.
    pub(super) fn check_reconcile(&self, id: &NodeId, before: Option<&Object<StatefulSet>>) {
        let Some(after) = self.api.sets.get(id) else { return };
        // `None` means that no pod is running or due to run, so any template may be written.
        let running_template = match before {
            Some(set) if replicas(set) > 0 || self.api.pods.all.values().any(|pod| pod.owner() == Some(set.uid())) => {
                Some(&set["spec"]["template"])
            }
            Some(_) => None,
            None => self.template_of_orphan(id),
        };

        self.require(
            running_template.is_none_or(|template| *template == after["spec"]["template"]),
            "R3: a reconcile replaces a pod",
            id,
        );
    }

    /// Checks and records a restart by the operator. The replacement pod will run `next`.
    ///
    /// Every restart must meet these rules:
    ///
    /// - R17: `next` is not a version that was held back (see `record_held_version`).
    /// - R12: the ledger survives on a PVC, or the user has accepted its loss.
    /// - R2: the restart has a cause.
    /// - R18: no failed change spreads.
    ///
    /// If the pod votes, the other validators must also be able to spare it (R15, R17). The user can waive that rule
    /// for one restart with `restart-anyway`.
    pub(super) fn check_restart(&mut self, pod: &NodeId, slot: &Slot, next: &Program) {
        self.hosts.entry(pod.clone()).or_default().restarts.push(self.now);
        self.check_held_version(pod, slot, next.version);
        let Some(process) = self.processes.get(pod).cloned() else {
            return;
        };

        self.require(
            process.has_pvc || self.tally.accepts_loss.contains(&process.set),
            "R12: a ledger is lost",
            pod,
        );

        self.use_up_restart_request(pod, &process, slot);
        if next.version != process.program.version {
            self.check_failed_changes(pod, &process, next.version);
        }

        // The remaining rules protect votes.
        let is_overridden = self.tally.overridden.remove(&process.set);
        if !process.votes() {
            if slot.cause == Cause::NotLinked {
                self.hosts.entry(pod.clone()).or_default().reconnections += 1;
            }
            return;
        }
        // Some tests replace the quorum sets with a majority of the group. `check_spared` skips those tests, so the
        // voters are counted instead.
        if self.consensus.needs_majority {
            assert_that_the_others_vote(self, slot);
        }

        self.record_stopped_voter(pod, &process);

        if is_overridden {
            self.tally.excused.insert(Excuse::Approved);
            return;
        }
        let unawaited = self.unawaited_by_restart(&process, next, slot.cause);
        let allowed_lag = 0;
        self.check_spared(pod, &process, unawaited, allowed_lag);

        self.record_held_version(pod, &process, next.version);
    }

    /// Returns the keys of the validators that a restart need not wait for. Normally, there are none.
    ///
    /// A restart that keeps the same `Program` can change only the peers or the quorum set. It may be the very restart
    /// that drops an absent validator from the set, so it need not wait for that validator. Only StellarNodes qualify,
    /// because the operator cannot read a user-managed node's next config.
    fn unawaited_by_restart(&self, process: &Process, next: &Program, cause: Cause) -> KeySet {
        if process.is_stellar_node && process.program == *next {
            self.unawaited_keys(process, cause)
        } else {
            KeySet::default()
        }
    }

    /// R2: the operator deletes an up-to-date pod only once for each of the user's restart requests.
    fn use_up_restart_request(&mut self, pod: &NodeId, process: &Process, slot: &Slot) {
        let revision = &self.api.sets.all[&process.set]["status"]["updateRevision"];
        if slot.deletes_pod() && self.api.pods.all[pod].label(labels::REVISION) == revision.as_str() {
            self.require(
                self.tally.requests.get(pod) > Some(&0),
                "R2: a restart has no cause",
                pod,
            );
            *self.tally.requests.get_mut(pod).unwrap() -= 1;
        }
    }

    fn record_stopped_voter(&mut self, pod: &NodeId, process: &Process) {
        self.tally.down.insert(pod.clone(), process.clone());
        let down = self
            .tally
            .down
            .values()
            .filter(|other| other.program.network == process.program.network);
        self.tally.max_down = self.tally.max_down.max(down.count());
    }

    /// Remembers a new version that the operator has rightly *held back* from a restart, for `check_held_version`.
    ///
    /// For example, the quorum set needs three of four validators, and the user has deleted the fourth. Each restart
    /// now halts the network. That is acceptable for reloading peers, but a bad version would make the halt permanent.
    /// The pod therefore restarts with its old version (`next`), although the user has asked for `release.version`.
    fn record_held_version(&mut self, pod: &NodeId, process: &Process, next: Version) {
        let quorum_set = process.quorum_set.as_ref().unwrap();
        let others = quorum_set.keys().without(KeySet::single(process.key));
        let removed: KeySet = others.iter().filter(|key| self.is_removed(*key)).collect();
        let is_needed_because_of_removal =
            quorum_set.is_met_by(others) && !quorum_set.is_met_by(others.without(removed));
        if is_needed_because_of_removal
            && let Some(release) = self.find_release(process.key)
            && release.version != next
        {
            self.tally.held_versions.insert(pod.clone(), release.version);
        }
    }

    /// R17: a version that was held back from a restart stays held back while the pod is down for that restart.
    ///
    /// The pod has no vote to lose at that moment, so an update looks harmless. But the network is halted until the pod
    /// returns, and a bad version would keep the pod from returning.
    fn check_held_version(&self, pod: &NodeId, slot: &Slot, next: Version) {
        // The version is held back until the user sets `restart-anyway`, or brings all removed validators back.
        let is_held_back = self.tally.held_versions.get(pod) == Some(&next)
            && !self.tally.overridden.contains(&slot.node)
            && !self.releases.iter().all(Values::is_active);
        self.require(
            !is_held_back,
            "R17: a held version arrives during a restart for peers",
            pod,
        );
    }

    /// Checks that the other validators can spare an evicted pod.
    ///
    /// Kubernetes decides by the budget, which reflects a change one cycle later. Without a leader, nothing updates the
    /// budget, so an eviction during or just after that time is excused.
    pub(super) fn check_eviction(&mut self, pod: &NodeId) {
        let process = self.processes[pod].clone();
        let was_leaderless_recently = self.now <= self.operator.away_until + 2 * self.timing.step;
        if was_leaderless_recently {
            self.tally.excused.insert(Excuse::NoLeader);
        } else if process.votes() {
            let unawaited = KeySet::default();
            let allowed_lag = self.timing.step;
            self.check_spared(pod, &process, unawaited, allowed_lag);
        }
    }
}
