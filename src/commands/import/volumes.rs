//! Finds the ledger among the volumes of an old pod, and plans its way to the one volume of the new pod. Pure.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use super::node::{ImportedNode, Origin, array_items, find_by_name, name_of, pod_spec};
use super::pod::is_set;
use crate::commands::check::placeholders::FILL_IN;
use crate::labels;

pub(super) const BUCKETS: &str = "buckets";
pub(super) const DATABASE: &str = "stellar.db";
/// Where the pod of the move mounts the PVCs from which it copies.
pub(super) const SOURCES_DIR: &str = "/old";
/// The working directory of the official image.
const WORKING_DIR: &str = "/etc/stellar";

/// A PVC of the old pod.
#[derive(Debug)]
pub(super) struct Pvc {
    pub(super) name: String,
    /// Whether the pod owns it.
    pub(super) is_ephemeral: bool,
    /// Whether other pods may need it.
    is_shared: bool,
    /// Its name within the pod.
    volume: Value,
    /// Null if the input lacks it.
    spec: Value,
}

#[derive(Debug, Default)]
pub(super) struct OldVolumes {
    pub(super) pvcs: Vec<Pvc>,
    volumes: Value,
    /// The container of stellar-core.
    core: Value,
}

/// How the files reach the new pod.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// The PVC whose volume the new pod gets.
    pub(super) reused_pvc: Option<String>,
    /// The PVCs from which files are copied.
    pub(super) source_pvcs: BTreeSet<String>,
    /// Each path in the pod of the move, and its new name.
    pub(super) moves: Vec<(String, String)>,
    /// The old paths that do not move.
    pub(super) left_behind: Vec<String>,
}

/// A file or directory on a PVC.
struct Place<'a> {
    claim: &'a Pvc,
    /// From the top of the volume, which is the empty path.
    path: String,
}

impl OldVolumes {
    /// `pod` is the name of the pod, which a Deployment does not fix.
    pub(super) fn new(workload: &Value, core: &Value, pod: Option<&str>, neighbours: &[&Value]) -> Self {
        let claim = |name, volume: &Value, spec: &Value| Pvc {
            name,
            is_ephemeral: false,
            is_shared: false,
            volume: volume.clone(),
            spec: spec.clone(),
        };
        let templates = array_items(&workload["spec"]["volumeClaimTemplates"]).iter();
        let templates = templates.map(|one| {
            claim(
                format!("{}-{}", name_of(one), pod.unwrap_or_default()),
                &one["metadata"]["name"],
                &one["spec"],
            )
        });
        let volumes = &pod_spec(workload)["volumes"];
        let others = array_items(volumes).iter().filter_map(|volume| {
            if let Some(template) = volume["ephemeral"].get("volumeClaimTemplate") {
                let name = format!("{}-{}", pod?, volume["name"].as_str()?);
                return Some(Pvc {
                    is_ephemeral: true,
                    ..claim(name, &volume["name"], &template["spec"])
                });
            }
            let name = claim_name(volume)?;
            let given = neighbours
                .iter()
                .find(|one| one["kind"] == "PersistentVolumeClaim" && name_of(one) == name);
            let spec = given.map_or(&Value::Null, |given| &given["spec"]);
            let mut of_others = neighbours
                .iter()
                .flat_map(|other| array_items(&pod_spec(other)["volumes"]));
            let mut mounts = array_items(&core["volumeMounts"])
                .iter()
                .filter(|mount| mount["name"] == volume["name"]);
            let is_shared = of_others.any(|other| claim_name(other) == Some(name))
                || array_items(&spec["accessModes"]).contains(&json!("ReadWriteMany"))
                || mounts.all(|mount| is_set(&mount["subPath"]));
            Some(Pvc {
                is_shared,
                ..claim(name.to_owned(), &volume["name"], spec)
            })
        });
        Self {
            pvcs: templates.chain(others).collect(),
            volumes: volumes.clone(),
            core: core.clone(),
        }
    }

    pub(super) fn pvc_for_volume(&self, volume: &Value) -> Option<&Pvc> {
        self.pvcs.iter().find(|claim| claim.volume == *volume)
    }

    /// Where a path of the old stellar-core is. The error says why that is no known place on a PVC.
    fn locate(&self, path: &str) -> Result<Place<'_>, String> {
        let directory = self.core["workingDir"].as_str();
        let whole = normal(&Path::new(directory.unwrap_or(WORKING_DIR)).join(path));
        let above = array_items(&self.core["volumeMounts"]).iter().filter_map(|mount| {
            Some((
                mount,
                whole
                    .strip_prefix(normal(Path::new(mount["mountPath"].as_str()?)))
                    .ok()?,
            ))
        });
        let nearest = above.min_by_key(|(_, inner)| inner.components().count());
        match nearest.map(|(mount, inner)| (mount, inner, self.pvc_for_volume(&mount["name"]))) {
            Some((mount, _, Some(claim))) if is_set(&mount["subPathExpr"]) => Err(format!(
                "is on the PVC {} below a subPathExpr: write its value as subPath in the input, and import again",
                claim.name
            )),
            Some((mount, inner, Some(claim))) => {
                let path = normal(&Path::new(mount["subPath"].as_str().unwrap_or_default()).join(inner));
                Ok(Place {
                    claim,
                    path: path.to_string_lossy().into_owned(),
                })
            }
            _ if !path.starts_with('/') && directory.is_none() => Err(format!(
                "is on no PVC if stellar-core runs in {WORKING_DIR}: otherwise set workingDir in the input, and import again"
            )),
            Some((mount, ..)) => {
                let fields = find_by_name(&self.volumes, &mount["name"]).and_then(Value::as_object);
                let kind = fields.and_then(|fields| fields.keys().find(|key| *key != "name"));
                let kind = kind.map_or("emptyDir", String::as_str);
                Err(format!(
                    "is on the {kind} volume {}, and the steps move only what is on a PVC",
                    mount["name"]
                ))
            }
            None => Err("is on no volume, and ends with the old pod".to_owned()),
        }
    }
}

