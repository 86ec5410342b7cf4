//! The handshake by which a pod with an unverified volume gets permission to start.
//!
//! 1. The `report-ledger` init container writes a [`VolumeReport`] as its termination message.
//! 2. The operator annotates the pod with a [`StartPermit`], and may send a current peer list along with it.
//! 3. The `await-ledger` init container reads the permit, and writes [`Started`] as its termination message.
//!
//! The pod therefore needs no API access, and no NetworkPolicy can interfere. Both containers exit successfully, because
//! the kubelet keeps such a message for the life of the pod, but may forget the message of a failed run.

use serde::{Deserialize, Serialize};

use super::Ledger;
use super::backup::{BackupContents, Name};
use crate::peers::NodeId;

/// The exit code with which `await-ledger` sends the report in an older pod that has no `report-ledger` container.
///
/// This is `EX_TEMPFAIL` from `sysexits.h`. The kubelet restarts the container, which then waits for the permit.
pub(crate) const REPORTED_EXIT_CODE: u8 = 75;

/// Returns the error in a line of stellar-core's log, if the line reports a fatal one.
///
/// This is not part of the handshake. The pod and the operator both use it to explain why stellar-core failed.
pub(crate) fn find_fatal_error(line: &str) -> Option<&str> {
    let prefixes = ["Got an exception: ", "current exception: ", "fatal error "];
    prefixes.iter().find_map(|prefix| line.get(line.find(prefix)?..))
}

/// The contents of a waiting pod's volume, archives and backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VolumeReport {
    /// The last ledger on the volume. `None` means that stellar-core cannot read the volume, not that it is empty.
    pub(crate) ledger: Option<Ledger>,
    /// Whether the volume has a marker file, which records an earlier start permit. Volumes of formats 1 and 2 have none.
    pub(crate) is_marked: bool,
    /// The PVC's UID as recorded in the marker file. If it matches the current PVC, the volume may count as intact.
    ///
    /// `Marker::report` omits the UID until a follower or a restored volume has caught up, because such a volume may
    /// lack ledgers that the validator has voted for.
    pub(crate) claim: Option<String>,
    /// The other public keys that have used the volume.
    pub(crate) earlier_keys: Vec<String>,
    /// `None` if the validator has no external archive, or if the pod's template is of format 4 or older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) archives: Option<Archives>,
    /// The backup's contents. Without `history.backup`, a pod may describe its external archive here instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<BackupContents>,
    /// The Secret key or the file that prevented the backup from being read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) culprit: Option<Box<Name>>,
    /// `None` if the validator has no trusted archive, or if the pod's release does not read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) trusted: Option<TrustedArchives>,
}

/// The state of a validator's *trusted* archives: those that its spec names only for reading, such as a partner's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TrustedArchives {
    /// The last ledger of the newest checkpoint in any of them, or 0 if there is none. `None` if none could be read.
    pub(crate) checkpoint: Option<u32>,
    /// The result of comparing that checkpoint with the volume, if it is ahead and its ledger headers could be read.
    pub(crate) contents: Option<BackupContents>,
}

/// The state of the external history archives to which a validator publishes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Archives {
    /// The last ledger of the newest checkpoint in any of the archives, or 0 if there is none.
    pub(crate) checkpoint: u32,
    /// Whether any archive could not be read.
    pub(crate) has_unread: bool,
}

/// The operator's permission for a waiting pod to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartPermit {
    /// The pod's UID, so that a pod restored from a cluster backup does not use a copied permit.
    pub(crate) pod: String,
    /// The ledger in the pod's report. The permit is valid only for a volume at this ledger.
    pub(crate) ledger: Option<Ledger>,
    /// The UID of the pod's PVC, to be recorded in the marker file.
    pub(crate) claim: Option<String>,
    pub(crate) role: Role,
    /// The digest of the user's request for a comparison, if this permit answers one. The operator reads it back to
    /// tell that the request has been handled, and does not stop the validator for it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    /// A ledger number that the voting validators have reached, if they have reported one. A pod whose volume is too
    /// far behind it catches up from a history archive before it starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reached: Option<u32>,
    /// Whether [`Role::Restore`] refers to a trusted archive instead of the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_trusted_archive: bool,
}

impl StartPermit {
    pub(crate) fn is_for(&self, pod: &str, ledger: Option<Ledger>) -> bool {
        self.pod == pod && self.ledger == ledger
    }
}

