//! Brings the backup's newest checkpoint, its *tip*, up to the newest checkpoint on the validator's volume.
//!
//! All validators write to the same backup (`remote`). A writer first *claims* a checkpoint by writing its ledger
//! headers conditionally, so that only one side of a fork can succeed. A checkpoint is *safe* once every file needed to
//! restore it has been checked in the backup. `progress.ledger` reports the newest safe ledger, or 0 for none.
//!
//! A checkpoint that is damaged on the volume becomes a *hole*: only its headers, transactions and results are
//! uploaded, which keeps the hash chain intact. Another validator can complete it later.
//!
//! A restore normally needs only the tip. A *young* network, whose tip is below ledger 64, is replayed from genesis and
//! needs every checkpoint. There can be several, because accelerated time shortens checkpoints to 8 ledgers.
//!
//! A checkpoint has the number of its last ledger. *Buckets* are stellar-core's files of ledger entries.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tracing::debug;

use super::READ_BACK_INTERVAL;
use crate::pod::backup::headers::Headers;
use crate::pod::backup::{Backup, BackupError, clear_error, none_if_damaged};
use crate::pod_messages::backup::Progress;

/// How long other validators get to upload a checkpoint that is damaged on this volume, before it becomes a hole.
const HOLE_DELAY: Duration = Duration::from_secs(20);

/// Maintains the newest end of the backup. In its methods, `volume_end` is the newest checkpoint on the volume, and
/// `backup_end` is the newest checkpoint in the backup before any are appended.
pub(super) struct TipUploader<'a> {
    pub(super) backup: &'a Backup,
    pub(super) progress: &'a watch::Sender<Progress>,
    /// The volume's newest checkpoint, once it is safe.
    pub(super) safe: Option<Headers>,
    /// When the earlier checks were last discarded, so that later damage to the backup's files is noticed.
    pub(super) checks_reset_at: Instant,
}

