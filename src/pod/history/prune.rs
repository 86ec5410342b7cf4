//! Deletes the old checkpoints of an archive, and the buckets that only they name.
//!
//! An empty node starts from the buckets of a recent checkpoint and needs no earlier one (stellar-core,
//! `calculateCatchupRange`). Age counts in ledgers, so a halted network loses nothing.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cap_std::ambient_authority;
use cap_std::fs::Dir;
use tokio::runtime::Handle;
use tracing::{error, info, warn};

use super::layout::{
    MAX_STATE_BYTES, ROOT_STATE_URL_PATH, State, bucket_path, checkpoint_path, parse_state_path, state_path,
};
use crate::pod::backup::LazyBackup;

/// Time between two passes. Each reads the states of all checkpoints that stay.
const PERIOD: Duration = Duration::from_secs(3600);
/// The same after a first pass that waits for the backup. It doubles up to [`PERIOD`].
const FIRST_PAUSE: Duration = Duration::from_secs(5);
/// Most checkpoints that are deleted together. The names of their buckets take a few MiB.
const BATCH: usize = 4096;
/// The files of a checkpoint beside its state (stellar-core, `docs/history.md`).
const CATEGORIES: [&str; 4] = ["ledger", "transactions", "results", "scp"];

/// A pass ended early. The next one continues it.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}", path.display())]
struct PruneError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

fn cannot(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> PruneError {
    let path = path.into();
    move |source| PruneError { action, path, source }
}

/// Prunes now and after each period. The thread ends with the process: a pass may stop anywhere.
///
/// With a backup, it deletes only the checkpoints that the copy holds.
pub(super) fn start(dir: PathBuf, kept_ledgers: u32, backup: Option<Arc<LazyBackup>>) -> io::Result<()> {
    let runtime = Handle::current();
    let passes = move || {
        let mut pause = FIRST_PAUSE;
        loop {
            let mut waits = false;
            let may_delete = |ledger| {
                let Some(backup) = &backup else { return Ok(true) };
                let is_held = runtime.block_on(async { Box::pin(backup.get().await?.is_backed_up(ledger)).await });
                waits |= !matches!(is_held, Ok(true));
                is_held.map_err(io::Error::other)
            };
            match catch_unwind(AssertUnwindSafe(|| prune(&dir, kept_ledgers, may_delete, BATCH))) {
                Ok(Ok(0)) => {}
                Ok(Ok(checkpoints)) => info!(checkpoints, "old checkpoints deleted"),
                Ok(Err(error)) => warn!(error = &error as &dyn std::error::Error, "the archive is not pruned"),
                Err(_) => error!("pruning has failed, and starts again"),
            }
            std::thread::sleep(if waits { pause } else { PERIOD });
            pause = PERIOD.min(pause * 2);
        }
    };
    std::thread::Builder::new().spawn(passes).map(drop)
}

/// Returns the number of checkpoints that it deleted.
fn prune(
    dir: &Path,
    kept_ledgers: u32,
    mut may_delete: impl FnMut(u32) -> io::Result<bool>,
    batch: usize,
) -> Result<usize, PruneError> {
    let archive = Archive(Dir::open_ambient_dir(dir, ambient_authority()).map_err(cannot("open", dir))?);
    let first_kept = archive
        .state(ROOT_STATE_URL_PATH.trim_start_matches('/'))?
        .ledger
        .saturating_sub(kept_ledgers);
    let mut expired = Vec::new();
    archive.each_checkpoint(Path::new("history"), &mut |ledger| {
        // The state of ledger 0 marks an initialised archive.
        expired.extend((1..first_kept).contains(&ledger).then_some(ledger));
        Ok(())
    })?;
    expired.sort_unstable();
    let mut deleted = 0;
    for candidates in expired.chunks(batch) {
        let mut old = BTreeSet::new();
        for &ledger in candidates {
            if may_delete(ledger).map_err(cannot("check the backup of", state_path(ledger)))? {
                old.insert(ledger);
            }
        }
        if !old.is_empty() {
            archive.delete_checkpoints(&old, first_kept)?;
        }
        deleted += old.len();
    }
    Ok(deleted)
}

/// The directory of an archive. No link leads out of it.
struct Archive(Dir);

impl Archive {
    fn delete_checkpoints(&self, old: &BTreeSet<u32>, first_kept: u32) -> Result<(), PruneError> {
        let root = ROOT_STATE_URL_PATH.trim_start_matches('/');
        let modified = |path: &str| self.0.metadata(path)?.modified();
        let published = modified(root).map_err(cannot("read", root))?;
        let newest = self.state(root)?;
        // An old state that cannot be read leaves its buckets behind. One that stays ends the pass.
        let states = old.iter().filter_map(|ledger| self.state(&state_path(*ledger)).ok());
        let mut unused = BTreeSet::new();
        states.for_each(|state| unused.extend(state.buckets));
        let mut keep = |state: State| state.buckets.iter().for_each(|hash| _ = unused.remove(hash));
        keep(newest);
        self.each_checkpoint(Path::new("history"), &mut |ledger| {
            if ledger > 0 && !old.contains(&ledger) {
                match self.state(&state_path(ledger)) {
                    Err(_) if ledger < first_kept => {}
                    state => keep(state?),
                }
            }
            Ok(())
        })?;
        for path in unused.iter().map(|hash| bucket_path(hash)) {
            // A bucket can return, and stellar-core writes it before the state that names it.
            if modified(&path).is_ok_and(|written| written < published) {
                self.delete(&path)?;
            }
        }
        for ledger in old {
            for category in CATEGORIES {
                self.delete(&checkpoint_path(category, *ledger))?;
            }
            // Last, because the next pass finds the rest by it.
            self.delete(&state_path(*ledger))?;
        }
        Ok(())
    }

    /// Visits the last ledger of each checkpoint that has a state below `dir`.
    fn each_checkpoint(
        &self,
        dir: &Path,
        visit: &mut dyn FnMut(u32) -> Result<(), PruneError>,
    ) -> Result<(), PruneError> {
        for entry in self.0.read_dir(dir).map_err(cannot("list", dir))? {
            let entry = entry.map_err(cannot("list", dir))?;
            let path = dir.join(entry.file_name());
            if entry.file_type().map_err(cannot("list", dir))?.is_dir() {
                self.each_checkpoint(&path, visit)?;
            } else if let Some(ledger) = parse_state_path(&path) {
                visit(ledger)?;
            }
        }
        Ok(())
    }

    fn state(&self, path: &str) -> Result<State, PruneError> {
        let read = || {
            let mut text = Vec::new();
            self.0.open(path)?.take(MAX_STATE_BYTES as u64).read_to_end(&mut text)?;
            State::parse_with_buckets(&text).ok_or_else(|| io::Error::other("it is no state of an archive"))
        };
        read().map_err(cannot("read", path))
    }

    /// Deletes a file, and the directories that this empties: they take half of an archive's inodes.
    fn delete(&self, path: &str) -> Result<(), PruneError> {
        match self.0.remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(cannot("delete", path)(error)),
            _ => {}
        }
        // It fails for a directory with other files.
        let mut parents = Path::new(path).ancestors().skip(1).take(3);
        _ = parents.try_for_each(|parent| self.0.remove_dir(parent));
        Ok(())
    }
}

#[cfg(test)]
#[path = "prune_tests.rs"]
mod tests;
