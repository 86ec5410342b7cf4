//! A StellarNode as its cache holds it.

use std::sync::{Arc, OnceLock};

use kube::ResourceExt as _;
use serde::{Deserialize, Deserializer};

use crate::core_config::quorum::organisation::{Members, members};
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
    organisation: OnceLock<Arc<Members>>,
}

impl CachedNode {
    /// The validators of its home domain. The first call parses its quorum set.
    pub(super) fn organisation(&self) -> &Arc<Members> {
        self.organisation.get_or_init(|| {
            let spec = self.base.0.as_ref().ok().map(|node| &node.spec);
            let config = spec.and_then(|spec| spec.validator_config.as_ref());
            Arc::new(config.map(members).unwrap_or_default())
        })
    }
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
            organisation: OnceLock::new(),
        })
    }
}

/// The bases of these nodes.
pub(crate) fn bases(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
