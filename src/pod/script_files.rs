//! The [`Handover`] in the files that the shell scripts of formats 3 to 5 write and read.
//!
//! A stored template keeps its scripts, and a tag of the operator's image can move under it.

use std::fs;
use std::io;
use std::path::Path;

use super::backup::external;
use super::render_config::write_private;
use super::start::handover::{Handover, LongestArchive, Task};
use super::start::stellar_core::parse_ledger;
use crate::core_config::pod_paths::FORGET_VOTE_CONFIG;
use crate::ledger::Ledger;
use crate::util::clock;

/// Beside the output of `offline-info`: a line for each external archive, which is a number if it was read.
pub(super) const CHECKPOINTS: &str = "archive-checkpoints";
/// A directory there with the file `end`, and the headers of some checkpoints under their numbers.
const EXCERPT: &str = "archive-excerpt";
/// Beside the config: the argument of `catchup`, and for a restore also the hash that it must reach.
pub(super) const CATCHUP_TARGET: &str = "catchup-target";
const RESTORE_TARGET: &str = "restore-target";
/// The script runs a task if its file exists.
pub(super) const TASK_FILES: [&str; 3] = [RESTORE_TARGET, CATCHUP_TARGET, FORGET_VOTE_CONFIG];

pub(super) fn read(offline_info: &Path) -> io::Result<Handover> {
    let ledger = fs::read_to_string(offline_info).ok().as_deref().and_then(parse_ledger);
    let lines = match fs::read_to_string(offline_info.with_file_name(CHECKPOINTS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    let lines = lines.lines().enumerate();
    Ok(Handover {
        ledger,
        checkpoints: lines
            .map(|(place, line)| (place.to_string(), line.parse().ok()))
            .collect(),
        longest: ledger.and_then(|own| longest(&offline_info.with_file_name(EXCERPT), own)),
        ..Handover::default()
    })
}

fn longest(excerpt: &Path, own: Ledger) -> Option<LongestArchive> {
    let end = fs::read_to_string(excerpt.join("end")).ok()?;
    let (checkpoint, archive) = end.split_once(' ')?;
    let headers = |checkpoint: u32| fs::read(excerpt.join(checkpoint.to_string())).ok();
    Some(LongestArchive {
        archive: archive.to_owned(),
        reading: external::compare_with_volume(checkpoint.parse().ok()?, own, clock::now().into(), headers),
    })
}

pub(super) fn write(handover: &Handover, config: &Path) -> io::Result<()> {
    let write = |name, line: String| write_private(&config.with_file_name(name), &(line + "\n"));
    handover.tasks.iter().try_for_each(|task| match task {
        Task::Restore { target, ledger, .. } => write(RESTORE_TARGET, format!("{target} {:016x}", ledger.hash)),
        Task::CatchUp { target } => write(CATCHUP_TARGET, target.clone()),
        Task::ForgetVote => Ok(()),
    })
}
