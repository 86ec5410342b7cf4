//! Reads a release of the chart `core` of stellar/helm-charts. Pure.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::config;
use super::helm::Helm;
use super::input::{Input, InputError};
use super::node::{Imported, Origin, Release, list, name_of, named};
use super::pod::{self, is_set};
use super::reader::ConfigFile;
use super::volumes::OldVolumes;
use crate::labels;

const CONFIG: &str = "stellar-core.cfg";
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

/// A StatefulSet with a stellar-core, among the objects of its file.
struct Workload<'a> {
    set: &'a Value,
    pod: &'a Value,
    core: &'a Value,
    config_mount: &'a Value,
    config_map: &'a Value,
    neighbours: Vec<&'a Value>,
}

/// The validator of a StatefulSet; `None` if it mounts no config among the objects.
pub(super) fn convert(
    input: &Input,
    set: &Value,
    namespace: &str,
    objects: &[Value],
) -> Result<Option<Imported>, InputError> {
    let Some(workload) = Workload::find(set, objects) else {
        return Ok(None);
    };
    let mut node = Imported::new(input, name_of(set), namespace, Origin::Chart(Release::default()));
    if set["spec"]["replicas"].as_u64().is_some_and(|replicas| replicas > 1) {
        let message =
            "several pods share this config, and a validator has one: import the stellar-core.cfg of each pod";
        return Err(node.error("spec.replicas", message));
    }
    node.spec["nodeType"] = json!("Validator");
    node.old_pod = workload.pod.to_string();
    workload.image(&mut node);
    workload.settings(&mut node);
    workload.metadata(&mut node);
    workload.volumes(&mut node);
    pod::fit(&mut node);
    let text = workload.config_map["data"][CONFIG].as_str().unwrap_or_default();
    let inner = input.inner(&format!("ConfigMap {}", name_of(workload.config_map)), text);
    config::convert(&ConfigFile::read(inner, node.version())?, &mut node)?;
    node.origin = Origin::Chart(workload.release(&mut node));
    Ok(Some(node))
}

impl<'a> Workload<'a> {
    fn find(set: &'a Value, objects: &'a [Value]) -> Option<Self> {
        // The StatefulSet of a StellarNode is imported with that.
        if list(&set["metadata"]["ownerReferences"])
            .iter()
            .any(|owner| owner["kind"] == labels::KIND)
        {
            return None;
        }
        let is_near = |other: &&Value| {
            other["metadata"]["namespace"] == set["metadata"]["namespace"] && !std::ptr::eq(*other, set)
        };
        let neighbours: Vec<_> = objects.iter().filter(is_near).collect();
        let pod = &set["spec"]["template"]["spec"];
        let containers = list(&pod["containers"]).iter();
        let mut mounts = containers.flat_map(|core| list(&core["volumeMounts"]).iter().map(move |mount| (core, mount)));
        let (core, config_mount, config_map) = mounts.find_map(|(core, mount)| {
            let name = named(&pod["volumes"], &mount["name"])?["configMap"]["name"].as_str()?;
            let map = object(&neighbours, "ConfigMap", name).filter(|map| map["data"][CONFIG].is_string())?;
            Some((core, mount, map))
        })?;
        Some(Self {
            set,
            pod,
            core,
            config_mount,
            config_map,
            neighbours,
        })
    }

    fn image(&self, node: &mut Imported) {
        let whole = self.core["image"].as_str().unwrap_or_default();
        let (name, digest) = whole.split_at(whole.find('@').unwrap_or(whole.len()));
        let (image, tag) = name
            .rsplit_once(':')
            .filter(|(_, tag)| !tag.contains('/'))
            .unwrap_or((name, "latest"));
        node.merge(&json!({ "image": image.trim_start_matches("docker.io/"), "version": format!("{tag}{digest}") }));
    }

    fn settings(&self, node: &mut Imported) {
        let fields = [self.pod, self.core].into_iter().filter_map(Value::as_object).flatten();
        let fields = fields.filter(|(field, value)| is_set(value) && !CONVERTED.contains(&field.as_str()));
        // A pod and its container have fields of the same name.
        for (field, value) in fields.collect::<BTreeMap<_, _>>() {
            match KEPT.contains(&field.as_str()) {
                true => node.spec[field] = value.clone(),
                false => node.leave_out(field, "the operator builds the pod"),
            }
        }
        // The default requests might not fit where the volume is.
        node.spec["resources"] = node.take("resources").unwrap_or_else(|| json!({}));
        let containers = list(&self.pod["initContainers"])
            .iter()
            .chain(list(&self.pod["containers"]));
        for name in containers
            .filter(|other| *other != self.core)
            .filter_map(|other| other["name"].as_str())
        {
            let reason = match name {
                "core-init" => "the operator's containers prepare the database and the archives",
                "history-proxy" => "the operator's sidecar serves an archive on the volume",
                _ => "add it to spec.sidecars if you need it",
            };
            node.leave_out(format!("the container {name}"), reason);
        }
        let mounted = format!(
            "{}/{CONFIG}",
            self.config_mount["mountPath"].as_str().unwrap_or_default()
        );
        if self.core["args"] != json!(["run", "--conf", mounted, "--console"]) {
            node.note(format!(
                "the old pod has arguments of its own: check that it runs with {mounted}, and needs no other flag"
            ));
        }
    }

