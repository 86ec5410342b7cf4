//! One type for all conditions, and the severity of each reason.
//!
//! `Stalled`, `peers` and `wait` learn only here what needs a person.

use std::collections::HashMap;
use std::sync::LazyLock;

use strum::VariantArray as _;

use super::conditions::{ConditionType, Degraded, Finding, PeersReady, PodBlocked, Reason, UpdatePending, Voting};
use super::ledger_condition::{self, LedgerCondition, LedgerReason};
use super::problems::{Problem, ProblemReason};
use super::upgrade_votes::{self, UpgradedCondition, UpgradedReason};
use crate::crd::{self, StellarNode};
use Severity::{Healthy, NeedsUser, Waiting};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    Healthy,
    /// It passes by itself.
    Waiting,
    NeedsUser,
}

/// A condition of any type, without time and generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Condition<'a> {
    pub(crate) r#type: &'static str,
    pub(crate) status: &'static str,
    pub(crate) reason: &'static str,
    pub(crate) message: &'a str,
    pub(crate) severity: Severity,
    /// Whether the log and an Event report it when it begins.
    pub(crate) warns: bool,
}

impl<'a> Condition<'a> {
    /// The conditions in the status of a node that the operator can have written.
    pub(crate) fn stored(node: &'a StellarNode) -> impl Iterator<Item = (Self, &'a crd::Condition)> {
        let all = node.status.iter().flat_map(|status| &status.conditions);
        all.filter_map(|stored| {
            let known = *KNOWN.get(&[&*stored.r#type, &*stored.status, &*stored.reason])?;
            Some((known.saying(&stored.message), stored))
        })
    }

    pub(crate) fn has_type(&self, r#type: ConditionType) -> bool {
        self.r#type == r#type.as_str()
    }

    /// What tells kstatus of this condition: `Stalled` if it needs a person, and else `Reconciling`.
    pub(crate) fn as_kstatus(self) -> Self {
        let r#type = if self.severity == NeedsUser {
            ConditionType::Stalled
        } else {
            ConditionType::Reconciling
        };
        Self {
            r#type: r#type.as_str(),
            status: "True",
            reason: self.r#type,
            warns: false,
            ..self
        }
    }

    /// What is left of `Voting=True` if only a probe of somebody else says so; `None` for any other condition.
    pub(crate) fn as_unverified_voting(self) -> Option<Self> {
        (self.has_type(ConditionType::Voting) && self.status == "True").then_some(Self {
            status: "Unknown",
            ..self
        })
    }

    fn saying(self, message: &'a str) -> Self {
        Self { message, ..self }
    }
}

/// Each condition without its message, by type, status and reason.
static KNOWN: LazyLock<HashMap<[&str; 3], Condition<'static>>> = LazyLock::new(|| {
    let released = Reason::all().into_iter();
    let all = released
        .flat_map(|reason| [true, false].map(|status| of_reason(reason, status)))
        .chain(LedgerReason::VARIANTS.iter().copied().map(of_ledger))
        .chain(UpgradedReason::VARIANTS.iter().copied().map(of_upgrade))
        .chain(ProblemReason::VARIANTS.iter().copied().map(of_trouble));
    let progress = all
        .clone()
        .filter(|one| one.severity > Healthy)
        .map(Condition::as_kstatus);
    all.chain(progress)
        .chain(of_reason(Voting::PodReady.into(), true).as_unverified_voting())
        .map(|one| ([one.r#type, one.status, one.reason], one))
        .collect()
});

fn of_reason(reason: Reason, status: bool) -> Condition<'static> {
    let when = |holds: bool, severity| if holds { severity } else { Healthy };
    let severity = match reason {
        // Another condition says why these do not hold.
        Reason::Ready(_)
        | Reason::Joined(_)
        | Reason::PeerGroupJoined(_)
        | Reason::Voting(Voting::PodReady | Voting::PodNotReady | Voting::CatchingUp)
        | Reason::PeersReady(
            PeersReady::Loaded
            | PeersReady::Linked
            | PeersReady::NotConnected
            | PeersReady::RestartPending
            | PeersReady::NotJoined
            | PeersReady::NotReported,
        ) => when(!status, Waiting),
        Reason::Reachable(_)
        | Reason::Voting(Voting::LeftBehind)
        | Reason::PeersReady(PeersReady::ListUnreadable | PeersReady::NetworkConflict | PeersReady::NotOurs) => {
            when(!status, NeedsUser)
        }
        Reason::Progressing(_)
        | Reason::Reconciling(_)
        | Reason::PodBlocked(PodBlocked::AwaitsQuorumSet)
        | Reason::Degraded(Degraded::NoArchive)
        | Reason::UpdatePending(
            UpdatePending::WaitsForTurn | UpdatePending::Rolling | UpdatePending::NotWritten | UpdatePending::Drifted,
        ) => when(status, Waiting),
        Reason::ConfigInvalid(_)
        | Reason::Degraded(_)
        | Reason::PodBlocked(_)
        | Reason::RolloutStalled(_)
        | Reason::SeedInUse(_)
        | Reason::Stalled(_)
        | Reason::UpdatePending(_) => when(status, NeedsUser),
    };
    Condition {
        r#type: ConditionType::from(reason).as_str(),
        status: if status { "True" } else { "False" },
        reason: reason.as_str(),
        message: "",
        severity,
        warns: false,
    }
}

fn of_ledger(reason: LedgerReason) -> Condition<'static> {
    use LedgerReason as R;
    let (severity, warns) = match reason {
        R::NewSeed => (Healthy, true),
        R::Comparing | R::Following | R::AwaitingCheckpoint => (Waiting, false),
        R::Recovering => (Waiting, true),
        R::NeedsConfirmation
        | R::NeedsReset
        | R::Halted
        | R::Forked
        | R::ArchiveAhead
        | R::ArchiveUnreadable
        | R::ForeignArchive => (NeedsUser, true),
    };
    Condition {
        r#type: ledger_condition::CONDITION,
        status: if severity == Healthy { "True" } else { "False" },
        reason: reason.as_str(),
        message: "",
        severity,
        warns,
    }
}

