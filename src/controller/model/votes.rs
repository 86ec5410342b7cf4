//! What a decision about upgrades knows beside a [`Snapshot`](super::snapshot::Snapshot), and the condition `Upgraded`.

use std::collections::{BTreeMap, BTreeSet};

use strum::{IntoStaticStr, VariantArray};

use crate::crd::Network;
use crate::crd::upgrades::{LedgerStatus, Upgrades};
use crate::peers::NodeId;
use crate::util::text::plain;

/// The type of the condition.
pub(crate) const CONDITION: &str = "Upgraded";

#[derive(Clone, Debug, Default)]
pub(crate) struct Votes {
    /// The field `upgrades` of each validator that has it, or why it cannot be read.
    pub(crate) wishes: BTreeMap<NodeId, Result<Upgrades, String>>,
    /// What the status of each validator says now.
    pub(crate) stored: BTreeMap<NodeId, UpgradeStatus>,
    /// The pods whose `health` container arms upgrades, by uid, each with the annotation that it has.
    pub(crate) pods: BTreeMap<String, Option<String>>,
    /// The nodes of private networks, of any type. Empty while nobody wants an upgrade.
    pub(crate) programs: Vec<Program>,
}

/// The program that a node runs.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) node: NodeId,
    pub(crate) network: Network,
    /// The tag of its image.
    pub(crate) version: String,
    /// Whether a pod of an earlier spec still exists, which may have another version.
    pub(crate) is_replaced: bool,
}

/// The part of a status that concerns upgrades.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UpgradeStatus {
    pub(crate) ledger: Option<LedgerStatus>,
    pub(crate) condition: Option<Upgraded>,
}

/// The condition without its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Upgraded {
    pub(crate) reason: UpgradedReason,
    pub(crate) message: String,
    pub(crate) generation: Option<i64>,
}

impl Upgraded {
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

impl Votes {
    /// The validators whose condition is expected to change soon.
    pub(crate) fn pending(&self) -> BTreeSet<&NodeId> {
        let is_settled = |node: &NodeId| {
            let condition = self.stored.get(node).and_then(|stored| stored.condition.as_ref());
            condition
                .is_some_and(|condition| matches!(condition.reason, UpgradedReason::Applied | UpgradedReason::Expired))
        };
        self.wishes.keys().filter(|node| !is_settled(node)).collect()
    }
}
