//! The `render-config` subcommand, which writes `stellar-core.cfg` in a pod's first init container.
//!
//! The operator never reads a validator's seed, so it cannot produce the complete config. This command combines the
//! operator's base config with the seed and the current peer list. Its termination message then tells the operator
//! which peers were loaded and what the validator's public key is ([`Report`]).
//!
//! The seed is written only to the config file, and never to an error, the log or the report.

mod atomic_file;
mod peer_files;

use std::env::VarError;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use super::start::program;
use crate::core_config::render::{Database, Sources, render};
use crate::core_config::{
    ConfigError, GroupArchives, Keys, Seed, network_passphrase, pod_paths, quorum_set_fingerprint,
};
use crate::crd::PeersAs;
use crate::peers::{NodeId, Report};
use crate::util::error_chain::on_one_line;
use crate::util::postgres;
use crate::util::text::bare_value;

pub(super) use atomic_file::{write_atomically, write_private};

/// Write a validator's stellar-core.cfg from base config, seed and peers.
#[derive(Debug, clap::Args)]
pub(crate) struct RenderConfig {
    /// The validator, as namespace/name.
    #[arg(long, env = "STELLAR_NODE")]
    node: NodeId,
    /// The base config: everything except seed and peers.
    #[arg(long, env = "BASE_CONFIG_FILE")]
    base: PathBuf,
    /// A file with additional user-supplied peers, one per line; the file may be absent.
    #[arg(long, env = "OWN_PEERS_FILE")]
    own_peers: Option<PathBuf>,
    /// The discovered peers, peers.json; the file may be absent.
    #[arg(long, env = "PEERS_FILE")]
    peers: PathBuf,
    /// The file with the secret seed; without it, the seed comes from the environment variable STELLAR_CORE_SEED.
    #[arg(long, env = "SEED_FILE")]
    seed_file: Option<PathBuf>,
    /// The pod's own IP, to keep the validator out of its own list of peers.
    #[arg(long, env = pod_paths::POD_IP_ENV)]
    pod_ip: Option<IpAddr>,
    /// The name of this pod. If set, only pod 0 of a StatefulSet may start, because all its pods have the same seed.
    #[arg(long, env = pod_paths::POD_NAME_ENV)]
    pod_name: Option<String>,
    /// Whether stellar-core's config lists the peers as Known or Preferred.
    #[arg(long, env = "PEERS_AS", value_parser = parse_peers_as, default_value = "Known")]
    peers_as: PeersAs,
    /// The version of stellar-core that will read the config. It determines which config keys are accepted.
    #[arg(long, env = "CORE_VERSION")]
    core_version: Option<String>,
    /// Directory of the archive on the validator's own volume. If set, the config also lists the group's archives.
    #[arg(long, env = "HISTORY_DIR", requires = "cluster_domain")]
    history_dir: Option<String>,
    /// The cluster domain of the other members' archives.
    #[arg(long, env = "CLUSTER_DOMAIN")]
    cluster_domain: Option<String>,
    /// Read the other members' archives through the pod's `history` sidecar, as one archive.
    #[arg(long, requires = "history_dir")]
    peers_archive: bool,
    /// Report the validator's public key and exit with code 75, for use before its quorum set has been generated.
    #[arg(long)]
    only_report_key: bool,
    /// Exit with code 0 instead of 75, for pods in which the next container blocks the start.
    #[arg(long, requires = "only_report_key")]
    succeed: bool,
    /// Fail unless the base config's quorum set has this fingerprint. The kubelet may briefly mount an outdated config.
    #[arg(long)]
    quorum_set: Option<String>,
    /// The config file to write, with mode 0600.
    #[arg(long, env = "CONFIG_FILE")]
    out: PathBuf,
    /// The file that receives the report of the loaded peer list, normally the container's termination message.
    #[arg(long, env = "REPORT_FILE", default_value = pod_paths::REPORT_FILE)]
    report: PathBuf,
    /// The directory that gets a copy of this program, for the containers with stellar-core's image.
    #[arg(long, hide = true)]
    copy_to: Option<PathBuf>,
}

