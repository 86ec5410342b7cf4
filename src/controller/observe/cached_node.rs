//! The form in which the reflector cache holds a StellarNode.
//!
//! The released [`StellarNode`] type cannot gain fields, so a node is split into that *base* and its *added* fields. A
//! node that fails to parse is kept along with its error, so that it cannot break the watch. Values that are expensive
//! to derive are computed on first use, and last until the watch replaces the node.

use std::sync::{Arc, OnceLock};

use kube::ResourceExt as _;
use kube::core::error_boundary::InvalidObject;
use serde::{Deserialize, Deserializer};

use crate::controller::model::node::Node;
use crate::core_config::quorum::organisation::{Members, members};
use crate::core_config::writable_archives;
use crate::crd::complete::{deserialize_with_added_fields, stellar_node_resource};
use crate::crd::{AddedFields, GuardedNode, NodeType, StellarNode, ValidatorConfig};
use crate::labels;

/// Like a [`CompleteNode`](crate::crd::CompleteNode), except that the base may have failed to parse.
#[derive(Clone, Debug)]
pub(crate) struct CachedNode {
    /// Snapshots share this `Arc`, and detect a changed node by its new address.
    pub(crate) base: Arc<GuardedNode>,
    pub(crate) added: AddedFields,
    /// The field managers of an earlier release that still own part of the status. They are recorded here because the
    /// cache drops `managedFields`.
    pub(crate) former_managers: Vec<&'static str>,
    org_members: OnceLock<Arc<Members>>,
    has_external_archive: OnceLock<bool>,
    spec_hash: OnceLock<String>,
}

impl CachedNode {
    /// Returns the base together with the added spec fields, or the parse error.
    pub(crate) fn as_node(&self) -> Result<Node<'_>, &InvalidObject> {
        let added = &self.added.spec;
        self.base.0.as_ref().map(|base| Node { base, added })
    }

    /// Returns the base, or `None` if it failed to parse.
    pub(super) fn parsed(&self) -> Option<&StellarNode> {
        self.base.0.as_ref().ok()
    }

    /// Returns the spec hash, which is empty if the node failed to parse.
    pub(super) fn spec_hash(&self) -> &str {
        self.spec_hash
            .get_or_init(|| self.as_node().map(Node::spec_hash).unwrap_or_default())
    }

    /// Returns the validators in the node's quorum set that belong to its own organisation.
    pub(super) fn org_members(&self) -> &Arc<Members> {
        self.org_members
            .get_or_init(|| Arc::new(self.validator_config().map(members).unwrap_or_default()))
    }

    /// Returns `true` if the validator publishes to a history archive outside its volume.
    pub(super) fn has_external_archive(&self) -> bool {
        *self.has_external_archive.get_or_init(|| match self.validator_config() {
            Some(config) => !writable_archives(config.history.as_ref(), config.core_config.as_deref()).is_empty(),
            None => false,
        })
    }

    /// Returns `true` if this is a Horizon or RPC node that a network recovery has stopped.
    pub(crate) fn is_stopped_by_recovery(&self) -> bool {
        let is_consumer = self
            .parsed()
            .is_some_and(|node| node.spec.node_type != NodeType::Validator);
        let recovery = self.added.status.recovery.as_ref();
        is_consumer && recovery.is_some_and(|recovery| recovery.hold.is_some())
    }

    pub(super) fn validator_config(&self) -> Option<&ValidatorConfig> {
        self.parsed()?.spec.validator_config.as_ref()
    }
}

// Implements `kube::Resource` by delegating to `base`.
stellar_node_resource!(CachedNode, Arc::make_mut);

impl<'de> Deserialize<'de> for CachedNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (base, added): (GuardedNode, _) = deserialize_with_added_fields(deserializer)?;

        let mut former_managers = vec![labels::MANAGER_LEDGER_STATUS, labels::MANAGER_UPGRADES_STATUS];
        former_managers.retain(|manager| has_applied_status(&base, manager));

        Ok(Self {
            base: Arc::new(base),
            added,
            former_managers,
            org_members: OnceLock::new(),
            spec_hash: OnceLock::new(),
            has_external_archive: OnceLock::new(),
        })
    }
}

/// Returns `true` if `manager` owns status fields through server-side apply.
///
/// The manager's name alone is not enough, because any client can use that name. The operator can give up only fields
/// that were applied to the status subresource.
fn has_applied_status(node: &GuardedNode, manager: &str) -> bool {
    node.managed_fields().iter().any(|entry| {
        entry.manager.as_deref() == Some(manager)
            && entry.operation.as_deref() == Some("Apply")
            && entry.subresource.as_deref() == Some("status")
    })
}

/// Returns the nodes without their added fields.
pub(crate) fn base_nodes(nodes: &[Arc<CachedNode>]) -> Vec<Arc<GuardedNode>> {
    nodes.iter().map(|node| Arc::clone(&node.base)).collect()
}
