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

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::archive::{Archive, FileStatus, headers_path, scp_file};
use super::content::GzipFile;
use super::headers::Headers;
use super::{BackupError, none_if_damaged};
use crate::pod::history::layout::{ROOT_STATE, state_path};
use crate::pod_messages::Ledger;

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

/// The result of checking one checkpoint.
struct CheckpointStatus {
    /// `None` if the headers or the state are unusable.
    headers: Option<Headers>,
    /// Whether the checkpoint has all the files that a restore needs from it.
    is_intact: bool,
}

impl CheckpointStatus {
    const UNREADABLE: Self = Self {
        headers: None,
        is_intact: false,
    };
}

impl Archive {
    /// Verifies the backup, calling `on_checkpoint` before each checkpoint is checked.
    ///
    /// Unless `check_all` is set, the walk stops one checkpoint after it has found a restorable ledger. That extra
    /// checkpoint is where Stellar RPC would start.
    pub(crate) async fn verify(&self, check_all: bool, on_checkpoint: impl Fn(u32)) -> Result<Verdict, BackupError> {
        let newest = self.newest_checkpoint().await?.ok_or(BackupError::Empty)?;
        let mut oldest_to_check = self.oldest_state().await?.unwrap_or(newest);
        if check_all {
            oldest_to_check = Box::pin(self.oldest_expected_state(oldest_to_check)).await?;
        }

        let mut verdict = Verdict {
            end: newest,
            ..Verdict::default()
        };
        // The root state is written after the first checkpoint, so it must exist once there are two checkpoints.
        let has_several_checkpoints = oldest_to_check < newest;
        if Box::pin(self.has_damaged_root_state(has_several_checkpoints)).await? {
            verdict.damaged_files.insert(ROOT_STATE.to_owned());
        }

        let mut number = newest;
        let mut expected_ledger = None;
        let mut checkpoint_length = None;
        let mut candidate: Option<Headers> = None;

        // A candidate takes the walk below `oldest_to_check`, to report any missing checkpoint that it needs.
        while number > 0 && (number >= oldest_to_check || candidate.is_some()) {
            on_checkpoint(number);
            let status = Box::pin(self.verify_checkpoint(number, expected_ledger, check_all, &mut verdict)).await?;
            verdict.oldest = number;
            // `restorable` was set in the previous iteration, so this was the extra checkpoint for Stellar RPC.
            if verdict.restorable.is_some() && !check_all {
                break;
            }

            expected_ledger = status.headers.as_ref().map(Headers::previous_ledger);
            if let Some(headers) = &status.headers {
                checkpoint_length.get_or_insert(headers.length);
            }

            if verdict.restorable.is_none() {
                verdict.restorable = update_candidate(&mut candidate, number, status);
            }

            number = match checkpoint_length {
                Some(length) => number.saturating_sub(length),
                // No headers have been readable so far, so a listing has to find the next older checkpoint.
                None => self.newest_state(number - 1).await?.unwrap_or(0),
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

    /// Checks one checkpoint, and records its problems in `verdict`.
    ///
    /// `expected_ledger` is the ledger that the checkpoint must end with, according to the following checkpoint's
    /// headers. It is `None` if there is no such checkpoint, or if that checkpoint is unreadable.
    async fn verify_checkpoint(
        &self,
        number: u32,
        expected_ledger: Option<Ledger>,
        check_all: bool,
        verdict: &mut Verdict,
    ) -> Result<CheckpointStatus, BackupError> {
        let headers = match self.headers(number).await? {
            FileStatus::Valid(file) if expected_ledger.is_none_or(|ledger| ledger == file.content.last) => file,
            _ => {
                verdict.damaged_files.insert(headers_path(number));
                return Ok(CheckpointStatus::UNREADABLE);
            }
        };

        let tx_and_result_files = headers.content.tx_and_result_files();
        let Some(checkpoint) = none_if_damaged(self.checkpoint_from_headers(headers).await)? else {
            verdict.damaged_files.insert(state_path(number));
            // The transactions still matter, because a volume at an earlier ledger can replay them without the state.
            self.verify_files(tx_and_result_files.into(), verdict).await?;
            return Ok(CheckpointStatus::UNREADABLE);
        };
        // The root state can stand in for a lost state file during a restore, but the loss is still reported.
        if checkpoint.uses_root_state {
            verdict.damaged_files.insert(state_path(number));
        }

        // Months of checkpoints can share one damaged bucket. Their other files are read only with `check_all`.
        let (known_damaged, unchecked): (Vec<_>, Vec<_>) = checkpoint
            .required_files()
            .into_iter()
            .partition(|file| verdict.damaged_files.contains(&file.path));
        let mut is_intact = known_damaged.is_empty();
        if is_intact || check_all {
            is_intact &= self.verify_files(unchecked, verdict).await?;
        }
        // The file of consensus (SCP) messages is optional, so only damage is reported, not its absence.
        if check_all && matches!(self.check_file(&scp_file(number)).await?, FileStatus::Damaged) {
            verdict.damaged_files.insert(scp_file(number).path);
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

        Ok(CheckpointStatus {
            headers: Some(headers),
            is_intact,
        })
    }

    /// Checks files, and records their problems in `verdict`. Returns `true` if none is missing or damaged.
    async fn verify_files(&self, files: Vec<GzipFile>, verdict: &mut Verdict) -> Result<bool, BackupError> {
        let mut all_valid = true;
        for (path, status) in self.check_files(files).await? {
            match status {
                FileStatus::Valid(content) if content.is_verified => {}
                FileStatus::Valid(_) => {
                    verdict.unverified_files.insert(path);
                }
                FileStatus::Missing | FileStatus::Damaged => {
                    all_valid = false;
                    verdict.damaged_files.insert(path);
                }
            }
        }
        Ok(all_valid)
    }
}

/// Applies the status of checkpoint `number` to the candidate. Takes and returns the candidate once it is restorable.
fn update_candidate(candidate: &mut Option<Headers>, number: u32, status: CheckpointStatus) -> Option<Restorable> {
    if !status.is_intact {
        // A pending candidate needs this checkpoint, so the search starts again at the next older checkpoint.
        *candidate = None;
        return None;
    }
    if candidate.is_none() {
        *candidate = status.headers;
    }

    let headers = candidate.take_if(|headers| headers.first_needed_checkpoint() >= number)?;
    Some(Restorable {
        ledger: headers.last,
        closed_at: headers.closed_at,
    })
}
