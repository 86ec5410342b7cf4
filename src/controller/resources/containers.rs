//! The containers of a validator's pod. docs/architecture.md has their order and what each may read.

use serde_json::{Value, json};

use super::downward::{annotation, variable};
use super::{ValidatorInput, compute, container_security, pod_settings, without_empty};
use crate::core_config::pod_paths::{self, CONFIG_DIR, CONFIG_FILE, DATA_DIR, PEERS_DIR, PROGRAM_DIR, START_DIR};
use crate::core_config::{self, GroupArchives};
use crate::crd::{BackupConfig, KeySource, PeersAs, Publish};
use crate::labels::{
    self, BASE_VOLUME, CONFIG_VOLUME, DATA_VOLUME, PEERS_VOLUME, SEED_VOLUME, START_VOLUME, TMP_VOLUME,
};
use crate::ledger::backup::{LISTEN_ENV, REGION_ENV, URL_ENV};
use crate::ledger::maintenance;

/// stellar-core's official image, without a tag.
pub(super) const CORE_IMAGE: &str = "stellar/stellar-core";

/// The containers that run before stellar-core, in this order, and the native sidecars.
///
/// A backup adds none: the kubelet divides the room for termination messages by their number.
pub(super) fn init_containers(subject: &ValidatorInput<'_>) -> Vec<Value> {
    let is_private = subject.network().is_private();
    let all = [
        Some(render_config(subject)),
        awaits_quorum_set(subject).then(|| await_ledger(subject, labels::QUORUM_CONTAINER, "hold")),
        Some(new_db(subject)),
        is_private.then(|| await_ledger(subject, labels::REPORT_CONTAINER, "report")),
        is_private.then(|| await_ledger(subject, labels::AWAIT_CONTAINER, "wait")),
        Some(health(subject)),
        (subject.publishes() == Publish::Volume).then(|| history(subject)),
    ];
    all.into_iter().flatten().collect()
}

/// A container that fails could hold the pod too, but a healthy start would then look broken.
fn awaits_quorum_set(subject: &ValidatorInput<'_>) -> bool {
    let quorum = subject.config.quorum.as_ref();
    subject.network().is_private() && quorum.is_some_and(|quorum| quorum.made.is_none())
}

fn render_config(subject: &ValidatorInput<'_>) -> Value {
    let ValidatorInput { config, settings, .. } = subject;
    let group = (subject.publishes() == Publish::Volume).then_some(GroupArchives {
        dir: pod_paths::HISTORY_DIR,
        cluster_domain: &settings.cluster_domain,
    });
    let mut args = pod_paths::render_config_args(
        &subject.node_id(),
        seed_file(subject),
        config.peers_as(),
        &subject.spec.version,
        group,
    );
    args.push(format!("--copy-to={PROGRAM_DIR}"));
    args.extend(group.map(|_| pod_paths::PEERS_ARCHIVE_FLAG.to_owned()));
    args.extend(config.quorum.iter().flat_map(core_config::made_quorum_args));
    args.extend(awaits_quorum_set(subject).then(|| pod_paths::SUCCEED_FLAG.to_owned()));
    without_empty(json!({
        "name": labels::RENDER_CONTAINER,
        "image": settings.operator_image,
        "command": [pod_paths::PROGRAM],
        "args": args,
        "env": [
            variable(pod_paths::POD_IP_ENV, "status.podIP"),
            variable(pod_paths::POD_NAME_ENV, "metadata.name"),
            (config.key_source == KeySource::Secret).then(|| from_secret(pod_paths::SEED_ENV, &config.seed_key())),
            config.database.as_ref().map(|database| from_secret(pod_paths::DATABASE_ENV, &database.secret_key_ref)),
        ],
        "volumeMounts": [
            read_only(BASE_VOLUME, pod_paths::BASE_DIR),
            read_only(PEERS_VOLUME, PEERS_DIR),
            mount(CONFIG_VOLUME, CONFIG_DIR),
            program_mount(Access::Write),
            seed_dir(subject).map(|dir| read_only(SEED_VOLUME, dir)),
        ],
        "resources": helper_resources(subject),
        "securityContext": container_security(),
    }))
}

