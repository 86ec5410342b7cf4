//! Checks and copies the older checkpoints that a restore needs besides its `target` checkpoint.
//!
//! stellar-core *replays* every ledger after `volume_ledger`, the last ledger on the volume. It needs the headers and
//! transactions of those ledgers, and their hashes must form a chain. A checkpoint has the number of its last ledger.
//!
//! An empty volume (`None`) instead loads the ledger entries at `target` from that checkpoint's *bucket* files. Only if
//! `target` is below ledger 64 does it replay from genesis. Such a target can have predecessors, because a network with
//! accelerated time has checkpoints of 8 ledgers: restoring checkpoint 23 then needs 7 and 15 too.

use std::collections::BTreeSet;
use std::iter::StepBy;
use std::ops::Range;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};

use crate::pod::backup::BackupError;
use crate::pod::backup::archive::{Archive, MAX_CONCURRENT_REQUESTS, headers_path};
use crate::pod::backup::extent::{HEADERS_DIR, block_containing};
use crate::pod::backup::headers::{Headers, checkpoint_containing};
use crate::pod::backup::sets::SetKind;
use crate::pod::history::layout::checkpoint_path;
use crate::pod_messages::Ledger;

/// Returns the checkpoints before `target` that stellar-core replays. `volume_ledger` is `None` for an empty volume.
fn checkpoints_to_replay(target: &Headers, volume_ledger: Option<Ledger>) -> StepBy<Range<u32>> {
    let first = match volume_ledger {
        Some(ledger) => checkpoint_containing(ledger.number.saturating_add(1), target.length),
        // The network's first checkpoint for a replay from genesis. Otherwise `target`, which makes the range empty.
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
        // The headers have the hashes of their own ledgers and of the ledger just before them. `None` means that `last`
        // is outside that range, as for a volume that is past `target` and replays nothing.
        if last.is_some_and(|last| headers.matches_hash_of(last) == Some(false)) {
            return Err(BackupError::Damaged(headers_path(headers.last.number)));
        }
        last = Some(headers.last);
    }
    Ok(())
}

impl Archive {
    /// Checks the files that [`Self::add_files_to_replay`] would copy from this archive.
    ///
    /// Bucket files can be large, so they are not downloaded and merely have to exist.
    pub(super) async fn precheck_replay(
        &self,
        target: &Headers,
        volume_ledger: Option<Ledger>,
    ) -> Result<(), BackupError> {
        // List the directories of transactions and of headers first, which is the fastest way to find a missing file.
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
    pub(in crate::pod::backup) async fn add_files_to_replay(
        &self,
        source: &Self,
        target: &Headers,
        volume_ledger: Option<Ledger>,
    ) -> Result<(), BackupError> {
        // Before a replay from genesis, whole checkpoints are copied, because the uploader and `backup verify` accept a
        // target below ledger 64 only if all its predecessors are complete. Whole checkpoints share bucket files, so
        // they are copied one at a time.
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
    pub(in crate::pod::backup) async fn add_previous_checkpoint(
        &self,
        source: &Self,
        target: &Headers,
    ) -> Result<(), BackupError> {
        let previous_ledger = target.previous_ledger();
        let is_first_checkpoint = previous_ledger.number == 0;
        if is_first_checkpoint {
            return Ok(());
        }

        let previous = source.checkpoint(previous_ledger.number).await?;
        if previous.last_ledger() != previous_ledger {
            return Err(BackupError::Damaged(headers_path(previous_ledger.number)));
        }
        self.add_checkpoint(source, &previous).await
    }
}
