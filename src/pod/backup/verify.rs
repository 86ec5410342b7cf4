//! Implements `backup verify`, which finds the newest ledger that can be restored from a backup. It never writes.
//!
//! The check walks backwards from the newest checkpoint, and applies the same checks as a restore. The ledger headers
//! must form a hash chain, and the checkpoint's other files must match them: the transactions, the results, the buckets
//! of ledger entries, and the *state* file that lists the buckets. The *root state* is a copy of the newest state file.
//!
//! A checkpoint's number is that of its last ledger.
//!
//! An intact checkpoint is a *candidate* until every checkpoint that its restore needs has passed. Normally a restore
//! needs no other checkpoint. Below ledger 64, however, it replays from genesis: where accelerated time shortens
//! checkpoints to 8 ledgers, checkpoint 23 is restorable only if 15 and 7 are intact too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use futures::future::try_join;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::archive::{Archive, Checkpoint, FileStatus, headers_path, scp_file};
use super::content::GzipFile;
use super::headers::Headers;
use super::{BackupError, none_if_damaged};
use crate::pod::history::layout::{ROOT_STATE, state_path};
use crate::pod_messages::Ledger;

/// How many checkpoints are checked together with `check_all`. Their headers and states are in memory at once.
const WINDOW_LENGTH: usize = 128;

/// Most files are small, so the time goes into round trips.
const MAX_CONCURRENT_READS: usize = 32;

/// A checkpoint from which a network can be restored.
#[derive(Debug)]
pub(crate) struct Restorable {
    pub(crate) ledger: Ledger,
    pub(crate) closed_at: Option<SystemTime>,
}

/// The result of verifying a backup.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) passphrase: Option<String>,
    /// The newest checkpoint that was ever complete. This is the checkpoint that `recover` would try to restore.
    pub(crate) end: u32,
    /// The oldest checkpoint that was checked.
    pub(crate) oldest: u32,
    /// The newest checkpoint that can be restored. It is older than `end` if that checkpoint is damaged.
    pub(crate) restorable: Option<Restorable>,
    /// The paths of missing and damaged files.
    pub(crate) damaged_files: BTreeSet<String>,
    /// The paths of files whose hashes were not compared, because they or their headers have an unknown layout.
    pub(crate) unverified_files: BTreeSet<String>,
}

/// The small files of a checkpoint, which say what its other files must be.
struct Outline {
    last: Ledger,
    tx_and_result_files: Vec<GzipFile>,
    /// `None` if the state is unusable.
    checkpoint: Option<Box<Checkpoint>>,
}

/// The files of a window. A bucket that several checkpoints share appears once.
#[derive(Default)]
struct FilesToCheck {
    required: BTreeMap<String, GzipFile>,
    /// The files of consensus (SCP) messages. Only their damage is reported, not their absence.
    optional: Vec<GzipFile>,
}

impl FilesToCheck {
    fn require(&mut self, files: Vec<GzipFile>) {
        self.required
            .extend(files.into_iter().map(|file| (file.path.clone(), file)));
    }
}

/// The result of checking one checkpoint.
#[derive(Default)]
struct CheckpointStatus {
    /// `None` if the headers or the state are unusable.
    headers: Option<Headers>,
    /// The other files that a restore needs from the checkpoint.
    required_paths: Vec<String>,
}

impl CheckpointStatus {
    fn is_intact(&self, verdict: &Verdict) -> bool {
        !self
            .required_paths
            .iter()
            .any(|path| verdict.damaged_files.contains(path))
    }
}

impl Archive {
    /// Verifies the backup, calling `on_checkpoint` before each checkpoint is checked.
    ///
    /// Unless `check_all` is set, the walk stops one checkpoint after it has found a restorable ledger. That extra
    /// checkpoint is where Stellar RPC would start.
    pub(crate) async fn verify(&self, check_all: bool, on_checkpoint: impl Fn(u32)) -> Result<Verdict, BackupError> {
        let (newest, oldest) = Box::pin(try_join(self.newest_checkpoint(), self.oldest_state())).await?;
        let newest = newest.ok_or(BackupError::Empty)?;
        let mut oldest = oldest.unwrap_or(newest);
        if check_all {
            oldest = Box::pin(self.oldest_expected_state(oldest)).await?;
        }

        // The root state is written after the first checkpoint, so it must exist once there are two checkpoints.
        let has_several_checkpoints = oldest < newest;
        let checks = try_join(
            self.has_damaged_root_state(has_several_checkpoints),
            self.walk(newest, oldest, check_all, on_checkpoint),
        );
        let (has_damaged_root_state, mut verdict) = Box::pin(checks).await?;
        if has_damaged_root_state {
            verdict.damaged_files.insert(ROOT_STATE.to_owned());
        }
        Ok(verdict)
    }

