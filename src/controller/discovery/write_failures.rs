//! Logs discovery's failed API writes without flooding the log during an outage.
//!
//! The first failure of a write is a warning or an error. If the same write fails again in the following cycles, it is
//! logged at debug level. Nothing is retried here: the next cycle plans the write again if it is still needed.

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

    pub(crate) const RECORD: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("membership changed meanwhile; decided again"),
        first_failure: "membership not written; tried again",
        repeated_failure: "membership still not written",
    };
    pub(crate) const LIST: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("list of peers changed meanwhile; decided again"),
        first_failure: "list of peers not written; tried again. No validator is restarted for it until then",
        repeated_failure: "list of peers still not written",
    };
    pub(crate) const SETTINGS: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("list of peers changed meanwhile; decided again"),
        first_failure: "settings not written on a list of peers, so `stellar-operator peers` shows the decisions of others; tried again",
        repeated_failure: "settings still not written",
    };
    pub(crate) const REMOVAL: LogLines = LogLines {
        level: Level::ERROR,
        conflict: None,
        first_failure: "list of peers not removed; tried again",
        repeated_failure: "list of peers still not removed",
    };
    pub(crate) const BUDGET: LogLines = LogLines {
        level: Level::WARN,
        conflict: None,
        first_failure: "PodDisruptionBudget not written; tried again",
        repeated_failure: "PodDisruptionBudget still not written",
    };
    pub(crate) const SLOTS: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("slots changed meanwhile; decided again"),
        first_failure: "slots not written; tried again",
        repeated_failure: "slots still not written",
    };
    /// For creating the Lease. The cache only has Leases with the operator's label, so an unlabelled Lease of the same
    /// name would conflict forever.
    pub(crate) const FIRST_SLOTS: LogLines = LogLines {
        level: Level::WARN,
        conflict: None,
        first_failure: "slots not written; tried again. A Lease of this name without our label has to be deleted",
        repeated_failure: "slots still not written",
    };
    pub(crate) const START_PERMIT: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("waiting pod changed meanwhile; decided again"),
        first_failure: "order not written on a waiting pod, which needs the right to patch pods; tried again",
        repeated_failure: "order still not written",
    };
    pub(crate) const STOP_FOR_INSPECTION: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("halted validator changed meanwhile; decided again"),
        first_failure: "pod not replaced for a comparison of ledgers; tried again",
        repeated_failure: "pod still not replaced",
    };
    pub(crate) const UPGRADES: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("pod changed meanwhile; decided again"),
        first_failure: "upgrades not written on a pod, which needs the right to patch pods; tried again",
        repeated_failure: "upgrades still not written",
    };
    pub(crate) const USER_MANAGED: LogLines = LogLines {
        level: Level::ERROR,
        conflict: Some("StatefulSet or pod changed meanwhile; decided again"),
        first_failure: "annotation not written on a joined StatefulSet or its pod; tried again",
        repeated_failure: "annotation still not written",
    };
    pub(crate) const VETO: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("pod changed meanwhile; decided again"),
        first_failure: "veto not written on a pod, so `stellar-operator peers` does not show it; tried again",
        repeated_failure: "veto still not written",
    };
    pub(crate) const STEP: LogLines = LogLines {
        level: Level::WARN,
        conflict: Some("rolling update: changed meanwhile; decided again"),
        first_failure: "rolling update failed; tried again, and discovery goes on",
        repeated_failure: "rolling update still fails",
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
