//! Simulates a stellar-core that stops responding until its pod is replaced, and the sidecar's report of that hang.

use super::kubelet::Process;
use super::world::{Millis, World};
use crate::controller::model::hang::HangStage;
use crate::controller::model::problems::DiagnosticsByPod;
use crate::pod_messages::diagnostics::Diagnostics;

/// How long the kernel keeps accepting connections to the peer port of a hung process, until its backlog is full.
const BACKLOG_FILLS_AFTER: Millis = 120_000;

impl Process {
    pub(super) fn has_full_backlog(&self, now: Millis) -> bool {
        self.hung_since.is_some_and(|since| now - since >= BACKLOG_FILLS_AFTER)
    }
}

impl World {
    /// Makes the stellar-core in the manifest's first pod hang.
    pub(super) fn hang_core(&mut self, index: usize) {
        let pod = self.pod(index);
        let process = self.processes.get_mut(&pod).unwrap();
        process.hung_since = Some(self.now);
        self.tally.hung_pods.insert(process.uid.clone());
    }

    /// Returns the UID of each pod that reports a hang to the operator, and the hang's duration in seconds.
    fn reported_hangs(&self) -> impl Iterator<Item = (&String, u64)> {
        self.processes
            .values()
            .filter(|process| {
                process.has_sidecar && !process.has_old_sidecar && !self.consensus.are_sidecars_unreachable
            })
            .filter_map(|process| Some((&process.uid, (self.now - process.hung_since?).unsigned_abs() / 1000)))
    }

    pub(super) fn hang_diagnostics(&self) -> DiagnosticsByPod {
        let mut by_pod = DiagnosticsByPod::new();
        for (uid, seconds) in self.reported_hangs() {
            let diagnostics = Diagnostics {
                hung_seconds: Some(seconds),
                ..Diagnostics::default()
            };
            by_pod.insert(uid.clone(), Some(diagnostics));
        }
        by_pod
    }

    /// Returns the stage of each reported hang, which is `None` while the hang is too short to be suspected.
    pub(super) fn hang_stages(&self) -> Vec<Option<HangStage>> {
        self.reported_hangs()
            .map(|(_, seconds)| HangStage::from_seconds(seconds))
            .collect()
    }

    /// Returns `true` if a hang has yet to last long enough for the operator to act on it.
    pub(super) fn has_unconfirmed_hang(&self) -> bool {
        self.hang_stages()
            .iter()
            .any(|stage| *stage != Some(HangStage::Confirmed))
    }
}
