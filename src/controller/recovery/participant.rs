//! Combines what a validator's pod, PVC and status say about its ledger.
//!
//! A pod with an unverified volume goes through these stages:
//!
//! 1. It sends a *volume report* with the last ledger on its volume, and *waits*.
//! 2. The operator gives it a start permit. From then on it counts as *running*.
//! 3. Its `await-ledger` container exits, and says how the pod has *started*.
//! 4. stellar-core runs, and the operator polls the sidecar for *live reports*.
//!
//! A pod with a verified volume begins at stage 3. Facts that must outlive the pod are *stored* in `status.recovery`.
//!
//! A validator's last ledger therefore has two sources. `startup_ledger` is what the pod found on the volume, and
//! `highest_live_ledger` is what stellar-core was seen to reach. A volume that is behind the latter has lost data.
//!
//! [`request`] tracks whether the user has asked for a comparison, and [`template`] whether the pod needs a new template.
//!
//! A `Clause` names a safety check. [`Clause::applies`] is false only in the test that proves the check necessary.

mod request;
mod template;

use jiff::Timestamp;

use super::start_gate::Clause;
use crate::controller::model::rollout::PendingChange;
use crate::controller::model::snapshot::{Pod, Validator};
use crate::controller::model::starts::{LedgerProgress, StartState};
use crate::controller::model::volumes::{Volume, quorum_set_digest};
use crate::core_config::QuorumSet;
use crate::crd::RecoveryStatus;
use crate::peers::NodeId;
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;
use crate::pod_messages::live::Report;
use crate::pod_messages::start::{Archives, Evidence, Role, Started, TrustedArchives, VolumeReport};

/// A validator, as recovery sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Participant<'a> {
    pub(super) validator: &'a Validator,
    /// The validator's pod, unless it is terminating.
    pub(super) pod: Option<&'a Pod>,
    /// The pod's startup progress. `None` if there is no pod, or if it has no `await-ledger` container.
    pub(super) start: Option<&'a StartState>,
    /// The validator's PVC. `None` if it has none, or if the namespace's PVCs have not been read.
    pub(super) volume: Option<&'a Volume>,
    /// Set for the participants of a group whose pod template has a pending change.
    pub(super) pending_change: Option<&'a PendingChange>,
    /// Whether the group's quorum sets name outside validators. Set only if a pod has reported trusted archives.
    pub(super) has_outside_keys: bool,
}

impl<'a> Participant<'a> {
    pub(super) fn new(validator: &'a Validator) -> Self {
        let pod = validator.pod.as_ref().filter(|pod| !pod.deleting);
        Self {
            validator,
            pod,
            // `validator.volume` may describe a terminating pod, so its pod data counts only if `pod` is set.
            start: pod.and(validator.volume.start.as_ref()),
            volume: None,
            pending_change: None,
            has_outside_keys: false,
        }
    }

