//! Tests: volumes and their copy, in memory.

mod commands;
mod endpoints;
mod files;
mod losses;
mod properties;
mod protocol_30;
mod restores;
mod synthetic;
mod uploads;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use futures::TryStreamExt as _;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStore, ObjectStoreExt as _};
use tokio::sync::watch;
use tokio::time::timeout;

use super::archive::headers_path;
use super::upload::Uploader;
use super::*;
use crate::pod::history::layout::{checkpoint_path, state_path};
use crate::pod_messages::Ledger;
use crate::pod_messages::backup::BackupContents;
use synthetic::{NETWORK, ROOT, Synthetic, pack};

type Files = BTreeMap<String, Vec<u8>>;

/// The checkpoints 7, 15 and so on up to 127.
struct History {
    hashes: Vec<Vec<u8>>,
    checkpoints: Vec<Vec<(String, Vec<u8>)>>,
}

static MAIN: LazyLock<History> = LazyLock::new(|| History::after(u32::MAX));
/// Its first checkpoint of its own is 95.
static FORK: LazyLock<History> = LazyLock::new(|| History::after(90));

impl History {
    /// It leaves the main history after this ledger.
    fn after(fork: u32) -> Self {
        Self::of(Synthetic {
            fork,
            ..Synthetic::new(8, 3)
        })
    }

    fn of(mut source: Synthetic) -> Self {
        let packed = |(path, content): (String, Vec<u8>)| (path.clone(), pack(&path, &content));
        let checkpoints = (0..16)
            .map(|_| source.next_checkpoint().into_iter().map(packed).collect())
            .collect();
        Self {
            checkpoints,
            hashes: source.hashes,
        }
    }

    fn ledger(&self, number: u32) -> Ledger {
        let hash = u64::from_be_bytes(*self.hashes[number as usize].first_chunk().unwrap());
        Ledger { number, hash }
    }

    /// Level 0 belongs to one checkpoint, and level 2 to all.
    fn bucket(&self, checkpoint: u32, level: usize) -> String {
        self.checkpoints[checkpoint as usize / 8][level].0.clone()
    }

    fn file(&self, path: &str) -> Vec<u8> {
        self.files(7..=127)[path].clone()
    }

    fn files(&self, checkpoints: RangeInclusive<u32>) -> Files {
        checkpoints
            .step_by(8)
            .flat_map(|number| self.checkpoints[number as usize / 8].clone())
            .collect()
    }

    /// It is also what a release without an origin wrote to a store.
    async fn archive(&self, checkpoints: RangeInclusive<u32>) -> Store {
        let store = Store::new();
        store.put_all(self.files(checkpoints)).await;
        store
    }
}

struct Store(Arc<dyn ObjectStore>);

impl Store {
    fn new() -> Self {
        Self(Arc::new(InMemory::new()))
    }

    /// The same files, with a second for each write.
    fn slow(&self) -> Self {
        let config = ThrottleConfig {
            wait_put_per_call: Duration::from_secs(1),
            ..ThrottleConfig::default()
        };
        Self(Arc::new(ThrottledStore::new(Arc::clone(&self.0), config)))
    }

    async fn put(&self, path: &str, bytes: Vec<u8>) {
        self.0.put(&path.into(), bytes.into()).await.unwrap();
    }

    async fn put_all(&self, files: Files) {
        for (path, bytes) in files {
            self.put(&path, bytes).await;
        }
    }

    async fn get(&self, path: &str) -> Vec<u8> {
        self.0.get(&path.into()).await.unwrap().bytes().await.unwrap().into()
    }

    async fn delete(&self, path: &str) {
        self.0.delete(&path.into()).await.unwrap();
    }

    async fn cut(&self, path: &str) {
        let bytes = self.get(path).await;
        self.put(path, bytes[..bytes.len() / 2].to_vec()).await;
    }

    /// A packed file stays valid gzip.
    async fn empty(&self, path: &str) {
        self.put(path, pack(path, &[])).await;
    }

    /// Changes one bit; in a state, one of a hash.
    async fn flip(&self, path: &str) {
        let mut bytes = self.get(path).await;
        let hash = bytes.windows(4).rposition(|word| word == b"snap").map(|at| at + 9);
        if let Some(byte) = hash.or(Some(bytes.len() / 2)).and_then(|at| bytes.get_mut(at)) {
            *byte ^= 1;
        }
        self.put(path, bytes).await;
    }

    /// Those of stellar-core's format.
    async fn files(&self) -> Files {
        let mut files = BTreeMap::new();
        for file in self.0.list(None).try_collect::<Vec<_>>().await.unwrap() {
            files.insert(file.location.to_string(), self.get(file.location.as_ref()).await);
        }
        files.retain(|path, _| ![lineage::ORIGIN_FILE, backfill::REFILL_MARKER].contains(&&**path));
        files
    }

    async fn assert_is(&self, expected: &Files) {
        let files = self.files().await;
        let differs = |path: &&String| files.get(*path) != expected.get(*path);
        assert_eq!(files.keys().chain(expected.keys()).find(differs), None);
    }

    fn open(&self) -> Archive {
        Archive::new(Arc::clone(&self.0))
    }

    fn with(&self, copy: &Self) -> Backup {
        Backup {
            volume: self.open(),
            remote: copy.open(),
        }
    }

    /// What a new sidecar reports after a minute, or at its first error.
    async fn upload(&self, copy: &Self) -> Progress {
        let (backup, progress) = (self.with(copy), watch::Sender::default());
        let mut uploader = Uploader::new(&backup, None, &progress);
        for _ in 0..20 {
            if let Err(error) = uploader.run_round().await {
                progress.send_modify(|progress| error.record_in(progress));
                break;
            }
        }
        *progress.borrow()
    }

    async fn read(&self, copy: &Self, own: Ledger) -> Result<BackupContents, BackupError> {
        let later = SystemTime::from(crate::util::clock::now()) + Duration::from_secs(3600);
        self.with(copy).read(Some(NETWORK), Some(own), later).await
    }
}

fn safe(first: u32, ledger: u32) -> Progress {
    Progress {
        ledger,
        first: Some(first),
        ..Progress::default()
    }
}

/// The time in which a slow store takes this many writes in a row.
fn time_of(writes: u64) -> Duration {
    Duration::from_millis(writes * 1000 + 500)
}

fn set_paths(checkpoint: u32) -> [String; 2] {
    ["transactions", "results"].map(|category| checkpoint_path(category, checkpoint))
}

/// One file of each kind that the restore of a checkpoint needs.
fn needed(checkpoint: u32) -> [String; 6] {
    let [transactions, results] = set_paths(checkpoint);
    let [own, shared] = [0, 2].map(|level| MAIN.bucket(checkpoint, level));
    [
        own,
        shared,
        transactions,
        results,
        headers_path(checkpoint),
        state_path(checkpoint),
    ]
}

/// The packed headers of a checkpoint of [`MAIN`].
pub(crate) fn main_headers(checkpoint: u32) -> Vec<u8> {
    MAIN.file(&headers_path(checkpoint))
}

/// An empty volume whose copy of [`MAIN`] ends at this checkpoint, and that ledger.
pub(in crate::pod) async fn main_backup(checkpoint: u32) -> (Backup, Ledger) {
    (
        Store::new().with(&MAIN.archive(7..=checkpoint).await),
        MAIN.ledger(checkpoint),
    )
}
