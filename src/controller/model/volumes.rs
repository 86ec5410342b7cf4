//! What the validators' PVCs reveal about the ledgers on them.
//!
//! The operator must not mistake an existing private network for a new one. A PVC outlives its StellarNode, that node's
//! status and even the operator's namespace, so the fact that a validator has voted is recorded on the PVC itself.

use std::collections::BTreeMap;

use jiff::Timestamp;
use kube::core::ObjectMeta;
use serde::{Deserialize, Serialize};
use stellar_strkey::ed25519::PublicKey;

use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::QuorumStatus;
use crate::kubernetes::stored::is_ours;
use crate::labels;
use crate::util::digest;

/// An upper bound for the records that the operator writes, which take about 60 bytes for each public key.
const MAX_RECORD_BYTES: usize = 8 * 1024;

/// The `stellar.org/ledger` annotation, which records that a validator has voted with this volume.
///
/// Records from older releases (format 3) lack `claim` and `written`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LedgerRecord {
    /// The short hash of the network.
    pub(crate) network: String,
    /// The name of the group's peer list.
    pub(crate) list: String,
    pub(crate) public_key: String,
    /// The generated quorum set with which the validator last voted. `None` if the user wrote the set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) quorum: Option<QuorumStatus>,
    /// The PVC's UID at that vote. It differs from the current UID if the PVC was restored with its annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<String>,
    /// The [`quorum_set_digest`] of the user-written quorum set with which the validator last voted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) written: Option<String>,
}

/// Returns a digest of a sorted quorum set. Digests are stored on PVCs, so the hashed text must never change.
pub(crate) fn quorum_set_digest(set: &QuorumSet) -> String {
    let inner: Vec<String> = set.inner.iter().map(quorum_set_digest).collect();
    let text = format!("{} {} {}", set.threshold, set.validators.join(","), inner.join(","));
    digest::short_hex(text.as_bytes(), 16)
}

impl LedgerRecord {
    /// Parses a PVC's record. Returns `None` if it has none, or if the operator could not have written it.
    pub(crate) fn from_pvc(pvc: &ObjectMeta) -> Option<Self> {
        let text = pvc.annotations.as_ref()?.get(labels::LEDGER)?;
        if text.len() > MAX_RECORD_BYTES {
            return None;
        }

        let record: Self = serde_json::from_str(text).ok()?;
        match &record.quorum {
            Some(set) if !is_valid_generated_set(set) => None,
            _ => Some(record),
        }
    }
}

/// Returns `true` if the set has a majority threshold, and its keys are valid, sorted and unique.
fn is_valid_generated_set(set: &QuorumStatus) -> bool {
    (1..=MAX_GENERATED_VALIDATORS).contains(&set.validators.len())
        && set.validators.is_sorted_by(|key, next| key < next)
        && set.validators.iter().all(|key| PublicKey::from_string(key).is_ok())
        && (51..=100).contains(&set.threshold_percent)
}

/// A PVC whose name matches that of a validator's data volume.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Volume {
    /// The name of the validator that would use the PVC. Its StellarNode need not exist.
    pub(crate) node: String,
    pub(crate) uid: String,
    pub(crate) created: Timestamp,
    /// Whether the PVC has the operator's label. Another program's PVC may follow the same naming pattern.
    pub(crate) is_labelled: bool,
    /// Whether no StellarNode owns the PVC, so that none takes it along when it is deleted.
    pub(crate) is_retained: bool,
    pub(crate) record: Option<LedgerRecord>,
}

impl Volume {
    /// Returns `None` if no validator would use a PVC with this name, or if the PVC is being deleted.
    pub(crate) fn from_pvc(pvc: &ObjectMeta) -> Option<Self> {
        let node = labels::node_name_from_pvc(pvc.name.as_deref()?)?;
        if pvc.deletion_timestamp.is_some() {
            return None;
        }

        Some(Self {
            node: node.to_owned(),
            uid: pvc.uid.clone().unwrap_or_default(),
            created: pvc.creation_timestamp.as_ref().map_or_default(|time| time.0),
            is_labelled: pvc.labels.as_ref().is_some_and(is_ours),
            is_retained: !pvc
                .owner_references
                .iter()
                .flatten()
                .any(|owner| owner.kind == labels::KIND),
            record: LedgerRecord::from_pvc(pvc),
        })
    }

