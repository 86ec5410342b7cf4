//! Whether the ledger of a guest outlives its pod. Admission asks this of a template, and discovery also of the running pod.
//!
//! Only its config says where the ledger is, and the operator cannot read that. So the paths of the mounts decide, unless an
//! annotation names the volume. On doubt the ledger counts as lost.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{CSIVolumeSource, PersistentVolumeClaimVolumeSource, VolumeMount};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::core_container;
use crate::util::json::Json;

/// Words of a path that holds a ledger.
const OF_LEDGER: [&str; 6] = ["stellar", "ledger", "buckets", "data", "database", "db"];
/// Words that say nothing about the content of a path.
#[rustfmt::skip]
const NEUTRAL: [&str; 27] = [
    "var", "lib", "opt", "mnt", "srv", "usr", "local", "home", "root", "app", "core", "node", "validator", "watcher", "state",
    "storage", "volume", "vol", "disk", "pv", "pvc", "persistent", "sqlite", "mainnet", "pubnet", "testnet", "futurenet",
];
/// Words of a path that holds something else.
#[rustfmt::skip]
const OF_OTHERS: [&str; 14] = [
    "log", "logs", "history", "archive", "archives", "backup", "backups", "config", "etc", "secret", "secrets", "tmp", "run", "shm",
];

/// A volume of a pod, with the sources that the operator tells apart.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Volume {
    pub(super) name: Option<String>,
    pub(super) csi: Option<CSIVolumeSource>,
    persistent_volume_claim: Option<PersistentVolumeClaimVolumeSource>,
    config_map: Option<IgnoredAny>,
    secret: Option<IgnoredAny>,
    projected: Option<IgnoredAny>,
    #[serde(rename = "downwardAPI")]
    downward_api: Option<IgnoredAny>,
    image: Option<IgnoredAny>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Storage {
    Claim,
    /// A new pod may not find what the old one wrote.
    Ephemeral,
    ReadOnly,
}

impl Volume {
    fn storage(&self) -> Storage {
        let read_only = [
            self.config_map,
            self.secret,
            self.projected,
            self.downward_api,
            self.image,
        ];
        match &self.persistent_volume_claim {
            Some(claim) if claim.read_only == Some(true) => Storage::ReadOnly,
            Some(_) => Storage::Claim,
            None if read_only.iter().any(Option::is_some) => Storage::ReadOnly,
            None => Storage::Ephemeral,
        }
    }
}

/// The storage behind each volume name. As in Kubernetes, a claim template replaces a volume of the same name.
pub(super) fn storage<'a>(volumes: &'a [Volume], claim_templates: &[&'a str]) -> BTreeMap<&'a str, Storage> {
    let volumes = volumes
        .iter()
        .filter_map(|volume| Some((volume.name.as_deref()?, volume.storage())));
    volumes
        .chain(claim_templates.iter().map(|name| (*name, Storage::Claim)))
        .collect()
}

/// The PVCs that one container can write to.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MountedClaims {
    /// The names of their volumes.
    volumes: BTreeSet<String>,
    /// Whether one has the path of a ledger, and no ephemeral volume has a similar path.
    is_evident: bool,
}

impl MountedClaims {
    pub(super) fn new(mounts: &[VolumeMount], storage: &BTreeMap<&str, Storage>) -> Self {
        let (mut volumes, mut has_ledger_path, mut is_doubted) = (BTreeSet::new(), false, false);
        for mount in mounts.iter().filter(|mount| mount.read_only != Some(true)) {
            match storage.get(mount.name.as_str()) {
                Some(Storage::Claim) => {
                    volumes.insert(mount.name.clone());
                    has_ledger_path |= is_ledger_path(&mount.mount_path);
                }
                Some(Storage::Ephemeral) => is_doubted |= may_be_ledger_path(&mount.mount_path),
                Some(Storage::ReadOnly) | None => {}
            }
        }
        Self {
            volumes,
            is_evident: has_ledger_path && !is_doubted,
        }
    }

    /// Those of this container in the pod template of a StatefulSet. A list that does not parse counts as empty.
    pub(crate) fn from_stateful_set(set: &Json<'_>, container: &str) -> Self {
        let Some(container) = core_container::containers(set).find(|one| one.name() == container) else {
            return Self::default();
        };
        let mounts = Vec::<VolumeMount>::deserialize(&container.value["volumeMounts"]).unwrap_or_default();
        let volumes = Vec::<Volume>::deserialize(&set["spec"]["template"]["spec"]["volumes"]).unwrap_or_default();
        let templates = set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten();
        let templates: Vec<&str> = templates
            .filter_map(|claim| claim["metadata"]["name"].as_str())
            .collect();
        Self::new(&mounts, &storage(&volumes, &templates))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.volumes.is_empty()
    }

    /// `named` is the value of the annotation [`LEDGER_VOLUME`](crate::labels::LEDGER_VOLUME).
    pub(crate) fn hold_ledger(&self, named: Option<&str>) -> bool {
        named.map_or(self.is_evident, |name| self.volumes.contains(name))
    }
}

fn words(path: &str) -> impl Iterator<Item = &str> {
    path.split(|letter: char| !letter.is_alphabetic())
        .filter(|word| !word.is_empty())
}

fn may_be_ledger_path(path: &str) -> bool {
    words(path).any(|word| OF_LEDGER.contains(&word)) && !words(path).any(|word| OF_OTHERS.contains(&word))
}

/// An unknown word, as in `/var/lib/stellar/keys`, may name the real content.
fn is_ledger_path(path: &str) -> bool {
    may_be_ledger_path(path) && words(path).all(|word| OF_LEDGER.contains(&word) || NEUTRAL.contains(&word))
}
