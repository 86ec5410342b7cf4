//! Copies older checkpoints between the archive on a validator's volume and its backup in the object store.
//!
//! A new backup begins at the newest checkpoint, and a restore fetches only what stellar-core needs to start. The older
//! history follows in the background. A [`Walk`] visits the checkpoints from newest to oldest and:
//!
//! - Uploads those that the backup lacks, if they are *linked* to the backup. Each ledger header has the hash of the
//!   previous ledger, so checkpoint 127 is linked if the backup's header of ledger 128 matches the volume's ledger 127.
//! - After a restore, downloads those that the volume lacks. This is called a *refill*.
//!
//! A walk compares directory listings, and reads only the checkpoints that one side lacks. A checkpoint that it cannot
//! upload is left as a *hole*, which another validator may be able to fill.
//!
//! A checkpoint counts as present once it has its *state* file, which is written after all its other files.

use std::collections::BTreeSet;
use std::time::Duration;

use object_store::ObjectStoreExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use super::archive::{Archive, headers_path};
use super::extent::{STATES_DIR, block_containing};
use super::headers::Headers;
use super::{Backup, BackupError};
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::Progress;
use crate::pod_messages::diagnostics::Capacity;

/// A restore creates this file on the volume to request a refill.
pub(super) const REFILL_MARKER: &str = ".well-known/refill";
/// The delay after a walk that left history missing. It doubles with each such walk, up to [`WALK_INTERVAL`].
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(30);
/// The interval between walks while nothing is missing.
const WALK_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The share of the volume's bytes and inodes that a refill leaves free for stellar-core.
const MIN_FREE_PERCENT: u128 = 10;

/// Schedules walks, and runs them in time slices.
pub(super) struct Backfill<'a> {
    backup: &'a Backup,
    /// How many ledgers the volume keeps, if its archive is pruned. A refill goes back no further.
    kept_ledgers: Option<u32>,
    progress: &'a watch::Sender<Progress>,
    unfinished_walk: Option<Walk>,
    /// The `tip` that was passed to the last call of [`Self::run_until`].
    last_seen_tip: u32,
    next_walk_at: Instant,
    retry_delay: Duration,
}

/// One pass over all checkpoints, from newest to oldest.
#[derive(Default)]
struct Walk {
    /// The checkpoint that the walk has reached, but not yet dealt with. Each step moves it to the next older one.
    current: u32,
    checkpoint_length: u32,
    /// The ledger that `current` must end with, according to the headers that the previous step uploaded. If this is
    /// `None`, `upload_headers` has to look up that ledger's hash in the backup.
    expected_ledger: Option<Ledger>,
    /// The oldest checkpoint on either side, where the walk ends.
    oldest: u32,
    /// The oldest ledger to download, or `None` if the volume is not being refilled.
    refill_from: Option<u32>,
    /// The [block of 65,536 ledgers](block_containing) whose checkpoints are listed in `in_backup` and `on_volume`.
    listed_block: Option<u32>,
    in_backup: BTreeSet<u32>,
    on_volume: BTreeSet<u32>,
    /// The newest checkpoint that was found to be missing or damaged in the backup.
    newest_hole: Option<u32>,
    /// Counts only the checkpoints that the volume has. A checkpoint that both sides lack is just a hole.
    failed_uploads: u32,
    failed_downloads: u32,
}

/// The result of trying to upload one checkpoint.
struct UploadOutcome {
    /// Whether the backup now has the whole checkpoint.
    is_complete: bool,
    /// The last ledger of the next older checkpoint. It is known whenever the headers are in the backup, so the walk
    /// can continue past a checkpoint whose other files are damaged.
    older_ledger: Option<Ledger>,
}

impl UploadOutcome {
    const NOTHING_UPLOADED: Self = Self {
        is_complete: false,
        older_ledger: None,
    };
}

