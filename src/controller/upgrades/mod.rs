//! Which upgrades each validator votes for, and what its status says of them. Pure.
//!
//! Each validator votes for itself: the operator writes the parameters on its pod, and the `health` container arms
//! stellar-core. An upgrade cannot be undone, so on a private network a protocol waits until every node supports it
//! (`support`). No report is needed for any of that: reports only feed the status.
//!
//! The operator takes an expired vote off the pod. The sidecar of an earlier release would arm it for ever; without
//! parameters, any sidecar withdraws only its own vote.

mod support;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::model::roster::{Details, Roster};
use super::model::snapshot::{Snapshot, Validator};
use super::model::upgrade_votes::{NodeVersion, UpgradeStatus, UpgradedCondition, UpgradedReason};
use crate::crd::upgrades::{LedgerStatus, Protocol, Upgrades};
use crate::ledger::live::Report;
use crate::ledger::to_text;
use crate::ledger::upgrade::{EXPIRED_MESSAGE, Parameters, Progress};
use crate::peers::NodeId;
use crate::util::text::{plain, truncate};
use support::Support;

/// Most characters of a pod's words in a status.
const LONGEST: usize = 300;

const APPLIED: &str = "the ledger has its upgrades";

/// What one cycle writes about upgrades.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct UpgradePlan {
    /// The new annotation of each validator's pod; `None` removes it.
    pub(crate) parameters: Vec<(NodeId, Option<String>)>,
    /// The validators whose pods have not read their parameters yet.
    pub(crate) reminders: Vec<NodeId>,
    /// The status of each validator that is to have one.
    pub(crate) statuses: BTreeMap<NodeId, UpgradeStatus>,
}

pub(crate) fn plan(snapshot: &Snapshot, roster: &Roster, programs: &[NodeVersion]) -> UpgradePlan {
    let mut plan = UpgradePlan::default();
    let mut networks = BTreeMap::new();
    for validator in &snapshot.validators {
        let (id, pod) = (&validator.id, validator.pod.as_ref().filter(|pod| !pod.deleting));
        let Details {
            upgrades,
            polled: answers,
            ..
        } = roster.get(id);
        let (wish, report) = (upgrades.desired.as_ref(), pod.and(answers.ledger_report.as_ref()));
        let stored = Some(&upgrades.stored_status).filter(|stored| **stored != UpgradeStatus::default());
        let annotation = (pod.is_some() && upgrades.can_arm).then_some(&upgrades.parameters);
        if wish.is_none() && stored.is_none() && report.is_none() && annotation.is_none_or(Option::is_none) {
            continue;
        }
        let support = networks
            .entry((&id.namespace, &validator.network))
            .or_insert_with(|| Support::of(validator, snapshot, roster, programs));
        let voter = Voter {
            now: snapshot.now,
            validator,
            support,
            report,
            stored: stored.cloned().unwrap_or_default(),
            sidecar_supports_upgrades: pod.is_none() || annotation.is_some(),
        };
        let parameters = wish
            .and_then(|wish| wish.as_ref().ok())
            .filter(|wish| !voter.has_expired(wish))
            .map(|wish| voter.parameters(wish));
        let text = parameters.as_ref().map(to_text);
        // A field that cannot be read changes no vote.
        if annotation.is_some_and(|present| *present != text) && !matches!(wish, Some(Err(_))) {
            plan.parameters.push((id.clone(), text));
        } else if let (Some(_), Some(report)) = (annotation, report)
            && !report.ledger.is_genesis()
            && !matches!(wish, Some(Err(_)))
            && report.upgrades.vote.as_ref().map(|vote| vote.parameters.clone())
                != parameters.as_ref().map(Parameters::digest)
        {
            plan.reminders.push(id.clone());
        }
        let status = voter.status(wish);
        if status != UpgradeStatus::default() {
            plan.statuses.insert(id.clone(), status);
        }
    }
    plan
}

struct Voter<'a> {
    now: Timestamp,
    validator: &'a Validator,
    support: &'a Support,
    report: Option<&'a Report>,
    stored: UpgradeStatus,
    sidecar_supports_upgrades: bool,
}

