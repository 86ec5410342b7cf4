//! An archive that stellar-core publishes to by the user's commands, as the backup of a validator that has no other.
//!
//! stellar-core writes the root state last (`PutSnapshotFilesWork`), so it names a whole checkpoint.

use std::time::SystemTime;

use super::headers::{CHECKPOINT_LENGTHS, Headers};
use super::restore::describe_newest_checkpoint;
use crate::ledger::Ledger;
use crate::ledger::backup::BackupContents;

/// What an archive that ends at `end` is to a volume. `fetch` returns the packed headers of a checkpoint.
///
/// `None` if the headers do not tell. The number of the checkpoint then still holds a plan up.
pub(crate) fn compare_with_volume(
    end: u32,
    own: Ledger,
    now: SystemTime,
    fetch: impl Fn(u32) -> Option<Vec<u8>>,
) -> Option<BackupContents> {
    let headers = |checkpoint: u32| Headers::parse(checkpoint, &(checkpoint <= end).then(|| fetch(checkpoint))??);
    let newest = headers(end)?;
    let has_own = |length: u32| headers(own.number.saturating_add(1) | (length - 1))?.contains_ledger(own);
    match own.is_genesis() || CHECKPOINT_LENGTHS.into_iter().find_map(has_own)? {
        // A command tells no time of a file.
        true => Some(describe_newest_checkpoint(&newest, newest.closed_at?, now)),
        false => Some(BackupContents::Foreign),
    }
}
