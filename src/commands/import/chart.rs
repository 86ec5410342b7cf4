//! Converts the pod of a StatefulSet or Deployment, such as that of the chart `core` of stellar/helm-charts. Pure.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::helm::Helm;
use super::input::{Input, InputError};
use super::node::{Imported, Origin, Release, list, name_of, named, pod_of};
use super::pod::{self, is_set};
use super::reader::ConfigFile;
use super::volumes::OldVolumes;
use super::workload::{Workload, config_maps};
use super::{addresses, config};
use crate::kubernetes::core_container::setting;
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
pub(super) fn convert(input: &Input, workload: &Workload<'_>, config: Input) -> Result<Imported, InputError> {
    let set = workload.set;
    let mut node = Imported::new(
        input,
        name_of(set),
        workload.namespace,
        Origin::Chart(Release::default()),
    );
    if let Err(error) = &workload.index {
        return Err(node.error(&error.field, &error.message));
    }
    if set["spec"]["replicas"].as_u64().is_some_and(|replicas| replicas > 1) {
        let message =
            "several pods share this config, and a validator has one: import the stellar-core.cfg of each pod";
        return Err(node.error("spec.replicas", message));
    }
    node.spec["nodeType"] = json!("Validator");
    node.old_pod = workload.pod.to_string();
    workload.image(&mut node);
    workload.settings(&mut node);
    workload.programs(&mut node);
    workload.metadata(&mut node);
    workload.volumes(&mut node);
    pod::fit(&mut node);
    config::convert(&ConfigFile::read(config, node.version())?, &mut node)?;
    let mut release = workload.release(&mut node)?;
    addresses::convert(workload, &mut node, &mut release);
    node.origin = Origin::Chart(release);
    Ok(node)
}

impl Workload<'_> {
    fn image(&self, node: &mut Imported) {
        let whole = self.core()["image"].as_str().unwrap_or_default();
        let (name, digest) = whole.split_at(whole.find('@').unwrap_or(whole.len()));
        let (image, tag) = name
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))
            .unwrap_or((name, "latest"));
        node.merge(&json!({ "image": image.trim_start_matches("docker.io/"), "version": format!("{tag}{digest}") }));
    }

    fn settings(&self, node: &mut Imported) {
        let fields = [self.pod, self.core()]
            .into_iter()
            .filter_map(Value::as_object)
            .flatten();
        let fields = fields.filter(|(field, value)| is_set(value) && !CONVERTED.contains(&field.as_str()));
        // A pod and its container have fields of the same name.
        for (field, value) in fields.collect::<BTreeMap<_, _>>() {
            match KEPT.contains(&field.as_str()) {
                true => node.spec[field] = value.clone(),
                false => node.leave_out(field, why_dropped(field)),
            }
        }
        // The default requests might not fit where the volume is.
        node.spec["resources"] = node.take("resources").unwrap_or_else(|| json!({}));
    }

    /// Names what runs beside or before stellar-core.
    fn programs(&self, node: &mut Imported) {
        let containers = list(&self.pod["initContainers"])
            .iter()
            .chain(list(&self.pod["containers"]));
        for name in containers
            .filter(|other| *other != self.core())
            .filter_map(|other| other["name"].as_str())
        {
            let reason = match name {
                "core-init" => "the operator's containers prepare the database and the archives",
                "history-proxy" => "the operator's sidecar serves an archive on the volume",
                _ => "add it to spec.sidecars if you need it",
            };
            node.leave_out(format!("the container {name}"), reason);
        }
        let path = self.config.as_ref().map_or("the given config", |config| &config.path);
        if self.core()["args"] != json!(["run", "--conf", path, "--console"]) || is_set(&self.core()["command"]) {
            node.note(format!(
                "the old pod has a command or arguments of its own: check that it runs with {path}, and needs no other flag or program"
            ));
        }
    }

    /// The labels stay, because Services, policies and the affinity of other pods select by them.
    fn metadata(&self, node: &mut Imported) {
        if let Some((_, list)) = setting(&self.set.into(), "labels", labels::JOIN)
            && list != labels::DEFAULT_PEERS_CONFIG_MAP
        {
            node.set("knownPeersRef", json!({ "name": list }));
        }
        let metadata = &self.set["spec"]["template"]["metadata"];
        for (from, to) in [("labels", "podLabels"), ("annotations", "podAnnotations")] {
            for (key, value) in metadata[from].as_object().into_iter().flatten() {
                let is_ours =
                    [labels::NAME, labels::INSTANCE, labels::COMPONENT, labels::MANAGED_BY].contains(&key.as_str());
                match is_ours || key.starts_with("stellar.org/") || key.starts_with("checksum/") {
                    true => node.leave_out(key, "the operator builds the pod"),
                    false => node.merge(&json!({ to: { key: value } })),
                }
            }
        }
    }

    /// Keeps the other volumes of stellar-core than its PVCs and its config, and names the rest.
    fn volumes(&self, node: &mut Imported) {
        node.volumes = OldVolumes::of(self.set, self.core(), self.pod_name().as_deref(), &self.neighbours());
        let (taken, of_config) = (
            labels::config_map_name(&node.name),
            self.config.as_ref().map(|config| config.mount),
        );
        for volume in list(&self.pod["volumes"]) {
            if node.volumes.claim_of(&volume["name"]).is_some() {
                continue;
            }
            if named(&self.core()["volumeMounts"], &volume["name"]).is_none() {
                node.leave_out(
                    format!("the volume {}", volume["name"]),
                    "stellar-core does not mount it",
                );
            }
            let mounts = list(&self.core()["volumeMounts"]).iter();
            for mount in mounts.filter(|mount| mount["name"] == volume["name"] && Some(*mount) != of_config) {
                if mount["mountPath"] == "/var/lib/stellar" || config_maps(volume).any(|map| map["name"] == taken) {
                    node.leave_out(
                        format!("the mount at {}", mount["mountPath"]),
                        "the operator builds the pod",
                    );
                } else {
                    node.add("volumeMounts", mount.clone());
                    node.add("volumes", volume.clone());
                }
            }
        }
    }

    fn release(&self, node: &mut Imported) -> Result<Release, InputError> {
        let mut release = Release {
            helm: Helm::of(self.set, node),
            ..Release::of(&node.name, self.pod_name())
        };
        let reads = |pod: &Value, name: &str| {
            list(&pod["volumes"])
                .iter()
                .flat_map(config_maps)
                .any(|map| map["name"] == name)
        };
        let is_shared = |name: &str| self.neighbours().iter().any(|other| reads(pod_of(other), name));
        let taken = labels::config_map_name(&node.name);
        if is_shared(&taken) {
            let message =
                format!("other pods read the ConfigMap {taken}, whose name the operator needs: give them a copy first");
            return Err(node.error("metadata.name", &message));
        } else if reads(self.pod, &taken) {
            release.replaced.push(format!("configmap/{taken}"));
            node.note(format!(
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
                node.leave_out(*key, &format!("of the ConfigMap {name}, only the config is converted"));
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
