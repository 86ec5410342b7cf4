//! What the pods and StellarNodes of private networks say about their ledgers. All of it is untrusted input (rule R10).

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::ledger::Ledger;
use crate::ledger::live::Report;
use crate::ledger::start::{StartPermit, Started, VolumeReport};
use crate::util::digest;

/// Characters of a digest that tell names and requests apart.
const DIGEST_LENGTH: usize = 16;

/// What the leader has heard from running pods.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LiveLedgers {
    /// The answers of the last round, by the uid of the pod. No answer means unknown.
    pub(crate) reports: BTreeMap<String, Report>,
    /// By the uid of each pod that was asked.
    pub(crate) progress: BTreeMap<String, LedgerProgress>,
    /// The last ledger that a pod of each StellarNode reported, by the uid of the node. It outlasts the pod.
    pub(crate) last_ledgers: BTreeMap<String, Ledger>,
}

/// How the ledger number of a pod moves, by the leader's own clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LedgerProgress {
    /// It stands still, or the pod does not answer.
    Stalled,
    /// It has risen lately, or it has not been watched for long enough to exclude that.
    Advancing,
    /// It has risen since the last of the waiting pods of its group began to wait.
    AdvancedSinceWait,
}

/// How far the start of a pod is.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StartState {
    /// The name that its template gives its volume.
    pub(crate) volume_name: String,
    /// What its volume held, and when it said so; `None` before that, and for a volume that needs no order.
    pub(crate) report: Option<(VolumeReport, Timestamp)>,
    /// The order for that report.
    pub(crate) permit: Option<StartPermit>,
    /// How and when `await-ledger` let it go on.
    pub(crate) started: Option<(Started, Timestamp)>,
    /// Whether it lacks the container `report-ledger`, so that the kubelet can lose its report.
    pub(crate) is_legacy: bool,
}

impl StartState {
    /// Whether this pod was made to be compared.
    pub(crate) fn is_for_inspection(&self) -> bool {
        self.volume_name.contains('+')
    }
}

/// A name for a volume in a pod template. No marker has it until a pod has started after this `occasion`.
pub(crate) fn volume_name(occasion: &str) -> String {
    digest::short_hex(occasion.as_bytes(), DIGEST_LENGTH)
}

/// The same for the successor of a pod that is stopped for a comparison.
pub(crate) fn inspected_volume_name(pod: &str) -> String {
    format!("recalled+{}", volume_name(pod))
}

/// The annotation `stellar.org/recover`: a person asks for a comparison. Its words are the uid of the pod that is to stop
/// for it, any text that tells this request from earlier ones, and maybe [`ComparisonRequest::STOPS_VOTERS`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ComparisonRequest {
    pub(crate) pod_uid: String,
    /// Whether the person confirmed that validators stop which may close ledgers.
    pub(crate) stops_voters: bool,
    pub(crate) digest: String,
}

impl ComparisonRequest {
    pub(crate) const STOPS_VOTERS: &str = "stop-voters";

    pub(crate) fn parse(value: &str) -> Self {
        let mut words = value.split(' ');
        Self {
            pod_uid: words.next().unwrap_or_default().to_owned(),
            stops_voters: words.next_back() == Some(Self::STOPS_VOTERS),
            digest: digest::short_hex(value.as_bytes(), DIGEST_LENGTH),
        }
    }
}
