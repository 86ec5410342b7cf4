//! What a decision about upgrades knows, and the condition `Upgraded`.

use strum::{IntoStaticStr, VariantArray};

use crate::crd::Network;
use crate::crd::upgrades::{LedgerStatus, Upgrades};
use crate::peers::NodeId;
use crate::util::text::plain;

/// The type of the condition.
pub(crate) const CONDITION: &str = "Upgraded";

/// What the spec, pod and status of one validator say about upgrades.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpgradeState {
    /// Its field `upgrades`, or why that cannot be read.
    pub(crate) desired: Option<Result<Upgrades, String>>,
    pub(crate) stored_status: UpgradeStatus,
    /// Whether the `health` container of its pod arms upgrades.
    pub(crate) can_arm: bool,
    /// The annotation of that pod.
    pub(crate) parameters: Option<String>,
}

/// The program that a node runs.
#[derive(Clone, Debug)]
pub(crate) struct NodeVersion {
    pub(crate) node: NodeId,
    pub(crate) network: Network,
    /// The tag of its image.
    pub(crate) version: String,
    /// Whether a pod of an earlier spec still exists, which may have another version.
    pub(crate) has_outdated_pod: bool,
}

/// The part of a status that concerns upgrades.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UpgradeStatus {
    pub(crate) ledger: Option<LedgerStatus>,
    pub(crate) condition: Option<UpgradedCondition>,
}

/// The condition without its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UpgradedCondition {
    pub(crate) reason: UpgradedReason,
    pub(crate) message: String,
    pub(crate) generation: Option<i64>,
}

impl UpgradedCondition {
    pub(crate) fn new(reason: UpgradedReason, message: &str, generation: Option<i64>) -> Self {
        Self {
            reason,
            message: plain(message),
            generation,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
pub(crate) enum UpgradedReason {
    Applied,
    Armed,
    Waiting,
    Refused,
    ProtocolZero,
    NotReported,
    Expired,
}

impl UpgradedReason {
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }

    pub(crate) fn status(self) -> &'static str {
        match self {
            Self::Applied => "True",
            Self::NotReported => "Unknown",
            Self::Armed | Self::Waiting | Self::Refused | Self::ProtocolZero | Self::Expired => "False",
        }
    }
}

impl UpgradeState {
    /// Whether its condition is expected to change soon.
    pub(crate) fn is_pending(&self) -> bool {
        let reason = self.stored_status.condition.as_ref().map(|condition| condition.reason);
        self.desired.is_some() && !matches!(reason, Some(UpgradedReason::Applied | UpgradedReason::Expired))
    }
}
