//! A StellarNode as its cache holds it.

use std::sync::{Arc, OnceLock};

use kube::ResourceExt as _;
use serde::{Deserialize, Deserializer};

use crate::core_config::quorum::organisation::{Members, members};
use crate::core_config::written_by;
use crate::crd::complete::{read_both, stellar_node_resource};
use crate::crd::{AddedFields, GuardedNode, ValidatorConfig};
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
    publishes_elsewhere: OnceLock<bool>,
}

impl CachedNode {
    /// The validators of its home domain. The first call parses its quorum set.
    pub(super) fn organisation(&self) -> &Arc<Members> {
        self.organisation
            .get_or_init(|| Arc::new(self.config().map(members).unwrap_or_default()))
    }

    /// Whether it publishes to an archive outside of its volume. The first call parses its config.
    pub(super) fn publishes_elsewhere(&self) -> bool {
        let has_any =
            |config: &ValidatorConfig| !written_by(config.history.as_ref(), config.core_config.as_deref()).is_empty();
        *self
            .publishes_elsewhere
            .get_or_init(|| self.config().is_some_and(has_any))
    }

    fn config(&self) -> Option<&ValidatorConfig> {
        self.base.0.as_ref().ok()?.spec.validator_config.as_ref()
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
            publishes_elsewhere: OnceLock::new(),
        })
    }
}

/// The bases of these nodes.
pub(crate) fn bases(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
