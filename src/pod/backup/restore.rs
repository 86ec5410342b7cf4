//! Restores a validator's history archive from the backup. Nothing here writes to the object store.
//!
//! 1. [`read`] compares the backup with the last ledger on the volume. The pod reports the result, and the operator
//!    uses the reports of all validators to plan which ledger the network resumes from.
//! 2. If the plan uses the backup, [`Backup::restore`] downloads the necessary files into the archive on the volume.
//!    stellar-core later catches up from there.
//!
//! An empty volume normally needs only the newest checkpoint. A volume that already has a ledger must *replay* every
//! later ledger, so it also needs the headers and transactions of all checkpoints in between.

use std::collections::BTreeSet;
use std::iter::StepBy;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime};

use axum::body::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use object_store::PutMode;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::archive::{Archive, Checkpoint, MAX_CONCURRENT_REQUESTS, headers_path};
use super::backfill::REFILL_MARKER;
use super::extent::{HEADERS_DIR, block_containing};
use super::headers::{Headers, checkpoint_containing};
use super::sets::SetKind;
use super::{Backup, BackupError, clear_error, retry_delay};
use crate::crd::BackupUrl;
use crate::ledger::Ledger;
use crate::ledger::backup::{BackupContents, Name, Progress};
use crate::pod::history::layout::checkpoint_path;
use crate::util::clock;

/// The time limit for finding the newest checkpoint. A hanging store delays a joining validator by this long.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for reading the newest checkpoint and comparing it with the volume.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time spent checking the files to replay, which may span years. The restore itself checks the remainder.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(10);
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

/// How the backup's history relates to the volume's.
#[derive(PartialEq)]
enum Relation {
    /// The histories agree, or the volume has nothing that contradicts the backup.
    Compatible,
    /// The backup belongs to another network, or to the other side of a fork.
    Foreign,
    /// The backup has no headers that reach back to the volume's ledger.
    OutOfReach,
}

/// A file that is damaged in the backup, and whose repair a restore is waiting for.
struct DamagedFile {
    path: String,
    /// The file's size on the volume when the download failed. Only valid files are written, so a change means a
    /// repair.
    size_on_volume: Option<u64>,
}

impl Backup {
    /// Compares the backup with the volume. See the free function [`read`].
    pub(super) async fn read(
        &self,
        passphrase: Option<&str>,
        volume_ledger: Option<Ledger>,
        now: SystemTime,
    ) -> Result<BackupContents, BackupError> {
        let listing = timeout(LIST_TIMEOUT, self.remote.newest_checkpoint()).await;
        let Some(number) = listing.map_err(|_| BackupError::Timeout)?? else {
            return Ok(BackupContents::Empty);
        };

        // A volume at the genesis ledger counts as empty.
        let volume_ledger = volume_ledger.filter(|ledger| !ledger.is_genesis());
        let comparison = timeout(
            COMPARE_TIMEOUT,
            Box::pin(self.compare(number, passphrase, volume_ledger)),
        );
        let (newest, relation) = comparison.await.map_err(|_| BackupError::Timeout)??;
        match relation {
            Relation::Compatible => {}
            Relation::Foreign => return Ok(BackupContents::Foreign),
            Relation::OutOfReach => return Ok(BackupContents::OutOfReach),
        }

        let headers = &newest.headers.content;
        let backup_is_ahead = volume_ledger.is_none_or(|ledger| ledger.number < headers.last.number);
        if backup_is_ahead {
            // Running out of time is not an error.
            let precheck = timeout(PRECHECK_TIMEOUT, Box::pin(self.precheck(headers, volume_ledger)));
            precheck.await.unwrap_or(Ok(()))?;
        }

        Ok(describe_newest_checkpoint(headers, newest.state.written_at(), now))
    }

