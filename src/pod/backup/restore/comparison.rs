//! Compares the backup (`self.remote`) with a validator's volume, so that the operator can plan a recovery.
//!
//! The checks run in order, each with a time limit: the backup must have a checkpoint, and must share the volume's
//! history. If the backup is ahead, the files that a restore would *replay* are checked too: the headers and
//! transactions after `volume_ledger`, the last ledger on the volume. A checkpoint has the number of its last ledger.

use std::time::{Duration, SystemTime};

use tokio::time::timeout;

use super::describe_newest_checkpoint;
use crate::pod::backup::archive::Checkpoint;
use crate::pod::backup::headers::Headers;
use crate::pod::backup::{Backup, BackupError};
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;

/// The time limit for finding the newest checkpoint. A hanging store delays a joining validator by this long.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for reading the newest checkpoint and comparing it with the volume.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(20);

/// The time spent checking the files to replay, which may span years. The restore itself checks the remainder.
const PRECHECK_TIMEOUT: Duration = Duration::from_secs(10);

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

impl Backup {
    /// Compares the backup with the volume. The caller turns an error into a report for the operator.
    pub(in crate::pod::backup) async fn read(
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
            // stellar-core would replay from the volume's ledger, so the backup must contain that ledger. `None` means
            // that the backup has no hash for that ledger number.
            Some(ledger) if ledger.number <= newest.number() => match self.remote.matches_hash_of(ledger).await? {
                Some(true) => Relation::Compatible,
                Some(false) => Relation::Foreign,
                None => Relation::OutOfReach,
            },
            // The volume is ahead and needs nothing from the backup. Only check that the history archive on the volume
            // does not contradict the backup.
            Some(_) => match self.volume.matches_hash_of(newest.last_ledger()).await? {
                Some(false) => Relation::Foreign,
                Some(true) | None => Relation::Compatible,
            },
        };

        if relation == Relation::Compatible {
            self.remote.check_files_exist(&newest).await?;
        }
        Ok((newest, relation))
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
}
