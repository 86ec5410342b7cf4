//! Converts the pod of a StatefulSet or Deployment, such as that of the chart `core` of stellar/helm-charts. Pure.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::helm::HelmRelease;
use super::input::{Input, InputError};
use super::node::{ImportedNode, OldObjects, Origin, array_items, find_by_name, name_of, pod_spec};
use super::pod::{self, is_set};
use super::reader::ConfigFile;
use super::volumes::OldVolumes;
use super::workload::{Workload, config_maps};
use super::{addresses, config};
use crate::kubernetes::core_container::find_metadata_value;
use crate::labels;

/// The fields of a pod and of its main container that a StellarNode has under the same name.
const KEPT: [&str; 10] = [
    "affinity",
    "env",
    "imagePullSecrets",
    "nodeSelector",
    "priorityClassName",
    "resources",
    "serviceAccountName",
    "terminationGracePeriodSeconds",
    "tolerations",
    "topologySpreadConstraints",
];
/// Those that have a function of their own here.
const CONVERTED: [&str; 7] = [
    "containers",
    "initContainers",
    "volumes",
    "name",
    "image",
    "ports",
    "volumeMounts",
];

/// The validator of a workload that runs with this config.
pub(super) fn convert(input: &Input, workload: &Workload<'_>, config: Input) -> Result<ImportedNode, InputError> {
    let set = workload.object;
    let mut node = ImportedNode::new(
        input,
        name_of(set),
        workload.namespace,
        Origin::Chart(OldObjects::default()),
    );
    if let Err(error) = &workload.core_index {
        return Err(node.error(&error.field, &error.message));
    }
    if set["spec"]["replicas"].as_u64().is_some_and(|replicas| replicas > 1) {
        let message =
            "several pods share this config, and a validator has one: import the stellar-core.cfg of each pod";
        return Err(node.error("spec.replicas", message));
    }
    node.spec["nodeType"] = json!("Validator");
    node.old_pod_json = workload.pod.to_string();
    workload.image(&mut node);
    workload.settings(&mut node);
    workload.programs(&mut node);
    workload.metadata(&mut node);
    workload.volumes(&mut node);
    pod::remove_unsupported_settings(&mut node);
    config::convert(&ConfigFile::read(config, node.config_keys())?, &mut node)?;
    let mut release = workload.release(&mut node)?;
    addresses::convert(workload, &mut node, &mut release);
    node.origin = Origin::Chart(release);
    Ok(node)
}

