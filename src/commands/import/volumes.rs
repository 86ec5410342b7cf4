//! Plans how the ledger moves from the volumes of an old pod to the single volume of the new pod.
//!
//! The config gives the paths of the buckets, the database and the local archives. Each path is traced through the old
//! pod's mounts to a PVC. If possible, the new pod reuses the volume with the buckets, so that those need only a rename.
//! A helper pod copies files from other PVCs, and the user is told about everything that stays behind.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use super::node::{ImportedNode, Origin, array_items, find_by_name, name_of, pod_spec};
use super::pod::is_set;
use crate::commands::check::placeholders::FILL_IN;
use crate::labels;

/// The name of the bucket directory on the new volume.
pub(super) const BUCKETS: &str = "buckets";
/// The name of the main SQLite file on the new volume.
pub(super) const DATABASE: &str = "stellar.db";
/// Where the helper pod mounts the PVCs that it copies from.
pub(super) const SOURCES_DIR: &str = "/old";
/// The working directory of the official image.
const WORKING_DIR: &str = "/etc/stellar";

/// A PVC of the old pod.
#[derive(Debug)]
pub(super) struct Pvc {
    pub(super) name: String,
    /// Whether the PVC is deleted together with the pod.
    pub(super) is_ephemeral: bool,
    /// Whether other pods may use the PVC, in which case the new pod should not take its volume.
    is_shared: bool,
    /// The name of the volume in the pod spec.
    volume_name: Value,
    /// The PVC's spec, or null if the input does not include it.
    spec: Value,
}

impl Pvc {
    fn new(name: String, volume_name: &Value, spec: &Value) -> Self {
        Self {
            name,
            is_ephemeral: false,
            is_shared: false,
            volume_name: volume_name.clone(),
            spec: spec.clone(),
        }
    }

    /// Returns the PVC behind an entry of the pod's `volumes`, if there is one and its name is known.
    fn for_volume(volume: &Value, core: &Value, pod_name: Option<&str>, neighbours: &[&Value]) -> Option<Self> {
        if let Some(template) = volume["ephemeral"].get("volumeClaimTemplate") {
            let name = format!("{}-{}", pod_name?, volume["name"].as_str()?);
            return Some(Self {
                is_ephemeral: true,
                ..Self::new(name, &volume["name"], &template["spec"])
            });
        }

        let name = pvc_name(volume)?;
        let manifest = neighbours
            .iter()
            .find(|object| object["kind"] == "PersistentVolumeClaim" && name_of(object) == name);
        let spec = manifest.map_or(&Value::Null, |manifest| &manifest["spec"]);

        let is_used_by_others = neighbours
            .iter()
            .flat_map(|other| array_items(&pod_spec(other)["volumes"]))
            .any(|other| pvc_name(other) == Some(name));
        let allows_many_writers = array_items(&spec["accessModes"]).contains(&json!("ReadWriteMany"));
        // A pod that uses only subdirectories suggests that the rest of the volume belongs to someone else.
        let mounts_only_sub_paths = array_items(&core["volumeMounts"])
            .iter()
            .filter(|mount| mount["name"] == volume["name"])
            .all(|mount| is_set(&mount["subPath"]));

        Some(Self {
            is_shared: is_used_by_others || allows_many_writers || mounts_only_sub_paths,
            ..Self::new(name.to_owned(), &volume["name"], spec)
        })
    }
}

/// The storage of the old pod.
#[derive(Debug, Default)]
pub(super) struct OldVolumes {
    pub(super) pvcs: Vec<Pvc>,
    /// The `volumes` list of the pod spec.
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
    /// Each source path as the helper pod sees it, and its name on the new volume.
    pub(super) moves: Vec<(String, String)>,
    /// The old paths that do not move.
    pub(super) left_behind: Vec<String>,
}

/// A file or directory on a PVC.
struct Location<'a> {
    pvc: &'a Pvc,
    /// The path relative to the root of the volume. It is empty for the root itself.
    path: String,
}

impl OldVolumes {
    /// Collects the PVCs of a workload. `pod_name` is `None` for a Deployment.
    ///
    /// `core` is the stellar-core container, and `neighbours` are the input's other objects in the same namespace.
    pub(super) fn new(workload: &Value, core: &Value, pod_name: Option<&str>, neighbours: &[&Value]) -> Self {
        let mut pvcs = Vec::new();
        for template in array_items(&workload["spec"]["volumeClaimTemplates"]) {
            let name = format!("{}-{}", name_of(template), pod_name.unwrap_or_default());
            pvcs.push(Pvc::new(name, &template["metadata"]["name"], &template["spec"]));
        }

        let volumes = &pod_spec(workload)["volumes"];
        for volume in array_items(volumes) {
            pvcs.extend(Pvc::for_volume(volume, core, pod_name, neighbours));
        }

        Self {
            pvcs,
            volumes: volumes.clone(),
            core: core.clone(),
        }
    }

