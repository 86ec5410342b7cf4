//! Uploads new checkpoints from a validator's volume to the backup in the object store.
//!
//! Every validator's `history` sidecar runs an [`Uploader`] against the same backup. In each round, [`TipUploader`]
//! brings the backup's newest checkpoint (its *tip*) up to the volume's, and [`Backfill`] then gets a time slice for
//! older history. Before it adds a checkpoint, a writer *claims* it by writing its ledger headers conditionally, so
//! that only one side of a fork can succeed. The checkpoint's *state* file is written last, and marks it as complete.
//!
//! A checkpoint is *safe* once every file needed to restore it has been checked in the backup, whoever uploaded it.
//! Damaged files are repaired from the volume along the way. The newest safe ledger is reported in [`Progress`].
//!
//! A checkpoint that is damaged on the volume becomes a *hole*: only its headers, transactions and results are
//! uploaded, which keeps the hash chain intact. Another validator can complete it later.
//!
//! A restore normally needs only the tip. On a *young* network, whose tip is below ledger 64, a restore replays from
//! genesis and needs every earlier checkpoint too.
//!
//! A checkpoint has the number of its last ledger. *Buckets* are stellar-core's files of ledger state, not S3 buckets.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::archive::{Checkpoint, headers_path};
use super::backfill::Backfill;
use super::content::GzipFile;
use super::headers::Headers;
use super::{Backup, BackupError, LazyBackup, clear_error, none_if_damaged, retry_delay};
use crate::ledger::Ledger;
use crate::ledger::backup::Progress;

/// How often the volume is checked for a new checkpoint.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How often the bucket files of the newest checkpoint are downloaded and checked again.
pub(super) const READ_BACK_INTERVAL: Duration = Duration::from_secs(23 * 3600);
/// How long other validators get to upload a checkpoint that is damaged on this volume, before it becomes a hole.
const HOLE_DELAY: Duration = Duration::from_secs(20);

/// Keeps the backup current. Every error is retried, because the validator's pod is not Ready if the sidecar exits.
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
        sleep(retry_delay(0)).await;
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
                last_read_back: Instant::now(),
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

/// Maintains the newest end of the backup. In its methods, `volume_end` is the newest checkpoint on the volume.
struct TipUploader<'a> {
    backup: &'a Backup,
    progress: &'a watch::Sender<Progress>,
    /// The volume's newest checkpoint, once it is safe.
    safe: Option<Headers>,
    last_read_back: Instant,
}