/// The result of trying to upload a checkpoint's ledger headers.
enum HeadersUpload {
    /// Nothing was written, because the hash chain does not link the checkpoint to the backup.
    Unlinked,
    /// Another validator has uploaded the whole checkpoint since the backup was listed.
    AlreadyComplete(Headers),
    /// The headers are in the backup, and the other files have yet to follow.
    Added(Headers),
}

impl<'a> Backfill<'a> {
    pub(super) fn new(backup: &'a Backup, kept_ledgers: Option<u32>, progress: &'a watch::Sender<Progress>) -> Self {
        Self {
            backup,
            kept_ledgers,
            progress,
            unfinished_walk: None,
            last_seen_tip: 0,
            next_walk_at: Instant::now(),
            retry_delay: INITIAL_RETRY_DELAY,
        }
    }

    /// Continues the current walk, or starts a walk that is due. Pauses after the first step that ends past `deadline`.
    ///
    /// `tip` is the newest checkpoint that both the volume and the backup have.
    pub(super) async fn run_until(&mut self, tip: &Headers, deadline: Instant) -> Result<(), BackupError> {
        self.reschedule_for_tip(tip);

        let mut walk = match self.unfinished_walk.take() {
            Some(walk) => walk,
            None if Instant::now() < self.next_walk_at => return Ok(()),
            None => self.start_walk(tip).await?,
        };
        while !walk.is_finished() {
            let result = Box::pin(walk.step(self.backup)).await;
            self.progress.send_modify(|progress| walk.report(progress));
            if result.is_err() || Instant::now() >= deadline {
                self.unfinished_walk = Some(walk);
                return result;
            }
        }

        self.finish_walk(&walk).await
    }

    /// Records the tip, and makes a walk due at once if the backup may have a hole that no walk has seen.
    fn reschedule_for_tip(&mut self, tip: &Headers) {
        // The uploader checks only the tip and the checkpoint before it. If the tip has moved by more than two
        // checkpoints, a checkpoint in between may be missing.
        let may_have_new_hole = tip.last.number.saturating_sub(self.last_seen_tip) > 2 * tip.length;
        let oldest_backed_up_ledger = self.progress.borrow().first;
        let has_walk_result = oldest_backed_up_ledger.is_some();
        if may_have_new_hole || !has_walk_result {
            self.next_walk_at = Instant::now();
            self.retry_delay = INITIAL_RETRY_DELAY;
        }
        self.last_seen_tip = tip.last.number;
    }

    /// Schedules an early retry if history is still missing, and removes the marker of a completed refill.
    async fn finish_walk(&mut self, walk: &Walk) -> Result<(), BackupError> {
        let reaches_genesis = walk.first_contiguous_ledger() <= 1;
        if !reaches_genesis || walk.failed_downloads > 0 {
            // `reschedule_for_tip` may have made the next walk due already.
            self.next_walk_at = self.next_walk_at.min(Instant::now() + self.retry_delay);
            self.retry_delay = WALK_INTERVAL.min(self.retry_delay * 2);
        }

        let is_refill_complete = walk.refill_from.is_some() && walk.failed_downloads == 0;
        if is_refill_complete {
            self.backup.volume.store.delete(&REFILL_MARKER.into()).await?;
            info!("finished downloading the older history from the backup to the volume");
        }
        Ok(())
    }

    async fn start_walk(&mut self, tip: &Headers) -> Result<Walk, BackupError> {
        let Backup { volume, remote } = self.backup;
        let newest = tip.last.number;

        // Pruning may have deleted files that the archive still remembers as valid.
        volume.clear_check_cache().await;

        let oldest_on_volume = volume.oldest_state().await?.unwrap_or(newest);
        let oldest_in_backup = remote.oldest_state().await?.unwrap_or(newest);
        let refill_from = if volume.size(REFILL_MARKER).await?.is_some() {
            Some(self.kept_ledgers.map_or(0, |kept| newest.saturating_sub(kept)))
        } else {
            None
        };

        self.next_walk_at = Instant::now() + WALK_INTERVAL;
        Ok(Walk {
            current: newest,
            checkpoint_length: tip.length,
            oldest: oldest_on_volume.min(oldest_in_backup),
            refill_from,
            ..Walk::default()
        })
    }
}

