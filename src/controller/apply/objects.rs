//! Writes of whole objects, each onto the object that was read. Nothing is decided here.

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

/// No object has this resourceVersion, because etcd's first write is its second revision. An apply with it creates an
/// object, and conflicts with one that exists. A create would record our fields as those of an update, which no later
/// apply removes.
const NOT_THERE: &str = "1";

/// Server-side apply of one built object onto the one that was read, or onto none. An object that another program
/// created meanwhile is not touched, and one that it deleted does not come back.
pub(crate) async fn apply_object<K>(
    api: &Api<K>,
    object: &Value,
    manager: &str,
    read: Option<&Preconditions>,
) -> Result<(), ApplyError>
where
    K: Clone + Debug + DeserializeOwned,
{
    apply_object_with(api, object, &apply_params(manager), read).await
}

/// As [`apply_object`], with these parameters: a dry run asks whether the API server would accept the object.
pub(crate) async fn apply_object_with<K>(
    api: &Api<K>,
    object: &Value,
    params: &PatchParams,
    read: Option<&Preconditions>,
) -> Result<(), ApplyError>
where
    K: Clone + Debug + DeserializeOwned,
{
    let mut object = object.clone();
    let version = read.and_then(|read| read.resource_version.as_deref());
    object["metadata"]["resourceVersion"] = json!(version.unwrap_or(NOT_THERE));
    // An apply creates a missing object whatever version it names. Only a uid makes that a conflict.
    if let Some(uid) = read.and_then(|read| read.uid.as_deref()) {
        object["metadata"]["uid"] = json!(uid);
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    deadline(api.patch(name, params, &Patch::Apply(&object))).await?;
    Ok(())
}

/// A merge patch of the annotations of a StatefulSet.
///
/// It goes to the subresource `status`, which takes metadata and never a spec (`statefulSetStatusStrategy`). On the
/// object itself, a foreign webhook could change the pod template with it, and so restart a validator outside of its
/// slot. The roles of an earlier release lack that right.
pub(crate) async fn annotate_stateful_set(
    client: &Client,
    namespace: &str,
    name: &str,
    manager: &str,
    patch: &Value,
) -> Result<(), ApplyError> {
    let api: Api<watched::StatefulSet> = Api::namespaced(client.clone(), namespace);
    let (params, patch) = (patch_params(manager), Patch::Merge(patch));
    match deadline(api.patch_status(name, &params, &patch)).await.map(drop) {
        Err(error) if error.code() == Some(403) => {
            deadline(api.patch_metadata(name, &params, &patch)).await?;
        }
        result => result?,
    }
    Ok(())
}

/// Creates a ConfigMap of ours, or repairs it where it lacks what we set; writes nothing where it lacks nothing. Fails
/// when a ConfigMap of this name is not ours, or the API server refuses.
pub(crate) async fn ensure_config_map(api: &Api<ConfigMap>, desired: &Value) -> Result<(), ApplyError> {
    let name = desired["metadata"]["name"].as_str().unwrap_or_default();
    let read = deadline(api.get_opt(name)).await?;
    if resources::lacks(read.as_ref(), desired)? {
        apply_object(
            api,
            desired,
            labels::MANAGER,
            read.as_ref().map(preconditions_for).as_ref(),
        )
        .await?;
    }
    Ok(())
}
