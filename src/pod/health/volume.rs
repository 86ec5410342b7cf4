//! Measures the free bytes and inodes on the validator's volume, so that the operator can warn before it is full.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;

use crate::pod_messages::diagnostics::{Capacity, Diagnostics};

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps the measurements in `diagnostics` up to date. They stay `None` if the pod does not mount `directory`.
pub(super) async fn monitor(directory: PathBuf, diagnostics: &watch::Sender<Diagnostics>) {
    loop {
        let directory = directory.clone();
        // A network volume can hang, which must not block the readiness probe.
        let measured = tokio::task::spawn_blocking(move || measure(&directory)).await;
        let (bytes, inodes) = measured.ok().flatten().unzip();
        diagnostics.send_modify(|diagnostics| {
            diagnostics.bytes = bytes;
            diagnostics.inodes = inodes;
        });

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the capacity of the file system in bytes and in inodes.
fn measure(directory: &Path) -> Option<(Capacity, Capacity)> {
    let stats = rustix::fs::statvfs(directory).ok()?;
    Some((
        capacity(stats.f_blocks, stats.f_bfree, stats.f_bavail, stats.f_frsize),
        capacity(stats.f_files, stats.f_ffree, stats.f_favail, 1),
    ))
}

/// Computes a capacity as `df` does: space that is reserved for root counts neither as free nor towards the total.
fn capacity(all: u64, free_for_root: u64, free_for_others: u64, unit: u64) -> Capacity {
    let used = all.saturating_sub(free_for_root);
    let total = used.saturating_add(free_for_others);
    Capacity {
        free: free_for_others.saturating_mul(unit),
        total: total.saturating_mul(unit),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_reserved_for_root_does_not_count_as_free() {
        let percent_free =
            |free_for_root, free_for_others| capacity(100, free_for_root, free_for_others, 4096).percent_free();

        assert_eq!(percent_free(24, 19), Some(20));
        assert_eq!(percent_free(5, 0), Some(0));
        assert_eq!(capacity(0, 0, 0, 1).percent_free(), None, "btrfs counts no inodes");
    }

    #[test]
    fn measure_succeeds_only_for_an_existing_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (bytes, _) = measure(directory.path()).unwrap();
        assert!((1..=bytes.total).contains(&bytes.free), "{bytes:?}");
        assert_eq!(measure(&directory.path().join("data")), None);
    }
}