fn claim_name(volume: &Value) -> Option<&str> {
    volume["persistentVolumeClaim"]["claimName"].as_str()
}

/// A path without its root, `.` and `..`.
fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir => _ = normal.pop(),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    normal
}

/// Plans the transfer of a node's paths, and names each path and PVC that stays behind.
pub(super) fn plan_transfer(node: &mut ImportedNode) {
    let (volumes, own) = (&node.volumes, labels::pod_claim_name(&node.name));
    let mut found: Vec<_> = node
        .paths
        .iter()
        .filter_map(|(old, new)| Some((volumes.locate(old).ok()?, &**new)))
        .collect();
    let mut of_ledger = node.paths.iter().filter(|(_, new)| new == BUCKETS || new == DATABASE);
    let has_ledger = of_ledger.all(|(old, _)| volumes.locate(old).is_ok());
    // A part of a ledger would hold the new pod.
    found.retain(|_| has_ledger);
    let of_buckets = found
        .iter()
        .find(|(_, new)| *new == BUCKETS)
        .map(|(place, _)| place.claim);
    // The new pod takes the PVC with this name, whatever it holds.
    let target = volumes.pvcs.iter().find(|claim| claim.name == own);
    let target = target.or(of_buckets.filter(|claim| !claim.is_shared));
    let mut transfer = Transfer::to(target, found);
    // The other files of SQLite are beside the main one.
    for (old, _) in node
        .paths
        .iter()
        .filter(|(_, new)| new == DATABASE || !new.contains(".db"))
    {
        let reason = match volumes.locate(old) {
            Ok(_) if has_ledger => continue,
            Ok(place) => format!("stays on the PVC {}", place.claim.name),
            Err(reason) => reason,
        };
        node.notes.push(format!("{old} {reason}"));
        transfer.left_behind.push(old.clone());
    }
    node.notes.extend(
        volumes
            .pvcs
            .iter()
            .filter_map(|claim| transfer.note_on(&claim.name, &own)),
    );
    if !has_ledger {
        node.notes.push(match target {
            Some(_) => format!("the new pod gets the PVC {own} as it is. It waits if a part of a ledger is there (docs/existing-data.md)"),
            None => "the new pod starts on an empty volume, and has to catch up from the archives of others".to_owned(),
        });
    }
    if matches!(node.origin, Origin::Chart(_)) {
        let (storage, note) = storage(target);
        node.merge(&json!({ "storage": storage }));
        node.notes.extend(note);
    }
    node.transfer = transfer;
}

/// The field `storage` for a volume that is handed over or new, and the note about it.
fn storage(target: Option<&Pvc>) -> (Value, Option<String>) {
    let Some(Pvc { name, spec, .. }) = target else {
        return (json!({ "size": "100Gi", "storageClass": FILL_IN }), None);
    };
    match spec.pointer("/resources/requests/storage") {
        Some(size) => (json!({ "size": size, "storageClass": spec["storageClassName"] }), None),
        None => (
            json!({ "size": FILL_IN, "storageClass": FILL_IN }),
            Some(format!(
                "spec.storage needs the size and class of the PVC {name}, which the input lacks"
            )),
        ),
    }
}

impl Transfer {
    fn to(target: Option<&Pvc>, mut found: Vec<(Place<'_>, &str)>) -> Self {
        let mut transfer = Self {
            reused_pvc: target.map(|claim| claim.name.clone()),
            ..Self::default()
        };
        let is_there = |place: &Place<'_>| target.is_some_and(|claim| claim.name == place.claim.name);
        // The top of the volume would take along what has its name already.
        let moves_top = found.iter().any(|(place, _)| is_there(place) && place.path.is_empty());
        // A path moves before the directory that holds it.
        found.sort_by(|(one, _), (other, _)| other.path.cmp(&one.path));
        for (place, new) in found {
            let path = if place.path.is_empty() { "." } else { &place.path };
            if !is_there(&place) {
                transfer
                    .moves
                    .push((format!("{SOURCES_DIR}/{}/{path}", place.claim.name), new.to_owned()));
                transfer.source_pvcs.insert(place.claim.name.clone());
            } else if path != new || moves_top {
                transfer.moves.push((path.to_owned(), new.to_owned()));
            }
        }
        transfer
    }

    fn note_on(&self, claim: &str, own: &str) -> Option<String> {
        let target = self.reused_pvc.as_deref().unwrap_or(own);
        (claim != target).then(|| match self.source_pvcs.contains(claim) {
            true => format!(
                "the PVC {claim} stays. A step copies its files to the volume of {target}, which needs room for them"
            ),
            false => format!("the PVC {claim} stays, and the new pod does not mount it"),
        })
    }
}
