//! Collects the peer lists of a snapshot, and decides which of them the operator may write.
//!
//! A validator can name any ConfigMap as its peer list. The operator may write that ConfigMap only if it has the
//! operator's `managed-by` label and is not a node's `{name}-config`, which has that label too.

use std::collections::BTreeMap;
use std::sync::Arc;

use ahash::AHashSet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Resource as _;
use kube::core::PartialObjectMeta;

use super::{Objects, list_id};
use crate::controller::model::snapshot::{ListId, SharedList, Validator};
use crate::controller::observe::conversions::ConversionCache;
use crate::controller::observe::convert;
use crate::labels;
use crate::util::shared::Shared;

impl Objects {
    /// Returns the operator's peer lists, and any other ConfigMaps that validators name as their peer list.
    pub(super) fn peer_lists(
        &self,
        validators: &[Shared<Validator>],
        cache: &mut ConversionCache,
    ) -> BTreeMap<ListId, SharedList> {
        let mut lists = self.lists_with_missing_labels(validators);
        // These ConfigMaps have both labels of a peer list: `managed-by` and the network.
        for object in &self.lists {
            if let Some(id) = list_id(&**object) {
                lists.insert(id, cache.peer_list(object));
            }
        }

        self.protect_node_configs(&mut lists);
        lists
    }

    /// Marks each node's config as unmanaged. It has the `managed-by` label, but a peer list must not overwrite it.
    fn protect_node_configs(&self, lists: &mut BTreeMap<ListId, SharedList>) {
        for (id, list) in lists {
            if list.is_managed() && self.is_node_config(id) {
                list.ours = false;
            }
        }
    }

    /// Returns the metadata of the cached ConfigMaps, whatever their labels and owner.
    fn config_map_metadata(&self) -> &[Arc<PartialObjectMeta<ConfigMap>>] {
        &self.foreign
    }

    /// Returns the ConfigMaps that validators name as their peer list, but that lack the labels of one.
    ///
    /// They belong to another program, or a user has just handed them over by adding the `managed-by` label. Only their
    /// metadata is known until the operator has written them.
    fn lists_with_missing_labels(&self, validators: &[Shared<Validator>]) -> BTreeMap<ListId, SharedList> {
        let mut referenced = AHashSet::new();
        for validator in validators {
            referenced.insert((validator.list.namespace.as_str(), validator.list.name.as_str()));
        }

        let mut lists = BTreeMap::new();
        for object in self.config_map_metadata() {
            let metadata = &object.metadata;
            let (Some(namespace), Some(name)) = (&metadata.namespace, &metadata.name) else {
                continue;
            };
            if !referenced.contains(&(namespace.as_str(), name.as_str())) {
                continue;
            }

            let list = convert::published_list(&ConfigMap {
                metadata: metadata.clone(),
                ..ConfigMap::default()
            });
            let has_peer_list_labels = list.is_managed() && list.network.is_some();
            if !has_peer_list_labels && let Some(id) = list_id(&**object) {
                lists.insert(id, SharedList::from(list));
            }
        }

        lists
    }

    /// Returns `true` if `id` names the `{name}-config` ConfigMap of an existing StellarNode.
    fn is_node_config(&self, id: &ListId) -> bool {
        let Some(node_name) = id.name.strip_suffix(labels::CONFIG_SUFFIX) else {
            return false;
        };

        self.nodes.iter().any(|node| {
            let metadata = node.meta();
            metadata.name.as_deref() == Some(node_name) && metadata.namespace.as_ref() == Some(&id.namespace)
        })
    }
}
