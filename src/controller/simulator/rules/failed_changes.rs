//! Checks invariant R18 in the simulator: once an update has cost one validator its vote, the rollout stops.
//!
//! Reverts are exempt, and so are corrections of the failed validator. Any other update needs an [`Excuse`], which is a
//! documented exception, or `require` panics.
//!
//! A [`Trial`] is a voter's update to a bad version, with the voter's previous `key` and `earlier` version. A
//! [`Process`] is the true state of a pod, and its `program` has the settings of its template.

use super::{Excuse, Trial};
use crate::controller::simulator::consensus::Key;
use crate::controller::simulator::kubelet::Process;
use crate::controller::simulator::world::{Version, World};
use crate::labels;
use crate::peers::NodeId;

impl World {
    /// R18: the pod gets the version `next` only if no other validator's update has failed. Also records this update.
    pub(super) fn check_failed_changes(&mut self, pod: &NodeId, process: &Process, next: Version) {
        let trial = self.tally.trials.get(pod);
        // `Good(0)` is the version that every network starts with.
        let is_revert = next == trial.map_or(Version::Good(0), |trial| trial.earlier);
        let is_correction = !process.votes() && (trial.is_some() || !process.program.version.is_good());
        // With a higher `max_unavailable`, a second update may begin before the first has failed. `needs_majority`
        // marks the tests with `--quorum-guard off`, in which any majority closes ledgers.
        let rule_applies = self.operator.options.max_unavailable == 1 && !self.consensus.needs_majority;
        if rule_applies && !is_revert && !is_correction {
            self.check_other_trials(pod);
        }

        // An update can cost a vote only if the pod was voting before.
        if !process.votes() {
            return;
        }
        if next.is_good() {
            self.tally.trials.remove(pod);
        } else {
            self.tally.trials.entry(pod.clone()).or_insert(Trial {
                key: process.key,
                earlier: process.program.version,
                outlived_rollout: false,
                is_forgotten: false,
            });
        }
    }

    /// Requires an excuse for each validator other than `pod` that has been unable to vote since its update.
    fn check_other_trials(&mut self, pod: &NodeId) {
        let mut excuses = Vec::new();

        for (other, trial) in &self.tally.trials {
            let runs_outside_cluster = self.consensus.outside.contains(trial.key);
            if other == pod || runs_outside_cluster {
                continue;
            }

            // A StellarNode's spec names its seed, so a new key is intended. A user-managed node must keep its key.
            let new_pod = self.processes.get(other);
            let expected_key = match new_pod {
                Some(new) if new.is_stellar_node => new.key,
                _ => trial.key,
            };
            if new_pod.is_some_and(|new| new.can_vote() && new.key == expected_key) {
                continue;
            }

            let excuse = self.excuse_for_failed_trial(other, trial, expected_key);
            let violation = format!("R18: a change has failed at {other}, and another gets one");
            self.require(excuse.is_some(), &violation, pod);
            excuses.extend(excuse);
        }

        self.tally.excused.extend(excuses);
    }

    /// Returns why the rollout may continue although `pod` cannot vote with `key` since its update.
    ///
    /// Normally there is no excuse. The exceptions are failures that the operator could not have noticed in time:
    ///
    /// - `is_forgotten`: the restart ended under an older operator, which kept no rollout record.
    /// - `outlived_rollout`: the validator still appeared to vote when its rollout finished.
    /// - `is_unwatched` or `hides_failure`: the pod does not show the failure. `excuse_for_overlooking` then checks
    ///   whether other evidence, such as a quorum report, would have shown it.
    fn excuse_for_failed_trial(&self, pod: &NodeId, trial: &Trial, key: Key) -> Option<Excuse> {
        if trial.is_forgotten {
            return Some(Excuse::NotOnRecord);
        }
        if trial.outlived_rollout {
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
            return self.excuse_for_overlooking(key, allowed_lag);
        }
        None
    }
}
