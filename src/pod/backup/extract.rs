//! Writes what the restore of one checkpoint needs to a new prefix.
//!
//! Unlike an upload, it writes the state first and the headers last. In between, every release finds the newest checkpoint
//! of that prefix damaged, so no network begins on it or goes on from an earlier ledger.

use std::time::Duration;

use object_store::PutMode;

use super::archive::{Archive, Checkpoint, FileStatus, headers_path, scp_file};
use super::{BackupError, none_if_damaged};
use crate::ledger::Ledger;
use crate::pod::history::layout::state_path;

#[derive(Debug)]
pub(crate) struct Extract {
    pub(crate) ledger: Ledger,
    pub(crate) passphrase: Option<String>,
    /// Time for which the new prefix looks as if validators still wrote to it.
    pub(crate) idle_delay: Duration,
    /// Why it lacks the checkpoint before, in which Stellar RPC begins.
    pub(crate) previous_checkpoint_error: Option<BackupError>,
}

impl Archive {
    /// Takes the newest checkpoint up to `limit`. A second call goes on where the first ended.
    pub(crate) async fn extract(&self, from: &Self, limit: Option<u32>) -> Result<Extract, BackupError> {
        let begun = self.newest_checkpoint().await?;
        let number = match (begun, limit) {
            // The source may have grown since the interruption.
            (Some(begun), None) if matches!(self.headers(begun).await?, FileStatus::Missing) => begun,
            (_, None) => from.newest_checkpoint().await?.ok_or(BackupError::Empty)?,
            (_, Some(limit)) => from.newest_up_to(limit).await?,
        };
        if begun.is_some_and(|begun| begun != number) {
            return Err(BackupError::Occupied);
        }
        let checkpoint = from.checkpoint(number).await?;
        from.check_files_exist(&checkpoint).await?;
        self.reserve(&checkpoint, begun.is_some()).await?;
        self.ensure_files(from, checkpoint.required_files()).await?;
        none_if_damaged(self.ensure_file(from, &scp_file(number)).await)?;
        let headers = &checkpoint.headers.content;
        Box::pin(self.add_replayed(from, headers, None)).await?;
        let left_out = match Box::pin(self.add_previous(from, headers)).await {
            Err(error @ BackupError::Damaged(_)) => Some(error),
            added => added.map(|()| None)?,
        };
        self.advance_root_state(&checkpoint).await?;
        self.add_headers(from, &checkpoint.headers).await?;
        Ok(Extract {
            ledger: headers.last,
            idle_delay: headers.max_publish_interval(),
            passphrase: checkpoint.state.content.passphrase,
            previous_checkpoint_error: left_out,
        })
    }

    /// The last checkpoint that ends at or before this ledger, even if its state is lost.
    async fn newest_up_to(&self, limit: u32) -> Result<u32, BackupError> {
        let end = self.newest_checkpoint().await?.ok_or(BackupError::Empty)?;
        if end <= limit {
            return Ok(end);
        }
        let listed = self.newest_state(limit).await?.ok_or(BackupError::BeginsAfter(limit))?;
        let length = self
            .headers(listed)
            .await?
            .required(headers_path(listed))?
            .content
            .length;
        Ok(limit - (limit - listed) % length)
    }

    /// Writes the state and the origin. It fails if the prefix holds anything other than an attempt at this checkpoint.
    async fn reserve(&self, checkpoint: &Checkpoint, is_begun: bool) -> Result<(), BackupError> {
        let (last, state) = (checkpoint.last_ledger(), &checkpoint.state.bytes);
        let is_claimed = self.has_origin(last).await?;
        let is_free = matches!(self.origin().await?, FileStatus::Missing)
            && matches!(self.headers(last.number).await?, FileStatus::Missing);
        if !is_claimed && !is_free {
            return Err(BackupError::Occupied);
        }
        if !is_begun {
            self.write(&state_path(last.number), state.clone(), PutMode::Create)
                .await?;
        }
        let is_own = self
            .state(last.number)
            .await?
            .valid()
            .is_some_and(|found| found.bytes == *state)
            && (is_claimed || self.set_origin(last, PutMode::Create).await?);
        is_own.then_some(()).ok_or(BackupError::Occupied)
    }
}