/// A vote can be weeks ahead, so no rollout waits for one.
fn of_upgrade(reason: UpgradedReason) -> Condition<'static> {
    use UpgradedReason as R;
    let (severity, warns) = match reason {
        R::Applied | R::Armed | R::Waiting | R::NotReported | R::Expired => (Healthy, false),
        R::ProtocolZero => (Healthy, true),
        R::Refused => (NeedsUser, true),
    };
    Condition {
        r#type: upgrade_votes::CONDITION,
        status: reason.status(),
        reason: reason.as_str(),
        message: "",
        severity,
        warns,
    }
}

fn of_trouble(reason: ProblemReason) -> Condition<'static> {
    Condition {
        r#type: reason.condition_type(),
        status: "False",
        reason: reason.as_str(),
        message: "",
        severity: NeedsUser,
        warns: true,
    }
}

impl<'a> From<&'a Finding> for Condition<'a> {
    fn from(finding: &'a Finding) -> Self {
        let mut condition = of_reason(finding.reason, finding.status).saying(&finding.message);
        condition.warns = finding.warns;
        // Such as a pod whose volume is still being made.
        if condition.has_type(ConditionType::PodBlocked) && !finding.warns {
            condition.severity = Waiting;
        }
        condition
    }
}

impl<'a> From<&'a LedgerCondition> for Condition<'a> {
    fn from(note: &'a LedgerCondition) -> Self {
        of_ledger(note.reason).saying(&note.message)
    }
}

impl<'a> From<&'a UpgradedCondition> for Condition<'a> {
    fn from(upgraded: &'a UpgradedCondition) -> Self {
        of_upgrade(upgraded.reason).saying(&upgraded.message)
    }
}

impl<'a> From<&'a Problem> for Condition<'a> {
    fn from(trouble: &'a Problem) -> Self {
        of_trouble(trouble.reason).saying(&trouble.message)
    }
}
