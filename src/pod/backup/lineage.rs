//! Decides which history may write to a copy (rule R16).
//!
//! One conditional write, that of [`ORIGIN_FILE`], decides who begins the copy. That of its headers decides who adds a checkpoint.

use std::time::{Duration, SystemTime};

use object_store::{PutMode, UpdateVersion};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::archive::{Archive, FileStatus, Parsed, headers_path};
use super::headers::Headers;
use super::{Backup, BackupError, none_if_damaged};
use crate::ledger::{Ledger, to_text};
use crate::pod::history::layout::MAX_STATE_BYTES;
use crate::util::clock;

/// The sides of a fork have different newest checkpoints, so they contend for this fixed name. Older copies lack it.
pub(super) const ORIGIN_FILE: &str = ".well-known/stellar-backup.json";
/// Age at which a claim without its checkpoint counts as abandoned. A writer uploads the buckets before it claims.
const ABANDONED: Duration = Duration::from_secs(60);
/// Time between two looks at the copy while another writer is at work.
const PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The end of the checkpoint that was written first.
    pub(super) ledger: Ledger,
}

impl Archive {
    pub(super) async fn origin(&self) -> Result<FileStatus<Parsed<Origin>>, BackupError> {
        self.read(ORIGIN_FILE, MAX_STATE_BYTES, |text| serde_json::from_slice(text).ok())
            .await
    }

    pub(super) async fn has_origin(&self, ledger: Ledger) -> Result<bool, BackupError> {
        Ok(self
            .origin()
            .await?
            .valid()
            .is_some_and(|origin| origin.content.ledger == ledger))
    }

    /// Returns whether the origin is this ledger afterwards.
    pub(super) async fn set_origin(&self, ledger: Ledger, mode: PutMode) -> Result<bool, BackupError> {
        self.write(ORIGIN_FILE, to_text(&Origin { ledger }).into(), mode)
            .await?;
        self.has_origin(ledger).await
    }

    /// Returns whether the checkpoint that ends at this ledger may begin the copy.
    pub(super) async fn claim_origin(&self, ledger: Ledger) -> Result<bool, BackupError> {
        let (patience, mode) = match self.origin().await? {
            FileStatus::Missing => (Duration::ZERO, PutMode::Create),
            FileStatus::Damaged => (ABANDONED, PutMode::Overwrite),
            FileStatus::Valid(origin) if origin.content.ledger == ledger => {
                return Ok(self.newest_checkpoint().await?.is_none());
            }
            FileStatus::Valid(origin) => {
                let version = |e_tag| UpdateVersion {
                    e_tag: Some(e_tag),
                    version: None,
                };
                let patience = until_abandoned(origin.written_at());
                (
                    patience,
                    origin
                        .meta
                        .e_tag
                        .map(version)
                        .map_or(PutMode::Overwrite, PutMode::Update),
                )
            }
        };
        Ok(!self.wait_for_checkpoint(1, patience).await? && self.set_origin(ledger, mode).await?)
    }

    /// Returns whether these headers, which follow the end of the copy, are the ones that it has afterwards.
    pub(super) async fn claim_headers(&self, from: &Self, headers: &Parsed<Headers>) -> Result<bool, BackupError> {
        let Some(written) = self.try_write_headers(headers).await? else {
            return Ok(true);
        };
        // A cluster was lost during this upload, or the other side of a fork is at it now.
        let is_abandoned = !self
            .wait_for_checkpoint(headers.content.last.number, until_abandoned(written))
            .await?
            && self.try_write_headers(headers).await?.is_none_or(|now| now == written);
        if is_abandoned {
            Box::pin(self.add_headers(from, headers)).await?;
        }
        Ok(is_abandoned)
    }

    /// Whether other writers bring the copy to this ledger in time.
    pub(super) async fn wait_for_checkpoint(&self, ledger: u32, patience: Duration) -> Result<bool, BackupError> {
        let end = Instant::now() + patience;
        while self.newest_checkpoint().await? < Some(ledger) {
            if Instant::now() >= end {
                return Ok(false);
            }
            sleep(PERIOD).await;
        }
        Ok(true)
    }
}

fn until_abandoned(written: SystemTime) -> Duration {
    ABANDONED.saturating_sub(
        SystemTime::from(clock::now())
            .duration_since(written)
            .unwrap_or_default(),
    )
}

impl Backup {
    /// The headers of the last checkpoint that the volume and the copy share, by the numbers of their newest ones.
    pub(super) async fn last_common_checkpoint(&self, own: u32, copied: u32) -> Result<Headers, BackupError> {
        let (shorter, longer) = match own < copied {
            true => (&self.volume, &self.remote),
            false => (&self.remote, &self.volume),
        };
        let headers = match shorter.headers(own.min(copied)).await?.valid() {
            Some(file) => file.content,
            None if own < copied => return Err(BackupError::Gap),
            None => {
                let proved = none_if_damaged(Box::pin(self.lost_headers(copied)).await)?.flatten();
                return proved.ok_or_else(|| BackupError::Damaged(headers_path(copied)));
            }
        };
        match longer.contains_ledger(headers.last).await? {
            Some(true) => Ok(headers),
            Some(false) => Err(BackupError::Foreign),
            None => {
                let both = self
                    .volume
                    .state(own)
                    .await?
                    .valid()
                    .zip(self.remote.state(copied).await?.valid());
                let differ = both.is_some_and(|(own, copied)| {
                    own.content
                        .belongs_to_other_network(copied.content.passphrase.as_deref())
                });
                Err(if differ { BackupError::Foreign } else { BackupError::Gap })
            }
        }
    }

    /// The volume's headers in place of the copy's newest. They must lead back to its history, and fit each state on the way.
    async fn lost_headers(&self, newest: u32) -> Result<Option<Headers>, BackupError> {
        let mut own = self.volume.checkpoint(newest).await?;
        let headers = own.headers.content.clone();
        let last_state = match self.remote.state(newest).await?.valid() {
            None => self.remote.root_state_at(newest).await?,
            state => state,
        };
        let fits_the_end = last_state.map(|state| state.content.buckets == own.state.content.buckets);
        if fits_the_end == Some(false) {
            return Ok(None);
        }
        loop {
            let state = self.remote.state(own.number()).await?.valid();
            if state.is_some_and(|state| state.content.buckets != own.state.content.buckets) {
                return Ok(None);
            }
            let before = own.headers.content.previous_ledger();
            if self.remote.has_origin(own.last_ledger()).await? {
                return Ok(Some(headers));
            }
            if let Some(is_linked) = self.remote.contains_ledger(before).await? {
                return Ok(is_linked.then_some(headers));
            }
            own = self.volume.checkpoint(before.number).await?;
            let may_go_on = fits_the_end == Some(true) || self.remote.has_state(before.number).await?;
            if own.last_ledger() != before || !may_go_on {
                return Ok(None);
            }
        }
    }
}
