//! The subcommand `await-ledger`: holds a validator of a private network until its volume was compared with the others.
//!
//! It runs in two init containers after `new-db`. A volume whose marker admits it passes both at once. For
//! any other the first reports what it holds, and the second waits for the operator's order. The core container does what
//! needs stellar-core.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::backup::{Backup, BackupError, restore};
use super::render_config::{parse_peers_as, write_atomically, write_private};
use super::start::handover::{Handover, Task};
use super::{init_diagnostics, script_files};
use crate::core_config::recovery::RenderedConfig;
use crate::core_config::{ConfigError, Seed, pod_paths};
use crate::crd::{BackupUrl, PeersAs};
use crate::ledger::backup::{LISTEN_ENV, URL_ENV};
use crate::ledger::diagnostics::Diagnostics;
use crate::ledger::marker::Marker;
use crate::ledger::start::{REPORTED_EXIT_CODE, Role, StartPermit, Started, VolumeReport};
use crate::ledger::{Ledger, from_text, to_text};
use crate::peers::{NodeId, PeerList, REPORT_LIMIT, Report};
use crate::util::error_chain::on_one_line;

/// Interval between two looks at the pod's annotations.
const PERIOD: Duration = Duration::from_millis(100);

/// File beside the config that tells the next run without `--step` that the report is made.
const HAS_REPORTED: &str = "ledger-reported";
/// File beside the marker, where a reboot leaves it. It names the pod, and the end of the backup when its order came.
const RESTORE_BEGUN: &str = ".restore-begun";

