//! The invariants of docs/architecture.md. Each stop is judged by the true state, and not by what the operator saw.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use strum::{IntoStaticStr, VariantArray};

use super::api::Object;
use super::consensus::{Key, Keys, MISSED_AFTER, QuorumModel};
use super::kubelet::{Process, Program};
use super::kubernetes::replicas;
use super::plan_checks::assert_that_the_others_vote;
use super::user::{Kind, Values};
use super::world::{Millis, PRIVATE, Version, World};
use crate::controller::model::options::QuorumGuard;
use crate::controller::model::snapshot::{Cause, Slot};
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::progress::deadline;
use crate::kubernetes::watched::StatefulSet;
use crate::labels;
use crate::peers::NodeId;

/// Why a stop that halts the network, or spreads a failed change, is no fault. docs/design.md has the same words.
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
    NoWitness,
    #[strum(serialize = "no leader updates the budget")]
    NoLeader,
    #[strum(serialize = "the version failed after its rollout")]
    AfterRollout,
    #[strum(serialize = "the failure is not on record")]
    NotOnRecord,
}

/// A voter that got another version from the operator.
#[derive(Clone, Debug)]
struct Trial {
    key: Key,
    earlier: Version,
    /// Whether it voted at a moment at which no pod was waiting for a version.
    outlived_rollout: bool,
    /// Whether its slot ended under an earlier release.
    is_forgotten: bool,
}

/// What the rules remember.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    pub(super) excused: BTreeSet<Excuse>,
    /// The restarts that people have asked for, by pod.
    pub(super) requests: BTreeMap<NodeId, usize>,
    /// The voters that the operator has stopped and that are not back, each with its old pod.
    pub(super) down: BTreeMap<NodeId, Process>,
    /// The most of those that one network had at once.
    pub(super) max_down: usize,
    pub(super) max_slots: usize,
    /// The holder and the beginning of each slot that was ever past its deadline.
    overdue: BTreeSet<(String, Timestamp)>,
    trials: BTreeMap<NodeId, Trial>,
    /// The releases with an unused `restart-anyway`.
    overridden: BTreeSet<NodeId>,
    accepts_loss: BTreeSet<NodeId>,
}

impl Tally {
    pub(super) fn record_approval(&mut self, release: &NodeId, annotation: &str) {
        match annotation {
            labels::RESTART_ANYWAY => _ = self.overridden.insert(release.clone()),
            labels::ACCEPT_DATA_LOSS => _ = self.accepts_loss.insert(release.clone()),
            _ => self.trials.clear(),
        }
    }
}

impl World {
    #[track_caller]
    fn require(&self, holds: bool, rule: &str, pod: &NodeId) {
        assert!(holds, "{rule}: {pod}\n{}", self.describe());
    }

    fn release_of(&self, key: Key) -> Option<&Values> {
        self.releases
            .iter()
            .find(|values| (values.seed..values.seed + 7).contains(&(key % 64)))
    }

    /// Whether a person has suspended, scaled away or deleted the validator with this key.
    fn is_removed(&self, key: Key) -> bool {
        self.release_of(key)
            .is_some_and(|values| !values.exists || key % 64 >= values.seed + values.replicas)
    }

    /// An earlier release remembers a change only while its slot lasts.
    pub(super) fn forget_ended_slots(&mut self) {
        for (pod, trial) in &mut self.tally.trials {
            let is_holder = |slot: &Slot| slot.node == *pod || labels::pod_name(&slot.node.name) == pod.name;
            trial.is_forgotten = !self.operator.slots.iter().any(is_holder);
        }
    }

    pub(super) fn record_returns(&mut self) {
        let mut down = std::mem::take(&mut self.tally.down);
        down.retain(|pod, old| {
            let is_back = self
                .processes
                .get(pod)
                .is_some_and(|new| new.uid != old.uid && new.is_healthy);
            !is_back && !self.is_removed(old.key)
        });
        self.tally.down = down;
        if !self.tally.trials.is_empty()
            && self
                .operator
                .plan
                .slots
                .values()
                .all(|slots| slots.waiting.is_empty() && slots.steps.is_empty())
        {
            for (pod, trial) in &mut self.tally.trials {
                let says_so = |new: &Process| new.program.version != trial.earlier && new.reports_in_sync(self.now);
                let is_pending = |values: &Values| {
                    self.processes
                        .values()
                        .any(|one| one.set == values.id && one.program.version != values.version)
                };
                trial.outlived_rollout |=
                    self.processes.get(pod).is_some_and(says_so) && !self.releases.iter().any(is_pending);
            }
        }
    }

