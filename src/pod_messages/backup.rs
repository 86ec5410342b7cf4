//! The formats in which a pod reports on its backup, a copy of its history archive in object storage.
//!
//! Before it starts, a pod reports the [`BackupContents`], which a recovery may restore. While it uploads or restores, it
//! reports its [`Progress`] for the status. Field and variant names are part of the JSON format, and cannot change.
//!
//! Three containers take part: `await-ledger` downloads a backup before stellar-core starts, `history` uploads new
//! checkpoints, and `health` passes the progress on to the operator.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Ledger;

/// The environment variable with the backup's URL.
pub(crate) const URL_ENV: &str = "STELLAR_BACKUP";
/// The environment variable with the `AWS_REGION` from the credentials Secret. It needs its own name because, on EKS, a
/// webhook sets `AWS_REGION` to the cluster's region.
pub(crate) const REGION_ENV: &str = "STELLAR_BACKUP_REGION";
/// The environment variable with the address on which a restore serves its progress.
pub(crate) const LISTEN_ENV: &str = "STELLAR_RESTORE_LISTEN";
/// The HTTP path at which the `history` container serves its [`Progress`].
pub(crate) const PATH: &str = "/backup";

/// The maximum time between two checkpoints of a running network. Closing 64 ledgers takes under six minutes.
pub(crate) const MAX_CHECKPOINT_INTERVAL: Duration = Duration::from_secs(8 * 60);
/// How long a backup may go without a new checkpoint before it counts as stale.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(15 * 60);

/// What a pod found in the backup before it began to wait for a start permit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum BackupContents {
    Empty,
    Holds {
        /// The last ledger of the newest complete checkpoint.
        ledger: Ledger,
        /// Seconds until the backup is *at rest*, or 0 if it already is. A backup is at rest once its next checkpoint
        /// is overdue, which shows that no validator is uploading to it any more.
        rests_in: u64,
    },
    /// The backup belongs to another network, or has diverged from the volume.
    Foreign,
    /// The backup is ahead of the volume, but lacks some of the ledgers in between.
    OutOfReach,
    /// A value in the credentials Secret is invalid.
    Misconfigured,
    /// The backup could not be read, or the pod reported a state that this release does not know.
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

/// The progress of a pod's uploads, or of its restore.
///
/// A restore first downloads the backup into the history archive on the volume (`fetched`). stellar-core then replays
/// that archive into its database (`replayed`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Progress {
    /// The newest ledger that the pod has verified to be both in the volume's archive and in the backup, or 0 if none.
    pub(crate) ledger: u32,
    /// The ledger from which the backup has every checkpoint, or `None` until the pod has checked older checkpoints.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first: Option<u32>,
    /// The number of older checkpoints on the volume that could not be uploaded.
    pub(crate) uncopied: u32,
    /// The bytes that a restore has downloaded. Set only by the `await-ledger` container, before `health` takes over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fetched: Option<u64>,
    /// The last ledger in stellar-core's database, while stellar-core is not voting and has yet to reach `ledger`. Set
    /// only by the `health` container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replayed: Option<u32>,
    /// Why the last upload failed, if it did.
    pub(crate) obstacle: Option<UploadError>,
    /// The Secret key or the archive file that caused the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) culprit: Option<Name>,
    /// Whether the backup is far behind the volume. The `health` container also sets this if the `ledger` field stops
    /// advancing, for example because the `history` container hangs.
    pub(crate) is_stale: bool,
}

impl Progress {
    pub(crate) fn damaged_file(self) -> Option<Name> {
        match self.obstacle {
            Some(UploadError::Damaged) => self.culprit,
            _ => None,
        }
    }
}

/// Why the last upload failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum UploadError {
    /// The backup contains a different history.
    Foreign,
    /// The volume lacks the next checkpoint.
    Gap,
    /// Neither the backup nor the volume has an undamaged version of some file.
    Damaged,
    /// A value in the credentials Secret is invalid.
    Misconfigured,
    #[serde(other)]
    Failure,
}

/// The name of a Secret key, or the path of a file in an archive, padded with zeros so that it can be `Copy`.
///
/// It comes from an untrusted pod and appears in status messages, so its length and characters are restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Name([u8; Self::MAX_LENGTH]);

impl Name {
    /// The longest path in an archive has 94 characters.
    const MAX_LENGTH: usize = 95;
}

impl TryFrom<String> for Name {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_plain = text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte));
        if !is_plain || text.len() > Self::MAX_LENGTH {
            return Err("expected the name of a Secret key or the path of an archive file");
        }

        let mut padded = [0; Self::MAX_LENGTH];
        padded[..text.len()].copy_from_slice(text.as_bytes());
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