impl Workload<'_> {
    fn image(&self, node: &mut ImportedNode) {
        let whole = self.core_container()["image"].as_str().unwrap_or_default();
        let (name, digest) = whole.split_at(whole.find('@').unwrap_or(whole.len()));
        let (image, tag) = name
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))
            .unwrap_or((name, "latest"));
        node.merge(&json!({ "image": image.trim_start_matches("docker.io/"), "version": format!("{tag}{digest}") }));
    }

    fn settings(&self, node: &mut ImportedNode) {
        let fields = [self.pod, self.core_container()]
            .into_iter()
            .filter_map(Value::as_object)
            .flatten();
        let fields = fields.filter(|(field, value)| is_set(value) && !CONVERTED.contains(&field.as_str()));
        // A pod and its container have fields of the same name.
        for (field, value) in fields.collect::<BTreeMap<_, _>>() {
            match KEPT.contains(&field.as_str()) {
                true => node.spec[field] = value.clone(),
                false => node.record_dropped(field, why_dropped(field)),
            }
        }
        // The default requests might not fit where the volume is.
        node.spec["resources"] = node.take_field("resources").unwrap_or_else(|| json!({}));
    }

    /// Names what runs beside or before stellar-core.
    fn programs(&self, node: &mut ImportedNode) {
        let containers = array_items(&self.pod["initContainers"])
            .iter()
            .chain(array_items(&self.pod["containers"]));
        for name in containers
            .filter(|other| *other != self.core_container())
            .filter_map(|other| other["name"].as_str())
        {
            let reason = match name {
                "core-init" => "the operator's containers prepare the database and the archives",
                "history-proxy" => "the operator's sidecar serves an archive on the volume",
                _ => "add it to spec.sidecars if you need it",
            };
            node.record_dropped(format!("the container {name}"), reason);
        }
        let path = self.config.as_ref().map_or("the given config", |config| &config.path);
        if self.core_container()["args"] != json!(["run", "--conf", path, "--console"])
            || is_set(&self.core_container()["command"])
        {
            node.add_note(format!(
                "the old pod has a command or arguments of its own: check that it runs with {path}, and needs no other flag or program"
            ));
        }
    }

    /// The labels stay, because Services, policies and the affinity of other pods select by them.
    fn metadata(&self, node: &mut ImportedNode) {
        if let Some((_, list)) = find_metadata_value(&self.object.into(), "labels", labels::JOIN)
            && list != labels::DEFAULT_PEERS_CONFIG_MAP
        {
            node.set_validator_field("knownPeersRef", json!({ "name": list }));
        }
        let metadata = &self.object["spec"]["template"]["metadata"];
        for (from, to) in [("labels", "podLabels"), ("annotations", "podAnnotations")] {
            for (key, value) in metadata[from].as_object().into_iter().flatten() {
                let is_ours =
                    [labels::NAME, labels::INSTANCE, labels::COMPONENT, labels::MANAGED_BY].contains(&key.as_str());
                match is_ours || key.starts_with("stellar.org/") || key.starts_with("checksum/") {
                    true => node.record_dropped(key, "the operator builds the pod"),
                    false => node.merge(&json!({ to: { key: value } })),
                }
            }
        }
    }

    /// Keeps the other volumes of stellar-core than its PVCs and its config, and names the rest.
    fn volumes(&self, node: &mut ImportedNode) {
        node.volumes = OldVolumes::new(
            self.object,
            self.core_container(),
            self.pod_name().as_deref(),
            &self.neighbours(),
        );
        let (taken, of_config) = (
            labels::config_map_name(&node.name),
            self.config.as_ref().map(|config| config.mount),
        );
        for volume in array_items(&self.pod["volumes"]) {
            if node.volumes.pvc_for_volume(&volume["name"]).is_some() {
                continue;
            }
            if find_by_name(&self.core_container()["volumeMounts"], &volume["name"]).is_none() {
                node.record_dropped(
                    format!("the volume {}", volume["name"]),
                    "stellar-core does not mount it",
                );
            }
            let mounts = array_items(&self.core_container()["volumeMounts"]).iter();
            for mount in mounts.filter(|mount| mount["name"] == volume["name"] && Some(*mount) != of_config) {
                if mount["mountPath"] == "/var/lib/stellar" || config_maps(volume).any(|map| map["name"] == taken) {
                    node.record_dropped(
                        format!("the mount at {}", mount["mountPath"]),
                        "the operator builds the pod",
                    );
                } else {
                    node.add_to_list("volumeMounts", mount.clone());
                    node.add_to_list("volumes", volume.clone());
                }
            }
        }
    }

    fn release(&self, node: &mut ImportedNode) -> Result<OldObjects, InputError> {
        let mut release = OldObjects {
            helm: HelmRelease::detect(self.object, node),
            ..OldObjects::new(&node.name, self.pod_name())
        };
        let reads = |pod: &Value, name: &str| {
            array_items(&pod["volumes"])
                .iter()
                .flat_map(config_maps)
                .any(|map| map["name"] == name)
        };
        let is_shared = |name: &str| self.neighbours().iter().any(|other| reads(pod_spec(other), name));
        let taken = labels::config_map_name(&node.name);
        if is_shared(&taken) {
            let message =
                format!("other pods read the ConfigMap {taken}, whose name the operator needs: give them a copy first");
            return Err(node.error("metadata.name", &message));
        } else if reads(self.pod, &taken) {
            release.replaced.push(format!("configmap/{taken}"));
            node.add_note(format!(
                "the operator needs the name of the ConfigMap {taken}, so that goes with the old pod: keep a copy, and let no other pod read it"
            ));
        }
        if let Some(config) = &self.config {
            let (name, map) = (name_of(config.config_map), config.config_map);
            let keys = [&map["data"], &map["binaryData"]]
                .into_iter()
                .filter_map(Value::as_object)
                .flatten();
            let others: Vec<_> = keys.map(|(key, _)| key).filter(|key| *key != config.key).collect();
            for key in &others {
                node.record_dropped(*key, &format!("of the ConfigMap {name}, only the config is converted"));
            }
            let is_spare = others.is_empty() && name != taken && !is_shared(name) && !reads(&node.spec, name);
            release.config_map = (is_spare && release.helm.is_some()).then(|| name.to_owned());
        }
        Ok(release)
    }
}

fn why_dropped(field: &str) -> &'static str {
    match field {
        "envFrom" => "add each variable that the archives or the database need to spec.env",
        "hostAliases" | "dnsConfig" => {
            "the new pod has only the cluster's DNS, which must know each host of the config"
        }
        _ => "the operator builds the pod",
    }
}
