//! The messages between the containers `report-ledger` and `await-ledger`, and the operator.
//!
//! The containers speak by their termination messages, and the operator by annotations of the pod. So the pod needs no
//! API rights, and no NetworkPolicy is in the way. Both containers end with success: the kubelet keeps that message for
//! the life of the pod, and forgets that of a failed run.

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::backup::{BackupContents, Name};
use crate::peers::NodeId;

/// The exit code with which `await-ledger` reports in a pod without `report-ledger` (`EX_TEMPFAIL` of `sysexits.h`). The
/// kubelet starts it again, and then it waits.
pub(crate) const REPORTED_EXIT_CODE: u8 = 75;

/// The reason in a line of its log with which stellar-core ends.
pub(crate) fn find_fatal_error(line: &str) -> Option<&str> {
    let marks = ["Got an exception: ", "current exception: ", "fatal error "];
    marks.iter().find_map(|mark| line.get(line.find(mark)?..))
}

/// What the volume of a waiting pod holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VolumeReport {
    /// `None` if stellar-core cannot read it, which does not make it empty.
    pub(crate) ledger: Option<Ledger>,
    /// Whether it has a marker. The volume of an earlier release has none.
    pub(crate) is_marked: bool,
    /// The uid of the claim under which it last ran with its own quorum set.
    pub(crate) claim: Option<String>,
    /// Other public keys that ran with it.
    pub(crate) earlier_keys: Vec<String>,
    /// Absent without such archives, and up to format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archives: Option<Archives>,
    /// Absent without `history.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<BackupContents>,
    /// The variable or the file that keeps the backup from being read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) culprit: Option<Box<Name>>,
}

/// What the archives outside of its volume hold to which a validator would publish.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Archives {
    /// The last ledger of their newest checkpoint; 0 without one.
    pub(crate) checkpoint: u32,
    /// Whether one of them could not be read.
    pub(crate) has_unread: bool,
}

/// Lets a waiting pod start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartPermit {
    /// The uid of the pod: a copy from a backup must not obey.
    pub(crate) pod: String,
    /// The ledger that the pod reported.
    pub(crate) ledger: Option<Ledger>,
    /// The uid of its claim, for the marker.
    pub(crate) claim: Option<String>,
    pub(crate) role: Role,
    /// The digest of the request for a comparison that this order answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    /// The number of a ledger that the voting validators have reached, if they have told it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reached: Option<u32>,
}

impl StartPermit {
    pub(crate) fn is_for(&self, pod: &str, ledger: Option<Ledger>) -> bool {
        self.pod == pod && self.ledger == ledger
    }
}

/// How a validator starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Role {
    /// As its config says.
    Start,
    /// The same, without its saved vote for the open ledger. That vote names a quorum set which may be gone.
    Resume,
    /// The same from this ledger, which it takes from its backup first.
    Restore(Ledger),
    /// It trusts only one other validator.
    Follow(Source),
}

/// The validator that the others follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) node: NodeId,
    pub(crate) key: String,
    /// The ledger at which it has stopped; `None` while it closes ledgers.
    pub(crate) ledger: Option<u32>,
    /// The port of the archive on its volume.
    pub(crate) history: Option<u16>,
    /// Whether its backup ends at that ledger. It may have no saved votes then, and only its archive leads there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restored: bool,
}

/// How a pod went on: the message of the container with exit code 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Started {
    /// What its volume held; `None` if it needed no order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ledger: Option<Ledger>,
    /// The public key of the only validator that it trusts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) follows: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier_keys: Vec<String>,
    /// Whether the pod before ran with the first of those.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_new_seed: bool,
    /// The [`Report`](crate::peers::Report) of the peers that came with its order. It replaces that of `render-config`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) loaded: Option<String>,
}
