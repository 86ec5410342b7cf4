//! Records which StellarNode uses a PVC, and keeps other nodes away from data that is not theirs (rule R12).
//!
//! A retained PVC outlives its StellarNode, and the next node of that name would mount it. That is how a network is
//! recreated. But a node of another network cannot use the data, and a node with `retentionPolicy: Delete` would take
//! the PVC along when it is deleted.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::volume;
use super::write::Write;
use crate::controller::model::volumes::LedgerRecord;
use crate::crd::{Network, RetentionPolicy, StellarNode};
use crate::kubernetes::stored::is_ours;
use crate::labels;

/// The [`labels::USED_BY`] annotation, which names the last StellarNode that used a PVC.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct PvcUser {
    /// The short hash of the network. The full hash is the seed of its root account.
    network: String,
    /// The StellarNode's UID.
    node: String,
    /// The PVC's UID. It differs from the current UID if the PVC was restored with its annotations.
    claim: String,
}

impl PvcUser {
    fn new(node: &StellarNode, pvc: &PersistentVolumeClaim) -> Self {
        Self {
            network: Network::parse(&node.spec.network).short_hash().to_owned(),
            node: node.uid().unwrap_or_default(),
            claim: pvc.uid().unwrap_or_default(),
        }
    }

    fn from_pvc(pvc: &PersistentVolumeClaim) -> Option<Self> {
        serde_json::from_str(pvc.annotations().get(labels::USED_BY)?).ok()
    }
}

/// The reason why a node must neither use nor own the PVC that has the name it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PvcConflict {
    OtherNetwork,
    /// An earlier StellarNode retained the PVC, and this node has `retentionPolicy: Delete`.
    RetainedByOtherNode,
}

impl PvcConflict {
    pub(super) fn find(node: &StellarNode, pvc: &PersistentVolumeClaim) -> Option<Self> {
        let network = Network::parse(&node.spec.network);
        let user = PvcUser::from_pvc(pvc);
        let record = LedgerRecord::from_pvc(&pvc.metadata);

        let is_other = |short_hash: &str| short_hash != network.short_hash();
        if user.as_ref().is_some_and(|user| is_other(&user.network))
            || record.as_ref().is_some_and(|record| is_other(&record.network))
        {
            return Some(Self::OtherNetwork);
        }

        let policy = node.spec.storage.as_ref().map(|storage| &storage.retention_policy);
        let is_retained = !pvc.owner_references().iter().any(|owner| owner.kind == labels::KIND);
        if policy != Some(&RetentionPolicy::Delete) || !is_retained {
            return None;
        }

        // A restored PVC has a new UID. It is only a copy, which the user has made for this node.
        let was_used_by_other_node = match user {
            Some(user) => pvc.uid() == Some(user.claim) && node.uid() != Some(user.node),
            // Without a recorded user, only a ledger record shows that the PVC was used.
            None => {
                let predates_node = pvc.creation_timestamp() < node.creation_timestamp();
                predates_node && record.is_some_and(|record| record.claim.is_some() && record.claim == pvc.uid())
            }
        };
        was_used_by_other_node.then_some(Self::RetainedByOtherNode)
    }

    /// Explains the conflict and the ways out, for the node's status.
    pub(super) fn message(self, pvc: &PersistentVolumeClaim) -> String {
        let name = pvc.name_any();
        let (problem, way_to_continue) = match self {
            Self::OtherNetwork => (
                "holds the ledger of another network",
                "create this StellarNode again with that network in spec.network",
            ),
            Self::RetainedByOtherNode => (
                "was retained by an earlier StellarNode, but this one has retentionPolicy: Delete",
                "set spec.storage.retentionPolicy to Retain",
            ),
        };

        let target = format!("pvc {name} --namespace {}", pvc.namespace().unwrap_or_default());
        format!(
            "PVC {name} {problem}, so the operator neither uses nor deletes it. To start beside that data, use another \
             namespace or name. To continue from the data, {way_to_continue}. To delete the data for good, run: \
             kubectl annotate {target} --overwrite {allow_deletion}=true && kubectl delete {target}",
            allow_deletion = labels::ALLOW_DELETION
        )
    }
}

/// Chooses between `update` and the write that records the node on its PVC. A second write would carry a stale resource
/// version, so the other one is left to the next reconcile.
///
/// The record precedes only an expansion, which the storage class may reject in every reconcile.
pub(super) fn update_or_record(
    node: &StellarNode,
    pvc: Option<&PersistentVolumeClaim>,
    update: Option<Write>,
) -> Option<Write> {
    match update {
        Some(write) if !volume::is_expansion(&write) => Some(write),
        expansion => pvc.and_then(|pvc| annotation_write(node, pvc)).or(expansion),
    }
}

fn annotation_write(node: &StellarNode, pvc: &PersistentVolumeClaim) -> Option<Write> {
    // The node has written nothing to a PVC without a volume.
    let is_bound = pvc.spec.as_ref().is_some_and(|spec| spec.volume_name.is_some());
    if !is_bound || !is_ours(pvc.labels()) || spec_sets_annotation(node, labels::USED_BY) {
        return None;
    }

    let user = PvcUser::new(node, pvc);
    if PvcUser::from_pvc(pvc).as_ref() == Some(&user) {
        return None;
    }

    let metadata = json!({ "annotations": { labels::USED_BY: json!(user).to_string() } });
    Some(Write::metadata(metadata, labels::MANAGER, pvc))
}

/// Returns `true` if `spec.storage.annotations` sets this annotation. Every reconcile restores that value, so writing a
/// record as well would cause an endless loop of writes.
pub(super) fn spec_sets_annotation(node: &StellarNode, name: &str) -> bool {
    node.spec
        .storage
        .as_ref()
        .and_then(|storage| storage.annotations.as_ref())
        .is_some_and(|annotations| annotations.contains_key(name))
}

#[cfg(test)]
#[path = "pvc_user_tests.rs"]
mod tests;
