//! Copies checkpoints from one history archive to another, for both uploads and restores.
//!
//! In every method, `self` is the destination. Files are checked as they are streamed, and appear at the destination
//! only if they pass. Valid files that are already there are kept, so the same methods also resume and repair a copy.
//!
//! A checkpoint is normally written in this order: buckets (the files of ledger entries), ledger headers, the remaining
//! files, and the state file, which marks the checkpoint as complete.
//!
//! The caller must first show that the checkpoint belongs to the destination's history (see `lineage.rs`). The
//! destination may still have files of *another history*, if a writer on the other side of a fork was interrupted.

use std::time::SystemTime;

use axum::body::Bytes;
use futures::TryStreamExt as _;
use object_store::{Error, MultipartUpload, ObjectStoreExt as _, PutMode};
use tracing::warn;

use super::archive::{Archive, Checkpoint, FileStatus, Parsed, headers_path, run_concurrently, scp_file};
use super::content::{ContentCheck, GzipFile};
use super::headers::Headers;
use super::{BackupError, none_if_damaged};
use crate::pod::history::layout::{ROOT_STATE, state_path};

/// The part size of multipart uploads. This is the minimum that S3 accepts, because the container has only 64 MiB.
pub(super) const PART_BYTES: usize = 5 * 1024 * 1024;
/// Files above this size are copied one at a time, to limit memory use.
const LARGE_FILE_BYTES: u64 = 512 * 1024;

/// The outcome of [`Archive::try_write_headers`].
#[derive(PartialEq)]
pub(super) enum HeadersWrite {
    /// The archive now has the given headers.
    Stored,
    /// The archive has valid headers of another history, which were left in place.
    Conflict { written_at: SystemTime },
}

impl Archive {
    /// Reads checkpoint `number` from `source`, and adds it to this archive.
    pub(super) async fn copy_checkpoint(&self, source: &Self, number: u32) -> Result<(), BackupError> {
        let checkpoint = source.checkpoint(number).await?;
        self.add_checkpoint(source, &checkpoint).await
    }

    /// Checks every file of the checkpoint in this archive, and copies the missing or damaged files from `source`.
    pub(super) async fn add_checkpoint(&self, source: &Self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        self.ensure_files(source, checkpoint.bucket_files()).await?;
        Box::pin(self.add_headers(source, &checkpoint.headers)).await?;
        Box::pin(self.complete_checkpoint(source, checkpoint)).await
    }

    /// Adds a checkpoint's headers.
    ///
    /// Normally, this archive has no headers for the checkpoint yet, or has the same headers. If it has the headers of
    /// another history, the state file decides:
    ///
    /// - With a state file, the other checkpoint is complete and must be kept. The result is `BackupError::Foreign`.
    /// - Without a state file, the other writer has not finished, and its files are replaced.
    pub(super) async fn add_headers(&self, source: &Self, headers: &Parsed<Headers>) -> Result<(), BackupError> {
        let number = headers.content.last.number;
        if self.try_write_headers(headers).await? == HeadersWrite::Stored {
            return Ok(());
        }
        if self.has_state(number).await? {
            return Err(BackupError::Foreign);
        }

        // Replace the headers last, contrary to the usual order. Otherwise, an interruption would leave the other
        // history's files under this history's headers.
        let [transactions, results] = headers.content.tx_and_result_files();
        for file in [transactions, results, scp_file(number)] {
            // Skip a file that is missing or damaged in `source`. The other history's file then remains, but
            // `complete_checkpoint` checks the transactions and results again before it writes the state file.
            none_if_damaged(self.transfer(source, &file, PutMode::Overwrite).await)?;
        }
        self.write(&headers_path(number), headers.bytes.clone(), PutMode::Overwrite)
            .await
    }

    /// Writes a checkpoint's headers and reads them back, unless the archive already has valid headers for it.
    pub(super) async fn try_write_headers(&self, headers: &Parsed<Headers>) -> Result<HeadersWrite, BackupError> {
        let number = headers.content.last.number;
        let stored = match self.headers(number).await? {
            FileStatus::Valid(stored) => stored,
            status => {
                let path = headers_path(number);
                self.write(&path, headers.bytes.clone(), put_mode_for(&status)).await?;
                self.headers(number).await?.required(path)?
            }
        };

        if stored.content == headers.content {
            Ok(HeadersWrite::Stored)
        } else {
            Ok(HeadersWrite::Conflict {
                written_at: stored.written_at(),
            })
        }
    }

