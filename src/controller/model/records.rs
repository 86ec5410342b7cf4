//! The state that the operator persists for each validator, as JSON annotations on its StatefulSet.
//!
//! These records survive both pod restarts and a change of leader. A [`View`] identifies the peers that a pod loads from
//! the peer list when it starts.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::peers::View;

/// The `stellar.org/member` annotation: when the validator joined its group, and its last known address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberRecord {
    /// When the validator first served its peer port.
    pub joined: Timestamp,
    pub port: u16,
    pub address: String,
    /// When the validator got this address.
    pub since: Timestamp,
    /// When the validator stopped having a running pod with an address. `None` while it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<Timestamp>,
    /// Whether the validator has not voted since it joined. Records from older releases lack this field. They default to
    /// `false`, which is safe: restarts wait for any member that may have voted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_voted: bool,
}

/// The `stellar.org/last-restart` annotation, which prevents a second restart for the same view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRestart {
    /// When the slot for this restart was granted.
    pub at: Timestamp,
    /// The view that the new pod was meant to load.
    pub view: View,
    /// The pod that the restart was meant to replace. Records from older releases lack this field.
    #[serde(default, rename = "podUID", skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
}

/// The `stellar.org/loaded-peers` annotation: the view that a pod is assumed to have, if it does not report its view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssumedLoad {
    #[serde(rename = "podUID")]
    pub pod_uid: String,
    pub view: View,
}
