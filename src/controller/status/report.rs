//! All that discovery says in the status of one node. Pure.

use std::cmp::Reverse;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::conditions::{are_stored, to_json};
use super::peers::PeersReport;
use super::stored_status;
use crate::controller::model::conditions::{ConditionType, Owner};
use crate::controller::model::ledger_condition::{self, LedgerCondition};
use crate::controller::model::problems::{self, Problem};
use crate::controller::model::severity::{Condition, Severity};
use crate::controller::model::upgrade_votes::{self, UpgradedCondition};
use crate::crd::{AddedStatus, NodeType, PeersStatus, RecoveryStatus, StellarNode};

/// The types that tell kstatus whether a node is done. Each reason is the condition that says more.
const PROGRESS: [ConditionType; 2] = [ConditionType::Reconciling, ConditionType::Stalled];
/// `readiness` knows from when these stall a validator.
const TIMED: [ConditionType; 2] = [ConditionType::PodBlocked, ConditionType::RolloutStalled];

/// Discovery's whole part of a status. What it lacks is removed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Report {
    pub(crate) base: PeersReport,
    pub(crate) ledger: Option<LedgerCondition>,
    pub(crate) upgraded: Option<UpgradedCondition>,
    pub(crate) problems: Vec<Problem>,
    /// Whether its pod is about to go, which may end what is wrong with it.
    pub(crate) is_pod_being_replaced: bool,
    /// Whether Ready is all that is known of its vote.
    pub(crate) has_foreign_probe: bool,
    pub(crate) added: AddedStatus,
    /// The `status.recovery` that the decision read.
    pub(crate) observed_recovery: Option<RecoveryStatus>,
}

impl From<PeersReport> for Report {
    fn from(base: PeersReport) -> Self {
        Self {
            base,
            ledger: None,
            upgraded: None,
            problems: Vec::new(),
            is_pod_being_replaced: false,
            has_foreign_probe: false,
            added: AddedStatus::default(),
            observed_recovery: None,
        }
    }
}

