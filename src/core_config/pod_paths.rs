//! The layout of a validator's pod: paths, environment variables, flags and exit codes.
//!
//! The controller puts these values into pod templates, and the programs in the pod rely on them. `render-config`,
//! `new-db` and `await-ledger` are init containers, which write the config, create the database and wait for a start
//! permit. `health` and `history` are sidecars.

use std::path::Path;

use super::archives::GroupArchives;
use crate::crd::PeersAs;
use crate::labels;
use crate::peers::NodeId;

// The inputs and outputs of `render-config`.

/// Mount path of the ConfigMap `{name}-config`.
pub const BASE_DIR: &str = "/etc/stellar/base";
/// The base config: key [`labels::BASE_CONFIG_KEY`] of that ConfigMap.
pub const BASE_FILE: &str = "/etc/stellar/base/stellar-core.base.cfg";
/// The user-supplied peers: key [`labels::OWN_PEERS_KEY`] of that ConfigMap.
pub const OWN_PEERS_FILE: &str = "/etc/stellar/base/known-peers";
/// Mount path of the ConfigMap with the peer list. The volume is optional.
pub const PEERS_DIR: &str = "/etc/stellar/peers";
/// The peer list: key [`labels::PEERS_JSON`] of that ConfigMap.
pub const PEERS_FILE: &str = "/etc/stellar/peers/peers.json";
/// Mount path of the in-memory volume with the finished config.
pub const CONFIG_DIR: &str = "/config";
/// The finished config, mode 0600.
pub const CONFIG_FILE: &str = "/config/stellar-core.cfg";
/// The connection service file for a PostgreSQL database, which `render-config` writes next to the config for `new-db`.
pub(crate) const POSTGRES_SERVICE: &str = "pg_service.conf";
/// The file next to that with the database's password, because a service file cannot hold every password.
pub(crate) const POSTGRES_PASSWORD: &str = "pg-password";
/// The file next to the config that contains the path of an SQLite database named by a Secret. It is for the `new-db`
/// script in pod templates of formats 4 and 5.
pub(crate) const SQLITE_PATH: &str = "sqlite-path";
/// Default path of a container's termination message.
pub const REPORT_FILE: &str = "/dev/termination-log";
/// The operator's mounts in the `render-config` container, which a volume with the seed must not overlap.
const RENDER_CONFIG_MOUNTS: [&str; 3] = [BASE_DIR, PEERS_DIR, CONFIG_DIR];

// The data volume.

/// Mount path of the validator's volume, and stellar-core's working directory.
pub const DATA_DIR: &str = "/data";
/// stellar-core's `DATABASE` on that volume.
pub const DATABASE: &str = "sqlite3:///data/stellar.db";
/// The file of the database.
pub const DATABASE_FILE: &str = "/data/stellar.db";
/// stellar-core's `BUCKET_DIR_PATH` on that volume.
pub const BUCKET_DIR: &str = "/data/buckets";
/// File that `new-db` writes after it has created the database.
pub const NEW_DB_MARKER: &str = "/data/.database-created";
/// File that `new-db` writes before it starts. If it exists without [`NEW_DB_MARKER`], the database may be incomplete.
pub const NEW_DB_BEGUN: &str = "/data/.database-begun";
/// The history archive on the volume.
pub const HISTORY_DIR: &str = "/data/history";
/// The same directory, relative to the volume.
pub const HISTORY_SUBDIR: &str = "history";
/// File of an initialised archive (stellar-core `HistoryArchiveState::baseName`).
pub const HISTORY_STATE: &str = "/data/history/.well-known/stellar-history.json";
/// File that the `new-hist` init container writes before it creates the archive. If it exists without
/// [`HISTORY_STATE`], the archive may be incomplete.
pub const NEW_HIST_BEGUN: &str = "/data/.history-begun";
/// File that records that the ledger on the volume has been compared with the rest of the network.
pub(crate) const LEDGER_MARKER: &str = "/data/.ledger-compared";

// The copy of the operator's executable, which runs in containers that use the stellar-core image.

