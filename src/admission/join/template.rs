//! Adds the `health` sidecar and the peer list to the pod template of a user-managed StatefulSet, and removes them
//! again.
//!
//! An [`AdmissionRecord`] says what is added. [`add`] stores the record in the template, so that [`remove`] can later
//! undo exactly those additions. A field of the wrong type is left alone, because the API server refuses it anyway.

use serde_json::{Value, json};

use crate::admission::additions::{known_peers_env, peer_container_port};
use crate::core_config::pod_paths::{PEERS_DIR, PEERS_FILE};
use crate::kubernetes::join::AdmissionRecord;
use crate::labels;
use crate::pod_messages::to_text;

/// The non-root user of the operator's image. The sidecar sets it explicitly, because the pod's default may be root.
const SIDECAR_UID: u32 = 65532;

/// The operator's settings for the `health` container.
#[derive(Clone, Debug)]
pub(crate) struct Sidecar {
    pub(crate) image: String,
    pub(crate) cluster_domain: String,
    /// `false` on platforms that assign user IDs themselves.
    pub(crate) sets_run_as_user: bool,
}

/// The defaults of the operator's flags.
impl Default for Sidecar {
    fn default() -> Self {
        Self {
            image: labels::OPERATOR_IMAGE.to_owned(),
            cluster_domain: "cluster.local".to_owned(),
            sets_run_as_user: true,
        }
    }
}

impl Sidecar {
    /// Builds the sidecar as an ordinary container without probes, so that its failure never blocks or stops
    /// stellar-core. `node` is the validator's `namespace/name`.
    fn container(&self, node: &str, record: &AdmissionRecord) -> Value {
        // Requests equal limits, so that a pod in the Guaranteed QoS class stays in that class.
        let mut resources = json!({ "cpu": "50m", "memory": "64Mi" });
        json_patch::merge(&mut resources, &json!(record.resources));

        let mut container = json!({
            "name": labels::HEALTH_CONTAINER,
            "image": self.image,
            "command": ["stellar-operator"],
            "args": [
                "health",
                "--info-url", format!("http://127.0.0.1:{}/info", record.command_port),
                "--peer-port", record.peer_port.to_string(),
                "--node", node,
                "--peers", PEERS_FILE,
                "--cluster-domain", self.cluster_domain,
                // The quorum set is unknown here, so the validator may be a quorum by itself. This flag lets it count
                // as voting without a connected peer.
                "--alone",
            ],
            "ports": [{ "name": "stellar-health", "containerPort": labels::HEALTH_PORT, "protocol": "TCP" }],
            "volumeMounts": [{ "name": labels::JOIN_VOLUME, "mountPath": PEERS_DIR, "readOnly": true }],
            "resources": { "requests": resources, "limits": resources },
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] },
                "readOnlyRootFilesystem": true,
                "runAsNonRoot": true,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
        });

        // With distinct seeds, each pod is a separate validator, so `node` contains `$(POD_NAME)`.
        if record.distinct_seeds {
            let name = json!({ "apiVersion": "v1", "fieldPath": "metadata.name" });
            container["env"] = json!([{ "name": "POD_NAME", "valueFrom": { "fieldRef": name } }]);
        }
        if self.sets_run_as_user {
            container["securityContext"]["runAsUser"] = json!(SIDECAR_UID);
        }

        container
    }
}

pub(super) fn find_sidecar(set: &Value) -> Option<&Value> {
    set["spec"]["template"]["spec"]["containers"]
        .as_array()?
        .iter()
        .find(|item| is_sidecar(item))
}

fn is_sidecar(container: &Value) -> bool {
    let mut mounts = container["volumeMounts"].as_array().into_iter().flatten();
    container["name"] == labels::HEALTH_CONTAINER && mounts.any(|mount| mount["name"] == labels::JOIN_VOLUME)
}