    /// Returns `true` if the validator has voted with this very PVC, and not only with a PVC that it was restored from.
    pub(crate) fn was_used_to_vote(&self) -> bool {
        // The operator never writes a record on an unlabelled PVC, so a missing record proves nothing, and a vote is
        // assumed. That alone does not make the volume intact: `Participant::is_intact` has further checks.
        if !self.is_labelled {
            return true;
        }

        match &self.record {
            // A record from an older release names no PVC, and is assumed to belong to this PVC.
            Some(record) => record.claim.as_ref().is_none_or(|pvc_uid| *pvc_uid == self.uid),
            None => false,
        }
    }
}

/// The PVCs that are available to a decision.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Volumes {
    /// The caller does not read PVCs, so every namespace is treated as having none.
    Ignored,
    /// The PVCs of each namespace that has been read so far.
    Read(BTreeMap<String, Vec<Volume>>),
}

impl Volumes {
    /// Returns the PVCs of a namespace, or `None` if they have not been read yet.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Option<&[Volume]> {
        match self {
            Self::Ignored => Some(&[]),
            Self::Read(by_namespace) => by_namespace.get(namespace).map(Vec::as_slice),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn keys(count: u8) -> Vec<String> {
        let keys = (0..count).map(|number| PublicKey([number; 32]).to_string().as_str().to_owned());
        let mut keys: Vec<String> = keys.collect();
        keys.sort();
        keys
    }

    /// The PVC of validator `a-1`, with a valid ledger record whose quorum set is then patched with `quorum`.
    fn pvc(quorum: &Value) -> ObjectMeta {
        let mut record = json!({
            "network": "0123456789abcdef", "list": "l".repeat(253), "publicKey": keys(1)[0],
            "quorum": { "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": keys(4) },
        });
        json_patch::merge(&mut record["quorum"], quorum);
        let pvc = json!({ "name": "data-a-1-0", "annotations": { labels::LEDGER: record.to_string() } });
        serde_json::from_value(pvc).unwrap()
    }

    #[test]
    fn ledger_record_on_pvc_is_ignored_if_its_quorum_set_is_invalid() {
        for (case, quorum, is_accepted) in [
            ("valid", json!({}), true),
            ("100 validators", json!({ "validators": keys(100) }), true),
            ("101 validators", json!({ "validators": keys(101) }), false),
            ("no validators", json!({ "validators": [] }), false),
            (
                "duplicate key",
                json!({ "validators": [keys(1)[0], keys(1)[0]] }),
                false,
            ),
            (
                "injected setting",
                json!({ "validators": ["\"]\nNODE_SEED=\"S"] }),
                false,
            ),
            ("no majority", json!({ "thresholdPercent": 50 }), false),
            ("no time", json!({ "since": null }), false),
            ("oversized", json!({ "padding": "x".repeat(MAX_RECORD_BYTES) }), false),
        ] {
            let volume = Volume::from_pvc(&pvc(&quorum)).unwrap();

            assert_eq!(volume.node, "a-1", "{case}");
            assert_eq!(volume.record.is_some(), is_accepted, "{case}");
        }
    }

    #[test]
    fn unrelated_or_terminating_pvc_is_not_a_validator_volume() {
        let terminating = json!({ "name": "data-a-0", "deletionTimestamp": "2026-01-01T00:00:00Z" });

        for (case, metadata) in [
            ("PVC of an RPC node", json!({ "name": "rpc-data" })),
            ("PVC of a second pod", json!({ "name": "data-a-1" })),
            ("terminating", terminating),
        ] {
            assert_eq!(
                Volume::from_pvc(&serde_json::from_value(metadata).unwrap()),
                None,
                "{case}"
            );
        }
    }
}