    /// Fails if a restore of `target` would lack headers or transactions, so that the operator does not plan it.
    async fn precheck(&self, target: &Headers, volume_ledger: Option<Ledger>) -> Result<(), BackupError> {
        for (path, status) in self.remote.check_files(target.tx_and_result_files().into()).await? {
            status.required(path)?;
        }

        // Damage in an older checkpoint matters only because this volume has to replay it. That gets a distinct error,
        // because the user may still be able to restore to an empty volume.
        match self.remote.precheck_replay(target, volume_ledger).await {
            Err(BackupError::Damaged(path)) if volume_ledger.is_some() => Err(BackupError::Unreplayable(path)),
            other => other,
        }
    }

    /// Reads the backup's newest checkpoint, which is `number`, and compares its history with the volume's.
    async fn compare(
        &self,
        number: u32,
        passphrase: Option<&str>,
        volume_ledger: Option<Ledger>,
    ) -> Result<(Box<Checkpoint>, Relation), BackupError> {
        let newest = self.remote.checkpoint(number).await?;
        if newest.state.content.belongs_to_other_network(passphrase) {
            return Ok((newest, Relation::Foreign));
        }

        let relation = match volume_ledger {
            None => Relation::Compatible,
            // stellar-core would replay from the volume's ledger, so the backup must contain that ledger.
            Some(ledger) if ledger.number <= newest.number() => match self.remote.contains_ledger(ledger).await? {
                Some(true) => Relation::Compatible,
                Some(false) => Relation::Foreign,
                None => Relation::OutOfReach,
            },
            // The volume is ahead and needs nothing from the backup, so only a contradiction matters.
            Some(_) => match self.volume.contains_ledger(newest.last_ledger()).await? {
                Some(false) => Relation::Foreign,
                Some(true) | None => Relation::Compatible,
            },
        };

        if relation == Relation::Compatible {
            self.remote.check_files_exist(&newest).await?;
        }
        Ok((newest, relation))
    }

    /// Fails unless the backup still ends at `ledger`. Damaged headers are left for [`Self::restore`] to report.
    pub(crate) async fn ensure_ends_at(&self, ledger: Ledger) -> Result<(), BackupError> {
        let is_unchanged = self.remote.newest_checkpoint().await? == Some(ledger.number)
            && self.remote.contains_ledger(ledger).await? != Some(false);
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
    /// The state file, which marks the checkpoint as complete, is written only after everything needed to restore it.
    /// Suppose that a restore of checkpoint 191 fails, and the user resumes from 127 instead. If 191 looked complete on
    /// the volume, the `history` sidecar would upload it, although the network has abandoned those ledgers.
    pub(super) async fn fetch(&self, planned: Ledger, volume_ledger: Option<Ledger>) -> Result<(), BackupError> {
        let Self { volume, remote } = self;
        let checkpoint = remote.checkpoint(planned.number).await?;
        if checkpoint.last_ledger() != planned {
            return Err(BackupError::Changed);
        }

        let headers = &checkpoint.headers.content;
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
        volume.advance_root_state(&checkpoint).await
    }
}

/// Returns the checkpoints before `target` that stellar-core replays. `volume_ledger` is `None` for an empty volume.
fn checkpoints_to_replay(target: &Headers, volume_ledger: Option<Ledger>) -> StepBy<Range<u32>> {
    let first = match volume_ledger {
        Some(ledger) => checkpoint_containing(ledger.number.saturating_add(1), target.length),
        // This is `target` itself, so nothing is replayed, unless `target` is below ledger 64 and starts from genesis.
        None => target.first_needed_checkpoint(),
    };
    (first..target.last.number).step_by(target.length as usize)
}

/// Consumes the headers in `between`, and fails unless they form a hash chain from the volume's ledger to `target`.
async fn check_hash_chain(
    volume_ledger: Option<Ledger>,
    between: impl Stream<Item = Result<Headers, BackupError>> + Unpin,
    target: &Headers,
) -> Result<(), BackupError> {
    let mut chain = between.chain(stream::iter([Ok(target.clone())]));
    let mut last = volume_ledger;
    while let Some(headers) = chain.try_next().await? {
        // Each header records its predecessor's hash, so `contains_ledger` also covers the ledger before a checkpoint.
        if last.is_some_and(|last| headers.contains_ledger(last) == Some(false)) {
            return Err(BackupError::Damaged(headers_path(headers.last.number)));
        }
        last = Some(headers.last);
    }
    Ok(())
}

impl Archive {
    /// Checks the files that [`Self::add_files_to_replay`] would copy from this archive, without downloading any
    /// bucket.
    async fn precheck_replay(&self, target: &Headers, volume_ledger: Option<Ledger>) -> Result<(), BackupError> {
        // Listings come first, because they are the fastest way to find a missing file.
        for category in [SetKind::Transactions.category(), HEADERS_DIR] {
            self.check_listed(category, checkpoints_to_replay(target, volume_ledger))
                .await?;
        }

        let checked = stream::iter(checkpoints_to_replay(target, volume_ledger))
            .map(|number| self.precheck_replayed_checkpoint(number, volume_ledger.is_none()))
            .buffered(MAX_CONCURRENT_REQUESTS);
        check_hash_chain(volume_ledger, checked, target).await
    }

