//! Repairs checkpoints in the backup (`remote`) from the archive on the validator's volume.
//!
//! `add_checkpoint` does the repair: it checks the backup's files, and copies those that are missing or damaged. A
//! checkpoint is identified by the number and hash of its last ledger, so that a fork is not used as the source.
//!
//! A restore normally needs only `tip`, the newest checkpoint. Below ledger 64, it replays from genesis. With
//! accelerated time, checkpoints have only 8 ledgers, so restoring checkpoint 23 needs 7 and 15 too.

use crate::pod::backup::archive::{Checkpoint, headers_path};
use crate::pod::backup::headers::Headers;
use crate::pod::backup::{Backup, BackupError, none_if_damaged};
use crate::pod_messages::Ledger;

impl Backup {
    /// Repairs all checkpoints that a validator needs to restore `tip`. Returns the ledger before the oldest of them.
    pub(super) async fn repair_required_checkpoints(&self, tip: &Headers) -> Result<Ledger, BackupError> {
        let checkpoint = self.checkpoint_ending_at(tip.last).await?;
        // `add_checkpoint` skips the buckets (the files of ledger entries) that are cached as valid. This check removes
        // deleted or resized buckets from that cache, so that they get repaired. Its result is not needed.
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
    /// That is not an error, because a validator that has just joined has no older checkpoints. Ledger 0 precedes the
    /// network's first checkpoint, and is skipped.
    pub(super) async fn repair_if_present(&self, ledger: Ledger) -> Result<(), BackupError> {
        let number = ledger.number;
        if number > 0 && (self.volume.has_state(number).await? || self.remote.has_state(number).await?) {
            self.repair(ledger).await?;
        }
        Ok(())
    }

    /// Checks and repairs the backup of the checkpoint that ends at `ledger`. Returns the ledger before that
    /// checkpoint.
    pub(super) async fn repair(&self, ledger: Ledger) -> Result<Ledger, BackupError> {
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
}
