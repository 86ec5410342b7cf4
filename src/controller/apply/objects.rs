//! Applies and annotates Kubernetes objects without overwriting concurrent changes.
//!
//! A plain server-side apply creates or updates whichever object has the given name. These functions add preconditions,
//! so that a write affects only the object that the caller has read.

use std::fmt::Debug;

use kube::api::{ListParams, Patch, PatchParams, Preconditions};
use kube::{Api, Client, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ApplyError;
use crate::crd::StellarNode;
use crate::kubernetes::api::{deadline, patch_params};
use crate::kubernetes::watched;

/// A resource version that no object has, because etcd's first write is revision 2.
///
/// An apply with this version creates a missing object, and conflicts with an existing one. A real create would record
/// the fields under an `Update` operation, and later applies could then never remove them.
const CREATE_ONLY_VERSION: &str = "1";

/// Applies `object` server-side. `existing` identifies the object as it was read, or is `None` if it did not exist.
///
/// Fails with a conflict if another program has created, changed or deleted the object since.
pub(crate) async fn apply_object<K>(
    api: &Api<K>,
    object: &Value,
    params: &PatchParams,
    existing: Option<&Preconditions>,
) -> Result<(), ApplyError>
where
    K: Clone + Debug + DeserializeOwned,
{
    let mut object = object.clone();
    let version = existing.and_then(|existing| existing.resource_version.as_deref());
    object["metadata"]["resourceVersion"] = json!(version.unwrap_or(CREATE_ONLY_VERSION));

    // An apply recreates a deleted object regardless of the resource version. Only a UID turns that into a conflict.
    if let Some(uid) = existing.and_then(|existing| existing.uid.as_deref()) {
        object["metadata"]["uid"] = json!(uid);
    }

    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    deadline(api.patch(name, params, &Patch::Apply(&object))).await?;
    Ok(())
}

/// Merge-patches the annotations or labels of a StatefulSet.
///
/// The patch goes to the `status` subresource, which accepts metadata but ignores the spec (`statefulSetStatusStrategy`).
/// A patch of the main resource would let a third-party webhook mutate the pod template, which would restart the
/// validator outside its slot.
pub(crate) async fn annotate_stateful_set(
    client: &Client,
    namespace: &str,
    name: &str,
    manager: &str,
    patch: &Value,
) -> Result<(), ApplyError> {
    let api: Api<watched::StatefulSet> = Api::namespaced(client.clone(), namespace);
    deadline(api.patch_status(name, &patch_params(manager), &Patch::Merge(patch))).await?;
    Ok(())
}

/// Fails with a conflict if the API server says that the node is gone or being deleted.
///
/// Call this after reading an object, and before a write that names the node as its owner. `kubectl delete
/// --cascade=orphan` removes that owner, and the cache may still have the node. If the owner came back, Kubernetes would
/// delete the object: a running validator's StatefulSet, or its PVC.
pub(crate) async fn confirm_owner_remains(client: &Client, node: &StellarNode) -> Result<(), ApplyError> {
    let api: Api<StellarNode> = Api::namespaced(client.clone(), &node.namespace().unwrap_or_default());
    // The operator's role allows `list` and `watch` on StellarNodes, but not `get`.
    let by_name = ListParams::default().fields(&format!("metadata.name={}", node.name_any()));

    match deadline(api.list_metadata(&by_name)).await?.items.pop() {
        Some(stored) if stored.uid() == node.uid() && stored.metadata.deletion_timestamp.is_none() => Ok(()),
        _ => Err(ApplyError::Outdated),
    }
}
