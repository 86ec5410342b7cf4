//! Ledger histories and in-memory archives for the backup tests.
//!
//! A checkpoint has 8 ledgers, and is named after its last one: `7..=23` means the checkpoints 7, 15 and 23.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use futures::TryStreamExt as _;
use object_store::{ObjectStore, ObjectStoreExt as _};

use super::*;

/// File contents by path.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// The ledger hashes and archive files of one network, for the checkpoints 7 to 127.
pub(super) struct History {
    hashes: Vec<Vec<u8>>,
    checkpoints: Vec<Vec<(String, Vec<u8>)>>,
}

pub(super) static MAIN: LazyLock<History> = LazyLock::new(|| History::forked_after(u32::MAX));
/// Diverges from [`MAIN`] after ledger 90, so checkpoint 95 is the first that differs.
pub(super) static FORK: LazyLock<History> = LazyLock::new(|| History::forked_after(90));

impl History {
    /// Returns a history that equals [`MAIN`] up to the ledger `fork`.
    pub(super) fn forked_after(fork: u32) -> Self {
        let (checkpoint_length, bucket_levels) = (8, 3);
        Self::new(Synthetic {
            fork,
            ..Synthetic::new(checkpoint_length, bucket_levels)
        })
    }

    pub(super) fn new(mut source: Synthetic) -> Self {
        let packed = |(path, content): (String, Vec<u8>)| (path.clone(), pack(&path, &content));
        let checkpoints = (0..16)
            .map(|_| source.next_checkpoint().into_iter().map(packed).collect())
            .collect();
        Self {
            checkpoints,
            hashes: source.hashes,
        }
    }

    pub(super) fn ledger(&self, number: u32) -> Ledger {
        let hash = u64::from_be_bytes(*self.hashes[number as usize].first_chunk().unwrap());
        Ledger { number, hash }
    }

    /// Returns a bucket's path. Level 0 changes with each checkpoint, level 1 with every fourth, and level 2 never.
    pub(super) fn bucket(&self, checkpoint: u32, level: usize) -> String {
        self.checkpoints[checkpoint as usize / 8][level].0.clone()
    }

    pub(super) fn file(&self, path: &str) -> Vec<u8> {
        self.files(7..=127)[path].clone()
    }

    pub(super) fn files(&self, checkpoints: RangeInclusive<u32>) -> Files {
        checkpoints
            .step_by(8)
            .flat_map(|number| self.checkpoints[number as usize / 8].clone())
            .collect()
    }

    /// Returns a volume or backup with these checkpoints. Like an older release's backup, it has no origin file.
    pub(super) async fn archive(&self, checkpoints: RangeInclusive<u32>) -> Store {
        let store = Store::new();
        store.put_all(self.files(checkpoints)).await;
        store
    }
}

/// A history archive in memory, which plays either a validator's volume or its backup.
pub(super) struct Store(pub(super) Arc<dyn ObjectStore>);

impl Store {
    pub(super) fn new() -> Self {
        Self(Arc::new(InMemory::new()))
    }

    /// Returns a handle to the same files, through which each write takes one second.
    pub(super) fn throttled(&self) -> Self {
        let config = ThrottleConfig {
            wait_put_per_call: Duration::from_secs(1),
            ..ThrottleConfig::default()
        };
        Self(Arc::new(ThrottledStore::new(Arc::clone(&self.0), config)))
    }

    pub(super) async fn put(&self, path: &str, bytes: Vec<u8>) {
        self.0.put(&path.into(), bytes.into()).await.unwrap();
    }

    pub(super) async fn put_all(&self, files: Files) {
        for (path, bytes) in files {
            self.put(&path, bytes).await;
        }
    }

    pub(super) async fn get(&self, path: &str) -> Vec<u8> {
        self.0.get(&path.into()).await.unwrap().bytes().await.unwrap().into()
    }

    pub(super) async fn delete(&self, path: &str) {
        self.0.delete(&path.into()).await.unwrap();
    }

    pub(super) async fn truncate(&self, path: &str) {
        let bytes = self.get(path).await;
        self.put(path, bytes[..bytes.len() / 2].to_vec()).await;
    }

    /// Removes a file's content. A compressed file remains valid gzip.
    pub(super) async fn make_empty(&self, path: &str) {
        self.put(path, pack(path, &[])).await;
    }

