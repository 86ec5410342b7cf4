//! The form in which the reflector cache holds a StellarNode.
//!
//! A node that fails to parse is kept along with its error, so that it cannot break the watch. Values that are
//! expensive to derive are computed on first use, and last until the watch replaces the node.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use kube::core::error_boundary::InvalidObject;
use kube::core::{DeserializeGuard, NamespaceResourceScope, ObjectMeta};
use kube::{Resource, ResourceExt as _};
use serde::Deserialize;

use crate::controller::resources::spec_hash;
use crate::core_config::quorum::organisation::{Members, members};
use crate::core_config::writable_archives;
use crate::crd::{GuardedNode, NodeType, StellarNode, ValidatorConfig};
use crate::labels;

/// A StellarNode or its parse error, with the values that are derived from it.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "GuardedNode")]
pub struct CachedNode {
    pub(crate) guarded: GuardedNode,
    /// The field managers that the operator no longer uses, but that still own part of the status. They are recorded
    /// here because the cache drops `managedFields`.
    pub(crate) former_managers: Vec<&'static str>,
    org_members: OnceLock<Arc<Members>>,
    has_external_archive: OnceLock<bool>,
    spec_hash: OnceLock<String>,
}

impl CachedNode {
    /// Returns the node or its parse error.
    pub(crate) fn as_node(&self) -> Result<&StellarNode, &InvalidObject> {
        self.guarded.0.as_ref()
    }

    /// Returns the node, or `None` if it failed to parse.
    pub(crate) fn parsed(&self) -> Option<&StellarNode> {
        self.as_node().ok()
    }

    /// Returns the spec hash, which is empty if the node failed to parse.
    pub(crate) fn spec_hash(&self) -> &str {
        self.spec_hash
            .get_or_init(|| self.parsed().map_or_default(|node| spec_hash(&node.spec)))
    }

    /// Returns the validators in the node's quorum set that belong to its own organisation.
    pub(crate) fn org_members(&self) -> &Arc<Members> {
        self.org_members
            .get_or_init(|| Arc::new(self.validator_config().map_or_default(members)))
    }

    /// Returns `true` if the validator publishes to a history archive outside its volume.
    pub(crate) fn has_external_archive(&self) -> bool {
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
        let recovery = self.parsed().and_then(StellarNode::recovery);
        is_consumer && recovery.is_some_and(|recovery| recovery.hold.is_some())
    }

    pub(crate) fn validator_config(&self) -> Option<&ValidatorConfig> {
        self.parsed()?.spec.validator_config.as_ref()
    }
}

// kube's derive needs a `metadata` field.
impl Resource for CachedNode {
    type DynamicType = ();
    type Scope = NamespaceResourceScope;

    fn kind((): &()) -> Cow<'_, str> {
        StellarNode::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        StellarNode::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        StellarNode::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        StellarNode::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        self.guarded.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.guarded.meta_mut()
    }
}

impl From<GuardedNode> for CachedNode {
    fn from(guarded: GuardedNode) -> Self {
        let mut former_managers = vec![labels::MANAGER_LEDGER_STATUS, labels::MANAGER_UPGRADES_STATUS];
        former_managers.retain(|manager| has_applied_status(&guarded, manager));

        Self {
            guarded,
            former_managers,
            org_members: OnceLock::new(),
            spec_hash: OnceLock::new(),
            has_external_archive: OnceLock::new(),
        }
    }
}

impl From<StellarNode> for CachedNode {
    fn from(node: StellarNode) -> Self {
        DeserializeGuard(Ok(node)).into()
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
