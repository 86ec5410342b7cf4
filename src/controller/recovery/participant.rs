//! One validator, with what its pod, its volume claim and its status say about its ledger.

use jiff::Timestamp;

use super::start_gate::Clause;
use crate::controller::model::roster::{Details, Roster};
use crate::controller::model::snapshot::{Pod, Validator};
use crate::controller::model::starts::{ComparisonRequest, LedgerProgress, StartState};
use crate::controller::model::volumes::{Volume, quorum_set_digest};
use crate::crd::RecoveryStatus;
use crate::ledger::Ledger;
use crate::ledger::backup::BackupContents;
use crate::ledger::live::Report;
use crate::ledger::start::{Archives, Role, Started, VolumeReport};

#[derive(Clone, Copy, Debug)]
pub(super) struct Participant<'a> {
    pub(super) validator: &'a Validator,
    /// Its pod, unless that terminates.
    pub(super) pod: Option<&'a Pod>,
    /// `None` without such a pod, and for a pod without `await-ledger`.
    pub(super) start: Option<&'a StartState>,
    /// Its claim; `None` without one, and where the claims were not read.
    pub(super) volume: Option<&'a Volume>,
    pub(super) details: &'a Details,
}

impl<'a> Participant<'a> {
    pub(super) fn new(validator: &'a Validator, roster: &'a Roster) -> Self {
        Self::with_details(validator, roster.get(&validator.id))
    }

    pub(super) fn with_details(validator: &'a Validator, details: &'a Details) -> Self {
        let pod = validator.pod.as_ref().filter(|pod| !pod.deleting);
        Self {
            validator,
            pod,
            start: pod.and(details.volume.start.as_ref()),
            volume: None,
            details,
        }
    }

