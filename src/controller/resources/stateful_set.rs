//! The StatefulSet of a validator: one pod whose `render-config` writes the config for stellar-core.

use serde_json::{Value, json};

use super::downward::{annotation_file, variable};
use super::{
    Subject, architecture, await_ledger, compute, container_security, hash_of, new_db, new_hist, pod_security,
    pod_settings, quorum_hash, selector,
};
use crate::core_config::{self, GroupArchives, pod_paths};
use crate::crd::{KeySource, Publish, StellarNodeSpec, StorageConfig, StorageMode};
use crate::labels::{self, BASE_VOLUME, CONFIG_VOLUME, DATA_VOLUME, PEERS_VOLUME, SEED_VOLUME, TMP_VOLUME};
use crate::ledger::maintenance;

/// stellar-core's official image, without a tag.
pub(super) const CORE_IMAGE: &str = "stellar/stellar-core";
/// How long stellar-core may take to close its ledger and its database. systemd grants the same in SDF's packages,
/// which set no other time (stellar/packages, `stellar-core.service`; systemd's `DefaultTimeoutStopSec`).
const TERMINATION_GRACE_SECONDS: i64 = 90;
/// Space for `stellar-core.cfg`, twice while it is replaced: some 100,000 peers. Without a limit the volume could use
/// all memory of the machine.
const CONFIG_LIMIT: &str = "16Mi";

pub(super) fn build(subject: &Subject<'_>) -> Value {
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
    if keeps_data(subject.spec) {
        stateful_set["spec"]["volumeClaimTemplates"] = json!([claim_template(subject)]);
    }
    stateful_set
}

/// Whether the data outlives the pod.
pub(super) fn keeps_data(spec: &StellarNodeSpec) -> bool {
    let mode = spec.storage.as_ref().map(StorageConfig::mode);
    mode != Some(StorageMode::EmptyDir)
}

/// Desired number of pods, at most one: two nodes with one seed harm consensus.
pub(super) fn replicas(spec: &StellarNodeSpec) -> i32 {
    i32::from(!spec.suspended)
}

fn template(subject: &Subject<'_>) -> Value {
    let mut annotations = subject.spec.pod.pod_annotations.clone().unwrap_or_default();
    // The operator decides by these, and sets them itself.
    annotations.retain(|name, _| !labels::is_annotation(name) && name != labels::START_PEERS);
    annotations.insert(labels::SPEC_HASH.to_owned(), hash_of(subject.spec, subject.added));
    annotations.insert(labels::QUORUM_SET.to_owned(), quorum_hash(subject.spec));
    annotations.insert(labels::ARMS_UPGRADES.to_owned(), "true".to_owned());
    annotations.extend(organisation(subject).map(|keys| (labels::ORGANISATION.to_owned(), keys)));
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
    ];
    if !keeps_data(subject.spec) {
        volumes.push(json!({ "name": DATA_VOLUME, "emptyDir": {} }));
    }
    volumes.extend(seed_from_driver(subject).map(|seed| seed.volume));
    let mut template = json!({
        "metadata": { "labels": pod_labels(subject), "annotations": annotations },
        "spec": {
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": TERMINATION_GRACE_SECONDS,
            "securityContext": pod_security(subject.settings.pod_security),
            "affinity": anti_affinity(subject),
            "initContainers": init_containers(subject),
            "containers": [core(subject)],
            "volumes": volumes,
        },
    });
    if subject.network().is_private() {
        await_ledger::add_to(&mut template, subject);
    }
    pod_settings::merge_into(&mut template, &subject.spec.pod, subject.added);
    architecture::prefer(&mut template, subject.spec);
    template
}

/// The containers that run before stellar-core, in this order, and the native sidecars.
fn init_containers(subject: &Subject<'_>) -> Vec<Value> {
    let mut containers = vec![render_config(subject), new_db::build(subject)];
    containers.extend(new_hist::build(subject));
    containers.push(health(subject));
    if subject.publishes() == Publish::Volume {
        containers.push(history(subject));
    }
    containers
}

fn pod_labels(subject: &Subject<'_>) -> Value {
    let mut labels = subject.labels();
    labels[labels::PEERS] = json!(labels::peers_value(subject.config.known_peers_config_map()));
    labels[labels::NETWORK] = json!(subject.network().short_hash());
    labels
}