/// The directory with the executable and its libraries.
pub(crate) const PROGRAM_DIR: &str = "/tmp/.stellar-operator";
/// The same directory, relative to the pod's scratch volume.
pub(crate) const PROGRAM_SUBDIR: &str = ".stellar-operator";
/// The file name of the executable.
pub(crate) const PROGRAM: &str = "stellar-operator";
/// The file name of the executable's dynamic loader.
pub(crate) const LOADER: &str = "loader";
/// Variables in `spec.env` that would load the image's libraries into the operator's executable.
pub(crate) const LOADER_ENV: [&str; 2] = ["LD_PRELOAD", "LD_AUDIT"];
/// The pod template hides the [`LOADER_ENV`] variables behind this prefix. They are restored for child processes.
pub(crate) const CHILD_ENV_PREFIX: &str = "STELLAR_CORE_";
/// The file in which each container passes its findings to the next.
pub(crate) const HANDOVER: &str = "/tmp/.stellar-operator/handover.json";

// The pod's metadata, mounted as files. Unlike environment variables, files cannot be overridden by `spec.env`.

/// Mount path of the files that control the validator's start.
pub(crate) const START_DIR: &str = "/etc/stellar/start";
/// The start permit.
pub(crate) const PERMIT_FILE: &str = "order.json";
/// The peer list that accompanies the start permit.
pub(crate) const PERMIT_PEERS_FILE: &str = "peers.json";
/// The pod's UID.
pub(crate) const UID_FILE: &str = "uid";
/// The annotation [`labels::VOLUME`]: a token that must match the token saved in `LEDGER_MARKER`, or else the volume is
/// unverified.
pub(crate) const VOLUME_FILE: &str = "volume";
/// The annotation [`labels::EMPTY_DATABASE`], which allows `new-db` to empty a PostgreSQL database.
pub(crate) const EMPTY_DATABASE_FILE: &str = "empty-database";
/// Mount path of [`UPGRADES_FILE`].
pub(crate) const UPGRADES_DIR: &str = "/etc/stellar/upgrades";
/// The upgrades that the validator should vote for.
pub(crate) const UPGRADES_FILE: &str = "upgrades.json";

// The inputs and outputs of `await-ledger`.

/// Environment variable with the annotation [`labels::VOLUME`].
pub(crate) const VOLUME_ENV: &str = "STELLAR_VOLUME";
/// Environment variable with the pod's UID.
pub(crate) const POD_UID_ENV: &str = "POD_UID";
/// The config for a short run that discards stellar-core's saved vote. It is written next to the main config.
pub(crate) const FORGET_VOTE_CONFIG: &str = "forget-vote.cfg";
/// The config for `stellar-core catchup`. It is written next to the main config.
pub(crate) const CATCHUP_CONFIG: &str = "catchup.cfg";

// The HTTP routes of the sidecars.

/// Path on the `history` sidecar below which it serves the archives of the group's members.
pub(crate) const PEERS_ARCHIVE_PATH: &str = "/peers";
/// Path on the `history` sidecar that returns 200 once a member has published a checkpoint.
pub(crate) const CHECKPOINT_PATH: &str = "/checkpoint";
/// Path on both sidecars that always returns 200, whatever the state of stellar-core. No archive uses this name.
pub(crate) const ALIVE_PATH: &str = "/alive";
/// Path on the `health` sidecar that returns 200 while the validator votes.
pub const VOTING_PATH: &str = "/voting";
/// Path on the `health` sidecar that returns 200 while stellar-core accepts its peers.
pub const LISTENING_PATH: &str = "/listening";

// The environment and flags of `render-config`.