    /// Checks the checkpoints from `newest` backwards.
    async fn walk(
        &self,
        newest: u32,
        oldest_to_check: u32,
        check_all: bool,
        on_checkpoint: impl Fn(u32),
    ) -> Result<Verdict, BackupError> {
        let mut verdict = Verdict {
            end: newest,
            ..Verdict::default()
        };
        let mut number = newest;
        let mut expected_ledger = None;
        let mut checkpoint_length = None;
        let mut candidate: Option<Headers> = None;

        // A candidate takes the walk below `oldest_to_check`, to report any missing checkpoint that it needs.
        while number > 0 && (number >= oldest_to_check || candidate.is_some()) {
            let window = window_from(number, oldest_to_check, checkpoint_length.filter(|_| check_all));
            window.iter().copied().for_each(&on_checkpoint);
            let statuses = Box::pin(self.verify_window(&window, &mut expected_ledger, check_all, &mut verdict)).await?;

            for (number, status) in window.into_iter().zip(statuses) {
                verdict.oldest = number;
                // `restorable` was set by the previous checkpoint, so this was the extra one for Stellar RPC.
                if verdict.restorable.is_some() && !check_all {
                    return Ok(verdict);
                }

                if let Some(headers) = &status.headers {
                    checkpoint_length.get_or_insert(headers.length);
                }
                if verdict.restorable.is_none() {
                    let is_intact = status.is_intact(&verdict);
                    let headers = status.headers.filter(|_| is_intact);
                    verdict.restorable = update_candidate(&mut candidate, number, headers);
                }
            }

            number = match checkpoint_length {
                Some(length) => verdict.oldest.saturating_sub(length),
                // No headers have been readable so far, so a listing has to find the next older checkpoint.
                None => self.newest_state(verdict.oldest - 1).await?.unwrap_or(0),
            };
        }

        Ok(verdict)
    }

    /// Returns the oldest checkpoint that should have a state file, so that lost states cannot hide old checkpoints.
    ///
    /// The backup's *origin* file names the checkpoint that was uploaded first. Older checkpoints follow from newest to
    /// oldest, each with its headers before its state. If headers exist for 191, 127 and 63, the upload has moved past
    /// 127, but may have been interrupted during 63. The result is then 127.
    async fn oldest_expected_state(&self, oldest_listed: u32) -> Result<u32, BackupError> {
        let mut oldest = oldest_listed;
        if let Some(origin) = self.origin().await?.valid() {
            oldest = oldest.min(origin.content.ledger.number);
        }

        while let Some(headers) = self.headers(oldest).await?.valid() {
            let previous = headers.content.previous_ledger().number;
            // The upload of `previous` is known to have finished only if the headers before it exist too.
            if !self.links_to_previous_headers(previous).await? {
                break;
            }
            oldest = previous;
        }
        Ok(oldest)
    }

    async fn has_damaged_root_state(&self, must_exist: bool) -> Result<bool, BackupError> {
        match self.root_state().await? {
            FileStatus::Missing => Ok(must_exist),
            FileStatus::Damaged => Ok(true),
            FileStatus::Valid(root) => {
                let headers = self.headers(root.content.ledger).await?.valid();
                Ok(headers.is_some_and(|headers| !headers.content.may_match_state(&root.content)))
            }
        }
    }

    /// Checks consecutive checkpoints, newest first, and records their problems in `verdict`.
    ///
    /// `expected_ledger` is the ledger that the next checkpoint must end with, according to the headers of the one
    /// after it. It is `None` if there is no such checkpoint, or if that checkpoint is unreadable.
    async fn verify_window(
        &self,
        window: &[u32],
        expected_ledger: &mut Option<Ledger>,
        check_all: bool,
        verdict: &mut Verdict,
    ) -> Result<Vec<CheckpointStatus>, BackupError> {
        let outlines = read_concurrently(window.iter().map(|number| self.outline(*number)).collect()).await?;

        let mut statuses = Vec::new();
        let mut files = FilesToCheck::default();
        for (&number, outline) in window.iter().zip(outlines) {
            let outline = outline.filter(|outline| expected_ledger.is_none_or(|ledger| ledger == outline.last));
            let status = judge_outline(number, outline, check_all, &mut files, verdict);
            *expected_ledger = status.headers.as_ref().map(Headers::previous_ledger);
            statuses.push(status);
        }

        self.verify_files(&files, verdict).await?;
        Ok(statuses)
    }