fn seed_file<'a>(subject: &'a ValidatorInput<'_>) -> Option<&'a str> {
    let config = subject.config.kms_config.as_ref()?;
    (subject.config.key_source == KeySource::Kms).then_some(config.seed_path.as_str())
}

/// Where a CSI driver provides the seed's file. Without a driver, an agent injects the file into the pod.
pub(super) fn seed_dir<'a>(subject: &'a ValidatorInput<'_>) -> Option<&'a str> {
    subject.config.kms_config.as_ref()?.csi.as_ref()?;
    pod_paths::seed_dir(seed_file(subject)?).ok()
}

/// It ends before stellar-core starts, so its resources add nothing to those of the pod.
fn new_db(subject: &ValidatorInput<'_>) -> Value {
    let uid = subject.owner["uid"]
        .as_str()
        .filter(|_| subject.config.database.is_some());
    without_empty(json!({
        "name": labels::NEW_DB_CONTAINER,
        "image": core_image(subject),
        "command": copied_program(&["start", "prepare"]),
        "args": [
            format!("--node={}", subject.node_id()),
            format!("--core-version={}", subject.spec.version),
            format!("--listen={}", health_address()),
            uid.map(|uid| format!("--uid={uid}")),
        ],
        "workingDir": DATA_DIR,
        "env": core_environment(subject, pod_paths::CHILD_ENV_PREFIX),
        "envFrom": [archive_credentials(subject)],
        "volumeMounts": core_mounts(subject, Some(read_only(START_VOLUME, START_DIR))),
        "resources": subject.spec.resources,
        "securityContext": container_security(),
    }))
}

fn await_ledger(subject: &ValidatorInput<'_>, name: &str, step: &str) -> Value {
    let peers_as = match subject.config.peers_as() {
        PeersAs::Known => "Known",
        PeersAs::Preferred => "Preferred",
    };
    let backup = backup(subject).filter(|_| name != labels::QUORUM_CONTAINER);
    let restores = backup.is_some() && name == labels::AWAIT_CONTAINER;
    without_empty(json!({
        "name": name,
        "image": subject.settings.operator_image,
        "command": [pod_paths::PROGRAM],
        "args": [
            "await-ledger",
            "--step", step,
            "--node", subject.node_id(),
            "--marker", pod_paths::LEDGER_MARKER,
            "--handover", pod_paths::HANDOVER,
            "--order-dir", START_DIR,
            "--config", CONFIG_FILE,
            "--peers-as", peers_as,
            "--cluster-domain", subject.settings.cluster_domain,
            "--report", pod_paths::REPORT_FILE,
        ],
        "env": [
            variable(pod_paths::POD_UID_ENV, "metadata.uid"),
            variable(pod_paths::VOLUME_ENV, &annotation(labels::VOLUME)),
            backup.map(backup_url),
            restores.then(|| json!({ "name": LISTEN_ENV, "value": health_address() })),
            backup.and_then(backup_region),
        ],
        "envFrom": [backup.and_then(backup_credentials)],
        "volumeMounts": [
            mount(CONFIG_VOLUME, CONFIG_DIR),
            mount(DATA_VOLUME, DATA_DIR),
            program_mount(Access::Write),
            read_only(START_VOLUME, START_DIR),
        ],
        "resources": if restores { json!(subject.spec.resources) } else { helper_resources(subject) },
        "securityContext": container_security(),
    }))
}

/// A native sidecar. The pod is Ready, which counts as voting, only while this container is ready. It also keeps
/// stellar-core connected to the members that join or move, and arms its upgrades.
fn health(subject: &ValidatorInput<'_>) -> Value {
    let mut args = pod_paths::health_args(
        &subject.node_id(),
        subject.config.peer_port(),
        &subject.settings.cluster_domain,
        core_config::trusts_only_itself(subject.config),
    );
    let upgrades = format!("{}/{}", pod_paths::UPGRADES_DIR, pod_paths::UPGRADES_FILE);
    args.extend(["--upgrades".to_owned(), upgrades]);
    without_empty(json!({
        "name": labels::HEALTH_CONTAINER,
        "image": subject.settings.operator_image,
        "restartPolicy": "Always",
        "command": [pod_paths::PROGRAM],
        "args": args,
        "env": [
            org_member_keys(subject).map(|keys| json!({ "name": maintenance::MEMBERS_ENV, "value": keys })),
            backup(subject).map(backup_url),
        ],
        "volumeMounts": [
            read_only(PEERS_VOLUME, PEERS_DIR),
            read_only(labels::UPGRADES_VOLUME, pod_paths::UPGRADES_DIR),
            // To measure the room that is left.
            read_only(DATA_VOLUME, DATA_DIR),
            subject.network().is_private().then(|| program_mount(Access::Read)),
        ],
        "ports": [{ "name": "health", "containerPort": labels::HEALTH_PORT, "protocol": "TCP" }],
        "readinessProbe": {
            "httpGet": { "path": pod_paths::VOTING_PATH, "port": "health" },
            "periodSeconds": 5,
            "failureThreshold": 2,
        },
        "resources": helper_resources(subject),
        "securityContext": container_security(),
    }))
}