    pub(super) fn key(&self) -> Option<&'a str> {
        self.validator.public_key.as_deref()
    }

    pub(super) fn is_ephemeral(&self) -> bool {
        self.details.volume.is_ephemeral
    }

    pub(super) fn stored_status(&self) -> Option<&'a RecoveryStatus> {
        self.details.volume.recovery_status.as_ref()
    }

    pub(super) fn live_report(&self) -> Option<&'a Report> {
        self.pod.and(self.details.polled.ledger_report.as_ref())
    }

    pub(super) fn progress(&self) -> Option<LedgerProgress> {
        self.pod.and(self.details.polled.progress)
    }

    /// Whether its stellar-core serves its peers, and the leader has not asked it yet.
    pub(super) fn awaits_first_poll(&self) -> bool {
        let can_answer = |pod: &Pod| pod.ready && self.details.has_sidecar;
        self.start.is_some() && self.pod.is_some_and(can_answer) && self.progress().is_none()
    }

    /// Whether a stop could halt a network that works. A kubelet can lose Ready while ledgers close.
    pub(super) fn may_close_ledgers(&self) -> bool {
        self.validator.is_voting() || self.progress().is_some_and(|pace| pace != LedgerProgress::Stalled)
    }

    /// What its pod has said of its volume, whether or not it has started since.
    pub(super) fn volume_report(&self) -> Option<&'a VolumeReport> {
        self.start?.report.as_ref().map(|(report, _)| report)
    }

    /// What its external archives held then.
    pub(super) fn archives(&self) -> Archives {
        self.volume_report()
            .and_then(|report| report.archives)
            .unwrap_or_default()
    }

    /// What its backup held then.
    pub(super) fn backup(&self) -> Option<BackupContents> {
        self.volume_report()?.backup
    }

    /// The ledger that its pod was told to take from the backup.
    pub(super) fn restore_target(&self) -> Option<Ledger> {
        match self.start?.permit.as_ref()?.role {
            Role::Restore(ledger) => Some(ledger),
            Role::Start | Role::Resume | Role::Follow(_) => None,
        }
    }

    /// The report of a pod that waits for an order, and its time.
    pub(super) fn waiting_report(&self) -> Option<&'a (VolumeReport, Timestamp)> {
        let report = self.start?.report.as_ref();
        report.filter(|_| self.validator.is_wanted() && !self.is_running())
    }

    /// Whether its pod has an order that it has not obeyed yet.
    pub(super) fn has_unused_permit(&self) -> bool {
        let start = self.start;
        start.is_some_and(|start| start.permit.is_some() && start.started.is_none())
    }

    pub(super) fn started(&self) -> Option<&'a (Started, Timestamp)> {
        self.start?.started.as_ref()
    }

    /// Whether its pod runs stellar-core, or is about to.
    pub(super) fn is_running(&self) -> bool {
        match self.start {
            Some(start) => start.started.is_some() || start.permit.is_some(),
            None => self.pod.is_some_and(|pod| pod.rendered.or(pod.started).is_some()),
        }
    }

    /// The ledger that its pod reported before its start, as long as the pod has not voted since.
    pub(super) fn startup_ledger(&self) -> Option<Ledger> {
        let Some((pod, (started, at))) = self.pod.zip(self.started()) else {
            return self.volume_report()?.ledger;
        };
        let has_voted = pod.voting_since.is_some() || pod.silent_since.is_some_and(|since| since > *at);
        started.ledger.filter(|_| !has_voted)
    }

    /// The ledger that counts in a comparison. A restart would delete ephemeral data, so there the running pod tells.
    pub(super) fn ledger(&self) -> Option<Ledger> {
        let live = self.live_report().filter(|_| self.is_ephemeral());
        self.startup_ledger().or(live.map(|live| live.ledger))
    }

    /// The highest ledger that a stellar-core of this validator has reported since it last voted, or before it stopped.
    pub(super) fn last_live_ledger(&self) -> Option<Ledger> {
        self.stored_live_ledger().max(self.details.polled.last_ledger)
    }

    pub(super) fn stored_live_ledger(&self) -> Option<Ledger> {
        Ledger::from_status(self.stored_status()?.last_reported.as_ref()?)
    }

    /// The public key of the only validator that its pod trusts.
    pub(super) fn followed_key(&self) -> Option<&'a str> {
        match (self.started(), &self.start?.permit) {
            (Some((started, _)), _) => started.follows.as_deref(),
            (None, Some(order)) => match &order.role {
                Role::Follow(source) => Some(&source.key),
                Role::Start | Role::Resume | Role::Restore(_) => None,
            },
            (None, None) => None,
        }
    }

    /// Whether it follows a validator that went on meanwhile. Its next pod needs an order then.
    pub(super) fn follows_a_voter(&self) -> bool {
        let role = self
            .start
            .and_then(|start| start.permit.as_ref())
            .map(|order| &order.role);
        matches!(role, Some(Role::Follow(source)) if source.ledger.is_none())
    }

    /// The other public keys that ran with its volume.
    pub(super) fn earlier_keys(&self) -> &'a [String] {
        let started = self.started().map(|(started, _)| &started.earlier_keys);
        let keys = started.or_else(|| Some(&self.volume_report()?.earlier_keys));
        keys.map_or(&[], Vec::as_slice)
    }

    /// Whether it has the claim with which it last ran with its own quorum set.
    pub(super) fn has_original_pvc(&self) -> bool {
        let marked = self.volume_report().and_then(|report| report.claim.as_ref());
        marked.is_some() && marked == self.volume.map(|volume| &volume.uid)
    }

    /// Whether it remembers all its votes, as far as anything shows: it has the claim with which it voted, and no less
    /// than the ledger that it last reported. A request for a validator that does not run is how a person tells of a
    /// rollback, which that ledger may be too old to show.
    pub(super) fn is_intact(&self) -> bool {
        if self.is_ephemeral() {
            return self.is_running() && self.startup_ledger().is_none();
        }
        let is_complete = |own: Ledger| {
            let last = self
                .last_live_ledger()
                .filter(|_| !self.is_running())
                .or(self.stored_live_ledger());
            last.is_none_or(|last| last.number < own.number || last == own)
        };
        let was_stopped = self.start.is_some_and(|start| !start.is_for_inspection());
        if self.is_comparison_requested() && was_stopped && Clause::RequestShowsRollback.applies() {
            return false;
        }
        self.has_original_pvc()
            && self.volume.is_some_and(Volume::has_voted)
            && self.startup_ledger().is_some_and(is_complete)
    }

    fn request(&self) -> Option<&'a ComparisonRequest> {
        self.details.volume.comparison_request.as_ref()
    }

    /// The digest of a person's request for a comparison, and whether it is open. An order answers it, and so does a vote.
    /// The removal of its annotation does not.
    pub(super) fn last_request(&self) -> Option<(&'a str, bool)> {
        let stored = self.stored_status().and_then(|stored| stored.request.as_ref());
        let digest = match self.request() {
            Some(request) => &request.digest,
            None => &stored.filter(|_| Clause::RequestLasts.applies())?.digest,
        };
        let order = self.start.and_then(|start| start.permit.as_ref());
        let is_answered = stored.is_some_and(|stored| stored.digest == *digest && !stored.open)
            || order.is_some_and(|order| order.request.as_ref() == Some(digest))
            || (self.validator.is_wanted() && self.validator.is_voting() && !self.names_voter());
        (self.request().is_some() || !is_answered).then_some((digest, !is_answered))
    }

    fn has_open_request(&self) -> bool {
        self.validator.is_wanted() && self.last_request().is_some_and(|(_, is_open)| is_open)
    }

    fn names_its_pod(&self) -> bool {
        let both = self.request().zip(self.pod);
        both.is_some_and(|(request, pod)| request.pod_uid == pod.uid)
    }

    fn names_voter(&self) -> bool {
        self.names_its_pod() && self.request().is_some_and(|request| request.stops_voters)
    }

    /// Whether a person asked to stop exactly this pod.
    pub(super) fn is_stop_requested(&self) -> bool {
        self.is_running() && self.names_its_pod() && self.has_open_request()
    }

    /// The same, even if it closes ledgers.
    pub(super) fn is_forced_stop_requested(&self) -> bool {
        self.names_voter() && self.is_stop_requested()
    }

    /// Whether a person waits for a comparison of its volume. A request that comes back from a backup stops no pod.
    pub(super) fn is_comparison_requested(&self) -> bool {
        self.has_open_request() && (!self.is_running() || self.names_its_pod())
    }

    /// Whether its StatefulSet records that it has voted. A suspension clears that.
    pub(super) fn has_voted(&self) -> bool {
        let workload = self.validator.workload.as_ref();
        let record = workload.and_then(|workload| workload.member.as_ref());
        record.is_some_and(|record| !record.never_voted)
    }

    /// The same, or its status says so.
    pub(super) fn has_ever_voted(&self) -> bool {
        let is_stored = self.stored_status().is_some_and(|stored| stored.has_voted);
        self.has_voted() || (is_stored && Clause::TraceLasts.applies())
    }

    /// Whether a person has changed its written quorum set since it last voted.
    pub(super) fn has_edited_set(&self) -> bool {
        let recorded = self.volume.and_then(|volume| volume.record.as_ref()?.written.as_ref());
        let both = recorded.zip(self.validator.quorum_set.as_deref());
        both.is_some_and(|(recorded, set)| *recorded != quorum_set_digest(set))
    }

    /// Whether its pod is not that of its spec, and a new one would be. The kubelet may forget the report of a waiting
    /// pod of format 3, so that is outdated as well.
    pub(super) fn is_outdated(&self) -> bool {
        let Validator {
            workload: Some(workload),
            spec_hash: wanted @ Some(_),
            ..
        } = self.validator
        else {
            return false;
        };
        let differs = workload.spec_hash != *wanted || self.pod.is_some_and(|pod| workload.is_outdated(pod));
        (differs || self.waits_in_legacy_pod()) && self.is_replaceable() && !workload.waits_for_person
    }

    /// The same, or Kubernetes has not yet said whether its pod has the stored template.
    pub(super) fn may_be_outdated(&self) -> bool {
        let workload = self.validator.workload.as_ref();
        self.is_outdated() || workload.is_some_and(|workload| !workload.observed)
    }

    pub(super) fn waits_in_legacy_pod(&self) -> bool {
        self.waiting_report().is_some() && self.start.is_some_and(|start| start.is_legacy)
    }

    /// Whether the operator can give it the template of its spec.
    pub(super) fn is_replaceable(&self) -> bool {
        let validator = self.validator;
        let workload = validator.workload.as_ref();
        workload.is_some_and(|workload| workload.ours && workload.convertible)
            && validator.spec_hash.is_some()
            && validator.seed_held_by.is_none()
            && validator.made_quorum.as_ref().is_none_or(|made| made.present.is_some())
    }
}
