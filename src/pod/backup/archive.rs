//! Reads and checks a history archive, on a volume or in an object store.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use axum::body::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{Error, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use tokio::sync::Mutex;

use super::content::{Content, ContentCheck, GzipFile};
use super::headers::{self, CHECKPOINT_LENGTHS, Headers};
use super::settings::Settings;
use super::{BackupError, none_if_damaged};
use crate::crd::BackupUrl;
use crate::ledger::Ledger;
use crate::pod::history::layout::{
    Hash, MAX_STATE_BYTES, ROOT_STATE, State, bucket_path, checkpoint_path, parse_bucket_path, state_path,
};

/// Requests that run side by side.
pub(super) const MAX_CONCURRENT_REQUESTS: usize = 8;
/// Checked bucket files that an archive remembers. A checkpoint names up to 66, and shares most with its neighbours.
const REMEMBERED: usize = 512;

/// What an archive has under a name.
#[derive(Debug)]
pub(super) enum FileStatus<T> {
    Missing,
    Damaged,
    Valid(T),
}

impl<T> FileStatus<T> {
    pub(super) fn valid(self) -> Option<T> {
        match self {
            Self::Valid(file) => Some(file),
            Self::Missing | Self::Damaged => None,
        }
    }

    pub(super) fn required(self, path: String) -> Result<T, BackupError> {
        self.valid().ok_or(BackupError::Damaged(path))
    }
}

/// A small file, and what it says.
#[derive(Debug)]
pub(super) struct Parsed<T> {
    pub(super) content: T,
    pub(super) bytes: Bytes,
    pub(super) meta: ObjectMeta,
}

impl<T> Parsed<T> {
    pub(super) fn written_at(&self) -> SystemTime {
        self.meta.last_modified.into()
    }
}

/// A state and its headers, which agree.
#[derive(Debug)]
pub(super) struct Checkpoint {
    pub(super) state: Parsed<State>,
    pub(super) headers: Parsed<Headers>,
    /// Whether the root state stands in for its own, which is missing or damaged.
    pub(super) uses_root_state: bool,
}

impl Checkpoint {
    pub(super) fn last_ledger(&self) -> Ledger {
        self.headers.content.last
    }

    pub(super) fn number(&self) -> u32 {
        self.last_ledger().number
    }

    /// Its bucket files. The empty bucket has none.
    pub(super) fn bucket_files(&self) -> Vec<GzipFile> {
        let hashes = BTreeSet::from_iter(&self.state.content.buckets).into_iter();
        let filled = hashes.filter(|hash| hash.contains(|digit| digit != '0'));
        filled.map(|hash| GzipFile::new(bucket_path(hash))).collect()
    }

    /// All files that it needs, other than the state and the headers.
    pub(super) fn required_files(&self) -> Vec<GzipFile> {
        self.bucket_files()
            .into_iter()
            .chain(self.headers.content.set_files())
            .collect()
    }
}

pub(super) fn headers_path(checkpoint: u32) -> String {
    checkpoint_path("ledger", checkpoint)
}

/// This file differs between validators. It is optional: one that replayed the checkpoint has no votes of it.
pub(super) fn scp_file(checkpoint: u32) -> GzipFile {
    GzipFile::new(checkpoint_path("scp", checkpoint))
}

#[derive(Debug)]
pub(crate) struct Archive {
    pub(super) store: Box<dyn ObjectStore>,
    /// `None` for an object store.
    pub(super) directory: Option<PathBuf>,
    /// Held while a large file arrives.
    pub(super) large_transfer_lock: Mutex<()>,
    /// Hash and size of the bucket files that passed their check, in the order of their last use.
    checked: Mutex<VecDeque<(Hash, u64)>>,
    bytes_read: AtomicU64,
}

impl Archive {
    pub(super) fn new(store: impl ObjectStore) -> Self {
        Self {
            store: Box::new(store),
            directory: None,
            large_transfer_lock: Mutex::default(),
            checked: Mutex::default(),
            bytes_read: AtomicU64::default(),
        }
    }

    /// Sends no request.
    pub(crate) fn in_store(url: &BackupUrl, settings: &Settings) -> Result<Self, BackupError> {
        Ok(Self::new(PrefixStore::new(
            settings.client(&url.bucket)?,
            url.prefix.as_str(),
        )))
    }

