//! Compares the conditions that a node is to have with the stored ones, and writes them as JSON. Pure.

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::controller::model::conditions::Finding;
use crate::controller::model::ledger_note::{self, LedgerCondition};
use crate::controller::model::troubles::Trouble;
use crate::controller::model::votes::{self, Upgraded, UpgradedReason};
use crate::crd::Condition;

/// A condition of any type that a node is to have, without time and generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Desired<'a> {
    pub(crate) r#type: &'static str,
    pub(crate) status: &'static str,
    pub(crate) reason: &'static str,
    pub(crate) message: &'a str,
    /// Whether the log and an Event report it when it begins.
    pub(crate) warns: bool,
}

impl<'a> From<&'a Finding> for Desired<'a> {
    fn from(finding: &'a Finding) -> Self {
        Self {
            r#type: finding.condition().as_str(),
            status: if finding.status { "True" } else { "False" },
            reason: finding.reason.as_str(),
            message: &finding.message,
            warns: finding.warns,
        }
    }
}

impl<'a> From<&'a LedgerCondition> for Desired<'a> {
    fn from(LedgerCondition { reason, message }: &'a LedgerCondition) -> Self {
        Self {
            r#type: ledger_note::CONDITION,
            status: reason.status(),
            reason: reason.as_str(),
            message,
            warns: reason.warns(),
        }
    }
}

impl<'a> From<&'a Upgraded> for Desired<'a> {
    fn from(Upgraded { reason, message, .. }: &'a Upgraded) -> Self {
        Self {
            r#type: votes::CONDITION,
            status: reason.status(),
            reason: reason.as_str(),
            message,
            warns: matches!(reason, UpgradedReason::Refused | UpgradedReason::ProtocolZero),
        }
    }
}

impl<'a> From<&'a Trouble> for Desired<'a> {
    fn from(Trouble { reason, message }: &'a Trouble) -> Self {
        Self {
            r#type: reason.condition(),
            status: "False",
            reason: reason.as_str(),
            message,
            warns: true,
        }
    }
}

impl Desired<'_> {
    /// The stored condition of this type.
    pub(super) fn find<'s>(&self, stored: &'s [Condition]) -> Option<&'s Condition> {
        stored.iter().find(|condition| condition.r#type == self.r#type)
    }
}

/// Whether the stored conditions of the types that a manager `owns` are exactly the desired ones.
pub(super) fn are_stored(
    desired: &[Desired<'_>],
    stored: &[Condition],
    generation: Option<i64>,
    owns: impl Fn(&str) -> bool,
) -> bool {
    let is_same = |new: &Desired<'_>| {
        new.find(stored).is_some_and(|old| {
            (&*old.status, &*old.reason, &*old.message) == (new.status, new.reason, new.message)
                && old.observed_generation == generation
        })
    };
    let stays = |old: &Condition| desired.iter().any(|new| new.r#type == old.r#type) || !owns(&old.r#type);
    stored.iter().all(stays) && desired.iter().all(is_same)
}

/// The conditions to write. A transition time changes only with the status.
pub(super) fn to_json(desired: &[Desired<'_>], stored: &[Condition], generation: Option<i64>, now: Timestamp) -> Value {
    let conditions = desired.iter().map(|new| {
        let same = new.find(stored).filter(|old| old.status == new.status);
        let since = same.and_then(|old| old.last_transition_time.as_ref());
        json!({
            "type": new.r#type,
            "status": new.status,
            "reason": new.reason,
            "message": new.message,
            // Kubernetes timestamps are in whole seconds.
            "lastTransitionTime": since.map_or(now, |time| time.0).strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            "observedGeneration": generation,
        })
    });
    conditions.collect()
}