    /// Adds the transactions and results of a checkpoint that cannot be completed, as far as they are undamaged.
    ///
    /// A volume that is at an earlier ledger can then still replay across this checkpoint.
    pub(super) async fn add_transactions_and_results(
        &self,
        source: &Self,
        headers: &Headers,
    ) -> Result<(), BackupError> {
        for file in &headers.tx_and_result_files() {
            none_if_damaged(self.ensure_file(source, file).await)?;
        }
        Ok(())
    }

    /// Completes a checkpoint whose buckets and headers are already in this archive.
    ///
    /// This copies the consensus messages, transactions and results, and then writes the state file. A state file that
    /// is damaged, or that contradicts the headers, is overwritten.
    pub(super) async fn complete_checkpoint(&self, source: &Self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        let number = checkpoint.number();
        let tx_and_result_files = checkpoint.headers.content.tx_and_result_files();

        // A restore does not need the consensus (SCP) messages, so their file may be missing or damaged.
        none_if_damaged(self.ensure_file(source, &scp_file(number)).await)?;

        let state_mode = match self.state(number).await? {
            // A state that fits the headers means that the checkpoint is already complete, so only repair its files.
            FileStatus::Valid(state) if checkpoint.headers.content.may_match_state(&state.content) => {
                return self.ensure_files(source, tx_and_result_files).await;
            }
            status => put_mode_for(&status),
        };

        for file in &tx_and_result_files {
            Box::pin(self.ensure_file_of_same_history(source, file)).await?;
        }

        // Check that the headers are still this history's. If the upload was slow, a writer on the other side of a fork
        // may have considered it abandoned and replaced them.
        if self.try_write_headers(&checkpoint.headers).await? != HeadersWrite::Stored {
            return Err(BackupError::Foreign);
        }

        self.write(&state_path(number), checkpoint.state.bytes.clone(), state_mode)
            .await
    }

    /// Copies a file from `source`, unless this archive's version provably belongs to the same history.
    ///
    /// An undamaged file is kept only if the ledger headers confirm its content, or if it equals the file in `source`.
    async fn ensure_file_of_same_history(&self, source: &Self, file: &GzipFile) -> Result<(), BackupError> {
        let status = self.check_file(file).await?;
        if let FileStatus::Valid(content) = &status {
            if content.is_verified {
                return Ok(());
            }

            // An unknown data format has prevented the check against the headers, so compare the two copies instead.
            let original = source.check_file(file).await?.valid();
            if original.is_some_and(|original| original.hash == content.hash) {
                return Ok(());
            }
        }

        self.transfer(source, file, put_mode_for(&status)).await
    }

    /// Makes the root state, the file in which readers look up the newest checkpoint, name `checkpoint`.
    ///
    /// A root state that names a later checkpoint is left alone.
    pub(super) async fn advance_root_state(&self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        if let FileStatus::Valid(Parsed { content: root, .. }) = self.root_state().await? {
            let is_current = root.ledger == checkpoint.number() && checkpoint.headers.content.may_match_state(&root);
            if is_current || root.ledger > checkpoint.number() {
                return Ok(());
            }
        }

        self.write(ROOT_STATE, checkpoint.state.bytes.clone(), PutMode::Overwrite)
            .await
    }

    /// Runs [`Self::ensure_file`] concurrently for all `files`.
    pub(super) async fn ensure_files(
        &self,
        source: &Self,
        files: impl IntoIterator<Item = GzipFile>,
    ) -> Result<(), BackupError> {
        let requests = files
            .into_iter()
            .map(|file| async move { self.ensure_file(source, &file).await })
            .collect();
        run_concurrently(requests).await.map(drop)
    }

    /// Copies a file from `source`, unless this archive already has a valid version of it.
    pub(super) async fn ensure_file(&self, source: &Self, file: &GzipFile) -> Result<(), BackupError> {
        match self.check_file(file).await? {
            FileStatus::Valid(_) => {}
            FileStatus::Missing => self.transfer(source, file, PutMode::Create).await?,
            FileStatus::Damaged => {
                self.transfer(source, file, PutMode::Overwrite).await?;
                warn!(
                    path = file.path,
                    "replaced a damaged history archive file with a valid copy"
                );
            }
        }
        Ok(())
    }