    pub(super) fn pvc_for_volume(&self, volume_name: &Value) -> Option<&Pvc> {
        self.pvcs.iter().find(|pvc| pvc.volume_name == *volume_name)
    }

    /// Traces a path in the old container to a PVC. An error is a message that continues a sentence about the path.
    fn locate(&self, path: &str) -> Result<Location<'_>, String> {
        let working_dir = self.core["workingDir"].as_str();
        let full_path = normalise(&Path::new(working_dir.unwrap_or(WORKING_DIR)).join(path));
        let innermost_mount = self.innermost_mount(&full_path);

        if let Some((mount, relative_path)) = innermost_mount
            && let Some(pvc) = self.pvc_for_volume(&mount["name"])
        {
            if is_set(&mount["subPathExpr"]) {
                return Err(format!(
                    "is on the PVC {} below a subPathExpr: replace the expression with a literal subPath in the \
                     input, and import again",
                    pvc.name
                ));
            }
            let path = normalise(&Path::new(mount["subPath"].as_str().unwrap_or_default()).join(relative_path));
            return Ok(Location {
                pvc,
                path: path.to_string_lossy().into_owned(),
            });
        }

        if !path.starts_with('/') && working_dir.is_none() {
            return Err(format!(
                "is not on a PVC, assuming that stellar-core runs in {WORKING_DIR}: if it runs elsewhere, set \
                 workingDir in the input, and import again"
            ));
        }
        let Some((mount, _)) = innermost_mount else {
            return Err("is not on a volume, and will be lost with the old pod".to_owned());
        };

        // Besides `name`, a volume has one field, which gives its type. Kubernetes defaults to `emptyDir`.
        let fields = find_by_name(&self.volumes, &mount["name"]).and_then(Value::as_object);
        let kind = fields.and_then(|fields| fields.keys().find(|key| *key != "name"));
        let kind = kind.map_or("emptyDir", String::as_str);
        Err(format!(
            "is on the {kind} volume {}, so save what you need before you stop the old pod: the migration steps \
             move only what is on a PVC",
            mount["name"]
        ))
    }

    /// Returns the deepest mount that contains `path`, and the path relative to that mount.
    fn innermost_mount<'a>(&self, path: &'a Path) -> Option<(&Value, &'a Path)> {
        array_items(&self.core["volumeMounts"])
            .iter()
            .filter_map(|mount| {
                let mount_path = normalise(Path::new(mount["mountPath"].as_str()?));
                Some((mount, path.strip_prefix(mount_path).ok()?))
            })
            .min_by_key(|(_, relative_path)| relative_path.components().count())
    }
}

fn pvc_name(volume: &Value) -> Option<&str> {
    volume["persistentVolumeClaim"]["claimName"].as_str()
}

/// Resolves `.` and `..` in a path, and removes its leading `/`.
fn normalise(path: &Path) -> PathBuf {
    let mut normalised = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(name) => normalised.push(name),
            Component::ParentDir => _ = normalised.pop(),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
    }
    normalised
}

