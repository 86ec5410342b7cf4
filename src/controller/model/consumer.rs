//! A Horizon or SorobanRpc of a private network.

use crate::crd::{RecoveryStatus, ServerHold};
use crate::ledger::Ledger;
use crate::peers::NodeId;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Consumer {
    pub(crate) node: NodeId,
    pub(crate) uid: String,
    /// The short hash of its network.
    pub(crate) network: String,
    /// The uid of each pod that has not ended, and its address.
    pub(crate) pods: Vec<(String, Option<String>)>,
    pub(crate) data: PersistentData,
    /// The last ledger that one of its pods reported.
    pub(crate) last_ledger: Option<Ledger>,
    /// The ledger that all of them report now.
    pub(crate) current_ledger: Option<Ledger>,
    /// The stored `status.recovery`.
    pub(crate) recovery_status: Option<RecoveryStatus>,
    /// The plan for which a person has deleted its data.
    pub(crate) reset_for_plan: Option<String>,
}

impl Consumer {
    pub(crate) fn hold(&self) -> Option<&ServerHold> {
        self.recovery_status.as_ref()?.hold.as_ref()
    }
}

/// What outlives its pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PersistentData {
    Nothing,
    /// A volume or database with which this StellarNode has never been Ready.
    Unused,
    Used,
}
