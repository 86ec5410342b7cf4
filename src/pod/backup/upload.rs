//! Uploads new checkpoints from a validator's volume to the backup in the object store.
//!
//! Every validator's `history` sidecar runs an [`Uploader`] against the same backup. In each round, [`TipUploader`]
//! brings the backup's newest checkpoint (its *tip*) up to the volume's, and [`Backfill`] then gets a time slice for
//! older history.
//!
//! A checkpoint is *safe* once every file needed to restore it has been checked in the backup, whoever uploaded it.
//! Damaged files are repaired from the volume along the way. The newest safe ledger is reported in [`Progress`].
//!
//! A checkpoint has the number of its last ledger.

mod prune_check;
mod repair;
mod tip;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};

use super::backfill::Backfill;
use super::headers::Headers;
use super::{Backup, BackupError, LazyBackup, retry_delay};
use crate::pod_messages::backup::Progress;
use tip::TipUploader;

/// How often the volume is checked for a new checkpoint.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How often the newest checkpoint's buckets (its files of ledger entries) are downloaded and checked again.
pub(super) const READ_BACK_INTERVAL: Duration = Duration::from_secs(23 * 3600);

/// Keeps the backup current. Every error is retried, because the validator's pod is not Ready if the sidecar exits.
///
/// `kept_ledgers` is the number of ledgers that the volume's archive keeps, if the archive is pruned.
pub(in crate::pod) async fn run(
    shared: Arc<LazyBackup>,
    kept_ledgers: Option<u32>,
    progress: watch::Sender<Progress>,
) -> Infallible {
    info!(url = %shared.url, "backing up the history archive");
    let backup = loop {
        match shared.get().await {
            Ok(backup) => break backup,
            Err(error) => report_error(&error, &progress),
        }
        let bytes_read = 0;
        sleep(retry_delay(bytes_read)).await;
    };

    let mut uploader = Uploader::new(backup, kept_ledgers, &progress);
    loop {
        let delay = attempt(backup, &progress, Box::pin(uploader.run_round())).await;
        sleep(delay).await;
    }
}

/// Runs `work` and reports its error, if any. Returns the delay before the next attempt, which grows with the bytes
/// that a failed attempt has read, because stores charge for traffic.
async fn attempt(
    backup: &Backup,
    progress: &watch::Sender<Progress>,
    work: impl Future<Output = Result<(), BackupError>>,
) -> Duration {
    let bytes_before = backup.bytes_read();
    let Err(error) = work.await else { return Duration::ZERO };

    report_error(&error, progress);
    retry_delay(backup.bytes_read() - bytes_before)
}

fn report_error(error: &BackupError, progress: &watch::Sender<Progress>) {
    warn!(%error, "failed to update the backup; will retry");
    progress.send_modify(|progress| error.record_in(progress));
}

pub(super) struct Uploader<'a> {
    tip: TipUploader<'a>,
    backfill: Backfill<'a>,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(backup: &'a Backup, kept_ledgers: Option<u32>, progress: &'a watch::Sender<Progress>) -> Self {
        Self {
            tip: TipUploader {
                backup,
                progress,
                safe: None,
                checks_reset_at: Instant::now(),
            },
            backfill: Backfill::new(backup, kept_ledgers, progress),
        }
    }

    /// Makes the newest checkpoint safe, then spends one [`POLL_INTERVAL`] on older checkpoints.
    ///
    /// A round with nothing to do sends no request to the object store.
    pub(super) async fn run_round(&mut self) -> Result<(), BackupError> {
        self.tip.advance().await?;

        let deadline = Instant::now() + POLL_INTERVAL;
        if let Some(safe) = self.tip.safe.clone() {
            let result = Box::pin(self.backfill_until(&safe, deadline)).await;
            if result.is_err() {
                // The caller reports this error, and only `TipUploader::upload` clears a reported error. Forget the
                // safe checkpoint, so that the next round calls `upload` even without a new checkpoint.
                self.tip.safe = None;
                return result;
            }
        }

        sleep_until(deadline).await;
        Ok(())
    }

    /// Runs the backfill, and keeps uploading new checkpoints if a large or stalled file makes it overrun `deadline`.
    async fn backfill_until(&mut self, safe: &Headers, deadline: Instant) -> Result<(), BackupError> {
        let Self { tip, backfill } = self;
        let backfill_ended = Notify::new();

        let copy_old = backfill
            .run_until(safe, deadline)
            .inspect(|_| backfill_ended.notify_one());
        let upload_new = async {
            let mut delay = POLL_INTERVAL;
            // A timeout means that the backfill is still running.
            while timeout(delay, backfill_ended.notified()).await.is_err() {
                delay = attempt(tip.backup, tip.progress, tip.advance())
                    .await
                    .max(POLL_INTERVAL);
            }
        };

        // Cancelling either future could leave a multipart upload open, so both run to completion.
        let (result, ()) = tokio::join!(copy_old, upload_new);
        result
    }
}
