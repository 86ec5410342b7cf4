//! A StellarNode as its cache holds it.

use std::sync::Arc;

use kube::ResourceExt as _;
use serde::{Deserialize, Deserializer};

use crate::crd::complete::{read_both, stellar_node_resource};
use crate::crd::{AddedFields, GuardedNode};
use crate::labels;

/// A [`CompleteNode`](crate::crd::CompleteNode) whose base may be unreadable. The base is shared, because snapshots tell
/// by its address whether it changed.
#[derive(Clone, Debug)]
pub(crate) struct CachedNode {
    pub(crate) base: Arc<GuardedNode>,
    pub(crate) added: AddedFields,
    /// The field managers of an earlier release that still own parts of its status. The cache drops `managedFields`.
    pub(crate) former_managers: Vec<&'static str>,
}

stellar_node_resource!(CachedNode, Arc::make_mut);

impl<'de> Deserialize<'de> for CachedNode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (base, added): (GuardedNode, _) = read_both(from)?;
        let mut former_managers = vec![labels::MANAGER_LEDGER_STATUS, labels::MANAGER_UPGRADES_STATUS];
        former_managers.retain(|former| {
            // Others can put any name on an entry, but the operator can only release what was applied to the status.
            base.managed_fields().iter().any(|entry| {
                [&entry.manager, &entry.operation, &entry.subresource].map(Option::as_deref)
                    == [*former, "Apply", "status"].map(Some)
            })
        });
        Ok(Self {
            base: Arc::new(base),
            added,
            former_managers,
        })
    }
}

/// The bases of these nodes.
pub(crate) fn bases(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