/// `stellar-core.cfg` was not written. No variant quotes the content of a file or variable, which may be secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RenderError {
    #[error("the {what} {} cannot be read", path.display())]
    Read {
        what: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the {what} {} cannot be written", path.display())]
    Write {
        what: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Another pod of the StatefulSet has the same seed.
    #[error(
        "pod {0:?} is an extra StatefulSet replica, and two pods with the same seed would harm consensus: scale \
         the StatefulSet to 1 replica"
    )]
    SecondPod(String),
    #[error(
        "there is no seed: the environment variable {} is not set, and no --seed-file is given",
        pod_paths::SEED_ENV
    )]
    NoSeed,
    #[error(transparent)]
    Seed(ConfigError),
    #[error(
        "the environment variable {} is not UTF-8: correct the database connection string",
        pod_paths::DATABASE_ENV
    )]
    Database,
    /// The kubelet has mounted an outdated version of the ConfigMap.
    #[error(
        "the mounted base config has an older quorum set than this pod expects; the container will retry in a few \
         seconds"
    )]
    OlderQuorumSet,
    /// stellar-core would refuse the resulting config.
    #[error("failed to render the config for {node}")]
    Config {
        node: NodeId,
        #[source]
        source: ConfigError,
    },
}

impl RenderError {
    fn reading(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Read { what, path, source }
    }

    fn writing(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Write { what, path, source }
    }
}

/// Returns the names and contents of the files that tell the `new-db` container how to reach `database`.
///
/// Returns `None` if the connection string cannot be parsed.
fn database_connection_files(database: &str) -> Option<Vec<(&'static str, String)>> {
    match database.split_once("://")? {
        ("sqlite3", path) => Some(vec![(pod_paths::SQLITE_PATH, format!("{path}\n"))]),
        // A PostgreSQL connection string is either a URI to convert, or already has `key=value` pairs after the scheme.
        (_, rest) => {
            let keywords = postgres::keywords(database).unwrap_or_else(|| rest.to_owned());
            let password = postgres::value(&keywords, "password").unwrap_or_default();
            Some(vec![
                (pod_paths::POSTGRES_SERVICE, postgres::service_file(&keywords)?),
                (pod_paths::POSTGRES_PASSWORD, password),
            ])
        }
    }
}

impl RenderConfig {
    /// Writes the config file, then the report.
    ///
    /// Fails if stellar-core would refuse the config, or if a file cannot be read or written. The error then replaces
    /// the report as the termination message, from which the operator copies it into the StellarNode's status.
    pub(crate) fn run(&self) -> Result<ExitCode, RenderError> {
        let result = if self.only_report_key {
            self.report_key()
        } else {
            self.write_config()
        };
        if let Err(error) = result {
            // If this write fails too, the caller still logs the error.
            let _ = fs::write(&self.report, on_one_line(&error));
            return Err(error);
        }

        if self.only_report_key && !self.succeed {
            return Ok(ExitCode::from(pod_paths::KEY_REPORTED));
        }
        Ok(ExitCode::SUCCESS)
    }

