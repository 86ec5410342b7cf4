//! Measures the room on the validator's volume.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;

use crate::ledger::diagnostics::{Capacity, Diagnostics};

const PERIOD: Duration = Duration::from_secs(5);

/// Measures until it is dropped. Nothing is known in a pod that does not mount the directory.
pub(super) async fn monitor(directory: PathBuf, checkup: &watch::Sender<Diagnostics>) {
    loop {
        let directory = directory.clone();
        // A volume over the network can hang, and probes must go on.
        let measured = tokio::task::spawn_blocking(move || measure(&directory)).await;
        let (bytes, inodes) = measured.ok().flatten().unzip();
        checkup.send_modify(|checkup| (checkup.bytes, checkup.inodes) = (bytes, inodes));
        tokio::time::sleep(PERIOD).await;
    }
}

/// Bytes and inodes.
fn measure(directory: &Path) -> Option<(Capacity, Capacity)> {
    let found = rustix::fs::statvfs(directory).ok()?;
    Some((
        room(found.f_blocks, found.f_bfree, found.f_bavail, found.f_frsize),
        room(found.f_files, found.f_ffree, found.f_favail, 1),
    ))
}

/// Counts as `df` does: what is reserved for root is neither free nor part of the total.
fn room(all: u64, unused: u64, available: u64, unit: u64) -> Capacity {
    let total = all.saturating_sub(unused).saturating_add(available);
    Capacity {
        free: available.saturating_mul(unit),
        total: total.saturating_mul(unit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_of_root_is_no_room() {
        assert_eq!(room(100, 24, 19, 4096).percent_free(), Some(20));
        assert_eq!(room(100, 5, 0, 4096).percent_free(), Some(0));
        assert_eq!(room(0, 0, 0, 1).percent_free(), None, "btrfs counts no inodes");
    }

    #[test]
    fn only_a_directory_that_exists_is_measured() {
        let directory = tempfile::tempdir().unwrap();
        let (bytes, _) = measure(directory.path()).unwrap();
        assert!((1..=bytes.total).contains(&bytes.free), "{bytes:?}");
        assert_eq!(measure(&directory.path().join("data")), None);
    }
}
