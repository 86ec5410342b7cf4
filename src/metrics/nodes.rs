//! The conditions of StellarNodes, counted.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prometheus_client::encoding::EncodeLabelSet;

/// What the counted StellarNodes have in common. All but the namespace come from fixed sets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, EncodeLabelSet)]
pub struct NodeCondition {
    pub namespace: String,
    pub node_type: &'static str,
    pub condition: &'static str,
    pub status: &'static str,
    pub reason: &'static str,
}

/// The number of StellarNodes with each condition.
pub type NodeCounts = BTreeMap<NodeCondition, usize>;

/// Counts that the first scrape computes. Most decisions are replaced before any scrape.
pub(super) type LazyCounts = LazyLock<NodeCounts, Box<dyn FnOnce() -> NodeCounts + Send>>;

/// Namespace and name of the volume claim of each node.
type Claims = Vec<(String, String)>;
pub(super) type LazyPvcs = LazyLock<Claims, Box<dyn FnOnce() -> Claims + Send>>;
