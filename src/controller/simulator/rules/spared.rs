//! Checks invariants R15 and R17 in the simulator: a voter stops only if its organisation and network can spare it.
//!
//! A harmful stop makes `require` panic, unless a documented exception (an [`Excuse`]) applies. There are two kinds of
//! excuse here: waiting for the absent validators would not have helped, or the operator could not see their absence.
//!
//! A [`Process`] is the true state of a pod. A validator is *removed* if the user has suspended, scaled away or
//! deleted it.

use super::Excuse;
use crate::controller::model::options::QuorumGuard;
use crate::controller::simulator::consensus::{Key, KeySet, MISSED_AFTER, QuorumModel, public_key};
use crate::controller::simulator::kubelet::Process;
use crate::controller::simulator::user::Kind;
use crate::controller::simulator::world::{Millis, PRIVATE, World};
use crate::labels;
use crate::peers::NodeId;

impl World {
    /// Returns the keys that a restart need not wait for if it changes only the peers or the quorum set.
    ///
    /// A dropped key is missing from the pod's next config, so the new pod will not need its vote. A validator that is
    /// removed, or has never voted, may stay absent forever.
    pub(super) fn unawaited_keys(&self, process: &Process) -> KeySet {
        let trusted_keys = self
            .processes
            .values()
            .filter_map(|other| other.quorum_set.as_deref())
            .map(QuorumModel::keys)
            .fold(KeySet::default(), KeySet::union);
        let config_id = NodeId::new(&process.set.namespace, labels::config_map_name(&process.set.name));
        let next_config = self.api.configs.all[&config_id]["data"].to_string();

        trusted_keys
            .iter()
            .filter(|&key| {
                let is_dropped = !next_config.contains(public_key(key));
                is_dropped || self.is_removed(key) || self.has_never_voted(key)
            })
            .collect()
    }

    fn has_never_voted(&self, key: Key) -> bool {
        self.find_manifest(key)
            .is_some_and(|manifest| self.hosts.get(&manifest.pod(0)).is_none_or(|host| !host.has_voted))
    }

    /// Checks that the pod's organisation (R15) and its network (R17) can both spare the pod.
    ///
    /// The check computes who votes with and without the pod. Normally, the organisation is complete and all other
    /// voters keep their quorum. Otherwise, each absent organisation member and each broken quorum set needs an excuse.
    ///
    /// `unawaited` comes from `unawaited_keys`. `lag` is how old the operator's decision may be. A restart has no lag.
    /// An eviction has a lag of one step, because Kubernetes uses the budget from the previous cycle.
    pub(super) fn check_spared(&mut self, pod: &NodeId, process: &Process, unawaited: KeySet, lag: Millis) {
        // With `needs_majority`, the test replaces the quorum sets with a simple majority, so there are no sets to
        // check. With `--quorum-guard` at `warn` or `off`, the operator does not promise to keep the quorum.
        if self.consensus.needs_majority || self.operator.options.quorum_guard != QuorumGuard::Hold {
            return;
        }

        // A process `follows` the network while its stellar-core is closing ledgers.
        let in_sync: Vec<&Process> = self
            .processes
            .values()
            .filter(|other| other.follows && other.program.network == process.program.network)
            .collect();
        let others: Vec<&Process> = in_sync
            .iter()
            .copied()
            .filter(|other| other.uid != process.uid)
            .collect();
        // `voters` returns the keys of the largest quorum that forms with these pods.
        let voters_before = self.voters(&in_sync);
        let voters_after = self.voters(&others);
        if !voters_before.contains(process.key) {
            return;
        }

        let mut excuses = self.check_organisation(pod, process, voters_before, lag);

        // R17: find the validators that stop voting because their own quorum set needs this pod. Others may stop voting
        // as a consequence, and need no separate excuse.
        let stopping = KeySet::single(process.key);
        let broken_sets = others
            .iter()
            .filter(|other| voters_before.contains(other.key) && !voters_after.contains(other.key))
            .filter_map(|other| other.quorum_set.as_deref())
            .filter(|set| !set.is_met_by(voters_before.without(stopping)));
        let replaced_keys: KeySet = in_sync.iter().filter_map(|other| other.earlier_key).collect();

        for set in broken_sets {
            let excuse = self.excuse_for_broken_set(set, stopping, voters_before, replaced_keys, unawaited, lag);
            self.require(excuse.is_some(), "R17: the network halts without this pod", pod);
            excuses.extend(excuse);
        }

        self.tally.excused.extend(excuses);
    }

