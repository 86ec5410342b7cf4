//! What the Lease of a network remembers beyond its slots, and what a waiting template would change.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::snapshot::ListId;
use crate::peers::NodeId;

/// Annotation [`ROLLOUT`](crate::labels::ROLLOUT). It outlives the validators that it names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RolloutRecord {
    /// The oldest first.
    pub(crate) changed: Vec<ChangedValidator>,
    pub(crate) deleted: Vec<DeletedValidator>,
    /// The beginning of each slot that it covers. Any other slot is from an earlier release, which leaves the record alone.
    pub(crate) slots: Vec<Timestamp>,
}

impl RolloutRecord {
    pub(crate) fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.deleted.is_empty()
    }
}

/// A voter that got a changed template in the present rollout of its group (rule R18).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangedValidator {
    pub(crate) group: ListId,
    pub(crate) node: NodeId,
    /// The uid of the slot's holder; `None` if that was gone before it came on record.
    pub(crate) uid: Option<String>,
    /// When its slot began.
    pub(crate) since: Timestamp,
    /// The key with which it voted; `None` for a pod without the sidecar.
    pub(crate) key: Option<String>,
    /// The hash or revision of the template that it had before. A return to that one is a revert.
    pub(crate) earlier: Option<String>,
    /// Whether it has voted elsewhere, or with a template that ends its protection. It may then be out of sight, and still run.
    #[serde(default, rename = "hasLeft")]
    pub(crate) has_left: bool,
}

/// The key of a deleted validator that a quorum set still names. It would otherwise look like one outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeletedValidator {
    pub(crate) group: ListId,
    pub(crate) key: String,
}

/// The two specs of a StellarNode whose template waits, as hashes that leave out peers and the quorum set.
#[derive(Clone, Debug)]
pub(crate) struct PendingUpdate {
    /// `None` for a template of an earlier release.
    pub(crate) from: Option<String>,
    pub(crate) to: String,
}
