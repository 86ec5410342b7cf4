//! Checks a copy as a restore would. It only reads.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::BackupError;
use super::archive::{Archive, Found, ROOT, headers_path, side_by_side, votes_path};
use super::headers::Headers;
use crate::ledger::Ledger;
use crate::pod::history::layout::state_path;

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
}

impl Archive {
    /// Goes back to the newest checkpoint that can be restored, and to the one before it; with `all`, to the oldest.
    pub(crate) async fn verify(&self, all: bool, visit: impl Fn(u32)) -> Result<Verdict, BackupError> {
        let end = self.newest().await?.ok_or(BackupError::Empty)?;
        let oldest = self.oldest().await?.unwrap_or(end);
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
        let checkpoint = match self.checkpoint(number).await {
            Ok(found) if link.is_some_and(|link| link != found.last()) => Err(headers_path(number)),
            Err(BackupError::Damaged(path)) => Err(path),
            found => Ok(found?),
        };
        let Ok(checkpoint) = checkpoint.map_err(|path| verdict.faults.insert(path)) else {
            return Ok((None, false));
        };
        if checkpoint.is_from_root {
            verdict.faults.insert(state_path(number));
        }
        let (known, others): (Vec<_>, Vec<_>) = checkpoint
            .files()
            .into_iter()
            .partition(|path| verdict.faults.contains(path));
        let mut is_sound = known.is_empty();
        // Months of checkpoints can share a damaged bucket file.
        if is_sound || all {
            let faults = self.faults_among(others).await?;
            is_sound &= faults.is_empty();
            verdict.faults.extend(faults);
        }
        if all && matches!(self.inspect(&votes_path(number)).await?, Found::Damaged) {
            verdict.faults.insert(votes_path(number));
        }
        verdict.passphrase = verdict.passphrase.take().or(checkpoint.state.content.passphrase);
        Ok((Some(checkpoint.headers.content), is_sound))
    }

    /// Those of these packed files that are missing or damaged.
    pub(super) async fn faults_among(&self, paths: Vec<String>) -> Result<Vec<String>, BackupError> {
        let inspect = |path: String| async move { Ok(self.inspect(&path).await?.sound().is_none().then_some(path)) };
        let faults = side_by_side(paths.into_iter().map(inspect).collect()).await?;
        Ok(faults.into_iter().flatten().collect())
    }
}
