//! Whether the ledger of a guest outlives its pod. Admission asks this of a template, and discovery also of the running pod.
//!
//! Only its config says where the ledger is, and the operator cannot read that. So the paths of the mounts decide, unless an
//! annotation names the volume. On doubt the ledger counts as lost.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{CSIVolumeSource, PersistentVolumeClaimVolumeSource, VolumeMount};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::core_container;
use super::names::is_subdomain;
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
pub(super) enum Storage<'a> {
    /// The PVC of this name; `None` for that of a claim template.
    Claim(Option<&'a str>),
    /// A new pod may not find what the old one wrote.
    Ephemeral,
    ReadOnly,
}

impl Volume {
    fn storage(&self) -> Storage<'_> {
        let read_only = [
            self.config_map,
            self.secret,
            self.projected,
            self.downward_api,
            self.image,
        ];
        match &self.persistent_volume_claim {
            Some(claim) if claim.read_only == Some(true) => Storage::ReadOnly,
            // No PVC has such a name. Its length has no limit, and each mount would copy it.
            Some(claim) if !is_subdomain(&claim.claim_name) => Storage::Ephemeral,
            Some(claim) => Storage::Claim(Some(&claim.claim_name)),
            None if read_only.iter().any(Option::is_some) => Storage::ReadOnly,
            None => Storage::Ephemeral,
        }
    }
}

/// The storage behind each volume name. As in Kubernetes, a claim template replaces a volume of the same name.
pub(super) fn storage_by_volume<'a>(
    volumes: &'a [Volume],
    claim_templates: &[&'a str],
) -> BTreeMap<&'a str, Storage<'a>> {
    let volumes = volumes
        .iter()
        .filter_map(|volume| Some((volume.name.as_deref()?, volume.storage())));
    volumes
        .chain(claim_templates.iter().map(|name| (*name, Storage::Claim(None))))
        .collect()
}

/// The PVCs that one container can write to.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MountedPvcs {
    mounts: Vec<MountedClaim>,
    /// Whether an ephemeral volume has a path like that of a ledger.
    is_doubted: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct MountedClaim {
    volume: String,
    /// `None` for a claim template.
    claim: Option<String>,
    sub_path: String,
    has_ledger_path: bool,
}

impl MountedPvcs {
    pub(super) fn new(mounts: &[VolumeMount], storage: &BTreeMap<&str, Storage<'_>>) -> Self {
        let mut claims = Self::default();
        for mount in mounts.iter().filter(|mount| mount.read_only != Some(true)) {
            let sub_path = mount.sub_path.as_ref().or(mount.sub_path_expr.as_ref());
            match storage.get(mount.name.as_str()) {
                Some(Storage::Claim(claim)) => claims.mounts.push(MountedClaim {
                    volume: mount.name.clone(),
                    claim: claim.map(str::to_owned),
                    sub_path: sub_path.cloned().unwrap_or_default(),
                    has_ledger_path: is_ledger_path(&mount.mount_path),
                }),
                Some(Storage::Ephemeral) => claims.is_doubted |= may_be_ledger_path(&mount.mount_path),
                Some(Storage::ReadOnly) | None => {}
            }
        }
        claims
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
        Self::new(&mounts, &storage_by_volume(&volumes, &templates))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.mounts.is_empty()
    }

    /// `named` is the value of the annotation [`LEDGER_VOLUME`](crate::labels::LEDGER_VOLUME).
    pub(crate) fn persists_ledger(&self, named: Option<&str>) -> bool {
        self.of_ledger(named).next().is_some() && (named.is_some() || !self.is_doubted)
    }

    /// Each PVC on which the pod of this name keeps its ledger, with the `subPath`.
    pub(crate) fn ledger_locations(&self, named: Option<&str>, pod: &str) -> BTreeSet<(String, &str)> {
        let places = self.of_ledger(named).map(|mount| {
            let claim = mount.claim.clone().unwrap_or_else(|| format!("{}-{pod}", mount.volume));
            (claim, mount.sub_path.as_str())
        });
        places.collect()
    }

    fn of_ledger(&self, named: Option<&str>) -> impl Iterator<Item = &MountedClaim> {
        self.mounts
            .iter()
            .filter(move |mount| named.map_or(mount.has_ledger_path, |name| mount.volume == name))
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
