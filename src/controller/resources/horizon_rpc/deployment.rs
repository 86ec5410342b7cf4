//! The Deployment of a Horizon or a SorobanRpc.
//!
//! The pod template depends on the spec alone and carries the spec hash. The whole Deployment is applied only when that
//! hash changes, so a new version of the operator restarts no pod. At other times the operator repairs only the fields
//! of [`always_applied_fields`].

use serde_json::{Value, json};

use super::{CONFIG_DIR, ConsumerInput, DATA_DIR, Kind, horizon, rpc};
use crate::controller::model::options::PodSecurity;
use crate::controller::resources::{
    BuildError, container_security, hash_spec, pod_settings, pvc, selector, without_empty,
};
use crate::core_config::captive_peer_port;
use crate::labels::{self, CONFIG_VOLUME, DATA_VOLUME, TMP_VOLUME};

/// How long a server may take to finish its requests and stop its captive core.
const TERMINATION_GRACE_SECONDS: i64 = 60;
/// How long a server may take until it listens: stellar-rpc allows 50 minutes for its bootstrap (`ingestion-timeout`).
const STARTUP_SECONDS: i64 = 3600;
const STARTUP_PERIOD_SECONDS: i64 = 2;
/// How long a rollout may make no progress before it counts as stuck; longer than a start takes.
const PROGRESS_DEADLINE_SECONDS: i64 = 2 * STARTUP_SECONDS;

pub(super) fn build(server: &ConsumerInput<'_>, security: PodSecurity) -> Result<Value, BuildError> {
    let mut deployment = always_applied_fields(server);
    deployment["spec"] = json!({
        "replicas": server.replicas(),
        "selector": { "matchLabels": selector(&server.name) },
        "strategy": strategy(server),
        "progressDeadlineSeconds": PROGRESS_DEADLINE_SECONDS,
        "template": template(server, security)?,
    });
    Ok(deployment)
}

/// The fields of the Deployment that are repaired at any time: labels, owner and replicas, not the pod template.
pub(super) fn always_applied_fields(server: &ConsumerInput<'_>) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": server.metadata(&server.name),
        "spec": { "replicas": server.replicas() },
    })
}

fn strategy(server: &ConsumerInput<'_>) -> Value {
    if server.pvc_storage().is_some() {
        // Two pods cannot write one database, and pods on two machines cannot mount one volume.
        json!({ "type": "Recreate" })
    } else {
        // A pod that serves stays until its replacement serves.
        json!({ "type": "RollingUpdate", "rollingUpdate": { "maxUnavailable": 0, "maxSurge": 1 } })
    }
}

fn template(server: &ConsumerInput<'_>, security: PodSecurity) -> Result<Value, BuildError> {
    let mut annotations = server.spec.pod.pod_annotations.clone().unwrap_or_default();
    annotations.insert(labels::SPEC_HASH.to_owned(), hash_spec(server.spec, server.added));
    let safe_to_evict = annotations.entry(labels::SAFE_TO_EVICT.to_owned());
    safe_to_evict.or_insert_with(|| TMP_VOLUME.to_owned());
    let mut volumes = vec![data_volume(server), json!({ "name": TMP_VOLUME, "emptyDir": {} })];
    if server.kind.has_captive_core() {
        let name = labels::config_map_name(&server.name);
        volumes.push(json!({ "name": CONFIG_VOLUME, "configMap": { "name": name } }));
    }
    let affinity = json!({ "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{
        "weight": 100,
        "podAffinityTerm": {
            "topologyKey": "kubernetes.io/hostname",
            "labelSelector": { "matchLabels": selector(&server.name) },
        },
    }] } });
    let own = pod_settings::OperatorParts {
        labels: server.metadata(&server.name)["labels"].take(),
        annotations,
        grace_seconds: TERMINATION_GRACE_SECONDS,
        security,
        affinity,
        init_containers: Vec::new(),
        main_container: container(server)?,
        volumes,
    };
    Ok(pod_settings::template(own, server.spec, server.added))
}

fn container(server: &ConsumerInput<'_>) -> Result<Value, BuildError> {
    let (name, image, env, readiness) = match server.kind {
        Kind::Horizon(config) => (
            labels::HORIZON_CONTAINER,
            horizon::IMAGE,
            horizon::environment(server, config)?,
            horizon::readiness(config),
        ),
        Kind::SorobanRpc(config) => (
            labels::RPC_CONTAINER,
            rpc::IMAGE,
            rpc::environment(server, config)?,
            rpc::readiness(),
        ),
    };
    let mut mounts = vec![
        json!({ "name": DATA_VOLUME, "mountPath": DATA_DIR }),
        json!({ "name": TMP_VOLUME, "mountPath": "/tmp" }),
    ];
    let port = |name: &str, number: u16| json!({ "name": name, "containerPort": number, "protocol": "TCP" });
    let mut ports = vec![
        port(labels::API_PORT_NAME, labels::API_PORT),
        port(labels::ADMIN_PORT_NAME, labels::ADMIN_PORT),
    ];
    if server.kind.has_captive_core() {
        mounts.push(json!({ "name": CONFIG_VOLUME, "mountPath": CONFIG_DIR, "readOnly": true }));
        // Validators dial it again after they have moved.
        ports.push(port(
            labels::PEER_PORT_NAME,
            captive_peer_port(server.kind.user_captive_core_config().unwrap_or_default()),
        ));
    }
    mounts.extend(server.added.volume_mounts.iter().map(|mount| json!(mount)));
    let given = server.spec.pod.env.iter().map(|variable| json!(variable));
    let env: Vec<Value> = env.into_iter().chain(given).collect();
    let [liveness, given_readiness, startup] = pod_settings::probes(&server.spec.pod);
    // Only checks that it listens: a halted network or a lost database is no reason for a restart.
    let listens = |period, failures| {
        let socket = json!({ "port": labels::API_PORT_NAME });
        json!({ "tcpSocket": socket, "periodSeconds": period, "failureThreshold": failures })
    };
    let starts = listens(STARTUP_PERIOD_SECONDS, STARTUP_SECONDS / STARTUP_PERIOD_SECONDS);
    Ok(without_empty(json!({
        "name": name,
        "image": format!("{}:{}", server.spec.image.as_deref().unwrap_or(image), server.spec.version),
        "workingDir": DATA_DIR,
        "env": env,
        "ports": ports,
        "readinessProbe": given_readiness.unwrap_or(readiness),
        "livenessProbe": liveness.unwrap_or_else(|| listens(20, 6)),
        "startupProbe": startup.unwrap_or(starts),
        "volumeMounts": mounts,
        "resources": server.spec.resources,
        "securityContext": container_security(),
    })))
}

fn data_volume(server: &ConsumerInput<'_>) -> Value {
    if server.pvc_storage().is_some() {
        let claim = labels::claim_name(&server.name);
        return json!({ "name": DATA_VOLUME, "persistentVolumeClaim": { "claimName": claim } });
    }
    match server.storage() {
        Some(storage) if server.kind.has_captive_core() => {
            let mut metadata = json!({ "labels": server.metadata(&server.name)["labels"] });
            if let Some(annotations) = &storage.annotations {
                metadata["annotations"] = json!(annotations);
            }
            let claim = json!({ "metadata": metadata, "spec": pvc::spec(storage) });
            json!({ "name": DATA_VOLUME, "ephemeral": { "volumeClaimTemplate": claim } })
        }
        Some(_) | None => json!({ "name": DATA_VOLUME, "emptyDir": {} }),
    }
}
