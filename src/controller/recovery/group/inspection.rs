//! Replaces pods so that recovery learns the last ledger on their volumes.
//!
//! A starting pod reports that ledger, and its `await-ledger` init container waits for a start permit. The pod skips
//! both steps if the *volume name* in its template matches the marker file on its volume. By changing that name, the
//! operator both replaces a pod and makes the next pod report and wait. Doing so for a comparison is called stopping
//! the pod *for inspection*.
//!
//! The stops are only added to [`Recovery`] here. The operator carries them out after planning.

use std::time::Duration;

use super::RecoveryGroup;
use crate::controller::model::starts::{inspected_volume_name, volume_name};
use crate::controller::recovery::participant::Participant;
use crate::controller::recovery::{Recovery, StopForInspection, TemplateUpdate};

/// How long the containers after `await-ledger` are given to start before their pod may be replaced.
///
/// A container's first process ignores SIGTERM until it has installed a handler. A pod that is deleted too early can
/// therefore linger for its whole grace period.
const CONTAINER_START_DELAY: Duration = Duration::from_secs(30);

/// How long `await-ledger` is given to install its SIGTERM handler, counted from the pod's volume report.
const AWAIT_LEDGER_START_DELAY: Duration = Duration::from_secs(5);

impl RecoveryGroup<'_> {
    /// Replaces a waiting local pod to get a fresh report. Each pod reports only once.
    pub(in crate::controller::recovery) fn request_new_report(
        &self,
        participant: &Participant<'_>,
        recovery: &mut Recovery,
    ) {
        let is_remote = participant.validator.list != *self.list;
        if is_remote || !participant.can_be_replaced() {
            return;
        }
        let (Some(pod), Some(start), Some(template)) =
            (participant.pod, participant.start, participant.template_update())
        else {
            return;
        };

        // Both names are new, so either replaces the pod. They differ in what they tell later cycles: an inspection's
        // name means that the operator stopped the validator. With an ordinary name, the user may have stopped it to
        // roll back the volume (see `may_be_rolled_back`). The next pod must keep that distinction.
        let next_name = if start.is_for_inspection() {
            inspected_volume_name(&pod.uid)
        } else {
            volume_name(&pod.uid)
        };

        // A stop that was planned earlier in this cycle would restore the old volume name.
        let node = participant.id().clone();
        recovery.stops.retain(|stop| stop.node != node);
        recovery.stops.push(StopForInspection {
            node,
            volume: next_name,
            template,
        });
    }

    /// Makes sure that the validator gets a pod that reports its volume and waits for a permit.
    ///
    /// A pod that runs stellar-core is replaced. A pod that has not been allowed to start is normally kept, unless its
    /// template is outdated.
    ///
    /// Does nothing if the operator cannot replace the pod, for example because the spec is invalid.
    pub(in crate::controller::recovery) fn stop_for_inspection(
        &self,
        participant: &Participant<'_>,
        recovery: &mut Recovery,
    ) {
        if let Some(template) = participant.template_update() {
            self.stop_with_template(participant, template, recovery);
        }
    }

    /// Like [`Self::stop_for_inspection`], but the caller chooses the next pod's template.
    pub(in crate::controller::recovery) fn stop_with_template(
        &self,
        participant: &Participant<'_>,
        template: TemplateUpdate,
        recovery: &mut Recovery,
    ) {
        let Some(pod) = participant.pod else { return };
        if !participant.can_be_replaced() || !self.can_stop_promptly(participant, recovery) {
            return;
        }

        let next_name = match participant.start {
            // A pod of format 3 keeps its report in a failed container, which the kubelet may garbage-collect. The
            // suffix changes the template, so that the pod is replaced even if its spec is current.
            Some(start) if !participant.is_running() && start.is_legacy => format!("{}.4", start.volume_name),
            // Keeping the name leaves an up-to-date template, and therefore the pod, unchanged.
            Some(start) if !participant.is_running() => start.volume_name.clone(),
            // The pod is running, or has no `await-ledger` container. A new name makes the next pod report and wait.
            _ => inspected_volume_name(&pod.uid),
        };
        let node = participant.id().clone();
        recovery.stops.push(StopForInspection {
            node,
            volume: next_name,
            template,
        });
    }

    /// Returns `false`, and requeues the group, if one of the pod's containers may be too young to handle SIGTERM.
    fn can_stop_promptly(&self, participant: &Participant<'_>, recovery: &mut Recovery) -> bool {
        if let Some((_, started_at)) = participant.started()
            && !participant.is_serving()
        {
            return self.elapsed_or_requeue(*started_at, CONTAINER_START_DELAY, recovery);
        }
        if let Some((_, reported_at)) = participant.waiting_report() {
            return self.elapsed_or_requeue(*reported_at, AWAIT_LEDGER_START_DELAY, recovery);
        }

        true
    }
}
