//! Simulates the backup that the validators share, and what a starting pod finds in it.
//!
//! For simplicity, every ledger is a checkpoint. The backup may also receive uploads from a *lost cluster*: the
//! original network, which the user believes to be gone but which keeps running for a while.
//!
//! The `oracle` knows every ledger that was closed. `leads_to(a, b)` is true if `a` is `b` or one of its ancestors.

use super::oracle::{Fork, GENESIS, LedgerId};
use super::world::{TICK, World};
use crate::pod_messages::backup::BackupContents;

/// Seconds without an upload after which the backup counts as idle.
const IDLE_TIMEOUT: i64 = 3 * TICK;

/// The number of ledgers that a lost cluster closes before it stops.
pub(super) const LOST_CLUSTER_LEDGERS: usize = 12;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backup {
    pub(super) newest: LedgerId,
    /// The lowest ledger number in the backup.
    pub(super) first: u32,
    uploaded_at: i64,
    /// The number of ledgers that a lost cluster has yet to close and upload.
    pub(super) remaining_uploads: usize,
}

impl World {
    /// Configures the backup on the last `count` validators.
    pub(super) fn with_backup(mut self, count: usize) -> Self {
        for instance in self.instances.iter_mut().rev().take(count) {
            instance.has_backup = true;
        }
        self
    }

    /// Uploads `ledger` if it extends the backup.
    pub(super) fn back_up(&mut self, ledger: LedgerId) {
        let newest = self.backup.newest;
        if !self.oracle.leads_to(newest, ledger) {
            // An older ledger of the same history is harmless. A ledger of another history means that the network has
            // abandoned the backup's ledgers. Like overwriting them, that breaks rule R16 (docs/architecture.md).
            let has_diverged = !self.oracle.leads_to(ledger, newest);
            self.oracle.is_overwritten |= has_diverged;
        } else if !self.faults.is_store_down && ledger != newest {
            self.backup.newest = ledger;
            self.backup.uploaded_at = self.now;
        }
    }

    /// Lets a lost cluster close and upload one more ledger.
    pub(super) fn run_lost_cluster(&mut self) {
        if self.backup.remaining_uploads == 0 {
            return;
        }

        self.backup.remaining_uploads -= 1;
        // Extending the newest ledger (`head`) is never a fork, so the cause is unused.
        let cause_if_fork = Fork::Violation;
        let closed = self.oracle.close(self.oracle.head, cause_if_fork);
        self.back_up(closed);
    }

    /// Returns what a validator without a backup reports instead: its external archive, if that is ahead of its volume.
    ///
    /// `rests_in`, the number of seconds until the archive counts as idle, is always 0 here. [`Self::read_backup`]
    /// already exercises the operator's wait for an idle backup.
    pub(super) fn read_archive(&self, index: usize) -> Option<BackupContents> {
        let volume_ledger = self.instances[index].tip();
        let newest = self.instances[index].archive?;
        let is_ahead = self.oracle.number(newest) > self.oracle.number(volume_ledger);
        if !is_ahead || self.faults.is_store_down || self.faults.lacks_headers {
            return None;
        }
        if !self.oracle.leads_to(volume_ledger, newest) {
            return Some(BackupContents::Foreign);
        }

        Some(BackupContents::Holds {
            ledger: self.oracle.ledger(newest),
            rests_in: 0,
        })
    }

    /// Returns what a pod reports about the backup if the last ledger on its volume is `volume_ledger`.
    pub(super) fn read_backup(&self, volume_ledger: LedgerId) -> BackupContents {
        let newest = self.backup.newest;

        if self.faults.is_store_down {
            BackupContents::Unreadable
        } else if newest == GENESIS {
            BackupContents::Empty
        } else if volume_ledger != GENESIS && self.oracle.number(volume_ledger) + 1 < self.backup.first {
            // There is a gap between the volume's last ledger and the backup's first.
            BackupContents::OutOfReach
        } else if !self.oracle.leads_to(volume_ledger, newest) && !self.oracle.leads_to(newest, volume_ledger) {
            BackupContents::Foreign
        } else {
            BackupContents::Holds {
                ledger: self.oracle.ledger(newest),
                rests_in: (self.backup.uploaded_at + IDLE_TIMEOUT - self.now)
                    .try_into()
                    .unwrap_or(0),
            }
        }
    }
}