    /// The labels stay, because Services, policies and the affinity of other pods select by them.
    fn metadata(&self, node: &mut Imported) {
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

    fn pod_name(&self) -> String {
        let ordinal = self.set["spec"]["ordinals"]["start"].as_u64().unwrap_or_default();
        format!("{}-{ordinal}", name_of(self.set))
    }

    /// Keeps the mounts that are not of a PVC.
    fn volumes(&self, node: &mut Imported) {
        node.volumes = OldVolumes::of(self.set, self.core, &self.pod_name(), &self.neighbours);
        for mount in list(&self.core["volumeMounts"]) {
            let is_replaced = mount == self.config_mount || mount["mountPath"] == "/var/lib/stellar";
            if !is_replaced && node.volumes.claim_of(&mount["name"]).is_none() {
                node.add("volumeMounts", mount.clone());
                if let Some(volume) = named(&self.pod["volumes"], &mount["name"]) {
                    node.add("volumes", volume.clone());
                }
            }
        }
    }

    fn release(&self, node: &mut Imported) -> Release {
        let own_labels = &self.set["spec"]["template"]["metadata"]["labels"];
        // A pod with two budgets cannot be evicted.
        let budgets = self.neighbours.iter().filter(|other| {
            let selector = other["spec"]["selector"]["matchLabels"].as_object();
            other["kind"] == "PodDisruptionBudget"
                && selector.is_some_and(|all| all.iter().all(|(key, value)| own_labels[key] == *value))
        });
        let mut release = Release {
            helm: Helm::of(self.set, node),

            replaced: budgets
                .map(|budget| format!("poddisruptionbudget/{}", name_of(budget)))
                .collect(),
            ..Release::of(&node.name, Some(self.pod_name()))
        };
        release.config_map = release.helm.as_ref().map(|_| name_of(self.config_map).to_owned());
        if object(&self.neighbours, "Service", &node.name).is_some_and(|service| service["spec"]["clusterIP"] == "None")
        {
            release.replaced.push(format!("service/{}", node.name));
            replace_service(node);
            release.router = self.redirect_router(node);
        }
        release
    }

    /// Points the router of the archive at the Service, so that the archive keeps its public URL.
    fn redirect_router(&self, node: &mut Imported) -> Option<String> {
        let name = format!("{}-history-router-nginx", node.name);
        let config = object(&self.neighbours, "ConfigMap", &name)?["data"]["default.conf"].as_str()?;
        let config = config.replace(&format!("//{}-$pod_index.", node.name), "//");
        let data = json!({ "default.conf": config });
        node.objects
            .push(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": data }));
        Some(format!("{}-history", node.name))
    }
}

/// The chart's Service is headless, so it could not lead port 80 to the new port of the archive.
fn replace_service(node: &mut Imported) {
    let name = node.name.clone();
    let peer_port = node
        .get("peerPort")
        .as_u64()
        .unwrap_or(crate::crd::default_peer_port().into());
    let mut ports = vec![json!({ "name": "core-peer", "port": peer_port, "targetPort": labels::PEER_PORT_NAME })];
    if node.get("history")["publish"] == "Volume" {
        ports.push(json!({ "name": "http", "port": 80, "targetPort": labels::HISTORY_PORT }));
    }
    let selector = json!({ labels::NAME: labels::STELLAR_NODE, labels::INSTANCE: name });
    let spec = json!({ "selector": selector, "ports": ports, "publishNotReadyAddresses": true });
    node.objects
        .push(json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": spec }));
    node.note(format!(
        "the DNS name {name}.{0}.svc stays, and {name}-0.{name}.{0}.svc ends with the old pod: correct the configs that use it",
        node.namespace
    ));
}

fn object<'a>(objects: &[&'a Value], kind: &str, name: &str) -> Option<&'a Value> {
    objects
        .iter()
        .copied()
        .find(|object| object["kind"] == kind && name_of(object) == name)
}
