//! Walks back from the newest checkpoint. It adds older ones to the copy, and after a restore to the volume.
//!
//! A walk lists the states on both sides, and reads only the checkpoints that one side lacks.

use std::collections::BTreeSet;
use std::time::Duration;

use object_store::ObjectStoreExt as _;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{info, warn};

use super::archive::{Archive, headers_path};
use super::extent::STATES_DIR;
use super::headers::Headers;
use super::{Backup, BackupError};
use crate::ledger::Ledger;
use crate::ledger::backup::Progress;
use crate::ledger::diagnostics::Capacity;

/// A restore leaves this file on the volume until the older checkpoints are there. A validator that joined fetches none.
pub(super) const REFILL_MARKER: &str = ".well-known/refill";
/// Time after a walk that left a hole, which other validators may fill. It doubles up to the time after any other walk.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(24 * 3600);
/// Percent of the volume's bytes and inodes that a refill leaves to stellar-core.
const RESERVE: u128 = 10;

pub(super) struct Backfill<'a> {
    backup: &'a Backup,
    kept_ledgers: Option<u32>,
    progress: &'a watch::Sender<Progress>,
    walk: Option<Walk>,
    /// The newest safe checkpoint at the last call.
    newest: u32,
    due: Instant,
    pause: Duration,
}

#[derive(Default)]
struct Walk {
    /// The checkpoint to visit next.
    next: u32,
    length: u32,
    /// The end of that checkpoint, if the last step has read the headers that name it.
    link: Option<Ledger>,
    /// The oldest checkpoint on either side.
    oldest: u32,
    /// The ledger from which the volume wants the copy's checkpoints.
    refill_from: Option<u32>,
    /// The block of ledgers that `copied` and `own` list.
    block: Option<u32>,
    copied: BTreeSet<u32>,
    own: BTreeSet<u32>,
    /// The newest checkpoint that the copy lacks.
    hole: Option<u32>,
    /// Checkpoints that it could not add to the copy, and to the volume.
    uncopied: u32,
    unfetched: u32,
}

impl<'a> Backfill<'a> {
    pub(super) fn new(backup: &'a Backup, kept_ledgers: Option<u32>, progress: &'a watch::Sender<Progress>) -> Self {
        Self {
            backup,
            kept_ledgers,
            progress,
            walk: None,
            newest: 0,
            due: Instant::now(),
            pause: FIRST_PAUSE,
        }
    }

    /// Walks on until `end`, if a walk is due. `safe` is the newest checkpoint that both sides have.
    pub(super) async fn run_until(&mut self, safe: &Headers, end: Instant) -> Result<(), BackupError> {
        // The upload has read back two checkpoints, and there may be a hole below them.
        let has_leapt = safe.last.number.saturating_sub(self.newest) > 2 * safe.length;
        if has_leapt || self.progress.borrow().first.is_none() {
            (self.due, self.pause) = (Instant::now(), FIRST_PAUSE);
        }
        self.newest = safe.last.number;
        let mut walk = match self.walk.take() {
            Some(walk) => walk,
            None if Instant::now() < self.due => return Ok(()),
            None => self.start(safe).await?,
        };
        while walk.next >= walk.oldest {
            let stepped = Box::pin(walk.step(self.backup)).await;
            self.progress.send_modify(|progress| walk.report(progress));
            if stepped.is_err() || Instant::now() >= end {
                self.walk = Some(walk);
                return stepped;
            }
        }
        if walk.first() > 1 || walk.unfetched > 0 {
            self.due = self.due.min(Instant::now() + self.pause);
            self.pause = LONGEST_PAUSE.min(self.pause * 2);
        }
        if walk.refill_from.is_some() && walk.unfetched == 0 {
            self.backup.volume.store.delete(&REFILL_MARKER.into()).await?;
            info!("the volume has its history back");
        }
        Ok(())
    }

    async fn start(&mut self, safe: &Headers) -> Result<Walk, BackupError> {
        let (Backup { volume, remote: copy }, next) = (self.backup, safe.last.number);
        // Pruning may have deleted them since.
        volume.clear_check_cache().await;
        let first_kept = self.kept_ledgers.map_or(0, |kept| next.saturating_sub(kept));
        let walk = Walk {
            next,
            length: safe.length,
            oldest: volume
                .oldest_state()
                .await?
                .unwrap_or(next)
                .min(copy.oldest_state().await?.unwrap_or(next)),
            refill_from: volume.size(REFILL_MARKER).await?.map(|_| first_kept),
            ..Walk::default()
        };
        self.due = Instant::now() + LONGEST_PAUSE;
        Ok(walk)
    }
}

