//! The labels and annotations through which the webhook and discovery track user-managed StatefulSets.
//!
//! A user adds a StatefulSet to a peer list with the [`JOIN`](labels::JOIN) label. There is no StellarNode to hold its
//! state, so that state is kept in annotations:
//!
//! - An [`AdmissionRecord`] describes what the webhook found in the pod template, and what it added.
//! - A [`HoldRecord`] marks a protected StatefulSet as *held*: its update strategy was set to `OnDelete`, so that the
//!   operator rather than Kubernetes replaces its pods. This is unrelated to the gate's holds on a restart.
//! - Per-pod *records*, such as a pod's group membership, are stored on the StatefulSet so that they outlive the pod.
//!   See [`record_name`].

use std::collections::BTreeMap;
use std::ops::Not;

use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::stored::{StoredStatefulSet as _, is_ours};
use super::watched::StatefulSet;
use crate::labels;
use crate::util::digest;

/// The maximum number of pods in a user-managed StatefulSet.
pub(crate) const MAX_PODS: u32 = 32;

/// The value of [`HELD`](labels::HELD) that ends a hold. Removing the annotation cannot serve as the signal, because
/// `kubectl replace` also omits it.
pub(crate) const RELEASED: &str = "released";

/// The annotations that a StatefulSet has once for each of its pods.
const PER_POD_RECORDS: [&str; 4] = [labels::MEMBER, labels::STANDING, labels::PROVEN, labels::REPLACE];

/// How many characters of a restart request are hashed.
const MAX_RESTART_REQUEST_CHARS: usize = 256;

/// The value of the [`ADDED`](labels::ADDED) annotation on a pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AdmissionRecord {
    /// The name of the peer list.
    pub(crate) list: String,
    /// The name of the stellar-core container.
    pub(crate) container: String,
    pub(crate) peer_port: u16,
    pub(crate) command_port: u16,
    /// Whether the ledger is on a PVC. The webhook warns if it is not; discovery inspects the volumes itself.
    pub(crate) has_claim: bool,
    /// Whether the webhook added the `KNOWN_PEERS` variable.
    pub(crate) added_variable: bool,
    /// Whether the webhook added the peer port.
    pub(crate) added_port: bool,
    /// The image pull secret that the webhook added.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_secret: Option<String>,
    /// The sidecar's resource requests and limits, where they differ from the defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) resources: BTreeMap<String, String>,
    /// Whether each pod has its own seed, which permits several pods. The admission policy for pods reads this field.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) distinct_seeds: bool,
    /// Whether Kubernetes creates a pod only while all pods with lower ordinals are Ready.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) is_ordered: bool,
}

impl AdmissionRecord {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// The value of the [`HELD`](labels::HELD) annotation, which shows that the operator set `OnDelete` on a StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HoldRecord {
    /// The user's `updateStrategy`, which is restored when the hold ends.
    pub(crate) strategy: Value,
    /// A copy of the [`AdmissionRecord`]. Removing the join label removes the original from the pod template, but the
    /// running pods still match it until they are replaced.
    pub(crate) pods: AdmissionRecord,
    /// The [`LEDGER_VOLUME`](labels::LEDGER_VOLUME) annotation, if the user removed it together with the join label.
    #[serde(default, rename = "ledgerVolume", skip_serializing_if = "Option::is_none")]
    pub(crate) ledger_volume: Option<String>,
    /// Whether the user's template is unchanged since before joining, apart from the operator's labels and annotations.
    ///
    /// A pod from before joining has no sidecar, so it cannot report its public key. The operator assumes that the
    /// pod's replacement will have the same key only if the template is unchanged.
    #[serde(default, rename = "onlyLabelled", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_only_labelled: bool,
}

