//! What the `health` container says of the room on its volume, of its backup, of its start, and of the protocols of its stellar-core.
//!
//! It answers also while stellar-core does not. The container of an earlier release has no such path.

use serde::{Deserialize, Serialize};

use super::backup::Progress;

pub(crate) const PATH: &str = "/checkup";

/// An absent part is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Diagnostics {
    pub(crate) bytes: Option<Capacity>,
    pub(crate) inodes: Option<Capacity>,
    /// From the last answer that stellar-core gave.
    pub(crate) protocols: Option<Protocols>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Progress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) starting: Option<StartupProgress>,
}

/// What keeps a pod busy before its stellar-core follows the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StartupProgress {
    pub(crate) step: Step,
    /// From history archives, since stellar-core began.
    pub(crate) failed_downloads: u64,
    /// stellar-core's own status line.
    pub(crate) note: String,
}

impl StartupProgress {
    pub(crate) const MAX_NOTE_LENGTH: usize = 200;

    pub(crate) fn at(step: Step) -> Self {
        Self {
            step,
            failed_downloads: 0,
            note: String::new(),
        }
    }
}

/// The steps of a start in stellar-core's image, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Step {
    #[strum(to_string = "reading the config")]
    ReadConfig,
    #[strum(to_string = "checking the database")]
    CheckDatabase,
    #[strum(to_string = "creating the database")]
    CreateDatabase,
    #[strum(to_string = "upgrading the database")]
    UpgradeDatabase,
    #[strum(to_string = "reading the ledger")]
    ReadLedger,
    #[strum(to_string = "checking the archives")]
    CheckArchives,
    #[strum(to_string = "restoring the ledger")]
    Restore,
    #[strum(to_string = "catching up")]
    CatchUp,
    #[strum(to_string = "dropping the saved vote")]
    ForgetVote,
    #[strum(to_string = "starting stellar-core")]
    #[serde(other)]
    Exec,
}

/// Bytes or inodes of a file system, without those that only root may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capacity {
    pub(crate) free: u64,
    pub(crate) total: u64,
}

impl Capacity {
    /// The free part, rounded down; `None` for a file system that sets no limit.
    pub(crate) fn percent_free(self) -> Option<u128> {
        (u128::from(self.free) * 100).checked_div(self.total.into())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Protocols {
    /// The newest that stellar-core supports.
    pub(crate) supported: u32,
    /// That of its last closed ledger.
    pub(crate) ledger: u32,
    /// The newest that most of its peers claim to support. Only once stellar-core neither follows nor catches up.
    pub(crate) peers: Option<u32>,
}
