//! Applies and annotates Kubernetes objects without overwriting concurrent changes.
//!
//! A plain server-side apply creates or updates whichever object has the given name. These functions add preconditions,
//! so that a write affects only the object that the caller has read.

use std::fmt::Debug;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, Preconditions};
use kube::{Api, Client};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ApplyError;
use crate::controller::resources;
use crate::kubernetes::api::{apply_params, deadline, patch_params, preconditions_for};
use crate::kubernetes::watched;
use crate::labels;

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

/// Creates a ConfigMap or restores the operator's fields in it. Writes nothing if it is up to date.
///
/// Fails if the existing ConfigMap belongs to somebody else, or if the API server rejects the write.
pub(crate) async fn ensure_config_map(api: &Api<ConfigMap>, desired: &Value) -> Result<(), ApplyError> {
    let name = desired["metadata"]["name"].as_str().unwrap_or_default();
    let existing = deadline(api.get_opt(name)).await?;
    let needs_write = resources::lacks(existing.as_ref(), desired)?;
    if !needs_write {
        return Ok(());
    }

    let preconditions = existing.as_ref().map(preconditions_for);
    apply_object(api, desired, &apply_params(labels::MANAGER), preconditions.as_ref()).await
}
