//! What a pod says of the copy of its archive in an object store.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Ledger;

/// The variable with the URL of the copy.
pub(crate) const URL_ENV: &str = "STELLAR_BACKUP";
/// The variable with the `AWS_REGION` of the Secret. On EKS, a webhook sets `AWS_REGION` to the region of the cluster.
pub(crate) const REGION_ENV: &str = "STELLAR_BACKUP_REGION";
/// The variable with the address at which a restore reports.
pub(crate) const LISTEN_ENV: &str = "STELLAR_RESTORE_LISTEN";
/// Where the `history` container answers with its [`Progress`].
pub(crate) const PATH: &str = "/backup";

/// Most time between two checkpoints of a running network: 64 ledgers take under six minutes.
pub(crate) const MAX_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(8 * 60);
/// Time without a checkpoint after which a copy is stale.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(15 * 60);

/// What the copy held when a pod began to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum BackupContents {
    Empty,
    Holds {
        /// The end of its newest whole checkpoint.
        ledger: Ledger,
        /// Seconds until validators that still run would have written the next one; 0 once they are over.
        rests_in: u64,
    },
    /// It is of another network, or has another ledger than the volume.
    Foreign,
    /// It lacks the ledgers that follow the one on the volume.
    OutOfReach,
    /// A variable of the Secret is invalid.
    Misconfigured,
    #[serde(other)]
    Unreadable,
}

impl BackupContents {
    pub(crate) fn ledger(self) -> Option<Ledger> {
        match self {
            Self::Holds { ledger, .. } => Some(ledger),
            Self::Empty | Self::Foreign | Self::OutOfReach | Self::Misconfigured | Self::Unreadable => None,
        }
    }
}

/// How far the uploads of a pod are, or its restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Progress {
    /// The newest ledger of its volume that it has checked in the copy; 0 without one.
    pub(crate) ledger: u32,
    /// The copy has all checkpoints from this ledger on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first: Option<u32>,
    /// Older checkpoints of the volume that it could not add.
    pub(crate) uncopied: u32,
    /// The bytes that a restore has read. Only `await-ledger` says this, while it answers in place of `health`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fetched: Option<u64>,
    /// The ledger of a stellar-core that is still below `ledger`, as after that download. Only `health` says this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replayed: Option<u32>,
    pub(crate) obstacle: Option<UploadError>,
    /// The variable or the file that causes the obstacle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) culprit: Option<Name>,
    /// Whether the copy is far behind the volume. `health` also sets it if the ledger stands still, as when `history` hangs.
    pub(crate) is_stale: bool,
}

impl Progress {
    pub(crate) fn damaged_file(self) -> Option<Name> {
        self.culprit.filter(|_| self.obstacle == Some(UploadError::Damaged))
    }
}

/// Why the last upload failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum UploadError {
    /// The copy holds another history.
    Foreign,
    /// The volume lacks the next checkpoint.
    Gap,
    /// The copy lacks a sound file, and so does the volume.
    Damaged,
    /// A variable of the Secret is invalid.
    Misconfigured,
    #[serde(other)]
    Failure,
}

/// The name of a variable, or the path of a file in an archive. It is a claim, so its length and characters are limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Name([u8; Self::LONGEST]);

impl Name {
    /// The path of a bucket file has 94 characters.
    const LONGEST: usize = 95;
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_plain = text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte));
        let mut padded = [0; Self::LONGEST];
        let start = padded.get_mut(..text.len()).filter(|_| is_plain);
        start
            .ok_or("it names no variable or file")?
            .copy_from_slice(text.as_bytes());
        Ok(Self(padded))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(String::from_utf8_lossy(&self.0).trim_end_matches('\0'))
    }
}

impl From<Name> for String {
    fn from(name: Name) -> Self {
        name.to_string()
    }
}