/// Hold a validator until the ledger on its volume was compared with those of its network.
#[derive(Debug, clap::Args)]
pub(crate) struct AwaitLedger {
    /// What this container does. Without it, the first run reports and exits with 75, and the next one waits.
    #[arg(long, value_enum)]
    step: Option<Step>,
    /// The validator, as namespace/name.
    #[arg(long, env = "STELLAR_NODE")]
    node: NodeId,
    /// The uid of this pod.
    #[arg(long, env = pod_paths::POD_UID_ENV)]
    pod_uid: String,
    /// The name that the marker must have for the validator to start without an order.
    #[arg(long, env = pod_paths::VOLUME_ENV, default_value = "")]
    volume: String,
    /// The marker on the validator's volume.
    #[arg(long)]
    marker: PathBuf,
    /// The document that the containers of the pod pass on.
    #[arg(long, default_value = pod_paths::HANDOVER, hide = true)]
    handover: PathBuf,
    /// The output of `stellar-core offline-info`, in a pod that starts from shell scripts; the file may be absent.
    #[arg(long)]
    offline_info: Option<PathBuf>,
    /// The directory in which the order appears.
    #[arg(long)]
    order_dir: PathBuf,
    /// The config that `render-config` wrote. An order may change it, and add files beside it.
    #[arg(long)]
    config: PathBuf,
    /// Whether stellar-core's config lists the peers as Known or Preferred.
    #[arg(long, value_parser = parse_peers_as, default_value = "Known")]
    peers_as: PeersAs,
    /// The cluster domain of the other members' archives.
    #[arg(long, env = "CLUSTER_DOMAIN")]
    cluster_domain: String,
    /// The file for the report.
    #[arg(long, default_value = pod_paths::REPORT_FILE)]
    report: PathBuf,
    /// The backup of the archive beside the marker, s3://BUCKET/PREFIX. It is only read.
    #[arg(long, env = URL_ENV)]
    backup: Option<BackupUrl>,
    /// Has no effect: the history container fetches older ledgers, as many as it keeps.
    #[arg(long, env = "HISTORY_KEEP_LEDGERS")]
    keep_ledgers: Option<u32>,
    /// The address at which a restore reports its progress.
    #[arg(long, env = LISTEN_ENV)]
    listen: Option<SocketAddr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Step {
    /// Report what a doubted volume holds, and succeed.
    Report,
    /// Wait until the validator may start.
    Wait,
    /// Wait until the pod is replaced: it has no quorum set yet.
    Hold,
}

/// The validator cannot start. No variant quotes the config, which has the seed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AwaitError {
    #[error("{} cannot be read or written: make room on the volume, or correct its permissions", path.display())]
    File {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("the backup cannot be restored")]
    Backup(#[from] BackupError),
    #[error("its order names a backup, and it has none: delete this pod")]
    NoBackup,
    #[error("container new-db has left no findings: delete this pod")]
    NoHandover,
    #[error("the termination signal cannot be received")]
    Signal(#[source] io::Error),
}

impl AwaitLedger {
    /// Succeeds once the validator may start. An error is the report as well, as for `render-config`.
    pub(crate) async fn run(&self) -> Result<ExitCode, AwaitError> {
        let mut terminate = signal(SignalKind::terminate()).map_err(AwaitError::Signal)?;
        if self.step == Some(Step::Hold) {
            println!(
                "{}: waits for the quorum set of its group; its condition PodBlocked says why",
                self.node
            );
            terminate.recv().await;
            // No later container can start anything: this pod has no config.
            return Ok(ExitCode::SUCCESS);
        }
        let result = tokio::select! {
            result = self.run_step() => result,
            // Success would let the kubelet start the next container.
            _ = terminate.recv() => Ok(ExitCode::FAILURE),
        };
        if let Err(error) = &result {
            let _ = fs::write(&self.report, on_one_line(error));
        }
        result
    }

    pub(super) async fn run_step(&self) -> Result<ExitCode, AwaitError> {
        let has_reported = remove(&self.beside(HAS_REPORTED))?;
        let mut handover = self.read_handover()?;
        let config = RenderedConfig::parse(&fs::read_to_string(&self.config).map_err(failed(&self.config))?)?;
        let key = config.seed()?.public_key().to_owned();
        let (before, ledger, archives) = (self.read_marker()?, handover.ledger, handover.archives());
        let offered = handover.longest.as_ref().and_then(|longest| longest.reading);

        let is_behind = ledger
            .zip(archives)
            .is_some_and(|(own, archives)| own.number < archives.checkpoint);
        let admitted = before
            .as_ref()
            .filter(|_| !is_behind)
            .and_then(|one| one.admit(&self.volume, ledger));
        let report = async {
            let held = ledger.map_or_else(|| "no ledger that can be read".to_owned(), |held| held.to_string());
            println!("{}: its volume holds {held}; it reports that, and waits", self.node);
            let volume = Marker::report(before.as_ref(), ledger, &key);
            let (backup, culprit) = match &self.backup {
                Some(url) => {
                    let (reading, culprit) = restore::read(url, &self.archive(), config.passphrase(), ledger).await;
                    (Some(reading), culprit.map(Box::new))
                }
                None => (offered, None),
            };
            self.report(&to_text(&VolumeReport {
                archives,
                backup,
                culprit,
                ..volume
            }))
        };
        let (mut marker, mut started) = match (self.step, admitted) {
            (Some(Step::Report), Some(_)) => return Ok(ExitCode::SUCCESS),
            (Some(Step::Report), None) => return report.await.map(|()| ExitCode::SUCCESS),
            (None, None) if !has_reported => {
                write(&self.beside(HAS_REPORTED), "")?;
                return report.await.map(|()| ExitCode::from(REPORTED_EXIT_CODE));
            }
            (_, Some(marker)) => (marker, Started::default()),
            (_, None) => {
                let order = self.order(ledger).await;
                let mut marker = Marker::from_permit(before.clone(), &self.volume, &order);
                let mut tasks = VecDeque::new();
                if let Role::Restore(checkpoint) = order.role {
                    tasks.push_back(Box::pin(self.restore(checkpoint, &handover, &config)).await?);
                }
                let started = self.obey(&order, config.clone(), &key, &mut tasks)?;
                // The script of a stored template would never clear it.
                marker.unfinished = !tasks.is_empty() && self.offline_info.is_none();
                handover.tasks = tasks;
                self.write_handover(&handover)?;
                (marker, started)
            }
        };
        started.has_new_seed = marker.record_key(&key);
        started.earlier_keys = marker.earlier_keys(&key);
        if before.as_ref() != Some(&marker) {
            write(&self.marker, &to_text(&marker))?;
        }
        self.report(&to_text(&started))?;
        Ok(ExitCode::SUCCESS)
    }

    /// A marker that cannot be parsed counts as absent: the volume is compared again.
    fn read_marker(&self) -> Result<Option<Marker>, AwaitError> {
        Ok(read(&self.marker)?.as_deref().and_then(from_text))
    }

    /// What `new-db` has found.
    fn read_handover(&self) -> Result<Handover, AwaitError> {
        if let Some(offline_info) = &self.offline_info {
            for left_over in script_files::TASK_FILES {
                remove(&self.beside(left_over))?;
            }
            return script_files::read(offline_info).map_err(failed(offline_info));
        }
        read(&self.handover)?
            .as_deref()
            .and_then(from_text)
            .ok_or(AwaitError::NoHandover)
    }

    fn write_handover(&self, handover: &Handover) -> Result<(), AwaitError> {
        match self.offline_info {
            Some(_) => script_files::write(handover, &self.config).map_err(failed(&self.config)),
            None => write_atomically(&self.handover, &to_text(handover), 0o666).map_err(failed(&self.handover)),
        }
    }

    async fn order(&self, ledger: Option<Ledger>) -> StartPermit {
        println!("{}: waits for the operator; its condition Ledger says why", self.node);
        loop {
            let text = fs::read_to_string(self.order_dir.join(pod_paths::PERMIT_FILE)).unwrap_or_default();
            if let Some(order) = from_text(&text).filter(|order: &StartPermit| order.is_for(&self.pod_uid, ledger)) {
                return order;
            }
            tokio::time::sleep(PERIOD).await;
        }
    }

    /// Prepares the catch-up of the core container.
    async fn restore(&self, checkpoint: Ledger, found: &Handover, config: &RenderedConfig) -> Result<Task, AwaitError> {
        let (target, restoring) = if let Some(url) = &self.backup {
            self.fetch(url, checkpoint, found.ledger).await?;
            config.restore_from_volume(checkpoint.number)
        } else {
            let (longest, own) = found.longest.as_ref().zip(found.ledger).ok_or(AwaitError::NoBackup)?;
            config.restore_from_external(&longest.archive, own.number, checkpoint.number)
        };
        write(&self.beside(pod_paths::CATCHUP_CONFIG), &restoring.text())?;
        Ok(Task::Restore {
            target,
            ledger: checkpoint,
            is_external: self.backup.is_none(),
        })
    }

    async fn fetch(&self, url: &BackupUrl, checkpoint: Ledger, own: Option<Ledger>) -> Result<(), AwaitError> {
        let backup = Backup::open(url, &self.archive())?;
        self.expect_once(&backup, checkpoint).await?;
        println!("{}: fetches {checkpoint} from {url}", self.node);
        let progress = watch::Sender::default();
        if let Some(address) = self.listen {
            let told = progress.subscribe();
            tokio::spawn(init_diagnostics::serve(address, move || Diagnostics {
                backup: Some(*told.borrow()),
                ..Diagnostics::default()
            }));
        }
        Ok(backup.restore(checkpoint, own, &progress).await?)
    }

    /// Before a second attempt of this pod, the restored validators may have added to the backup.
    async fn expect_once(&self, backup: &Backup, checkpoint: Ledger) -> Result<(), AwaitError> {
        let begun = self.marker.with_file_name(RESTORE_BEGUN);
        let attempt = format!("{} {}", self.pod_uid, String::from(checkpoint));
        if read(&begun)?.as_ref() != Some(&attempt) {
            backup.ensure_ends_at(checkpoint).await?;
            write(&begun, &attempt)?;
        }
        Ok(())
    }

    fn archive(&self) -> PathBuf {
        self.marker.with_file_name(pod_paths::HISTORY_SUBDIR)
    }

    /// Writes the configs for an order, and adds their tasks.
    fn obey(
        &self,
        order: &StartPermit,
        mut config: RenderedConfig,
        key: &str,
        tasks: &mut VecDeque<Task>,
    ) -> Result<Started, AwaitError> {
        let mut started = Started {
            ledger: order.ledger,
            ..Started::default()
        };
        let peers = fs::read_to_string(self.order_dir.join(pod_paths::PERMIT_PEERS_FILE)).unwrap_or_default();
        if let Ok(list) = PeerList::parse(&peers) {
            config.add_peers(&list, &self.node, self.peers_as);
            started.loaded = Some(loaded(&list, &self.node, key));
        }
        match &order.role {
            Role::Start => println!("{}: starts", self.node),
            Role::Resume | Role::Restore(_) => {
                println!(
                    "{}: goes on from the newest ledger, and votes anew on the next one",
                    self.node
                );
                let forgetting = config.for_forgetting_vote(&Seed::random()?, &Seed::random()?);
                write(&self.beside(pod_paths::FORGET_VOTE_CONFIG), &forgetting.text())?;
                tasks.push_back(Task::ForgetVote);
            }
            Role::Follow(source) => {
                println!("{}: follows {}", self.node, source.node);
                config.trust_only(&source.key);
                started.follows = Some(source.key.clone());
            }
        }
        if let Some((target, catching_up)) = config.catchup(order, &self.cluster_domain) {
            write(&self.beside(pod_paths::CATCHUP_CONFIG), &catching_up.text())?;
            tasks.push_front(Task::CatchUp { target });
        }
        write(&self.config, &config.text())?;
        Ok(started)
    }

    fn beside(&self, name: &str) -> PathBuf {
        self.config.with_file_name(name)
    }

    /// The kubelet mounts this file alone, so it cannot be replaced.
    fn report(&self, text: &str) -> Result<(), AwaitError> {
        fs::write(&self.report, text).map_err(failed(&self.report))
    }
}

/// The report of these peers. It leaves room for the rest of the termination message.
fn loaded(list: &PeerList, node: &NodeId, key: &str) -> String {
    let whole = Report::of_list(list, node).to_message(key);
    let without_peers = || Report::Loaded {
        view: list.view_of(node),
        version: Some(list.version),
        peers: None,
    };
    match whole.len() <= REPORT_LIMIT * 2 / 3 {
        true => whole,
        false => without_peers().to_message(key),
    }
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> AwaitError {
    let path = path.to_owned();
    move |source| AwaitError::File { path, source }
}

/// `None` for a file that is absent.
fn read(path: &Path) -> Result<Option<String>, AwaitError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(path)(error)),
    }
}

fn write(path: &Path, text: &str) -> Result<(), AwaitError> {
    write_private(path, text).map_err(failed(path))
}

/// Returns whether the file was there.
fn remove(path: &Path) -> Result<bool, AwaitError> {
    match fs::remove_file(path) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed(path)(error)),
    }
}

#[cfg(test)]
#[path = "await_ledger_tests.rs"]
mod tests;