    /// Fails unless the directory `category` lists a file for each of `checkpoints`.
    async fn check_listed(&self, category: &'static str, checkpoints: StepBy<Range<u32>>) -> Result<(), BackupError> {
        let mut listed = BTreeSet::new();
        for number in checkpoints {
            if listed.contains(&number) {
                continue;
            }

            // A listing covers only one block of consecutive checkpoints, and `number` may begin the next block.
            listed = self.list_block(category, block_containing(number)).await?;
            if !listed.contains(&number) {
                return Err(BackupError::Damaged(checkpoint_path(category, number)));
            }
        }
        Ok(())
    }

    async fn precheck_replayed_checkpoint(&self, number: u32, volume_is_empty: bool) -> Result<Headers, BackupError> {
        let headers = self.headers(number).await?.required(headers_path(number))?.content;
        let transactions = headers.file_of_kind(SetKind::Transactions);
        self.check_file(&transactions).await?.required(transactions.path)?;

        if volume_is_empty {
            let checkpoint = self.checkpoint(number).await?;
            self.check_files_exist(&checkpoint).await?;
        }
        Ok(headers)
    }

    /// Copies from `source` the files that stellar-core replays before it reaches checkpoint `target`.
    pub(super) async fn add_files_to_replay(
        &self,
        source: &Self,
        target: &Headers,
        volume_ledger: Option<Ledger>,
    ) -> Result<(), BackupError> {
        // An empty volume gets complete checkpoints. They share bucket files, so they are copied one at a time.
        let volume_is_empty = volume_ledger.is_none();
        let concurrency = if volume_is_empty { 1 } else { MAX_CONCURRENT_REQUESTS };

        let copied = stream::iter(checkpoints_to_replay(target, volume_ledger))
            .map(|number| self.add_replayed_checkpoint(source, number, volume_is_empty))
            .buffered(concurrency);
        check_hash_chain(volume_ledger, copied, target).await
    }

    async fn add_replayed_checkpoint(
        &self,
        source: &Self,
        number: u32,
        volume_is_empty: bool,
    ) -> Result<Headers, BackupError> {
        let headers = source.headers(number).await?.required(headers_path(number))?;
        if volume_is_empty {
            self.copy_checkpoint(source, number).await?;
        } else {
            self.add_headers(source, &headers).await?;
            let transactions = headers.content.file_of_kind(SetKind::Transactions);
            self.ensure_file(source, &transactions).await?;
        }
        Ok(headers.content)
    }

    /// Copies the checkpoint before `target`. Stellar RPC needs it, because its captive core starts two ledgers back.
    pub(super) async fn add_previous_checkpoint(&self, source: &Self, target: &Headers) -> Result<(), BackupError> {
        let previous_ledger = target.previous_ledger();
        if previous_ledger.number == 0 {
            return Ok(());
        }

        let previous = source.checkpoint(previous_ledger.number).await?;
        if previous.last_ledger() != previous_ledger {
            return Err(BackupError::Damaged(headers_path(previous_ledger.number)));
        }
        self.add_checkpoint(source, &previous).await
    }
}
