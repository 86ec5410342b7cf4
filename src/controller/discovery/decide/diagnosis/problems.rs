//! Diagnoses a full or corrupt volume, a stellar-core release that is too old, and a failing backup.
//!
//! The inputs are the diagnostics polled from each pod and the termination messages of its containers. The results
//! become the `StorageHealthy`, `ProtocolSupported` and `BackupCurrent` conditions.
//!
//! Messages quote thresholds instead of live measurements, so that the status is not rewritten after every poll.

use std::collections::BTreeMap;

use crate::controller::discovery::decide::backup;
use crate::controller::model::problems::{
    DiagnosticsByPod, DiagnosticsTarget, PROTOCOL, Problem, ProblemReason, STORAGE,
};
use crate::peers::NodeId;
use crate::pod_messages::diagnostics::{Capacity, Diagnostics, Protocols};

/// A warning is raised when the free space falls below this percentage.
const LOW_PERCENT: u128 = 20;

/// The warning is cleared at this higher percentage. Free space fluctuates, because stellar-core uses temporary files
/// to merge its *buckets* (the files of ledger entries).
const RECOVERED_PERCENT: u128 = 25;

/// Below this percentage, the volume is blamed if the pod is not Ready. It is not zero because a crash frees a few files.
const FULL_PERCENT: u128 = 1;

/// stellar-core prints this whenever its first query fails, for whatever reason (`Database::getVersion`).
const NO_SCHEMA: &str = "No DB schema version found";

/// The errors that stellar-core 27.1 prints when it exits because of its volume or its release.
/// Some come from libc or SQLite.
const FATAL_ERRORS: [(&str, ProblemReason); 11] = [
    ("No space left on device", ProblemReason::VolumeFull),
    ("Disk quota exceeded", ProblemReason::VolumeFull),
    ("database or disk is full", ProblemReason::VolumeFull),
    ("database disk image is malformed", ProblemReason::DataCorrupt),
    ("file is not a database", ProblemReason::DataCorrupt),
    (NO_SCHEMA, ProblemReason::DataCorrupt),
    ("Bucket directory is corrupt", ProblemReason::DataCorrupt),
    // The only assertion with this text fails on an unreadable bucket (`LedgerManagerImpl::loadLastKnownLedgerInternal`).
    ("mApp.isStopping()", ProblemReason::DataCorrupt),
    ("protocol exceeds configured max", ProblemReason::ReleaseTooOld),
    (
        "cannot apply ledger with not supported version",
        ProblemReason::ReleaseTooOld,
    ),
    ("newer than application schema", ProblemReason::DatabaseTooNew),
];

const RESIZE_HINT: &str = "raise spec.storage.size";
const UPGRADE_HINT: &str = "raise spec.version";

/// Returns what to do about a node's corrupt data, which depends on the other validators.
type AdviseWipe<'a> = &'a mut dyn FnMut() -> Option<String>;

/// Returns the problems of each node that has any.
///
/// `polled` has no entry for a pod that has not been polled yet, and has `None` for a pod that did not respond.
pub(super) fn find<'a>(
    targets: impl IntoIterator<Item = &'a DiagnosticsTarget> + Clone,
    polled: &DiagnosticsByPod,
    mut advise_wipe: impl FnMut(&NodeId) -> Option<String>,
) -> BTreeMap<NodeId, Vec<Problem>> {
    let network_protocols = find_network_protocols(targets.clone(), polled);

    let mut by_node = BTreeMap::new();
    for target in targets {
        let network_protocol = network_protocols.get(&network_key(target)).copied();
        let problems = diagnose(target, polled, network_protocol, &mut || advise_wipe(&target.node));
        if !problems.is_empty() {
            by_node.insert(target.node.clone(), problems);
        }
    }

    by_node
}

/// Returns each network's protocol, which is taken to be the highest in the ledgers of its Ready pods.
fn find_network_protocols<'a>(
    targets: impl IntoIterator<Item = &'a DiagnosticsTarget>,
    polled: &DiagnosticsByPod,
) -> BTreeMap<(&'a str, &'a str), u32> {
    let mut network_protocols: BTreeMap<_, u32> = BTreeMap::new();
    for target in targets {
        if target.is_ready
            && let Some(Some(diagnostics)) = polled.get(&target.pod_uid)
            && let Some(protocols) = diagnostics.protocols
        {
            let highest = network_protocols.entry(network_key(target)).or_default();
            *highest = protocols.ledger.max(*highest);
        }
    }

    network_protocols
}

