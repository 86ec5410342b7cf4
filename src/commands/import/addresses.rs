//! Works out how an import affects the clients of the old pod.
//!
//! The operator's pod has different labels, different ports and often a different DNS name. Services and policies that
//! rely on the old values would silently stop working. This module replaces the objects that it can replace safely, and
//! adds a note for the user about the rest.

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

/// The properties of the old pod and the new pod that Services and policies depend on.
struct PodComparison<'a> {
    old_labels: Labels,
    new_labels: Labels,
    /// The ports that the old pod's containers declare.
    old_ports: Vec<&'a Value>,
    peer_port: u64,
}

/// Adds replacement objects and notes to `node`, and records in `old_objects` what the migration must delete.
///
/// The workload's *neighbours* are the other objects in its input file and namespace.
pub(super) fn convert(workload: &Workload<'_>, node: &mut ImportedNode, old_objects: &mut OldObjects) {
    let pods = PodComparison::new(workload, node);
    let neighbours = workload.neighbours();

    for object in &neighbours {
        let name = name_of(object);
        let spec = &object["spec"];
        match object["kind"].as_str().unwrap_or_default() {
            // The operator creates its own budget, and a pod with two budgets cannot be evicted.
            "PodDisruptionBudget" if is_set(&spec["selector"]) && selects(&spec["selector"], &pods.old_labels) => {
                old_objects.replaced.push(format!("poddisruptionbudget/{name}"));
            }
            "NetworkPolicy" => node
                .notes
                .extend(pods.describe_network_policy(name, &spec["podSelector"])),
            "Service" if service_selects(object, &pods.old_labels) => {
                pods.convert_service(object, &neighbours, node, old_objects);
            }
            _ => {}
        }
    }

    check_dns_name(workload, &neighbours, node, old_objects);
    pods.report_lost_labels(node);
    pods.report_lost_ports(workload, node);
    pods.report_peer_port_mismatch(workload, node);
}

impl<'a> PodComparison<'a> {
    fn new(workload: &Workload<'a>, node: &ImportedNode) -> Self {
        let mut new_labels = pod_labels(&node.spec["podLabels"], Some(labels::pod_name(&node.name)));
        let operator_labels = [
            (labels::NAME, labels::STELLAR_NODE),
            (labels::INSTANCE, &node.name),
            (labels::COMPONENT, labels::VALIDATOR),
            (labels::MANAGED_BY, labels::OPERATOR),
        ];
        new_labels.extend(operator_labels.map(|(key, value)| (key.to_owned(), value.to_owned())));

        Self {
            old_labels: pod_labels(template_labels(workload.object), workload.pod_name()),
            new_labels,
            old_ports: workload
                .all_containers()
                .flat_map(|container| array_items(&container["ports"]))
                .collect(),
            peer_port: node.peer_port(),
        }
    }

    fn describe_network_policy(&self, name: &str, selector: &Value) -> Option<String> {
        let advice = if selects(selector, &self.new_labels) {
            "selects the new pod: make sure that the policy allows the ports listed in docs/networking.md"
        } else if selects(selector, &self.old_labels) {
            "will not select the new pod: correct its podSelector, and allow the ports listed in docs/networking.md"
        } else {
            return None;
        };

        Some(format!("the NetworkPolicy {name} {advice}"))
    }

