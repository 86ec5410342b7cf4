//! The backup that the validators share, and a lost cluster that still writes to it. Each ledger is a checkpoint.

use super::oracle::{Fork, GENESIS, LedgerId};
use super::world::{TICK, World};
use crate::ledger::backup::BackupContents;

/// Seconds without a checkpoint after which the backup stands still.
const SILENCE: i64 = 3 * TICK;

/// Ledgers that a lost cluster closes before it ends.
pub(super) const LOST_CLUSTER_LEDGERS: usize = 12;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backup {
    pub(super) newest: LedgerId,
    /// It has no ledger below this number.
    pub(super) first: u32,
    written: i64,
    /// Ledgers that a lost cluster will still close.
    pub(super) remaining_uploads: usize,
}

impl World {
    /// Gives the last members the backup.
    pub(super) fn with_backup(mut self, count: usize) -> Self {
        self.instances
            .iter_mut()
            .rev()
            .take(count)
            .for_each(|place| place.has_backup = true);
        self
    }

    /// A pod never overwrites the backup. But a network that leaves its history loses those ledgers just the same.
    pub(super) fn back_up(&mut self, tip: LedgerId) {
        let newest = self.backup.newest;
        if !self.oracle.leads_to(newest, tip) {
            self.oracle.is_overwritten |= !self.oracle.leads_to(tip, newest);
        } else if !self.faults.is_store_down && tip != newest {
            (self.backup.newest, self.backup.written) = (tip, self.now);
        }
    }

    pub(super) fn run_lost_cluster(&mut self) {
        if let Some(left) = self.backup.remaining_uploads.checked_sub(1) {
            self.backup.remaining_uploads = left;
            let closed = self.oracle.close(self.oracle.head, Fork::Violation);
            self.back_up(closed);
        }
    }

    /// What the excerpt of an external archive says. `read_backup` stands for the wait until one is at rest.
    pub(super) fn read_archive(&self, index: usize) -> Option<BackupContents> {
        let (own, newest) = (self.instances[index].tip(), self.instances[index].archive?);
        let is_ahead = self.oracle.number(newest) > self.oracle.number(own);
        let reading = match self.oracle.leads_to(own, newest) {
            true => BackupContents::Holds {
                ledger: self.oracle.ledger(newest),
                rests_in: 0,
            },
            false => BackupContents::Foreign,
        };
        (is_ahead && !self.faults.is_store_down && !self.faults.lacks_headers).then_some(reading)
    }

    pub(super) fn read_backup(&self, own: LedgerId) -> BackupContents {
        let Backup { newest, written, .. } = self.backup;
        match newest {
            _ if self.faults.is_store_down => BackupContents::Unreadable,
            GENESIS => BackupContents::Empty,
            _ if own != GENESIS && self.oracle.number(own) + 1 < self.backup.first => BackupContents::OutOfReach,
            _ if !self.oracle.leads_to(own, newest) && !self.oracle.leads_to(newest, own) => BackupContents::Foreign,
            _ => BackupContents::Holds {
                ledger: self.oracle.ledger(newest),
                rests_in: (written + SILENCE - self.now).try_into().unwrap_or(0),
            },
        }
    }
}
