//! Finds the oldest and the newest checkpoint of a history archive.
//!
//! A lost file must not make an archive look shorter than it was, or a network could be restored from an earlier ledger
//! and fork. The order of writes distinguishes a loss from an interrupted upload. A writer adds a checkpoint's ledger
//! headers, then its state file, and finally the root state (a copy of the newest state). The root state therefore
//! proves that its checkpoint was once complete, while later headers may belong to an interrupted upload.
//!
//! Files are stored as `CATEGORY/aa/bb/cc/CATEGORY-aabbccdd.…`, where `aabbccdd` is the checkpoint in hexadecimal.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use object_store::ObjectMeta;
use object_store::path::Path;

use super::BackupError;
use super::archive::{Archive, FileStatus};
use crate::pod::history::layout::{checkpoint_path, state_path};

/// The directory of the state files. Each lists the buckets (the files of ledger entries) of one checkpoint.
pub(super) const STATES_DIR: &str = "history";
/// The directory of the ledger headers.
pub(super) const HEADERS_DIR: &str = "ledger";

#[derive(Clone, Copy, PartialEq)]
enum End {
    Oldest,
    Newest,
}

impl Archive {
    /// Returns the newest checkpoint that was ever complete, even if some of its files have since been lost.
    ///
    /// `None` means that the archive is empty, apart from any files of an interrupted first upload.
    pub(super) async fn newest_checkpoint(&self) -> Result<Option<u32>, BackupError> {
        // The root state alone is not enough. After validator A has set it to checkpoint 191, a delayed write from B
        // can set it back to 127.
        let newest_with_state = self.newest_state(u32::MAX).await?;
        let had_complete_checkpoint = match self.root_state().await? {
            FileStatus::Valid(root) => {
                let newest = newest_with_state.max(Some(root.content.ledger));
                // The state of ledger 0 only marks the archive as initialised.
                return Ok(newest.filter(|number| *number > 0));
            }
            // The root state is written last, so even a damaged file is evidence of a finished upload.
            FileStatus::Damaged => true,
            FileStatus::Missing => newest_with_state.is_some(),
        };

        self.newest_without_root_state(newest_with_state, had_complete_checkpoint)
            .await
    }

    /// Returns the newest checkpoint of an archive whose root state is missing or damaged.
    ///
    /// Suppose that the state files end at checkpoint 127 and the headers at 191. Either the upload of 191 was
    /// interrupted, or its state file was lost. This function assumes a loss and returns 191, so that the archive never
    /// looks shorter than it was.
    ///
    /// The headers are ignored only if they may belong to the very first upload: no checkpoint is known to have been
    /// complete, and they link to no earlier headers.
    async fn newest_without_root_state(
        &self,
        newest_with_state: Option<u32>,
        had_complete_checkpoint: bool,
    ) -> Result<Option<u32>, BackupError> {
        let Some(newest_with_headers) = self.search(HEADERS_DIR, u32::MAX, End::Newest).await? else {
            return Ok(newest_with_state);
        };
        if had_complete_checkpoint || Box::pin(self.links_to_previous_headers(newest_with_headers)).await? {
            return Ok(newest_with_state.max(Some(newest_with_headers)));
        }

        Ok(newest_with_state)
    }

    /// Returns `true` if the headers of checkpoint `number` and of the previous checkpoint form a hash chain.
    pub(super) async fn links_to_previous_headers(&self, number: u32) -> Result<bool, BackupError> {
        let Some(headers) = self.headers(number).await?.valid() else {
            return Ok(false);
        };

        let previous_ledger = headers.content.previous_ledger();
        let previous_headers = self.headers(previous_ledger.number).await?.valid();
        Ok(previous_headers.is_some_and(|file| file.content.last == previous_ledger))
    }

    /// Returns the newest checkpoint up to `limit` that has a state file.
    pub(super) async fn newest_state(&self, limit: u32) -> Result<Option<u32>, BackupError> {
        self.search(STATES_DIR, limit, End::Newest).await
    }

    /// Returns the oldest checkpoint that has a state file.
    pub(super) async fn oldest_state(&self) -> Result<Option<u32>, BackupError> {
        self.search(STATES_DIR, u32::MAX, End::Oldest).await
    }

    /// Finds the oldest or newest checkpoint up to `limit` that has a file in `category`.
    ///
    /// The search is depth-first from that end, so it normally lists only one directory at each level.
    async fn search(&self, category: &str, limit: u32, end: End) -> Result<Option<u32>, BackupError> {
        let limit_path = file_path(category, limit);
        let mut stack = vec![Path::from(category)];

        while let Some(directory) = stack.pop() {
            let listing = self.store.list_with_delimiter(Some(&directory)).await?;
            let numbers = listing
                .objects
                .iter()
                .filter_map(|file| checkpoint_number(category, file))
                .filter(|number| *number <= limit);
            let found = match end {
                End::Oldest => numbers.min(),
                End::Newest => numbers.max(),
            };
            if found.is_some() {
                return Ok(found);
            }

            // Paths sort in the order of their checkpoints. The directory that is pushed last is searched first.
            let mut subdirectories = listing.common_prefixes;
            subdirectories.retain(|directory| directory.as_ref() < limit_path.as_str());
            subdirectories.sort();
            if end == End::Oldest {
                subdirectories.reverse();
            }
            stack.extend(subdirectories);
        }

        Ok(None)
    }

    /// Lists the checkpoints of a [block](block_containing) that have a file in `category`.
    pub(super) async fn list_block(&self, category: &str, block: u32) -> Result<BTreeSet<u32>, BackupError> {
        let directory = Path::from(format!("{category}/{:02x}/{:02x}", block >> 8, block & 0xff));
        let mut files = self.store.list(Some(&directory));

        let mut numbers = BTreeSet::new();
        while let Some(file) = files.try_next().await? {
            numbers.extend(checkpoint_number(category, &file));
        }
        Ok(numbers)
    }
}

/// Returns the *block* of a ledger: the 65,536 ledgers that share a directory `CATEGORY/aa/bb`.
///
/// A block normally has 1,024 checkpoints, which is about as many as one request can list.
pub(super) fn block_containing(ledger: u32) -> u32 {
    ledger >> 16
}

fn file_path(category: &str, checkpoint: u32) -> String {
    match category {
        STATES_DIR => state_path(checkpoint),
        _ => checkpoint_path(category, checkpoint),
    }
}

/// Returns the checkpoint that a listed file belongs to, or `None` for any other file.
fn checkpoint_number(category: &str, file: &ObjectMeta) -> Option<u32> {
    let hex = file.location.filename()?.split(['-', '.']).nth(1)?;
    let number = u32::from_str_radix(hex, 16).ok()?;

    // The state of ledger 0 only marks the archive as initialised.
    if number == 0 || file.location.as_ref() != file_path(category, number) {
        return None;
    }
    Some(number)
}