    /// Handles a Service that selects the old pod.
    ///
    /// The import writes a manifest that replaces the headless Service of SDF's chart. If the Service has the name of
    /// the operator's own headless Service, the operator creates the replacement later. Any other Service is kept. In
    /// each case, notes tell the user what breaks.
    fn convert_service(
        &self,
        service: &Value,
        neighbours: &[&Value],
        node: &mut ImportedNode,
        old_objects: &mut OldObjects,
    ) {
        let name = name_of(service);
        // A shared Service also selects the pods of another workload.
        let is_shared = neighbours
            .iter()
            .any(|other| service_selects(service, &pod_labels(template_labels(other), None)));
        // SDF's chart has a headless Service with the node's name. Replace it unless it selects other workloads too.
        let is_replaced_by_import = name == node.name && service["spec"]["clusterIP"] == "None" && !is_shared;
        let is_replaced_by_operator = name == labels::headless_service_name(&node.name);
        let is_kept = !is_replaced_by_import && !is_replaced_by_operator;
        let serves_archive = node.validator_field("history")["publish"] == "Volume";

        // Each problem continues the sentence "the Service NAME ...".
        let mut problems = Vec::new();
        if is_kept && !service_selects(service, &self.new_labels) {
            problems.push(self.describe_selector_fix(is_shared));
        }

        for port in array_items(&service["spec"]["ports"]) {
            let service_port = &port["port"];
            let target = port.get("targetPort").unwrap_or(service_port);
            // The replacement Service forwards port 80 to the new pod's history archive.
            let is_redirected_to_archive = is_replaced_by_import && serves_archive && service_port == 80;

            if self.is_peer_port(target) {
                if is_kept && target.is_string() && target != labels::PEER_PORT_NAME {
                    problems.push(format!(
                        "has the targetPort {target}, a port name that the new pod lacks: change the targetPort to {}",
                        self.peer_port
                    ));
                }
            } else if !is_redirected_to_archive {
                problems.push(format!(
                    "will have no backend for port {service_port}: see docs/networking.md for the ports of the new pod"
                ));
            }
        }

        if !is_kept && is_set(&service["metadata"]["annotations"]) {
            problems.push(
                "will be replaced by a Service without the current annotations: check whether your DNS records depend \
                 on them"
                    .to_owned(),
            );
        }
        for problem in problems {
            node.notes.push(format!("the Service {name} {problem}"));
        }

        if is_replaced_by_import {
            old_objects.replaced.push(format!("service/{name}"));
            replace_service(node, serves_archive);
            old_objects.router = redirect_router(neighbours, node);
        }
    }

    fn describe_selector_fix(&self, is_shared: bool) -> String {
        if is_shared {
            return "will not select the new pod: select by a label that all of the Service's pods share, and add that \
                    label to spec.podLabels"
                .to_owned();
        }

        // If both pods have the same name, the suggested selector matches either pod, and can be applied at any time.
        let keeps_pod_name = self.old_labels.get(POD_NAME) == self.new_labels.get(POD_NAME);
        let when = if keeps_pod_name {
            ""
        } else {
            ", once the old pod has stopped"
        };
        format!(
            "will not select the new pod: replace its selector by {POD_NAME}: {}{when}",
            self.new_labels[POD_NAME]
        )
    }

    /// Returns `true` if a `targetPort`, which is a name or a number, resolves to the old pod's peer port.
    fn is_peer_port(&self, target: &Value) -> bool {
        match self.old_ports.iter().find(|port| port["name"] == *target) {
            Some(port) => port["containerPort"] == self.peer_port,
            None => *target == self.peer_port,
        }
    }

    /// Lists the labels that the new pod lacks, because objects outside the input may select by them too.
    fn report_lost_labels(&self, node: &mut ImportedNode) {
        let lost = self
            .old_labels
            .iter()
            .filter(|(key, value)| self.new_labels.get(*key) != Some(value) && !key.starts_with(labels::GROUP));
        let lost: Vec<_> = lost.map(|(key, value)| format!("{key}={value}")).collect();
        if !lost.is_empty() {
            node.add_note(format!(
                "the new pod lacks {}: correct each Service, policy, monitor and affinity that selects by these \
                 labels",
                lost.join(", ")
            ));
        }
    }

    fn report_lost_ports(&self, workload: &Workload<'_>, node: &mut ImportedNode) {
        let peer_port = self.peer_port;
        if workload.pod["hostNetwork"] == true {
            node.add_note(format!(
                "hostNetwork is not carried over: if peers connect to port {peer_port} of the machine, create a \
                 Service for them (docs/networking.md)"
            ));
        }

        for port in &self.old_ports {
            if let Some(number) = port["hostPort"].as_u64().filter(|number| *number > 0) {
                node.add_note(format!(
                    "the hostPort {number} is not carried over: if clients connect to that port, create a Service for \
                     them (docs/networking.md)"
                ));
            }
            if port["containerPort"] != peer_port {
                node.record_dropped(
                    format!("the port {}", port["containerPort"]),
                    "the new pod has only the ports listed in docs/networking.md",
                );
            } else if port["name"].is_string() && port["name"] != labels::PEER_PORT_NAME {
                node.record_dropped(
                    format!("the port name {}", port["name"]),
                    &format!("Services and policies must use the port number {peer_port}"),
                );
            }
        }
    }