/// The key includes the namespace, because a pod's report must not affect other namespaces (rule R10).
fn network_key(target: &DiagnosticsTarget) -> (&str, &str) {
    (&target.node.namespace, target.network.short_hash())
}

fn diagnose(
    target: &DiagnosticsTarget,
    polled: &DiagnosticsByPod,
    network_protocol: Option<u32>,
    advise_wipe: AdviseWipe<'_>,
) -> Vec<Problem> {
    let diagnostics = polled.get(&target.pod_uid).cloned().flatten().unwrap_or_default();
    let termination_message = target.termination_message.as_deref();
    let crash = termination_message.and_then(|message| diagnose_crash(message, target.may_use_postgres, advise_wipe));
    let crash_of = |condition_type| {
        crash
            .clone()
            .filter(|crash| crash.reason.condition_type() == condition_type)
    };

    let mut problems = Vec::new();
    problems.extend(storage_problem(target, &diagnostics, crash_of(STORAGE)));
    problems.extend(release_problem(
        target,
        diagnostics.protocols,
        network_protocol,
        crash_of(PROTOCOL),
    ));
    if let Some(progress) = diagnostics.backup {
        problems.extend(backup::find_problem(&target.node, progress));
    }

    // Keep the stored problems until the pod has been polled, for example after a change of leader.
    if problems.is_empty() && target.sidecar.is_some() && !polled.contains_key(&target.pod_uid) {
        let stored = target.stored_problems.iter();
        problems.extend(stored.filter(|problem| may_persist(problem, target)).cloned());
    }

    problems
}

/// Returns `true` if a stored problem may still apply to a pod whose termination message shows no problem.
fn may_persist(problem: &Problem, target: &DiagnosticsTarget) -> bool {
    match problem.reason {
        // These problems are over, or another diagnosis finds them without polling.
        ProblemReason::DataCorrupt
        | ProblemReason::DatabaseTooNew
        | ProblemReason::PvcDeleted
        | ProblemReason::RootTaken
        | ProblemReason::RootOpen
        | ProblemReason::WriteRefused => false,
        // A validator shows this problem in a termination message, but Horizon has to be polled.
        ProblemReason::DatabaseUnusable => target.horizon_ip.is_some(),
        ProblemReason::SidecarUnreachable => target.is_ready,
        // A Ready pod disproves any problem that would prevent readiness.
        _ if target.is_ready => problem.reason.not_ready_cause().is_none(),
        _ => true,
    }
}

/// How much is left of a volume's bytes or inodes.
struct FreeSpace {
    unit: &'static str,
    percent: Option<u128>,
    warning_reason: ProblemReason,
}

impl FreeSpace {
    fn is_below(&self, threshold: u128) -> bool {
        self.percent.is_some_and(|percent| percent < threshold)
    }

    fn needs_warning(&self, stored: &[Problem]) -> bool {
        let has_warning = stored.iter().any(|problem| problem.reason == self.warning_reason);
        self.is_below(if has_warning { RECOVERED_PERCENT } else { LOW_PERCENT })
    }
}

fn storage_problem(target: &DiagnosticsTarget, diagnostics: &Diagnostics, crash: Option<Problem>) -> Option<Problem> {
    let bytes = diagnostics.bytes.map(|bytes| limit_to_requested_size(target, bytes));
    let measurements = [
        FreeSpace {
            unit: "inodes",
            percent: diagnostics.inodes.and_then(Capacity::percent_free),
            warning_reason: ProblemReason::InodesLow,
        },
        FreeSpace {
            unit: "bytes",
            percent: bytes.and_then(Capacity::percent_free),
            warning_reason: ProblemReason::BytesLow,
        },
    ];

    // Measurements take precedence over the termination message, which does not distinguish inodes from bytes and may
    // make a failed write look like corruption.
    if !target.is_ready
        && let Some(full) = measurements.iter().find(|free| free.is_below(FULL_PERCENT))
    {
        let unit = full.unit;
        let message = format!("the volume is full, with less than {FULL_PERCENT} % of its {unit} free: {RESIZE_HINT}");
        return Some(Problem::new(ProblemReason::VolumeFull, &message));
    }

    if crash.is_some() {
        return crash;
    }

    let low = measurements
        .iter()
        .find(|free| free.needs_warning(&target.stored_problems))?;
    let unit = low.unit;
    let message = format!(
        "the volume's free {unit} have fallen below {LOW_PERCENT} %, and stellar-core stops when they run out: \
         {RESIZE_HINT}"
    );
    Some(Problem::new(low.warning_reason, &message))
}