impl TipUploader<'_> {
    /// Makes the volume's newest checkpoint safe, unless it is already known to be.
    async fn advance(&mut self) -> Result<(), BackupError> {
        if self.last_read_back.elapsed() >= READ_BACK_INTERVAL {
            self.backup.remote.clear_check_cache().await;
            self.safe = None;
            self.last_read_back = Instant::now();
        }

        // After an error, `self.safe` stays `None`, so that the next round checks the backup again.
        let already_safe = self.safe.take();
        let Some(volume_end) = self.backup.volume.newest_state(u32::MAX).await? else {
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

    /// Makes `tip` safe, uploads the checkpoints after it, and makes the new tip safe.
    ///
    /// The old tip is repaired first, because new checkpoints share its bucket files. The upload goes ahead even if
    /// that repair fails.
    async fn repair_and_append(&self, tip: &mut Headers, volume_end: u32, backup_end: u32) -> Result<(), BackupError> {
        let old_tip_result = Box::pin(self.make_safe(tip, volume_end)).await;
        if tip.last.number >= volume_end {
            return old_tip_result;
        }

        let append_result = Box::pin(self.append_all(tip, volume_end)).await;

        // A restore starts from the newest checkpoint, so damage in the old tip matters only while it is still the tip.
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
                    // On a young network, a restore also needs all earlier checkpoints, which `make_safe` checks.
                    let is_restorable_alone = headers.first_needed_checkpoint() == number;
                    if is_restorable_alone {
                        self.report_safe(&headers, volume_end);
                    }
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
        let previous = required_result.inspect_err(|error| self.reset_safe_ledger_if_damaged(error))?;

        // Only Stellar RPC needs the previous checkpoint, so `tip` is safe even if this repair fails.
        let previous_result = self.backup.repair_if_present(previous).await;
        self.report_safe(tip, volume_end);
        previous_result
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

        self.remote.clear_check_cache().await;
        self.remote.ensure_files(&self.volume, first.bucket_files()).await?;

        // The origin file records which history may start the backup. The claim on it can expire while this writer
        // waits to claim the headers, so the origin is checked again.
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
    /// Fails at once if the checkpoint needs `damaged_file`, which saves reading the same bad bucket again.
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

    /// Repairs all checkpoints that a validator needs to restore `tip`. Returns the ledger before the oldest of them.
    async fn repair_required_checkpoints(&self, tip: &Headers) -> Result<Ledger, BackupError> {
        let checkpoint = self.checkpoint_ending_at(tip.last).await?;
        // `add_checkpoint` skips the buckets that are cached as valid. This check removes deleted or resized buckets
        // from that cache, so that they get repaired. Its result is not needed.
        none_if_damaged(self.remote.check_files_exist(&checkpoint).await)?;
        self.remote.add_checkpoint(&self.volume, &checkpoint).await?;

        let mut previous = checkpoint.headers.content.previous_ledger();
        while previous.number >= tip.first_needed_checkpoint() {
            previous = self.repair(previous).await?;
        }

        self.remote.advance_root_state(&checkpoint).await?;
        Ok(previous)
    }

    /// Repairs the checkpoint that ends at `ledger`, unless both the backup and the volume lack it.
    ///
    /// That is not an error, because a validator that has just joined has no older checkpoints.
    async fn repair_if_present(&self, ledger: Ledger) -> Result<(), BackupError> {
        let number = ledger.number;
        if number > 0 && (self.volume.has_state(number).await? || self.remote.has_state(number).await?) {
            self.repair(ledger).await?;
        }
        Ok(())
    }

    /// Checks and repairs the backup of the checkpoint that ends at `ledger`. Returns the ledger before that
    /// checkpoint.
    async fn repair(&self, ledger: Ledger) -> Result<Ledger, BackupError> {
        let checkpoint = self.checkpoint_ending_at(ledger).await?;
        self.remote.add_checkpoint(&self.volume, &checkpoint).await?;
        Ok(checkpoint.headers.content.previous_ledger())
    }

    /// Reads a checkpoint from the backup, or else from the volume. `ledger` must belong to the backup's history.
    async fn checkpoint_ending_at(&self, ledger: Ledger) -> Result<Box<Checkpoint>, BackupError> {
        let checkpoint = match self.remote.checkpoint(ledger.number).await {
            Err(error @ BackupError::Damaged(_)) => {
                none_if_damaged(self.volume.checkpoint(ledger.number).await)?.ok_or(error)?
            }
            result => result?,
        };

        if checkpoint.last_ledger() != ledger {
            return Err(BackupError::Damaged(headers_path(ledger.number)));
        }
        Ok(checkpoint)
    }

    /// Returns `true` if the backup has a valid copy of a checkpoint, so that it can be pruned from the volume.
    ///
    /// The backup's files are read back, and repaired while the volume still has them.
    pub(crate) async fn is_backed_up(&self, number: u32) -> Result<bool, BackupError> {
        if !self.remote.has_state(number).await? {
            return Ok(false);
        }

        let result = Box::pin(self.repair_and_compare(number)).await;
        Ok(none_if_damaged(result)? == Some(true))
    }

    /// Repairs the backup of a checkpoint. Returns `true` if the backup then has the same checkpoint as the volume.
    async fn repair_and_compare(&self, number: u32) -> Result<bool, BackupError> {
        let Some(headers) = self.volume.headers(number).await?.valid() else {
            return self.are_leftovers_backed_up(number).await;
        };
        if self.remote.contains_ledger(headers.content.last).await? != Some(true) {
            return Ok(false);
        }

        self.repair(headers.content.last).await?;
        self.are_files_backed_up(&headers.content.tx_and_result_files()).await
    }

    /// Checks a checkpoint that has a state but no headers on the volume, as after an interrupted pruning.
    ///
    /// Nothing proves that the remaining files belong to the backup's history, so they are not used for repairs.
    async fn are_leftovers_backed_up(&self, number: u32) -> Result<bool, BackupError> {
        let in_backup = self.remote.checkpoint(number).await?;
        let volume_state = self.volume.state(number).await?.valid();
        let has_same_buckets =
            volume_state.is_some_and(|state| state.content.buckets == in_backup.state.content.buckets);
        let backup_lacks_state_file = in_backup.uses_root_state;
        if !has_same_buckets || backup_lacks_state_file {
            return Ok(false);
        }
        if !self.are_files_backed_up(&in_backup.required_files()).await? {
            return Ok(false);
        }

        // The backup's files match the backup's headers, but the volume's files could still differ. `GzipFile::new`
        // omits the expected hashes, which makes `are_files_backed_up` compare the two copies directly.
        let tx_and_result_files = in_backup.headers.content.tx_and_result_files();
        self.are_files_backed_up(&tx_and_result_files.map(|file| GzipFile::new(file.path)))
            .await
    }

    /// Returns `true` if the backup has an undamaged copy of each file.
    ///
    /// A file that cannot be verified against an expected hash must also equal the volume's copy, if that is readable.
    async fn are_files_backed_up(&self, files: &[GzipFile]) -> Result<bool, BackupError> {
        for file in files {
            let Some(in_backup) = self.remote.check_file(file).await?.valid() else {
                return Ok(false);
            };
            if in_backup.is_verified {
                continue;
            }

            let on_volume = self.volume.check_file(file).await?.valid();
            if on_volume.is_some_and(|content| content.hash != in_backup.hash) {
                warn!(
                    path = file.path,
                    "a file differs between the volume and the backup, so its checkpoint is not pruned"
                );
                return Ok(false);
            }
        }
        Ok(true)
    }
}
