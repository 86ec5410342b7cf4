//! Decides which template the next pod gets when a recovery replaces a pod.
//!
//! A recovery replaces all pods at once, without a slot or a trial, so a bad change would reach every validator (rule
//! R18). The stored template therefore stays, apart from its quorum set, on which the plan relies. A pending change
//! follows in an ordinary rollout, unless the recovery cannot succeed without that change.

use super::Participant;
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::rollout::{PendingChange, SetChange};
use crate::controller::recovery::TemplateUpdate;

impl Participant<'_> {
    /// Returns `None` if the stored template is of no use for a recovery, and its pending change is blocked.
    pub(in crate::controller::recovery) fn template_update(&self) -> Option<TemplateUpdate> {
        let update = self.validator.pending_update.as_deref();
        let changes_only_quorum_set = update.is_some_and(|update| update.from.as_ref() == Some(&update.to));
        if changes_only_quorum_set || self.has_helpful_change() {
            return Some(TemplateUpdate::PendingChange);
        }

        let set_change = update.map_or(SetChange::None, |update| update.set_change);
        if self.predates_reports() || set_change == SetChange::Kind {
            return (!self.is_change_blocked()).then_some(TemplateUpdate::PendingChange);
        }
        match set_change {
            SetChange::None => Some(TemplateUpdate::Keep),
            _ => Some(TemplateUpdate::QuorumSet),
        }
    }

    pub(in crate::controller::recovery) fn is_change_blocked(&self) -> bool {
        matches!(self.pending_change, Some(PendingChange::Blocked(_)))
    }

    /// Returns `true` if the pending change is meant to fix a problem of this validator's stored template.
    fn has_helpful_change(&self) -> bool {
        #[cfg(test)]
        if crate::controller::disabled_checks::Safeguard::StoredTemplate.is_disabled() {
            return self.pending_change.is_some();
        }

        match self.pending_change {
            Some(PendingChange::Correction) => true,
            // A validator that has never voted has no working template to keep.
            Some(PendingChange::Repair) => !self.validator.has_voted_since_joining() || self.has_useless_report(),
            Some(PendingChange::Held | PendingChange::Blocked(_)) | None => false,
        }
    }

    /// Returns `true` if the waiting pod could not read its volume, or has not found usable archives and backups.
    fn has_useless_report(&self) -> bool {
        let Some((report, _)) = self.waiting_report() else {
            return false;
        };

        let volume = &self.validator.volume;
        let is_incomplete = report.ledger.is_none()
            || (volume.has_backup && report.backup.is_none())
            || (volume.has_external_archive && report.archives.is_none());
        let has_archive_problem = volume.ledger_condition.as_ref().is_some_and(|condition| {
            matches!(
                condition.reason,
                LedgerReason::ArchiveAhead | LedgerReason::ArchiveUnreadable | LedgerReason::ForeignArchive
            )
        });
        is_incomplete || has_archive_problem
    }

    /// Returns `true` if an older release built the pod, which therefore cannot report its volume reliably.
    ///
    /// Such a pod has no `await-ledger` container. Or it is a *legacy* pod, whose report is the termination message of a
    /// failed container, which the kubelet may garbage-collect.
    fn predates_reports(&self) -> bool {
        match self.start {
            Some(start) => start.is_legacy,
            None => self.is_running(),
        }
    }

    /// Returns `true` if the recovery needs a pod with a newer template, and the operator manages that template.
    pub(in crate::controller::recovery) fn is_outdated(&self) -> bool {
        let Some(workload) = &self.validator.workload else {
            return false;
        };

        let needs_update = self.validator.has_pending_change() && self.template_update() != Some(TemplateUpdate::Keep);
        let has_older_pod = self.pod.is_some_and(|pod| workload.is_outdated(pod));
        let may_lose_report = self.is_waiting() && self.predates_reports();

        (needs_update || has_older_pod || may_lose_report)
            && self.can_update_template()
            && !workload.has_manual_update_strategy()
    }

    /// Returns `true` if the pod is outdated, or Kubernetes has not yet observed the StatefulSet's latest template.
    pub(in crate::controller::recovery) fn may_be_outdated(&self) -> bool {
        let workload = self.validator.workload.as_ref();
        self.is_outdated() || workload.is_some_and(|workload| !workload.is_spec_observed())
    }

    /// Returns `true` if the operator can replace the pod without completing the deletion of a PVC (rule R12).
    pub(in crate::controller::recovery) fn can_be_replaced(&self) -> bool {
        self.can_update_template() && self.validator.deleted_pvc.is_none()
    }

    /// Returns `true` if the operator can update the StatefulSet's pod template to the current spec.
    fn can_update_template(&self) -> bool {
        let validator = self.validator;
        let workload = validator.workload.as_ref();
        // `convertible` means that no immutable field of the StatefulSet stands in the way.
        let can_write_stateful_set = workload.is_some_and(|workload| workload.is_managed() && workload.convertible);
        let has_valid_spec = validator.spec_hash.is_some();
        let seed_is_in_use_elsewhere = validator.seed_held_by.is_some();
        let awaits_generated_set = validator
            .made_quorum
            .as_ref()
            .is_some_and(|generated| generated.present.is_none());

        can_write_stateful_set && has_valid_spec && !seed_is_in_use_elsewhere && !awaits_generated_set
    }
}
