//! Decides whether a checkpoint may be pruned from the volume, which requires a valid copy in the backup (`remote`).
//!
//! A checkpoint has the number of its last ledger. Its *state* file lists its buckets (stellar-core's files of ledger
//! entries), and marks it as complete. A damaged file results in `false`, and a failed request in an error.

use tracing::warn;

use crate::pod::backup::content::GzipFile;
use crate::pod::backup::{Backup, BackupError, none_if_damaged};

impl Backup {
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
        // A volume from the other side of a fork must not repair the backup, so the checkpoint's last ledger must have
        // the same hash in both. `None` means that the backup has no hash to compare, which is not enough.
        if self.remote.matches_hash_of(headers.content.last).await? != Some(true) {
            return Ok(false);
        }

        self.repair(headers.content.last).await?;
        self.are_files_backed_up(&headers.content.tx_and_result_files()).await
    }

    /// Returns `true` if the backup has everything that is left of a checkpoint without valid headers on the volume.
    ///
    /// An interrupted pruning leaves such a checkpoint. Without headers, nothing proves that the leftover files belong
    /// to the backup's history. They are therefore only compared with the backup, and never used to repair it.
    async fn are_leftovers_backed_up(&self, number: u32) -> Result<bool, BackupError> {
        let in_backup = self.remote.checkpoint(number).await?;
        let volume_state = self.volume.state(number).await?.valid();
        let has_same_buckets =
            volume_state.is_some_and(|state| state.content.buckets == in_backup.state.content.buckets);
        // If the backup's state file is missing or damaged, `checkpoint` falls back to the *root state*, a copy of the
        // newest state. The next checkpoint overwrites that copy, so the volume's state file must be kept.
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
    /// Normally the file's name or the ledger headers give a hash that verifies the backup's copy. An unverified copy
    /// must instead equal the volume's copy. If the volume's copy is missing or damaged, pruning it loses nothing, so
    /// the file passes.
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