impl TipUploader<'_> {
    /// Makes the volume's newest checkpoint safe, unless it is already known to be.
    pub(super) async fn advance(&mut self) -> Result<(), BackupError> {
        if self.checks_reset_at.elapsed() >= READ_BACK_INTERVAL {
            self.backup.remote.clear_check_cache().await;
            self.safe = None;
            self.checks_reset_at = Instant::now();
        }

        // After an error, `self.safe` stays `None`, so that the next round checks the backup again.
        let already_safe = self.safe.take();
        let no_limit = u32::MAX;
        let Some(volume_end) = self.backup.volume.newest_state(no_limit).await? else {
            self.safe = already_safe;
            return Ok(());
        };
        self.safe = match already_safe {
            Some(safe) if safe.last.number == volume_end => Some(safe),
            _ => Box::pin(self.upload(volume_end)).await?,
        };
        Ok(())
    }

    /// Uploads everything up to `volume_end`, and returns that checkpoint's headers.
    ///
    /// Returns `None` if another writer came first. The next round then compares the volume with the backup again.
    async fn upload(&self, volume_end: u32) -> Result<Option<Headers>, BackupError> {
        let mut backup_end = self.backup.remote.newest_checkpoint().await?;
        if backup_end.is_none() {
            // The backup is empty, so any range of ledgers that was reported earlier is no longer safe.
            self.progress.send_modify(|progress| {
                progress.ledger = 0;
                progress.first = None;
            });
            backup_end = Box::pin(self.backup.upload_first_checkpoint(volume_end)).await?;
        }
        let Some(backup_end) = backup_end else { return Ok(None) };

        // From here on, `tip` is the newest checkpoint that both archives have. It is below `backup_end` if other
        // validators are ahead of this volume.
        let common = self.backup.last_common_checkpoint(volume_end, backup_end).await;
        let mut tip = common.inspect_err(|error| self.reset_safe_ledger_if_damaged(error))?;
        self.progress
            .send_modify(|progress| progress.is_stale = tip.is_far_behind(volume_end));

        self.repair_and_append(&mut tip, volume_end, backup_end).await?;

        self.progress.send_modify(clear_error);
        if tip.last.number != volume_end {
            return Ok(None);
        }
        Ok(Some(tip))
    }

    /// Makes `tip` safe, uploads the volume's checkpoints after it, and makes the new tip safe.
    ///
    /// The old tip is repaired first, because new checkpoints share its bucket files. If that repair fails, the upload
    /// goes ahead anyway. This is safe because `append` ensures the buckets of each new checkpoint itself.
    async fn repair_and_append(&self, tip: &mut Headers, volume_end: u32, backup_end: u32) -> Result<(), BackupError> {
        let old_tip_result = Box::pin(self.make_safe(tip, volume_end)).await;
        if tip.last.number >= volume_end {
            return old_tip_result;
        }

        let append_result = Box::pin(self.append_all(tip, volume_end)).await;

        // A restore starts from the newest checkpoint. If the backup has a new tip, a failed repair of the old tip is
        // therefore ignored. Otherwise, that failure is still the state of the backup.
        let has_new_tip = tip.last.number > backup_end;
        let tip_result = if has_new_tip {
            Box::pin(self.make_safe(tip, volume_end)).await
        } else {
            old_tip_result
        };
        append_result.and(tip_result)
    }

    /// Uploads the checkpoints after `tip` in order, moving `tip` along. Stops early if another writer comes first.
    ///
    /// A checkpoint that is damaged on the volume waits in `holes`, and is uploaded with the next intact checkpoint. If
    /// no intact checkpoint follows, the damage is returned as an error.
    ///
    /// No checkpoint is skipped, even if the backup is far behind. A restore to a volume at an earlier ledger replays
    /// every later ledger. Also, sidecars of earlier releases assume that everything below the tip is backed up, and
    /// prune it from their volumes.
    async fn append_all(&self, tip: &mut Headers, volume_end: u32) -> Result<(), BackupError> {
        let Backup { volume, remote } = self.backup;
        let mut previous = tip.last;
        // The damaged checkpoints since `tip`, and the file that the last of them failed on.
        let mut holes = Vec::new();
        let mut damaged_file: Option<String> = None;

        while previous.number < volume_end {
            let number = previous.number.saturating_add(tip.length);
            let headers = volume.headers(number).await?.valid().ok_or(BackupError::Gap)?.content;
            if headers.previous_ledger() != previous {
                return Err(BackupError::Foreign);
            }
            previous = headers.last;

            let result = Box::pin(self.backup.append(number, &holes, damaged_file.as_deref())).await;
            match result {
                // Another history has claimed the checkpoint.
                Ok(false) => return Ok(()),
                Ok(true) => {
                    debug!(ledger = number, "checkpoint uploaded to the backup");
                    self.report_safe_if_restorable_alone(&headers, number, volume_end);
                    *tip = headers;
                    holes.clear();
                    damaged_file = None;
                }
                Err(BackupError::Damaged(path)) => {
                    // Before the first hole, give the other validators time to upload their copy. If a copy arrives,
                    // the next round continues from there.
                    if holes.is_empty() && remote.wait_for_checkpoint(number, HOLE_DELAY).await? {
                        return Ok(());
                    }
                    holes.push(number);
                    damaged_file = Some(path);
                }
                Err(error) => return Err(error),
            }
        }

        match damaged_file {
            Some(path) => Err(BackupError::Damaged(path)),
            None => Ok(()),
        }
    }

    /// Checks and repairs everything that a restore of `tip` would download, then reports the checkpoint as safe.
    async fn make_safe(&self, tip: &Headers, volume_end: u32) -> Result<(), BackupError> {
        let required_result = self.backup.repair_required_checkpoints(tip).await;
        let ledger_before_required = required_result.inspect_err(|error| self.reset_safe_ledger_if_damaged(error))?;

        // Stellar RPC also needs the checkpoint before the required checkpoints. A validator's restore does not, so
        // `tip` is safe even if this repair fails.
        let previous_result = self.backup.repair_if_present(ledger_before_required).await;
        self.report_safe(tip, volume_end);
        previous_result
    }

    /// Reports a newly uploaded checkpoint as safe, unless a restore also needs earlier checkpoints, as on a young
    /// network. The upload proves nothing about the files of those checkpoints.
    fn report_safe_if_restorable_alone(&self, checkpoint: &Headers, number: u32, volume_end: u32) {
        if checkpoint.first_needed_checkpoint() == number {
            self.report_safe(checkpoint, volume_end);
        }
    }

    fn report_safe(&self, checkpoint: &Headers, volume_end: u32) {
        self.progress.send_modify(|progress| {
            progress.ledger = checkpoint.last.number;
            progress.is_stale = checkpoint.is_far_behind(volume_end);
        });
    }

    /// Stops reporting any ledger as safe if a file is damaged, because older checkpoints may need the same file.
    fn reset_safe_ledger_if_damaged(&self, error: &BackupError) {
        if matches!(error, BackupError::Damaged(_)) {
            self.progress.send_modify(|progress| progress.ledger = 0);
        }
    }
}

