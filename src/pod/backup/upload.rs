//! Adds the checkpoints on a volume to the copy, each only if it follows the last one there.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::{debug, warn};

use super::archive::{Checkpoint, End, Existing};
use super::{Backup, BackupError, LazyBackup};
use crate::ledger::backup::{Obstacle, Progress};

/// Time between two looks at the volume, and between two attempts after a failure.
const PERIOD: Duration = Duration::from_secs(3);
const AFTER_FAILURE: Duration = Duration::from_secs(20);
/// Time after which the half of a checkpoint of another history counts as abandoned.
const ABANDONED: Duration = Duration::from_secs(60);

/// Copies until it is dropped. No failure ends it: a sidecar that ends would make its validator not Ready.
pub(in crate::pod) async fn follow(shared: Arc<LazyBackup>, progress: watch::Sender<Progress>) -> Infallible {
    loop {
        let copying = async {
            let backup = shared.get().await?;
            loop {
                backup.upload(&progress).await?;
                tokio::time::sleep(PERIOD).await;
            }
        };
        let Err(error): Result<Infallible, BackupError> = Box::pin(copying).await;
        warn!(url = %shared.url, %error, "the backup gets no checkpoint");
        let obstacle = match error {
            BackupError::Foreign => Obstacle::Foreign,
            BackupError::Gap => Obstacle::Gap,
            BackupError::Setting(_) => Obstacle::Misconfigured,
            _ => Obstacle::Failure,
        };
        progress.send_modify(|progress| (progress.obstacle, progress.culprit) = (Some(obstacle), error.culprit()));
        tokio::time::sleep(AFTER_FAILURE).await;
    }
}

impl Backup {
    /// One pass. It sends no request while the copy has the volume's newest checkpoint.
    pub(super) async fn upload(&self, progress: &watch::Sender<Progress>) -> Result<(), BackupError> {
        let newest = self.volume.end(End::Newest).await?;
        let Some(newest) = newest.filter(|newest| *progress.borrow() != Progress::at(*newest)) else {
            return Ok(());
        };
        let mut last = match self.copy.end(End::Newest).await? {
            Some(number) => self.copy.listed(number).await?,
            None => {
                progress.send_modify(|progress| progress.ledger = 0);
                let oldest = self.volume.end(End::Oldest).await?.unwrap_or(newest);
                self.append(self.volume.listed(oldest).await?).await?
            }
        };
        let own = self.volume.listed(newest).await?;
        let is_one_history = match last.number() > newest {
            _ if own.state.is_of_another_network(last.state.passphrase.as_deref()) => Some(false),
            true => self.copy.has(own.headers.last).await?,
            false => self.volume.has(last.headers.last).await?,
        };
        if !is_one_history.ok_or(BackupError::Gap)? {
            return Err(BackupError::Foreign);
        }
        loop {
            self.copy.publish(last.number()).await?;
            progress.send_replace(Progress::at(last.number().min(newest)));
            if last.number() >= newest {
                return Ok(());
            }
            let next = self
                .volume
                .checkpoint(last.number().saturating_add(last.headers.length));
            let next = next.await?.ok_or(BackupError::Gap)?;
            if next.headers.has(last.headers.last) != Some(true) {
                return Err(BackupError::Foreign);
            }
            last = self.append(next).await?;
        }
    }

    /// Whether the copy has all files of this checkpoint of the volume.
    pub(crate) async fn holds(&self, number: u32) -> Result<bool, BackupError> {
        let compared = async {
            let copied = self.copy.listed(number).await?;
            self.copy.check(&copied).await?;
            // An interrupted pruning leaves a state without headers.
            Ok(self
                .volume
                .headers(number)
                .await?
                .is_none_or(|own| own == copied.headers))
        };
        match compared.await {
            Err(BackupError::Damaged(_)) => Ok(false),
            compared => compared,
        }
    }

    async fn append(&self, checkpoint: Checkpoint) -> Result<Checkpoint, BackupError> {
        let mut existing = Existing::Keep;
        if !self.copy.claim(&self.volume, &checkpoint).await? {
            // A cluster was lost during this upload, or the other side of a fork is at it now.
            tokio::time::sleep(ABANDONED).await;
            if !self.copy.claim(&self.volume, &checkpoint).await? {
                if self.copy.checkpoint(checkpoint.number()).await?.is_some() {
                    return Err(BackupError::Foreign);
                }
                existing = Existing::Replace;
            }
        }
        self.copy.add(&self.volume, &checkpoint, existing).await?;
        debug!(ledger = checkpoint.number(), "checkpoint copied");
        Ok(checkpoint)
    }
}
