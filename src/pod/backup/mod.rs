//! Backs up the history archive of a private network to an object store, and restores from that backup.
//!
//! All validators write to the same backup, so each can supply checkpoints that the others lack. A checkpoint is
//! complete once its last file, the *state* file, has been written. Nothing is ever deleted, and a valid file of a
//! complete checkpoint is never replaced (rule R16).
//!
//! | module | subcommand | purpose |
//! |---|---|---|
//! | `upload` | `history` | uploads new checkpoints from the volume |
//! | `backfill` | `history` | uploads older checkpoints, and downloads them after a restore |
//! | `restore` | `await-ledger` | compares the backup with the volume, and downloads what a restore needs |
//! | `external` | `start`, `await-ledger` | lets an external archive stand in for the backup |
//! | `verify` | `backup verify` | checks the backup |
//! | `extract` | `backup copy` | copies one checkpoint to a new prefix |
//! | `lineage` | | decides which side of a fork may write to the backup |
//! | `archive`, `transfer` | | read and write an archive, on the volume or in the store |
//! | `extent` | | finds the oldest and the newest checkpoint |
//! | `content`, `headers`, `sets` | | check individual files |
//! | `settings`, `listing` | | configure the S3 client |

mod archive;
mod backfill;
mod content;
mod extent;
pub(super) mod external;
pub(crate) mod extract;
mod headers;
mod lineage;
mod listing;
pub(super) mod restore;
mod sets;
pub(crate) mod settings;
#[cfg(test)]
pub(super) mod tests;
mod transfer;
pub(super) mod upload;
pub(crate) mod verify;

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::OnceCell;

use crate::crd::BackupUrl;
use crate::pod_messages::backup::{Name, Progress, UploadError};
pub(crate) use archive::Archive;
use settings::{SettingError, Settings};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    // The inner error is not a `#[source]`. Its text already quotes its causes, so printing the chain would repeat
    // them.
    #[error("{}", with_innermost_cause(.0))]
    Store(Box<object_store::Error>),
    #[error(
        "the object store's certificate is signed by an unknown authority: set CA_CERTIFICATES to that authority's \
         PEM certificate. For a pod, add that key to the backup's Secret. For a command, run: export \
         CA_CERTIFICATES=\"$(cat ca.pem)\""
    )]
    UnknownAuthority,
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error("the object store did not respond in time: check that the store is reachable")]
    Timeout,
    #[error("{0} is missing or damaged")]
    Damaged(String),
    #[error("{0} is missing or damaged in the backup, but is needed to catch up from the ledger on this volume")]
    Unreplayable(String),
    #[error("the backup contains a different ledger history than this volume")]
    Foreign,
    #[error("this validator cannot continue the backup: there is a gap between the backup's history and the volume's")]
    Gap,
    #[error(
        "the backup has changed since the restore was planned: stop whatever writes to the backup, and delete this \
         pod"
    )]
    Changed,
    #[error("the backup holds no checkpoint: check its prefix (the path in s3://BUCKET/PREFIX)")]
    Empty,
    #[error("the backup holds no checkpoint that ends at or before ledger {0}: choose a later ledger")]
    BeginsAfter(u32),
    #[error("the new prefix holds another backup: choose a prefix that is not in use")]
    Occupied,
}

/// Turns the error for a missing or damaged file into `Ok(None)`, and passes on all other errors.
fn none_if_damaged<T>(result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
    match result {
        Err(BackupError::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// Returns the delay after a failed attempt: one second for every 4 MB that it read, within fixed limits.
///
/// The next attempt may download the same large file again, and stores charge for the traffic.
fn retry_delay(bytes_read: u64) -> Duration {
    Duration::from_secs((bytes_read / 4_000_000).clamp(20, 300))
}

/// Formats an error with its innermost cause, which alone distinguishes a closed port from an untrusted certificate.
fn with_innermost_cause(error: &object_store::Error) -> String {
    let text = error.to_string();
    let causes = std::iter::successors(std::error::Error::source(error), |cause| (*cause).source());
    match causes.last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}

/// Removes the error that [`BackupError::record_in`] has recorded.
fn clear_error(progress: &mut Progress) {
    progress.obstacle = None;
    progress.culprit = None;
}

impl BackupError {
    /// Records the kind of this error, and the variable or file that caused it, in the report that the operator polls.
    fn record_in(&self, progress: &mut Progress) {
        progress.culprit = self.culprit();
        progress.obstacle = Some(match self {
            Self::Foreign => UploadError::Foreign,
            Self::Gap => UploadError::Gap,
            Self::Setting(_) => UploadError::Misconfigured,
            Self::Damaged(_) => UploadError::Damaged,
            _ => UploadError::Failure,
        });
    }

    /// Returns the name of the environment variable or the path of the file that caused this error.
    fn culprit(&self) -> Option<Name> {
        match self {
            Self::Setting(SettingError { key: name, .. }) | Self::Damaged(name) | Self::Unreplayable(name) => {
                name.clone().try_into().ok()
            }
            _ => None,
        }
    }
}

impl From<object_store::Error> for BackupError {
    fn from(error: object_store::Error) -> Self {
        if is_unknown_authority(&error) {
            return Self::UnknownAuthority;
        }
        Self::Store(Box::new(error))
    }
}

fn is_unknown_authority(error: &(dyn std::error::Error + 'static)) -> bool {
    // `io::Error::source` skips the wrapped error itself, so that error has to be unwrapped by hand.
    if let Some(wrapped) = error.downcast_ref().and_then(std::io::Error::get_ref) {
        return is_unknown_authority(wrapped);
    }

    let unknown = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
    error.downcast_ref() == Some(&unknown) || error.source().is_some_and(is_unknown_authority)
}

/// The archive on a validator's volume, together with its backup in the object store (`remote`).
#[derive(Debug)]
pub(super) struct Backup {
    volume: Archive,
    remote: Archive,
}

impl Backup {
    /// Opens both archives without sending a request. The `AWS_…` variables supply the credentials, region and
    /// endpoint.
    pub(super) fn open(url: &BackupUrl, directory: &Path) -> Result<Self, BackupError> {
        Ok(Self {
            remote: Archive::in_store(url, &Settings::from_env())?,
            volume: Archive::on_volume(directory)?,
        })
    }

    fn bytes_read(&self) -> u64 {
        self.volume.bytes_read() + self.remote.bytes_read()
    }
}

/// A [`Backup`] shared by the sidecar's tasks. It is opened on first use, because the directory may not exist at
/// startup.
#[derive(Debug)]
pub(super) struct LazyBackup {
    url: BackupUrl,
    directory: PathBuf,
    opened: OnceCell<Backup>,
}

impl LazyBackup {
    pub(super) fn new(url: BackupUrl, directory: PathBuf) -> Self {
        let opened = OnceCell::new();
        Self { url, directory, opened }
    }

    pub(super) async fn get(&self) -> Result<&Backup, BackupError> {
        self.opened
            .get_or_try_init(|| std::future::ready(Backup::open(&self.url, &self.directory)))
            .await
    }
}
