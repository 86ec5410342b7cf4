//! The condition `Ledger` of a node on a private network. It is absent while there is nothing to say.
//!
//! It has its own type: other programs may match all variants of the released conditions.

use strum::{IntoStaticStr, VariantArray};

use crate::crd::{Condition, StellarNode};
use crate::util::text::plain;

/// The type of the condition.
pub(crate) const CONDITION: &str = "Ledger";

/// What stands before the hash of a plan in a message. The `recover` of format 3 looks for it.
const PLAN: &str = " Plan: ";

/// Its reasons; the manual has a sentence for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
pub(crate) enum LedgerReason {
    Comparing,
    NeedsConfirmation,
    Recovering,
    Following,
    Halted,
    Forked,
    ArchiveAhead,
    ArchiveUnreadable,
    ForeignArchive,
    NewSeed,
    /// Of a Horizon or SorobanRpc.
    AwaitingCheckpoint,
    /// Likewise.
    NeedsReset,
}

impl LedgerReason {
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }

    /// Whether an external archive keeps the validator from starting.
    pub(crate) fn is_about_archive(self) -> bool {
        matches!(
            self,
            Self::ArchiveAhead | Self::ArchiveUnreadable | Self::ForeignArchive
        )
    }
}

/// The condition without its timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LedgerCondition {
    pub(crate) reason: LedgerReason,
    pub(crate) message: String,
}

impl LedgerCondition {
    pub(crate) fn new(reason: LedgerReason, message: &str) -> Self {
        Self {
            reason,
            message: plain(message),
        }
    }

    /// A plan that a person has to confirm, with the hash that does so.
    pub(crate) fn needs_confirmation(message: &str, hash: &str) -> Self {
        Self::new(LedgerReason::NeedsConfirmation, &format!("{message}{PLAN}{hash}"))
    }

    /// The condition in the status of a node.
    pub(crate) fn from_node(node: &StellarNode) -> Option<Self> {
        let stored = stored(node)?;
        let mut reasons = LedgerReason::VARIANTS.iter().copied();
        Some(Self {
            reason: reasons.find(|reason| reason.as_str() == stored.reason)?,
            message: stored.message.clone(),
        })
    }
}

pub(crate) fn stored(node: &StellarNode) -> Option<&Condition> {
    let conditions = &node.status.as_ref()?.conditions;
    conditions.iter().find(|one| one.r#type == CONDITION)
}

/// The command that brings back the halted network of a group.
pub(crate) fn recover_command(namespace: &str, list: &str) -> String {
    let group = match list == crate::labels::DEFAULT_PEERS_CONFIG_MAP {
        true => String::new(),
        false => format!(" --group {list}"),
    };
    format!("stellar-operator recover --namespace {namespace}{group}")
}
