//! Builds and updates a node's PVC: `data-{name}-0` for a validator, or `{name}-data` for an RPC node with storage.
//!
//! The PVC always outlives its StatefulSet or Deployment. The StellarNode owns it only with `retentionPolicy: Delete`,
//! so deleting a node with `Retain` leaves the data in place. A PVC can grow but never shrinks.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use super::holds as contains_fields;
use crate::crd::{RetentionPolicy, StorageConfig};
use crate::kubernetes::quantity::Quantity;

/// The JSON pointer to a PVC's requested size.
const SIZE_POINTER: &str = "/spec/resources/requests/storage";

/// Builds a PVC. `metadata` names the StellarNode as the owner, and that reference is removed if the PVC is retained.
pub(super) fn build(mut metadata: Value, storage: &StorageConfig) -> Value {
    if storage.retention_policy == RetentionPolicy::Retain {
        metadata["ownerReferences"] = json!([]);
    }
    if let Some(annotations) = &storage.annotations {
        metadata["annotations"] = json!(annotations);
    }

    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": spec(storage),
    })
}

pub(super) fn spec(storage: &StorageConfig) -> Value {
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": { "requests": { "storage": storage.size } },
    });
    if let Some(class) = &storage.storage_class {
        spec["storageClassName"] = json!(class);
    }
    spec
}

/// The write that brings an existing PVC up to date.
#[derive(Clone, Debug, PartialEq)]
pub enum ClaimStep {
    /// The PVC is already up to date.
    None,
    /// Apply this object to correct the owner, a label or an annotation.
    Update(Value),
    /// Apply this object to expand the volume, which the storage class may refuse.
    Grow(Value),
}

impl ClaimStep {
    /// Compares a stored PVC with the desired PVC. `node_uid` identifies the StellarNode.
    pub fn of(stored: &PersistentVolumeClaim, desired: &Value, node_uid: &str) -> Self {
        let stored_size = requested_size(stored);
        let desired_size = desired.pointer(SIZE_POINTER).and_then(Value::as_str);
        let must_grow = match (
            stored_size.and_then(Quantity::parse),
            desired_size.and_then(Quantity::parse),
        ) {
            (Some(stored_size), Some(desired_size)) => desired_size > stored_size,
            _ => false,
        };

        let mut patch = desired.clone();
        keep_immutable_fields(&mut patch, stored);
        if must_grow {
            return Self::Grow(patch);
        }

        if has_desired_metadata(stored, &desired["metadata"], node_uid) {
            return Self::None;
        }

        // The desired size may be smaller, and a PVC cannot shrink.
        if let Some(stored_size) = stored_size
            && let Some(size) = patch.pointer_mut(SIZE_POINTER)
        {
            *size = json!(stored_size);
        }
        Self::Update(patch)
    }
}

fn requested_size(pvc: &PersistentVolumeClaim) -> Option<&str> {
    let requests = pvc.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    Some(&requests.get("storage")?.0)
}

/// Copies the stored values of immutable fields into `patch`, because the API server rejects any other value.
fn keep_immutable_fields(patch: &mut Value, stored: &PersistentVolumeClaim) {
    let spec = stored.spec.as_ref();
    if let Some(class) = patch.pointer_mut("/spec/storageClassName") {
        *class = json!(spec.and_then(|spec| spec.storage_class_name.as_ref()));
    }
    if let Some(modes) = spec.and_then(|spec| spec.access_modes.as_ref()) {
        patch["spec"]["accessModes"] = json!(modes);
    }
}

fn has_desired_metadata(stored: &PersistentVolumeClaim, desired: &Value, owner_uid: &str) -> bool {
    let is_owned = stored.owner_references().iter().any(|owner| owner.uid == owner_uid);
    let should_be_owned = desired["ownerReferences"]
        .as_array()
        .is_some_and(|owners| !owners.is_empty());
    if is_owned != should_be_owned {
        return false;
    }

    let actual = json!(stored.metadata);
    ["labels", "annotations"]
        .into_iter()
        .all(|field| desired[field].is_null() || contains_fields(&actual[field], &desired[field]))
}