    /// R3 for the stored slots.
    pub(super) fn check_slots(&mut self, observed: &Observed) {
        let (snapshot, options) = (&observed.snapshot, &self.operator.options);
        for lease in snapshot.slots.values() {
            // A rollback, or a StellarNode that can be read again, can give the holder of an overdue slot the time to catch up.
            let name = |slot: &Slot| (slot.uid.clone(), slot.began());
            let overdue = lease
                .slots
                .iter()
                .filter(|slot| deadline(slot, snapshot, options) <= snapshot.now);
            self.tally.overdue.extend(overdue.map(name));
            let active = lease
                .slots
                .iter()
                .filter(|slot| !self.tally.overdue.contains(&name(slot)));
            assert!(
                self.operator.skew != 0 || active.count() <= options.max_unavailable as usize,
                "R3: too many slots\n{}",
                self.describe()
            );
            self.tally.max_slots = self.tally.max_slots.max(lease.slots.len());
        }
    }

    /// R3: the template of a running pod changes only in a slot.
    pub(super) fn check_reconcile(&self, id: &NodeId, before: Option<&Object<StatefulSet>>) {
        let Some(after) = self.api.sets.get(id) else { return };
        let running = match before {
            Some(set) if replicas(set) > 0 || self.api.pods.all.values().any(|pod| pod.owner() == Some(set.uid())) => {
                Some(&set["spec"]["template"])
            }
            Some(_) => None,
            None => self.template_of_orphan(id),
        };
        self.require(
            running.is_none_or(|template| *template == after["spec"]["template"]),
            "R3: a reconcile replaces a pod",
            id,
        );
    }

    /// The operator stops a pod, and its successor will run `next`.
    pub(super) fn check_restart(&mut self, pod: &NodeId, slot: &Slot, next: &Program) {
        self.hosts.entry(pod.clone()).or_default().restarts.push(self.now);
        let Some(process) = self.processes.get(pod).cloned() else {
            return;
        };
        self.require(
            process.has_pvc || self.tally.accepts_loss.contains(&process.set),
            "R12: a ledger is lost",
            pod,
        );
        let revision = &self.api.sets.all[&process.set]["status"]["updateRevision"];
        if slot.deletes_pod() && self.api.pods.all[pod].label(labels::REVISION) == revision.as_str() {
            self.require(
                self.tally.requests.get(pod) > Some(&0),
                "R2: a restart has no cause",
                pod,
            );
            *self.tally.requests.get_mut(pod).unwrap() -= 1;
        }
        if next.version != process.program.version {
            self.check_failed_changes(pod, &process, next.version);
        }
        let is_overridden = self.tally.overridden.remove(&process.set);
        if !process.votes() {
            return;
        }
        if self.consensus.needs_majority {
            assert_that_the_others_vote(self, slot);
        }
        self.tally.down.insert(pod.clone(), process.clone());
        let down = self
            .tally
            .down
            .values()
            .filter(|other| other.program.network == process.program.network);
        self.tally.max_down = self.tally.max_down.max(down.count());
        if is_overridden {
            self.tally.excused.insert(Excuse::Approved);
            return;
        }
        let excused = if process.is_stellar_node && process.program == *next {
            self.excused_keys(&process, slot.cause)
        } else {
            Keys::default()
        };
        self.check_spared(pod, &process, excused, 0);
    }

    /// A budget lets a pod go. It learns of a change one cycle later.
    pub(super) fn check_eviction(&mut self, pod: &NodeId) {
        let process = self.processes[pod].clone();
        if self.now <= self.operator.away_until + 2 * self.timing.step {
            self.tally.excused.insert(Excuse::NoLeader);
        } else if process.votes() {
            self.check_spared(pod, &process, Keys::default(), self.timing.step);
        }
    }

    /// The keys for which a restart with the same program need not wait.
    fn excused_keys(&self, process: &Process, cause: Cause) -> Keys {
        let named = self
            .processes
            .values()
            .filter_map(|other| other.quorum_set.as_deref())
            .map(QuorumModel::keys)
            .fold(Keys::default(), Keys::union);
        let config =
            &self.api.configs.all[&NodeId::new(&process.set.namespace, labels::config_map_name(&process.set.name))];
        let is_dropped = |key: Key| {
            cause == Cause::SpecChanged && !config["data"].to_string().contains(super::consensus::public_key(key))
        };
        let never_joined = |key: Key| {
            let member = self.release_of(key).and_then(|values| {
                Some(self.api.sets.get(&values.id)?["metadata"]["annotations"][labels::MEMBER].to_string())
            });
            member.is_some_and(|record| record == "null" || record.contains("neverVoted"))
        };
        named
            .iter()
            .filter(|key| self.is_removed(*key) || is_dropped(*key) || never_joined(*key))
            .collect()
    }

