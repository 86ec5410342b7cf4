//! Writes the files of one archive to another. A file appears only after it has passed its check.
//!
//! The caller has shown that the checkpoint belongs to the history of the archive that gets it.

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

/// The smallest part of an upload that S3 accepts. A larger file moves in parts, so that it fits the container's 64Mi.
pub(super) const PART_BYTES: usize = 5 * 1024 * 1024;
/// Files up to this size may move side by side.
const SMALL: u64 = 512 * 1024;

impl Archive {
    /// Makes a checkpoint whole and sound here. It reads back the files that are here, and takes the others.
    pub(super) async fn add_checkpoint(&self, from: &Self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        self.ensure_files(from, checkpoint.bucket_files()).await?;
        Box::pin(self.add_headers(from, &checkpoint.headers)).await?;
        Box::pin(self.complete_checkpoint(from, checkpoint)).await
    }

    /// Adds headers, also in place of half a checkpoint of another history.
    pub(super) async fn add_headers(&self, from: &Self, headers: &Parsed<Headers>) -> Result<(), BackupError> {
        let number = headers.content.last.number;
        if self.try_write_headers(headers).await?.is_none() {
            return Ok(());
        }
        if self.has_state(number).await? {
            return Err(BackupError::Foreign);
        }
        // Headers vouch for the transactions beside them, so they come last.
        for file in headers.content.set_files().into_iter().chain([scp_file(number)]) {
            none_if_damaged(self.transfer(from, &file, PutMode::Overwrite).await)?;
        }
        self.write(&headers_path(number), headers.bytes.clone(), PutMode::Overwrite)
            .await
    }

    /// Adds headers unless sound ones are here. If those are of another history, it returns when they were written.
    pub(super) async fn try_write_headers(&self, headers: &Parsed<Headers>) -> Result<Option<SystemTime>, BackupError> {
        let number = headers.content.last.number;
        let present = match self.headers(number).await? {
            FileStatus::Valid(present) => present,
            other => {
                let path = headers_path(number);
                self.write(&path, headers.bytes.clone(), mode_for(&other)).await?;
                self.headers(number).await?.required(path)?
            }
        };
        Ok((present.content != headers.content).then(|| present.written_at()))
    }

    /// Adds the sound transactions and results of a checkpoint that stays a hole. A used volume can then replay across it.
    pub(super) async fn add_sets(&self, from: &Self, headers: &Headers) -> Result<(), BackupError> {
        for file in &headers.set_files() {
            none_if_damaged(self.ensure_file(from, file).await)?;
        }
        Ok(())
    }

    /// Adds the rest of a checkpoint whose buckets and headers are here. The state comes last, and makes it whole.
    pub(super) async fn complete_checkpoint(&self, from: &Self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        let (number, sets) = (checkpoint.number(), checkpoint.headers.content.set_files());
        none_if_damaged(self.ensure_file(from, &scp_file(number)).await)?;
        let mode = match self.state(number).await? {
            FileStatus::Valid(state) if checkpoint.headers.content.allow_state(&state.content) => {
                return self.ensure_files(from, sets).await;
            }
            other => mode_for(&other),
        };
        for file in &sets {
            // Without a state, a file that the headers do not prove may be left over from another history.
            match self.check_file(file).await? {
                FileStatus::Valid(here) if here.is_verified => {}
                FileStatus::Valid(here)
                    if from
                        .check_file(file)
                        .await?
                        .valid()
                        .is_some_and(|own| own.hash == here.hash) => {}
                other => self.transfer(from, file, mode_for(&other)).await?,
            }
        }
        // Another history may have taken this upload for an abandoned one.
        if self.try_write_headers(&checkpoint.headers).await?.is_some() {
            return Err(BackupError::Foreign);
        }
        self.write(&state_path(number), checkpoint.state.bytes.clone(), mode)
            .await
    }

    /// Makes this checkpoint the one at which stellar-core and other readers begin, unless a later one is.
    pub(super) async fn advance_root_state(&self, checkpoint: &Checkpoint) -> Result<(), BackupError> {
        if let FileStatus::Valid(Parsed { content: root, .. }) = self.root_state().await? {
            let is_current = root.ledger == checkpoint.number() && checkpoint.headers.content.allow_state(&root);
            if is_current || root.ledger > checkpoint.number() {
                return Ok(());
            }
        }
        self.write(ROOT_STATE, checkpoint.state.bytes.clone(), PutMode::Overwrite)
            .await
    }