    /// Flips one bit of a file. In a state file, that bit is part of a bucket hash.
    pub(super) async fn flip_bit(&self, path: &str) {
        let mut bytes = self.get(path).await;
        // The ninth byte after the start of the last `snap` key is inside that key's hash.
        let in_hash = bytes.windows(4).rposition(|word| word == b"snap").map(|at| at + 9);
        if let Some(byte) = in_hash.or(Some(bytes.len() / 2)).and_then(|at| bytes.get_mut(at)) {
            *byte ^= 1;
        }
        self.put(path, bytes).await;
    }

    /// Returns all files except the operator's own bookkeeping files.
    pub(super) async fn files(&self) -> Files {
        let mut files = BTreeMap::new();
        for file in self.0.list(None).try_collect::<Vec<_>>().await.unwrap() {
            files.insert(file.location.to_string(), self.get(file.location.as_ref()).await);
        }
        files.retain(|path, _| ![lineage::ORIGIN_FILE, backfill::REFILL_MARKER].contains(&&**path));
        files
    }

    pub(super) async fn assert_files(&self, expected: &Files) {
        let files = self.files().await;
        let differs = |path: &&String| files.get(*path) != expected.get(*path);
        assert_eq!(
            files.keys().chain(expected.keys()).find(differs),
            None,
            "first file that differs"
        );
    }

    pub(super) fn open(&self) -> Archive {
        Archive::new(Arc::clone(&self.0))
    }

    /// Does what `backup verify` does by default: it stops soon after the newest restorable checkpoint.
    pub(super) async fn verify_newest(&self) -> verify::Verdict {
        self.open().verify(false, drop).await.unwrap()
    }

    pub(super) async fn verify_all(&self) -> verify::Verdict {
        self.open().verify(true, drop).await.unwrap()
    }

    /// Pairs this store, as the volume, with `backup`.
    pub(super) fn with_backup(&self, backup: &Self) -> Backup {
        Backup {
            volume: self.open(),
            remote: backup.open(),
        }
    }

    /// Runs a new `history` sidecar on this volume for 20 rounds or until its first error, and returns its progress.
    pub(super) async fn upload_to(&self, backup: &Self) -> Progress {
        let archives = self.with_backup(backup);
        let progress = watch::Sender::default();
        let mut uploader = Uploader::new(&archives, None, &progress);
        for _ in 0..20 {
            if let Err(error) = uploader.run_round().await {
                progress.send_modify(|progress| error.record_in(progress));
                break;
            }
        }
        *progress.borrow()
    }

    /// Returns what a pod with this volume reports about `backup`, an hour after the last upload.
    pub(super) async fn compare_with(
        &self,
        backup: &Self,
        volume_ledger: Ledger,
    ) -> Result<BackupContents, BackupError> {
        let later = SystemTime::from(crate::util::clock::now()) + Duration::from_secs(3600);
        self.with_backup(backup)
            .read(Some(NETWORK), Some(volume_ledger), later)
            .await
    }
}

/// Returns the progress of a sidecar that has found `ledgers` complete in the backup, and has no error.
pub(super) fn backed_up(ledgers: RangeInclusive<u32>) -> Progress {
    Progress {
        ledger: *ledgers.end(),
        first: Some(*ledgers.start()),
        ..Progress::default()
    }
}

/// Returns a timeout that interrupts work on a [`Store::throttled`] store after this many writes.
pub(super) fn time_for_writes(writes: u64) -> Duration {
    Duration::from_millis(writes * 1000 + 500)
}

pub(super) fn tx_and_result_paths(checkpoint: u32) -> [String; 2] {
    ["transactions", "results"].map(|category| checkpoint_path(category, checkpoint))
}

/// One file of each kind that the restore of a checkpoint needs.
pub(super) fn required_files(checkpoint: u32) -> [String; 6] {
    let [transactions, results] = tx_and_result_paths(checkpoint);
    let [newest_bucket, shared_bucket] = [0, 2].map(|level| MAIN.bucket(checkpoint, level));
    [
        newest_bucket,
        shared_bucket,
        transactions,
        results,
        headers_path(checkpoint),
        state_path(checkpoint),
    ]
}

/// The compressed headers of a checkpoint of [`MAIN`].
pub(crate) fn main_headers(checkpoint: u32) -> Vec<u8> {
    MAIN.file(&headers_path(checkpoint))
}

/// Returns an empty volume with a backup of [`MAIN`] that ends at `checkpoint`, and that checkpoint's last ledger.
pub(in crate::pod) async fn main_backup(checkpoint: u32) -> (Backup, Ledger) {
    (
        Store::new().with_backup(&MAIN.archive(7..=checkpoint).await),
        MAIN.ledger(checkpoint),
    )
}