/// Sets `node.transfer`, and adds a note for each path and PVC that stays behind.
///
/// The input is `node.paths`, which pairs each path in the old container with its name on the new volume.
pub(super) fn plan_transfer(node: &mut ImportedNode) {
    let volumes = &node.volumes;
    let new_pvc_name = labels::pod_claim_name(&node.name);

    // The new pod refuses to start on a partial ledger, so nothing moves unless the whole ledger is on PVCs.
    let mut ledger_paths = node.paths.iter().filter(|(_, new)| new == BUCKETS || new == DATABASE);
    let is_ledger_on_pvcs = ledger_paths.all(|(old, _)| volumes.locate(old).is_ok());
    let mut located = Vec::new();
    for (old, new) in &node.paths {
        if is_ledger_on_pvcs && let Ok(location) = volumes.locate(old) {
            located.push((location, new.as_str()));
        }
    }

    let reused_pvc = choose_reused_pvc(&volumes.pvcs, &new_pvc_name, &located);
    let mut transfer = Transfer::new(reused_pvc, located);

    // Tell the user what stays behind.
    for (old, new) in &node.paths {
        // The note about the main database also covers files such as `stellar.db-wal` and `stellar-misc.db`.
        let is_auxiliary_sqlite_file = new != DATABASE && new.contains(".db");
        if is_auxiliary_sqlite_file {
            continue;
        }
        let reason = match volumes.locate(old) {
            // This path is part of the transfer.
            Ok(_) if is_ledger_on_pvcs => continue,
            Ok(location) => format!("stays on the PVC {}", location.pvc.name),
            Err(reason) => reason,
        };
        node.notes.push(format!("{old} {reason}"));
        transfer.left_behind.push(old.clone());
    }

    for pvc in &volumes.pvcs {
        node.notes
            .extend(transfer.describe_leftover_pvc(&pvc.name, &new_pvc_name));
    }
    if !is_ledger_on_pvcs {
        node.notes.push(match reused_pvc {
            Some(_) => format!(
                "the new pod mounts the existing PVC {new_pvc_name} with its current contents. The pod will not start \
                 if that PVC holds an incomplete ledger (docs/existing-data.md)"
            ),
            None => "the new pod starts on an empty volume, and has to catch up from the archives of other validators"
                .to_owned(),
        });
    }

    if matches!(node.origin, Origin::Workload(_)) {
        let (storage, note) = storage_spec(reused_pvc);
        node.merge(&json!({ "storage": storage }));
        node.notes.extend(note);
    }
    node.transfer = transfer;
}

/// Returns the old PVC whose volume the new pod takes over, or `None` if the pod needs a new volume.
fn choose_reused_pvc<'a>(pvcs: &'a [Pvc], new_pvc_name: &str, located: &[(Location<'a>, &str)]) -> Option<&'a Pvc> {
    // The new pod mounts its PVC by name, so it gets an existing PVC of that name regardless of the content.
    if let Some(pvc) = pvcs.iter().find(|pvc| pvc.name == new_pvc_name) {
        return Some(pvc);
    }

    let (buckets, _) = located.iter().find(|(_, new)| *new == BUCKETS)?;
    if buckets.pvc.is_shared {
        return None;
    }
    Some(buckets.pvc)
}

/// Returns `spec.storage` for the reused PVC or for a new volume, and a note if the PVC's size is unknown.
fn storage_spec(reused_pvc: Option<&Pvc>) -> (Value, Option<String>) {
    let Some(Pvc { name, spec, .. }) = reused_pvc else {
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
    /// Plans the moves to `reused_pvc`, or to a new volume. `located` pairs each old location with its new name.
    fn new(reused_pvc: Option<&Pvc>, mut located: Vec<(Location<'_>, &str)>) -> Self {
        let mut transfer = Self {
            reused_pvc: reused_pvc.map(|pvc| pvc.name.clone()),
            ..Self::default()
        };

        // A file that already has its new name normally needs no move. But if, say, the buckets are at the root of the
        // reused volume, the whole root moves into `buckets/`. Only a move of its own keeps `stellar.db` at the root.
        let moves_root = located
            .iter()
            .any(|(location, _)| transfer.reuses(location.pvc) && location.path.is_empty());

        // In reverse order, a path moves before the directory that contains it.
        located.sort_by(|(left, _), (right, _)| right.path.cmp(&left.path));
        for (location, new) in located {
            let path = if location.path.is_empty() { "." } else { &location.path };
            if !transfer.reuses(location.pvc) {
                transfer
                    .moves
                    .push((format!("{SOURCES_DIR}/{}/{path}", location.pvc.name), new.to_owned()));
                transfer.source_pvcs.insert(location.pvc.name.clone());
            } else if path != new || moves_root {
                transfer.moves.push((path.to_owned(), new.to_owned()));
            }
        }

        transfer
    }

    fn reuses(&self, pvc: &Pvc) -> bool {
        self.reused_pvc.as_ref() == Some(&pvc.name)
    }

    fn describe_leftover_pvc(&self, pvc: &str, new_pvc_name: &str) -> Option<String> {
        let target = self.reused_pvc.as_deref().unwrap_or(new_pvc_name);
        if pvc == target {
            None
        } else if self.source_pvcs.contains(pvc) {
            Some(format!(
                "the PVC {pvc} stays. A migration step copies the node's files from that PVC to the volume of the \
                 PVC {target}, which needs room for them"
            ))
        } else {
            Some(format!("the PVC {pvc} stays, and the new pod does not mount it"))
        }
    }
}
