//! Decides the conditions `StorageHealthy`, `ProtocolSupported` and `BackupCurrent`. Pure.
//!
//! No message has a number that changes by itself, so that a node at rest has a status at rest.

use std::collections::BTreeMap;

use super::backup;
use crate::controller::model::problems::{DiagnosticsByPod, DiagnosticsTarget, Problem, ProblemReason};
use crate::ledger::diagnostics::{Capacity, Diagnostics, Protocols};
use crate::peers::NodeId;

/// Free part of a volume, in percent, below which the warning begins, and from which it ends. Buckets are merged in
/// temporary files, so the free part goes up and down.
const LOW: u128 = 20;
const ENOUGH: u128 = 25;
/// The same below which a volume counts as the reason why a pod is not Ready. A crash frees a few files.
const FULL: u128 = 1;

/// What stellar-core 27.1 passes on from the C library and SQLite, or says itself, when it ends for its volume.
const LAST_WORDS: [(&str, ProblemReason); 8] = [
    ("No space left on device", ProblemReason::VolumeFull),
    ("Disk quota exceeded", ProblemReason::VolumeFull),
    ("database or disk is full", ProblemReason::VolumeFull),
    ("database disk image is malformed", ProblemReason::DataCorrupt),
    ("file is not a database", ProblemReason::DataCorrupt),
    ("No DB schema version found", ProblemReason::DataCorrupt),
    ("Bucket directory is corrupt", ProblemReason::DataCorrupt),
    // Its only assertion of this: a bucket cannot be read (`LedgerManagerImpl::loadLastKnownLedgerInternal`).
    ("mApp.isStopping()", ProblemReason::DataCorrupt),
];

const MAKE_ROOM: &str = "raise spec.storage.size";
const UPGRADE: &str = "raise spec.version";

/// The troubles of each node that has some.
pub(super) fn find<'a>(
    examined: impl IntoIterator<Item = &'a DiagnosticsTarget> + Clone,
    checkups: &DiagnosticsByPod,
) -> BTreeMap<NodeId, Vec<Problem>> {
    let checkup = |one: &DiagnosticsTarget| checkups.get(&one.pod_uid).cloned().flatten().unwrap_or_default();
    // What a pod claims counts only in its own namespace (rule R10).
    let group = |one: &'a DiagnosticsTarget| (&one.node.namespace, one.network.short_hash());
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
            own.backup
                .and_then(|progress| backup::find_problem(&one.node, progress)),
        ];
        let mut found: Vec<Problem> = found.into_iter().flatten().collect();
        // A new leader has not asked yet.
        if found.is_empty() && one.sidecar.is_some() && !checkups.contains_key(&one.pod_uid) {
            let may_hold = |stored: &&Problem| !one.is_ready || stored.reason.not_ready_cause().is_none();
            found.extend(one.stored_problems.iter().filter(may_hold).cloned());
        }
        (!found.is_empty()).then(|| (one.node.clone(), found))
    });
    found.collect()
}

fn storage(one: &DiagnosticsTarget, checkup: &Diagnostics) -> Option<Problem> {
    let rooms = [
        (ProblemReason::InodesLow, "inodes", checkup.inodes),
        (
            ProblemReason::BytesLow,
            "bytes",
            checkup.bytes.map(|bytes| within_size(one, bytes)),
        ),
    ];
    let first_below = |limit: &dyn Fn(ProblemReason) -> u128| {
        let is_below = |reason, room: Capacity| room.percent_free().is_some_and(|free| free < limit(reason));
        rooms
            .into_iter()
            .find(|(reason, _, room)| room.is_some_and(|room| is_below(*reason, room)))
    };
    // First the measure: a volume without inodes has bytes to spare, and a write that fails can look like corruption.
    if let Some((_, what, _)) = first_below(&|_| FULL).filter(|_| !one.is_ready) {
        let message = format!("its volume is full, with less than {FULL} % of its {what} free: {MAKE_ROOM}");
        return Some(Problem::new(ProblemReason::VolumeFull, &message));
    }
    if let Some(failure) = one.termination_message.as_deref().and_then(failure) {
        return Some(failure);
    }
    let was_warned = |reason| one.stored_problems.iter().any(|stored| stored.reason == reason);
    let (reason, what, _) = first_below(&|reason| if was_warned(reason) { ENOUGH } else { LOW })?;
    let message = format!(
        "the free {what} of its volume have fallen below {LOW} %, and stellar-core stops when they run out: {MAKE_ROOM}"
    );
    Some(Problem::new(reason, &message))
}

/// A directory on the disk of a machine shows the total of that disk, a small part of which may be plenty.
fn within_size(one: &DiagnosticsTarget, bytes: Capacity) -> Capacity {
    let total = one
        .volume_size
        .map_or(bytes.total, |size| size.whole_units().min(bytes.total));
    Capacity { total, ..bytes }
}

fn failure(last_words: &str) -> Option<Problem> {
    let (words, reason) = LAST_WORDS.into_iter().find(|(words, _)| last_words.contains(words))?;
    let message = match reason {
        ProblemReason::VolumeFull => format!("its volume is full, a container ended with \"{words}\": {MAKE_ROOM}"),
        _ => format!(
            "its database or a bucket is corrupt, stellar-core ended with \"{words}\": restore a snapshot, or wipe its \
             volume while the others vote, as docs/operations.md says under StellarStorageUnhealthy"
        ),
    };
    Some(Problem::new(reason, &message))
}

/// `network` is the newest protocol in the ledgers of the validators that vote beside it.
fn release(one: &DiagnosticsTarget, protocols: Option<Protocols>, network: Option<u32>) -> Option<Problem> {
    if one.is_ready {
        return None;
    }
    let supported = protocols.map(|own| own.supported).or(one.release_protocol)?;
    let known = protocols.map(|own| own.ledger).max(network);
    if let Some(known) = known.filter(|known| *known > supported) {
        let message =
            format!("its release supports protocol {supported}, and its network runs protocol {known}: {UPGRADE}");
        return Some(Problem::new(ProblemReason::ReleaseTooOld, &message));
    }
    // A ledger that closes beside it says more than its peers do.
    let peers = protocols?
        .peers
        .filter(|peers| *peers > supported && network.is_none())?;
    let message = format!(
        "its release supports protocol {supported}, most of its peers support protocol {peers}, and its stellar-core neither \
         follows nor catches up. Unless it lacks a quorum, its network has upgraded: {UPGRADE}"
    );
    Some(Problem::new(ProblemReason::PeersAreNewer, &message))
}

#[cfg(test)]
#[path = "problems_tests.rs"]
mod tests;
