//! The copy of a private network's archive in an object store.
//!
//! All validators write one copy, so each fills the holes of the others. A checkpoint is whole once its state is there,
//! and no file of a whole checkpoint is ever replaced (rule R16). Nothing is deleted.
//!
//! | module | runs in | what it is for |
//! |---|---|---|
//! | `upload` | `history` | adds the checkpoints on the volume that continue the copy |
//! | `restore` | `await-ledger` | reads the copy for a comparison, and fetches it |
//! | `external` | `await-ledger` | reads an archive of the user's commands in place of the copy |
//! | `archive` | | the files of an archive, on the volume or in the store |
//! | `settings` | | the variables of the Secret |
//! | `headers` | | the hashes of a checkpoint's ledgers |

mod archive;
pub(super) mod external;
mod headers;
pub(super) mod restore;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
pub(super) mod upload;

use std::path::{Path, PathBuf};

use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use tokio::sync::OnceCell;

use crate::crd::BackupUrl;
use crate::ledger::backup::Name;
use archive::Archive;
use settings::{SettingError, Settings};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    // Not a source: each of its causes repeats the one below.
    #[error("{}", with_innermost_cause(.0))]
    Store(Box<object_store::Error>),
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error("the store does not answer")]
    Late,
    #[error("{0} is missing or damaged")]
    Damaged(String),
    #[error("it holds another history")]
    Foreign,
    #[error("this volume has no checkpoint that continues it")]
    Gap,
    #[error("it has changed since the plan: stop whatever writes to it, and delete this pod")]
    Changed,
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
    /// The variable or the file that is at fault.
    fn culprit(&self) -> Option<Name> {
        match self {
            Self::Setting(SettingError { key: name, .. }) | Self::Damaged(name) => name.clone().try_into().ok(),
            _ => None,
        }
    }
}

impl From<object_store::Error> for BackupError {
    fn from(error: object_store::Error) -> Self {
        Self::Store(Box::new(error))
    }
}

/// The archive on a volume, and its copy.
#[derive(Debug)]
pub(super) struct Backup {
    volume: Archive,
    copy: Archive,
}

impl Backup {
    /// Sends no request. The variables `AWS_…` give credentials, region and endpoint.
    pub(super) fn open(url: &BackupUrl, directory: &Path) -> Result<Self, BackupError> {
        let store = Settings::from_env().client(&url.bucket)?;
        Ok(Self {
            volume: Archive::new(LocalFileSystem::new_with_prefix(directory)?.with_fsync(true)),
            copy: Archive::new(PrefixStore::new(store, url.prefix.as_str())),
        })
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
