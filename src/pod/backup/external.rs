//! An archive that stellar-core publishes to by the user's commands, as the backup of a validator that has no other.
//!
//! Only stellar-core's image can run those commands. So `new-hist` leaves an excerpt of the longest such archive, if that is
//! ahead of the volume. stellar-core writes the root state last (`PutSnapshotFilesWork`), so it names a whole checkpoint.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::headers::{Headers, LARGEST, LENGTHS};
use super::restore::holding;
use crate::ledger::Ledger;
use crate::ledger::backup::Reading;

/// A directory with the file `end`, and the headers of some checkpoints under their numbers.
#[derive(Debug)]
pub(crate) struct Excerpt {
    directory: PathBuf,
    checkpoint: u32,
    /// The name of the archive in the config.
    pub(crate) archive: String,
}

impl Excerpt {
    pub(crate) fn open(directory: &Path) -> Option<Self> {
        let end = fs::read_to_string(directory.join("end")).ok()?;
        let (checkpoint, archive) = end.split_once(' ')?;
        Some(Self {
            directory: directory.to_owned(),
            checkpoint: checkpoint.parse().ok()?,
            archive: archive.to_owned(),
        })
    }

    /// `None` if the headers do not tell. The number of the checkpoint then still holds a plan up.
    pub(crate) fn read(&self, own: Ledger, now: SystemTime) -> Option<Reading> {
        let newest = self.headers(self.checkpoint)?;
        let has_own = |length: u32| self.headers(own.number.saturating_add(1) | (length - 1))?.has(own);
        match own.is_genesis() || LENGTHS.into_iter().find_map(has_own)? {
            // A command tells no time of a file.
            true => Some(holding(&newest, newest.closed?, now)),
            false => Some(Reading::Foreign),
        }
    }

    fn headers(&self, checkpoint: u32) -> Option<Headers> {
        let (file, mut packed) = (
            File::open(self.directory.join(checkpoint.to_string())).ok()?,
            Vec::new(),
        );
        file.take(LARGEST as u64).read_to_end(&mut packed).ok()?;
        Headers::parse(checkpoint, &packed)
    }
}
