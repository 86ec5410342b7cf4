//! Decides the conditions `StorageHealthy`, `ProtocolSupported` and `BackupCurrent`. Pure.
//!
//! No message has a number that changes by itself, so that a node at rest has a status at rest.

use std::collections::BTreeMap;

use super::backup;
use crate::controller::model::troubles::{Checkups, Examined, Trouble, TroubleReason};
use crate::ledger::checkup::{Checkup, Protocols, Room};
use crate::peers::NodeId;

/// Free part of a volume, in percent, below which the warning begins, and from which it ends. Buckets are merged in
/// temporary files, so the free part goes up and down.
const LOW: u128 = 20;
const ENOUGH: u128 = 25;
/// The same below which a volume counts as the reason why a pod is not Ready. A crash frees a few files.
const FULL: u128 = 1;

/// What stellar-core 27.1 passes on from the C library and SQLite, or says itself, when it ends for its volume.
const LAST_WORDS: [(&str, TroubleReason); 8] = [
    ("No space left on device", TroubleReason::VolumeFull),
    ("Disk quota exceeded", TroubleReason::VolumeFull),
    ("database or disk is full", TroubleReason::VolumeFull),
    ("database disk image is malformed", TroubleReason::DataCorrupt),
    ("file is not a database", TroubleReason::DataCorrupt),
    ("No DB schema version found", TroubleReason::DataCorrupt),
    ("Bucket directory is corrupt", TroubleReason::DataCorrupt),
    // Its only assertion of this: a bucket cannot be read (`LedgerManagerImpl::loadLastKnownLedgerInternal`).
    ("mApp.isStopping()", TroubleReason::DataCorrupt),
];

const MAKE_ROOM: &str = "raise spec.storage.size";
const UPGRADE: &str = "raise spec.version";

/// The troubles of each node that has some.
pub(super) fn find<'a>(
    examined: impl IntoIterator<Item = &'a Examined> + Clone,
    checkups: &Checkups,
) -> BTreeMap<NodeId, Vec<Trouble>> {
    let checkup = |one: &Examined| checkups.get(&one.pod).cloned().flatten().unwrap_or_default();
    // What a pod claims counts only in its own namespace (rule R10).
    let group = |one: &'a Examined| (&one.node.namespace, one.network.short_hash());
    let mut networks = BTreeMap::new();
    let ready = examined.clone().into_iter().filter(|one| one.is_ready);
    for (one, protocols) in ready.filter_map(|one| Some((one, checkup(one).protocols?))) {
        let newest = networks.entry(group(one)).or_default();
        *newest = protocols.ledger.max(*newest);
    }
    let found = examined.into_iter().filter_map(|one| {
        let network = networks.get(&group(one)).copied();
        let own = checkup(one);
        let found = [
            storage(one, &own),
            release(one, own.protocols, network),
            own.backup.and_then(|progress| backup::trouble(&one.node, progress)),
        ];
        let mut found: Vec<Trouble> = found.into_iter().flatten().collect();
        // A new leader has not asked yet.
        if found.is_empty() && one.sidecar.is_some() && !checkups.contains_key(&one.pod) {
            let may_hold = |stored: &&Trouble| !one.is_ready || stored.reason.as_cause().is_none();
            found.extend(one.stored.iter().filter(may_hold).cloned());
        }
        (!found.is_empty()).then(|| (one.node.clone(), found))
    });
    found.collect()
}

fn storage(one: &Examined, checkup: &Checkup) -> Option<Trouble> {
    let rooms = [
        (TroubleReason::InodesLow, "inodes", checkup.inodes),
        (
            TroubleReason::BytesLow,
            "bytes",
            checkup.bytes.map(|bytes| within_size(one, bytes)),
        ),
    ];
    let first_below = |limit: &dyn Fn(TroubleReason) -> u128| {
        let is_below = |reason, room: Room| room.percent_free().is_some_and(|free| free < limit(reason));
        rooms
            .into_iter()
            .find(|(reason, _, room)| room.is_some_and(|room| is_below(*reason, room)))
    };
    // First the measure: a volume without inodes has bytes to spare, and a write that fails can look like corruption.
    if let Some((_, what, _)) = first_below(&|_| FULL).filter(|_| !one.is_ready) {
        let message = format!("its volume is full, with less than {FULL} % of its {what} free: {MAKE_ROOM}");
        return Some(Trouble::new(TroubleReason::VolumeFull, &message));
    }
    if let Some(failure) = one.last_words.as_deref().and_then(failure) {
        return Some(failure);
    }
    let was_warned = |reason| one.stored.iter().any(|stored| stored.reason == reason);
    let (reason, what, _) = first_below(&|reason| if was_warned(reason) { ENOUGH } else { LOW })?;
    let message = format!(
        "the free {what} of its volume have fallen below {LOW} %, and stellar-core stops when they run out: {MAKE_ROOM}"
    );
    Some(Trouble::new(reason, &message))
}

/// A directory on the disk of a machine shows the total of that disk, a small part of which may be plenty.
fn within_size(one: &Examined, bytes: Room) -> Room {
    let total = one.size.map_or(bytes.total, |size| size.whole().min(bytes.total));
    Room { total, ..bytes }
}

fn failure(last_words: &str) -> Option<Trouble> {
    let (words, reason) = LAST_WORDS.into_iter().find(|(words, _)| last_words.contains(words))?;
    let message = match reason {
        TroubleReason::VolumeFull => format!("its volume is full, a container ended with \"{words}\": {MAKE_ROOM}"),
        _ => format!(
            "its database or a bucket is corrupt, stellar-core ended with \"{words}\": restore a snapshot, or wipe its \
             volume while the others vote, as docs/operations.md says under StellarStorageUnhealthy"
        ),
    };
    Some(Trouble::new(reason, &message))
}

/// `network` is the newest protocol in the ledgers of the validators that vote beside it.
fn release(one: &Examined, protocols: Option<Protocols>, network: Option<u32>) -> Option<Trouble> {
    if one.is_ready {
        return None;
    }
    let supported = protocols.map(|own| own.supported).or(one.release)?;
    let known = protocols.map(|own| own.ledger).max(network);
    if let Some(known) = known.filter(|known| *known > supported) {
        let message =
            format!("its release supports protocol {supported}, and its network runs protocol {known}: {UPGRADE}");
        return Some(Trouble::new(TroubleReason::ReleaseTooOld, &message));
    }
    // A ledger that closes beside it says more than its peers do.
    let peers = protocols?
        .peers
        .filter(|peers| *peers > supported && network.is_none())?;
    let message = format!(
        "its release supports protocol {supported}, most of its peers support protocol {peers}, and its stellar-core neither \
         follows nor catches up. Unless it lacks a quorum, its network has upgraded: {UPGRADE}"
    );
    Some(Trouble::new(TroubleReason::PeersAreNewer, &message))
}

#[cfg(test)]
#[path = "troubles_tests.rs"]
mod tests;
