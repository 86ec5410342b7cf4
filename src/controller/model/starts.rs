//! The inputs for deciding whether a validator of a private network may start.
//!
//! The pod template contains a token called the *volume name*, which is unrelated to the name of the Kubernetes volume.
//! A pod saves the token in a marker file on the volume when it starts. If a pod finds that the marker does not match
//! its own token, the volume is unverified: the pod reports its last ledger and waits for a [`StartPermit`]. So the
//! operator can force that check by putting a new volume name in the template.
//!
//! Whether the permit is granted depends on the ledgers of the running pods ([`LiveLedgers`]) and on any request from
//! the user ([`ComparisonRequest`]). All of this is untrusted input (rule R10).

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::pod_messages::Ledger;
use crate::pod_messages::live::Report;
use crate::pod_messages::start::{StartPermit, Started, VolumeReport};
use crate::util::digest;

/// The number of hex digits in the digest of a volume name or a request.
const DIGEST_LENGTH: usize = 16;

/// The results of polling the running pods for their ledgers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LiveLedgers {
    /// The reports of the last round, keyed by pod UID. A missing entry means that the ledger is unknown.
    pub(crate) reports: BTreeMap<String, Report>,
    /// The progress of each polled pod, keyed by pod UID.
    pub(crate) progress: BTreeMap<String, LedgerProgress>,
    /// The last ledger that each node reported, keyed by node UID. It is remembered after the pod is gone.
    pub(crate) last_ledgers: BTreeMap<String, Ledger>,
}

/// Whether a pod is closing ledgers, as measured by the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LedgerProgress {
    /// The ledger number has stopped changing, or the pod does not respond.
    Stalled,
    /// The ledger number changed recently, or the pod has not been observed for long enough to call it stalled.
    Advancing,
    /// The pod has closed ledgers since the last of its group's waiting pods began to wait for a start permit. This
    /// shows that the network runs without those pods.
    AdvancedSinceWait,
}

/// How far a pod has come in the exchange of volume report and start permit.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct StartState {
    /// The volume name in the pod's template.
    pub(crate) volume_name: String,
    /// The pod's report on its volume, and when it was made. `None` before then, or if the pod needs no permit.
    pub(crate) report: Option<(VolumeReport, Timestamp)>,
    /// The permit that the operator issued for that report.
    pub(crate) permit: Option<StartPermit>,
    /// How and when the `await-ledger` init container, which waits for the permit, let the pod continue.
    pub(crate) started: Option<(Started, Timestamp)>,
    /// Whether an older release (format 3) built the pod. The kubelet can lose such a pod's report, so a recovery
    /// replaces the pod.
    pub(crate) is_legacy: bool,
}

impl StartState {
    /// Returns `true` if the pod was created for an inspection. Only [`inspected_volume_name`] adds a `+`.
    pub(crate) fn is_for_inspection(&self) -> bool {
        self.volume_name.contains('+')
    }
}

/// Derives a volume name from `occasion`, a text that is unique to one event, such as resuming a suspended validator.
///
/// The name is new, so the first pod after that event treats its volume as unverified.
pub(crate) fn volume_name(occasion: &str) -> String {
    digest::short_hex(occasion.as_bytes(), DIGEST_LENGTH)
}

/// Returns the volume name for the successor of a pod that is stopped for an inspection.
pub(crate) fn inspected_volume_name(pod_uid: &str) -> String {
    format!("recalled+{}", volume_name(pod_uid))
}

/// The `stellar.org/recover` annotation, with which the user requests a comparison.
///
/// The format is `<pod UID> <unique text> [stop-voters]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ComparisonRequest {
    /// The pod to stop for the comparison.
    pub(crate) pod_uid: String,
    /// Whether the user agreed to stop validators that may still be closing ledgers.
    pub(crate) stops_voters: bool,
    /// A digest of the whole annotation, which distinguishes this request from earlier requests.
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
