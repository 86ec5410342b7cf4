//! Keeps the newest checkpoint of a volume safe in the copy.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::archive::{Checkpoint, headers_path};
use super::backfill::Backfill;
use super::content::GzipFile;
use super::headers::Headers;
use super::{Backup, BackupError, LazyBackup, none_if_damaged, retry_delay};
use crate::ledger::Ledger;
use crate::ledger::backup::Progress;

/// Time between two looks at the volume.
const PERIOD: Duration = Duration::from_secs(3);
/// Time after which the bucket files of the newest checkpoint are read back again.
pub(super) const READ_BACK_INTERVAL: Duration = Duration::from_secs(23 * 3600);
/// Time for the other validators to add a checkpoint that is damaged on this volume, before it becomes a hole.
const BEFORE_HOLE: Duration = Duration::from_secs(20);

/// Copies until it is dropped. No failure ends it: a sidecar that ends would make its validator not Ready.
pub(in crate::pod) async fn run(
    shared: Arc<LazyBackup>,
    kept_ledgers: Option<u32>,
    progress: watch::Sender<Progress>,
) -> Infallible {
    info!(url = %shared.url, "copying the history archive");
    let backup = loop {
        match shared.get().await {
            Ok(backup) => break backup,
            Err(error) => report(&error, &progress),
        }
        sleep(retry_delay(0)).await;
    };
    let mut uploader = Uploader::new(backup, kept_ledgers, &progress);
    loop {
        sleep(attempt(backup, &progress, Box::pin(uploader.run_round())).await).await;
    }
}

/// Reports a failure of the work, and returns the pause before the next attempt.
async fn attempt(
    backup: &Backup,
    progress: &watch::Sender<Progress>,
    work: impl Future<Output = Result<(), BackupError>>,
) -> Duration {
    let before = backup.bytes_read();
    let Err(error) = work.await else { return Duration::ZERO };
    report(&error, progress);
    retry_delay(backup.bytes_read() - before)
}

fn report(error: &BackupError, progress: &watch::Sender<Progress>) {
    warn!(%error, "the backup is not current");
    progress.send_modify(|progress| error.record_in(progress));
}

pub(super) struct Uploader<'a> {
    tip: Tip<'a>,
    fill: Backfill<'a>,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(backup: &'a Backup, kept_ledgers: Option<u32>, progress: &'a watch::Sender<Progress>) -> Self {
        Self {
            tip: Tip {
                backup,
                progress,
                safe: None,
                read_back: Instant::now(),
            },
            fill: Backfill::new(backup, kept_ledgers, progress),
        }
    }

    /// Makes the newest checkpoint safe, and spends one period on older ones. At rest it sends no request.
    pub(super) async fn run_round(&mut self) -> Result<(), BackupError> {
        self.tip.advance().await?;
        let end = Instant::now() + PERIOD;
        if let Some(safe) = self.tip.safe.clone() {
            // The next upload clears the obstacle.
            Box::pin(self.fill_until(&safe, end))
                .await
                .inspect_err(|_| self.tip.safe = None)?;
        }
        sleep_until(end).await;
        Ok(())
    }

    /// An old file that is large or hangs can take far beyond `end`, so new checkpoints are uploaded meanwhile. Neither part
    /// cancels the other, because that would leave an upload open.
    async fn fill_until(&mut self, safe: &Headers, end: Instant) -> Result<(), BackupError> {
        let (Self { tip, fill }, ended) = (self, Notify::new());
        let older = fill.run_until(safe, end).inspect(|_| ended.notify_one());
        let newer = async {
            let mut pause = PERIOD;
            while timeout(pause, ended.notified()).await.is_err() {
                pause = attempt(tip.backup, tip.progress, tip.advance()).await.max(PERIOD);
            }
        };
        tokio::join!(older, newer).0
    }
}

/// The newest end of the copy.
struct Tip<'a> {
    backup: &'a Backup,
    progress: &'a watch::Sender<Progress>,
    /// The volume's newest checkpoint, once it is safe.
    safe: Option<Headers>,
    read_back: Instant,
}

