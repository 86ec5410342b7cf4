//! Deletes old checkpoints from the history archive on the volume, so that the archive does not grow forever.
//!
//! A new node starts from the buckets of a recent checkpoint, and needs no earlier history (stellar-core's
//! `calculateCatchupRange`). Age is measured in ledgers rather than time, so a halted network loses nothing.
//!
//! Each checkpoint has a *state* file that lists its buckets (the files of ledger entries), and [`ROOT_STATE`] is a
//! copy of the newest state. Checkpoints share buckets, so a bucket is deleted only if no remaining state lists it. A
//! pass can be interrupted at any point, and the next pass finishes the work.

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

use super::layout::{MAX_STATE_BYTES, ROOT_STATE, State, bucket_path, checkpoint_path, parse_state_path, state_path};
use crate::pod::backup::LazyBackup;

/// The interval between passes. A pass is expensive, because it reads the states of all remaining checkpoints.
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
/// The delay after the sidecar's first pass, if that pass kept checkpoints that were not yet backed up.
///
/// The uploader starts at the same time, and may still be catching up. Quick retries are limited to that early phase:
/// the delay doubles after every pass up to [`PRUNE_INTERVAL`], and is never reset.
const INITIAL_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How many checkpoints are deleted together. The hashes of their buckets take a few MiB of memory.
const BATCH_SIZE: usize = 4096;
/// The files that a checkpoint has besides its state and buckets (see `docs/history.md` in stellar-core).
const CATEGORIES: [&str; 4] = ["ledger", "transactions", "results", "scp"];

/// An error that ends the current pass.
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

/// Starts a thread that prunes the archive at once and then periodically, until the process exits.
///
/// If there is a backup, a checkpoint is deleted only after it has been verified there.
pub(super) fn start(dir: PathBuf, kept_ledgers: u32, backup: Option<Arc<LazyBackup>>) -> io::Result<()> {
    let runtime = Handle::current();
    std::thread::Builder::new().spawn(move || prune_forever(&dir, kept_ledgers, backup.as_deref(), &runtime))?;
    Ok(())
}

fn prune_forever(dir: &Path, kept_ledgers: u32, backup: Option<&LazyBackup>, runtime: &Handle) {
    let mut retry_delay = INITIAL_RETRY_DELAY;
    loop {
        let mut waits_for_backup = false;
        let may_delete = |checkpoint| {
            let Some(backup) = backup else { return Ok(true) };
            let result = runtime.block_on(async { Box::pin(backup.get().await?.is_backed_up(checkpoint)).await });
            waits_for_backup |= !matches!(result, Ok(true));
            result.map_err(io::Error::other)
        };

        match catch_unwind(AssertUnwindSafe(|| prune(dir, kept_ledgers, may_delete, BATCH_SIZE))) {
            Ok(Ok(0)) => {}
            Ok(Ok(checkpoints)) => info!(checkpoints, "old checkpoints deleted from the volume"),
            Ok(Err(error)) => warn!(
                error = &error as &dyn std::error::Error,
                "failed to prune the history archive; will retry"
            ),
            Err(_) => error!("pruning the history archive panicked; will retry"),
        }

        std::thread::sleep(if waits_for_backup { retry_delay } else { PRUNE_INTERVAL });
        retry_delay = PRUNE_INTERVAL.min(retry_delay * 2);
    }
}

/// Runs one pass, and returns the number of deleted checkpoints.
fn prune(
    dir: &Path,
    kept_ledgers: u32,
    mut may_delete: impl FnMut(u32) -> io::Result<bool>,
    batch_size: usize,
) -> Result<usize, PruneError> {
    let archive = Archive(Dir::open_ambient_dir(dir, ambient_authority()).map_err(cannot("open", dir))?);
    let first_kept = archive.state(ROOT_STATE)?.ledger.saturating_sub(kept_ledgers);

    let mut expired = Vec::new();
    archive.for_each_checkpoint(Path::new("history"), &mut |checkpoint| {
        // The state of ledger 0 stays, because it marks the archive as initialised.
        if (1..first_kept).contains(&checkpoint) {
            expired.push(checkpoint);
        }
        Ok(())
    })?;
    expired.sort_unstable();

    let mut deleted = 0;
    for candidates in expired.chunks(batch_size) {
        let mut batch = BTreeSet::new();
        for &checkpoint in candidates {
            if may_delete(checkpoint).map_err(cannot("check the backup of", state_path(checkpoint)))? {
                batch.insert(checkpoint);
            }
        }

        if !batch.is_empty() {
            archive.delete_checkpoints(&batch, first_kept)?;
        }
        deleted += batch.len();
    }
    Ok(deleted)
}