/// Makes the additions that `record` describes to the StatefulSet's pod template.
///
/// `requested_sidecar` is a sidecar container that came with the request. It is kept if its arguments are correct,
/// because another webhook may have pointed its image at a mirror.
pub(super) fn add(set: &mut Value, record: &AdmissionRecord, sidecar: &Sidecar, requested_sidecar: Option<&Value>) {
    // The sidecar uses the name to skip its own entry in the peer list. With `generateName`, the name is still unknown
    // here. The placeholder is harmless, because stellar-core drops a connection to itself.
    let namespace = set["metadata"]["namespace"].as_str().unwrap_or("unknown");
    let name = if record.distinct_seeds {
        "$(POD_NAME)"
    } else {
        set["metadata"]["name"].as_str().unwrap_or("unknown")
    };
    let generated = sidecar.container(&format!("{namespace}/{name}"), record);
    let container = match requested_sidecar {
        Some(requested) if requested["args"] == generated["args"] => requested.clone(),
        _ => generated,
    };

    let template = &mut set["spec"]["template"];
    set_metadata(template, "labels", labels::JOINED, Some(&record.list));
    set_metadata(template, "annotations", labels::ADDED, Some(&to_text(record)));

    let pod = &mut template["spec"];
    if let Some(core) = core_container(pod, record) {
        if record.added_variable {
            push_item(core, "env", known_peers_env(&record.list));
        }
        if record.added_port {
            push_item(core, "ports", peer_container_port(record.peer_port));
        }
    }
    push_item(pod, "containers", container);
    if let Some(name) = &record.pull_secret {
        push_item(pod, "imagePullSecrets", json!({ "name": name }));
    }

    // The volume is optional, because the pod must start before the first peer list exists. The mode is the API
    // server's default.
    let list = json!({ "name": record.list, "optional": true, "defaultMode": 0o644 });
    push_item(
        pod,
        "volumes",
        json!({ "name": labels::JOIN_VOLUME, "configMap": list }),
    );
}

/// Undoes [`add`] on a pod template.
pub(super) fn remove(template: &mut Value, record: &AdmissionRecord) {
    set_metadata(template, "labels", labels::JOINED, None);
    set_metadata(template, "annotations", labels::ADDED, None);

    let pod = &mut template["spec"];
    if let Some(core) = core_container(pod, record) {
        remove_items(core, "env", |item| {
            record.added_variable && *item == known_peers_env(&record.list)
        });
        remove_items(core, "ports", |item| {
            record.added_port && *item == peer_container_port(record.peer_port)
        });
    }

    remove_items(pod, "containers", is_sidecar);
    if let Some(name) = &record.pull_secret {
        remove_items(pod, "imagePullSecrets", |item| item["name"] == *name);
    }
    remove_items(pod, "volumes", |item| item["name"] == labels::JOIN_VOLUME);
}

fn core_container<'a>(pod: &'a mut Value, record: &AdmissionRecord) -> Option<&'a mut Value> {
    let mut containers = pod.get_mut("containers")?.as_array_mut()?.iter_mut();
    containers.find(|item| item["name"] == record.container)
}

/// Returns a field of `object`, after setting it to `empty` if it is absent or null.
fn get_or_insert<'a>(object: &'a mut Value, name: &str, empty: Value) -> Option<&'a mut Value> {
    let field = object.as_object_mut()?.entry(name).or_insert(Value::Null);
    if field.is_null() {
        *field = empty;
    }
    Some(field)
}

/// Removes an empty list or map. The API server drops them too, so they would make equal templates compare unequal.
fn remove_if_empty(object: &mut Value, name: &str) {
    let is_empty = object[name] == json!([]) || object[name] == json!({});
    if is_empty && let Some(fields) = object.as_object_mut() {
        fields.remove(name);
    }
}

fn push_item(object: &mut Value, list: &str, item: Value) {
    if let Some(Value::Array(items)) = get_or_insert(object, list, json!([])) {
        items.push(item);
    }
}

fn remove_items(object: &mut Value, list: &str, should_remove: impl Fn(&Value) -> bool) {
    if let Some(Value::Array(items)) = object.get_mut(list) {
        items.retain(|item| !should_remove(item));
    }
    remove_if_empty(object, list);
}

/// Sets an entry in `metadata.{map}`, where `map` is `labels` or `annotations`. A value of `None` removes the entry.
pub(super) fn set_metadata(object: &mut Value, map: &str, name: &str, value: Option<&str>) {
    let Some(metadata) = get_or_insert(object, "metadata", json!({})) else {
        return;
    };

    if let Some(Value::Object(entries)) = get_or_insert(metadata, map, json!({})) {
        match value {
            Some(value) => entries.insert(name.to_owned(), json!(value)),
            None => entries.remove(name),
        };
    }
    remove_if_empty(metadata, map);
}
