//! Finds stellar-core and its config among the objects of a file. Pure.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use super::node::{array_items, find_by_name, name_of, pod_spec};
use crate::kubernetes::core_container;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

const CONFIG: &str = "stellar-core.cfg";

/// A StatefulSet or Deployment, among the objects of its file.
pub(super) struct Workload<'a> {
    pub(super) object: &'a Value,
    pub(super) pod: &'a Value,
    pub(super) namespace: &'a str,
    /// The place of stellar-core among the containers, or why it is unknown.
    pub(super) core_index: Result<usize, FieldError>,
    pub(super) config: Option<MountedConfig<'a>>,
    objects: &'a [Value],
}

/// A key of a ConfigMap, as a file of a container.
pub(super) struct MountedConfig<'a> {
    pub(super) path: String,
    pub(super) text: &'a str,
    pub(super) mount: &'a Value,
    pub(super) config_map: &'a Value,
    pub(super) key: &'a str,
}

/// The ConfigMaps by namespace and name.
type ConfigMaps<'a> = BTreeMap<(&'a str, &'a str), &'a Value>;

impl<'a> Workload<'a> {
    /// Those of a file, without those that are imported with their StellarNode.
    pub(super) fn find_all(objects: &'a [Value], default_namespace: &'a str) -> Vec<Self> {
        let namespace_of = |object: &'a Value| object["metadata"]["namespace"].as_str().unwrap_or(default_namespace);
        let maps = objects.iter().filter(|object| object["kind"] == "ConfigMap");
        let maps: ConfigMaps<'a> = maps.map(|map| ((namespace_of(map), name_of(map)), map)).collect();
        let sets = objects.iter().filter(|set| {
            matches!(set["kind"].as_str(), Some("StatefulSet" | "Deployment"))
                && !array_items(&set["metadata"]["ownerReferences"])
                    .iter()
                    .any(|owner| owner["kind"] == labels::KIND)
        });
        sets.map(|set| Self::new(set, namespace_of(set), objects, &maps))
            .collect()
    }

    fn new(set: &'a Value, namespace: &'a str, objects: &'a [Value], maps: &ConfigMaps<'a>) -> Self {
        let (pod, json) = (pod_spec(set), Json::from(set));
        let containers = array_items(&pod["containers"]);
        let config_of = |container: &'a Value| config(container, pod, |name| maps.get(&(namespace, name)).copied());
        let is_named = core_container::find_metadata_value(&json, "annotations", labels::CORE_CONTAINER_NAME).is_some();
        // Where the webhook asks for the annotation, one container can still be the only candidate.
        let index = core_container::find_in_stateful_set(&json)
            .map(|core| core.index)
            .or_else(|error| {
                let index =
                    only(containers, has_core_image).or_else(|| only(containers, |one| config_of(one).is_some()));
                index.filter(|_| !is_named).ok_or(error)
            });
        let config = match index {
            Ok(index) => config_of(&pod["containers"][index]),
            Err(_) => containers.iter().find_map(config_of),
        };
        Self {
            object: set,
            pod,
            namespace,
            core_index: index,
            config,
            objects,
        }
    }

    /// The container of stellar-core; null if it is unknown.
    pub(super) fn core_container(&self) -> &'a Value {
        self.core_index
            .as_ref()
            .map_or(&Value::Null, |index| &self.pod["containers"][*index])
    }

    pub(super) fn seems_to_run_core(&self) -> bool {
        self.config.is_some() || array_items(&self.pod["containers"]).iter().any(has_core_image)
    }

    /// `None` for a Deployment.
    pub(super) fn pod_name(&self) -> Option<String> {
        let ordinal = self.object["spec"]["ordinals"]["start"].as_u64().unwrap_or_default();
        (self.object["kind"] == "StatefulSet").then(|| format!("{}-{ordinal}", name_of(self.object)))
    }

    /// The other objects of its namespace, without its own pod.
    pub(super) fn neighbours(&self) -> Vec<&'a Value> {
        let pod = self.pod_name();
        let is_own = |other: &Value| {
            std::ptr::eq(other, self.object) || other["kind"] == "Pod" && pod.as_deref() == Some(name_of(other))
        };
        let is_near = |other: &Value| {
            other["metadata"]["namespace"]
                .as_str()
                .is_none_or(|name| name == self.namespace)
        };
        self.objects
            .iter()
            .filter(|other| is_near(other) && !is_own(other))
            .collect()
    }

    /// How to import it with the config of its running pod.
    pub(super) fn missing_config_advice(&self) -> String {
        let kind = self.object["kind"].as_str().unwrap_or_default();
        format!(
            "the {kind} {0:?} needs the config of its running pod: save that with `kubectl exec POD -- cat FILE >core.cfg`, \
             and import core.cfg together with a file that has only this {kind}, its Services and its PVCs",
            name_of(self.object)
        )
    }
}

fn only<'a>(containers: &'a [Value], fits: impl Fn(&'a Value) -> bool) -> Option<usize> {
    let mut found = (0..containers.len()).filter(|index| fits(&containers[*index]));
    found.next().filter(|_| found.next().is_none())
}

fn has_core_image(container: &Value) -> bool {
    let name = container["image"]
        .as_str()
        .and_then(|image| image.rsplit('/').next()?.split([':', '@']).next());
    name == Some("stellar-core")
}

/// The mounted config that the container's command names, else the one with the usual name.
fn config<'a>(
    container: &'a Value,
    pod: &'a Value,
    map: impl Fn(&'a str) -> Option<&'a Value>,
) -> Option<MountedConfig<'a>> {
    let mut files = Vec::new();
    for mount in array_items(&container["volumeMounts"]) {
        for source in find_by_name(&pod["volumes"], &mount["name"])
            .into_iter()
            .flat_map(config_maps)
        {
            files.extend(
                source["name"]
                    .as_str()
                    .and_then(&map)
                    .into_iter()
                    .flat_map(|map| mounted(mount, source, map)),
            );
        }
    }
    let command = format!("{} {}", container["command"], container["args"]);
    let words: Vec<&str> = command
        .split([' ', '"', '\'', '=', ',', ';', '\\'])
        .filter(|word| !word.is_empty())
        .collect();
    let is_given = |file: &MountedConfig<'_>| words.windows(2).any(|pair| pair == ["--conf", &file.path]);
    let is_usual = |file: &MountedConfig<'_>| file.key == CONFIG || Path::new(&file.path).ends_with(CONFIG);
    let place = files
        .iter()
        .position(is_given)
        .or_else(|| files.iter().position(is_usual))?;
    Some(files.swap_remove(place))
}

/// The references of a volume to ConfigMaps.
pub(super) fn config_maps(volume: &Value) -> impl Iterator<Item = &Value> {
    array_items(&volume["projected"]["sources"])
        .iter()
        .chain([volume])
        .filter_map(|source| source.get("configMap"))
}

fn mounted<'a>(mount: &'a Value, source: &'a Value, config_map: &'a Value) -> impl Iterator<Item = MountedConfig<'a>> {
    config_map["data"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(move |(key, text)| {
            let name = match array_items(&source["items"]) {
                [] => key.as_str(),
                items => items.iter().find(|item| item["key"] == *key)?["path"].as_str()?,
            };
            let inner = Path::new(name)
                .strip_prefix(mount["subPath"].as_str().unwrap_or_default())
                .ok()?;
            let path = Path::new(mount["mountPath"].as_str()?).join(inner);
            let path = path.to_str()?.trim_end_matches('/').to_owned();
            Some(MountedConfig {
                path,
                text: text.as_str()?,
                mount,
                config_map,
                key,
            })
        })
}