impl Walk {
    fn is_finished(&self) -> bool {
        self.current < self.oldest
    }

    /// Returns the oldest ledger from which the backup is so far known to have no hole.
    fn first_contiguous_ledger(&self) -> u32 {
        self.newest_hole.unwrap_or(self.current).saturating_add(1)
    }

    /// Reports from which ledger the backup has no hole (`progress.first`), and how many uploads have failed.
    ///
    /// Each walk begins at the newest checkpoint, so its early results would make the backup appear to shrink. The
    /// previous value therefore stays until this walk has gone further back, found a hole or finished.
    fn report(&self, progress: &mut Progress) {
        let first = self.first_contiguous_ledger();
        let is_final = self.is_finished() || self.newest_hole.is_some();
        if is_final || progress.first.is_none_or(|reported| first < reported) {
            progress.first = Some(first);
        }

        if self.is_finished() {
            progress.uncopied = self.failed_uploads;
        }
    }

    /// Visits one checkpoint. After an error, the next call visits the same checkpoint again.
    ///
    /// Normally, the backup has the checkpoint, and nothing is copied unless a refill needs it on the volume. A
    /// checkpoint that the backup lacks is uploaded, and becomes a hole if the upload is incomplete.
    async fn step(&mut self, backup: &Backup) -> Result<(), BackupError> {
        let number = self.current;
        let block = block_containing(number);
        if self.listed_block != Some(block) {
            self.in_backup = backup.remote.list_block(STATES_DIR, block).await?;
            self.on_volume = backup.volume.list_block(STATES_DIR, block).await?;
            self.listed_block = Some(block);
        }

        let is_on_volume = self.on_volume.contains(&number);
        if self.in_backup.contains(&number) {
            let needs_download = !is_on_volume && self.refill_from.is_some_and(|first| first <= number);
            if needs_download && !self.download(backup).await? {
                self.failed_downloads += 1;
            }
            self.expected_ledger = None;
        } else {
            let outcome = self.upload(backup, is_on_volume).await?;
            if !outcome.is_complete {
                self.newest_hole.get_or_insert(number);
                self.failed_uploads += u32::from(is_on_volume);
            }
            self.expected_ledger = outcome.older_ledger;
        }

        self.current = number.saturating_sub(self.checkpoint_length);
        Ok(())
    }

    /// Uploads as much of the current checkpoint as possible. Fails only if the whole store is down.
    async fn upload(&self, backup: &Backup, is_on_volume: bool) -> Result<UploadOutcome, BackupError> {
        // `is_on_volume` only says whether the volume has the state file, so the headers may be there regardless.
        // Headers alone cannot fill the hole, but can link older checkpoints across it. They are tried only if the
        // previous step has extended the hash chain up to this checkpoint (`expected_ledger`).
        if !is_on_volume && self.expected_ledger.is_none() {
            return Ok(UploadOutcome::NOTHING_UPLOADED);
        }

        let headers = match self.upload_headers(backup).await {
            Ok(HeadersUpload::Added(headers)) => headers,
            Ok(HeadersUpload::AlreadyComplete(headers)) => {
                return Ok(UploadOutcome {
                    is_complete: true,
                    older_ledger: Some(headers.previous_ledger()),
                });
            }
            Ok(HeadersUpload::Unlinked) => return Ok(UploadOutcome::NOTHING_UPLOADED),
            Err(error) => {
                skip_checkpoint(&backup.remote, self.current, &error).await?;
                return Ok(UploadOutcome::NOTHING_UPLOADED);
            }
        };

        let result = self.upload_other_files(backup, &headers).await;
        if let Err(error) = &result {
            skip_checkpoint(&backup.remote, self.current, error).await?;
        }
        Ok(UploadOutcome {
            is_complete: result.is_ok(),
            older_ledger: Some(headers.previous_ledger()),
        })
    }