    /// R15: a StellarNode on a public network stops only while the rest of its organisation votes.
    ///
    /// Returns the excuse for each absent member, and panics if a member has no excuse.
    fn check_organisation(&self, pod: &NodeId, process: &Process, voters_before: KeySet, lag: Millis) -> Vec<Excuse> {
        let mut excuses = Vec::new();
        if process.is_stellar_node && process.program.network != PRIVATE {
            let organisation = process.quorum_set.as_ref().unwrap().organisation;
            for key in organisation.without(voters_before).iter() {
                let excuse = self.excuse_for_overlooking(key, lag);
                self.require(excuse.is_some(), "R15: the pod's organisation loses a second vote", pod);
                excuses.extend(excuse);
            }
        }
        excuses
    }

    /// R17: returns the excuse, if any, for stopping a voter without which `set` is no longer met.
    ///
    /// `replaced_keys` are the keys from before a change of seed, which never return. If waiting for the absent
    /// validators would have helped and was required, the only excuse is that the operator could not see an absence.
    pub(super) fn excuse_for_broken_set(
        &self,
        set: &QuorumModel,
        stopping: KeySet,
        voters_before: KeySet,
        replaced_keys: KeySet,
        unawaited: KeySet,
        lag: Millis,
    ) -> Option<Excuse> {
        let other_keys = set.keys().without(stopping);
        let is_met_if_all_return = set.is_met_by(other_keys.without(replaced_keys));
        if !is_met_if_all_return {
            return Some(Excuse::WaitingCannotHelp);
        }

        let absent = set.keys().without(voters_before);
        let is_met_if_awaited_return = set.is_met_by(other_keys.without(absent.intersection(unawaited)));
        if !is_met_if_awaited_return {
            return Some(Excuse::OnlyPeers);
        }

        absent.iter().find_map(|key| self.excuse_for_overlooking(key, lag))
    }

    /// Returns why the operator could not have known that `key` is not voting, or `None` if it should have known.
    ///
    /// The operator learns of an absence in two ways: from the validator's own objects in the cluster, or from another
    /// node's quorum report.
    pub(super) fn excuse_for_overlooking(&self, key: Key, lag: Millis) -> Option<Excuse> {
        if self.is_absence_visible_in_cluster(key, lag) {
            return None;
        }
        // Only a quorum report can reveal the absence, and stellar-core takes `MISSED_AFTER` to miss a validator.
        if self.has_voted_within(key, MISSED_AFTER + lag) {
            return Some(Excuse::NotShownYet);
        }

        let is_reported_missing = self
            .processes
            .values()
            .any(|other| other.key != key && self.missed_by(other).is_some_and(|missed| missed.contains(key)));
        if is_reported_missing {
            None
        } else {
            Some(Excuse::NoObserver)
        }
    }

    /// Returns `true` if the operator can tell that `key` is not voting without any quorum report.
    ///
    /// That takes three things:
    ///
    /// - The operator knows of the validator (`is_tracked`).
    /// - The pod does not look healthy: it is missing, is terminating (`ends_at`), or no longer claims to be in sync.
    /// - The last vote is old enough for a decision with this `lag` to reflect the absence.
    fn is_absence_visible_in_cluster(&self, key: Key, lag: Millis) -> bool {
        let Some(manifest) = self.find_manifest(key) else {
            return false;
        };

        let is_tracked = if self.is_removed(key) {
            self.operator_remembers_removed(key)
        } else {
            // The operator sees a user's StatefulSet only if it has the join label.
            manifest.kind == Kind::StellarNode || manifest.has_join_label
        };
        // Comparing original keys finds the validator's pod even after its seed was replaced.
        let pod = self
            .processes
            .values()
            .find(|process| KeySet::original(process.key) == KeySet::original(key));
        let looks_healthy = pod.is_some_and(|pod| pod.ends_at.is_none() && pod.reports_in_sync(self.now - lag));

        is_tracked && !looks_healthy && !self.has_voted_within(key, 2 * lag)
    }

    /// Returns `true` if the operator is expected to account for the removed validator with this key.
    ///
    /// The current leader must have seen the validator vote. The operator must also be able to read the quorum sets, so
    /// all manifests must be StellarNodes.
    fn operator_remembers_removed(&self, key: Key) -> bool {
        let leader_since = self.operator.away_until;
        let was_never_leaderless = leader_since == 0;
        let leader_saw_it_vote = was_never_leaderless || self.has_voted_within(key, self.now - leader_since);
        leader_saw_it_vote && self.manifests.iter().all(|manifest| manifest.kind == Kind::StellarNode)
    }

    fn has_voted_within(&self, key: Key, period: Millis) -> bool {
        let last_vote = self.consensus.last_votes.get(&key);
        last_vote.is_some_and(|voted_at| self.now - voted_at < period)
    }
}
