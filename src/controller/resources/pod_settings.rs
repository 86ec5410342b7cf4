//! The pod template of a node of any type, from the operator's parts and the user's settings.
//!
//! Absent settings change nothing; the others are copied unchanged. The webhook's rules keep them away from the fields
//! that the operator itself needs.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{architecture, pod_security, without_empty};
use crate::controller::model::options::PodSecurity;
use crate::crd::{AddedSpec, PodSettings, StellarNodeSpec};

/// The operator's parts of a pod. The spec can replace `grace_seconds` and `affinity`.
pub(super) struct OperatorParts {
    pub(super) labels: Value,
    pub(super) annotations: BTreeMap<String, String>,
    pub(super) grace_seconds: i64,
    pub(super) security: PodSecurity,
    pub(super) affinity: Value,
    pub(super) init_containers: Vec<Value>,
    pub(super) main_container: Value,
    pub(super) volumes: Vec<Value>,
}

pub(super) fn template(own: OperatorParts, spec: &StellarNodeSpec, added: &AddedSpec) -> Value {
    let pod = &spec.pod;
    // The operator's own labels win: it selects its pods by them.
    let mut labels = json!(pod.pod_labels);
    json_patch::merge(&mut labels, &own.labels);
    let containers: Vec<&Value> = std::iter::once(&own.main_container).chain(&pod.sidecars).collect();
    let volumes: Vec<&Value> = own.volumes.iter().chain(&added.volumes).collect();
    json!({
        "metadata": { "labels": labels, "annotations": own.annotations },
        "spec": without_empty(json!({
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": pod.termination_grace_period_seconds.unwrap_or(own.grace_seconds),
            "securityContext": pod_security(own.security),
            "affinity": architecture::affinity(spec, own.affinity),
            "nodeSelector": pod.node_selector,
            "tolerations": pod.tolerations,
            "topologySpreadConstraints": pod.topology_spread_constraints,
            "priorityClassName": pod.priority_class_name,
            "imagePullSecrets": pod.image_pull_secrets,
            "serviceAccountName": pod.service_account_name,
            "initContainers": own.init_containers,
            "containers": containers,
            "volumes": volumes,
        })),
    })
}

/// The user's liveness, readiness and startup probes for the main container.
pub(super) fn probes(pod: &PodSettings) -> [Option<Value>; 3] {
    let Some(given) = pod.probes.as_deref() else {
        return Default::default();
    };
    [&given.liveness, &given.readiness, &given.startup].map(|probe| probe.as_ref().map(|probe| json!(probe)))
}

/// The settings as they enter the spec hash: each as one text.
///
/// False and empty values count here: an empty affinity removes the operator's own, and a container that must not
/// escalate privileges differs from one that may.
pub(super) fn fingerprint(pod: &PodSettings) -> Map<String, Value> {
    let Ok(Value::Object(mut given)) = serde_json::to_value(pod) else {
        return Map::new();
    };
    // `podAnnotations` is older than the other settings and keeps its form.
    let annotations = given.remove_entry("podAnnotations");
    let given = given.into_iter().map(|(field, value)| {
        let empty = value.as_object().is_some_and(Map::is_empty) && field != "affinity";
        let text = if empty {
            Value::Null
        } else {
            Value::String(value.to_string())
        };
        (field, text)
    });
    given.chain(annotations).collect()
}

#[cfg(test)]
#[path = "pod_settings_tests.rs"]
mod tests;