    /// Adds a note if the old pod declares another peer port than its config, because the pod may override the config.
    fn report_peer_port_mismatch(&self, workload: &Workload<'_>, node: &mut ImportedNode) {
        let peer_port = self.peer_port;
        let stateful_set = Json::from(workload.object);
        let core = core_container::containers(&stateful_set)
            .find(|core| workload.core_index.as_ref().ok() == Some(&core.index));
        let Some([Ok(declared), _command_port]) = core.map(|core| core_container::ports(&stateful_set, core)) else {
            return;
        };

        // `core_container::ports` returns the default port if the pod declares none, so that value proves nothing.
        if ![peer_port, core_container::DEFAULT_PEER_PORT.into()].contains(&declared.number.into()) {
            node.add_note(format!(
                "the old pod declares the peer port {}, but its config has {peer_port}: set peerPort to the port that \
                 peers connect to",
                declared.number
            ));
        }
    }
}

/// Warns if the pod's DNS name changes, and marks an old Service for deletion if the operator needs its name.
fn check_dns_name(
    workload: &Workload<'_>,
    neighbours: &[&Value],
    node: &mut ImportedNode,
    old_objects: &mut OldObjects,
) {
    let new_service = labels::headless_service_name(&node.name);
    let old_service = &workload.object["spec"]["serviceName"];
    if *old_service == new_service || find_object(neighbours, "Service", &new_service).is_some() {
        old_objects.replaced.push(format!("service/{new_service}"));
        node.add_note(format!(
            "the operator replaces the Service {new_service} with a Service that selects only the new pod"
        ));
    }

    let Some(old_pod) = workload.pod_name() else {
        return;
    };
    let Some(old_service) = old_service.as_str() else {
        return;
    };

    let old = format!("{old_pod}.{old_service}.{}", node.namespace);
    let new = labels::pod_host(&node.name, &node.namespace);
    if old != new {
        node.add_note(format!(
            "the DNS name {old}.svc stops resolving when the old pod is deleted: replace it with {new}.svc in your \
             configs"
        ));
    }
}

/// Adds a Service with a cluster IP. The chart's headless Service could not map port 80 to the archive's new port.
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

/// Points the chart's *router*, an nginx proxy for the archive, at the new Service, so that the public URL still works.
///
/// Returns the name of the router's Deployment, or `None` if the input has no router.
fn redirect_router(neighbours: &[&Value], node: &mut ImportedNode) -> Option<String> {
    let name = format!("{}-history-router-nginx", node.name);
    let config = find_object(neighbours, "ConfigMap", &name)?["data"]["default.conf"].as_str()?;
    // The router addresses a pod as `NAME-$pod_index.SERVICE`. The new Service is not headless, so drop the pod's part.
    let config = config.replace(&format!("//{}-$pod_index.", node.name), "//");
    let data = json!({ "default.conf": config });
    node.objects
        .push(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": data }));
    Some(format!("{}-history", node.name))
}

fn find_object<'a>(objects: &[&'a Value], kind: &str, name: &str) -> Option<&'a Value> {
    objects
        .iter()
        .copied()
        .find(|object| object["kind"] == kind && name_of(object) == name)
}

fn template_labels(workload: &Value) -> &Value {
    &workload["spec"]["template"]["metadata"]["labels"]
}

/// Returns the labels of a pod: those of its template and, for a StatefulSet's pod, those that Kubernetes adds.
fn pod_labels(template_labels: &Value, pod_name: Option<String>) -> Labels {
    let mut pod_labels = Labels::new();
    for (key, value) in template_labels.as_object().into_iter().flatten() {
        if let Some(value) = value.as_str() {
            pod_labels.insert(key.clone(), value.to_owned());
        }
    }

    if let Some(pod_name) = pod_name {
        let ordinal = pod_name.rsplit('-').next().unwrap_or_default();
        pod_labels.insert(POD_INDEX.to_owned(), ordinal.to_owned());
        pod_labels.insert(POD_NAME.to_owned(), pod_name);
    }

    pod_labels
}

fn service_selects(service: &Value, pod: &Labels) -> bool {
    let selector = &service["spec"]["selector"];
    is_set(selector) && selects(&json!({ "matchLabels": selector }), pod)
}

fn selects(selector: &Value, pod: &Labels) -> bool {
    let selector = LabelSelector::deserialize(selector)
        .ok()
        .and_then(|selector| Selector::try_from(selector).ok());
    selector.is_some_and(|selector| selector.matches(pod))
}
