//! Ensures that a backup only ever contains one history (rule R16: never overwrite an unrecognised ledger).
//!
//! All validators write to the same backup, and after a fork they disagree about what it should contain. A writer must
//! show that its volume has the backup's history ([`Backup::last_common_checkpoint`]). Races are then settled by
//! conditional writes, called *claims*:
//!
//! - Whoever writes [`ORIGIN_FILE`] first may start an empty backup.
//! - Whoever writes a checkpoint's ledger headers first may add that checkpoint.
//!
//! A checkpoint is complete once it has its *state* file, which lists its buckets (the files of ledger entries). A
//! claim that is not followed by a complete checkpoint expires, so that a crashed writer cannot block the backup.

use std::time::{Duration, SystemTime};

use object_store::{PutMode, UpdateVersion};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::archive::{Archive, Checkpoint, FileStatus, Parsed, headers_path};
use super::headers::Headers;
use super::transfer::HeadersWrite;
use super::{Backup, BackupError};
use crate::pod::history::layout::MAX_STATE_BYTES;
use crate::pod_messages::{Ledger, to_text};
use crate::util::clock;

/// The file that names the first checkpoint written to a backup. Backups started by older releases lack it.
///
/// After a fork, validator A may start the backup with checkpoint 127, and B with 191. Their headers have different
/// paths, so both writes would succeed. This file has a fixed path, so only one of them can create it.
pub(super) const ORIGIN_FILE: &str = ".well-known/stellar-backup.json";
/// The age at which a claim expires. This can be short, because a writer uploads the large bucket files beforehand.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the backup is polled while waiting for another writer.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The content of [`ORIGIN_FILE`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The last ledger of the checkpoint that was written first.
    pub(super) ledger: Ledger,
}

impl Archive {
    pub(super) async fn origin(&self) -> Result<FileStatus<Parsed<Origin>>, BackupError> {
        self.read(ORIGIN_FILE, MAX_STATE_BYTES, |text| serde_json::from_slice(text).ok())
            .await
    }

    pub(super) async fn has_origin(&self, ledger: Ledger) -> Result<bool, BackupError> {
        let origin = self.origin().await?.valid();
        Ok(origin.is_some_and(|origin| origin.content.ledger == ledger))
    }

    /// Writes the origin file and reads it back. Returns `false` unless the file then names `ledger`.
    pub(super) async fn set_origin(&self, ledger: Ledger, mode: PutMode) -> Result<bool, BackupError> {
        self.write(ORIGIN_FILE, to_text(&Origin { ledger }).into(), mode)
            .await?;
        self.has_origin(ledger).await
    }

    /// Claims the right to start the backup with the checkpoint that ends at `ledger`. Returns `true` on success.
    ///
    /// Normally, the origin file is missing, and the writer that creates it wins. If the file names another ledger,
    /// this waits for that claim to expire and then takes it over. A damaged file counts as a claim that was just made.
    ///
    /// The result is `false` once any writer has completed a checkpoint, because the backup has then been started.
    pub(super) async fn claim_origin(&self, ledger: Ledger) -> Result<bool, BackupError> {
        let (timeout, mode) = match self.origin().await? {
            FileStatus::Missing => (Duration::ZERO, PutMode::Create),
            FileStatus::Damaged => (CLAIM_TIMEOUT, PutMode::Overwrite),
            // A writer that named the same ledger and hash has the same history, so the claim can be shared.
            FileStatus::Valid(origin) if origin.content.ledger == ledger => {
                return Ok(self.newest_checkpoint().await?.is_none());
            }
            FileStatus::Valid(origin) => (
                time_until_expiry(origin.written_at()),
                replace_if_unchanged(origin.meta.e_tag),
            ),
        };

        // Every checkpoint ends after ledger 1, so this waits for the first checkpoint of any writer.
        let has_any_checkpoint = self.wait_for_checkpoint(1, timeout).await?;
        if has_any_checkpoint {
            return Ok(false);
        }
        self.set_origin(ledger, mode).await
    }

    /// Claims the backup's next checkpoint by writing its headers. Returns `false` if another history has won.
    ///
    /// Normally, the backup has no such headers yet, or has identical headers, and the claim succeeds at once.
    /// Different headers are another history's claim, which wins if its checkpoint is completed before the claim
    /// expires.
    ///
    /// The files of an expired claim are overwritten with those from `source`. This loses no complete checkpoint,
    /// because `add_headers` refuses to replace a checkpoint that has a state file.
    pub(super) async fn claim_headers(&self, source: &Self, headers: &Parsed<Headers>) -> Result<bool, BackupError> {
        let HeadersWrite::Conflict { written_at: claimed_at } = self.try_write_headers(headers).await? else {
            return Ok(true);
        };

        // Either the other side of a fork is uploading right now, or a cluster was lost in the middle of an upload.
        let number = headers.content.last.number;
        if self.wait_for_checkpoint(number, time_until_expiry(claimed_at)).await? {
            return Ok(false);
        }

        // The claim has expired. `try_write_headers` never replaces valid headers, so calling it again reveals their
        // current write time. If that time has changed, a third writer has already taken over.
        if let HeadersWrite::Conflict { written_at } = self.try_write_headers(headers).await?
            && written_at != claimed_at
        {
            return Ok(false);
        }

        Box::pin(self.add_headers(source, headers)).await?;
        Ok(true)
    }

