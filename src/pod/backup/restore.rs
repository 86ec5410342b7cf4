//! Reads the copy for a comparison, and fetches what the start of a plan needs. Neither writes to the store.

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
use super::extent::HEADERS_DIR;
use super::headers::Headers;
use super::sets::SetKind;
use super::{Backup, BackupError, retry_delay};
use crate::crd::BackupUrl;
use crate::ledger::Ledger;
use crate::ledger::backup::{BackupContents, Name, Progress};
use crate::pod::history::layout::checkpoint_path;
use crate::util::clock;

/// Time for the store's first answers. A validator that joins a running network waits that long for one that hangs.
const TO_ANSWER: Duration = Duration::from_secs(5);
/// Time for the reading of the newest checkpoint.
const TO_READ: Duration = Duration::from_secs(20);
/// Time for a look at what a volume would replay, which can be years of history. The restore checks the rest.
const TO_PREVIEW: Duration = Duration::from_secs(10);
/// Time between two reports of a download.
const PERIOD: Duration = Duration::from_secs(5);

/// What the copy holds for a volume of this network with this ledger. A failure is printed, and its culprit returned.
pub(crate) async fn read(
    url: &BackupUrl,
    directory: &Path,
    passphrase: Option<&str>,
    own: Option<Ledger>,
) -> (BackupContents, Option<Name>) {
    let reading = async {
        let backup = Backup::open(url, directory)?;
        backup.read(passphrase, own, clock::now().into()).await
    };
    let error = match Box::pin(reading).await {
        Ok(reading) => return (reading, None),
        Err(error) => error,
    };
    println!("the backup {url} cannot be read: {error}");
    let reading = match error {
        BackupError::Setting(_) => BackupContents::Misconfigured,
        BackupError::Unreplayable(_) => BackupContents::OutOfReach,
        _ => BackupContents::Unreadable,
    };
    (reading, error.culprit())
}

/// The reading of a copy that got its newest checkpoint at the time `written`.
pub(super) fn describe_newest_checkpoint(newest: &Headers, written: SystemTime, now: SystemTime) -> BackupContents {
    let age = now.duration_since(written).unwrap_or_default();
    BackupContents::Holds {
        ledger: newest.last,
        rests_in: newest.max_publish_interval().saturating_sub(age).as_secs(),
    }
}

impl Backup {
    pub(super) async fn read(
        &self,
        passphrase: Option<&str>,
        own: Option<Ledger>,
        now: SystemTime,
    ) -> Result<BackupContents, BackupError> {
        let newest = timeout(TO_ANSWER, self.remote.newest_checkpoint()).await;
        let Some(newest) = newest.map_err(|_| BackupError::Timeout)?? else {
            return Ok(BackupContents::Empty);
        };
        let own = own.filter(|own| !own.is_genesis());
        let comparing = timeout(TO_READ, Box::pin(self.compare(newest, passphrase, own)));
        let (newest, is_one_history) = comparing.await.map_err(|_| BackupError::Timeout)??;
        match is_one_history {
            Some(true) => {}
            Some(false) => return Ok(BackupContents::Foreign),
            None => return Ok(BackupContents::OutOfReach),
        }
        let end = &newest.headers.content;
        if own.is_none_or(|own| own.number < end.last.number) {
            timeout(TO_PREVIEW, Box::pin(self.preview(end, own)))
                .await
                .unwrap_or(Ok(()))?;
        }
        Ok(describe_newest_checkpoint(end, newest.state.written_at(), now))
    }

    /// Fails if a restore would wait for headers or transactions, so that no plan offers it.
    async fn preview(&self, end: &Headers, own: Option<Ledger>) -> Result<(), BackupError> {
        for (path, found) in self.remote.check_files(end.set_files().into()).await? {
            found.required(path)?;
        }
        match self.remote.preview_replay(end, own).await {
            Err(BackupError::Damaged(path)) if own.is_some() => Err(BackupError::Unreplayable(path)),
            other => other,
        }
    }

    /// The newest checkpoint of the copy, and whether it is of the volume's history; `None` if no headers tell.
    async fn compare(
        &self,
        newest: u32,
        passphrase: Option<&str>,
        own: Option<Ledger>,
    ) -> Result<(Box<Checkpoint>, Option<bool>), BackupError> {
        let newest = self.remote.checkpoint(newest).await?;
        let is_one_history = match own {
            _ if newest.state.content.belongs_to_other_network(passphrase) => Some(false),
            None => Some(true),
            // stellar-core replays each ledger after its own.
            Some(own) if own.number <= newest.number() => self.remote.contains_ledger(own).await?,
            Some(_) => self.volume.contains_ledger(newest.last_ledger()).await?.or(Some(true)),
        };
        if is_one_history == Some(true) {
            self.remote.check_files_exist(&newest).await?;
        }
        Ok((newest, is_one_history))
    }

    /// Fails unless the copy still ends at this ledger. Damaged headers are left to [`Self::restore`].
    pub(crate) async fn ensure_ends_at(&self, ledger: Ledger) -> Result<(), BackupError> {
        let is_same = self.remote.newest_checkpoint().await? == Some(ledger.number)
            && self.remote.contains_ledger(ledger).await? != Some(false);
        is_same.then_some(()).ok_or(BackupError::Changed)
    }

