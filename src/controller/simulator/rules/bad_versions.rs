//! Checks that a bad version reaches one working validator at most (R18), and causes no lasting halt (R17).
//!
//! A requested restart and another program's edit are judged like a bad version, because the new pod may load anything.
//! All harm needs an [`Excuse`], or `require` panics.

use super::{Excuse, LastRun};
use crate::controller::model::options::QuorumGuard;
use crate::controller::simulator::consensus::{Key, KeySet, QuorumModel};
use crate::controller::simulator::kubelet::Process;
use crate::controller::simulator::world::{PRIVATE, Version, World};
use crate::labels;
use crate::peers::NodeId;

/// A validator to which the operator has given a bad version.
#[derive(Clone, Debug)]
pub(super) struct Victim {
    /// The key that the validator had before the update.
    key: Key,
    /// The last bad version that the validator got.
    version: Version,
    /// Whether the validator was voting when it got the version.
    was_voting: bool,
    /// Whether the validator has voted since then.
    has_voted: bool,
    /// Whether the validator still appeared to be voting when the rollout finished.
    outlived_rollout: bool,
    /// Whether an older operator has left no trace of the update.
    is_forgotten: bool,
}

impl World {
    /// Checks and records that the pod's replacement will run the version `next`.
    pub(super) fn check_version(&mut self, pod: &NodeId, next: Version) {
        if self.hosts[pod].last_run.as_ref().is_some_and(|run| run.version != next) {
            self.tally.unproven.insert(pod.clone(), next);
        }
        if next.is_good() {
            self.tally.victims.remove(pod);
            return;
        }
        let Some(run) = self.hosts[pod].last_run.clone().filter(|run| run.version != next) else {
            return;
        };

        let is_voting = self.processes.get(pod).is_some_and(Process::votes);
        // Whether the change was pending while the validator voted. Otherwise, it is a repair made during an outage.
        let was_waiting = is_voting || run.waiting_version == Some(next);
        self.check_risky_change(pod, &run, was_waiting);

        if is_voting {
            self.tally.broken_voters.insert(pod.clone());
        }
        let victim = self.tally.victims.entry(pod.clone()).or_insert(Victim {
            key: run.key,
            version: next,
            was_voting: is_voting,
            has_voted: false,
            outlived_rollout: false,
            is_forgotten: false,
        });
        victim.version = next;
    }

    /// Checks a restart that the user has requested, or that applies another program's edit.
    pub(crate) fn check_request(&mut self, pod: &NodeId) {
        if let Some(run) = self.hosts.get(pod).and_then(|host| host.last_run.clone()) {
            let was_waiting = run.has_waiting_request || self.processes.get(pod).is_some_and(Process::votes);
            self.check_risky_change(pod, &run, was_waiting);
        }
    }

    fn check_risky_change(&mut self, pod: &NodeId, run: &LastRun, was_waiting: bool) {
        // The search uses one slot and real quorum sets. With more slots, a second update may begin before the first has
        // failed, and with `needs_majority` any majority closes ledgers.
        if self.operator.options.max_unavailable > 1 || self.consensus.needs_majority {
            return;
        }

        self.check_spread(pod, run, was_waiting);
        if !self.processes.get(pod).is_some_and(Process::votes) {
            self.check_non_voter_is_spared(pod, run, was_waiting);
        }
    }

    /// Returns `true` if the validator does not vote, and a new pod with its current template could not either.
    fn old_template_fails(&self, pod: &NodeId, run: &LastRun) -> bool {
        let process = self.processes.get(pod);
        let is_broken = self.tally.victims.contains_key(pod) || !self.works(run.version);
        !process.is_some_and(Process::votes) && (is_broken || process.is_some_and(Process::lacks_config))
    }

    /// R17: a bad version does not reach a non-voter without which the halt would last. `spared` covers the voters.
    fn check_non_voter_is_spared(&mut self, pod: &NodeId, run: &LastRun, was_waiting: bool) {
        let Some(manifest) = self.find_manifest(run.key) else {
            return;
        };
        let is_guarded = manifest.network == PRIVATE && self.operator.options.quorum_guard == QuorumGuard::Hold;
        if !is_guarded || self.has_quorum_without(run) {
            return;
        }

        let excuse = if !was_waiting {
            Some(Excuse::MadeDuringOutage)
        } else if self.tally.overridden.contains(&manifest.id) {
            Some(Excuse::Approved)
        } else if self.old_template_fails(pod, run) {
            Some(Excuse::OldTemplateFails)
        } else {
            let stopping = KeySet::single(run.key);
            let present = self.able_keys().union(stopping);
            let (no_keys, allowed_lag) = (KeySet::default(), 0);
            let set = self.set_of_all_others(run.key).unwrap_or(&run.quorum_set);
            self.excuse_for_broken_set(set, stopping, present, no_keys, no_keys, allowed_lag)
        };
        self.require(excuse.is_some(), "R17: a waiting change makes the halt last", pod);
        self.tally.excused.extend(excuse);
    }

    /// Returns the quorum set that all other working validators share. It may be newer than the last set of `key`.
    fn set_of_all_others(&self, key: Key) -> Option<&QuorumModel> {
        let others = self
            .processes
            .values()
            .filter(|other| other.key != key && other.can_vote());
        let mut sets = others.filter_map(|other| other.quorum_set.as_deref());
        sets.next()
            .filter(|first| first.keys().contains(key) && sets.all(|set| set == *first))
    }

