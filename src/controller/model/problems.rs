//! The conditions `StorageHealthy`, `ProtocolSupported` and `BackupCurrent`, and their inputs. Each is False, or absent.
//!
//! They have their own type: other programs may match all variants of the released conditions. No other decision reads
//! them, so a false claim restarts nobody.

use std::collections::BTreeMap;

use strum::{IntoStaticStr, VariantArray};

use crate::crd::{Condition, Network, StellarNode};
use crate::kubernetes::quantity::Quantity;
use crate::ledger::diagnostics::Diagnostics;
use crate::peers::NodeId;
use crate::util::text::{plain, truncate};

pub(crate) const STORAGE: &str = "StorageHealthy";
pub(crate) const PROTOCOL: &str = "ProtocolSupported";
pub(crate) const BACKUP: &str = "BackupCurrent";

/// The types of the conditions.
pub(crate) const CONDITIONS: [&str; 3] = [STORAGE, PROTOCOL, BACKUP];

/// Most characters of a message. A stored one may be anybody's.
const LONGEST_MESSAGE: usize = 700;

/// Their reasons; `docs/status.md` has a sentence for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, IntoStaticStr, VariantArray)]
pub(crate) enum ProblemReason {
    BytesLow,
    InodesLow,
    VolumeFull,
    DataCorrupt,
    ReleaseTooOld,
    PeersAreNewer,
    BackupStale,
    ForeignBackup,
    BackupMisconfigured,
    BackupDamaged,
}

impl ProblemReason {
    pub(crate) fn as_str(self) -> &'static str {
        self.into()
    }

    pub(crate) fn condition_type(self) -> &'static str {
        match self {
            Self::BytesLow | Self::InodesLow | Self::VolumeFull | Self::DataCorrupt => STORAGE,
            Self::ReleaseTooOld | Self::PeersAreNewer => PROTOCOL,
            Self::BackupStale | Self::ForeignBackup | Self::BackupMisconfigured | Self::BackupDamaged => BACKUP,
        }
    }

    /// Why it keeps a pod from being Ready; `None` if it only warns.
    pub(crate) fn not_ready_cause(self) -> Option<&'static str> {
        match self {
            Self::BytesLow
            | Self::InodesLow
            | Self::BackupStale
            | Self::ForeignBackup
            | Self::BackupMisconfigured
            | Self::BackupDamaged => None,
            Self::VolumeFull => Some("its volume is full"),
            Self::DataCorrupt => Some("its data is corrupt"),
            Self::ReleaseTooOld => Some("its release is too old"),
            Self::PeersAreNewer => Some("its release is probably too old"),
        }
    }

    /// The reason in the status of a node that keeps its pod from being Ready.
    pub(crate) fn find_blocking(node: &StellarNode) -> Option<Self> {
        let mut reasons = stored(node).map(|(reason, _)| reason);
        reasons.find(|reason| reason.not_ready_cause().is_some())
    }
}

/// One of the conditions, without its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) reason: ProblemReason,
    pub(crate) message: String,
}

impl Problem {
    pub(crate) fn new(reason: ProblemReason, message: &str) -> Self {
        Self {
            reason,
            message: truncate(plain(message), LONGEST_MESSAGE),
        }
    }

    /// Those in the status of a node.
    pub(crate) fn all_from_node(node: &StellarNode) -> Vec<Self> {
        let all = stored(node).map(|(reason, condition)| Self::new(reason, &condition.message));
        all.collect()
    }
}

fn stored(node: &StellarNode) -> impl Iterator<Item = (ProblemReason, &Condition)> {
    let conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions
        .filter(|one| CONDITIONS.contains(&&*one.r#type))
        .filter_map(|one| {
            let mut reasons = ProblemReason::VARIANTS.iter().copied();
            let reason =
                reasons.find(|reason| (reason.condition_type(), reason.as_str()) == (&*one.r#type, &*one.reason))?;
            Some((reason, one))
        })
}

/// A node and one of its pods, in which there may be trouble.
#[derive(Clone, Debug)]
pub(crate) struct DiagnosticsTarget {
    pub(crate) node: NodeId,
    pub(crate) network: Network,
    /// The protocol that `spec.version` names.
    pub(crate) release_protocol: Option<u32>,
    /// The size of the volume that a validator asks for.
    pub(crate) volume_size: Option<Quantity>,
    /// What its status says now.
    pub(crate) stored_problems: Vec<Problem>,
    /// The uid of the pod.
    pub(crate) pod_uid: String,
    pub(crate) is_ready: bool,
    /// Where its `health` container answers; `None` if it has none.
    pub(crate) sidecar: Option<(String, u16)>,
    /// What a container that uses the volume said when it failed.
    pub(crate) termination_message: Option<String>,
}

/// The answer of each pod that was asked, by its uid; `None` if it gives none.
pub(crate) type DiagnosticsByPod = BTreeMap<String, Option<Diagnostics>>;
