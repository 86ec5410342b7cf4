//! The StatefulSet of a validator: one pod whose `render-config` writes the config for stellar-core.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::downward::{annotation_file, file};
use super::pod_settings::{self, OperatorParts};
use super::{ValidatorInput, compute, containers, hash_spec, hash_without_quorum, quorum_hash, selector};
use crate::core_config::pod_paths;
use crate::crd::{StellarNodeSpec, StorageConfig, StorageMode};
use crate::labels::{self, BASE_VOLUME, CONFIG_VOLUME, DATA_VOLUME, PEERS_VOLUME, SEED_VOLUME, TMP_VOLUME};

/// How long stellar-core may take to close its ledger and its database. systemd grants the same in SDF's packages,
/// which set no other time (stellar/packages, `stellar-core.service`; systemd's `DefaultTimeoutStopSec`).
const TERMINATION_GRACE_SECONDS: i64 = 90;
/// Space for `stellar-core.cfg`, twice while it is replaced: some 100,000 peers. Without a limit the volume could use
/// all memory of the machine.
const CONFIG_LIMIT: &str = "16Mi";

pub(super) fn build(subject: &ValidatorInput<'_>) -> Value {
    let mut metadata = subject.metadata(&subject.name);
    metadata["annotations"] = json!({ labels::PEER_PORT: subject.config.peer_port().to_string() });
    let mut stateful_set = json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": metadata,
        "spec": {
            "replicas": replicas(subject.spec),
            "serviceName": labels::headless_service_name(&subject.name),
            // Under OrderedReady Kubernetes never replaces a pod that is not Ready.
            "podManagementPolicy": "Parallel",
            // Without `rollingUpdate`, Kubernetes picks a new pod's revision by the StatefulSet's status, which may be
            // stale, and brings the old one back (`newVersionedStatefulSetPod`). The partition stays a person's.
            "updateStrategy": { "type": "RollingUpdate", "rollingUpdate": {} },
            "selector": { "matchLabels": selector(&subject.name) },
            // With Delete, deleting the StatefulSet by hand would delete the claim.
            "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
            "template": template(subject),
        },
    });
    if has_persistent_volume(subject.spec) {
        stateful_set["spec"]["volumeClaimTemplates"] = json!([claim_template(subject)]);
    }
    stateful_set
}

/// Whether the data outlives the pod.
pub(super) fn has_persistent_volume(spec: &StellarNodeSpec) -> bool {
    let mode = spec.storage.as_ref().map(StorageConfig::mode);
    mode != Some(StorageMode::EmptyDir)
}

/// Desired number of pods, at most one: two nodes with one seed harm consensus.
pub(super) fn replicas(spec: &StellarNodeSpec) -> i32 {
    i32::from(!spec.suspended)
}

fn template(subject: &ValidatorInput<'_>) -> Value {
    let own = OperatorParts {
        labels: pod_labels(subject),
        annotations: pod_annotations(subject),
        grace_seconds: TERMINATION_GRACE_SECONDS,
        security: subject.settings.pod_security,
        affinity: anti_affinity(subject),
        init_containers: containers::init_containers(subject),
        main_container: containers::core(subject),
        volumes: volumes(subject),
    };
    let mut template = pod_settings::template(own, subject.spec, subject.added);
    compute::reserve_storage_for_binary(&mut template["spec"]);
    template
}

fn pod_annotations(subject: &ValidatorInput<'_>) -> BTreeMap<String, String> {
    let mut annotations = subject.spec.pod.pod_annotations.clone().unwrap_or_default();
    // The operator decides by these, and sets them itself.
    annotations.retain(|name, _| !labels::is_annotation(name) && name != labels::START_PEERS);
    annotations.insert(labels::SPEC_HASH.to_owned(), hash_spec(subject.spec, subject.added));
    annotations.insert(
        labels::SPEC_HASH_WITHOUT_QUORUM.to_owned(),
        hash_without_quorum(subject.spec, subject.added),
    );
    annotations.insert(labels::QUORUM_SET.to_owned(), quorum_hash(subject.spec));
    annotations.insert(labels::ARMS_UPGRADES.to_owned(), "true".to_owned());
    annotations.extend(containers::org_member_keys(subject).map(|keys| (labels::ORGANISATION.to_owned(), keys)));
    annotations.extend(
        subject
            .restart
            .clone()
            .map(|restart| (labels::RESTART.to_owned(), restart)),
    );
    for (name, value) in [
        (labels::DEFAULT_CONTAINER, labels::CORE_CONTAINER.to_owned()),
        (labels::SAFE_TO_EVICT, [CONFIG_VOLUME, TMP_VOLUME].join(",")),
        (labels::DIALS_PEERS, "true".to_owned()),
    ] {
        annotations.entry(name.to_owned()).or_insert(value);
    }
    annotations
}