    pub(super) fn id(&self) -> &'a NodeId {
        &self.validator.id
    }

    /// Returns the validator's public key, if it is known.
    pub(super) fn key(&self) -> Option<&'a str> {
        self.validator.public_key.as_deref()
    }

    /// Returns `true` if the validator should be running.
    pub(super) fn is_active(&self) -> bool {
        self.validator.is_wanted()
    }

    /// Returns `true` if stellar-core is serving its peer port. It may not be voting yet.
    pub(super) fn is_serving(&self) -> bool {
        self.pod.is_some_and(Pod::serves_peer_port)
    }

    /// Returns `true` if the pod is blocked by a problem that is not expected to resolve itself.
    pub(super) fn is_stuck(&self) -> bool {
        self.validator.blocked().is_some_and(|blocker| !blocker.is_transient())
    }

    /// Returns `true` if the quorum set comes from the spec instead of being generated.
    pub(super) fn has_written_set(&self) -> bool {
        self.validator.made_quorum.is_none()
    }

    /// Returns `true` if the pod uses a different quorum set from the one that the validator should have.
    pub(super) fn has_older_quorum_set(&self) -> bool {
        self.pod.is_some_and(|pod| pod.has_older_quorum_set)
    }

    /// Returns the quorum set that the pod uses. It is known only if it is the validator's current set.
    pub(super) fn pod_quorum_set(&self) -> Option<&'a QuorumSet> {
        if self.pod?.has_older_quorum_set {
            return None;
        }

        self.validator.quorum_set.as_deref()
    }

    /// Returns `true` if the validator's data is deleted with its pod.
    pub(super) fn is_ephemeral(&self) -> bool {
        self.validator.volume.is_ephemeral
    }

    pub(super) fn stored_status(&self) -> Option<&'a RecoveryStatus> {
        self.validator.volume.recovery_status.as_ref()
    }

    pub(super) fn live_report(&self) -> Option<&'a Report> {
        self.pod.and(self.validator.polled.ledger_report.as_ref())
    }

    /// Returns whether the pod's ledger is advancing, or `None` if the leader has not polled the pod.
    pub(super) fn progress(&self) -> Option<LedgerProgress> {
        self.pod.and(self.validator.polled.progress)
    }

    /// Returns `true` if the pod could provide a live report, but the leader has not polled it yet.
    pub(super) fn awaits_first_poll(&self) -> bool {
        self.start.is_some() && self.is_serving() && self.validator.has_sidecar && self.progress().is_none()
    }

    /// Returns `true` if stopping the validator could halt a working network.
    ///
    /// Readiness alone is not enough, because a kubelet can mark a pod as not Ready while it is closing ledgers.
    pub(super) fn may_close_ledgers(&self) -> bool {
        self.validator.is_voting()
            || self
                .progress()
                .is_some_and(|progress| progress != LedgerProgress::Stalled)
    }

    /// Returns the pod's volume report, whether or not the pod has started since.
    pub(super) fn volume_report(&self) -> Option<&'a VolumeReport> {
        self.start?.report.as_ref().map(|(report, _)| report)
    }

    /// Returns the state of the external archives at the time of the volume report. Without a report, they appear
    /// empty.
    pub(super) fn archives(&self) -> Archives {
        self.volume_report()
            .and_then(|report| report.archives)
            .unwrap_or_default()
    }

    /// Returns the state of the backup at the time of the volume report.
    pub(super) fn backup(&self) -> Option<BackupContents> {
        self.volume_report()?.backup
    }

    /// Returns the state of the trusted archives at the time of the volume report.
    ///
    /// They count only on a network with outside validators. Any other network's history is known from its own volumes,
    /// archives and backup.
    pub(super) fn trusted_archives(&self) -> Option<TrustedArchives> {
        self.volume_report()?.trusted.filter(|_| self.has_outside_keys)
    }

    /// Returns the last ledger that a trusted archive is known to have, or 0.
    pub(super) fn trusted_checkpoint(&self) -> u32 {
        let archives = self.trusted_archives();
        archives.and_then(|archives| archives.checkpoint).unwrap_or(0)
    }

    /// Returns what the pod's permit tells it to find in a trusted archive, until stellar-core runs.
    pub(super) fn awaited_evidence(&self) -> Option<Evidence> {
        match self.start?.permit.as_ref()?.role {
            Role::Await(evidence) if !self.is_serving() && self.startup_ledger().is_some() => Some(evidence),
            _ => None,
        }
    }

    /// Returns the ledger that the pod's permit tells it to restore.
    pub(super) fn restore_target(&self) -> Option<Ledger> {
        match self.start?.permit.as_ref()?.role {
            Role::Restore(ledger) => Some(ledger),
            Role::Start | Role::Resume | Role::Follow(_) | Role::Await(_) => None,
        }
    }

    /// Returns the volume report and its time, if the validator is active and waiting for a start permit.
    pub(super) fn waiting_report(&self) -> Option<&'a (VolumeReport, Timestamp)> {
        let report = self.start?.report.as_ref()?;
        if !self.is_active() || self.is_running() {
            return None;
        }

        Some(report)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting_report().is_some()
    }

    /// Returns `true` if the pod has a start permit but has not acted on it yet.
    pub(super) fn has_unused_permit(&self) -> bool {
        let start = self.start;
        start.is_some_and(|start| start.permit.is_some() && start.started.is_none())
    }

    /// Returns how and when the `await-ledger` container let the pod start.
    pub(super) fn started(&self) -> Option<&'a (Started, Timestamp)> {
        self.start?.started.as_ref()
    }

    /// Returns `true` if the pod is running stellar-core, or is about to.
    pub(super) fn is_running(&self) -> bool {
        match self.start {
            Some(start) => start.started.is_some() || start.permit.is_some(),
            // A pod without `await-ledger` never waits, so it counts as running once it has rendered its config.
            None => self
                .pod
                .is_some_and(|pod| pod.rendered.is_some() || pod.started.is_some()),
        }
    }

    /// Returns the last ledger that the pod found on its volume at startup.
    ///
    /// Returns `None` in these cases:
    ///
    /// - The pod has not reported yet, or could not read its volume.
    /// - The volume was already verified, so the pod needed no permit and reported no ledger.
    /// - The pod has voted since it started, so the volume has moved past the reported ledger.
    pub(super) fn startup_ledger(&self) -> Option<Ledger> {
        let (Some(pod), Some((started, started_at))) = (self.pod, self.started()) else {
            return self.volume_report()?.ledger;
        };

        // A pod that has never voted has been not Ready since before `started_at`. A later `silent_since` therefore
        // shows that the pod has voted and then stopped.
        let stopped_voting_after_start = pod.silent_since.is_some_and(|since| since > *started_at);
        if pod.voting_since.is_some() || stopped_voting_after_start {
            return None;
        }

        started.ledger
    }

    /// Returns the ledger that represents the validator in a comparison, or `None` if no current report has one.
    pub(super) fn ledger_to_compare(&self) -> Option<Ledger> {
        match self.startup_ledger() {
            // Restarting the pod to get a volume report would delete ephemeral data, so use the live report instead.
            None if self.is_ephemeral() => Some(self.live_report()?.ledger),
            ledger => ledger,
        }
    }

    /// Returns the highest ledger that is remembered from live reports, including those of a pod that has stopped.
    pub(super) fn highest_live_ledger(&self) -> Option<Ledger> {
        self.live_ledger_in_status().max(self.validator.polled.last_ledger)
    }

    /// Returns the live ledger that was saved in the status when stellar-core stopped.
    pub(super) fn live_ledger_in_status(&self) -> Option<Ledger> {
        Ledger::from_status(self.stored_status()?.last_reported.as_ref()?)
    }

    /// Returns the public key of the validator's source, if the pod is a follower or has a permit to become one.
    pub(super) fn followed_key(&self) -> Option<&'a str> {
        if let Some((started, _)) = self.started() {
            return started.follows.as_deref();
        }

        match &self.start?.permit.as_ref()?.role {
            Role::Follow(source) => Some(&source.key),
            Role::Start | Role::Resume | Role::Restore(_) | Role::Await(_) => None,
        }
    }

    pub(super) fn is_follower(&self) -> bool {
        self.followed_key().is_some()
    }

    /// Returns `true` if the pod follows a source that was already closing ledgers, as opposed to the source of a plan.
    ///
    /// Only the permit for a plan names the source's last ledger, because a voting source keeps advancing.
    pub(super) fn follows_a_voter(&self) -> bool {
        let permit = self.start.and_then(|start| start.permit.as_ref());
        permit.is_some_and(|permit| matches!(&permit.role, Role::Follow(source) if source.ledger.is_none()))
    }

    /// Returns the public keys that used the validator's volume before its current key.
    pub(super) fn earlier_keys(&self) -> &'a [String] {
        if let Some((started, _)) = self.started() {
            &started.earlier_keys
        } else if let Some(report) = self.volume_report() {
            &report.earlier_keys
        } else {
            &[]
        }
    }

    /// Returns `true` if the data is still on the PVC for which it was verified, and has not been copied to another.
    pub(super) fn has_original_pvc(&self) -> bool {
        // A pod that gets a start permit saves its PVC's UID in a file on the volume, and later pods report that UID.
        // Data that was copied to a new PVC therefore reports the old UID. A follower that has not caught up reports no
        // UID, because it may have forgotten votes.
        let reported_uid = self.volume_report().and_then(|report| report.claim.as_ref());
        reported_uid.is_some() && reported_uid == self.volume.map(|volume| &volume.uid)
    }

    /// Returns `true` if the validator remembers all of its votes, as far as the operator can tell.
    ///
    /// A recovery plan relies on intact validators to prove that it loses no ledger. Normally, a validator is intact if
    /// it still has the PVC with which it voted, and that PVC is not behind the last live ledger.
    pub(super) fn is_intact(&self) -> bool {
        // Ephemeral data has no PVC to check, and lasts only as long as its pod. A pod that still has a
        // `startup_ledger` began with an unverified volume and has not voted since, so it remembers no votes.
        if self.is_ephemeral() {
            return self.is_running() && self.startup_ledger().is_none();
        }

        if self.may_be_rolled_back() {
            return false;
        }

        // Data that was restored to another PVC may lack the latest votes, and a PVC that never voted has none.
        let has_voted_with_pvc = self.has_original_pvc() && self.volume.is_some_and(Volume::was_used_to_vote);
        has_voted_with_pvc && self.volume_reaches_ledger_before_stop()
    }

    /// Returns `true` if the pod has reported a ledger, and the volume lacks no ledger that was seen before the stop.
    fn volume_reaches_ledger_before_stop(&self) -> bool {
        let Some(volume_ledger) = self.startup_ledger() else {
            return false;
        };

        self.ledger_before_stop()
            .is_none_or(|ledger| ledger.number < volume_ledger.number || ledger == volume_ledger)
    }

    /// Returns the highest ledger that the validator's previous pod was seen to reach.
    ///
    /// Suppose that the previous pod stopped at ledger 100, and the new pod is running and has reached 101. The highest
    /// live ledger is now 101, so only the status still says 100.
    fn ledger_before_stop(&self) -> Option<Ledger> {
        if self.is_running() {
            self.live_ledger_in_status()
        } else {
            self.highest_live_ledger()
        }
    }

    /// Returns `true` if the user may have reverted the data to a snapshot without replacing the PVC.
    ///
    /// Normally, a request for a comparison finds the validator running, and the operator replaces its pod for an
    /// inspection. If the pod was not created for an inspection, the validator was already stopped, and the user had
    /// the chance to revert its volume. The PVC's UID would not reveal that, so the operator assumes the worst.
    fn may_be_rolled_back(&self) -> bool {
        let started_without_inspection = self.start.is_some_and(|start| !start.is_for_inspection());
        self.is_comparison_requested() && started_without_inspection && Clause::RequestShowsRollback.applies()
    }

    /// Returns `true` if the StatefulSet records a vote, or the status records that the validator has had ledgers.
    ///
    /// The status survives a suspension. Besides votes, it counts ledgers on the volume, in an archive or in a backup.
    pub(super) fn has_recorded_history(&self) -> bool {
        let is_stored = self.stored_status().is_some_and(|stored| stored.has_voted);
        self.validator.has_voted_since_joining() || (is_stored && Clause::StatusRemembersVotes.applies())
    }

    /// Returns `true` if the user has changed the written quorum set since the validator last voted.
    pub(super) fn has_edited_set(&self) -> bool {
        let recorded_digest = self.volume.and_then(|volume| volume.record.as_ref()?.written.as_ref());
        match (recorded_digest, self.validator.quorum_set.as_deref()) {
            (Some(digest), Some(set)) => *digest != quorum_set_digest(set),
            _ => false,
        }
    }
}