/// The public keys of its home domain, on which the `health` container reports.
pub(super) fn org_member_keys(subject: &ValidatorInput<'_>) -> Option<String> {
    maintenance::format_members(core_config::quorum::organisation::members(subject.config).keys())
}

/// A native sidecar that serves the archive on the validator's volume to the others of its group. It mounts only that
/// directory of the volume, and may write there only to prune or refill. It has no probe: an unreadable archive says nothing
/// about the validator's vote.
fn history(subject: &ValidatorInput<'_>) -> Value {
    let node = subject.node_id().to_string();
    let members = [
        ["--node", &node],
        ["--peers", pod_paths::PEERS_FILE],
        ["--cluster-domain", &subject.settings.cluster_domain],
    ];
    let (kept, backup) = (subject.added.validator_config.history.keep_ledgers, backup(subject));
    let mut args = pod_paths::history_args();
    args.extend(members.as_flattened().iter().copied().map(str::to_owned));
    args.extend(kept.map(|ledgers| format!("--keep-ledgers={ledgers}")));
    without_empty(json!({
        "name": labels::HISTORY_CONTAINER,
        "image": subject.settings.operator_image,
        "restartPolicy": "Always",
        "command": [pod_paths::PROGRAM],
        "args": args,
        "env": [backup.map(backup_url), backup.and_then(backup_region)],
        "envFrom": [backup.and_then(backup_credentials)],
        "ports": [{ "name": labels::HISTORY_CONTAINER, "containerPort": labels::HISTORY_PORT, "protocol": "TCP" }],
        "volumeMounts": [{
            "name": DATA_VOLUME, "mountPath": pod_paths::HISTORY_DIR, "subPath": pod_paths::HISTORY_SUBDIR,
            "readOnly": kept.is_none() && backup.is_none(),
        }, read_only(PEERS_VOLUME, PEERS_DIR)],
        "resources": helper_resources(subject),
        "securityContext": container_security(),
    }))
}

/// Only a validator of a private network gets orders, so any other runs stellar-core at once.
pub(super) fn core(subject: &ValidatorInput<'_>) -> Value {
    let (command, prefix) = match subject.network().is_private() {
        true => (copied_program(&["start", "exec", "--"]), pod_paths::CHILD_ENV_PREFIX),
        false => (json!(["stellar-core"]), ""),
    };
    let [liveness, readiness, startup] = pod_settings::probes(&subject.spec.pod);
    // It accepts its peers on IPv4 alone, and a kubelet probes the first address of a pod, which can be an IPv6 one.
    let listening = json!({
        "httpGet": { "path": pod_paths::LISTENING_PATH, "port": labels::HEALTH_PORT },
        "periodSeconds": 5,
    });
    without_empty(json!({
        "name": labels::CORE_CONTAINER,
        "image": core_image(subject),
        "command": command,
        "args": ["run", "--conf", CONFIG_FILE, "--console"],
        "workingDir": DATA_DIR,
        "env": core_environment(subject, prefix),
        "envFrom": [archive_credentials(subject)],
        "ports": [{ "name": labels::PEER_PORT_NAME, "containerPort": subject.config.peer_port(), "protocol": "TCP" }],
        "livenessProbe": liveness,
        "readinessProbe": readiness.unwrap_or(listening),
        "startupProbe": startup,
        // Its last lines name a full disk or a corrupt database. Not for `new-db`, which prints the root account's seed.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": core_mounts(subject, None),
        "resources": subject.spec.resources,
        "securityContext": container_security(),
    }))
}

