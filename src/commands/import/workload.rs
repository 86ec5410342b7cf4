//! Finds the workloads in a manifest file, and identifies the stellar-core container and config of each.
//!
//! The config is found by following the container's mounts to a ConfigMap in the same file.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Map, Value};

use super::node::{array_items, find_by_name, name_of, pod_spec};
use crate::core_config::parse_untrusted;
use crate::kubernetes::core_container;
use crate::kubernetes::field_error::FieldError;
use crate::labels;
use crate::util::json::Json;

const DEFAULT_CONFIG_NAME: &str = "stellar-core.cfg";

/// Settings that Horizon or RPC has, and stellar-core does not.
const CAPTIVE_CORE_SETTINGS: [&str; 2] = ["INGEST", "HISTORY_ARCHIVE_URLS"];

/// The programs that run a captive core, as their images, containers and commands are named.
const CAPTIVE_CORE_HOSTS: [&str; 6] = [
    "stellar-horizon",
    "horizon",
    "stellar-rpc",
    "stellar-soroban-rpc",
    "soroban-rpc",
    "stellar-galexie",
];

/// A StatefulSet or Deployment, among the objects of its file.
pub(super) struct Workload<'a> {
    pub(super) object: &'a Value,
    /// The spec of the pod template.
    pub(super) pod: &'a Value,
    pub(super) namespace: &'a str,
    /// The index of the stellar-core container, or the reason why it cannot be identified.
    pub(super) core_index: Result<usize, FieldError>,
    /// `None` if no config was found in the file's ConfigMaps, for example because a script generates it.
    pub(super) config: Option<MountedConfig<'a>>,
    objects: &'a [Value],
}