/// How a validator starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Role {
    /// Start normally.
    Start,
    /// Start without the saved vote for the ledger in progress, which may refer to a quorum set that no longer exists.
    Resume,
    /// Restore this ledger from the backup, and then start as for `Resume`.
    Restore(Ledger),
    /// Start with a quorum set that contains only the given validator.
    Follow(Source),
    /// Start normally, but only once a trusted archive shows that doing so is safe.
    ///
    /// Only a pod that has reported its trusted archives knows this role.
    Await(Evidence),
}

/// What a pod with [`Role::Await`] has to find in a trusted archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Evidence {
    /// A checkpoint after this ledger that appears while the pod waits. It shows that the network runs without the pod.
    NewCheckpointAfter(u32),
    /// Any checkpoint that appears while the pod waits, or only empty archives, which show that the network is new.
    NewCheckpointOrNone,
}

/// The newest checkpoint of a trusted archive when a waiting pod first and last read it, or 0 if it was empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Readings {
    pub(crate) first: u32,
    pub(crate) last: u32,
}

impl Readings {
    pub(crate) fn new(checkpoint: u32) -> Self {
        Self {
            first: checkpoint,
            last: checkpoint,
        }
    }
}

impl Evidence {
    /// Looks for this evidence in the archives that have been read. Returns the checkpoint to start from, or 0 for none.
    pub(crate) fn find<'a>(self, mut archives: impl Iterator<Item = &'a Readings> + Clone) -> Option<u32> {
        let newest = archives.clone().map(|archive| archive.first.max(archive.last)).max()?;
        let known_ledger = match self {
            Self::NewCheckpointOrNone if newest == 0 => return Some(0),
            Self::NewCheckpointOrNone => 0,
            Self::NewCheckpointAfter(ledger) => ledger,
        };

        // An archive that grows but stays behind another may belong to a validator that is only catching up.
        let has_grown = archives.any(|archive| archive.last > archive.first && archive.last == newest);
        (has_grown && newest > known_ledger).then_some(newest)
    }
}

/// The validator that a follower trusts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) node: NodeId,
    pub(crate) key: String,
    /// The ledger at which the source has halted, or `None` if it is closing ledgers.
    pub(crate) ledger: Option<u32>,
    /// The port on which the source serves its history archive, or `None` if it serves none.
    pub(crate) history: Option<u16>,
    /// Whether the source's backup ends exactly at `ledger`, which suggests that the source was restored from it. A
    /// restored source has no saved votes to replay, so followers can reach that ledger only through its archive.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restored: bool,
}

/// How a pod has started, as reported by `await-ledger` when it exits successfully.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Started {
    /// The last ledger on the volume, or `None` if the pod needed no permit or could not read the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ledger: Option<Ledger>,
    /// The public key of the source, if the pod is a follower.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) follows: Option<String>,
    /// The other public keys that have used the volume, most recent first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier_keys: Vec<String>,
    /// Whether the previous pod used a different key: the first of `earlier_keys`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_new_seed: bool,
    /// The peers that the pod loaded from the peer list sent in step 2, as a [`Report`](crate::peers::Report). If this
    /// is `None`, the pod has only the peers that the earlier `render-config` init container loaded and reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) loaded: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::Evidence::{NewCheckpointAfter, NewCheckpointOrNone};
    use super::Readings;

    #[test]
    fn evidence_needs_a_growing_archive_or_only_empty_ones_for_a_new_network() {
        #[rustfmt::skip]
        let cases = [
            ("archive grows", NewCheckpointAfter(63), &[(63, 127), (63, 63)][..], Some(127)),
            ("archive is ahead but idle", NewCheckpointAfter(1), &[(127, 127)], None),
            ("archive grows below the backup", NewCheckpointAfter(191), &[(63, 127)], None),
            ("archive grows below another", NewCheckpointAfter(1), &[(63, 127), (191, 191)], None),
            ("archive was wiped", NewCheckpointAfter(63), &[(0, 0)], None),
            ("network is new", NewCheckpointOrNone, &[(0, 0)], Some(0)),
            ("no archive is readable", NewCheckpointOrNone, &[], None),
            ("one archive was restored", NewCheckpointOrNone, &[(0, 0), (63, 63)], None),
            ("archive is wiped meanwhile", NewCheckpointOrNone, &[(63, 0)], None),
            ("network runs", NewCheckpointOrNone, &[(63, 127)], Some(127)),
        ];
        for (case, evidence, archives, expected) in cases {
            let archives: Vec<_> = archives.iter().map(|&(first, last)| Readings { first, last }).collect();

            assert_eq!(evidence.find(archives.iter()), expected, "{case}");
        }
    }
}