fn core_image(subject: &ValidatorInput<'_>) -> String {
    let image = subject.spec.image.as_deref().unwrap_or(CORE_IMAGE);
    format!("{image}:{}", subject.spec.version)
}

/// Runs the copy of this program that `render-config` has left, whatever the C library of the image.
fn copied_program(arguments: &[&str]) -> Value {
    let [loader, program] = [pod_paths::LOADER, pod_paths::PROGRAM].map(|file| format!("{PROGRAM_DIR}/{file}"));
    json!([&[loader.as_str(), "--library-path", PROGRAM_DIR, &program], arguments].concat())
}

/// `spec.env`, with `prefix` before the names of [`pod_paths::LOADER_ENV`].
fn core_environment(subject: &ValidatorInput<'_>, prefix: &str) -> Vec<Value> {
    let mut given = subject.spec.pod.env.clone();
    for variable in given
        .iter_mut()
        .filter(|one| pod_paths::LOADER_ENV.contains(&one.name.as_str()))
    {
        variable.name.insert_str(0, prefix);
    }
    // The AWS CLI keeps the credentials of a role below HOME, and the root filesystem is read-only.
    let lacks_home = given.iter().all(|variable| variable.name != "HOME");
    let home = lacks_home.then(|| json!({ "name": "HOME", "value": "/tmp" }));
    home.into_iter()
        .chain(given.iter().map(|variable| json!(variable)))
        .collect()
}

fn archive_credentials(subject: &ValidatorInput<'_>) -> Option<Value> {
    let secret = subject.config.history.as_ref()?.credentials_secret_ref.as_ref()?;
    Some(json!({ "secretRef": { "name": secret } }))
}

fn core_mounts(subject: &ValidatorInput<'_>, more: Option<Value>) -> Vec<Value> {
    let own = [
        read_only(CONFIG_VOLUME, CONFIG_DIR),
        mount(DATA_VOLUME, DATA_DIR),
        mount(TMP_VOLUME, "/tmp"),
    ];
    let given = subject.added.volume_mounts.iter().map(|mount| json!(mount));
    own.into_iter().chain(more).chain(given).collect()
}

fn backup<'a>(subject: &'a ValidatorInput<'_>) -> Option<&'a BackupConfig> {
    let backup = subject.added.validator_config.history.backup.as_ref();
    backup.filter(|_| subject.network().is_private() && subject.publishes() == Publish::Volume)
}

fn backup_url(backup: &BackupConfig) -> Value {
    json!({ "name": URL_ENV, "value": backup.url })
}

/// Optional: a validator votes without its backup.
fn backup_credentials(backup: &BackupConfig) -> Option<Value> {
    Some(json!({ "secretRef": { "name": backup.credentials_secret_ref.as_ref()?, "optional": true } }))
}

fn backup_region(backup: &BackupConfig) -> Option<Value> {
    let key = json!({ "name": backup.credentials_secret_ref.as_ref()?, "key": "AWS_REGION", "optional": true });
    Some(from_secret(REGION_ENV, &key))
}

fn from_secret(name: &str, key: &impl serde::Serialize) -> Value {
    json!({ "name": name, "valueFrom": { "secretKeyRef": key } })
}

fn helper_resources(subject: &ValidatorInput<'_>) -> Value {
    compute::helper_resources(subject.config.helper_resources.as_ref())
}

fn health_address() -> String {
    format!("[::]:{}", labels::HEALTH_PORT)
}

fn mount(volume: &str, path: &str) -> Value {
    json!({ "name": volume, "mountPath": path })
}

fn read_only(volume: &str, path: &str) -> Value {
    json!({ "name": volume, "mountPath": path, "readOnly": true })
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    Read,
    Write,
}

/// Only that directory: the rest of the volume is the `HOME` of the user's commands, which may keep credentials there.
fn program_mount(access: Access) -> Value {
    without_empty(json!({
        "name": TMP_VOLUME, "mountPath": PROGRAM_DIR, "subPath": pod_paths::PROGRAM_SUBDIR,
        "readOnly": (access == Access::Read).then_some(true),
    }))
}
