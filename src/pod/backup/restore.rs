//! Reads the copy for a comparison, and fetches it for a plan. Neither writes to the store.

use std::path::Path;
use std::time::{Duration, SystemTime};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::timeout;

use super::archive::{End, Existing};
use super::headers::Headers;
use super::{Backup, BackupError};
use crate::crd::BackupUrl;
use crate::ledger::Ledger;
use crate::ledger::backup::{LONGEST_SILENCE, Name, Reading};
use crate::util::clock;

/// Time for the store's first answers. A validator that joins a running network waits that long for one that hangs.
const TO_ANSWER: Duration = Duration::from_secs(5);
/// Time for the rest of a reading.
const TO_READ: Duration = Duration::from_secs(20);
/// [`LONGEST_SILENCE`] for checkpoints of eight ledgers.
const SHORT_SILENCE: Duration = Duration::from_secs(60);
/// Checkpoints that are fetched side by side.
const AT_ONCE: usize = 8;

/// What the copy holds for a volume of this network with this ledger. A failure is printed, and its culprit returned.
pub(crate) async fn read(
    url: &BackupUrl,
    directory: &Path,
    passphrase: Option<&str>,
    own: Option<Ledger>,
) -> (Reading, Option<Name>) {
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
        BackupError::Setting(_) => Reading::Misconfigured,
        _ => Reading::Unreadable,
    };
    (reading, error.culprit())
}

/// The reading of a copy that got its newest checkpoint at the time `written`.
pub(super) fn holding(newest: &Headers, written: SystemTime, now: SystemTime) -> Reading {
    let silence = if newest.length > 8 {
        LONGEST_SILENCE
    } else {
        SHORT_SILENCE
    };
    let age = now.duration_since(written).unwrap_or_default();
    Reading::Holds {
        ledger: newest.last,
        rests_in: silence.saturating_sub(age).as_secs(),
    }
}

impl Backup {
    pub(super) async fn read(
        &self,
        passphrase: Option<&str>,
        own: Option<Ledger>,
        now: SystemTime,
    ) -> Result<Reading, BackupError> {
        let newest = timeout(TO_ANSWER, self.copy.end(End::Newest)).await;
        let Some(newest) = newest.map_err(|_| BackupError::Late)?? else {
            return Ok(Reading::Empty);
        };
        let reading = async {
            let newest = self.copy.listed(newest).await?;
            let ledger = newest.headers.last;
            let is_one_history = match own.filter(|own| !own.is_genesis()) {
                None => true,
                // stellar-core replays each ledger after its own.
                Some(own) if own.number <= ledger.number => self.copy.has(own).await? == Some(true),
                Some(_) => self.volume.has(ledger).await? != Some(false),
            };
            if !is_one_history || newest.state.is_of_another_network(passphrase) {
                return Ok(Reading::Foreign);
            }
            self.copy.check(&newest).await?;
            Ok(holding(&newest.headers, newest.written, now))
        };
        timeout(TO_READ, reading).await.map_err(|_| BackupError::Late)?
    }

    /// Fails unless the copy still ends at this ledger.
    pub(crate) async fn expect(&self, ledger: Ledger) -> Result<(), BackupError> {
        let newest = self.copy.end(End::Newest).await?.ok_or(BackupError::Changed)?;
        let is_same = self.copy.listed(newest).await?.headers.last == ledger;
        is_same.then_some(()).ok_or(BackupError::Changed)
    }

    /// Adds the checkpoints from ledger `first` to `last` to the volume. A second call goes on where the first ended.
    pub(crate) async fn fetch(&self, first: u32, last: u32) -> Result<(), BackupError> {
        let first = first.max(self.copy.end(End::Oldest).await?.unwrap_or_default());
        let length = self.copy.listed(last).await?.headers.length;
        let numbers = stream::iter((first..=last).rev().step_by(length as usize));
        let fetches = numbers.map(|number| self.fetch_one(number));
        fetches.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        self.volume.publish(last).await
    }

    async fn fetch_one(&self, number: u32) -> Result<(), BackupError> {
        let fetch = async {
            let checkpoint = self.copy.listed(number).await?;
            match self.volume.claim(&self.copy, &checkpoint).await? {
                true => self.volume.add(&self.copy, &checkpoint, Existing::Keep).await,
                false => Err(BackupError::Foreign),
            }
        };
        match fetch.await {
            // A hole in old history must not keep the network down. stellar-core fails if it needs the checkpoint.
            Err(error @ BackupError::Damaged(_)) => println!("checkpoint {number} is left out: {error}"),
            fetched => fetched?,
        }
        Ok(())
    }
}