/// Caps the total at the size in the spec. A volume that is a directory on the host reports the size of the whole disk,
/// and a small percentage of that may be plenty.
fn limit_to_requested_size(target: &DiagnosticsTarget, bytes: Capacity) -> Capacity {
    let total = target
        .volume_size
        .map_or(bytes.total, |size| size.whole_units().min(bytes.total));
    Capacity { total, ..bytes }
}

/// Returns the problem that made a container exit.
fn diagnose_crash(termination_message: &str, may_use_postgres: bool, advise_wipe: AdviseWipe<'_>) -> Option<Problem> {
    let (error, reason) = FATAL_ERRORS
        .into_iter()
        .find(|(error, _)| termination_message.contains(error))?;

    // This error says nothing about the volume, and wiping the volume would not repair the database.
    if may_use_postgres && error == NO_SCHEMA {
        let message = format!(
            "stellar-core cannot read its database (it exited with \"{error}\"). Keep the volume. With PostgreSQL, \
             check that the URL names the right database, and that its role may use stellar-core's tables"
        );
        return Some(Problem::new(ProblemReason::DatabaseUnusable, &message));
    }

    let message = match reason {
        ProblemReason::VolumeFull if may_use_postgres => format!(
            "a disk is full (a container exited with \"{error}\"). With PostgreSQL, check that server's disk first. \
             If the volume is full instead, {RESIZE_HINT}"
        ),
        ProblemReason::VolumeFull => format!("the volume is full (a container exited with \"{error}\"): {RESIZE_HINT}"),
        ProblemReason::ReleaseTooOld => format!(
            "this node's release is too old for the ledger's protocol (stellar-core exited with \"{error}\"). A \
             protocol upgrade cannot be undone, so keep the volume and {UPGRADE_HINT}"
        ),
        ProblemReason::DatabaseTooNew => format!(
            "a newer release has upgraded the database, and this release cannot open it (stellar-core exited with \
             \"{error}\"): set spec.version to that newer release. To stay on this release, restore a snapshot from \
             before the upgrade, which loses any later ledgers that only this volume holds"
        ),
        // This is `DataCorrupt`.
        _ => {
            let advice = advise_wipe().map_or_default(|advice| format!(". {advice}"));
            format!("the database or a bucket is corrupt (stellar-core exited with \"{error}\"){advice}")
        }
    };
    Some(Problem::new(reason, &message))
}

/// Returns the best evidence that the release is too old: a comparison that names both protocols, or else a crash
/// message, or else a guess from what the peers support.
fn release_problem(
    target: &DiagnosticsTarget,
    protocols: Option<Protocols>,
    network_protocol: Option<u32>,
    crash: Option<Problem>,
) -> Option<Problem> {
    match protocol_problem(target, protocols, network_protocol) {
        Some(problem) if problem.reason == ProblemReason::ReleaseTooOld => Some(problem),
        guess_from_peers => crash.or(guess_from_peers),
    }
}

/// Checks whether the pod is not Ready because its release does not support the network's protocol.
///
/// `protocols` comes from the pod's own stellar-core, and is `None` if that has not responded. `network_protocol` is
/// `None` if no Ready pod of the network has reported a protocol.
fn protocol_problem(
    target: &DiagnosticsTarget,
    protocols: Option<Protocols>,
    network_protocol: Option<u32>,
) -> Option<Problem> {
    if target.is_ready {
        return None;
    }

    // If the pod does not report which protocol it supports, use the protocol that its `spec.version` implies.
    let supported = protocols
        .map(|reported| reported.supported)
        .or(target.release_protocol)?;
    let required = protocols.map(|reported| reported.ledger).max(network_protocol);
    if let Some(required) = required
        && required > supported
    {
        let message = format!(
            "this node's release supports protocol {supported}, but the network runs protocol {required}: \
             {UPGRADE_HINT}"
        );
        return Some(Problem::new(ProblemReason::ReleaseTooOld, &message));
    }

    // The protocol that most peers support is only a hint, so it is ignored if a Ready pod shows the network's actual
    // protocol.
    let reported = protocols?;
    let peers = reported.peers?;
    if network_protocol.is_some() || peers <= supported {
        return None;
    }

    let message = format!(
        "this node's release supports protocol {supported}, most of its peers support protocol {peers}, and \
         stellar-core is neither in sync nor catching up. The network has probably upgraded: if enough validators of \
         this node's quorum set are running, {UPGRADE_HINT}"
    );
    Some(Problem::new(ProblemReason::PeersAreNewer, &message))
}

#[cfg(test)]
#[path = "problems_tests.rs"]
mod tests;