    /// Returns `None` if the checkpoint's headers are missing or damaged.
    async fn outline(&self, number: u32) -> Result<Option<Outline>, BackupError> {
        let Some(headers) = self.headers(number).await?.valid() else {
            return Ok(None);
        };

        Ok(Some(Outline {
            last: headers.content.last,
            tx_and_result_files: headers.content.tx_and_result_files().into(),
            checkpoint: none_if_damaged(self.checkpoint_from_headers(headers).await)?,
        }))
    }

    async fn verify_files(&self, files: &FilesToCheck, verdict: &mut Verdict) -> Result<(), BackupError> {
        let all_files: Vec<&GzipFile> = files.required.values().chain(&files.optional).collect();
        let statuses = read_concurrently(all_files.iter().map(|file| self.check_file(file)).collect()).await?;

        for (file, status) in all_files.into_iter().zip(statuses) {
            let is_required = files.required.contains_key(&file.path);
            let problems = match status {
                FileStatus::Damaged => &mut verdict.damaged_files,
                FileStatus::Missing if is_required => &mut verdict.damaged_files,
                FileStatus::Valid(content) if is_required && !content.is_verified => &mut verdict.unverified_files,
                FileStatus::Missing | FileStatus::Valid(_) => continue,
            };
            problems.insert(file.path.clone());
        }
        Ok(())
    }
}

/// Returns the checkpoints to check together: `first`, and the next older ones if they are known to be `length` apart.
fn window_from(first: u32, oldest: u32, length: Option<u32>) -> Vec<u32> {
    let older = |number: &u32| number.checked_sub(length?).filter(|older| *older >= oldest.max(1));
    std::iter::successors(Some(first), older).take(WINDOW_LENGTH).collect()
}

async fn read_concurrently<T>(reads: Vec<impl Future<Output = Result<T, BackupError>>>) -> Result<Vec<T>, BackupError> {
    stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await
}

/// Records the problems of a checkpoint's headers and state in `verdict`, and adds its other files to `files`.
fn judge_outline(
    number: u32,
    outline: Option<Outline>,
    check_all: bool,
    files: &mut FilesToCheck,
    verdict: &mut Verdict,
) -> CheckpointStatus {
    let Some(outline) = outline else {
        verdict.damaged_files.insert(headers_path(number));
        return CheckpointStatus::default();
    };
    let Some(checkpoint) = outline.checkpoint else {
        verdict.damaged_files.insert(state_path(number));
        // The transactions still matter, because a volume at an earlier ledger can replay them without the state.
        files.require(outline.tx_and_result_files);
        return CheckpointStatus::default();
    };
    // The root state can stand in for a lost state file during a restore, but the loss is still reported.
    if checkpoint.uses_root_state {
        verdict.damaged_files.insert(state_path(number));
    }

    // Months of checkpoints can share one damaged bucket. Their other files are read only with `check_all`.
    let mut unchecked = checkpoint.required_files();
    let required_paths: Vec<String> = unchecked.iter().map(|file| file.path.clone()).collect();
    unchecked.retain(|file| !verdict.damaged_files.contains(&file.path));
    if check_all || unchecked.len() == required_paths.len() {
        files.require(unchecked);
    }
    if check_all {
        files.optional.push(scp_file(number));
    }

    let headers = checkpoint.headers.content;
    let state = checkpoint.state.content;
    if !headers.have_known_layout() {
        verdict.unverified_files.insert(headers_path(number));
    }
    if !headers.provably_match_state(&state) {
        verdict.unverified_files.insert(state_path(number));
    }
    if verdict.passphrase.is_none() {
        verdict.passphrase = state.passphrase;
    }

    CheckpointStatus {
        headers: Some(headers),
        required_paths,
    }
}

/// Applies checkpoint `number` to the candidate. Takes and returns the candidate once it is restorable.
///
/// `headers` is `None` unless the checkpoint is intact.
fn update_candidate(candidate: &mut Option<Headers>, number: u32, headers: Option<Headers>) -> Option<Restorable> {
    if headers.is_none() {
        // A pending candidate needs this checkpoint, so the search starts again at the next older checkpoint.
        *candidate = None;
        return None;
    }
    if candidate.is_none() {
        *candidate = headers;
    }

    let headers = candidate.take_if(|headers| headers.first_needed_checkpoint() >= number)?;
    Some(Restorable {
        ledger: headers.last,
        closed_at: headers.closed_at,
    })
}