    /// Uploads the headers of the current checkpoint, if they belong to the backup's history.
    async fn upload_headers(&self, backup: &Backup) -> Result<HeadersUpload, BackupError> {
        let Backup { volume, remote } = backup;
        let number = self.current;
        // Only the next newer checkpoint can provide the link. Either the previous step has uploaded its headers
        // (`expected_ledger`), or the backup must already have that checkpoint.
        if self.expected_ledger.is_none() && !self.may_have_successor_in_backup() {
            return Ok(HeadersUpload::Unlinked);
        }

        let headers = volume.headers(number).await?.required(headers_path(number))?;
        let last = headers.content.last;
        // `None` means that the backup has no hash for `last`, and so no link.
        let is_linked = self.expected_ledger == Some(last) || remote.matches_hash_of(last).await? == Some(true);
        if !is_linked {
            return Ok(HeadersUpload::Unlinked);
        }
        if remote.has_state(number).await? {
            return Ok(HeadersUpload::AlreadyComplete(headers.content));
        }

        remote.add_headers(volume, &headers).await?;
        Ok(HeadersUpload::Added(headers.content))
    }

    /// Completes the current checkpoint, whose `headers` are already in the backup.
    async fn upload_other_files(&self, backup: &Backup, headers: &Headers) -> Result<(), BackupError> {
        let Backup { volume, remote } = backup;
        let result = remote.copy_checkpoint(volume, self.current).await;
        if matches!(result, Err(BackupError::Damaged(_))) {
            // With the transactions, a restore can still replay across the hole.
            remote.add_transactions_and_results(volume, headers).await?;
        }
        result
    }

    /// Returns `true` if the backup has the next newer checkpoint, or if the current listing does not cover it.
    fn may_have_successor_in_backup(&self) -> bool {
        let successor = self.current.saturating_add(self.checkpoint_length);
        self.in_backup.contains(&successor) || self.listed_block != Some(block_containing(successor))
    }

    /// Downloads the current checkpoint to the volume. Returns `false` if the checkpoint had to be skipped.
    ///
    /// If the volume is nearly full, this also ends the refill for the rest of this walk.
    async fn download(&mut self, backup: &Backup) -> Result<bool, BackupError> {
        let Backup { volume, remote } = backup;
        if !has_free_space(volume) {
            warn!("the volume is too full to download older history from the backup: raise spec.storage.size");
            self.refill_from = None;
            return Ok(false);
        }

        let Err(error) = volume.copy_checkpoint(remote, self.current).await else {
            return Ok(true);
        };
        if matches!(error, BackupError::Damaged(_)) {
            self.newest_hole.get_or_insert(self.current);
        }
        skip_checkpoint(remote, self.current, &error).await?;
        Ok(false)
    }
}

/// Logs that a checkpoint could not be copied. Fails if the whole store is down, so that the step is retried instead.
async fn skip_checkpoint(remote: &Archive, checkpoint: u32, error: &BackupError) -> Result<(), BackupError> {
    let is_store_or_tls_error = matches!(error, BackupError::Store(_) | BackupError::UnknownAuthority);
    if is_store_or_tls_error {
        // This request only tests whether the store still responds.
        remote.newest_checkpoint().await?;
    }

    warn!(checkpoint, %error, "skipped an old checkpoint that could not be copied between the volume and the backup");
    Ok(())
}

/// Returns `true` if the volume has enough free bytes and inodes for a refill, or if they cannot be measured.
fn has_free_space(volume: &Archive) -> bool {
    let Some(directory) = &volume.directory else {
        return true;
    };
    let Ok(stats) = rustix::fs::statvfs(directory) else {
        return true;
    };

    let blocks = Capacity {
        free: stats.f_bavail,
        total: stats.f_blocks,
    };
    let inodes = Capacity {
        free: stats.f_favail,
        total: stats.f_files,
    };
    [blocks, inodes].into_iter().all(|capacity| {
        capacity
            .percent_free()
            .is_none_or(|percent| percent >= MIN_FREE_PERCENT)
    })
}
