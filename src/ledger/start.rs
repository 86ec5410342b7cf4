//! The messages between the container `await-ledger` and the operator.
//!
//! The container speaks by its termination messages, and the operator by annotations of the pod. So the pod needs no API
//! rights, and no NetworkPolicy is in the way.

use serde::{Deserialize, Serialize};

use super::Ledger;
use crate::peers::NodeId;

/// The exit code of the container with a [`Holding`] (`EX_TEMPFAIL` of `sysexits.h`). The kubelet starts it again, and
/// then it waits.
pub(crate) const REPORTED: u8 = 75;

/// What the volume of a waiting pod holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Holding {
    /// `None` if stellar-core cannot read it, which does not make it empty.
    pub(crate) ledger: Option<Ledger>,
    /// Whether it has a marker. The volume of an earlier release has none.
    pub(crate) is_marked: bool,
    /// The uid of the claim under which it last ran with its own quorum set.
    pub(crate) claim: Option<String>,
    /// Other public keys that ran with it.
    pub(crate) earlier_keys: Vec<String>,
}

/// Lets a waiting pod start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The uid of the pod: a copy from a backup must not obey.
    pub(crate) pod: String,
    /// The ledger that the pod reported.
    pub(crate) ledger: Option<Ledger>,
    /// The uid of its claim, for the marker.
    pub(crate) claim: Option<String>,
    pub(crate) role: Role,
}

impl Order {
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
    /// It trusts only the validator with the newest ledger.
    Follow(Newest),
}

/// The validator that the others follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Newest {
    pub(crate) node: NodeId,
    pub(crate) key: String,
    pub(crate) ledger: u32,
    /// The port of the archive on its volume.
    pub(crate) history: Option<u16>,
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