/// The directory of an archive. cap-std ensures that no symbolic link leads out of it.
struct Archive(Dir);

impl Archive {
    fn delete_checkpoints(&self, batch: &BTreeSet<u32>, first_kept: u32) -> Result<(), PruneError> {
        // A new checkpoint can reuse an old bucket, and stellar-core writes the bucket before the state that lists it.
        // A bucket that was written since the last complete checkpoint may therefore be in use.
        let last_checkpoint_at = self.modified_at(ROOT_STATE).map_err(cannot("read", ROOT_STATE))?;
        for hash in self.buckets_used_only_by(batch, first_kept)? {
            let path = bucket_path(&hash);
            if self
                .modified_at(&path)
                .is_ok_and(|written_at| written_at < last_checkpoint_at)
            {
                self.delete(&path)?;
            }
        }

        for &checkpoint in batch {
            for category in CATEGORIES {
                self.delete(&checkpoint_path(category, checkpoint))?;
            }
            // The state goes last, because it is how the next pass finds a partly deleted checkpoint.
            self.delete(&state_path(checkpoint))?;
        }
        Ok(())
    }

    /// Returns the hashes of the buckets that the checkpoints in `batch` list, and no other checkpoint does.
    ///
    /// Fails if a state from `first_kept` on is unreadable, since that checkpoint must be kept and could need any
    /// bucket. An older unreadable state is ignored, because its checkpoint has expired. Its buckets may be left
    /// behind.
    fn buckets_used_only_by(&self, batch: &BTreeSet<u32>, first_kept: u32) -> Result<BTreeSet<String>, PruneError> {
        let root_state = self.state(ROOT_STATE)?;

        let mut unused = BTreeSet::new();
        for &checkpoint in batch {
            if let Ok(state) = self.state(&state_path(checkpoint)) {
                unused.extend(state.buckets);
            }
        }

        for hash in &root_state.buckets {
            unused.remove(hash);
        }
        self.for_each_checkpoint(Path::new("history"), &mut |checkpoint| {
            let is_initial_state = checkpoint == 0;
            if is_initial_state || batch.contains(&checkpoint) {
                return Ok(());
            }
            let state = match self.state(&state_path(checkpoint)) {
                Err(_) if checkpoint < first_kept => return Ok(()),
                result => result?,
            };
            for hash in &state.buckets {
                unused.remove(hash);
            }
            Ok(())
        })?;

        Ok(unused)
    }

    fn modified_at(&self, path: &str) -> io::Result<cap_std::time::SystemTime> {
        self.0.metadata(path)?.modified()
    }

    /// Calls `visit` with the number of each checkpoint that has a state file below `dir`.
    fn for_each_checkpoint(
        &self,
        dir: &Path,
        visit: &mut dyn FnMut(u32) -> Result<(), PruneError>,
    ) -> Result<(), PruneError> {
        for entry in self.0.read_dir(dir).map_err(cannot("list", dir))? {
            let entry = entry.map_err(cannot("list", dir))?;
            let path = dir.join(entry.file_name());
            if entry.file_type().map_err(cannot("list", dir))?.is_dir() {
                self.for_each_checkpoint(&path, visit)?;
            } else if let Some(ledger) = parse_state_path(&path) {
                visit(ledger)?;
            }
        }
        Ok(())
    }

    fn state(&self, path: &str) -> Result<State, PruneError> {
        self.read_state(path).map_err(cannot("read", path))
    }

    fn read_state(&self, path: &str) -> io::Result<State> {
        let mut text = Vec::new();
        self.0.open(path)?.take(MAX_STATE_BYTES as u64).read_to_end(&mut text)?;
        State::parse_with_buckets(&text).ok_or_else(|| io::Error::other("not a valid history archive state file"))
    }

    /// Deletes a file and any directories that become empty. Directories account for half of an archive's inodes.
    fn delete(&self, path: &str) -> Result<(), PruneError> {
        if let Err(error) = self.0.remove_file(path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(cannot("delete", path)(error));
        }

        // Paths have the form `CATEGORY/aa/bb/cc/FILE`. Removing a directory fails if it still has other entries.
        for parent in Path::new(path).ancestors().skip(1).take(3) {
            if self.0.remove_dir(parent).is_err() {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "prune_tests.rs"]
mod tests;