    pub(super) async fn ensure_files(
        &self,
        from: &Self,
        files: impl IntoIterator<Item = GzipFile>,
    ) -> Result<(), BackupError> {
        let take = |file: GzipFile| async move { self.ensure_file(from, &file).await };
        let requests = files.into_iter().map(take).collect();
        run_concurrently(requests).await.map(drop)
    }

    /// Takes a packed file unless a sound one is here.
    pub(super) async fn ensure_file(&self, from: &Self, file: &GzipFile) -> Result<(), BackupError> {
        match self.check_file(file).await? {
            FileStatus::Valid(_) => {}
            FileStatus::Missing => self.transfer(from, file, PutMode::Create).await?,
            FileStatus::Damaged => {
                self.transfer(from, file, PutMode::Overwrite).await?;
                warn!(path = file.path, "a damaged file was replaced");
            }
        }
        Ok(())
    }

    async fn transfer(&self, from: &Self, file: &GzipFile, mode: PutMode) -> Result<(), BackupError> {
        let path = file.path.as_str();
        let size = from
            .size(path)
            .await?
            .ok_or_else(|| BackupError::Damaged(path.to_owned()))?;
        let _alone = if size > SMALL {
            Some(self.large_transfer_lock.lock().await)
        } else {
            None
        };
        let mut upload = None;
        let streamed = Box::pin(self.stream(from, file, mode, &mut upload)).await;
        match (&streamed, upload) {
            (Ok(()), _) => self.cache_checked_bucket(path, size).await,
            // A store charges for the parts of an open upload.
            (Err(_), Some(mut upload)) => _ = upload.abort().await,
            (Err(_), None) => {}
        }
        streamed
    }

    async fn stream(
        &self,
        from: &Self,
        packed: &GzipFile,
        mode: PutMode,
        upload: &mut Option<Box<dyn MultipartUpload>>,
    ) -> Result<(), BackupError> {
        let path = packed.path.as_str();
        let damaged = || BackupError::Damaged(path.to_owned());
        let file = from.open(path).await?.ok_or_else(damaged)?;
        let mut part = Vec::with_capacity(file.meta.size.min(PART_BYTES as u64) as usize);
        let (mut chunks, mut check) = (file.into_stream(), ContentCheck::new(packed));
        while let Some(mut chunk) = chunks.try_next().await? {
            from.count_bytes_read(&chunk);
            if !check.update(&chunk) {
                return Err(damaged());
            }
            // R2 wants parts of one size.
            while part.len() + chunk.len() > PART_BYTES {
                part.extend_from_slice(&chunk.split_to(PART_BYTES - part.len()));
                let upload = match upload {
                    Some(upload) => upload,
                    None => {
                        self.sweep(path).await;
                        upload.insert(self.store.put_multipart(&path.into()).await?)
                    }
                };
                upload.put_part(part.into()).await?;
                part = Vec::with_capacity(PART_BYTES);
            }
            part.extend_from_slice(&chunk);
        }
        check.finish().ok_or_else(damaged)?;
        let Some(upload) = upload else {
            return self.write(path, part.into(), mode).await;
        };
        upload.put_part(part.into()).await?;
        Ok(upload.complete().await.map(drop)?)
    }

    /// If the condition of `mode` fails, the file of the other writer stays.
    pub(super) async fn write(&self, path: &str, bytes: Bytes, mode: PutMode) -> Result<(), BackupError> {
        self.sweep(path).await;
        let path = path.into();
        match self.store.put_opts(&path, bytes.clone().into(), mode.into()).await {
            // S3 answers so also while the write of another validator may yet fail.
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => self.store.head(&path).await.map(drop)?,
            // With AWS_CONDITIONAL_PUT=disabled, for a store that refuses the condition.
            Err(Error::NotImplemented { .. }) => self.store.put(&path, bytes.into()).await.map(drop)?,
            written => written.map(drop)?,
        }
        Ok(())
    }

    /// Deletes what killed processes left of a file on the volume: object_store writes to `PATH#1`, `PATH#2` and so on.
    async fn sweep(&self, path: &str) {
        let Some(directory) = &self.directory else { return };
        for attempt in 1..=u32::MAX {
            let staged = directory.join(format!("{}#{attempt}", path.trim_start_matches('/')));
            if tokio::fs::remove_file(staged).await.is_err() {
                return;
            }
        }
    }
}

fn mode_for<T>(present: &FileStatus<T>) -> PutMode {
    match present {
        FileStatus::Missing => PutMode::Create,
        FileStatus::Damaged | FileStatus::Valid(_) => PutMode::Overwrite,
    }
}
