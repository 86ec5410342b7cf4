//! Summarises the conditions that the StellarNode controller wrote for a node.
//!
//! Discovery reports whether a validator's rollout is complete, which also depends on the controller's work. The two
//! loops are independent, so discovery reads the controller's progress back from the node's status.

use super::conditions::{ConditionType, Degraded, Finding, Stalled};
use crate::crd::{Condition, StellarNode};

/// How far the StellarNode controller has come in applying a node's spec, and for which generation of that spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Verdict {
    /// The node's generation when the conditions were read.
    pub generation: Option<i64>,
    /// The generation that the controller last reconciled, if any.
    pub observed: Option<i64>,
    pub progress: Progress,
}

/// How far the controller has come with a node's objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Progress {
    /// The objects match the spec, or only wait for a restart slot.
    #[default]
    Done,
    /// The objects are being created or replaced. Contains the message of the `Progressing` condition.
    Moving(String),
    /// The user has to act. Contains the condition that gives the cause, and its message.
    Stalled(Stalled, String),
}

/// A condition whose status is `True`.
struct TrueCondition<'a> {
    reason: &'a str,
    message: &'a str,
}

impl Verdict {
    /// Reads the verdict from the node's status.
    pub fn of(node: &StellarNode) -> Self {
        let progress = Progress::from_conditions(|condition_type| {
            let condition = find_condition(node, condition_type).filter(|condition| condition.status == "True")?;
            Some(TrueCondition {
                reason: &condition.reason,
                message: &condition.message,
            })
        });

        Self {
            generation: node.metadata.generation,
            observed: find_condition(node, ConditionType::Ready).and_then(|ready| ready.observed_generation),
            progress,
        }
    }
}

fn find_condition(node: &StellarNode, condition_type: ConditionType) -> Option<&Condition> {
    let conditions = &node.status.as_ref()?.conditions;
    conditions
        .iter()
        .find(|condition| condition.r#type == condition_type.as_str())
}

impl Progress {
    /// Derives the progress from conditions that the controller has computed but not yet written.
    pub fn found(findings: &[Finding]) -> Self {
        Self::from_conditions(|condition_type| {
            let finding = findings
                .iter()
                .find(|finding| finding.condition() == condition_type && finding.status)?;
            Some(TrueCondition {
                reason: finding.reason.as_str(),
                message: &finding.message,
            })
        })
    }

    fn from_conditions<'a>(find_true: impl Fn(ConditionType) -> Option<TrueCondition<'a>>) -> Self {
        if let Some(invalid) = find_true(ConditionType::ConfigInvalid) {
            return Self::Stalled(Stalled::ConfigInvalid, invalid.message.to_owned());
        }

        // A validator can vote without a history archive, so that alone does not stall a rollout.
        let no_archive: &str = Degraded::NoArchive.into();
        if let Some(degraded) = find_true(ConditionType::Degraded)
            && degraded.reason != no_archive
        {
            return Self::Stalled(Stalled::Degraded, degraded.message.to_owned());
        }

        match find_true(ConditionType::Progressing) {
            Some(progressing) => Self::Moving(progressing.message.to_owned()),
            None => Self::Done,
        }
    }
}
