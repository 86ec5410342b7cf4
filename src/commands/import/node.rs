//! The result of importing one node.
//!
//! The converters fill in an [`ImportedNode`] step by step: the new spec, its Secrets, the data to move, and the notes
//! for the user. The `layout` and `steps` modules then turn it into files and instructions.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::helm::HelmRelease;
use super::input::{Input, InputError};
use super::volumes::{OldVolumes, Transfer};
use crate::core_config::Keys;
use crate::crd::{Network, default_peer_port};
use crate::labels;

/// Where a node runs now.
#[derive(Debug)]
pub(super) enum Origin {
    /// Outside Kubernetes. Only the config is known, and perhaps the address under which other configs list the node.
    OutsideKubernetes { address: Option<String> },
    /// In a StatefulSet or Deployment, such as that of SDF's Helm chart.
    Workload(OldObjects),
    /// Under Stellar-K8s, a different operator that also has a StellarNode kind.
    StellarK8s,
}

/// The existing Kubernetes objects that the migration steps act on.
#[derive(Debug, Default)]
pub(super) struct OldObjects {
    pub(super) helm: Option<HelmRelease>,
    /// The StatefulSet or Deployment, as `kind/name`.
    pub(super) workload: String,
    /// The pod's name, or `None` for a Deployment.
    pub(super) pod: Option<String>,
    /// The ConfigMap with the old config, if the last migration step can delete it.
    pub(super) config_map: Option<String>,
    /// The objects that are deleted together with the workload, as `kind/name`.
    pub(super) replaced: Vec<String>,
    /// The nginx Deployment with which SDF's chart routes requests to the history archive, if its config is replaced.
    pub(super) router: Option<String>,
}

impl OldObjects {
    pub(super) fn new(name: &str, pod: Option<String>) -> Self {
        // Only a StatefulSet's pod has a name that is known in advance.
        let kind = if pod.is_some() { "statefulset" } else { "deployment" };
        Self {
            workload: format!("{kind}/{name}"),
            pod,
            ..Self::default()
        }
    }
}

/// A Secret that kustomize generates from files in the `secrets` directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub(super) enum SecretKind {
    Seed,
    Database,
    Archive,
    /// Scripts and variables that contain a password, and other values that each need a file of their own.
    Files,
}

#[derive(Debug)]
pub(super) struct ImportedNode {
    pub(super) input: Input,
    pub(super) origin: Origin,
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) labels: BTreeMap<String, Value>,
    pub(super) spec: Value,
    /// `None` unless the input contains the seed itself.
    pub(super) public_key: Option<String>,
    /// The keys and values of each Secret to generate.
    pub(super) secrets: BTreeMap<SecretKind, BTreeMap<String, String>>,
    /// Other manifests to write, such as a replacement Service.
    pub(super) objects: Vec<Value>,
    /// The volumes of the old pod.
    pub(super) volumes: OldVolumes,
    /// The plan for moving `paths` from the old pod's volumes to the new pod's volume.
    pub(super) transfer: Transfer,
    /// The old path of each file or directory to move, and its name on the new volume. The main database comes last, so
    /// that the validator cannot start on a partial copy.
    pub(super) paths: Vec<(String, String)>,
    /// For each spec field, the input line that it came from.
    pub(super) source_lines: BTreeMap<String, usize>,
    /// The settings that were not carried over, grouped by reason.
    pub(super) dropped: BTreeMap<String, Vec<String>>,
    /// Warnings and advice to print for the user.
    pub(super) notes: Vec<String>,
    /// The spec of the old pod as JSON. It is searched for names, so that a new Secret cannot replace an old Secret.
    pub(super) old_pod_json: String,
    /// The node's output subdirectory with a trailing `/`, or empty if only one node is imported.
    pub(super) directory: String,
}

impl ImportedNode {
    pub(super) fn new(input: &Input, name: &str, namespace: &str, origin: Origin) -> Self {
        Self {
            input: input.clone(),
            origin,
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            labels: BTreeMap::new(),
            spec: json!({}),
            public_key: None,
            secrets: BTreeMap::new(),
            objects: Vec::new(),
            volumes: OldVolumes::default(),
            transfer: Transfer::default(),
            paths: Vec::new(),
            source_lines: BTreeMap::new(),
            dropped: BTreeMap::new(),
            notes: Vec::new(),
            old_pod_json: String::new(),
            directory: String::new(),
        }
    }

    /// Returns the StellarNode as it will run after the migration.
    pub(super) fn to_manifest(&self) -> Value {
        let mut metadata = json!({ "name": self.name, "namespace": self.namespace });
        if !self.labels.is_empty() {
            metadata["labels"] = json!(self.labels);
        }
        if let Some(key) = &self.public_key {
            metadata["annotations"] = json!({ labels::PUBLIC_KEY: key });
        }
        json!({ "apiVersion": labels::API_VERSION, "kind": labels::KIND, "metadata": metadata, "spec": self.spec })
    }

