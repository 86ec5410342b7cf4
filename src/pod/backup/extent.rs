//! Finds where an archive begins and ends. A lost file must not make it look shorter.
//!
//! A writer adds the headers of a checkpoint, then its state, and then the root state. So a root state proves that its
//! checkpoint was whole, and headers beyond it may be an interrupted upload.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use object_store::ObjectMeta;
use object_store::path::Path;

use super::BackupError;
use super::archive::{Archive, FileStatus};
use crate::pod::history::layout::{checkpoint_path, state_path};

/// The directory of the states.
pub(super) const STATES_DIR: &str = "history";
/// The directory of the ledger headers.
pub(super) const HEADERS_DIR: &str = "ledger";

#[derive(Clone, Copy, PartialEq)]
enum End {
    Oldest,
    Newest,
}

impl Archive {
    /// The last checkpoint that was whole. The root state alone does not tell, because a slow writer can set it back.
    pub(super) async fn newest_checkpoint(&self) -> Result<Option<u32>, BackupError> {
        let listed = self.newest_state(u32::MAX).await?;
        let has_published = match self.root_state().await? {
            FileStatus::Valid(root) => return Ok(listed.max(Some(root.content.ledger)).filter(|number| *number > 0)),
            FileStatus::Damaged => true,
            FileStatus::Missing => listed.is_some(),
        };
        // Without the root state, any headers may be of a whole checkpoint. Only a first upload leaves them isolated.
        match self.search(HEADERS_DIR, u32::MAX, End::Newest).await? {
            Some(number) if has_published || Box::pin(self.links_to_previous_headers(number)).await? => {
                Ok(listed.max(Some(number)))
            }
            _ => Ok(listed),
        }
    }

    /// Whether the headers of this checkpoint and of the one before it form a chain.
    pub(super) async fn links_to_previous_headers(&self, number: u32) -> Result<bool, BackupError> {
        let Some(before) = self
            .headers(number)
            .await?
            .valid()
            .map(|file| file.content.previous_ledger())
        else {
            return Ok(false);
        };
        let previous = self.headers(before.number).await?.valid();
        Ok(previous.is_some_and(|file| file.content.last == before))
    }

    pub(super) async fn newest_state(&self, limit: u32) -> Result<Option<u32>, BackupError> {
        self.search(STATES_DIR, limit, End::Newest).await
    }

    pub(super) async fn oldest_state(&self) -> Result<Option<u32>, BackupError> {
        self.search(STATES_DIR, u32::MAX, End::Oldest).await
    }

    async fn search(&self, category: &str, limit: u32, end: End) -> Result<Option<u32>, BackupError> {
        let (mut directories, last_path) = (vec![Path::from(category)], path_of(category, limit));
        while let Some(directory) = directories.pop() {
            let listed = self.store.list_with_delimiter(Some(&directory)).await?;
            let numbers = listed.objects.iter().filter_map(|file| number_of(category, file));
            let numbers = numbers.filter(|number| *number <= limit);
            let found = match end {
                End::Oldest => numbers.min(),
                End::Newest => numbers.max(),
            };
            if found.is_some() {
                return Ok(found);
            }
            let mut inner = listed.common_prefixes;
            inner.retain(|directory| directory.as_ref() < last_path.as_str());
            inner.sort();
            if end == End::Oldest {
                inner.reverse();
            }
            directories.extend(inner);
        }
        Ok(None)
    }

    /// The checkpoints with a file of this category whose numbers have these upper 16 bits. A request lists a thousand.
    pub(super) async fn list_block(&self, category: &str, block: u32) -> Result<BTreeSet<u32>, BackupError> {
        let directory = Path::from(format!("{category}/{:02x}/{:02x}", block >> 8, block & 0xff));
        let (mut files, mut numbers) = (self.store.list(Some(&directory)), BTreeSet::new());
        while let Some(file) = files.try_next().await? {
            numbers.extend(number_of(category, &file));
        }
        Ok(numbers)
    }
}

fn path_of(category: &str, checkpoint: u32) -> String {
    match category {
        STATES_DIR => state_path(checkpoint),
        _ => checkpoint_path(category, checkpoint),
    }
}

/// The state of ledger 0 only marks an initialised archive.
fn number_of(category: &str, file: &ObjectMeta) -> Option<u32> {
    let number = u32::from_str_radix(file.location.filename()?.split(['-', '.']).nth(1)?, 16).ok()?;
    (number > 0 && file.location.as_ref() == path_of(category, number)).then_some(number)
}
