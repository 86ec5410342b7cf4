//! Checks that the operator ends every halt that a restart can end (R14), and does not repeat a failed restart (R17).
//!
//! A validator is *curable* if it cannot vote now, but could with a new pod that has the desired version. A
//! version is *pruned* if a ConfigMap that its template needs is gone, so that no new pod can start with it.

use jiff::Timestamp;

use super::{Excuse, LastRun};
use crate::controller::simulator::consensus::KeySet;
use crate::controller::simulator::damage::StartFault;
use crate::controller::simulator::kubelet::Process;
use crate::controller::simulator::world::{INITIAL_VERSION, NEIGHBOUR, PRIVATE, Version, World, time};
use crate::peers::NodeId;

impl World {
    /// R14: a settled network is halted only if restarting its curable validators would not give it a quorum.
    pub(crate) fn check_halt(&mut self) {
        if self.processes.values().any(Process::votes) {
            return;
        }

        // The validators that can vote now, or that the operator should have cured.
        let mut possible_voters = Vec::new();
        let mut excuses = Vec::new();
        for (pod, process) in self.processes.iter().filter(|(pod, _)| pod.namespace != NEIGHBOUR) {
            let Some(run) = &self.hosts[pod].last_run else { continue };
            let desired_version = self.find_manifest(run.key).unwrap().version;

            if process.can_vote() {
                possible_voters.push((pod, run));
            } else if self.works(desired_version) && !self.hosts[pod].is_faulty() {
                match self.excuse_for_withheld_cure(pod, run, desired_version) {
                    Some(excuse) => excuses.push(excuse),
                    None => possible_voters.push((pod, run)),
                }
            } else if self.tally.down.contains_key(pod) && process.start_fault.is_some() {
                // The operator stopped this voter, and could not know that its new pod would not start.
                excuses.push(Excuse::NoTemplateStarts);
            }
        }

        let keys: KeySet = possible_voters.iter().map(|(_, run)| run.key).collect();
        let keys = keys.union(self.consensus.outside);
        if let Some((pod, _)) = possible_voters.first() {
            let could_resume = possible_voters.iter().all(|(_, run)| run.quorum_set.is_met_by(keys));
            self.require(!could_resume, "R14: a restart would end the halt", pod);
        }
        self.tally.excused.extend(excuses);
    }

    /// Returns why a curable validator may have to wait for the user.
    fn excuse_for_withheld_cure(&self, pod: &NodeId, run: &LastRun, desired_version: Version) -> Option<Excuse> {
        let process = &self.processes[pod];
        let version = process.program.version;

        if process.pvc_deleted_at.is_some() {
            return Some(Excuse::PvcDeleted);
        }
        // A hung pod must be replaced if its sidecar reports the hang, unless a changed version may be the cause.
        if process.hung_since.is_some() {
            let reports_hang = self.sidecar_responds(process) && !process.has_old_sidecar;
            if !reports_hang {
                return Some(Excuse::NoObserver);
            }
            return (version != INITIAL_VERSION).then_some(Excuse::ChangedVersionHangs);
        }

        // A held change is no repair, and is released only if the old template fails to start. A member of an
        // organisation waits even then, because the change may have broken a member in another cluster.
        let cannot_start = self.consensus.pruned.contains(&version) && process.start_fault.is_some();
        let is_org_member = process.is_stellar_node && process.program.network != PRIVATE;
        if run.waiting_version == Some(desired_version) && (!cannot_start || is_org_member) {
            return Some(Excuse::WaitedBeforeOutage);
        }
        if is_org_member && self.edit_predates_visible_stop(pod, run) {
            return Some(Excuse::WaitedBeforeOutage);
        }

        // A released change still waits until the validators that got a change before it have voted.
        let is_released = run.waiting_version == Some(desired_version) && desired_version != INITIAL_VERSION;
        if is_released && self.tally.unproven.keys().any(|other| other != pod) {
            return Some(Excuse::FailedElsewhere);
        }

        self.excuse_from_other_validator(pod, desired_version)
    }

    /// Returns `true` if the user's last edit is no newer than the pod, or came before its failure could be recorded.
    fn edit_predates_visible_stop(&self, pod: &NodeId, run: &LastRun) -> bool {
        let (_, edited_at) = run.last_edit;
        let created = &self.api.pods.all[pod]["metadata"]["creationTimestamp"];
        let created: Timestamp = serde_json::from_value(created.clone()).unwrap();

        let last_vote = self.consensus.last_votes.get(&run.key);
        time(edited_at) <= created || last_vote.is_some_and(|voted_at| edited_at <= voted_at + 2 * self.timing.step)
    }

    /// Returns why the desired version may have to prove itself on another validator first.
    fn excuse_from_other_validator(&self, pod: &NodeId, desired_version: Version) -> Option<Excuse> {
        let is_revert = desired_version == INITIAL_VERSION;
        let is_broken_voter = self.tally.broken_voters.contains(pod);

        for (other, process) in self.processes.iter().filter(|(other, _)| *other != pod) {
            let has_fix = process.program.version == desired_version;
            let was_restarted = !self.hosts[other].restarts.is_empty();
            if has_fix && was_restarted && process.start_fault == Some(StartFault::SlowPull) {
                return Some(Excuse::SlowPull);
            }
            // If the bad version broke both validators, one of them must get the fix.
            if self.tally.broken_voters.contains(other) && !is_revert && (has_fix || !is_broken_voter) {
                return Some(Excuse::FailedElsewhere);
            }
        }
        None
    }

    /// R17: once a voter has failed to start with its old template, no other voter restarts with that template.
    pub(super) fn check_old_template(&self, pod: &NodeId, process: &Process, next: Version) {
        let is_outdated = self
            .find_manifest(process.key)
            .is_some_and(|manifest| manifest.version != next);
        if is_outdated && self.consensus.pruned.contains(&next) {
            self.require(
                !self.tally.failed_templates.contains(&next),
                "R17: a second voter restarts with a template that cannot start",
                pod,
            );
        }
    }
}