impl HoldRecord {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// Returns the `partition` of an `updateStrategy`. Pods with a lower ordinal are not updated.
pub(crate) fn partition(strategy: &Value) -> u64 {
    strategy["rollingUpdate"]["partition"].as_u64().unwrap_or_default()
}

/// Returns the annotation name of a per-pod record. Pod 0 has no suffix, so its records survive scaling up from one
/// pod.
pub(crate) fn record_name(record: &str, ordinal: u32) -> String {
    match ordinal {
        0 => record.to_owned(),
        _ => format!("{record}.{ordinal}"),
    }
}

/// Returns the ordinal of the pod that a record belongs to. This is the inverse of [`record_name`].
pub(crate) fn ordinal_of_record(name: &str) -> Option<u32> {
    PER_POD_RECORDS
        .iter()
        .find_map(|record| match name.strip_prefix(record)? {
            "" => Some(0),
            suffix => parse_ordinal(suffix.strip_prefix('.')?).filter(|ordinal| *ordinal != 0),
        })
}

/// Splits a pod name (`core-1`) or the corresponding member name (`core-1.core`) into StatefulSet name and ordinal.
pub(crate) fn split_pod_name(name: &str) -> Option<(&str, u32)> {
    let (pod, owner) = match name.split_once('.') {
        Some((pod, owner)) => (pod, Some(owner)),
        None => (name, None),
    };

    let (stateful_set, ordinal) = pod.rsplit_once('-')?;
    if owner.is_some_and(|owner| owner != stateful_set) {
        return None;
    }

    Some((stateful_set, parse_ordinal(ordinal)?))
}

/// Accepts only the canonical spelling of an ordinal, so `01` and `+1` are rejected.
fn parse_ordinal(text: &str) -> Option<u32> {
    text.parse()
        .ok()
        .filter(|number: &u32| *number < MAX_PODS && number.to_string() == text)
}

/// Hashes the value of the [`RESTART`](labels::RESTART) annotation, for storage in a pod template.
pub(crate) fn restart_digest(request: &str) -> String {
    let request: String = request.chars().take(MAX_RESTART_REQUEST_CHARS).collect();
    digest::short_hex(request.as_bytes(), 16)
}

impl StatefulSet {
    /// Returns the peer list of a user-managed StatefulSet, or `None` for any other StatefulSet.
    pub(crate) fn joined_peer_list(&self) -> Option<&String> {
        let peer_list = self.join_label().or_else(|| self.peer_list_being_left())?;

        let belongs_to_stellar_node =
            is_ours(self.labels()) || self.owner_references().iter().any(|owner| owner.kind == labels::KIND);
        if belongs_to_stellar_node {
            return None;
        }

        Some(peer_list)
    }

    /// Returns the peer list of a held StatefulSet whose join label the user has removed. The StatefulSet stays in that
    /// list while its pods leave one at a time. `JOINED` is the webhook's copy of the join label.
    fn peer_list_being_left(&self) -> Option<&String> {
        let peer_list = self.labels().get(labels::JOINED)?;
        if self.hold_record().is_some() {
            Some(peer_list)
        } else {
            None
        }
    }

    /// Returns the [`JOIN`](labels::JOIN) label of the StatefulSet or, failing that, of its pod template.
    pub(crate) fn join_label(&self) -> Option<&String> {
        self.labels()
            .get(labels::JOIN)
            .or_else(|| self.template()?.labels.as_ref()?.get(labels::JOIN))
    }

    pub(crate) fn template_annotation(&self, annotation: &str) -> Option<&String> {
        self.template()?.annotations.as_ref()?.get(annotation)
    }

    pub(crate) fn hold_record(&self) -> Option<HoldRecord> {
        HoldRecord::parse(self.annotations().get(labels::HELD)?)
    }

    /// Returns the webhook's latest record, from the pod template or else from the hold.
    pub(crate) fn admission_record(&self) -> Option<AdmissionRecord> {
        self.template_annotation(labels::ADDED)
            .and_then(|text| AdmissionRecord::parse(text))
            .or_else(|| self.hold_record().map(|hold| hold.pods))
    }

    pub(crate) fn has_distinct_seeds(&self) -> bool {
        self.admission_record().is_some_and(|record| record.distinct_seeds)
    }
}
