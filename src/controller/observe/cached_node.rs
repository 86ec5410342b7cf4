//! A StellarNode as its cache holds it.

use std::sync::Arc;

use serde::{Deserialize, Deserializer};

use crate::crd::complete::{read_both, stellar_node_resource};
use crate::crd::{AddedFields, GuardedNode};

/// A [`CompleteNode`](crate::crd::CompleteNode) whose base may be unreadable. The base is shared, because snapshots tell
/// by its address whether it changed.
#[derive(Clone, Debug)]
pub(crate) struct CachedNode {
    pub(crate) base: Arc<GuardedNode>,
    pub(crate) added: AddedFields,
}

stellar_node_resource!(CachedNode, Arc::make_mut);

impl<'de> Deserialize<'de> for CachedNode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (base, added) = read_both(from)?;
        let base = Arc::new(base);
        Ok(Self { base, added })
    }
}

/// The bases of these nodes.
pub(crate) fn bases(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