    fn write_config(&self) -> Result<(), RenderError> {
        self.check_ordinal()?;

        let seed = self.read_seed()?;
        let base = fs::read_to_string(&self.base).map_err(RenderError::reading("base config", &self.base))?;
        if self.quorum_set.is_some() && self.quorum_set != quorum_set_fingerprint(&base) {
            return Err(RenderError::OlderQuorumSet);
        }
        let own_peers = self.read_own_peers()?;
        let peers = self.read_peers(network_passphrase(&base).as_deref());
        let database = read_database()?;

        let sources = Sources {
            base: &base,
            node: &self.node,
            own_peers: &own_peers,
            list: peers.list(),
            pod_ip: self.pod_ipv4(),
            peers_as: self.peers_as,
            database: database.as_deref().map_or(Database::OnVolume, Database::Given),
            // The release of stellar-core determines which config keys are valid. `Listed` accepts any known key.
            keys: self.core_version.as_deref().map_or(Keys::Listed, Keys::of),
            archives: self.archives(),
            reads_archives_by_sidecar: self.peers_archive,
        };
        let config = render(&sources, &seed).map_err(|source| RenderError::Config {
            node: self.node.clone(),
            source,
        })?;

        write_private(&self.out, &config).map_err(RenderError::writing("config", &self.out))?;
        let connection_files = database.as_deref().and_then(database_connection_files);
        for (name, text) in connection_files.unwrap_or_default() {
            let file = self.out.with_file_name(name);
            write_private(&file, &text).map_err(RenderError::writing("database connection file", &file))?;
        }
        if let Some(directory) = &self.copy_to {
            program::copy_to(directory).map_err(RenderError::writing("copy of this program in", directory))?;
        }

        let message = peers.report(&self.node).to_message(seed.public_key());
        fs::write(&self.report, message).map_err(RenderError::writing("report", &self.report))?;
        println!(
            "{}: wrote {}, public key {}, {} user-supplied peers, {}",
            self.node,
            self.out.display(),
            seed.public_key(),
            own_peers.len(),
            peers.describe(),
        );
        Ok(())
    }

    /// Reports only the public key. The operator needs the keys of a new group before it can generate their quorum set.
    fn report_key(&self) -> Result<(), RenderError> {
        let seed = self.read_seed()?;
        let message = Report::of_nothing().to_message(seed.public_key());
        fs::write(&self.report, message).map_err(RenderError::writing("report", &self.report))?;
        println!(
            "{}: public key {}; the pod will restart once the operator has generated the group's quorum set",
            self.node,
            seed.public_key()
        );
        Ok(())
    }

    /// Fails unless this is pod 0 of its StatefulSet. Any further replica would vote with the same seed.
    fn check_ordinal(&self) -> Result<(), RenderError> {
        let name = self.pod_name.as_deref().unwrap_or_default();
        let ordinal = name
            .rsplit_once('-')
            .and_then(|(_, ordinal)| ordinal.parse::<u64>().ok());
        match ordinal {
            None | Some(0) => Ok(()),
            Some(_) => Err(RenderError::SecondPod(name.to_owned())),
        }
    }

    fn pod_ipv4(&self) -> Option<Ipv4Addr> {
        match self.pod_ip?.to_canonical() {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(_) => None,
        }
    }

    fn archives(&self) -> Option<GroupArchives<'_>> {
        Some(GroupArchives {
            dir: self.history_dir.as_deref()?,
            cluster_domain: self.cluster_domain.as_deref()?,
        })
    }

    fn read_seed(&self) -> Result<Seed, RenderError> {
        let text = match &self.seed_file {
            Some(file) => fs::read_to_string(file).map_err(RenderError::reading("seed file", file))?,
            None => std::env::var(pod_paths::SEED_ENV).map_err(|_| RenderError::NoSeed)?,
        };
        Seed::parse(&text).map_err(RenderError::Seed)
    }
}

/// Reads the connection string of the database from the environment: an argument would expose its password.
fn read_database() -> Result<Option<String>, RenderError> {
    match std::env::var(pod_paths::DATABASE_ENV) {
        Ok(text) => Ok(Some(bare_value(&text).to_owned())),
        Err(VarError::NotPresent) => Ok(None),
        // The error itself would quote the value.
        Err(VarError::NotUnicode(_)) => Err(RenderError::Database),
    }
}

pub(super) fn parse_peers_as(text: &str) -> Result<PeersAs, String> {
    match text {
        "Known" => Ok(PeersAs::Known),
        "Preferred" => Ok(PeersAs::Preferred),
        _ => Err("use Known or Preferred".to_owned()),
    }
}
