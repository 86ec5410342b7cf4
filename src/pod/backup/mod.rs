//! The copy of a private network's archive in an object store.
//!
//! All validators write one copy, so each fills the holes of the others. A checkpoint is whole once its state is there,
//! and no sound file of a whole checkpoint is ever replaced (rule R16). Nothing is deleted.
//!
//! | module | runs in | what it is for |
//! |---|---|---|
//! | `upload` | `history` | keeps the volume's newest checkpoint safe in the copy |
//! | `fill` | `history` | adds older checkpoints to the copy, and after a restore to the volume |
//! | `restore` | `await-ledger` | reads the copy for a comparison, and fetches what a start needs |
//! | `external` | `await-ledger` | reads an archive of the user's commands in place of the copy |
//! | `verify` | `backup verify` | checks the copy |
//! | `extract` | `backup copy` | writes one checkpoint to a new prefix |
//! | `lineage` | | which history may write to the copy |
//! | `transfer` | | writes to an archive, on the volume or in the store |
//! | `archive` | | reads one |
//! | `extent` | | where it begins and ends |
//! | `content`, `headers`, `sets` | | the checks of a file |
//! | `settings`, `listing` | | the variables of the Secret, and the client of the store |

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
use crate::ledger::backup::{Name, Progress, UploadError};
pub(crate) use archive::Archive;
use settings::{SettingError, Settings};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    // Not a source: each of its causes repeats the one below.
    #[error("{}", with_innermost_cause(.0))]
    Store(Box<object_store::Error>),
    #[error(
        "the store's certificate is of an unknown authority: give that authority's PEM as CA_CERTIFICATES. A pod reads that key of its Secret. For a command, run: export CA_CERTIFICATES=\"$(cat ca.pem)\""
    )]
    UnknownAuthority,
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error("the store does not answer")]
    Timeout,
    #[error("{0} is missing or damaged")]
    Damaged(String),
    #[error("{0} is missing or damaged, and this volume must replay it")]
    Unreplayable(String),
    #[error("it holds another history")]
    Foreign,
    #[error("this volume has no checkpoint that continues it")]
    Gap,
    #[error("it has changed since the plan: stop whatever writes to it, and delete this pod")]
    Changed,
    #[error("the backup holds no checkpoint: check its prefix")]
    Empty,
    #[error("the backup holds no checkpoint that ends at or before ledger {0}")]
    BeginsAfter(u32),
    #[error("the new prefix holds another backup: give one that is not in use")]
    Occupied,
}

/// `None` in place of the error for a missing or damaged file.
fn none_if_damaged<T>(result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
    match result {
        Err(BackupError::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}

/// Time after an attempt that read so many bytes and failed. The next one may read the same large file, at a price.
fn retry_delay(bytes: u64) -> Duration {
    Duration::from_secs((bytes / 4_000_000).clamp(20, 300))
}

/// Only the innermost cause tells a closed port from an untrusted certificate.
fn with_innermost_cause(error: &object_store::Error) -> String {
    let causes = std::iter::successors(std::error::Error::source(error), |cause| (*cause).source());
    match (error.to_string(), causes.last().map(ToString::to_string)) {
        (text, Some(cause)) if !text.contains(&cause) => format!("{text}: {cause}"),
        (text, _) => text,
    }
}

impl BackupError {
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

    /// The variable or the file that is at fault.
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
    // The source of an `io::Error` skips the error that it wraps.
    if let Some(wrapped) = error.downcast_ref().and_then(std::io::Error::get_ref) {
        return is_unknown_authority(wrapped);
    }
    let unknown = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
    error.downcast_ref() == Some(&unknown) || error.source().is_some_and(is_unknown_authority)
}

/// The archive on a volume, and its copy.
#[derive(Debug)]
pub(super) struct Backup {
    volume: Archive,
    remote: Archive,
}

impl Backup {
    /// Sends no request. The variables `AWS_…` give credentials, region and endpoint.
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

/// The [`Backup`] that the tasks of a sidecar share. It opens at its first use, because the directory may appear later.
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
        let open = || std::future::ready(Backup::open(&self.url, &self.directory));
        self.opened.get_or_try_init(open).await
    }
}
