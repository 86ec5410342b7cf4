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
//! | `headers` | | the hashes of a checkpoint's ledgers |

mod archive;
pub(super) mod external;
mod headers;
pub(super) mod restore;
#[cfg(test)]
mod tests;
pub(super) mod upload;

use std::path::Path;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{Certificate, ClientOptions, RetryConfig};

use crate::crd::BackupUrl;
use archive::Archive;

/// The variable with further certificate authorities, in PEM.
const CERTIFICATES_ENV: &str = "CA_CERTIFICATES";
/// Time for one request, which moves at most one part of a file.
const REQUEST: Duration = Duration::from_secs(120);

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    // Not a source: each of its causes repeats the one below.
    #[error("{0}")]
    Store(Box<object_store::Error>),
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
        // Only an endpoint that begins with http:// goes without TLS.
        let mut options = ClientOptions::new().with_allow_http(true).with_timeout(REQUEST);
        let given = std::env::var(CERTIFICATES_ENV).unwrap_or_default();
        for root in Certificate::from_pem_bundle(given.as_bytes())? {
            options = options.with_root_certificate(root);
        }
        for root in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
            options = options.with_root_certificate(Certificate::from_der(root)?);
        }
        let store = AmazonS3Builder::from_env()
            .with_bucket_name(&url.bucket)
            .with_client_options(options)
            .with_retry(RetryConfig {
                max_retries: 3,
                ..RetryConfig::default()
            })
            .build()?;
        Ok(Self {
            volume: Archive::new(LocalFileSystem::new_with_prefix(directory)?.with_fsync(true)),
            copy: Archive::new(PrefixStore::new(store, url.prefix.as_str())),
        })
    }
}
