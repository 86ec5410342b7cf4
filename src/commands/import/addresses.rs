//! Keeps or names each way by which others reach an old pod. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::node::{ImportedNode, OldObjects, array_items, name_of};
use super::pod::is_set;
use super::workload::Workload;
use crate::kubernetes::core_container;
use crate::labels;
use crate::util::json::Json;

/// The labels that Kubernetes gives to each pod of a StatefulSet.
const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

type Labels = BTreeMap<String, String>;

/// The old and the new pod, as selectors and ports see them.
struct Pods<'a> {
    old: Labels,
    new: Labels,
    /// The ports that the containers of the old one declare.
    ports: Vec<&'a Value>,
    peer_port: u64,
}

pub(super) fn convert(workload: &Workload<'_>, node: &mut ImportedNode, release: &mut OldObjects) {
    let (pods, neighbours) = (Pods::of(workload, node), workload.neighbours());
    for object in &neighbours {
        let (name, spec) = (name_of(object), &object["spec"]);
        match object["kind"].as_str().unwrap_or_default() {
            // A pod with two budgets cannot be evicted.
            "PodDisruptionBudget" if is_set(&spec["selector"]) && selects(&spec["selector"], &pods.old) => {
                release.replaced.push(format!("poddisruptionbudget/{name}"));
            }
            "NetworkPolicy" => node.notes.extend(pods.of_policy(name, &spec["podSelector"])),
            "Service" if leads_to(object, &pods.old) => pods.service(object, &neighbours, node, release),
            _ => {}
        }
    }
    host_name(workload, &neighbours, node, release);
    pods.name_labels(node);
    pods.name_ports(workload, node);
}

impl<'a> Pods<'a> {
    fn of(workload: &Workload<'a>, node: &ImportedNode) -> Self {
        let mut new = pod_labels(&node.spec["podLabels"], Some(labels::pod_name(&node.name)));
        let own = [
            (labels::NAME, labels::STELLAR_NODE),
            (labels::INSTANCE, &node.name),
            (labels::COMPONENT, labels::VALIDATOR),
            (labels::MANAGED_BY, labels::OPERATOR),
        ];
        new.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let containers = array_items(&workload.pod["initContainers"])
            .iter()
            .chain(array_items(&workload.pod["containers"]));
        Self {
            old: pod_labels(template_labels(workload.object), workload.pod_name()),
            new,
            ports: containers
                .flat_map(|container| array_items(&container["ports"]))
                .collect(),
            peer_port: node.peer_port(),
        }
    }

    fn of_policy(&self, name: &str, selector: &Value) -> Option<String> {
        let advice = match [&self.old, &self.new].map(|pod| selects(selector, pod)) {
            [_, true] => "selects the new pod: allow the ports of docs/networking.md there",
            [true, false] => {
                "will not select the new pod: correct its podSelector, and allow the ports of docs/networking.md"
            }
            [false, false] => return None,
        };
        Some(format!("the NetworkPolicy {name} {advice}"))
    }

    fn service(&self, service: &Value, neighbours: &[&Value], node: &mut ImportedNode, release: &mut OldObjects) {
        let name = name_of(service);
        let is_shared = neighbours
            .iter()
            .any(|other| leads_to(service, &pod_labels(template_labels(other), None)));
        let is_replaced = name == node.name && service["spec"]["clusterIP"] == "None" && !is_shared;
        let stays = !is_replaced && name != labels::headless_service_name(&node.name);
        let serves_archive = node.validator_field("history")["publish"] == "Volume";
        let mut note = |text: String| node.notes.push(format!("the Service {name} {text}"));
        if stays && !leads_to(service, &self.new) {
            let when = if self.old.get(POD_NAME) == self.new.get(POD_NAME) {
                ""
            } else {
                ", once the old pod has stopped"
            };
            note(match is_shared {
                true => "will not select the new pod: let it select by a label of all its pods, and add that to spec.podLabels".to_owned(),
                false => format!("will not select the new pod: replace its selector by {POD_NAME}: {}{when}", self.new[POD_NAME]),
            });
        }
        for port in array_items(&service["spec"]["ports"]) {
            let (outer, target) = (&port["port"], port.get("targetPort").unwrap_or(&port["port"]));
            let declared = self.ports.iter().find(|declared| declared["name"] == *target);
            if *declared.map_or(target, |declared| &declared["containerPort"]) == self.peer_port {
                if stays && target.is_string() && target != labels::PEER_PORT_NAME {
                    note(format!(
                        "has the targetPort {target}, a name that the new pod lacks: write {}",
                        self.peer_port
                    ));
                }
            } else if !(is_replaced && serves_archive && outer == 80) {
                note(format!(
                    "will lead nowhere from its port {outer}: docs/networking.md has the ports of the new pod"
                ));
            }
        }
        if !stays && is_set(&service["metadata"]["annotations"]) {
            note("is replaced by one without its annotations: check whether your DNS records need them".to_owned());
        }
        if is_replaced {
            release.replaced.push(format!("service/{name}"));
            replace_service(node, serves_archive);
            release.router = redirect_router(neighbours, node);
        }
    }

