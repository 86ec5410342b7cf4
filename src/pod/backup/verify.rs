//! Checks a copy as a restore would. It only reads.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::archive::{Archive, Found, headers_path, votes};
use super::content::Packed;
use super::headers::Headers;
use super::{BackupError, unless_damaged};
use crate::ledger::Ledger;
use crate::pod::history::layout::{ROOT, state_path};

/// A checkpoint from which a network can go on.
#[derive(Debug)]
pub(crate) struct Restorable {
    pub(crate) ledger: Ledger,
    pub(crate) closed: Option<SystemTime>,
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
    pub(crate) faults: BTreeSet<String>,
    /// The paths of files with an unknown layout, or with such headers. Their hashes were not compared.
    pub(crate) unproved: BTreeSet<String>,
}

impl Archive {
    /// Goes back to the newest checkpoint that can be restored, and to the one before it; with `all`, to the oldest.
    pub(crate) async fn verify(&self, all: bool, visit: impl Fn(u32)) -> Result<Verdict, BackupError> {
        let end = self.newest().await?.ok_or(BackupError::Empty)?;
        let mut oldest = self.oldest().await?.unwrap_or(end);
        if all {
            oldest = Box::pin(self.oldest_due(oldest)).await?;
        }
        let mut verdict = Verdict {
            end,
            ..Verdict::default()
        };
        if Box::pin(self.has_damaged_root(oldest < end)).await? {
            verdict.faults.insert(ROOT.to_owned());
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
            link = headers.as_ref().map(Headers::before);
            length = length.or(headers.as_ref().map(|headers| headers.length));
            candidate = candidate
                .or(headers)
                .filter(|_| is_sound && verdict.restorable.is_none());
            if let Some(Headers { last, closed, .. }) = candidate.take_if(|headers| headers.first_needed() >= number) {
                verdict.restorable = Some(Restorable { ledger: last, closed });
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
        let origin = self.origin().await?.sound();
        let mut oldest = origin.map_or(listed, |origin| listed.min(origin.content.ledger.number));
        while let Some(before) = self
            .headers(oldest)
            .await?
            .sound()
            .map(|file| file.content.before().number)
            && self.continues_headers(before).await?
        {
            oldest = before;
        }
        Ok(oldest)
    }

    /// The root state follows the first checkpoint, so it is due once there are two.
    async fn has_damaged_root(&self, is_due: bool) -> Result<bool, BackupError> {
        Ok(match self.root().await? {
            Found::Missing => is_due,
            Found::Damaged => true,
            Found::Sound(root) => {
                let headers = self.headers(root.content.ledger).await?.sound();
                headers.is_some_and(|headers| !headers.content.allow(&root.content))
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
        let headers = self.headers(number).await?.sound();
        let Some(headers) = headers.filter(|file| link.is_none_or(|link| link == file.content.last)) else {
            verdict.faults.insert(headers_path(number));
            return Ok((None, false));
        };
        let sets = headers.content.set_files();
        let Some(checkpoint) = unless_damaged(self.with_state(headers).await)? else {
            verdict.faults.insert(state_path(number));
            // A used volume replays them without the state.
            self.examine_files(sets.into(), verdict).await?;
            return Ok((None, false));
        };
        if checkpoint.is_from_root {
            verdict.faults.insert(state_path(number));
        }
        let files = checkpoint.files().into_iter();
        let (known, others): (Vec<_>, Vec<_>) = files.partition(|file| verdict.faults.contains(&file.path));
        let mut is_sound = known.is_empty();
        // Months of checkpoints can share a damaged bucket file.
        if is_sound || all {
            is_sound &= self.examine_files(others, verdict).await?;
        }
        if all && matches!(self.inspect(&votes(number)).await?, Found::Damaged) {
            verdict.faults.insert(votes(number).path);
        }
        let (headers, state) = (checkpoint.headers.content, checkpoint.state.content);
        if !headers.are_decoded() {
            verdict.unproved.insert(headers_path(number));
        }
        if !headers.prove(&state) {
            verdict.unproved.insert(state_path(number));
        }
        verdict.passphrase = verdict.passphrase.take().or(state.passphrase);
        Ok((Some(headers), is_sound))
    }

    /// Returns whether all are sound.
    async fn examine_files(&self, files: Vec<Packed>, verdict: &mut Verdict) -> Result<bool, BackupError> {
        let mut are_sound = true;
        for (path, found) in self.inspect_all(files).await? {
            match found {
                Found::Sound(content) if content.is_proved => {}
                Found::Sound(_) => _ = verdict.unproved.insert(path),
                Found::Missing | Found::Damaged => {
                    are_sound = false;
                    verdict.faults.insert(path);
                }
            }
        }
        Ok(are_sound)
    }
}