impl Tip<'_> {
    async fn advance(&mut self) -> Result<(), BackupError> {
        if self.read_back.elapsed() >= READ_BACK_INTERVAL {
            self.backup.remote.clear_check_cache().await;
            (self.safe, self.read_back) = (None, Instant::now());
        }
        let safe = self.safe.take();
        self.safe = match self.backup.volume.newest_state(u32::MAX).await? {
            Some(newest) if safe.as_ref().is_none_or(|safe| safe.last.number != newest) => {
                Box::pin(self.upload(newest)).await?
            }
            _ => safe,
        };
        Ok(())
    }

    /// Returns the headers of that checkpoint; `None` if another writer came first, so that the next round decides again.
    async fn upload(&self, newest: u32) -> Result<Option<Headers>, BackupError> {
        let copied = match self.backup.remote.newest_checkpoint().await? {
            None => {
                self.progress
                    .send_modify(|progress| (progress.ledger, progress.first) = (0, None));
                Box::pin(self.backup.begin(newest)).await?
            }
            copied => copied,
        };
        let Some(copied) = copied else { return Ok(None) };
        let common = self.backup.last_common_checkpoint(newest, copied).await;
        let mut end = common.inspect_err(|error| self.doubt(error))?;
        self.progress
            .send_modify(|progress| progress.is_stale = end.is_far_behind(newest));
        // Also before new checkpoints, which share its buckets. Its damage must not stop them.
        let mut secured = Box::pin(self.secure(&end, newest)).await;
        if end.last.number < newest {
            let appended = Box::pin(self.append_all(&mut end, newest)).await;
            if end.last.number > copied {
                secured = Box::pin(self.secure(&end, newest)).await;
            }
            appended?;
        }
        secured?;
        self.progress
            .send_modify(|progress| (progress.obstacle, progress.culprit) = (None, None));
        Ok(Some(end).filter(|end| end.last.number == newest))
    }

    /// Adds the checkpoints after `end` in their order, and moves it along. It never jumps: a used volume needs each ledger
    /// since its own, and the sidecar of an earlier release prunes all below the copy's end.
    async fn append_all(&self, end: &mut Headers, newest: u32) -> Result<(), BackupError> {
        let Backup { volume, remote: copy } = self.backup;
        let (mut last, mut holes, mut damaged) = (end.last, Vec::new(), None::<String>);
        while last.number < newest {
            let number = last.number.saturating_add(end.length);
            let headers = volume.headers(number).await?.valid().ok_or(BackupError::Gap)?.content;
            if headers.previous_ledger() != last {
                return Err(BackupError::Foreign);
            }
            last = headers.last;
            let append = async {
                let checkpoint = volume.checkpoint(number).await?;
                match damaged
                    .as_ref()
                    .filter(|path| checkpoint.bucket_files().iter().any(|file| file.path == **path))
                {
                    Some(path) => Err(BackupError::Damaged(path.clone())),
                    None => self.backup.append(&checkpoint, &holes).await,
                }
            };
            match Box::pin(append).await {
                Ok(false) => return Ok(()),
                Ok(true) => {
                    debug!(ledger = number, "checkpoint copied");
                    if headers.first_needed_checkpoint() == number {
                        self.report_safe(&headers, newest);
                    }
                    (*end, holes, damaged) = (headers, Vec::new(), None);
                }
                Err(BackupError::Damaged(path)) => {
                    if holes.is_empty() && copy.wait_for_checkpoint(number, BEFORE_HOLE).await? {
                        return Ok(());
                    }
                    holes.push(number);
                    damaged = Some(path);
                }
                Err(error) => return Err(error),
            }
        }
        damaged.map_or(Ok(()), |path| Err(BackupError::Damaged(path)))
    }

    /// Reads back what a restore of this checkpoint fetches, and repairs it from the volume.
    async fn secure(&self, end: &Headers, newest: u32) -> Result<(), BackupError> {
        let needed = async {
            let checkpoint = self.backup.checkpoint_at(end.last).await?;
            none_if_damaged(self.backup.remote.check_files_exist(&checkpoint).await)?;
            let mut before = self.backup.repair(&checkpoint).await?;
            while before.number >= end.first_needed_checkpoint() {
                before = self.backup.repair(&*self.backup.checkpoint_at(before).await?).await?;
            }
            self.backup.remote.advance_root_state(&checkpoint).await?;
            Ok(before)
        };
        let before = needed.await.inspect_err(|error| self.doubt(error))?;
        // Stellar RPC begins in the checkpoint before. A validator that has just joined lacks it.
        let previous = async {
            let Backup { volume, remote: copy } = self.backup;
            if before.number > 0 && (volume.has_state(before.number).await? || copy.has_state(before.number).await?) {
                self.backup.repair(&*self.backup.checkpoint_at(before).await?).await?;
            }
            Ok(())
        };
        let repaired = previous.await;
        self.report_safe(end, newest);
        repaired
    }

    fn report_safe(&self, end: &Headers, newest: u32) {
        self.progress.send_modify(|progress| {
            (progress.ledger, progress.is_stale) = (end.last.number, end.is_far_behind(newest));
        });
    }

    /// Any older checkpoint may need a damaged file too, so no ledger is known to be safe.
    fn doubt(&self, error: &BackupError) {
        if matches!(error, BackupError::Damaged(_)) {
            self.progress.send_modify(|progress| progress.ledger = 0);
        }
    }
}