/// A ConfigMap entry that a container mounts as a file.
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
    /// Returns the workloads among `objects`, except those that a StellarNode owns.
    pub(super) fn find_all(objects: &'a [Value], default_namespace: &'a str) -> Vec<Self> {
        let mut maps_by_name = ConfigMaps::new();
        for config_map in objects.iter().filter(|object| object["kind"] == "ConfigMap") {
            let namespace = config_map["metadata"]["namespace"]
                .as_str()
                .unwrap_or(default_namespace);
            maps_by_name.insert((namespace, name_of(config_map)), config_map);
        }

        let mut workloads = Vec::new();
        for object in objects {
            let is_workload = matches!(object["kind"].as_str(), Some("StatefulSet" | "Deployment"));
            let owners = array_items(&object["metadata"]["ownerReferences"]);
            if is_workload && !owners.iter().any(|owner| owner["kind"] == labels::KIND) {
                let namespace = object["metadata"]["namespace"].as_str().unwrap_or(default_namespace);
                workloads.push(Self::new(object, namespace, objects, &maps_by_name));
            }
        }
        workloads
    }

    fn new(object: &'a Value, namespace: &'a str, objects: &'a [Value], maps_by_name: &ConfigMaps<'a>) -> Self {
        let pod = pod_spec(object);
        let containers = array_items(&pod["containers"]);
        let core_index = find_core_index(object, namespace, maps_by_name);
        let config = match core_index {
            Ok(index) => find_config(&pod["containers"][index], pod, namespace, maps_by_name),
            // Any container's config shows that this is a node, so that the import reports the error instead of
            // skipping the workload.
            Err(_) => containers
                .iter()
                .find_map(|container| find_config(container, pod, namespace, maps_by_name)),
        };

        Self {
            object,
            pod,
            namespace,
            core_index,
            config,
            objects,
        }
    }

    /// Returns the init containers, followed by the regular containers.
    pub(super) fn all_containers(&self) -> impl Iterator<Item = &'a Value> {
        array_items(&self.pod["initContainers"])
            .iter()
            .chain(array_items(&self.pod["containers"]))
    }

    /// Returns the stellar-core container, or null if it could not be identified.
    pub(super) fn core_container(&self) -> &'a Value {
        self.core_index
            .as_ref()
            .map_or(&Value::Null, |index| &self.pod["containers"][*index])
    }

    /// Returns `true` if the workload is a Horizon, RPC or the like, whose stellar-core is a captive core.
    pub(super) fn runs_captive_core(&self) -> bool {
        let containers = match &self.core_index {
            Ok(_) => std::slice::from_ref(self.core_container()),
            Err(_) => array_items(&self.pod["containers"]),
        };
        if containers.iter().any(has_core_image) {
            return false;
        }

        let mut images = containers.iter().filter_map(image_name);
        images.any(|image| CAPTIVE_CORE_HOSTS.contains(&image))
            || (!self.has_config_of_validator() && containers.iter().any(|one| self.mentions_captive_core(one)))
    }

    /// A captive core never validates.
    fn has_config_of_validator(&self) -> bool {
        let text = self.config.as_ref().map_or("", |config| config.text);
        let config = parse_untrusted("the config", text).unwrap_or_default();
        config.get("NODE_IS_VALIDATOR").and_then(toml::Value::as_bool) == Some(true)
    }

    fn mentions_captive_core(&self, container: &Value) -> bool {
        let command = [&container["command"], &container["args"]]
            .into_iter()
            .flat_map(array_items);
        let words: Vec<&str> = command
            .filter_map(Value::as_str)
            .flat_map(str::split_whitespace)
            .collect();
        let paths = words.iter().filter(|word| !word.contains("://"));
        let mut programs = paths
            .filter_map(|path| path.rsplit('/').next())
            .chain(container["name"].as_str());

        let settings = self.variable_names(container).into_iter().chain(words.iter().copied());
        let mut settings = settings.map(|setting| setting.to_uppercase().replace('-', "_"));
        programs.any(|program| CAPTIVE_CORE_HOSTS.contains(&program))
            || settings.any(|name| name.contains("CAPTIVE_CORE") || CAPTIVE_CORE_SETTINGS.contains(&name.as_str()))
    }

    /// Returns the names of a container's variables, including those from the file's ConfigMaps.
    fn variable_names<'b>(&'b self, container: &'b Value) -> Vec<&'b str> {
        let variables = array_items(&container["env"]).iter();
        let mut names: Vec<&str> = variables.filter_map(|variable| variable["name"].as_str()).collect();

        for source in array_items(&container["envFrom"]) {
            let is_source =
                |other: &&Value| other["kind"] == "ConfigMap" && source["configMapRef"]["name"] == name_of(other);
            for config_map in self.neighbours().into_iter().filter(is_source) {
                names.extend(
                    config_map["data"]
                        .as_object()
                        .into_iter()
                        .flat_map(Map::keys)
                        .map(String::as_str),
                );
            }
        }
        names
    }

    pub(super) fn seems_to_run_core(&self) -> bool {
        self.config.is_some() || array_items(&self.pod["containers"]).iter().any(has_core_image)
    }

    /// Returns the name of the first pod, or `None` for a Deployment, whose pods have random names.
    pub(super) fn pod_name(&self) -> Option<String> {
        if self.object["kind"] != "StatefulSet" {
            return None;
        }

        let ordinal = self.object["spec"]["ordinals"]["start"].as_u64().unwrap_or_default();
        Some(format!("{}-{ordinal}", name_of(self.object)))
    }

    /// Returns the file's other objects in the same namespace, except for this workload's pod.
    pub(super) fn neighbours(&self) -> Vec<&'a Value> {
        let pod_name = self.pod_name();
        let mut neighbours = Vec::new();
        for other in self.objects {
            let namespace = other["metadata"]["namespace"].as_str().unwrap_or(self.namespace);
            let is_own_pod = other["kind"] == "Pod" && pod_name.as_deref() == Some(name_of(other));
            if namespace == self.namespace && !std::ptr::eq(other, self.object) && !is_own_pod {
                neighbours.push(other);
            }
        }
        neighbours
    }

    /// Explains why the workload is not imported: it is no validator, or its config is not in the file.
    pub(super) fn refusal(&self) -> String {
        let kind = self.object["kind"].as_str().unwrap_or_default();
        if self.runs_captive_core() {
            return format!(
                "the {kind} {:?} runs the captive core of a Horizon or RPC, which is no validator: write a StellarNode \
                 for it (docs/horizon-rpc.md)",
                name_of(self.object)
            );
        }

        format!(
            "no usable stellar-core config was found for the {kind} {0:?}: save the config of its running pod with \
             `kubectl exec POD -- cat FILE >core.cfg`, and import core.cfg together with a file that has only this \
             {kind}, its Services and its PVCs",
            name_of(self.object)
        )
    }
}

