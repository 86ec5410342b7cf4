//! Finds the PVCs of the pod that is being imported, and traces paths in its stellar-core container to those PVCs.
//!
//! The migration can move only files that are on a PVC. A path belongs to the deepest mount that contains it. If that
//! mount is not a PVC, the result is an explanation for the user.

use std::path::{Component, Path, PathBuf};

use serde_json::{Value, json};

use crate::commands::import::node::{array_items, find_by_name, name_of, pod_spec};
use crate::commands::import::pod::is_set;

/// The working directory of the official image.
const WORKING_DIR: &str = "/etc/stellar";

/// A PVC of the old pod.
#[derive(Debug)]
pub(crate) struct Pvc {
    pub(crate) name: String,
    /// Whether the PVC is deleted together with the pod.
    pub(crate) is_ephemeral: bool,
    /// Whether other pods may use the PVC, in which case the new pod should not take its volume.
    pub(super) is_shared: bool,
    /// The name of the volume in the pod spec.
    volume_name: Value,
    /// The PVC's spec, or null if the input does not include it.
    pub(super) spec: Value,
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
            // An ephemeral PVC is named after its pod, and the name of a Deployment's pod is unknown.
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
pub(crate) struct OldVolumes {
    pub(crate) pvcs: Vec<Pvc>,
    /// The `volumes` list of the pod spec.
    volumes: Value,
    /// The container of stellar-core.
    core: Value,
}

/// A file or directory on a PVC.
pub(super) struct Location<'a> {
    pub(super) pvc: &'a Pvc,
    /// The path relative to the root of the volume. It is empty for the root itself.
    pub(super) path: String,
}

impl OldVolumes {
    /// Collects the PVCs of a workload. `pod_name` is `None` for a Deployment.
    ///
    /// `core` is the stellar-core container, and `neighbours` are the input's other objects in the same namespace.
    pub(crate) fn new(workload: &Value, core: &Value, pod_name: Option<&str>, neighbours: &[&Value]) -> Self {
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

    pub(crate) fn pvc_for_volume(&self, volume_name: &Value) -> Option<&Pvc> {
        self.pvcs.iter().find(|pvc| pvc.volume_name == *volume_name)
    }

    /// Traces a path in the old container to a PVC. An error is a message that continues a sentence about the path.
    pub(super) fn locate(&self, path: &str) -> Result<Location<'_>, String> {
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
