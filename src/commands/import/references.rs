//! Updates the annotations and variables that name a container or a volume of the old pod.
//!
//! The new pod has other names. A stale one can make the API server refuse the pod, or make a backup skip the ledger.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::node::{ImportedNode, array_items, find_by_name};
use super::pod::own_volume_name;
use crate::labels;

const DROPPED: &str = "it names a container or volume that the new pod does not have";

/// The new name of each of the old pod's containers or volumes, or `None` if it is gone.
type Names = BTreeMap<String, Option<String>>;

pub(super) struct NewNames {
    containers: Names,
    volumes: Names,
}

impl NewNames {
    /// `main` is the name of the old pod's main container. `node` must have its final volumes and sidecars.
    pub(super) fn new<'a>(
        main: &str,
        old_containers: impl Iterator<Item = &'a Value>,
        old_volumes: impl Iterator<Item = &'a Value>,
        node: &ImportedNode,
    ) -> Self {
        let mut containers = Names::new();
        for name in old_containers.filter_map(Value::as_str) {
            let is_kept = find_by_name(&node.spec["sidecars"], &name.into()).is_some();
            containers.insert(name.to_owned(), is_kept.then(|| name.to_owned()));
        }
        containers.insert(main.to_owned(), Some(main_container(node).to_owned()));

        let volumes = old_volumes.filter_map(Value::as_str);
        let volumes = volumes.map(|name| (name.to_owned(), new_volume_name(name, node)));
        Self {
            containers,
            volumes: volumes.collect(),
        }
    }

    fn has_changed(&self, name: &str) -> bool {
        let mut new_names = [&self.containers, &self.volumes]
            .into_iter()
            .filter_map(|names| names.get(name));
        new_names.any(|new_name| new_name.as_deref() != Some(name))
    }
}

fn main_container(node: &ImportedNode) -> &'static str {
    match node.spec["nodeType"].as_str() {
        Some("Horizon") => labels::HORIZON_CONTAINER,
        Some("SorobanRpc") => labels::RPC_CONTAINER,
        _ => labels::CORE_CONTAINER,
    }
}

fn new_volume_name(name: &str, node: &ImportedNode) -> Option<String> {
    if let Some(pvc) = node.volumes.pvc_for_volume(&name.into())
        && (node.transfer.reused_pvc.as_ref() == Some(&pvc.name) || node.transfer.source_pvcs.contains(&pvc.name))
    {
        return Some(labels::DATA_VOLUME.to_owned());
    }

    let mut candidates = [name.to_owned(), own_volume_name(name)].into_iter();
    candidates.find(|candidate| find_by_name(&node.spec["volumes"], &candidate.as_str().into()).is_some())
}

/// Renames each reference whose meaning is known, drops it if its target is gone, and notes the possible others.
pub(super) fn update(names: &NewNames, node: &mut ImportedNode) {
    let mut dropped = Vec::new();
    for field in ["env", "volumes", "sidecars"] {
        if let Some(value) = node.spec.get_mut(field) {
            update_resource_references(value, &names.containers, &mut dropped);
        }
    }
    for setting in dropped {
        node.record_dropped(setting, DROPPED);
    }

    for variable in array_items(&node.spec["env"]).to_vec() {
        let value = variable["value"].as_str().unwrap_or_default();
        let path = variable["valueFrom"]["fieldRef"]["fieldPath"]
            .as_str()
            .unwrap_or_default();
        let mut words = value.split([',', '=']).chain(path.split(['/', '\'']));
        if words.any(|word| names.has_changed(word)) {
            note_possible_reference(variable["name"].as_str().unwrap_or_default(), node);
        }
    }

    let Some(Value::Object(annotations)) = node.take_field("podAnnotations") else {
        return;
    };
    let mut updated = Map::new();
    for (key, value) in annotations {
        match update_annotation(&key, value, names, node) {
            Some((key, value)) => _ = updated.insert(key, value),
            None => node.record_dropped(key, DROPPED),
        }
    }
    if !updated.is_empty() {
        node.spec["podAnnotations"] = updated.into();
    }
}

/// Updates the variables and the files of the downward API that read a container's resources.
fn update_resource_references(value: &mut Value, containers: &Names, dropped: &mut Vec<String>) {
    if let Value::Array(items) = value {
        items.retain_mut(|item| {
            let label = item.get("name").or(item.get("path")).cloned().unwrap_or_default();
            let source = if item.get("valueFrom").is_some() {
                &mut item["valueFrom"]
            } else {
                item
            };
            let Some(Value::String(name)) = source.pointer_mut("/resourceFieldRef/containerName") else {
                return true;
            };

            match containers.get(name) {
                Some(Some(new_name)) => name.clone_from(new_name),
                Some(None) => {
                    dropped.push(label.as_str().unwrap_or_default().to_owned());
                    return false;
                }
                None => {}
            }
            true
        });
    }

    match value {
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| update_resource_references(item, containers, dropped)),
        Value::Object(fields) => fields
            .values_mut()
            .for_each(|field| update_resource_references(field, containers, dropped)),
        _ => {}
    }
}

/// Returns the annotation for the new pod, or `None` if everything that it names is gone.
fn update_annotation(key: &str, value: Value, names: &NewNames, node: &mut ImportedNode) -> Option<(String, Value)> {
    let (prefix, subject) = key.split_once('/').unwrap_or(("", key));

    // As for AppArmor and seccomp.
    if prefix.starts_with("container.")
        && let Some(new_name) = names.containers.get(subject)
    {
        return Some((format!("{prefix}/{}", new_name.as_ref()?), value));
    }

    // As for Velero, kubectl and the cluster autoscaler.
    let text = value.as_str().unwrap_or_default();
    for (kind, names) in [("volume", &names.volumes), ("container", &names.containers)] {
        if subject.contains(kind) && text.split(',').any(|name| names.contains_key(name.trim())) {
            return Some((key.to_owned(), rename_in_list(text, names)?.into()));
        }
    }

    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    // Fluent Bit appends a container's name to the key.
    let suffixes = subject.match_indices('-').map(|(index, _)| &subject[index + 1..]);
    let mut words = key.split(is_separator).chain(suffixes).chain(text.split(is_separator));
    if words.any(|word| names.has_changed(word)) {
        note_possible_reference(key, node);
    }
    Some((key.to_owned(), value))
}

/// Returns `None` if no name is left.
fn rename_in_list(list: &str, names: &Names) -> Option<String> {
    let mut new_names = Vec::new();
    for name in list.split(',').map(str::trim) {
        if let Some(new_name) = names.get(name).map_or(Some(name), Option::as_deref)
            && !new_names.contains(&new_name)
        {
            new_names.push(new_name);
        }
    }
    (!new_names.is_empty()).then(|| new_names.join(","))
}

fn note_possible_reference(setting: &str, node: &mut ImportedNode) {
    node.add_note(format!(
        "{setting} seems to name a container or volume of the old pod: the new pod's are {} and {}, so review node.yaml",
        main_container(node),
        labels::DATA_VOLUME
    ));
}