    pub(super) fn on_volume(directory: &std::path::Path) -> Result<Self, BackupError> {
        Ok(Self {
            directory: Some(directory.to_owned()),
            ..Self::new(LocalFileSystem::new_with_prefix(directory)?.with_fsync(true))
        })
    }

    pub(crate) fn bytes_read(&self) -> u64 {
        self.bytes_read.load(Ordering::Relaxed)
    }

    pub(super) fn count_bytes_read(&self, read: &[u8]) {
        self.bytes_read.fetch_add(read.len() as u64, Ordering::Relaxed);
    }

    pub(super) async fn checkpoint(&self, number: u32) -> Result<Box<Checkpoint>, BackupError> {
        let headers = self.headers(number).await?.required(headers_path(number))?;
        Box::pin(self.checkpoint_from_headers(headers)).await
    }

    pub(super) async fn checkpoint_from_headers(
        &self,
        headers: Parsed<Headers>,
    ) -> Result<Box<Checkpoint>, BackupError> {
        let number = headers.content.last.number;
        let own = self.state(number).await?.valid();
        let (state, is_from_root) = match own.filter(|own| headers.content.allow_state(&own.content)) {
            Some(own) => (own, false),
            None => match self.root_state_at(number).await? {
                Some(root) if headers.content.prove_state(&root.content) => (root, true),
                _ => return Err(BackupError::Damaged(state_path(number))),
            },
        };
        Ok(Box::new(Checkpoint {
            state,
            headers,
            uses_root_state: is_from_root,
        }))
    }

    pub(super) async fn root_state(&self) -> Result<FileStatus<Parsed<State>>, BackupError> {
        let ends_checkpoint =
            |ledger: u32| ledger == 0 || CHECKPOINT_LENGTHS.iter().any(|length| ledger % length == length - 1);
        let parse = |text: &[u8]| State::parse_with_buckets(text).filter(|state| ends_checkpoint(state.ledger));
        self.read(ROOT_STATE, MAX_STATE_BYTES, parse).await
    }

    /// The root state, if it is that of this checkpoint.
    pub(super) async fn root_state_at(&self, number: u32) -> Result<Option<Parsed<State>>, BackupError> {
        Ok(self
            .root_state()
            .await?
            .valid()
            .filter(|root| root.content.ledger == number))
    }

    pub(super) async fn state(&self, number: u32) -> Result<FileStatus<Parsed<State>>, BackupError> {
        let parse = |text: &[u8]| State::parse_with_buckets(text).filter(|state| state.ledger == number);
        self.read(&state_path(number), MAX_STATE_BYTES, parse).await
    }

    /// The root state counts too.
    pub(super) async fn has_state(&self, number: u32) -> Result<bool, BackupError> {
        Ok(self.size(&state_path(number)).await?.is_some() || self.root_state_at(number).await?.is_some())
    }

    pub(super) async fn headers(&self, number: u32) -> Result<FileStatus<Parsed<Headers>>, BackupError> {
        let parse = |packed: &[u8]| Headers::parse(number, packed);
        self.read(&headers_path(number), headers::MAX_FILE_BYTES, parse).await
    }

    /// Whether a ledger belongs to its history; `None` if no checkpoint tells.
    pub(super) async fn contains_ledger(&self, ledger: Ledger) -> Result<Option<bool>, BackupError> {
        let ends = [ledger.number, ledger.number.saturating_add(1)]
            .map(|number| CHECKPOINT_LENGTHS.map(|length| number | (length - 1)));
        for number in BTreeSet::from_iter(ends.concat()) {
            let has = self
                .headers(number)
                .await?
                .valid()
                .and_then(|file| file.content.contains_ledger(ledger));
            // Headers without a state may be left over from another history.
            if has.is_some() && self.has_state(number).await? {
                return Ok(has);
            }
        }
        Ok(None)
    }

    /// Fails if a file of the checkpoint is missing or empty. It reads none, and forgets the check of one whose size changed.
    pub(super) async fn check_files_exist(&self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        let look = |GzipFile { path, .. }| async move {
            let (size, hash) = (self.size(&path).await?.unwrap_or(0), parse_bucket_path(&path));
            self.checked
                .lock()
                .await
                .retain(|one| Some(one.0) != hash || one.1 == size);
            (size > 0).then_some(()).ok_or(BackupError::Damaged(path))
        };
        run_concurrently(checkpoint.required_files().into_iter().map(look).collect())
            .await
            .map(drop)
    }

