//! The `Ledger` condition, which reports halts, forks and the progress of a recovery on a private network.
//!
//! The condition is absent while there is nothing to report.

use strum::{IntoStaticStr, VariantArray};

use super::conditions::Statement;
use crate::crd::{Condition, StellarNode};
use crate::util::text::plain;

/// The type of the condition.
pub(crate) const CONDITION: &str = "Ledger";

/// The reasons of the condition. `docs/recovery.md` explains each of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, IntoStaticStr, VariantArray)]
pub(crate) enum LedgerReason {
    /// The pod is waiting while the ledgers of its group are compared.
    Comparing,
    /// The validator is waiting for validators outside its group, whose state the operator cannot see.
    AwaitingNetwork,
    /// A recovery plan is waiting for the user's confirmation.
    NeedsConfirmation,
    /// A recovery plan is being carried out.
    Recovering,
    /// The validator trusts a single other validator until its next restart.
    Following,
    /// No quorum is voting, and the operator will not recover the network on its own.
    Halted,
    /// Two validators have different ledgers with the same number.
    Forked,
    /// An external archive or the backup has newer ledgers than the volumes, and cannot be restored.
    ArchiveAhead,
    /// The plan may lose ledgers, and an external archive or the backup cannot be read.
    ArchiveUnreadable,
    /// The validator's archive is ahead of the running network, or the backup has a different history than the volumes.
    ForeignArchive,
    /// The pod started with a new seed, so the user must replace the old public key in any written quorum set.
    NewSeed,
    /// A Horizon or RPC node is waiting for the network's first checkpoint.
    AwaitingCheckpoint,
    /// The captive core of an unready Horizon or RPC pod is catching up.
    CatchingUp,
    /// The captive core of an unready Horizon or RPC pod responds, but reports no catch-up.
    NotServing,
    /// A Horizon or RPC node stays stopped until the user resets its data.
    NeedsReset,
}

impl LedgerReason {
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }

    /// Returns `true` if an external archive or a backup prevents the validator from starting.
    pub(crate) fn is_about_archive(self) -> bool {
        matches!(
            self,
            Self::ArchiveAhead | Self::ArchiveUnreadable | Self::ForeignArchive
        )
    }
}

pub(crate) type LedgerCondition = Statement<LedgerReason>;

impl LedgerCondition {
    pub(crate) fn new(reason: LedgerReason, message: &str) -> Self {
        Self {
            reason,
            message: plain(message),
        }
    }

    /// Parses the condition from the node's status. Returns `None` if it is absent or has an unknown reason.
    pub(crate) fn from_node(node: &StellarNode) -> Option<Self> {
        let stored = stored(node)?;
        let mut reasons = LedgerReason::VARIANTS.iter().copied();
        Some(Self {
            reason: reasons.find(|reason| reason.as_str() == stored.reason)?,
            message: stored.message.clone(),
        })
    }
}

/// Returns the unparsed condition from the node's status.
pub(crate) fn stored(node: &StellarNode) -> Option<&Condition> {
    let conditions = &node.status.as_ref()?.conditions;
    conditions.iter().find(|condition| condition.r#type == CONDITION)
}

/// Returns the command line that recovers the halted group with the given peer list.
pub(crate) fn recover_command(namespace: &str, peer_list: &str) -> String {
    let mut command = format!("stellar-operator recover --namespace {namespace}");
    if peer_list != crate::labels::DEFAULT_PEERS_CONFIG_MAP {
        command += &format!(" --group {peer_list}");
    }
    command
}