impl Report {
    /// All conditions.
    pub(crate) fn conditions(&self) -> Vec<Condition<'_>> {
        let findings = self.base.conditions.iter().map(Condition::from);
        let findings = findings.map(|one| {
            one.as_unverified_voting()
                .filter(|_| self.has_foreign_probe)
                .unwrap_or(one)
        });
        let (found, mut all): (Vec<_>, Vec<_>) = findings.partition(|one| PROGRESS.iter().any(|of| one.has_type(*of)));
        let found = found.first().copied();
        // The reason of a pending restart does not tell whether it waits for a person.
        for (cause, progress) in all.iter_mut().filter_map(|one| Some((one, found?))) {
            if cause.r#type == progress.reason {
                cause.severity = cause.severity.max(progress.severity);
            }
        }
        all.extend(self.ledger.iter().map(Condition::from));
        all.extend(self.upgraded.iter().map(Condition::from));
        all.extend(self.problems.iter().map(Condition::from));
        all.extend(self.progress(&all, found).filter(|_| self.base.tells_progress));
        all
    }

    /// The one condition among [`PROGRESS`]: the gravest, and among equals that of the ledger. `found` is that of its rollout.
    fn progress<'a>(&'a self, all: &[Condition<'a>], found: Option<Condition<'a>>) -> Option<Condition<'a>> {
        let ledger = self
            .ledger
            .iter()
            .map(Condition::from)
            .filter(|one| one.severity > Severity::Healthy);
        let faults = all.iter().copied().filter(|one| {
            one.severity == Severity::NeedsUser
                && !self.is_pod_being_replaced
                && !TIMED.iter().any(|of| one.has_type(*of))
        });
        let candidates = ledger
            .map(Condition::as_kstatus)
            .chain(found)
            .chain(faults.map(Condition::as_kstatus));
        candidates.min_by_key(|one| Reverse(one.severity))
    }

    /// A Horizon or SorobanRpc has no peers.
    fn peers(&self, node: &StellarNode) -> Option<&PeersStatus> {
        (node.spec.node_type == NodeType::Validator).then_some(&self.base.peers)
    }

    /// Whether the status of a node says all this already.
    pub(crate) fn is_stored(&self, node: &StellarNode, added: &AddedStatus) -> bool {
        let stored = stored_status(node);
        let owns = |name: &str| {
            let is_left = !self.base.tells_progress && PROGRESS.map(ConditionType::as_str).contains(&name);
            [ledger_condition::CONDITION, upgrade_votes::CONDITION].contains(&name)
                || problems::CONDITIONS.contains(&name)
                || (!is_left && ConditionType::owner_of(name, node.spec.node_type) == Some(Owner::Discovery))
        };
        *added == self.added
            && stored.peers.as_ref() == self.peers(node)
            && (self.base.observed.is_none() || stored.observed_generation == self.base.observed)
            && are_stored(&self.conditions(), &stored.conditions, self.base.generation, owns)
    }

    /// Whether the status only has an old number of known peers. That changes for a whole group with each validator
    /// that joins.
    pub(crate) fn is_stored_except_peer_count(&self, node: &StellarNode, added: &AddedStatus) -> bool {
        let stored = node.status.as_ref().and_then(|status| status.peers.as_ref());
        stored.is_some_and(|stored| {
            let mut without = self.clone();
            without.base.peers.known = stored.known;
            without.is_stored(node, added)
        })
    }

    /// The status to apply.
    pub(crate) fn to_patch(&self, node: &StellarNode, now: Timestamp) -> Value {
        let mut part = json!(self.added);
        let stored = stored_status(node);
        part["conditions"] = to_json(&self.conditions(), &stored.conditions, self.base.generation, now);
        if let Some(peers) = self.peers(node) {
            part["peers"] = json!(peers);
        }
        if let Some(observed) = self.base.observed {
            part["observedGeneration"] = json!(observed);
        }
        part
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::model::conditions::{Finding, Reason, Reconciling, Stalled};
    use crate::controller::model::ledger_condition::LedgerReason;
    use crate::controller::model::upgrade_votes::UpgradedReason;
    use crate::controller::samples::at;
    use crate::crd::CompleteNode;

    fn report(ledger: Option<LedgerReason>, upgraded: Option<UpgradedReason>, other: Option<Reason>) -> Report {
        let base = PeersReport {
            peers: PeersStatus::default(),
            conditions: Vec::from_iter(other.map(|reason| Finding::new(reason, true, "other"))),
            generation: Some(1),
            tells_progress: true,
            observed: Some(1),
        };
        Report {
            ledger: ledger.map(|reason| LedgerCondition::new(reason, "ledger")),
            upgraded: upgraded.map(|reason| UpgradedCondition::new(reason, "upgraded", Some(1))),
            ..base.into()
        }
    }

    #[test]
    fn ledger_and_upgraded_tell_whether_a_person_is_needed() {
        use LedgerReason::*;
        let (refused, armed) = (Some(UpgradedReason::Refused), Some(UpgradedReason::Armed));
        let (paused, rolls) = (Some(Stalled::PeersReady.into()), Some(Reconciling::PeersReady.into()));
        for (ledger, upgraded, other, expected) in [
            (Some(NeedsConfirmation), None, rolls, "Stalled Ledger"),
            (Some(Halted), refused, paused, "Stalled Ledger"),
            (Some(Forked), None, None, "Stalled Ledger"),
            (Some(Comparing), None, None, "Reconciling Ledger"),
            (Some(Recovering), None, None, "Reconciling Ledger"),
            (Some(Following), None, rolls, "Reconciling Ledger"),
            (Some(Following), None, paused, "Stalled PeersReady"),
            (Some(Comparing), refused, rolls, "Stalled Upgraded"),
            (Some(NewSeed), armed, None, ""),
            (None, None, rolls, "Reconciling PeersReady"),
        ] {
            let mut report = report(ledger, upgraded, other);
            let progress = |report: &Report| {
                let mut all = report.conditions();
                all.retain(|found| ["Stalled", "Reconciling"].contains(&found.r#type) && found.status == "True");
                let said: Vec<_> = all
                    .iter()
                    .map(|found| format!("{} {}", found.r#type, found.reason))
                    .collect();
                said.concat()
            };
            assert_eq!(progress(&report), expected, "{ledger:?} {upgraded:?}");
            report.base.tells_progress = false;
            assert_eq!(progress(&report), "", "another operator has the nodes");
        }
    }

    #[test]
    fn each_trouble_stalls_a_validator_unless_its_pod_is_being_replaced() {
        for reason in <problems::ProblemReason as strum::VariantArray>::VARIANTS {
            for (is_replaced, expected) in [
                (false, ("Stalled", reason.condition_type())),
                (true, ("Reconciling", "Progressing")),
            ] {
                let report = Report {
                    problems: vec![Problem::new(*reason, "")],
                    is_pod_being_replaced: is_replaced,
                    ..report(None, None, Some(Reconciling::Progressing.into()))
                };
                let progress = report.conditions().pop().unwrap();
                assert_eq!((progress.r#type, progress.reason), expected);
            }
        }
    }

    #[test]
    fn each_part_is_written_once_and_can_disappear() {
        let node = |status: Value| -> CompleteNode {
            let spec = json!({ "nodeType": "Validator", "network": "A b", "version": "27" });
            serde_json::from_value(json!({ "metadata": {}, "spec": spec, "status": status })).unwrap()
        };
        let with = |added: Value| Report {
            added: serde_json::from_value(added).unwrap(),
            ..report(None, None, None)
        };
        let reports = [
            report(None, None, None),
            report(Some(LedgerReason::NewSeed), None, None),
            report(None, Some(UpgradedReason::NotReported), None),
            Report {
                problems: vec![Problem::new(problems::ProblemReason::BytesLow, "")],
                ..report(None, None, None)
            },
            with(json!({ "ledger": { "protocolVersion": 27 } })),
            with(json!({ "recovery": { "phase": "Halted" } })),
        ];
        for written in &reports {
            let stored = node(written.to_patch(&node(Value::Null).base, at(0)));
            for next in &reports {
                assert_eq!(next.is_stored(&stored.base, &stored.added.status), next == written);
            }
        }
    }
}
