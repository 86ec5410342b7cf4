//! One validator, with what its pod and its volume claim say about its ledger.

use jiff::Timestamp;

use crate::controller::model::snapshot::{Pod, Validator};
use crate::controller::model::starts::{Stage, Start, Starts};
use crate::controller::model::volumes::Volume;
use crate::ledger::Ledger;
use crate::ledger::live::Report;
use crate::ledger::start::{Holding, Order, Role, Started};

#[derive(Clone, Copy, Debug)]
pub(super) struct Party<'a> {
    pub(super) validator: &'a Validator,
    /// Its pod, unless that terminates.
    pub(super) pod: Option<&'a Pod>,
    /// `None` without such a pod, and for a pod of an earlier release.
    pub(super) start: Option<&'a Start>,
    pub(super) live: Option<&'a Report>,
    /// Its claim; `None` without one, and where the claims were not read.
    pub(super) volume: Option<&'a Volume>,
    /// Its request by the annotation `stellar.org/recover`.
    pub(super) request: Option<&'a str>,
    pub(super) is_ephemeral: bool,
}

impl<'a> Party<'a> {
    pub(super) fn new(validator: &'a Validator, starts: &'a Starts) -> Self {
        let pod = validator.pod.as_ref().filter(|pod| !pod.deleting);
        Self {
            validator,
            pod,
            start: pod.and_then(|pod| starts.pods.get(&pod.uid)),
            live: pod.and_then(|pod| starts.live.get(&pod.uid)),
            volume: None,
            request: starts.requests.get(&validator.id).map(String::as_str),
            is_ephemeral: starts.ephemeral.contains(&validator.id),
        }
    }

    pub(super) fn key(&self) -> Option<&'a str> {
        self.validator.public_key.as_deref()
    }

    fn waiting(&self) -> Option<(&'a Holding, Timestamp, Option<&'a Order>)> {
        match &self.start?.stage {
            Stage::Waiting { holding, since, order } => Some((holding, *since, order.as_ref())),
            Stage::Before | Stage::Started(..) => None,
        }
    }

    /// The report of a pod that waits for an order.
    pub(super) fn holding(&self) -> Option<&'a Holding> {
        let (holding, _, order) = self.waiting()?;
        (order.is_none() && self.validator.is_wanted()).then_some(holding)
    }

    /// Whether its pod has an order that it has not obeyed yet.
    pub(super) fn has_order(&self) -> bool {
        self.waiting().is_some_and(|(.., order)| order.is_some())
    }

    pub(super) fn waits_since(&self) -> Option<Timestamp> {
        self.holding().and(self.waiting()).map(|(_, since, _)| since)
    }

    pub(super) fn started(&self) -> Option<(&'a Started, Timestamp)> {
        match &self.start?.stage {
            Stage::Started(started, at) => Some((started, *at)),
            Stage::Before | Stage::Waiting { .. } => None,
        }
    }

    /// Whether its pod runs stellar-core, or is about to.
    pub(super) fn runs(&self) -> bool {
        match self.start {
            Some(_) => self.started().is_some() || self.has_order(),
            None => self.pod.is_some_and(|pod| pod.rendered.or(pod.started).is_some()),
        }
    }

    /// The ledger that its pod reported before its start, as long as the pod has not voted since.
    pub(super) fn reported(&self) -> Option<Ledger> {
        if let Some((holding, ..)) = self.waiting() {
            return holding.ledger;
        }
        let (pod, (started, at)) = self.pod.zip(self.started())?;
        let has_voted = pod.voting_since.is_some() || pod.silent_since.is_some_and(|since| since > at);
        started.ledger.filter(|_| !has_voted)
    }

    /// The ledger that counts in a comparison. A restart would delete ephemeral data, so there the running pod tells.
    pub(super) fn ledger(&self) -> Option<Ledger> {
        let live = self.live.filter(|_| self.is_ephemeral);
        self.reported().or(live.map(|live| live.ledger))
    }

    /// The public key of the only validator that its pod trusts.
    pub(super) fn follows(&self) -> Option<&'a str> {
        match self.waiting().and_then(|(.., order)| order).map(|order| &order.role) {
            Some(Role::Follow(newest)) => Some(&newest.key),
            Some(Role::Start | Role::Resume) => None,
            None => self.started()?.0.follows.as_deref(),
        }
    }

    /// The other public keys that ran with its volume.
    pub(super) fn earlier_keys(&self) -> &'a [String] {
        let waiting = self.waiting().map(|(holding, ..)| &holding.earlier_keys);
        let keys = waiting.or_else(|| Some(&self.started()?.0.earlier_keys));
        keys.map_or(&[], Vec::as_slice)
    }

    /// Whether it waits on the volume that it ran with. It remembers its votes, so it is safe at any ledger.
    pub(super) fn is_intact(&self) -> bool {
        let marked = self.holding().and_then(|holding| holding.claim.as_ref());
        marked.is_some() && marked == self.volume.map(|volume| &volume.uid)
    }

    /// Whether a person asked to stop exactly this pod.
    pub(super) fn is_asked_to_stop(&self) -> bool {
        self.pod.is_some_and(|pod| self.request == Some(&pod.uid))
    }

    /// Whether a person's request replaces its pod. That includes a waiting pod: otherwise the request would stop it
    /// right after its start.
    pub(super) fn must_answer(&self) -> bool {
        self.is_asked_to_stop() && self.is_replaceable()
    }

    /// Whether a person asked for a comparison, and its pod has not started from one since.
    pub(super) fn is_asked(&self) -> bool {
        let is_for_request = self
            .start
            .zip(self.request)
            .is_some_and(|(start, one)| start.is_for(one));
        self.is_asked_to_stop() || (is_for_request && !self.runs())
    }

    /// Whether its StatefulSet records that it has voted. A suspension clears that.
    pub(super) fn has_voted(&self) -> bool {
        let workload = self.validator.workload.as_ref();
        let record = workload.and_then(|workload| workload.member.as_ref());
        record.is_some_and(|record| !record.never_voted)
    }

    /// Whether its pod is not that of its spec, and a new one would be.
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
        differs && self.is_replaceable() && !workload.waits_for_person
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