impl Walk {
    /// The ledger from which the copy has all checkpoints that the walk has visited.
    fn first(&self) -> u32 {
        self.hole.unwrap_or(self.next).saturating_add(1)
    }

    /// The result of the walk before stands until this one knows better.
    fn report(&self, progress: &mut Progress) {
        let has_ended = self.next < self.oldest;
        if has_ended || self.hole.is_some() || progress.first.is_none_or(|first| self.first() < first) {
            progress.first = Some(self.first());
        }
        if has_ended {
            progress.uncopied = self.uncopied;
        }
    }

    /// After an error, the next call repeats the step.
    async fn step(&mut self, backup: &Backup) -> Result<(), BackupError> {
        let (Backup { volume, remote: copy }, number) = (backup, self.next);
        let block = number >> 16;
        if self.block != Some(block) {
            self.copied = copy.list_block(STATES_DIR, block).await?;
            self.own = volume.list_block(STATES_DIR, block).await?;
            self.block = Some(block);
        }
        let (is_own, mut link) = (self.own.contains(&number), None);
        if self.copied.contains(&number) {
            if !is_own && self.refill_from.is_some_and(|first| first <= number) {
                self.unfetched += u32::from(!self.fetch(backup).await?);
            }
        } else {
            let is_copied = (is_own || self.link.is_some())
                && has_moved(copy, number, self.upload(backup, &mut link).await).await?;
            if !is_copied {
                self.hole = self.hole.or(Some(number));
                self.uncopied += u32::from(is_own);
            }
        }
        (self.next, self.link) = (number.saturating_sub(self.length), link);
        Ok(())
    }

    /// Returns false unless headers link the checkpoint to the copy. Those of a damaged one still set the next `link`.
    async fn upload(
        &self,
        Backup { volume, remote: copy }: &Backup,
        link: &mut Option<Ledger>,
    ) -> Result<bool, BackupError> {
        let number = self.next;
        if self.link.is_none() && !self.follows_a_copied_one() {
            return Ok(false);
        }
        let headers = volume.headers(number).await?.required(headers_path(number))?;
        let last = headers.content.last;
        if self.link != Some(last) && copy.contains_ledger(last).await? != Some(true) {
            return Ok(false);
        }
        // Another validator may have come first since the listing.
        let is_there = copy.has_state(number).await?;
        if !is_there {
            copy.add_headers(volume, &headers).await?;
        }
        *link = Some(headers.content.previous_ledger());
        if !is_there {
            let added = async { copy.add_checkpoint(volume, &*volume.checkpoint(number).await?).await }.await;
            if matches!(added, Err(BackupError::Damaged(_))) {
                copy.add_sets(volume, &headers.content).await?;
            }
            added?;
        }
        Ok(true)
    }

    fn follows_a_copied_one(&self) -> bool {
        let above = self.next.saturating_add(self.length);
        self.copied.contains(&above) || self.block != Some(above >> 16)
    }

    async fn fetch(&mut self, Backup { volume, remote: copy }: &Backup) -> Result<bool, BackupError> {
        if !has_room(volume) {
            warn!("the volume is too full for older history: raise spec.storage.size");
            self.refill_from = None;
            return Ok(false);
        }
        let number = self.next;
        let fetch = async {
            volume
                .add_checkpoint(copy, &*copy.checkpoint(number).await?)
                .await
                .map(|()| true)
        };
        let fetched = fetch.await;
        if matches!(fetched, Err(BackupError::Damaged(_))) {
            self.hole = self.hole.or(Some(number));
        }
        has_moved(copy, number, fetched).await
    }
}

/// A checkpoint that cannot be moved is a hole, unless the whole store is down.
async fn has_moved(copy: &Archive, checkpoint: u32, moved: Result<bool, BackupError>) -> Result<bool, BackupError> {
    let Err(error) = moved else { return moved };
    if matches!(error, BackupError::Store(_) | BackupError::UnknownAuthority) {
        copy.newest_checkpoint().await?;
    }
    warn!(checkpoint, %error, "an old checkpoint is left out");
    Ok(false)
}

fn has_room(volume: &Archive) -> bool {
    let measured = volume
        .directory
        .as_ref()
        .and_then(|directory| rustix::fs::statvfs(directory).ok());
    let mut rooms = measured
        .iter()
        .flat_map(|it| [(it.f_bavail, it.f_blocks), (it.f_favail, it.f_files)]);
    rooms.all(|(free, total)| {
        Capacity { free, total }
            .percent_free()
            .is_none_or(|free| free >= RESERVE)
    })
}