    /// Objects that the input lacks can select by them too.
    fn name_labels(&self, node: &mut ImportedNode) {
        let lost = self
            .old
            .iter()
            .filter(|(key, value)| self.new.get(*key) != Some(value) && !key.starts_with(labels::GROUP));
        let lost: Vec<_> = lost.map(|(key, value)| format!("{key}={value}")).collect();
        if !lost.is_empty() {
            node.add_note(format!(
                "the new pod lacks {}: correct each Service, policy, monitor and affinity that selects by that",
                lost.join(", ")
            ));
        }
    }

    fn name_ports(&self, workload: &Workload<'_>, node: &mut ImportedNode) {
        let peer = self.peer_port;
        if workload.pod["hostNetwork"] == true {
            node.add_note(format!(
                "hostNetwork ends: if peers dial port {peer} of its machine, give them a Service (docs/networking.md)"
            ));
        }
        for port in &self.ports {
            if let Some(number) = port["hostPort"].as_u64().filter(|number| *number > 0) {
                node.add_note(format!(
                    "the hostPort {number} ends: if others dial it, give them a Service (docs/networking.md)"
                ));
            }
            if port["containerPort"] != peer {
                node.record_dropped(
                    format!("the port {}", port["containerPort"]),
                    "the new pod has the ports of docs/networking.md",
                );
            } else if port["name"].is_string() && port["name"] != labels::PEER_PORT_NAME {
                node.record_dropped(
                    format!("the port name {}", port["name"]),
                    &format!("Services and policies must use {peer}"),
                );
            }
        }
        let set = Json::from(workload.object);
        let core = core_container::containers(&set).find(|core| workload.core_index.as_ref().ok() == Some(&core.index));
        if let Some([Ok(declared), _]) = core.map(|core| core_container::ports(&set, core))
            && ![peer, core_container::DEFAULT_PEER_PORT.into()].contains(&declared.number.into())
        {
            node.add_note(format!(
                "the old pod declares the peer port {}, and its config has {peer}: set peerPort to the one that peers dial",
                declared.number
            ));
        }
    }
}

/// Frees the name of the operator's Service, and says whether the pod's DNS name ends.
fn host_name(workload: &Workload<'_>, neighbours: &[&Value], node: &mut ImportedNode, release: &mut OldObjects) {
    let (own, service) = (
        labels::headless_service_name(&node.name),
        &workload.object["spec"]["serviceName"],
    );
    if *service == own || object(neighbours, "Service", &own).is_some() {
        release.replaced.push(format!("service/{own}"));
        node.add_note(format!(
            "the operator replaces the Service {own} by one that selects only the new pod"
        ));
    }
    let new = labels::pod_host(&node.name, &node.namespace);
    let old = workload
        .pod_name()
        .zip(service.as_str())
        .map(|(pod, service)| format!("{pod}.{service}.{}", node.namespace));
    if let Some(old) = old.filter(|old| *old != new) {
        node.add_note(format!(
            "the DNS name {old}.svc ends with the old pod: write {new}.svc in the configs that use it"
        ));
    }
}

/// The chart's Service is headless, so it could not lead port 80 to the new port of the archive.
fn replace_service(node: &mut ImportedNode, serves_archive: bool) {
    let name = &node.name;
    let mut ports =
        vec![json!({ "name": "core-peer", "port": node.peer_port(), "targetPort": labels::PEER_PORT_NAME })];
    if serves_archive {
        ports.push(json!({ "name": "http", "port": 80, "targetPort": labels::HISTORY_PORT }));
    }
    let selector = json!({ labels::NAME: labels::STELLAR_NODE, labels::INSTANCE: name });
    let spec = json!({ "selector": selector, "ports": ports, "publishNotReadyAddresses": true });
    node.objects
        .push(json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": spec }));
}

/// Points the router of the archive at the Service, so that the archive keeps its public URL.
fn redirect_router(neighbours: &[&Value], node: &mut ImportedNode) -> Option<String> {
    let name = format!("{}-history-router-nginx", node.name);
    let config = object(neighbours, "ConfigMap", &name)?["data"]["default.conf"].as_str()?;
    let config = config.replace(&format!("//{}-$pod_index.", node.name), "//");
    let data = json!({ "default.conf": config });
    node.objects
        .push(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": data }));
    Some(format!("{}-history", node.name))
}

fn object<'a>(objects: &[&'a Value], kind: &str, name: &str) -> Option<&'a Value> {
    objects
        .iter()
        .copied()
        .find(|object| object["kind"] == kind && name_of(object) == name)
}

fn template_labels(workload: &Value) -> &Value {
    &workload["spec"]["template"]["metadata"]["labels"]
}

fn pod_labels(given: &Value, pod: Option<String>) -> Labels {
    let given = given.as_object().into_iter().flatten();
    let mut all: Labels = given
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect();
    if let Some(pod) = pod {
        all.extend(
            pod.rsplit('-')
                .next()
                .map(|index| (POD_INDEX.to_owned(), index.to_owned())),
        );
        all.insert(POD_NAME.to_owned(), pod);
    }
    all
}

fn leads_to(service: &Value, pod: &Labels) -> bool {
    let selector = &service["spec"]["selector"];
    is_set(selector) && selects(&json!({ "matchLabels": selector }), pod)
}

fn selects(selector: &Value, pod: &Labels) -> bool {
    let selector = LabelSelector::deserialize(selector)
        .ok()
        .and_then(|selector| Selector::try_from(selector).ok());
    selector.is_some_and(|selector| selector.matches(pod))
}