    /// R15 and R17.
    fn check_spared(&mut self, pod: &NodeId, process: &Process, excused: Keys, lag: Millis) {
        if self.consensus.needs_majority || self.operator.options.quorum_guard != QuorumGuard::Hold {
            return;
        }
        let own = Keys::single(process.key);
        let all: Vec<&Process> = self
            .processes
            .values()
            .filter(|other| other.follows && other.program.network == process.program.network)
            .collect();
        let others: Vec<&Process> = all.iter().copied().filter(|other| other.uid != process.uid).collect();
        let (before, after) = (self.voters(&all), self.voters(&others));
        if !before.contains(process.key) {
            return;
        }
        let mut excuses = Vec::new();
        if process.is_stellar_node && process.program.network != PRIVATE {
            for key in process.quorum_set.as_ref().unwrap().organisation.without(before).iter() {
                let excuse = self.why_unknown(key, lag);
                self.require(excuse.is_some(), "R15: its organisation loses a second vote", pod);
                excuses.extend(excuse);
            }
        }
        let halted = others
            .iter()
            .filter(|other| before.contains(other.key) && !after.contains(other.key));
        let replaced: Keys = all.iter().filter_map(|other| other.earlier_key).collect();
        // The others stop only because these do.
        for trust in halted
            .filter_map(|other| other.quorum_set.as_deref())
            .filter(|trust| !trust.is_met_by(before.without(own)))
        {
            let (possible, absent) = (trust.keys().without(own), trust.keys().without(before));
            let excuse = if !trust.is_met_by(possible.without(replaced)) {
                Some(Excuse::WaitingCannotHelp)
            } else if !trust.is_met_by(possible.without(absent.intersection(excused))) {
                Some(Excuse::OnlyPeers)
            } else {
                absent.iter().find_map(|key| self.why_unknown(key, lag))
            };
            self.require(excuse.is_some(), "R17: the network halts without it", pod);
            excuses.extend(excuse);
        }
        self.tally.excused.extend(excuses);
    }

    /// Why the operator cannot know that this key does not vote; `None` if it can.
    fn why_unknown(&self, key: Key, lag: Millis) -> Option<Excuse> {
        let release = self
            .release_of(key)
            .filter(|values| values.kind == Kind::StellarNode || (values.joins && !self.is_removed(key)));
        let pod = self.processes.values().find(|process| process.key % 64 == key % 64);
        let looks_fine = pod.is_some_and(|pod| pod.ends_at.is_none() && pod.reports_in_sync(self.now - lag));
        let is_sudden = |since: Millis| {
            self.consensus
                .last_votes
                .get(&key)
                .is_some_and(|voted| self.now - voted < since)
        };
        // Only StellarNodes have quorum sets that the operator can read.
        let has_specs =
            self.releases.iter().all(|values| values.kind == Kind::StellarNode) && self.operator.away_until == 0;
        if release.is_some() && !looks_fine && (!self.is_removed(key) || has_specs) && !is_sudden(2 * lag) {
            return None;
        }
        if is_sudden(MISSED_AFTER + lag) {
            return Some(Excuse::NotShownYet);
        }
        let has_witness = self
            .processes
            .values()
            .any(|other| other.key != key && self.missed_by(other).is_some_and(|missed| missed.contains(key)));
        (!has_witness).then_some(Excuse::NoWitness)
    }

    /// R18.
    fn check_failed_changes(&mut self, pod: &NodeId, process: &Process, next: Version) {
        let own = self.tally.trials.get(pod);
        let is_revert = own.map_or(next == Version::Good(0), |own| own.earlier == next);
        let is_correction = !process.votes() && (own.is_some() || !process.program.version.is_good());
        let is_judged = !is_revert
            && !is_correction
            && self.operator.options.max_unavailable == 1
            && !self.consensus.needs_majority;
        let mut excuses = Vec::new();
        for (other, trial) in self.tally.trials.iter().filter(|(other, _)| is_judged && *other != pod) {
            if self.consensus.outside.contains(trial.key) {
                continue;
            }
            // The spec of a StellarNode names its key.
            let owed_key = match self.processes.get(other) {
                Some(new) if new.is_stellar_node => new.key,
                _ => trial.key,
            };
            if self
                .processes
                .get(other)
                .is_some_and(|new| new.can_vote() && new.key == owed_key)
            {
                continue;
            }
            let says_so = self
                .processes
                .get(other)
                .is_some_and(|new| new.reports_in_sync(self.now));
            let has_left = self
                .api
                .pods
                .get(other)
                .is_some_and(|new| new.label(labels::JOINED).or(new.label(labels::INSTANCE)).is_none());
            let excuse = match (trial.outlived_rollout, says_so || has_left) {
                _ if trial.is_forgotten => Some(Excuse::NotOnRecord),
                (true, _) => Some(Excuse::AfterRollout),
                (false, true) => self.why_unknown(owed_key, 0),
                (false, false) => None,
            };
            self.require(
                excuse.is_some(),
                &format!("R18: a change has failed at {other}, and another gets one"),
                pod,
            );
            excuses.extend(excuse);
        }
        self.tally.excused.extend(excuses);
        if next.is_good() && process.votes() {
            self.tally.trials.remove(pod);
        } else if process.votes() {
            self.tally.trials.entry(pod.clone()).or_insert(Trial {
                key: process.key,
                earlier: process.program.version,
                outlived_rollout: false,
                is_forgotten: false,
            });
        }
    }
}