fn volumes(subject: &ValidatorInput<'_>) -> Vec<Value> {
    let start = [
        annotation_file(pod_paths::PERMIT_FILE, labels::START),
        annotation_file(pod_paths::PERMIT_PEERS_FILE, labels::START_PEERS),
        annotation_file(pod_paths::VOLUME_FILE, labels::VOLUME),
        annotation_file(pod_paths::EMPTY_DATABASE_FILE, labels::EMPTY_DATABASE),
        file(pod_paths::UID_FILE, "metadata.uid"),
    ];
    let mut volumes = vec![
        json!({ "name": BASE_VOLUME, "configMap": { "name": labels::config_map_name(&subject.name) } }),
        // Optional: a pod must be able to start before the first discovery.
        json!({ "name": PEERS_VOLUME,
                "configMap": { "name": subject.config.known_peers_config_map(), "optional": true } }),
        // The file contains the seed, so it stays in memory.
        json!({ "name": CONFIG_VOLUME, "emptyDir": { "medium": "Memory", "sizeLimit": CONFIG_LIMIT } }),
        json!({ "name": TMP_VOLUME, "emptyDir": {} }),
        json!({ "name": labels::UPGRADES_VOLUME,
                "downwardAPI": { "items": [annotation_file(pod_paths::UPGRADES_FILE, labels::UPGRADES)] } }),
        json!({ "name": labels::START_VOLUME, "downwardAPI": { "items": start } }),
    ];
    if !has_persistent_volume(subject.spec) {
        volumes.push(json!({ "name": DATA_VOLUME, "emptyDir": {} }));
    }
    volumes.extend(seed_volume(subject));
    volumes
}

/// The volume of a CSI driver that provides the seed's file.
fn seed_volume(subject: &ValidatorInput<'_>) -> Option<Value> {
    let mut csi = subject.config.kms_config.as_ref()?.csi.clone()?;
    // Drivers for secrets require it.
    csi.read_only.get_or_insert(true);
    containers::seed_dir(subject).map(|_| json!({ "name": SEED_VOLUME, "csi": csi }))
}

fn pod_labels(subject: &ValidatorInput<'_>) -> Value {
    let mut labels = subject.labels();
    labels[labels::PEERS] = json!(labels::peers_value(subject.config.known_peers_config_map()));
    labels[labels::NETWORK] = json!(subject.network().short_hash());
    labels
}

/// Prefers another machine, and another zone, than those of the other validators. The scheduler's own spreading works
/// only within one StatefulSet, and a zonal volume makes the first placement permanent.
fn anti_affinity(subject: &ValidatorInput<'_>) -> Value {
    let terms = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"].map(|topology| {
        json!({
            "weight": 100,
            "podAffinityTerm": {
                "topologyKey": topology,
                "labelSelector": { "matchLabels": {
                    labels::NAME: labels::STELLAR_NODE, labels::COMPONENT: labels::VALIDATOR,
                } },
                "namespaces": [subject.namespace],
            },
        })
    });
    json!({ "podAntiAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": terms } })
}

fn storage(subject: &ValidatorInput<'_>) -> StorageConfig {
    subject.spec.storage.clone().unwrap_or_default()
}

fn claim_template(subject: &ValidatorInput<'_>) -> Value {
    let storage = storage(subject);
    // Our label identifies a claim created from this template.
    let mut metadata = json!({ "name": DATA_VOLUME, "labels": subject.labels() });
    if let Some(annotations) = &storage.annotations {
        metadata["annotations"] = json!(annotations);
    }
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": super::pvc::spec(&storage),
    })
}

/// The desired state of the claim that Kubernetes creates from the template; `None` where the data is deleted with the
/// pod.
pub(super) fn desired_pvc(subject: &ValidatorInput<'_>) -> Option<Value> {
    let name = labels::pod_claim_name(&subject.name);
    has_persistent_volume(subject.spec).then(|| super::pvc::build(subject.metadata(&name), &storage(subject)))
}

#[cfg(test)]
#[path = "stateful_set_tests.rs"]
mod tests;
