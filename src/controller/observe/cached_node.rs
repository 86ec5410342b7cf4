//! A StellarNode as its cache holds it.

use std::sync::{Arc, OnceLock};

use kube::ResourceExt as _;
use kube::core::error_boundary::InvalidObject;
use serde::{Deserialize, Deserializer};

use crate::controller::model::node::Node;
use crate::core_config::quorum::organisation::{Members, members};
use crate::core_config::writable_archives;
use crate::crd::complete::{deserialize_with_added_fields, stellar_node_resource};
use crate::crd::{AddedFields, GuardedNode, NodeType, ValidatorConfig};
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
    spec_hash: OnceLock<String>,
}

impl CachedNode {
    pub(crate) fn as_node(&self) -> Result<Node<'_>, &InvalidObject> {
        let added = &self.added.spec;
        self.base.0.as_ref().map(|base| Node { base, added })
    }

    /// The first call computes it. It is empty for a node that cannot be parsed.
    pub(super) fn spec_hash(&self) -> &str {
        self.spec_hash
            .get_or_init(|| self.as_node().map(Node::spec_hash).unwrap_or_default())
    }

    /// The validators of its home domain. The first call parses its quorum set.
    pub(super) fn organisation(&self) -> &Arc<Members> {
        self.organisation
            .get_or_init(|| Arc::new(self.validator_config().map(members).unwrap_or_default()))
    }

    /// Whether it publishes to an archive outside of its volume. The first call parses its config.
    pub(super) fn publishes_elsewhere(&self) -> bool {
        let has_any = |config: &ValidatorConfig| {
            !writable_archives(config.history.as_ref(), config.core_config.as_deref()).is_empty()
        };
        *self
            .publishes_elsewhere
            .get_or_init(|| self.validator_config().is_some_and(has_any))
    }

    /// Whether a recovery has stopped this Horizon or SorobanRpc.
    pub(crate) fn is_stopped_by_recovery(&self) -> bool {
        let is_server = self
            .base
            .0
            .as_ref()
            .is_ok_and(|node| node.spec.node_type != NodeType::Validator);
        is_server
            && self
                .added
                .status
                .recovery
                .as_ref()
                .is_some_and(|status| status.hold.is_some())
    }

    pub(super) fn validator_config(&self) -> Option<&ValidatorConfig> {
        self.base.0.as_ref().ok()?.spec.validator_config.as_ref()
    }
}

stellar_node_resource!(CachedNode, Arc::make_mut);

impl<'de> Deserialize<'de> for CachedNode {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (base, added): (GuardedNode, _) = deserialize_with_added_fields(from)?;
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
            spec_hash: OnceLock::new(),
            publishes_elsewhere: OnceLock::new(),
        })
    }
}

/// The bases of these nodes.
pub(crate) fn base_nodes(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