impl Voter<'_> {
    fn parameters(&self, wish: &Upgrades) -> Parameters {
        if self.problem(wish).is_some() {
            return Parameters::default();
        }
        Parameters {
            protocol_version: wish
                .protocol_version
                .and_then(|protocol| self.support.allowed(protocol)),
            base_fee: wish.base_fee,
            base_reserve: wish.base_reserve,
            max_tx_set_size: wish.max_tx_set_size,
            soroban_settings_key: wish.soroban_settings_key.clone(),
            time: wish.time.as_ref().map_or(0, |time| time.0.as_second()),
        }
    }

    fn has_expired(&self, wish: &Upgrades) -> bool {
        wish.has_expired(&self.validator.network, self.now)
    }

    /// The webhook refuses these, but may have been down.
    fn problem(&self, wish: &Upgrades) -> Option<String> {
        let (field, message) = wish.problems(&self.validator.network).into_iter().next()?;
        Some(format!("upgrades.{field}: {message}"))
    }

    fn status(&self, wish: Option<&Result<Upgrades, String>>) -> UpgradeStatus {
        let reported = self.report.map(|report| LedgerStatus {
            protocol_version: report.protocol,
            armed: report
                .upgrades
                .armed
                .as_ref()
                .map(|armed| truncate(plain(armed), LONGEST)),
        });
        // Nobody asks the validator of a public network that has no upgrades.
        let is_asked = wish.is_some() || self.validator.network.is_private();
        let ledger = reported.or_else(|| self.stored.ledger.clone().filter(|_| is_asked));
        let finding = match wish {
            Some(Err(error)) => Some((UpgradedReason::Refused, format!("upgrades cannot be read: {error}"))),
            _ if ledger.as_ref().is_some_and(|ledger| self.stays_at_zero(ledger)) => Some((
                UpgradedReason::ProtocolZero,
                "the network stays at protocol 0, which takes no transaction of an SDK: add `upgrades: { protocolVersion: \
                 Newest }` to the validatorConfig of each validator"
                    .to_owned(),
            )),
            Some(Ok(wish)) => Some(self.finding(wish, ledger.as_ref().map(|ledger| ledger.protocol_version))),
            None => None,
        };
        let generation = self.validator.verdict.generation;
        let condition = finding.map(|(reason, message)| UpgradedCondition::new(reason, &message, generation));
        UpgradeStatus { ledger, condition }
    }

    fn stays_at_zero(&self, ledger: &LedgerStatus) -> bool {
        let is_private = self.validator.network.is_private();
        is_private && ledger.protocol_version == 0 && ledger.armed.is_none() && !self.support.is_wanted
    }

    /// `protocol` is that of the ledger, if known.
    fn finding(&self, wish: &Upgrades, protocol: Option<u32>) -> (UpgradedReason, String) {
        if self.has_expired(wish) {
            return self.after_expiry(wish, protocol);
        }
        if let Some(problem) = self.problem(wish) {
            return (UpgradedReason::Refused, problem);
        }
        if let (Some(Protocol::Number(wanted)), Some(protocol)) = (wish.protocol_version, protocol)
            && wanted < protocol
        {
            return (
                UpgradedReason::Refused,
                format!(
                    "upgrades.protocolVersion: {}",
                    Upgrades::downgrade_message(wanted, protocol)
                ),
            );
        }
        if !self.sidecar_supports_upgrades {
            let message = "its pod has no sidecar that can vote, and gets one with its next template";
            return (UpgradedReason::Waiting, message.to_owned());
        }
        let parameters = self.parameters(wish);
        let held = wish
            .protocol_version
            .and_then(|wanted| self.support.held(wanted, protocol));
        if let Some(held) = held.clone().filter(|_| parameters.protocol_version.is_none()) {
            return (UpgradedReason::Waiting, held);
        }
        let vote = self.report.and_then(|report| report.upgrades.vote.as_ref());
        let vote = vote.filter(|vote| vote.parameters == parameters.digest());
        if vote.is_some_and(|vote| vote.expired) {
            return self.after_expiry(wish, protocol);
        }
        match vote.map(|vote| &vote.progress) {
            Some(Progress::Refused(why)) => (UpgradedReason::Refused, truncate(why.clone(), LONGEST)),
            Some(Progress::Armed) => {
                let message =
                    "it votes for the upgrades in status.ledger.armed: they apply once a quorum votes for the same";
                (UpgradedReason::Armed, message.to_owned())
            }
            Some(Progress::Applied) => {
                let rest = held.map(|held| format!("; {held}")).unwrap_or_default();
                (UpgradedReason::Applied, format!("{APPLIED}{rest}"))
            }
            None => self.unreported(),
        }
    }

    /// The pod reports on no vote then. What it reported before stays true, and the ledger shows its protocol.
    fn after_expiry(&self, wish: &Upgrades, protocol: Option<u32>) -> (UpgradedReason, String) {
        let others = Parameters {
            protocol_version: None,
            ..self.parameters(wish)
        };
        let has_protocol = matches!(wish.protocol_version, Some(Protocol::Number(wanted)) if Some(wanted) <= protocol);
        match self.applied_before() {
            Some(applied) => applied,
            None if has_protocol && others.is_empty() => (UpgradedReason::Applied, APPLIED.to_owned()),
            None => (UpgradedReason::Expired, EXPIRED_MESSAGE.to_owned()),
        }
    }

    fn unreported(&self) -> (UpgradedReason, String) {
        self.applied_before().unwrap_or_else(|| {
            let message = "its pod has not reported on these upgrades yet; the operator asks it at port 11628";
            (UpgradedReason::NotReported, message.to_owned())
        })
    }

    /// Neither a restart nor the expiry takes back what was applied.
    fn applied_before(&self) -> Option<(UpgradedReason, String)> {
        let before = self.stored.condition.as_ref()?;
        let still_holds =
            before.reason == UpgradedReason::Applied && before.generation == self.validator.verdict.generation;
        still_holds.then(|| (before.reason, before.message.clone()))
    }
}