impl Backup {
    /// Writes the first checkpoint of an empty copy, and returns its number; `None` if another writer came first.
    async fn begin(&self, newest: u32) -> Result<Option<u32>, BackupError> {
        let mut first = self.volume.checkpoint(newest).await?;
        let number = first.headers.content.first_needed_checkpoint();
        if number < newest {
            first = none_if_damaged(self.volume.checkpoint(number).await)?.ok_or(BackupError::Gap)?;
        }
        self.remote.clear_check_cache().await;
        self.remote.ensure_files(&self.volume, first.bucket_files()).await?;
        let has_won = self.remote.claim_origin(first.last_ledger()).await?
            && self.remote.claim_headers(&self.volume, &first.headers).await?
            // The wait for the headers may have cost the origin.
            && self.remote.has_origin(first.last_ledger()).await?;
        if has_won {
            self.remote.complete_checkpoint(&self.volume, &first).await?;
        }
        Ok(has_won.then_some(number))
    }

    /// Adds a checkpoint, and the holes that link it to the copy. Returns false if another history came first.
    async fn append(&self, checkpoint: &Checkpoint, holes: &[u32]) -> Result<bool, BackupError> {
        self.remote
            .ensure_files(&self.volume, checkpoint.bucket_files())
            .await?;
        for number in [holes, &[checkpoint.number()]].concat() {
            let headers = self.volume.headers(number).await?.valid().ok_or(BackupError::Gap)?;
            if !self.remote.claim_headers(&self.volume, &headers).await? {
                return Ok(false);
            }
            if holes.contains(&number) {
                self.remote.add_sets(&self.volume, &headers.content).await?;
            }
        }
        self.remote.complete_checkpoint(&self.volume, checkpoint).await?;
        Ok(true)
    }

    /// The checkpoint that ends at a ledger of the copy's history, from the copy or else from the volume.
    async fn checkpoint_at(&self, ledger: Ledger) -> Result<Box<Checkpoint>, BackupError> {
        let found = match self.remote.checkpoint(ledger.number).await {
            Err(error @ BackupError::Damaged(_)) => {
                none_if_damaged(self.volume.checkpoint(ledger.number).await)?.ok_or(error)?
            }
            found => found?,
        };
        let is_linked = found.last_ledger() == ledger;
        is_linked
            .then_some(found)
            .ok_or_else(|| BackupError::Damaged(headers_path(ledger.number)))
    }

    /// Returns the ledger before the checkpoint.
    async fn repair(&self, checkpoint: &Checkpoint) -> Result<Ledger, BackupError> {
        self.remote.add_checkpoint(&self.volume, checkpoint).await?;
        Ok(checkpoint.headers.content.previous_ledger())
    }

    /// Whether the copy has this checkpoint of the volume. It reads the files back, and repairs them while it still can.
    pub(crate) async fn is_backed_up(&self, number: u32) -> Result<bool, BackupError> {
        let compared = async {
            let Some(own) = self.volume.headers(number).await?.valid() else {
                return self.holds_remains(number).await;
            };
            if self.remote.contains_ledger(own.content.last).await? != Some(true) {
                return Ok(false);
            }
            self.repair(&*self.checkpoint_at(own.content.last).await?).await?;
            self.holds_files(&own.content.set_files()).await
        };
        Ok(self.remote.has_state(number).await? && none_if_damaged(Box::pin(compared).await)? == Some(true))
    }

    /// An interrupted pruning leaves a state without headers. Nothing links its files to the copy, so they repair nothing,
    /// and the copy's headers do not speak for them.
    async fn holds_remains(&self, number: u32) -> Result<bool, BackupError> {
        let copied = self.remote.checkpoint(number).await?;
        let own = self.volume.state(number).await?.valid();
        let unlinked = copied.headers.content.set_files().map(|file| GzipFile::new(file.path));
        Ok(
            own.is_some_and(|own| own.content.buckets == copied.state.content.buckets)
                && !copied.uses_root_state
                && self.holds_files(&copied.required_files()).await?
                && self.holds_files(&unlinked).await?,
        )
    }

    /// Whether the copy has each file with proved content, or else with that of the volume.
    async fn holds_files(&self, files: &[GzipFile]) -> Result<bool, BackupError> {
        for file in files {
            let Some(copied) = self.remote.check_file(file).await?.valid() else {
                return Ok(false);
            };
            if !copied.is_verified
                && self
                    .volume
                    .check_file(file)
                    .await?
                    .valid()
                    .is_some_and(|own| own.hash != copied.hash)
            {
                warn!(
                    path = file.path,
                    "the backup has other content, so this checkpoint is not pruned"
                );
                return Ok(false);
            }
        }
        Ok(true)
    }
}