/// Environment variable of `render-config` with the seed, from the pod's own Secret reference.
pub const SEED_ENV: &str = "STELLAR_CORE_SEED";
/// Environment variable of `render-config` with stellar-core's `DATABASE`, if external.
pub const DATABASE_ENV: &str = "STELLAR_CORE_DATABASE";
/// Environment variable of `render-config` with the pod's IP (`status.podIP`), to keep the validator out of its own
/// list of peers.
pub const POD_IP_ENV: &str = "POD_IP";
/// Environment variable of `render-config` with the pod's name (`metadata.name`): only the first pod of a StatefulSet
/// starts.
pub const POD_NAME_ENV: &str = "POD_NAME";
/// Flag of `render-config` with the path of the seed's file.
pub const SEED_FILE_FLAG: &str = "--seed-file";
/// Flag of `render-config` in a pod whose `history` sidecar serves [`PEERS_ARCHIVE_PATH`].
pub(crate) const PEERS_ARCHIVE_FLAG: &str = "--peers-archive";
/// Flag that makes `render-config` only report the public key, because the group's quorum set is not generated yet.
pub const ONLY_KEY_FLAG: &str = "--only-report-key";
/// Flag that makes [`ONLY_KEY_FLAG`] exit successfully, in a pod whose next container waits for the quorum set.
pub(crate) const SUCCEED_FLAG: &str = "--succeed";
/// Flag of `render-config` with the fingerprint of the quorum set that the base config must have.
pub const QUORUM_FLAG: &str = "--quorum-set";

// Exit codes.

/// The exit code of `render-config` with [`ONLY_KEY_FLAG`] but without `SUCCEED_FLAG` (`EX_TEMPFAIL` of
/// `sysexits.h`).
pub const KEY_REPORTED: u8 = 75;
/// The exit code with which a container blocks its pod's start (`EX_CONFIG`). The termination message has the reason.
pub(crate) const BLOCKED_EXIT_CODE: u8 = 78;

/// Returns the directory of the seed's file, which is where the seed's volume is mounted.
///
/// Fails with a message for the user if no volume can be mounted there.
pub fn seed_dir(file: &str) -> Result<&str, String> {
    let dir = file.rsplit_once('/').map_or("", |(dir, _)| dir);
    let is_clean_absolute_path = file
        .strip_prefix('/')
        .is_some_and(|path| path.split('/').all(|part| !matches!(part, "" | "." | "..")));
    if !is_clean_absolute_path || dir.is_empty() || file.contains(':') {
        return Err(format!(
            "{file:?} is not the path of a file in a directory of its own: use an absolute path without colons or . \
             and .. components, for example /mnt/secrets/seed"
        ));
    }

    for other in RENDER_CONFIG_MOUNTS {
        if Path::new(dir).starts_with(other) || Path::new(other).starts_with(dir) {
            return Err(format!(
                "the seed's volume cannot be mounted at {dir}, because the operator mounts {other} and the two paths \
                 overlap: use another path, for example /mnt/secrets/seed"
            ));
        }
    }

    Ok(dir)
}

/// Returns the arguments of `render-config` for a validator's pod.
///
/// `seed_file` is set if the seed comes from a file (`keySource: KMS`) instead of [`SEED_ENV`]. `version` is
/// stellar-core's image tag. `group` is set if the validator publishes to its volume and reads the archives of its
/// group.
pub fn render_config_args(
    node: &NodeId,
    seed_file: Option<&str>,
    peers_as: PeersAs,
    version: &str,
    group: Option<GroupArchives<'_>>,
) -> Vec<String> {
    let node = node.to_string();
    let mut args = vec!["render-config"];
    args.extend(["--node", &node]);
    args.extend(["--base", BASE_FILE]);
    args.extend(["--own-peers", OWN_PEERS_FILE]);
    args.extend(["--peers", PEERS_FILE]);

    if let Some(file) = seed_file {
        args.extend([SEED_FILE_FLAG, file]);
    }
    // The default is omitted, because a new argument would change existing pod templates and so restart their pods.
    if peers_as == PeersAs::Preferred {
        args.extend(["--peers-as", "Preferred"]);
    }
    args.extend(["--core-version", version]);
    if let Some(GroupArchives { dir, cluster_domain }) = group {
        args.extend(["--history-dir", dir, "--cluster-domain", cluster_domain]);
    }

    args.extend(["--out", CONFIG_FILE]);
    args.extend(["--report", REPORT_FILE]);
    args.into_iter().map(str::to_owned).collect()
}