    /// Returns `true` if the network can spare the validator of `run`. A public network always can.
    fn has_quorum_without(&self, run: &LastRun) -> bool {
        let is_public = self
            .find_manifest(run.key)
            .is_some_and(|manifest| manifest.network != PRIVATE);
        let other_keys = self.able_keys().without(KeySet::single(run.key));

        // The voters may have loaded a smaller set since this validator last ran.
        let voters = self.processes.values().filter(|process| process.votes());
        let sets_of_voters = voters.filter_map(|voter| voter.quorum_set.as_ref());
        is_public
            || sets_of_voters
                .chain([&run.quorum_set])
                .any(|set| set.is_met_by(other_keys))
    }

    /// R18: requires an excuse for each validator other than `pod` on which a bad version has failed.
    fn check_spread(&mut self, pod: &NodeId, run: &LastRun, was_waiting: bool) {
        let is_overridden = self
            .find_manifest(run.key)
            .is_some_and(|manifest| self.tally.overridden.contains(&manifest.id));
        let has_nothing_to_lose = self.old_template_fails(pod, run);
        let is_already_broken = self.tally.victims.contains_key(pod) || !run.version.is_good();
        let other_keys = run.quorum_set.keys().without(KeySet::single(run.key));
        let is_always_needed = !run.quorum_set.is_met_by(other_keys);
        let mut excuses = Vec::new();

        for (other, victim) in &self.tally.victims {
            if other == pod || self.survives(other, victim) {
                continue;
            }

            // A validator that has been down throughout shows nothing about the version.
            let shows_nothing = !victim.was_voting && !victim.has_voted;
            // The victim runs, and may only lack this validator's vote.
            let may_lack_quorum =
                victim.version != Version::Crashing && (!was_waiting || victim.has_voted || !victim.was_voting);
            let excuse = if !victim.was_voting && !was_waiting {
                Some(Excuse::MadeDuringOutage)
            } else if shows_nothing && is_overridden {
                Some(Excuse::Approved)
            } else if shows_nothing && self.has_quorum_without(run) {
                Some(Excuse::SparesBoth)
            } else if has_nothing_to_lose && (is_already_broken || may_lack_quorum) {
                Some(Excuse::OldTemplateFails)
            } else if shows_nothing && is_always_needed {
                Some(Excuse::WaitingCannotHelp)
            } else {
                self.excuse_for_unnoticed_failure(other, victim)
            };

            let violation = format!("R18: a bad version has reached {other}, and spreads");
            self.require(excuse.is_some(), &violation, pod);
            excuses.extend(excuse);
        }

        self.tally.excused.extend(excuses);
    }

    /// A StellarNode's spec names its seed, so a new key is intended. A user-managed node must keep its key.
    fn expected_key(&self, pod: &NodeId, victim: &Victim) -> Key {
        match self.processes.get(pod) {
            Some(new) if new.is_stellar_node => new.key,
            _ => victim.key,
        }
    }

    /// Returns `true` if the victim can vote, and a trial would not reveal that its version is bad.
    fn survives(&self, pod: &NodeId, victim: &Victim) -> bool {
        let runs_outside_cluster = self.consensus.outside.contains(victim.key);
        runs_outside_cluster
            || self.processes.get(pod).is_some_and(|new| {
                new.can_vote()
                    && new.key == self.expected_key(pod, victim)
                    && new.program.version != Version::FailsEarly
            })
    }

    /// Returns why the operator could not have known of the victim's failure, or `None` if it should have known.
    fn excuse_for_unnoticed_failure(&self, pod: &NodeId, victim: &Victim) -> Option<Excuse> {
        if victim.is_forgotten {
            return Some(Excuse::NotOnRecord);
        }
        if victim.outlived_rollout {
            return Some(Excuse::AfterRollout);
        }

        // The operator watches only pods that have one of these labels.
        let is_unwatched = self
            .api
            .pods
            .get(pod)
            .is_some_and(|new| new.label(labels::JOINED).or(new.label(labels::INSTANCE)).is_none());
        // A sidecar may still report being in sync after its validator has failed. That is no excuse with `FailsEarly`,
        // which hangs within `--min-ready`, while the operator is still checking the new pod.
        let hides_failure = self
            .processes
            .get(pod)
            .is_some_and(|new| new.reports_in_sync(self.now) && new.program.version != Version::FailsEarly);
        if is_unwatched || hides_failure {
            let allowed_lag = 0;
            return self.excuse_for_overlooking(self.expected_key(pod, victim), allowed_lag);
        }
        None
    }

    /// Updates `has_voted` and `outlived_rollout` of each victim whose sidecar reports that it is in sync.
    pub(super) fn record_votes_of_victims(&mut self) {
        if self.tally.victims.is_empty() {
            return;
        }

        let is_rollout_finished = self.manifests.iter().all(|manifest| {
            let mut pods = self.processes.values().filter(|pod| pod.set == manifest.id);
            pods.all(|pod| pod.program.version == manifest.version)
        });
        for (pod, victim) in &mut self.tally.victims {
            if let Some(new) = self.processes.get(pod)
                && !new.program.version.is_good()
                && new.reports_in_sync(self.now)
            {
                victim.has_voted = true;
                self.tally.broken_voters.insert(pod.clone());
                victim.outlived_rollout |= is_rollout_finished;
            }
        }
    }

    /// Forgets what an older operator would not have stored. A voter's slot was its only memory of a rollout.
    pub(crate) fn forget_rollout(&mut self) {
        for (pod, victim) in &mut self.tally.victims {
            let mut slots = self.operator.slots.iter();
            let has_slot = slots.any(|slot| slot.node == *pod || labels::pod_name(&slot.node.name) == pod.name);
            victim.is_forgotten = !has_slot || !victim.was_voting;
        }
        for run in self.hosts.values_mut().filter_map(|host| host.last_run.as_mut()) {
            run.waiting_version = None;
            run.has_waiting_request = false;
        }
    }
}
