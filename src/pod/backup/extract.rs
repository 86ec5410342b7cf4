//! Implements `backup copy`, which copies everything needed to restore one checkpoint to a new prefix in the store.
//!
//! An interrupted copy must not pass for an empty or a shorter backup, or a network could start on it from genesis or
//! from an earlier ledger. A checkpoint counts as present once it has its *state* file, which a normal upload therefore
//! writes last. The copy instead writes the state file first and the ledger headers last. In between, every release of
//! the operator sees a damaged newest checkpoint and refuses to use the prefix.

use std::time::Duration;

use object_store::PutMode;

use super::archive::{Archive, Checkpoint, FileStatus, headers_path, scp_file};
use super::{BackupError, none_if_damaged};
use crate::pod::history::layout::state_path;
use crate::pod_messages::Ledger;

/// The result of a finished copy.
#[derive(Debug)]
pub(crate) struct Extract {
    /// The ledger that can be restored from the new prefix.
    pub(crate) ledger: Ledger,
    pub(crate) passphrase: Option<String>,
    /// How long a restore has to wait, because the fresh files look as if validators were still writing to the prefix.
    pub(crate) idle_delay: Duration,
    /// The reason if the previous checkpoint could not be copied. Only Stellar RPC needs that checkpoint.
    pub(crate) previous_checkpoint_error: Option<BackupError>,
}

impl Archive {
    /// Copies the newest checkpoint of `source` that ends at or before ledger `limit` into this archive.
    ///
    /// This archive must be empty, or contain an earlier attempt to copy the same checkpoint, which is then resumed.
    pub(crate) async fn extract(&self, source: &Self, limit: Option<u32>) -> Result<Extract, BackupError> {
        let newest_at_destination = self.newest_checkpoint().await?;
        let number_to_copy = match (limit, newest_at_destination) {
            (Some(limit), _) => source.newest_checkpoint_up_to(limit).await?,
            // Finish the same checkpoint, even if the source has grown since.
            (None, Some(number)) if self.is_interrupted_copy(number).await? => number,
            (None, _) => source.newest_checkpoint().await?.ok_or(BackupError::Empty)?,
        };
        if newest_at_destination.is_some_and(|newest| newest != number_to_copy) {
            return Err(BackupError::Occupied);
        }

        let checkpoint = source.checkpoint(number_to_copy).await?;
        source.check_files_exist(&checkpoint).await?;
        let is_resuming = newest_at_destination.is_some();
        self.reserve(&checkpoint, is_resuming).await?;

        self.copy_files_for_restore(source, &checkpoint, number_to_copy).await?;
        let headers = &checkpoint.headers.content;
        let previous_checkpoint_error = match Box::pin(self.add_previous_checkpoint(source, headers)).await {
            Ok(()) => None,
            Err(error @ BackupError::Damaged(_)) => Some(error),
            Err(error) => return Err(error),
        };

        // The root state file points readers to the newest checkpoint. The headers then complete the copy.
        self.advance_root_state(&checkpoint).await?;
        self.add_headers(source, &checkpoint.headers).await?;

        Ok(Extract {
            ledger: headers.last,
            idle_delay: headers.max_publish_interval(),
            passphrase: checkpoint.state.content.passphrase,
            previous_checkpoint_error,
        })
    }

    /// Returns `true` if checkpoint `number` lacks its headers, which a copy writes last.
    async fn is_interrupted_copy(&self, number: u32) -> Result<bool, BackupError> {
        Ok(matches!(self.headers(number).await?, FileStatus::Missing))
    }

    /// Copies the files that an empty volume needs to restore checkpoint `number`, except the root state and headers.
    ///
    /// Below ledger 64, a restore replays from genesis. With accelerated time, that spans several short checkpoints.
    async fn copy_files_for_restore(
        &self,
        source: &Self,
        checkpoint: &Checkpoint,
        number: u32,
    ) -> Result<(), BackupError> {
        self.ensure_files(source, checkpoint.required_files()).await?;
        // A restore does not need the consensus (SCP) messages, so their file may be missing or damaged.
        none_if_damaged(self.ensure_file(source, &scp_file(number)).await)?;

        let volume_ledger = None;
        Box::pin(self.add_files_to_replay(source, &checkpoint.headers.content, volume_ledger)).await?;
        Ok(())
    }

    /// Returns the last checkpoint that ends at or before ledger `limit`, even if its state file is lost.
    async fn newest_checkpoint_up_to(&self, limit: u32) -> Result<u32, BackupError> {
        let newest = self.newest_checkpoint().await?.ok_or(BackupError::Empty)?;
        if newest <= limit {
            return Ok(newest);
        }

        // The newest `surviving` state file may belong to an earlier checkpoint than the user asked for. It only
        // supplies a known boundary and the checkpoint length, with which `limit` is rounded down to a boundary.
        let surviving = self.newest_state(limit).await?.ok_or(BackupError::BeginsAfter(limit))?;
        let headers = self.headers(surviving).await?.required(headers_path(surviving))?;
        Ok(limit - (limit - surviving) % headers.content.length)
    }

    /// Reserves the prefix by writing the checkpoint's state file and then the *origin* file, which names the first
    /// checkpoint of a backup. `is_resuming` means that the prefix already has a state for this checkpoint number.
    ///
    /// Fails if the prefix is in use by anything other than an earlier attempt to copy the same checkpoint.
    async fn reserve(&self, checkpoint: &Checkpoint, is_resuming: bool) -> Result<(), BackupError> {
        let ledger = checkpoint.last_ledger();
        // An origin file that names this very ledger comes from an earlier attempt. Without an origin file, the headers
        // must be missing too: a copy writes them last, so they would belong to another writer.
        let is_reserved_by_this_copy = self.has_origin(ledger).await?;
        let is_free = matches!(self.origin().await?, FileStatus::Missing)
            && matches!(self.headers(ledger.number).await?, FileStatus::Missing);
        if !is_reserved_by_this_copy && !is_free {
            return Err(BackupError::Occupied);
        }

        // `PutMode::Create` never replaces a file, so reading the file back shows whether another writer came first.
        // `set_origin` does that for the origin file.
        let state = &checkpoint.state.bytes;
        if !is_resuming {
            self.write(&state_path(ledger.number), state.clone(), PutMode::Create)
                .await?;
        }
        let stored_state = self.state(ledger.number).await?.valid();
        if stored_state.is_none_or(|stored| stored.bytes != *state) {
            return Err(BackupError::Occupied);
        }
        if !is_reserved_by_this_copy && !self.set_origin(ledger, PutMode::Create).await? {
            return Err(BackupError::Occupied);
        }

        Ok(())
    }
}
