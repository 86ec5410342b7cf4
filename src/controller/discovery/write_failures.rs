//! Logs discovery's failed API writes without flooding the log during an outage.
//!
//! The first failure of a write is a warning or an error. If the same write fails again in the following cycles, it is
//! logged at debug level. Each line has the object and the error as fields. Nothing is retried here: the next cycle
//! plans the write again if it is still needed.

use std::error::Error;

use tracing::Level;
use tracing::field::display;

use crate::controller::apply::ApplyError;
use crate::peers::NodeId;
use crate::util::retry::Failures;

/// The severity of a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The object changed after it was read, which is normal in a healthy cluster.
    Conflict,
    /// The write failed, and had not failed in the previous cycle.
    NewFailure,
    /// The write has failed or conflicted in consecutive cycles.
    Lasting,
}

/// The object being written, which is logged as a structured field.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subject<'a> {
    Validator(&'a NodeId),
    ConfigMap(&'a str),
    Budget(&'a str),
    Lease(&'a str),
}

/// The log messages for one kind of write.
pub(crate) struct LogLines {
    /// The level of `first_failure`: either `ERROR` or `WARN`.
    level: Level,
    /// If this is `None`, a conflict is treated like any other failure.
    conflict: Option<&'static str>,
    first_failure: &'static str,
    repeated_failure: &'static str,
}

pub(super) mod lines {
    use super::{Level, LogLines};

    /// For the annotations that mark a StatefulSet's validator as a member.
    pub(crate) const MEMBERSHIP: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the StatefulSet changed before its validator's membership was recorded; will retry"),
        first_failure: "failed to record the validator's membership on its StatefulSet; will retry",
        repeated_failure: "still failing to record the validator's membership",
    };
    pub(crate) const LIST: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the peer list's ConfigMap changed before the operator could write it; will retry"),
        first_failure: "failed to write the peer list; will retry. Restarts to load the new peers wait until the list \
                        is written",
        repeated_failure: "still failing to write the peer list",
    };
    pub(crate) const SETTINGS: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("the peer list's ConfigMap changed before the operator could write it; will retry"),
        first_failure: "failed to publish the operator's settings on the peer list, so `stellar-operator peers` may \
                        use the wrong settings; will retry",
        repeated_failure: "still failing to publish the operator's settings on the peer list",
    };
    pub(crate) const LIST_REMOVAL: LogLines = LogLines {
        level: Level::ERROR,
        conflict: None,
        first_failure: "failed to delete the unused peer list; will retry",
        repeated_failure: "still failing to delete the unused peer list",
    };
    pub(crate) const BUDGET: LogLines = LogLines {
        level: Level::WARN,
        conflict: None,
        first_failure: "failed to write the PodDisruptionBudget; will retry. Until then, a node drain may be blocked \
                        or may evict too many validators",
        repeated_failure: "still failing to write the PodDisruptionBudget",
    };
    pub(crate) const SLOTS: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("the Lease that orders restarts changed before the operator could write it; will retry"),
        first_failure: "failed to write the Lease that records which validator may restart, so further restarts \
                        wait; will retry",
        repeated_failure: "still failing to write the restart slots",
    };
    /// A conflict counts as a failure here. The cache only has Leases with the operator's label, so an unlabelled Lease
    /// of the same name would conflict forever.
    pub(crate) const LEASE_CREATION: LogLines = LogLines {
        level: Level::WARN,
        conflict: None,
        first_failure: "failed to write the restart slots to a new Lease; will retry. If a Lease with this name \
                        exists without the operator's label, delete it",
        repeated_failure: "still failing to write the restart slots",
    };
    pub(crate) const START_PERMIT: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the waiting pod changed before it was given permission to start; will retry"),
        first_failure: "failed to write the start permit to the waiting pod; will retry. Check that the operator is \
                        allowed to patch pods",
        repeated_failure: "still failing to write the start permit to the waiting pod, which delays its validator",
    };
    /// For the pod change that prompts the kubelet to refresh the pod's mounted annotations.
    pub(crate) const REMINDER: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the pod changed before the operator could annotate it; will retry"),
        first_failure: "failed to refresh the pod's mounted annotations, which may delay its start or upgrade vote; \
                        will retry. Check that the operator is allowed to patch pods",
        repeated_failure: "still failing to refresh the pod's mounted annotations",
    };
    pub(crate) const STOP_FOR_INSPECTION: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("the validator changed before its pod was replaced for a network recovery; will retry"),
        first_failure: "failed to replace the pod so that a recovery can compare its ledger; will retry",
        repeated_failure: "still failing to replace the pod so that a recovery can compare its ledger",
    };
    pub(crate) const UPGRADES: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the pod changed before the operator could annotate it; will retry"),
        first_failure: "failed to pass the network upgrades to the pod; will retry. Check that the operator is allowed \
                        to patch pods",
        repeated_failure: "still failing to pass the network upgrades to the pod",
    };
    pub(crate) const USER_MANAGED: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("the user's StatefulSet or its pod changed before the operator could patch it; will retry"),
        first_failure: "failed to patch the user-managed StatefulSet or its pod; will retry",
        repeated_failure: "still failing to patch the user-managed StatefulSet or its pod",
    };
    /// For the pod annotation that says why quorum reports block a restart.
    pub(crate) const VETO: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("the pod changed before the operator could annotate it; will retry"),
        first_failure: "failed to record on the pod why its restart is blocked, so `stellar-operator peers` cannot \
                        show the cause; will retry",
        repeated_failure: "still failing to record on the pod why its restart is blocked",
    };
    /// For an action on the holder of a restart slot, such as applying its new pod template.
    pub(crate) const ROLLOUT_STEP: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("rolling update: the cluster's state changed before the write; will plan again"),
        first_failure: "rolling update failed for this validator; will retry, and peer discovery continues",
        repeated_failure: "rolling update still fails for this validator; will retry",
    };
}

/// Logs a failed write and records it in `failures`, so that the next cycle can recognise a repeat.
pub(super) fn log(failures: &Failures, error: &ApplyError, subject: Subject<'_>, lines: &LogLines) -> FailureKind {
    let LogLines {
        level,
        conflict,
        first_failure,
        repeated_failure,
    } = *lines;
    // A failure counts as a repeat if it has the same object and the same `repeated_failure` text.
    let write_key = format!("{subject:?} {repeated_failure}");
    let is_conflict = error.is_conflict();
    let error = error as &dyn Error;

    // `tracing` needs static field names, and omits the fields that are `None`.
    let mut validator = None;
    let mut config_map = None;
    let mut budget = None;
    let mut lease = None;
    match subject {
        Subject::Validator(node) => validator = Some(display(node)),
        Subject::ConfigMap(name) => config_map = Some(name),
        Subject::Budget(name) => budget = Some(name),
        Subject::Lease(name) => lease = Some(name),
    }

    if is_conflict && let Some(message) = conflict {
        tracing::debug!(validator, config_map, budget, lease, error, "{message}");
        let is_lasting = failures.record_conflict(write_key);
        return if is_lasting {
            FailureKind::Lasting
        } else {
            FailureKind::Conflict
        };
    }

    let is_new = failures.record_failure(write_key);
    if !is_new {
        tracing::debug!(validator, config_map, budget, lease, error, "{repeated_failure}");
        return FailureKind::Lasting;
    }

    if level == Level::ERROR {
        tracing::error!(validator, config_map, budget, lease, error, "{first_failure}");
    } else {
        tracing::warn!(validator, config_map, budget, lease, error, "{first_failure}");
    }
    FailureKind::NewFailure
}