impl Backup {
    /// Starts an empty backup with the oldest checkpoint that a restore of `volume_end` needs. Except on a young
    /// network, that is `volume_end` itself. Returns its number, or `None` if another writer came first.
    async fn upload_first_checkpoint(&self, volume_end: u32) -> Result<Option<u32>, BackupError> {
        let mut first = self.volume.checkpoint(volume_end).await?;
        let number = first.headers.content.first_needed_checkpoint();
        if number < volume_end {
            first = none_if_damaged(self.volume.checkpoint(number).await)?.ok_or(BackupError::Gap)?;
        }

        // The backup may have been emptied, so earlier checks of its buckets no longer count.
        self.remote.clear_check_cache().await;
        self.remote.ensure_files(&self.volume, first.bucket_files()).await?;

        // Two writers may try to start the backup at different checkpoints, so claiming the headers is not enough. They
        // first compete for a single *origin* file (`claim_origin`). That claim can expire while `claim_headers` waits,
        // so `has_origin` confirms it afterwards.
        let has_won = self.remote.claim_origin(first.last_ledger()).await?
            && self.remote.claim_headers(&self.volume, &first.headers).await?
            && self.remote.has_origin(first.last_ledger()).await?;
        if !has_won {
            return Ok(None);
        }

        self.remote.complete_checkpoint(&self.volume, &first).await?;
        Ok(Some(number))
    }

    /// Uploads a checkpoint and the `holes` that link it to the backup. Returns `false` if another history came first.
    ///
    /// Fails at once if `damaged_file` is one of the checkpoint's buckets, which saves reading that file again.
    async fn append(&self, number: u32, holes: &[u32], damaged_file: Option<&str>) -> Result<bool, BackupError> {
        let checkpoint = self.volume.checkpoint(number).await?;
        let buckets = checkpoint.bucket_files();
        if let Some(path) = damaged_file
            && buckets.iter().any(|file| file.path == path)
        {
            return Err(BackupError::Damaged(path.to_owned()));
        }
        self.remote.ensure_files(&self.volume, buckets).await?;

        for claimed in [holes, &[number]].concat() {
            let headers = self.volume.headers(claimed).await?.valid().ok_or(BackupError::Gap)?;
            if !self.remote.claim_headers(&self.volume, &headers).await? {
                return Ok(false);
            }
            if holes.contains(&claimed) {
                self.remote
                    .add_transactions_and_results(&self.volume, &headers.content)
                    .await?;
            }
        }

        self.remote.complete_checkpoint(&self.volume, &checkpoint).await?;
        Ok(true)
    }
}