    pub(super) fn is_validator(&self) -> bool {
        self.spec["nodeType"] == "Validator"
    }

    pub(super) fn is_outside_kubernetes(&self) -> bool {
        matches!(self.origin, Origin::OutsideKubernetes { .. })
    }

    pub(super) fn network(&self) -> Network {
        Network::parse(self.spec["network"].as_str().unwrap_or_default())
    }

    /// Returns the config keys that the node's stellar-core version supports.
    pub(super) fn config_keys(&self) -> Keys {
        Keys::of(self.spec["version"].as_str().unwrap_or_default())
    }

    pub(super) fn peer_port(&self) -> u64 {
        self.validator_field("peerPort")
            .as_u64()
            .unwrap_or(default_peer_port().into())
    }

    /// Returns a field of `spec.validatorConfig`, or null if the field is absent.
    pub(super) fn validator_field(&self, field: &str) -> &Value {
        &self.spec["validatorConfig"][field]
    }

    pub(super) fn set_validator_field(&mut self, field: &str, value: impl serde::Serialize) {
        self.merge(&json!({ "validatorConfig": { field: value } }));
    }

    /// Applies a JSON merge patch to the spec. A null removes its field.
    pub(super) fn merge(&mut self, fields: &Value) {
        json_patch::merge(&mut self.spec, fields);
    }

    /// Removes a field of the spec, such as `storage.mode`, and returns it.
    pub(super) fn take_field(&mut self, field: &str) -> Option<Value> {
        let mut parts = field.split('.');
        let last = parts.next_back()?;
        let parent = parts.try_fold(&mut self.spec, |parent, part| parent.get_mut(part))?;
        parent.as_object_mut()?.remove(last).filter(|value| !value.is_null())
    }

    /// Appends an item to a list in the spec, unless the list already contains it.
    pub(super) fn add_to_list(&mut self, field: &str, item: Value) {
        let mut items = array_items(&self.spec[field]).to_vec();
        if !items.contains(&item) {
            items.push(item);
        }
        self.spec[field] = items.into();
    }

    /// Stores a value in one of the node's Secrets, and returns a `secretKeyRef` to it.
    pub(super) fn store_secret(&mut self, secret: SecretKind, key: &str, value: &str) -> Value {
        self.secrets
            .entry(secret)
            .or_default()
            .insert(key.to_owned(), value.to_owned());
        json!({ "name": self.secret_name(secret), "key": key })
    }

    pub(super) fn secret_name(&self, secret: SecretKind) -> String {
        let name = format!("{}-{secret}", self.name);
        let is_used_by_old_pod = self.old_pod_json.contains(&format!("{name:?}"));
        if is_used_by_old_pod { name + "-imported" } else { name }
    }

    pub(super) fn record_dropped(&mut self, setting: impl Into<String>, reason: &str) {
        self.dropped.entry(reason.to_owned()).or_default().push(setting.into());
    }

    pub(super) fn add_note(&mut self, note: impl Into<String>) {
        let note = note.into();
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Creates an error about a spec field, pointing at the input line that the field came from.
    pub(super) fn error(&self, field: &str, message: &str) -> InputError {
        let line = self
            .source_lines
            .iter()
            .find(|(prefix, _)| field.starts_with(*prefix))
            .map(|(_, line)| *line);
        let line = line.or_else(|| self.input.line_of_field(&self.name, field));
        self.input.error(line, format!("{field} of {}: {message}", self.name))
    }

    /// Returns `true` if the new pod will find the same files at `path`. An `emptyDir` loses its content.
    pub(super) fn new_pod_has_path(&self, path: &str) -> bool {
        self.find_mounted_volume(path)
            .is_some_and(|(volume, _)| volume.get("emptyDir").is_none())
    }

    /// Returns the volume in the spec whose mount contains `path`, and the path within that volume.
    pub(super) fn find_mounted_volume(&self, path: &str) -> Option<(&Value, String)> {
        array_items(&self.spec["volumeMounts"]).iter().find_map(|mount| {
            let relative_path = Path::new(path).strip_prefix(mount["mountPath"].as_str()?).ok()?;
            let relative_path = Path::new(mount["subPath"].as_str().unwrap_or_default()).join(relative_path);
            let volume = find_by_name(&self.spec["volumes"], &mount["name"])?;
            Some((volume, relative_path.to_str()?.trim_end_matches('/').to_owned()))
        })
    }
}

/// Returns the items of an array, or an empty slice for any other value.
pub(super) fn array_items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn find_by_name<'a>(items: &'a Value, name: &Value) -> Option<&'a Value> {
    array_items(items).iter().find(|item| item["name"] == *name)
}

pub(super) fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Returns the pod spec of a Pod, a CronJob, or any workload with a pod template.
pub(super) fn pod_spec(object: &Value) -> &Value {
    let spec = object.pointer("/spec/jobTemplate/spec").unwrap_or(&object["spec"]);
    spec.pointer("/template/spec").unwrap_or(spec)
}