    /// Fetches until the volume has what it needs. It names a damaged file, and waits for its repair.
    pub(crate) async fn restore(
        &self,
        planned: Ledger,
        own: Option<Ledger>,
        progress: &watch::Sender<Progress>,
    ) -> Result<(), BackupError> {
        let report_bytes = || progress.send_modify(|progress| progress.fetched = Some(self.remote.bytes_read()));
        report_bytes();
        // The damaged file, and its size on the volume then. Only a sound one arrives there.
        let mut awaited = None::<(String, Option<u64>)>;
        loop {
            let (before, mut fetching) = (self.remote.bytes_read(), Box::pin(self.fetch(planned, own)));
            let fetched = loop {
                if let Ok(fetched) = timeout(PERIOD, &mut fetching).await {
                    break fetched;
                }
                println!("{:.1} MB fetched", self.remote.bytes_read() as f64 / 1e6);
                report_bytes();
                if let Some((path, size)) = &awaited
                    && self.volume.size(path).await? != *size
                {
                    progress.send_modify(|progress| (progress.obstacle, progress.culprit) = (None, None));
                }
            };
            let Err(error @ BackupError::Damaged(path)) = &fetched else {
                return fetched;
            };
            awaited = Some((path.clone(), self.volume.size(path).await?));
            println!("the restore waits for a repair of the backup: {error}");
            progress.send_modify(|progress| error.record_in(progress));
            sleep(retry_delay(self.remote.bytes_read() - before)).await;
        }
    }

    /// One attempt. It also checks the files that an earlier one left on the volume.
    ///
    /// A state comes only after all that its restore needs. So a failed attempt leaves no checkpoint that the sidecar would
    /// upload after the restore of an earlier ledger.
    pub(super) async fn fetch(&self, planned: Ledger, own: Option<Ledger>) -> Result<(), BackupError> {
        let Self { volume, remote: copy } = self;
        let checkpoint = copy.checkpoint(planned.number).await?;
        if checkpoint.last_ledger() != planned {
            return Err(BackupError::Changed);
        }
        let headers = &checkpoint.headers.content;
        Box::pin(volume.add_replayed(copy, headers, own.filter(|own| !own.is_genesis()))).await?;
        volume.add_checkpoint(copy, &checkpoint).await?;
        if let Err(error) = Box::pin(volume.add_previous(copy, headers)).await {
            println!("Stellar RPC may start only at the next checkpoint: {error}");
        }
        volume.write(REFILL_MARKER, Bytes::new(), PutMode::Overwrite).await?;
        volume.advance_root_state(&checkpoint).await
    }
}

/// The checkpoints that stellar-core replays before `end`, from the ledger of a used volume or on an empty one.
fn replayed(end: &Headers, own: Option<Ledger>) -> StepBy<Range<u32>> {
    let first = own.map_or(end.first_needed_checkpoint(), |own| {
        own.number.saturating_add(1) | (end.length - 1)
    });
    (first..end.last.number).step_by(end.length as usize)
}

/// Fails unless these headers lead from the volume's ledger to `end`.
async fn follow_chain(
    own: Option<Ledger>,
    between: impl Stream<Item = Result<Headers, BackupError>> + Unpin,
    end: &Headers,
) -> Result<(), BackupError> {
    let (mut chain, mut last) = (between.chain(stream::iter([Ok(end.clone())])), own);
    while let Some(headers) = chain.try_next().await? {
        if last.is_some_and(|last| headers.contains_ledger(last) == Some(false)) {
            return Err(BackupError::Damaged(headers_path(headers.last.number)));
        }
        last = Some(headers.last);
    }
    Ok(())
}

impl Archive {
    /// Fails where [`Self::add_replayed`] would, but reads no bucket file. Listings come first: they find a lost file fastest.
    async fn preview_replay(&self, end: &Headers, own: Option<Ledger>) -> Result<(), BackupError> {
        for category in [SetKind::Transactions.category(), HEADERS_DIR] {
            let mut listed = BTreeSet::new();
            for number in replayed(end, own) {
                if !listed.contains(&number) {
                    listed = self.list_block(category, number >> 16).await?;
                }
                if !listed.contains(&number) {
                    return Err(BackupError::Damaged(checkpoint_path(category, number)));
                }
            }
        }
        let check = |number: u32| async move {
            let headers = self.headers(number).await?.required(headers_path(number))?.content;
            let file = headers.set_file(SetKind::Transactions);
            self.check_file(&file).await?.required(file.path)?;
            if own.is_none() {
                self.check_files_exist(&*self.checkpoint(number).await?).await?;
            }
            Ok(headers)
        };
        follow_chain(
            own,
            stream::iter(replayed(end, own))
                .map(check)
                .buffered(MAX_CONCURRENT_REQUESTS),
            end,
        )
        .await
    }

    /// Adds what stellar-core replays before the checkpoint `end`.
    pub(super) async fn add_replayed(
        &self,
        from: &Self,
        end: &Headers,
        own: Option<Ledger>,
    ) -> Result<(), BackupError> {
        let add = |number: u32| async move {
            let headers = from.headers(number).await?.required(headers_path(number))?;
            if own.is_some() {
                self.add_headers(from, &headers).await?;
                self.ensure_file(from, &headers.content.set_file(SetKind::Transactions))
                    .await?;
            } else {
                self.add_checkpoint(from, &*from.checkpoint(number).await?).await?;
            }
            Ok::<_, BackupError>(headers.content)
        };
        let numbers = stream::iter(replayed(end, own));
        // Whole checkpoints share their bucket files.
        let added = numbers
            .map(add)
            .buffered(if own.is_some() { MAX_CONCURRENT_REQUESTS } else { 1 });
        follow_chain(own, added, end).await
    }

    /// Adds the checkpoint before `end`. The captive core of Stellar RPC starts two ledgers before the newest one.
    pub(super) async fn add_previous(&self, from: &Self, end: &Headers) -> Result<(), BackupError> {
        let before = end.previous_ledger();
        if before.number == 0 {
            return Ok(());
        }
        match from.checkpoint(before.number).await? {
            previous if previous.last_ledger() == before => self.add_checkpoint(from, &previous).await,
            _ => Err(BackupError::Damaged(headers_path(before.number))),
        }
    }
}
