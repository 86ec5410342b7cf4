//! What the pods and StellarNodes of private networks say about their ledgers: the input of a decision beside a
//! [`Snapshot`](super::snapshot::Snapshot). All of it is a claim (rule R10).

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::ledger_note::Note;
use crate::crd::RecoveryStatus;
use crate::ledger::live::Report;
use crate::ledger::start::{Holding, Order, Started};
use crate::peers::NodeId;
use crate::util::digest;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Starts {
    /// The pods with the container `await-ledger`, by uid.
    pub(crate) pods: BTreeMap<String, Start>,
    /// The pods that a container runtime runs, by uid. A simulated pod has an address that belongs to somebody else.
    pub(crate) real: BTreeSet<String>,
    /// The answers of running pods, by uid. No answer means unknown.
    pub(crate) live: BTreeMap<String, Report>,
    /// The values of the annotation `stellar.org/recover`.
    pub(crate) requests: BTreeMap<NodeId, String>,
    /// The validators whose data is deleted with their pod.
    pub(crate) ephemeral: BTreeSet<NodeId>,
    /// The condition `Ledger` of each validator that has one.
    pub(crate) notes: BTreeMap<NodeId, Note>,
    /// The stored `status.recovery` of each validator that has one.
    pub(crate) statuses: BTreeMap<NodeId, RecoveryStatus>,
}

/// How far the start of a pod is.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Start {
    /// The name that its template gives its volume.
    pub(crate) volume: String,
    pub(crate) stage: Stage,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Stage {
    /// It has said nothing yet.
    Before,
    /// It has reported its volume, and no stellar-core runs in it.
    Waiting {
        holding: Holding,
        since: Timestamp,
        /// The order that it has not obeyed yet.
        order: Option<Order>,
    },
    Started(Started, Timestamp),
}

/// The name of a volume in a pod template. `base` is the uid of its claim, if that is known. With a request the name is
/// one that no marker has, so the next pod waits.
pub(crate) fn volume_name(base: &str, request: Option<&str>) -> String {
    [base, &request.map(suffix).unwrap_or_default()].concat()
}

fn suffix(request: &str) -> String {
    format!("+{}", digest::short_hex(request.as_bytes(), 16))
}

impl Start {
    /// Whether this pod was made for that request.
    pub(crate) fn is_for(&self, request: &str) -> bool {
        self.volume.ends_with(&suffix(request))
    }

    /// Whether this pod was made to be compared.
    pub(crate) fn is_recalled(&self) -> bool {
        self.volume.contains('+')
    }
}
