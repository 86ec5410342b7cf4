//! The data behind the `nodes` and `volume_claim` gauges.
//!
//! Planning cycles are far more frequent than scrapes, so these values are computed only when a scrape needs them.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prometheus_client::encoding::EncodeLabelSet;

/// The labels of the `nodes` gauge. All values except the namespace come from fixed sets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
pub struct NodeCondition {
    pub namespace: String,
    pub node_type: &'static str,
    pub condition: &'static str,
    pub status: &'static str,
    pub reason: &'static str,
}

/// The number of StellarNodes and user-managed nodes with each condition.
pub type NodeCounts = BTreeMap<NodeCondition, usize>;

/// Node counts that are computed by the first scrape that reads them.
pub(super) type LazyCounts = LazyLock<NodeCounts, Box<dyn FnOnce() -> NodeCounts + Send>>;

/// The namespace and name of each node's PVC.
type Pvcs = Vec<(String, String)>;
pub(super) type LazyPvcs = LazyLock<Pvcs, Box<dyn FnOnce() -> Pvcs + Send>>;
