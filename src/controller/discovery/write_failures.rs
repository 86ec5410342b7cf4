//! Logs the writes of discovery that do not succeed, each outage once.
//!
//! It retries nothing: the next cycle decides again.

use std::error::Error;

use tracing::Level;
use tracing::field::display;

use crate::controller::apply::ApplyError;
use crate::peers::NodeId;
use crate::util::retry::Failures;

/// How serious it is that a write did not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The object changed meanwhile. That happens in a healthy cluster.
    Conflict,
    /// The write failed, and had not failed in the cycle before.
    NewFailure,
    /// The write has failed or conflicted for some cycles.
    Lasting,
}

/// The object of a write, which is a field of its log lines.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subject<'a> {
    Validator(&'a NodeId),
    ConfigMap(&'a str),
    Budget(&'a str),
    Lease(&'a str),
}

/// The log lines of a write that does not succeed: level of the first failure; for a conflict, unless that is a failure
/// like any other; for the first failure; for the failures of the next cycles.
pub(crate) struct LogLines(Level, Option<&'static str>, &'static str, &'static str);

#[rustfmt::skip]
pub(super) mod lines {
    use super::{Level, LogLines};

    pub(crate) const RECORD: LogLines = LogLines(Level::ERROR, Some("membership changed meanwhile; decided again"), "membership not written; tried again", "membership still not written");
    pub(crate) const LIST: LogLines = LogLines(Level::ERROR, Some("list of peers changed meanwhile; decided again"), "list of peers not written; tried again. No validator is restarted for it until then", "list of peers still not written");
    pub(crate) const SETTINGS: LogLines = LogLines(Level::WARN, Some("list of peers changed meanwhile; decided again"), "settings not written on a list of peers, so `stellar-operator peers` shows the decisions of others; tried again", "settings still not written");
    pub(crate) const REMOVAL: LogLines = LogLines(Level::ERROR, None, "list of peers not removed; tried again", "list of peers still not removed");
    pub(crate) const BUDGET: LogLines = LogLines(Level::WARN, None, "PodDisruptionBudget not written; tried again", "PodDisruptionBudget still not written");
    pub(crate) const SLOTS: LogLines = LogLines(Level::WARN, Some("slots changed meanwhile; decided again"), "slots not written; tried again", "slots still not written");
    /// The caches hold only Leases with our label, so another one of this name is a lasting conflict.
    pub(crate) const FIRST_SLOTS: LogLines = LogLines(Level::WARN, None, "slots not written; tried again. A Lease of this name without our label has to be deleted", "slots still not written");
    pub(crate) const ORDER: LogLines = LogLines(Level::ERROR, Some("waiting pod changed meanwhile; decided again"), "order not written on a waiting pod, which needs the right to patch pods; tried again", "order still not written");
    pub(crate) const RECALL: LogLines = LogLines(Level::WARN, Some("halted validator changed meanwhile; decided again"), "pod not replaced for a comparison of ledgers; tried again", "pod still not replaced");
    pub(crate) const UPGRADES: LogLines = LogLines(Level::ERROR, Some("pod changed meanwhile; decided again"), "upgrades not written on a pod, which needs the right to patch pods; tried again", "upgrades still not written");
    pub(crate) const GUEST: LogLines = LogLines(Level::ERROR, Some("StatefulSet or pod changed meanwhile; decided again"), "annotation not written on a joined StatefulSet or its pod; tried again", "annotation still not written");
    pub(crate) const VETO: LogLines = LogLines(Level::WARN, Some("pod changed meanwhile; decided again"), "veto not written on a pod, so `stellar-operator peers` does not show it; tried again", "veto still not written");
    pub(crate) const STEP: LogLines = LogLines(Level::WARN, Some("rolling update: changed meanwhile; decided again"), "rolling update failed; tried again, and discovery goes on", "rolling update still fails");
}

/// Logs a write that did not succeed and notes it for the next cycle.
pub(super) fn log(failures: &Failures, error: &ApplyError, subject: Subject<'_>, lines: &LogLines) -> FailureKind {
    let LogLines(level, conflict, failed, fails_still) = *lines;
    let conflict = conflict.filter(|_| error.is_conflict());
    let error = error as &dyn Error;
    let (mut validator, mut config_map, mut budget, mut lease) = (None, None, None, None);
    match subject {
        Subject::Validator(node) => validator = Some(display(node)),
        Subject::ConfigMap(name) => config_map = Some(name),
        Subject::Budget(name) => budget = Some(name),
        Subject::Lease(name) => lease = Some(name),
    }
    let write = format!("{subject:?} {fails_still}");
    if let Some(line) = conflict {
        tracing::debug!(validator, config_map, budget, lease, error, "{line}");
        return if failures.record_conflict(write) {
            FailureKind::Lasting
        } else {
            FailureKind::Conflict
        };
    }
    if !failures.record_failure(write) {
        tracing::debug!(validator, config_map, budget, lease, error, "{fails_still}");
        return FailureKind::Lasting;
    }
    if level == Level::ERROR {
        tracing::error!(validator, config_map, budget, lease, error, "{failed}");
    } else {
        tracing::warn!(validator, config_map, budget, lease, error, "{failed}");
    }
    FailureKind::NewFailure
}
