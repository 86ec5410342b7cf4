//! Restores a validator's history archive from the backup. Nothing here writes to the object store.
//!
//! 1. [`read`] compares the backup with the last ledger on the volume. The pod reports the result, and the operator
//!    uses the reports of all validators to plan which ledger the network resumes from.
//! 2. If the plan uses the backup, [`Backup::restore`] downloads the necessary files into the archive on the volume.
//!    stellar-core later catches up from there.
//!
//! An empty volume normally needs only the newest checkpoint. A volume that already has a ledger must *replay* every
//! later ledger, so it also needs the headers and transactions of all checkpoints in between.

mod comparison;
mod replay;

use std::path::Path;
use std::time::{Duration, SystemTime};

use axum::body::Bytes;
use object_store::PutMode;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::backfill::REFILL_MARKER;
use super::headers::Headers;
use super::{Backup, BackupError, clear_error, retry_delay};
use crate::crd::BackupUrl;
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::{BackupContents, Name, Progress};
use crate::util::clock;

/// How often a download reports its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Compares the backup with the volume, and returns the result to report to the operator.
///
/// An error is logged and becomes part of the result. The second value names the variable or file that caused it.
pub(crate) async fn read(
    url: &BackupUrl,
    directory: &Path,
    passphrase: Option<&str>,
    volume_ledger: Option<Ledger>,
) -> (BackupContents, Option<Name>) {
    let result = Box::pin(async {
        let backup = Backup::open(url, directory)?;
        backup.read(passphrase, volume_ledger, clock::now().into()).await
    })
    .await;
    let error = match result {
        Ok(contents) => return (contents, None),
        Err(error) => error,
    };

    println!("the backup {url} cannot be read: {error}");
    let contents = match error {
        BackupError::Setting(_) => BackupContents::Misconfigured,
        BackupError::Unreplayable(_) => BackupContents::OutOfReach,
        _ => BackupContents::Unreadable,
    };
    (contents, error.culprit())
}

/// Describes a usable backup: its last ledger, and the seconds until the next checkpoint is overdue (`rests_in`).
///
/// Until then, the validators that wrote the backup may still be running, so the operator does not restore from it.
pub(super) fn describe_newest_checkpoint(newest: &Headers, written_at: SystemTime, now: SystemTime) -> BackupContents {
    let age = now.duration_since(written_at).unwrap_or_default();
    BackupContents::Holds {
        ledger: newest.last,
        rests_in: newest.max_publish_interval().saturating_sub(age).as_secs(),
    }
}

/// A file that is damaged in the backup, and whose repair a restore is waiting for.
struct DamagedFile {
    path: String,
    /// The file's size on the volume when the download failed. Only valid files are written, so a change means a
    /// repair.
    size_on_volume: Option<u64>,
}

impl Backup {
    /// Fails unless the backup still ends at `ledger`. Damaged headers are left for [`Self::restore`] to report.
    pub(crate) async fn ensure_ends_at(&self, ledger: Ledger) -> Result<(), BackupError> {
        // `Some(false)` means a different hash, and `None` that the hash cannot be read.
        let is_unchanged = self.remote.newest_checkpoint().await? == Some(ledger.number)
            && self.remote.matches_hash_of(ledger).await? != Some(false);
        if !is_unchanged {
            return Err(BackupError::Changed);
        }
        Ok(())
    }

    /// Downloads everything that stellar-core needs to reach the `planned` ledger.
    ///
    /// A missing or damaged file is reported in `progress`, and retried until it has been repaired.
    pub(crate) async fn restore(
        &self,
        planned: Ledger,
        volume_ledger: Option<Ledger>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), BackupError> {
        self.report_bytes_fetched(progress);

        let mut damaged_file: Option<DamagedFile> = None;
        loop {
            let bytes_before = self.remote.bytes_read();
            let mut attempt = Box::pin(self.fetch(planned, volume_ledger));
            let result = loop {
                if let Ok(result) = timeout(PROGRESS_INTERVAL, &mut attempt).await {
                    break result;
                }
                self.report_download_progress(damaged_file.as_ref(), progress).await?;
            };

            let Err(error @ BackupError::Damaged(path)) = &result else {
                return result;
            };
            damaged_file = Some(DamagedFile {
                path: path.clone(),
                size_on_volume: self.volume.size(path).await?,
            });

            println!(
                "the restore is waiting for you to repair the backup (docs/backup.md, \"A damaged file\"): {error}"
            );
            progress.send_modify(|progress| error.record_in(progress));
            // Stores charge for traffic, so the delay grows with the size of the failed download.
            sleep(retry_delay(self.remote.bytes_read() - bytes_before)).await;
        }
    }

    /// Reports on a running attempt. `damaged_file` is the file on which the previous attempt failed.
    async fn report_download_progress(
        &self,
        damaged_file: Option<&DamagedFile>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), BackupError> {
        println!(
            "{:.1} MB fetched from the backup so far",
            self.remote.bytes_read() as f64 / 1e6
        );
        self.report_bytes_fetched(progress);

        // The attempt may run for a long time, so stop reporting the damage as soon as the file has arrived.
        if let Some(file) = damaged_file
            && self.volume.size(&file.path).await? != file.size_on_volume
        {
            progress.send_modify(clear_error);
        }
        Ok(())
    }

    fn report_bytes_fetched(&self, progress: &watch::Sender<Progress>) {
        progress.send_modify(|progress| progress.fetched = Some(self.remote.bytes_read()));
    }

    /// Makes one attempt at the download. Files left by an earlier attempt are checked and reused.
    ///
    /// `add_checkpoint` marks the checkpoint as complete, so it runs only after the files to replay have arrived.
    /// Suppose that a restore of checkpoint 191 fails, and the user resumes from 127 instead. If 191 looked complete on
    /// the volume, the `history` sidecar would upload it, although the network has abandoned those ledgers.
    pub(super) async fn fetch(&self, planned: Ledger, volume_ledger: Option<Ledger>) -> Result<(), BackupError> {
        let Self { volume, remote } = self;
        let checkpoint = remote.checkpoint(planned.number).await?;
        if checkpoint.last_ledger() != planned {
            return Err(BackupError::Changed);
        }

        let headers = &checkpoint.headers.content;
        // From here on, `None` stands for an empty volume, which includes a volume at the genesis ledger.
        let volume_ledger = volume_ledger.filter(|ledger| !ledger.is_genesis());
        Box::pin(volume.add_files_to_replay(remote, headers, volume_ledger)).await?;
        volume.add_checkpoint(remote, &checkpoint).await?;
        if let Err(error) = Box::pin(volume.add_previous_checkpoint(remote, headers)).await {
            println!(
                "failed to download the previous checkpoint, so Stellar RPC might not start until the next \
                 checkpoint: {error}"
            );
        }

        // The marker makes the `history` sidecar download the older checkpoints in the background.
        volume.write(REFILL_MARKER, Bytes::new(), PutMode::Overwrite).await?;
        // The root state is the file in which stellar-core looks up an archive's newest checkpoint.
        volume.advance_root_state(&checkpoint).await
    }
}
