//! What admission and discovery both read of a guest: a user's own StatefulSet with the label [`JOIN`](labels::JOIN).

use std::collections::BTreeMap;
use std::ops::Not;

use kube::ResourceExt as _;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::stored::{StoredStatefulSet as _, is_ours};
use super::watched::StatefulSet;
use crate::labels;
use crate::util::digest;

/// Most pods of one StatefulSet.
pub(crate) const MAX_PODS: u32 = 32;
/// The value of [`HELD`](labels::HELD) with which the operator ends a hold. `kubectl replace` merely omits the annotation.
pub(crate) const RELEASED: &str = "released";
/// The annotations that a StatefulSet has for each of its pods, so that they outlive the pod.
const RECORDS: [&str; 4] = [labels::MEMBER, labels::STANDING, labels::PROVEN, labels::REPLACE];
/// Most characters of a request for a restart that count.
const LONGEST_REQUEST: usize = 256;

/// The annotation [`ADDED`](labels::ADDED) of a pod template: what admission found, and what it added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AdmissionRecord {
    pub(crate) list: String,
    /// The container with stellar-core.
    pub(crate) container: String,
    pub(crate) peer_port: u16,
    pub(crate) command_port: u16,
    /// Whether that container keeps its ledger on a volume claim. Discovery reads the volumes instead; earlier releases read this.
    pub(crate) has_claim: bool,
    /// Whether its variable `KNOWN_PEERS` is from admission.
    pub(crate) added_variable: bool,
    /// Whether its peer port is.
    pub(crate) added_port: bool,
    /// The pull secret that is from admission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_secret: Option<String>,
    /// The amounts of the sidecar that are not its defaults.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) resources: BTreeMap<String, String>,
    /// Whether it may have several pods. The admission policy on pods reads this field.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) distinct_seeds: bool,
    /// Whether Kubernetes creates each of them only while the lower ones are Ready.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) is_ordered: bool,
}

impl AdmissionRecord {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// The annotation [`HELD`](labels::HELD): the `OnDelete` of this StatefulSet is the operator's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HoldRecord {
    /// The `updateStrategy` that its user wants.
    pub(crate) strategy: Value,
    /// Describes the pods while the template no longer does.
    pub(crate) pods: AdmissionRecord,
    /// The annotation [`LEDGER_VOLUME`](labels::LEDGER_VOLUME), if it was removed together with the label.
    #[serde(default, rename = "ledgerVolume", skip_serializing_if = "Option::is_none")]
    pub(crate) ledger_volume: Option<String>,
    /// Whether its template is the one from before the label, but for the operator's labels and annotations. A pod without the
    /// sidecar tells no key, so only then is its successor taken to have the same.
    #[serde(default, rename = "onlyLabelled", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_only_labelled: bool,
}

impl HoldRecord {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// The number of pods, from pod 0 on, that this `updateStrategy` keeps at their version.
pub(crate) fn partition(strategy: &Value) -> u64 {
    strategy["rollingUpdate"]["partition"].as_u64().unwrap_or_default()
}

/// The name of a record of this pod. That of pod 0 has no number, so it stays when its StatefulSet gets more pods.
pub(crate) fn record_name(record: &str, ordinal: u32) -> String {
    match ordinal {
        0 => record.to_owned(),
        _ => format!("{record}.{ordinal}"),
    }
}

/// The pod of which this annotation is a record.
pub(crate) fn ordinal_of_record(name: &str) -> Option<u32> {
    RECORDS.iter().find_map(|record| match name.strip_prefix(record)? {
        "" => Some(0),
        number => ordinal(number.strip_prefix('.')?).filter(|ordinal| *ordinal != 0),
    })
}

/// The StatefulSet and the ordinal in the name of a pod, or in the name `POD.STATEFULSET` of its member.
pub(crate) fn split_pod_name(name: &str) -> Option<(&str, u32)> {
    let (pod, owner) = name
        .split_once('.')
        .map_or((name, None), |(pod, owner)| (pod, Some(owner)));
    let (set, number) = pod.rsplit_once('-')?;
    owner
        .is_none_or(|owner| owner == set)
        .then_some((set, ordinal(number)?))
}

fn ordinal(text: &str) -> Option<u32> {
    text.parse()
        .ok()
        .filter(|number: &u32| *number < MAX_PODS && number.to_string() == text)
}

/// What a pod template has of this value of the annotation [`RESTART`](labels::RESTART).
pub(crate) fn restart_digest(request: &str) -> String {
    let request: String = request.chars().take(LONGEST_REQUEST).collect();
    digest::short_hex(request.as_bytes(), 16)
}

impl StatefulSet {
    /// The list that it joins, or that its pods leave one at a time; `None` unless it is a guest.
    pub(crate) fn joined_peer_list(&self) -> Option<&String> {
        let leaves = || {
            self.labels()
                .get(labels::JOINED)
                .filter(|_| self.hold_record().is_some())
        };
        let list = self.join_label().or_else(leaves)?;
        let mut owners = self.owner_references().iter();
        let is_built = is_ours(self.labels()) || owners.any(|owner| owner.kind == labels::KIND);
        (!is_built).then_some(list)
    }

    /// The label [`JOIN`](labels::JOIN), here or on its pod template.
    pub(crate) fn join_label(&self) -> Option<&String> {
        let of_pods = || self.template()?.labels.as_ref()?.get(labels::JOIN);
        self.labels().get(labels::JOIN).or_else(of_pods)
    }

    pub(crate) fn template_annotation(&self, annotation: &str) -> Option<&String> {
        self.template()?.annotations.as_ref()?.get(annotation)
    }

    pub(crate) fn hold_record(&self) -> Option<HoldRecord> {
        HoldRecord::parse(self.annotations().get(labels::HELD)?)
    }

    /// What admission last found of its pods.
    pub(crate) fn admission_record(&self) -> Option<AdmissionRecord> {
        let added = self
            .template_annotation(labels::ADDED)
            .and_then(|text| AdmissionRecord::parse(text));
        added.or_else(|| Some(self.hold_record()?.pods))
    }

    pub(crate) fn has_distinct_seeds(&self) -> bool {
        self.admission_record().is_some_and(|added| added.distinct_seeds)
    }
}