    /// Waits for other writers to complete a checkpoint at or after `ledger`. Returns `false` on timeout.
    pub(super) async fn wait_for_checkpoint(&self, ledger: u32, timeout: Duration) -> Result<bool, BackupError> {
        let deadline = Instant::now() + timeout;
        while self.newest_checkpoint().await? < Some(ledger) {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }
}

fn time_until_expiry(claimed_at: SystemTime) -> Duration {
    let now = SystemTime::from(clock::now());
    let age = now.duration_since(claimed_at).unwrap_or_default();
    CLAIM_TIMEOUT.saturating_sub(age)
}

/// Returns the mode that replaces a file only if it still has `e_tag`, or unconditionally if the store has no ETags.
fn replace_if_unchanged(e_tag: Option<String>) -> PutMode {
    if e_tag.is_none() {
        return PutMode::Overwrite;
    }
    PutMode::Update(UpdateVersion { e_tag, version: None })
}

impl Backup {
    /// Returns the headers of the last checkpoint that the volume and the backup share, given the newest of each.
    ///
    /// Fails with [`BackupError::Foreign`] if their histories differ, and with [`BackupError::Gap`] if they have no
    /// ledger in common that could be compared.
    pub(super) async fn last_common_checkpoint(
        &self,
        volume_end: u32,
        backup_end: u32,
    ) -> Result<Headers, BackupError> {
        let volume_is_behind = volume_end < backup_end;
        let (shorter, longer) = if volume_is_behind {
            (&self.volume, &self.remote)
        } else {
            (&self.remote, &self.volume)
        };

        // If the histories agree, the longer archive contains the last ledger of the shorter archive.
        let headers = match shorter.headers(volume_end.min(backup_end)).await?.valid() {
            Some(file) => file.content,
            // The volume's newest headers are unusable, so there is no hash to compare.
            None if volume_is_behind => return Err(BackupError::Gap),
            // The backup has lost the headers of its newest checkpoint, so the volume's copy has to stand in.
            None => {
                return match Box::pin(self.find_replacement_headers(backup_end)).await {
                    Ok(Some(replacement)) => Ok(replacement),
                    Ok(None) | Err(BackupError::Damaged(_)) => Err(BackupError::Damaged(headers_path(backup_end))),
                    Err(error) => Err(error),
                };
            }
        };

        match longer.matches_hash_of(headers.last).await? {
            Some(true) => Ok(headers),
            Some(false) => Err(BackupError::Foreign),
            // The longer archive has no hash for that ledger, so only the passphrase can reveal another history.
            None if self.passphrases_differ(volume_end, backup_end).await? => Err(BackupError::Foreign),
            None => Err(BackupError::Gap),
        }
    }

    async fn passphrases_differ(&self, volume_end: u32, backup_end: u32) -> Result<bool, BackupError> {
        let on_volume = self.volume.state(volume_end).await?.valid();
        let in_backup = self.remote.state(backup_end).await?.valid();
        let (Some(on_volume), Some(in_backup)) = (on_volume, in_backup) else {
            return Ok(false);
        };

        let backup_passphrase = in_backup.content.passphrase.as_deref();
        Ok(on_volume.content.belongs_to_other_network(backup_passphrase))
    }

    /// Returns the volume's headers of checkpoint `backup_end`, if they can safely replace the backup's lost headers.
    ///
    /// The volume must agree with what the backup has left: with the checkpoint's state, if that file or its copy at
    /// the root of the archive survives, and with the newest ledger hash.
    async fn find_replacement_headers(&self, backup_end: u32) -> Result<Option<Headers>, BackupError> {
        let on_volume = self.volume.checkpoint(backup_end).await?;
        let replacement = on_volume.headers.content.clone();

        let end_state = match self.remote.state(backup_end).await?.valid() {
            Some(state) => Some(state),
            None => self.remote.root_state_at(backup_end).await?,
        };
        let has_end_state = end_state.is_some();
        if end_state.is_some_and(|state| state.content.buckets != on_volume.state.content.buckets) {
            return Ok(None);
        }

        let has_same_history = self.matches_back_to_known_hash(on_volume, has_end_state).await?;
        Ok(has_same_history.then_some(replacement))
    }

    /// Walks back from the checkpoint `on_volume` until the backup has a ledger hash to compare with the volume's.
    /// Returns `false` if anything differs, or if too little is left to compare.
    ///
    /// For example, the backup ends at checkpoint 191 and has lost its headers, so the walk tries 127, 63 and so on. A
    /// match at 127 does not rule out a fork after 127, so each state file on the way must also list the same buckets
    /// as the volume's. `has_end_state` means that the backup has a matching state for 191.
    async fn matches_back_to_known_hash(
        &self,
        mut on_volume: Box<Checkpoint>,
        has_end_state: bool,
    ) -> Result<bool, BackupError> {
        loop {
            let state = self.remote.state(on_volume.number()).await?.valid();
            if state.is_some_and(|state| state.content.buckets != on_volume.state.content.buckets) {
                return Ok(false);
            }

            // The backup may have a hash to compare in two places: in its origin file, for this checkpoint's last
            // ledger, or in its headers, for the previous checkpoint's last ledger.
            if self.remote.has_origin(on_volume.last_ledger()).await? {
                return Ok(true);
            }
            let previous_ledger = on_volume.headers.content.previous_ledger();
            if let Some(is_same_hash) = self.remote.matches_hash_of(previous_ledger).await? {
                return Ok(is_same_hash);
            }

            let earlier_checkpoint = self.volume.checkpoint(previous_ledger.number).await?;

            // The backup has no usable headers for the earlier checkpoint either, so only a state file can reveal a
            // fork. Go on only if the backup has a state at its end or at the earlier checkpoint.
            let has_state_to_compare = has_end_state || self.remote.has_state(previous_ledger.number).await?;
            if !has_state_to_compare {
                return Ok(false);
            }
            if earlier_checkpoint.last_ledger() != previous_ledger {
                // The volume's own hash chain is broken, so an older match would prove nothing about later ledgers.
                return Ok(false);
            }
            on_volume = earlier_checkpoint;
        }
    }
}