/// Returns the index of the workload's stellar-core container.
///
/// Where the webhook would ask the user to name the container in an annotation, the import guesses: it takes the only
/// container with the stellar-core image, or else the only container that mounts a config.
fn find_core_index<'a>(
    object: &'a Value,
    namespace: &'a str,
    maps_by_name: &ConfigMaps<'a>,
) -> Result<usize, FieldError> {
    let json = Json::from(object);
    let is_named_by_user =
        core_container::find_metadata_value(&json, "annotations", labels::CORE_CONTAINER_NAME).is_some();
    let error = match core_container::find_in_stateful_set(&json) {
        Ok(core) => return Ok(core.index),
        Err(error) if is_named_by_user => return Err(error),
        Err(error) => error,
    };

    let pod = pod_spec(object);
    let containers = array_items(&pod["containers"]);
    let mounts_config = |container: &'a Value| find_config(container, pod, namespace, maps_by_name).is_some();
    unique_position(containers, has_core_image)
        .or_else(|| unique_position(containers, mounts_config))
        .ok_or(error)
}

/// Returns the index of the matching container, if exactly one matches.
fn unique_position<'a>(containers: &'a [Value], predicate: impl Fn(&'a Value) -> bool) -> Option<usize> {
    let mut matching = (0..containers.len()).filter(|index| predicate(&containers[*index]));
    let first = matching.next()?;
    if matching.next().is_some() { None } else { Some(first) }
}

fn has_core_image(container: &Value) -> bool {
    image_name(container) == Some("stellar-core")
}

/// Returns the name of a container's image, without its registry and tag.
fn image_name(container: &Value) -> Option<&str> {
    container["image"]
        .as_str()?
        .rsplit('/')
        .next()?
        .split([':', '@'])
        .next()
}

/// Finds the mounted file that the container passes to `--conf`, or else a file named `stellar-core.cfg`.
fn find_config<'a>(
    container: &'a Value,
    pod: &'a Value,
    namespace: &'a str,
    maps_by_name: &ConfigMaps<'a>,
) -> Option<MountedConfig<'a>> {
    let mut files = Vec::new();
    for mount in array_items(&container["volumeMounts"]) {
        let Some(volume) = find_by_name(&pod["volumes"], &mount["name"]) else {
            continue;
        };
        for source in config_maps(volume) {
            if let Some(name) = source["name"].as_str()
                && let Some(&config_map) = maps_by_name.get(&(namespace, name))
            {
                files.extend(mounted_files(mount, source, config_map));
            }
        }
    }

    // Splitting the JSON text also finds a flag inside a script, as in `sh -c "stellar-core run --conf FILE"`.
    let command = format!("{} {}", container["command"], container["args"]);
    let words: Vec<&str> = command
        .split([' ', '"', '\'', '=', ',', ';', '\\'])
        .filter(|word| !word.is_empty())
        .collect();

    let index = files
        .iter()
        .position(|file| words.windows(2).any(|pair| pair == ["--conf", &file.path]))
        .or_else(|| files.iter().position(has_default_name))?;
    Some(files.swap_remove(index))
}

fn has_default_name(file: &MountedConfig<'_>) -> bool {
    file.key == DEFAULT_CONFIG_NAME || Path::new(&file.path).ends_with(DEFAULT_CONFIG_NAME)
}

/// Returns the ConfigMap references of a plain or projected volume.
pub(super) fn config_maps(volume: &Value) -> impl Iterator<Item = &Value> {
    array_items(&volume["projected"]["sources"])
        .iter()
        .chain([volume])
        .filter_map(|source| source.get("configMap"))
}

/// Returns the files that a mount exposes from a ConfigMap, taking `items` and `subPath` into account.
///
/// `source` is the volume's reference to `config_map`.
fn mounted_files<'a>(
    mount: &'a Value,
    source: &'a Value,
    config_map: &'a Value,
) -> impl Iterator<Item = MountedConfig<'a>> {
    config_map["data"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(move |(key, text)| {
            let name = match array_items(&source["items"]) {
                [] => key.as_str(),
                items => items.iter().find(|item| item["key"] == *key)?["path"].as_str()?,
            };
            let relative_path = Path::new(name)
                .strip_prefix(mount["subPath"].as_str().unwrap_or_default())
                .ok()?;
            let path = Path::new(mount["mountPath"].as_str()?).join(relative_path);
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
