//! Adds the operator's parts to the pod template of a guest, and removes exactly those again.
//!
//! The API server refuses a field of the wrong type, so such a field is left as it is.

use serde_json::{Value, json};

use crate::admission::additions::{known_peers_env, peer_container_port};
use crate::core_config::pod_paths::{PEERS_DIR, PEERS_FILE};
use crate::kubernetes::join::AdmissionRecord;
use crate::labels;
use crate::ledger::to_text;

/// The user of the operator's image. The pod may name root for the user's containers.
const USER: u32 = 65532;

/// The settings of the operator that shape the `health` container.
#[derive(Clone, Debug)]
pub(crate) struct Sidecar {
    pub(crate) image: String,
    pub(crate) cluster_domain: String,
    /// False where the platform assigns users.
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
    /// A plain container without probes: no failure of it keeps stellar-core from starting, or stops it.
    fn container(&self, node: &str, added: &AdmissionRecord) -> Value {
        // Equal, so that a pod with guaranteed resources keeps that class.
        let mut amount = json!({ "cpu": "50m", "memory": "64Mi" });
        json_patch::merge(&mut amount, &json!(added.resources));
        let mut container = json!({
            "name": labels::HEALTH_CONTAINER,
            "image": self.image,
            "command": ["stellar-operator"],
            "args": [
                "health",
                "--info-url", format!("http://127.0.0.1:{}/info", added.command_port),
                "--peer-port", added.peer_port.to_string(),
                "--node", node,
                "--peers", PEERS_FILE,
                "--cluster-domain", self.cluster_domain,
                // Its quorum set is not known here.
                "--alone",
            ],
            "ports": [{ "name": "stellar-health", "containerPort": labels::HEALTH_PORT, "protocol": "TCP" }],
            "volumeMounts": [{ "name": labels::JOIN_VOLUME, "mountPath": PEERS_DIR, "readOnly": true }],
            "resources": { "requests": amount, "limits": amount },
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "capabilities": { "drop": ["ALL"] },
                "readOnlyRootFilesystem": true,
                "runAsNonRoot": true,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
        });
        if added.distinct_seeds {
            let name = json!({ "apiVersion": "v1", "fieldPath": "metadata.name" });
            container["env"] = json!([{ "name": "POD_NAME", "valueFrom": { "fieldRef": name } }]);
        }
        if self.sets_run_as_user {
            container["securityContext"]["runAsUser"] = json!(USER);
        }
        container
    }
}

pub(super) fn find_sidecar(set: &Value) -> Option<&Value> {
    set["spec"]["template"]["spec"]["containers"]
        .as_array()?
        .iter()
        .find(|one| is_sidecar(one))
}

fn is_sidecar(container: &Value) -> bool {
    let mut mounts = container["volumeMounts"].as_array().into_iter().flatten();
    container["name"] == labels::HEALTH_CONTAINER && mounts.any(|mount| mount["name"] == labels::JOIN_VOLUME)
}

/// `given` is a sidecar that this request brings. It stays if it has the right arguments: another webhook may have
/// given it the image of a mirror.
pub(super) fn add(set: &mut Value, added: &AdmissionRecord, sidecar: &Sidecar, given: Option<&Value>) {
    // With `generateName` the name comes after admission. stellar-core drops a connection to itself.
    let [namespace, name] = ["namespace", "name"].map(|field| set["metadata"][field].as_str().unwrap_or("unknown"));
    let name = if added.distinct_seeds { "$(POD_NAME)" } else { name };
    let container = sidecar.container(&format!("{namespace}/{name}"), added);
    let container = given
        .filter(|given| given["args"] == container["args"])
        .cloned()
        .unwrap_or(container);
    let template = &mut set["spec"]["template"];
    set_metadata(template, "labels", labels::JOINED, Some(&added.list));
    set_metadata(template, "annotations", labels::ADDED, Some(&to_text(added)));
    let pod = &mut template["spec"];
    if let Some(core) = core(pod, added) {
        if added.added_variable {
            push(core, "env", known_peers_env(&added.list));
        }
        if added.added_port {
            push(core, "ports", peer_container_port(added.peer_port));
        }
    }
    push(pod, "containers", container);
    if let Some(name) = &added.pull_secret {
        push(pod, "imagePullSecrets", json!({ "name": name }));
    }
    // The pod must start before the first list. The mode is the API server's default.
    let list = json!({ "name": added.list, "optional": true, "defaultMode": 0o644 });
    push(
        pod,
        "volumes",
        json!({ "name": labels::JOIN_VOLUME, "configMap": list }),
    );
}

pub(super) fn remove(template: &mut Value, added: &AdmissionRecord) {
    set_metadata(template, "labels", labels::JOINED, None);
    set_metadata(template, "annotations", labels::ADDED, None);
    let pod = &mut template["spec"];
    if let Some(core) = core(pod, added) {
        take(core, "env", |one| {
            added.added_variable && *one == known_peers_env(&added.list)
        });
        take(core, "ports", |one| {
            added.added_port && *one == peer_container_port(added.peer_port)
        });
    }
    take(pod, "containers", is_sidecar);
    if let Some(name) = &added.pull_secret {
        take(pod, "imagePullSecrets", |one| one["name"] == *name);
    }
    take(pod, "volumes", |one| one["name"] == labels::JOIN_VOLUME);
}

fn core<'a>(pod: &'a mut Value, added: &AdmissionRecord) -> Option<&'a mut Value> {
    let mut containers = pod.get_mut("containers")?.as_array_mut()?.iter_mut();
    containers.find(|one| one["name"] == added.container)
}

/// The field of an object, which is created from `empty` if it is absent.
fn field<'a>(object: &'a mut Value, name: &str, empty: Value) -> Option<&'a mut Value> {
    let field = object.as_object_mut()?.entry(name).or_insert(Value::Null);
    if field.is_null() {
        *field = empty;
    }
    Some(field)
}

/// The API server stores no empty list or map, so two templates compare equal only without them.
fn prune(object: &mut Value, name: &str) {
    let is_empty = object[name] == json!([]) || object[name] == json!({});
    if let Some(fields) = object.as_object_mut().filter(|_| is_empty) {
        fields.remove(name);
    }
}

fn push(object: &mut Value, list: &str, item: Value) {
    if let Some(Value::Array(items)) = field(object, list, json!([])) {
        items.push(item);
    }
}

fn take(object: &mut Value, list: &str, is_ours: impl Fn(&Value) -> bool) {
    if let Some(Value::Array(items)) = object.get_mut(list) {
        items.retain(|item| !is_ours(item));
    }
    prune(object, list);
}

/// Sets or removes one of the `labels` or `annotations` of an object.
pub(super) fn set_metadata(object: &mut Value, kind: &str, name: &str, value: Option<&str>) {
    let Some(metadata) = field(object, "metadata", json!({})) else {
        return;
    };
    if let Some(Value::Object(all)) = field(metadata, kind, json!({})) {
        match value {
            Some(value) => all.insert(name.to_owned(), json!(value)),
            None => all.remove(name),
        };
    }
    prune(metadata, kind);
}