/// Prefers another machine, and another zone, than those of the other validators. The scheduler's own spreading works
/// only within one StatefulSet, and a zonal volume makes the first placement permanent.
fn anti_affinity(subject: &Subject<'_>) -> Value {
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

fn mount(volume: &str, path: &str) -> Value {
    json!({ "name": volume, "mountPath": path })
}

fn render_config(subject: &Subject<'_>) -> Value {
    let mut args = pod_paths::render_config_args(
        &subject.node(),
        seed_file(subject),
        subject.config.peers_as(),
        &subject.spec.version,
        (subject.publishes() == Publish::Volume).then_some(GroupArchives {
            dir: pod_paths::HISTORY_DIR,
            cluster_domain: &subject.settings.cluster_domain,
        }),
    );
    if subject.publishes() == Publish::Volume {
        args.push(pod_paths::PEERS_ARCHIVE_FLAG.to_owned());
    }
    if let Some(quorum) = &subject.config.quorum {
        args.extend(core_config::made_quorum_args(quorum));
    }
    let mut container = json!({
        "name": labels::RENDER_CONTAINER,
        "image": subject.settings.operator_image,
        "command": ["stellar-operator"],
        "args": args,
        "volumeMounts": [
            { "name": BASE_VOLUME, "mountPath": pod_paths::BASE_DIR, "readOnly": true },
            { "name": PEERS_VOLUME, "mountPath": pod_paths::PEERS_DIR, "readOnly": true },
            mount(CONFIG_VOLUME, pod_paths::CONFIG_DIR),
        ],
        "resources": compute::of_helper(subject.config.helper_resources.as_ref()),
        "securityContext": container_security(),
    });
    let mut env = vec![
        variable(pod_paths::POD_IP_ENV, "status.podIP"),
        variable(pod_paths::POD_NAME_ENV, "metadata.name"),
    ];
    if subject.config.key_source == KeySource::Secret {
        env.push(json!({
            "name": pod_paths::SEED_ENV,
            "valueFrom": { "secretKeyRef": subject.config.seed_key() },
        }));
    }
    if let Some(database) = &subject.config.database {
        env.push(json!({
            "name": pod_paths::DATABASE_ENV,
            "valueFrom": { "secretKeyRef": database.secret_key_ref },
        }));
    }
    container["env"] = json!(env);
    if let (Some(seed), Some(mounts)) = (seed_from_driver(subject), container["volumeMounts"].as_array_mut()) {
        mounts.push(seed.mount);
    }
    container
}

/// The volume with the seed's file, and its mount.
struct SeedVolume {
    volume: Value,
    mount: Value,
}

/// The volume of a CSI driver that provides the seed's file. Without a driver, an agent injects the file into the pod.
fn seed_from_driver(subject: &Subject<'_>) -> Option<SeedVolume> {
    let csi = subject.config.kms_config.as_ref()?.csi.as_ref()?;
    let dir = pod_paths::seed_dir(seed_file(subject)?).ok()?;
    let mut source = json!(csi);
    // Drivers for secrets require it.
    source["readOnly"] = json!(csi.read_only.unwrap_or(true));
    Some(SeedVolume {
        volume: json!({ "name": SEED_VOLUME, "csi": source }),
        mount: json!({ "name": SEED_VOLUME, "mountPath": dir, "readOnly": true }),
    })
}

fn seed_file<'a>(subject: &'a Subject<'_>) -> Option<&'a str> {
    let config = subject.config.kms_config.as_ref()?;
    (subject.config.key_source == KeySource::Kms).then_some(config.seed_path.as_str())
}

/// A native sidecar. The pod is Ready, which counts as voting, only while this container is ready. It also keeps
/// stellar-core connected to the members that join or move, and arms its upgrades.
fn health(subject: &Subject<'_>) -> Value {
    let mut args = pod_paths::health_args(
        &subject.node(),
        subject.config.peer_port(),
        &subject.settings.cluster_domain,
        core_config::trusts_only_itself(subject.config),
    );
    let upgrades = format!("{}/{}", pod_paths::UPGRADES_DIR, pod_paths::UPGRADES_FILE);
    args.extend(["--upgrades".to_owned(), upgrades]);
    let mut container = json!({
        "name": labels::HEALTH_CONTAINER,
        "image": subject.settings.operator_image,
        "restartPolicy": "Always",
        "command": ["stellar-operator"],
        "args": args,
        "volumeMounts": [
            { "name": PEERS_VOLUME, "mountPath": pod_paths::PEERS_DIR, "readOnly": true },
            { "name": labels::UPGRADES_VOLUME, "mountPath": pod_paths::UPGRADES_DIR, "readOnly": true },
            // To measure the room that is left.
            { "name": DATA_VOLUME, "mountPath": pod_paths::DATA_DIR, "readOnly": true },
        ],
        "ports": [{ "name": "health", "containerPort": labels::HEALTH_PORT, "protocol": "TCP" }],
        "readinessProbe": {
            "httpGet": { "path": pod_paths::VOTING_PATH, "port": "health" },
            "periodSeconds": 5,
            "failureThreshold": 2,
        },
        "resources": compute::of_helper(subject.config.helper_resources.as_ref()),
        "securityContext": container_security(),
    });
    if let Some(keys) = organisation(subject) {
        container["env"] = json!([{ "name": maintenance::MEMBERS_ENV, "value": keys }]);
    }
    container
}

/// The public keys of its home domain, on which the `health` container reports.
fn organisation(subject: &Subject<'_>) -> Option<String> {
    maintenance::members_text(core_config::quorum::organisation::members(subject.config).keys())
}

/// A native sidecar that serves the archive on the validator's volume to the others of its group. It mounts only that
/// directory of the volume, and may write there only to prune. It has no probe: an unreadable archive says nothing about
/// the validator's vote.
fn history(subject: &Subject<'_>) -> Value {
    let node = subject.node().to_string();
    let members = [
        ["--node", &node],
        ["--peers", pod_paths::PEERS_FILE],
        ["--cluster-domain", &subject.settings.cluster_domain],
    ];
    let mut args = pod_paths::history_args();
    args.extend(members.as_flattened().iter().copied().map(str::to_owned));
    let kept = subject.added.validator_config.history.keep_ledgers;
    args.extend(kept.map(|ledgers| format!("--keep-ledgers={ledgers}")));
    json!({
        "name": labels::HISTORY_CONTAINER,
        "image": subject.settings.operator_image,
        "restartPolicy": "Always",
        "command": ["stellar-operator"],
        "args": args,
        "ports": [{ "name": labels::HISTORY_CONTAINER, "containerPort": labels::HISTORY_PORT, "protocol": "TCP" }],
        "volumeMounts": [{
            "name": DATA_VOLUME, "mountPath": pod_paths::HISTORY_DIR, "subPath": pod_paths::HISTORY_SUBDIR,
            "readOnly": kept.is_none() && subject.added.validator_config.history.backup.is_none(),
        }, { "name": PEERS_VOLUME, "mountPath": pod_paths::PEERS_DIR, "readOnly": true }],
        "resources": compute::of_helper(subject.config.helper_resources.as_ref()),
        "securityContext": container_security(),
    })
}

fn core(subject: &Subject<'_>) -> Value {
    let mut container = core_container(subject, labels::CORE_CONTAINER);
    container["command"] = json!(["stellar-core"]);
    container["args"] = json!(["run", "--conf", pod_paths::CONFIG_FILE, "--console"]);
    // Its last lines name a full disk or a corrupt database. Not for `new-db`, which prints the root account's seed.
    container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
    let port = subject.config.peer_port();
    container["ports"] = json!([{ "name": labels::PEER_PORT_NAME, "containerPort": port, "protocol": "TCP" }]);
    // It accepts its peers on IPv4 alone, and a kubelet probes the first address of a pod, which can be an IPv6 one.
    container["readinessProbe"] = json!({
        "httpGet": { "path": pod_paths::LISTENING_PATH, "port": labels::HEALTH_PORT },
        "periodSeconds": 5,
    });
    new_hist::add_environment(&mut container, subject);
    container
}

/// A container with stellar-core's image, volumes and resources. Those that end before the main container starts need
/// no resources beyond its own.
pub(super) fn core_container(subject: &Subject<'_>, name: &str) -> Value {
    let image = subject.spec.image.as_deref().unwrap_or(CORE_IMAGE);
    let mut container = json!({
        "name": name,
        "image": format!("{image}:{}", subject.spec.version),
        "workingDir": pod_paths::DATA_DIR,
        "volumeMounts": [
            { "name": CONFIG_VOLUME, "mountPath": pod_paths::CONFIG_DIR, "readOnly": true },
            mount(DATA_VOLUME, pod_paths::DATA_DIR),
            mount(TMP_VOLUME, "/tmp"),
        ],
        "securityContext": container_security(),
    });
    if let Some(resources) = &subject.spec.resources {
        container["resources"] = json!(resources);
    }
    pod_settings::merge_mounts(&mut container, subject.added);
    container
}

fn storage(subject: &Subject<'_>) -> StorageConfig {
    subject.spec.storage.clone().unwrap_or_default()
}

fn claim_template(subject: &Subject<'_>) -> Value {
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
        "spec": super::claim::spec(&storage),
    })
}

/// The desired state of the claim that Kubernetes creates from the template; `None` where the data is deleted with the
/// pod.
pub(super) fn claim(subject: &Subject<'_>) -> Option<Value> {
    let name = labels::pod_claim_name(&subject.name);
    keeps_data(subject.spec).then(|| super::claim::build(subject.metadata(&name), &storage(subject)))
}

#[cfg(test)]
#[path = "stateful_set_tests.rs"]
mod tests;
