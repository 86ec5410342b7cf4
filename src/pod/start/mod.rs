//! The subcommand `start`: all that happens in stellar-core's image before stellar-core runs.
//!
//! Each step observes through the [`Host`], decides in a pure function, and acts. An observation is present, absent or
//! unknown ([`observation::Seen`]). docs/architecture.md has the whole start in a table.
//!
//! | module | does |
//! |---|---|
//! | `program` | copies this program into the pod |
//! | `database` | creates the database, and keeps a ledger that it does not recognise |
//! | `volume_archive`, `external_archive` | initialise an archive, and keep the validator from that of another ledger |
//! | `launch` | carries out the order of a doubted volume |
//! | `handover` | the document that the containers pass on |
//! | `host`, `process` | files and child processes |
//! | `stellar_core`, `postgres`, `archive` | what other programs answer |
//!
//! No flag reads the environment: it belongs to the user's programs.

mod archive;
mod database;
mod error;
mod external_archive;
pub(super) mod handover;
mod host;
mod launch;
mod observation;
mod postgres;
mod process;
pub(crate) mod program;
pub(super) mod stellar_core;
#[cfg(test)]
mod tests;
mod volume_archive;

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::signal::unix::{SignalKind, signal};

use super::init_diagnostics;
use crate::core_config::pod_paths::{BLOCKED_EXIT_CODE, CONFIG_FILE, LEDGER_MARKER, REPORT_FILE, VOLUME_FILE};
use crate::core_config::recovery::RenderedConfig;
use crate::crd::Network;
use crate::labels;
use crate::ledger::diagnostics::{Diagnostics, StartupProgress, Step};
use crate::ledger::from_text;
use crate::ledger::marker::Marker;
use crate::peers::NodeId;
use crate::util::error_chain::on_one_line;
use crate::util::text::{plain, without_seeds};
use error::StartError;
use handover::Handover;
use host::Host;

/// The exit code of a process that SIGTERM has ended.
const TERMINATED: u8 = 143;

#[derive(Debug, clap::Args)]
pub(crate) struct Start {
    /// The directory with the mounts of the pod.
    #[arg(long, default_value = "/", hide = true)]
    root: PathBuf,
    #[command(subcommand)]
    container: Container,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Container {
    /// Create the database and the archives, unless that would overwrite a ledger.
    Prepare(Prepare),
    /// Carry out the order that await-ledger has left, and become stellar-core.
    Exec {
        /// stellar-core's HTTP port.
        #[arg(long, default_value_t = labels::HTTP_PORT, hide = true)]
        http_port: u16,
        /// The arguments of stellar-core.
        #[arg(last = true)]
        arguments: Vec<OsString>,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Prepare {
    /// The validator, as namespace/name.
    #[arg(long)]
    node: NodeId,
    /// The uid of its StellarNode, which a PostgreSQL database records.
    #[arg(long, default_value = "")]
    uid: String,
    /// The version of its stellar-core.
    #[arg(long)]
    core_version: String,
    /// The address at which it reports its step.
    #[arg(long)]
    listen: Option<SocketAddr>,
}

impl Start {
    pub(crate) async fn run(self) -> io::Result<ExitCode> {
        let mut terminate = signal(SignalKind::terminate())?;
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&is_stopped);
        // A database that is left half made can need a person, and its creation takes seconds.
        let goes_on = move |step, _| step == Step::CreateDatabase || !stop.load(Ordering::Relaxed);
        let host = Arc::new(Host::new(self.root, goes_on));
        if let Container::Prepare(prepare) = &self.container
            && let Some(address) = prepare.listen
        {
            let host = Arc::clone(&host);
            tokio::spawn(init_diagnostics::serve(address, move || Diagnostics {
                starting: Some(StartupProgress::at(host.step())),
                ..Diagnostics::default()
            }));
        }
        let (container, worker) = (self.container.clone(), Arc::clone(&host));
        let mut work = tokio::task::spawn_blocking(move || container.run(&worker));
        let outcome = tokio::select! {
            biased;
            _ = terminate.recv() => {
                is_stopped.store(true, Ordering::Relaxed);
                let _ = work.await;
                return Ok(ExitCode::from(TERMINATED));
            }
            outcome = &mut work => outcome?,
        };
        let hold = match (outcome, self.container) {
            (Ok(()), Container::Prepare(_)) => return Ok(ExitCode::SUCCESS),
            (Ok(()), Container::Exec { arguments, .. }) => {
                StartError::CannotRun(host.command(stellar_core::PROGRAM).args(arguments).exec())
            }
            (Err(hold), _) => hold,
        };
        report(&host, &hold);
        Ok(ExitCode::from(BLOCKED_EXIT_CODE))
    }
}

impl Container {
    fn run(&self, host: &Host) -> Result<(), StartError> {
        let config = host
            .read_text(CONFIG_FILE)
            .known()?
            .ok_or(StartError::Missing(CONFIG_FILE))?;
        let config = RenderedConfig::parse(&config)?;
        match self {
            Self::Prepare(prepare) => prepare.run(host, &config),
            Self::Exec { http_port, .. } => launch::run(host, &config, *http_port),
        }
    }
}

impl Prepare {
    /// stellar-core publishes nothing to an archive without a first state, and `new-hist` needs the database.
    fn run(&self, host: &Host, config: &RenderedConfig) -> Result<(), StartError> {
        database::prepare(host, self, config)?;

        host.enter(Step::ReadLedger);
        let network = Network::parse(config.passphrase().unwrap_or_default());
        let is_doubted = network.is_private() && !is_admitted(host)?;
        let mut handover = Handover {
            is_doubted,
            // Reading takes time, so it is left out where the marker alone admits the volume.
            ledger: is_doubted.then(|| stellar_core::last_ledger(host).present()).flatten(),
            ..Handover::default()
        };

        // After a reboot the pod still has its order, which rests on the archives as they were read then.
        if let Some(earlier) = Handover::load(host)?
            && is_doubted
            && !earlier.tasks.is_empty()
            && earlier.ledger == handover.ledger
        {
            return Ok(());
        }

        host.enter(Step::CheckArchives);
        if config.publishes_to_volume() {
            volume_archive::prepare(host, &network)?;
        }
        for archive in archive::Archive::all_from_config(config) {
            external_archive::prepare(host, &archive, &network, &mut handover)?;
        }
        handover.store(host)
    }
}

fn read_marker(host: &Host) -> Result<Option<Marker>, StartError> {
    Ok(host.read_text(LEDGER_MARKER).known()?.as_deref().and_then(from_text))
}

fn is_admitted(host: &Host) -> Result<bool, StartError> {
    let volume = host.pod_field(VOLUME_FILE).known()?.unwrap_or_default();
    Ok(read_marker(host)?.is_some_and(|marker| marker.admit(&volume, None).is_some()))
}

/// The message becomes the condition `PodBlocked`. The kubelet runs the container again, so the pod starts by itself once
/// the cause is gone.
fn report(host: &Host, hold: &StartError) {
    let message = format!("{}: {}", host.step(), on_one_line(hold));
    eprintln!("{}", plain(&message));
    write_termination_message(host, &message);
}

/// The kubelet mounts this file alone, so it cannot be replaced.
fn write_termination_message(host: &Host, message: &str) {
    let _ = std::fs::write(host.path(REPORT_FILE), without_seeds(plain(message)));
}
