//! `spec.storage`: the volume on which a node keeps its data.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The volume of a node.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StorageConfig {
    /// Storage class of the volume; the cluster's default if absent. It can be corrected only while the volume does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_class: Option<String>,
    /// Size of the volume, for example 100Gi. It can grow and never shrinks.
    #[serde(default = "default_storage_size")]
    pub size: String,
    /// What happens to the volume when the StellarNode is deleted: Retain (default) or Delete. A change takes effect once status.storage shows it. A Horizon server's volume is always deleted with its pod.
    #[serde(default)]
    pub retention_policy: RetentionPolicy,
    /// PersistentVolume (default) or EmptyDir. An EmptyDir is deleted with the pod, and ignores size and storageClass. A validator's mode cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<StorageMode>,
    /// Annotations to add to the PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
}

impl StorageConfig {
    /// Returns the storage mode, or its default.
    pub fn mode(&self) -> StorageMode {
        self.mode.unwrap_or_default()
    }
}

fn default_storage_size() -> String {
    "100Gi".to_owned()
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            storage_class: None,
            size: default_storage_size(),
            retention_policy: RetentionPolicy::default(),
            mode: None,
            annotations: None,
        }
    }
}

/// Where a node keeps its data.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
pub enum StorageMode {
    /// On a persistent volume.
    #[default]
    PersistentVolume,
    /// In an emptyDir, which is deleted with the pod.
    EmptyDir,
}

/// What happens to a volume when its StellarNode is deleted.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
pub enum RetentionPolicy {
    /// The PVC is deleted with the StellarNode.
    Delete,
    /// The PVC is kept.
    #[default]
    Retain,
}
