//! Checks a copy as a restore would. It only reads.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::archive::{Archive, FileStatus, headers_path, scp_file};
use super::content::GzipFile;
use super::headers::Headers;
use super::{BackupError, none_if_damaged};
use crate::ledger::Ledger;
use crate::pod::history::layout::{ROOT_STATE, state_path};

/// A checkpoint from which a network can go on.
#[derive(Debug)]
pub(crate) struct Restorable {
    pub(crate) ledger: Ledger,
    pub(crate) closed_at: Option<SystemTime>,
}

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) passphrase: Option<String>,
    /// The last checkpoint that was whole, which `recover` would restore.
    pub(crate) end: u32,
    /// The oldest checkpoint that was checked.
    pub(crate) oldest: u32,
    pub(crate) restorable: Option<Restorable>,
    /// The paths of missing and damaged files.
    pub(crate) damaged_files: BTreeSet<String>,
    /// The paths of files with an unknown layout, or with such headers. Their hashes were not compared.
    pub(crate) unverified_files: BTreeSet<String>,
}

impl Archive {
    /// Goes back to the newest checkpoint that can be restored, and to the one before it; with `all`, to the oldest.
    pub(crate) async fn verify(&self, all: bool, visit: impl Fn(u32)) -> Result<Verdict, BackupError> {
        let end = self.newest_checkpoint().await?.ok_or(BackupError::Empty)?;
        let mut oldest = self.oldest_state().await?.unwrap_or(end);
        if all {
            oldest = Box::pin(self.oldest_due(oldest)).await?;
        }
        let mut verdict = Verdict {
            end,
            ..Verdict::default()
        };
        if Box::pin(self.has_damaged_root(oldest < end)).await? {
            verdict.damaged_files.insert(ROOT_STATE.to_owned());
        }
        let (mut number, mut link, mut length) = (end, None, None);
        // A sound checkpoint that needs those below it.
        let mut candidate: Option<Headers> = None;
        while number > 0 && (number >= oldest || candidate.is_some()) {
            visit(number);
            let (headers, is_sound) = Box::pin(self.examine(number, link, all, &mut verdict)).await?;
            verdict.oldest = number;
            if verdict.restorable.is_some() && !all {
                break;
            }
            link = headers.as_ref().map(Headers::previous_ledger);
            length = length.or(headers.as_ref().map(|headers| headers.length));
            candidate = candidate
                .or(headers)
                .filter(|_| is_sound && verdict.restorable.is_none());
            if let Some(Headers {
                last,
                closed_at: closed,
                ..
            }) = candidate.take_if(|headers| headers.first_needed_checkpoint() >= number)
            {
                verdict.restorable = Some(Restorable {
                    ledger: last,
                    closed_at: closed,
                });
            }
            number = match length {
                Some(length) => number.saturating_sub(length),
                None => self.newest_state(number - 1).await?.unwrap_or(0),
            };
        }
        Ok(verdict)
    }

    /// The oldest checkpoint that should have a state. The copy grows backwards from its origin, one checkpoint at a time, so
    /// only the oldest headers can be an interrupted upload.
    async fn oldest_due(&self, listed: u32) -> Result<u32, BackupError> {
        let origin = self.origin().await?.valid();
        let mut oldest = origin.map_or(listed, |origin| listed.min(origin.content.ledger.number));
        while let Some(before) = self
            .headers(oldest)
            .await?
            .valid()
            .map(|file| file.content.previous_ledger().number)
            && self.links_to_previous_headers(before).await?
        {
            oldest = before;
        }
        Ok(oldest)
    }

    /// The root state follows the first checkpoint, so it is due once there are two.
    async fn has_damaged_root(&self, is_due: bool) -> Result<bool, BackupError> {
        Ok(match self.root_state().await? {
            FileStatus::Missing => is_due,
            FileStatus::Damaged => true,
            FileStatus::Valid(root) => {
                let headers = self.headers(root.content.ledger).await?.valid();
                headers.is_some_and(|headers| !headers.content.allow_state(&root.content))
            }
        })
    }

    /// Returns the headers of a checkpoint, and whether it is sound. `link` is its end, as the next checkpoint names it.
    async fn examine(
        &self,
        number: u32,
        link: Option<Ledger>,
        all: bool,
        verdict: &mut Verdict,
    ) -> Result<(Option<Headers>, bool), BackupError> {
        let headers = self.headers(number).await?.valid();
        let Some(headers) = headers.filter(|file| link.is_none_or(|link| link == file.content.last)) else {
            verdict.damaged_files.insert(headers_path(number));
            return Ok((None, false));
        };
        let sets = headers.content.set_files();
        let Some(checkpoint) = none_if_damaged(self.checkpoint_from_headers(headers).await)? else {
            verdict.damaged_files.insert(state_path(number));
            // A used volume replays them without the state.
            self.examine_files(sets.into(), verdict).await?;
            return Ok((None, false));
        };
        if checkpoint.uses_root_state {
            verdict.damaged_files.insert(state_path(number));
        }
        let files = checkpoint.required_files().into_iter();
        let (known, others): (Vec<_>, Vec<_>) = files.partition(|file| verdict.damaged_files.contains(&file.path));
        let mut is_sound = known.is_empty();
        // Months of checkpoints can share a damaged bucket file.
        if is_sound || all {
            is_sound &= self.examine_files(others, verdict).await?;
        }
        if all && matches!(self.check_file(&scp_file(number)).await?, FileStatus::Damaged) {
            verdict.damaged_files.insert(scp_file(number).path);
        }
        let (headers, state) = (checkpoint.headers.content, checkpoint.state.content);
        if !headers.are_decoded() {
            verdict.unverified_files.insert(headers_path(number));
        }
        if !headers.prove_state(&state) {
            verdict.unverified_files.insert(state_path(number));
        }
        verdict.passphrase = verdict.passphrase.take().or(state.passphrase);
        Ok((Some(headers), is_sound))
    }

    /// Returns whether all are sound.
    async fn examine_files(&self, files: Vec<GzipFile>, verdict: &mut Verdict) -> Result<bool, BackupError> {
        let mut are_sound = true;
        for (path, found) in self.check_files(files).await? {
            match found {
                FileStatus::Valid(content) if content.is_verified => {}
                FileStatus::Valid(_) => _ = verdict.unverified_files.insert(path),
                FileStatus::Missing | FileStatus::Damaged => {
                    are_sound = false;
                    verdict.damaged_files.insert(path);
                }
            }
        }
        Ok(are_sound)
    }
}