    /// Copies one file. Fails with [`BackupError::Damaged`] if it is missing or damaged in `source`.
    async fn transfer(&self, source: &Self, file: &GzipFile, mode: PutMode) -> Result<(), BackupError> {
        let path = file.path.as_str();
        let size = source
            .size(path)
            .await?
            .ok_or_else(|| BackupError::Damaged(path.to_owned()))?;
        let _large_transfer_guard = if size > LARGE_FILE_BYTES {
            Some(self.large_transfer_lock.lock().await)
        } else {
            None
        };

        let mut upload = None;
        let result = Box::pin(self.stream(source, file, mode, &mut upload)).await;
        if result.is_ok() {
            self.cache_checked_bucket(path, size).await;
        } else if let Some(mut upload) = upload {
            // Stores charge for the parts of an unfinished upload.
            let _ = upload.abort().await;
        }
        result
    }

    /// Streams a file into this archive, where the file appears only after its whole content has passed the check.
    ///
    /// A file of up to [`PART_BYTES`] is buffered, and written in one request with `mode`. A larger file needs a
    /// multipart upload, which ignores `mode` and replaces any existing file. That upload is left in `upload`, so that
    /// the caller can abort it after an error.
    async fn stream(
        &self,
        source: &Self,
        file: &GzipFile,
        mode: PutMode,
        upload: &mut Option<Box<dyn MultipartUpload>>,
    ) -> Result<(), BackupError> {
        let path = file.path.as_str();
        let Some(object) = source.open(path).await? else {
            return Err(BackupError::Damaged(path.to_owned()));
        };

        let mut part = Vec::with_capacity(object.meta.size.min(PART_BYTES as u64) as usize);
        let mut chunks = object.into_stream();
        let mut check = ContentCheck::new(file);
        while let Some(mut chunk) = chunks.try_next().await? {
            source.count_bytes_read(&chunk);
            if !check.update(&chunk) {
                return Err(BackupError::Damaged(path.to_owned()));
            }

            // Cloudflare R2 requires all parts but the last to have the same size.
            while part.len() + chunk.len() > PART_BYTES {
                part.extend_from_slice(&chunk.split_to(PART_BYTES - part.len()));
                let upload = match upload {
                    Some(upload) => upload,
                    None => {
                        self.remove_staging_files(path).await;
                        upload.insert(self.store.put_multipart(&path.into()).await?)
                    }
                };
                upload.put_part(part.into()).await?;
                part = Vec::with_capacity(PART_BYTES);
            }
            part.extend_from_slice(&chunk);
        }

        if check.finish().is_none() {
            return Err(BackupError::Damaged(path.to_owned()));
        }

        let Some(upload) = upload else {
            return self.write(path, part.into(), mode).await;
        };
        upload.put_part(part.into()).await?;
        upload.complete().await?;
        Ok(())
    }

    /// Writes a file in one request. Losing a conditional write is not an error: the other writer's file is kept.
    pub(super) async fn write(&self, path: &str, bytes: Bytes, mode: PutMode) -> Result<(), BackupError> {
        self.remove_staging_files(path).await;

        let path = path.into();
        match self.store.put_opts(&path, bytes.clone().into(), mode.into()).await {
            Ok(_) => {}
            // S3 also reports a conflict with a write that is still in progress and may fail, so check that the file
            // exists.
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                self.store.head(&path).await?;
            }
            // The user has set AWS_CONDITIONAL_PUT=disabled, because the store does not support conditional writes.
            Err(Error::NotImplemented { .. }) => {
                self.store.put(&path, bytes.into()).await?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Deletes partial files that killed processes left on the volume. object_store names them `PATH#1`, `PATH#2` and
    /// so on.
    async fn remove_staging_files(&self, path: &str) {
        let Some(directory) = &self.directory else { return };
        for attempt in 1..=u32::MAX {
            let staged = directory.join(format!("{}#{attempt}", path.trim_start_matches('/')));
            if tokio::fs::remove_file(staged).await.is_err() {
                return;
            }
        }
    }
}

fn put_mode_for<T>(existing: &FileStatus<T>) -> PutMode {
    match existing {
        FileStatus::Missing => PutMode::Create,
        FileStatus::Damaged | FileStatus::Valid(_) => PutMode::Overwrite,
    }
}
