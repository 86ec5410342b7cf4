//! Reads the webhook's certificate from its [`Source`]: the operator's Secret, or files that another program renews.
//!
//! The *bundle* is the list of CA certificates for the `caBundle` of the webhook configurations. It is `None` if
//! another program manages `caBundle`. A Secret's `material` is its parsed certificates and keys.

use std::path::PathBuf;
use std::time::Duration;

use super::{Source, UpkeepError};
use crate::tls::certificate::Certificate;

/// The certificate to serve, and the bundle to trust.
pub(super) struct SourceContent {
    pub(super) chain: String,
    pub(super) key: String,
    pub(super) bundle: Option<String>,
}

impl Source {
    /// Reads the current certificate. Returns `None` if the Secret has not been populated yet.
    pub(super) async fn read(&self) -> Result<Option<SourceContent>, UpkeepError> {
        match self {
            Self::Secret(store) => match store.read().await?.material {
                Ok(Some(material)) => Ok(Some(SourceContent {
                    bundle: Some(material.bundle()),
                    chain: material.leaf.certificate.pem,
                    key: material.leaf.key,
                })),
                Ok(None) => Ok(None),
                Err(error) => Err(UpkeepError::Unusable(error)),
            },
            Self::Files { cert, key, ca } => Ok(Some(SourceContent {
                chain: read_file(cert).await?,
                key: read_file(key).await?,
                bundle: match ca {
                    Some(path) => Some(read_bundle(path).await?),
                    None => None,
                },
            })),
        }
    }

    /// Polls the files every `interval` until their content differs from `last_content`, then updates `last_content`.
    ///
    /// Never completes for a Secret, which is watched instead.
    pub(super) async fn wait_for_file_change(&self, last_content: &mut Vec<Option<Vec<u8>>>, interval: Duration) {
        let Self::Files { cert, key, ca } = self else {
            return std::future::pending().await;
        };

        loop {
            let mut content = Vec::new();
            for path in [Some(cert), Some(key), ca.as_ref()].into_iter().flatten() {
                content.push(tokio::fs::read(path).await.ok());
            }
            if content != *last_content {
                *last_content = content;
                return;
            }
            tokio::time::sleep(interval).await;
        }
    }
}

async fn read_file(path: &PathBuf) -> Result<String, UpkeepError> {
    let read = tokio::fs::read_to_string(path).await;
    read.map_err(|source| UpkeepError::File {
        path: path.clone(),
        source,
    })
}

pub(super) async fn read_bundle(path: &PathBuf) -> Result<String, UpkeepError> {
    let text = read_file(path).await?;
    // A bundle without any certificate is an error, too.
    Certificate::parse(&text).map_err(|source| UpkeepError::Bundle {
        path: path.clone(),
        source,
    })?;
    Ok(text)
}