/// Returns the arguments of the `health` sidecar. `alone` is `true` if the validator is a quorum by itself.
pub fn health_args(node: &NodeId, peer_port: u16, cluster_domain: &str, alone: bool) -> Vec<String> {
    let mut args = vec![
        "health".to_owned(),
        "--listen".to_owned(),
        format!("[::]:{}", labels::HEALTH_PORT),
        "--info-url".to_owned(),
        format!("http://127.0.0.1:{}/info", labels::HTTP_PORT),
        "--peer-port".to_owned(),
        peer_port.to_string(),
        "--node".to_owned(),
        node.to_string(),
        "--peers".to_owned(),
        PEERS_FILE.to_owned(),
        "--cluster-domain".to_owned(),
        cluster_domain.to_owned(),
    ];
    if alone {
        args.push("--alone".to_owned());
    }
    args
}

/// Returns the arguments of the `history` sidecar.
pub fn history_args() -> Vec<String> {
    [
        "history",
        "--listen",
        &format!("[::]:{}", labels::HISTORY_PORT),
        "--dir",
        HISTORY_DIR,
    ]
    .map(str::to_owned)
    .to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core_config::archives::IN_POD;

    #[test]
    fn mounted_names_match_config_map_and_secret_keys() {
        assert_eq!(BASE_FILE, format!("{BASE_DIR}/{}", labels::BASE_CONFIG_KEY));
        assert_eq!(OWN_PEERS_FILE, format!("{BASE_DIR}/{}", labels::OWN_PEERS_KEY));
        assert_eq!(PEERS_FILE, format!("{PEERS_DIR}/{}", labels::PEERS_JSON));
        assert_eq!(SEED_ENV, labels::SEED_KEY);
    }

    #[test]
    fn paths_are_inside_their_directories() {
        assert!(CONFIG_FILE.starts_with(CONFIG_DIR));
        assert_eq!(DATABASE, format!("sqlite3://{DATABASE_FILE}"));
        assert!(HISTORY_STATE.starts_with(HISTORY_DIR));
        assert_eq!(HISTORY_DIR, format!("{DATA_DIR}/{HISTORY_SUBDIR}"));
        for file in [
            BUCKET_DIR,
            DATABASE_FILE,
            NEW_DB_MARKER,
            NEW_DB_BEGUN,
            HISTORY_DIR,
            NEW_HIST_BEGUN,
        ] {
            assert!(file.starts_with(DATA_DIR), "{file}");
        }
    }

    #[test]
    fn seed_path_must_be_a_file_in_a_dedicated_directory() {
        assert_eq!(seed_dir("/mnt/secrets/seed"), Ok("/mnt/secrets"));
        assert_eq!(seed_dir("/etc/stellar-seed/seed"), Ok("/etc/stellar-seed"));

        for (file, expected) in [
            ("seed", "path of a file"),
            ("/seed", "path of a file"),
            ("/mnt/secrets/", "path of a file"),
            ("/mnt/../config/seed", "path of a file"),
            ("/mnt//seed", "path of a file"),
            ("/mnt:ro/seed", "path of a file"),
            ("/config/seed", "mounts /config"),
            ("/config/more/seed", "mounts /config"),
            ("/etc/stellar/seed", "mounts /etc/stellar/base"),
            ("/etc/seed", "mounts /etc/stellar/base"),
        ] {
            let problem = seed_dir(file).unwrap_err();

            assert!(problem.contains(expected), "{file}: {problem}");
        }
    }

    #[test]
    fn cli_accepts_generated_render_config_and_health_arguments() {
        use clap::Parser as _;

        let node = NodeId::new("stellar", "validator-1");

        for args in [
            render_config_args(&node, None, PeersAs::Known, "26.0.1", None),
            render_config_args(&node, None, PeersAs::Preferred, "26.0.1", Some(IN_POD)),
            render_config_args(&node, Some("/seed/file"), PeersAs::Known, "26.0.1", None),
            [
                render_config_args(&node, None, PeersAs::Known, "26.0.1", None),
                [ONLY_KEY_FLAG, SUCCEED_FLAG, QUORUM_FLAG, "0123"]
                    .map(str::to_owned)
                    .into(),
            ]
            .concat(),
            health_args(&node, 11625, "cluster.local", false),
            health_args(&node, 11625, "cluster.local", true),
        ] {
            let command_line = std::iter::once("stellar-operator".to_owned()).chain(args.clone());

            assert!(crate::cli::Cli::try_parse_from(command_line).is_ok(), "{args:?}");
        }
    }
}