    /// Reads a packed file through, unless it is a bucket that has passed before.
    pub(super) async fn check_file(&self, packed: &GzipFile) -> Result<FileStatus<Content>, BackupError> {
        let path = &packed.path;
        if let Some(hash) = self.recall(path).await {
            return Ok(FileStatus::Valid(Content {
                hash,
                is_verified: true,
            }));
        }
        let file = match none_if_damaged(self.open(path).await)? {
            Some(Some(file)) => file,
            Some(None) => return Ok(FileStatus::Missing),
            None => return Ok(FileStatus::Damaged),
        };
        let (size, mut chunks, mut check) = (file.meta.size, file.into_stream(), ContentCheck::new(packed));
        while let Some(chunk) = chunks.try_next().await? {
            self.count_bytes_read(&chunk);
            if !check.update(&chunk) {
                break;
            }
        }
        let Some(content) = check.finish() else {
            return Ok(FileStatus::Damaged);
        };
        self.cache_checked_bucket(path, size).await;
        Ok(FileStatus::Valid(content))
    }

    /// What each of these files holds, by its path.
    pub(super) async fn check_files(
        &self,
        files: Vec<GzipFile>,
    ) -> Result<Vec<(String, FileStatus<Content>)>, BackupError> {
        let inspect = |file: GzipFile| async move {
            let found = self.check_file(&file).await?;
            Ok((file.path, found))
        };
        run_concurrently(files.into_iter().map(inspect).collect()).await
    }

    async fn recall(&self, path: &str) -> Option<Hash> {
        let (hash, mut checked) = (parse_bucket_path(path)?, self.checked.lock().await);
        let place = checked.iter().position(|one| one.0 == hash)?;
        checked.make_contiguous()[..=place].rotate_right(1);
        Some(hash)
    }

    pub(super) async fn cache_checked_bucket(&self, path: &str, size: u64) {
        if let Some(hash) = parse_bucket_path(path) {
            let mut checked = self.checked.lock().await;
            checked.push_front((hash, size));
            checked.truncate(REMEMBERED);
        }
    }

    /// Has each bucket file read again at its next use.
    pub(super) async fn clear_check_cache(&self) {
        self.checked.lock().await.clear();
    }

    pub(super) async fn size(&self, path: &str) -> Result<Option<u64>, BackupError> {
        match self.store.head(&path.into()).await {
            Err(Error::NotFound { .. }) => Ok(None),
            found => Ok(Some(found?.size)),
        }
    }

    /// One GET without a range, which not every store honours.
    pub(super) async fn open(&self, path: &str) -> Result<Option<GetResult>, BackupError> {
        match self.store.get(&path.into()).await {
            Err(Error::NotFound { .. }) => Ok(None),
            // S3's error code for a file in Glacier. object_store passes it on only as text.
            Err(error @ Error::PermissionDenied { .. }) if error.to_string().contains("InvalidObjectState") => {
                Err(BackupError::Damaged(path.to_owned()))
            }
            found => Ok(Some(found?)),
        }
    }

    pub(super) async fn read<T>(
        &self,
        path: &str,
        largest: usize,
        parse: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<FileStatus<Parsed<T>>, BackupError> {
        let file = match none_if_damaged(self.open(path).await)? {
            Some(Some(file)) if file.meta.size <= largest as u64 => file,
            Some(None) => return Ok(FileStatus::Missing),
            _ => return Ok(FileStatus::Damaged),
        };
        let (meta, bytes) = (file.meta.clone(), Box::pin(file.bytes()).await?);
        self.count_bytes_read(&bytes);
        Ok(parse(&bytes).map_or(FileStatus::Damaged, |content| {
            FileStatus::Valid(Parsed { content, bytes, meta })
        }))
    }
}

/// An error cancels none of the others, because that would leave an upload open.
pub(super) async fn run_concurrently<T>(
    requests: Vec<impl Future<Output = Result<T, BackupError>>>,
) -> Result<Vec<T>, BackupError> {
    let results: Vec<_> = stream::iter(requests).buffered(MAX_CONCURRENT_REQUESTS).collect().await;
    results.into_iter().collect()
}
