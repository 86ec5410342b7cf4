//! What the volume claims of validators say about the ledger on them.
//!
//! A claim outlives its StellarNode, that node's status and the operator's namespace. So the claim records that a
//! network has begun.

use std::collections::BTreeMap;

use jiff::Timestamp;
use kube::core::ObjectMeta;
use serde::{Deserialize, Serialize};

use crate::core_config::QuorumSet;
use crate::core_config::quorum::generated::MAX_GENERATED_VALIDATORS;
use crate::crd::QuorumStatus;
use crate::kubernetes::stored::is_ours;
use crate::labels;
use crate::util::digest;

/// Longest record that the operator writes: some 60 bytes for each public key.
const LONGEST_RECORD: usize = 8 * 1024;

/// Annotation `stellar.org/ledger`: a validator has voted on this volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LedgerRecord {
    /// The short hash of the network.
    pub(crate) network: String,
    /// The name of the group's ConfigMap.
    pub(crate) list: String,
    pub(crate) public_key: String,
    /// The generated quorum set with which it voted last; absent for a set that a person wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) quorum: Option<QuorumStatus>,
    /// The uid of the claim with which it voted. A restore copies this record to another claim. Format 3 lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<String>,
    /// The [`quorum_set_digest`] of the written quorum set with which it voted last. Format 3 lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) written: Option<String>,
}

/// Tells one sorted quorum set from another. Claims store it, so its input must stay as it is.
pub(crate) fn quorum_set_digest(set: &QuorumSet) -> String {
    let inner: Vec<String> = set.inner.iter().map(quorum_set_digest).collect();
    let text = format!("{} {} {}", set.threshold, set.validators.join(","), inner.join(","));
    digest::short_hex(text.as_bytes(), 16)
}

impl LedgerRecord {
    /// The record of a claim; `None` without one, and for one that the operator cannot have written.
    pub(crate) fn from_pvc(claim: &ObjectMeta) -> Option<Self> {
        let text = claim.annotations.as_ref()?.get(labels::LEDGER)?;
        let record: Self = serde_json::from_str(Some(text).filter(|text| text.len() <= LONGEST_RECORD)?).ok()?;
        let is_key = |key: &String| stellar_strkey::ed25519::PublicKey::from_string(key).is_ok();
        let is_sound = |set: &QuorumStatus| {
            (1..=MAX_GENERATED_VALIDATORS).contains(&set.validators.len())
                && set.validators.is_sorted_by(|one, next| one < next)
                && set.validators.iter().all(is_key)
                && (51..=100).contains(&set.threshold_percent)
        };
        record.quorum.as_ref().is_none_or(is_sound).then_some(record)
    }
}

/// A volume claim that a validator uses, or would use.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Volume {
    /// The name of that validator. Its StellarNode need not exist.
    pub(crate) node: String,
    pub(crate) uid: String,
    pub(crate) created: Timestamp,
    /// Whether its labels say that it is a validator's. A claim of another program may have the same form of name.
    pub(crate) is_labelled: bool,
    pub(crate) record: Option<LedgerRecord>,
}

impl Volume {
    /// `None` for a claim that no validator would use, and for one that is being deleted.
    pub(crate) fn from_pvc(claim: &ObjectMeta) -> Option<Self> {
        let node = labels::node_name_from_pvc(claim.name.as_deref()?)?;
        claim.deletion_timestamp.is_none().then(|| Self {
            node: node.to_owned(),
            uid: claim.uid.clone().unwrap_or_default(),
            created: claim.creation_timestamp.as_ref().map(|time| time.0).unwrap_or_default(),
            is_labelled: claim.labels.as_ref().is_some_and(is_ours),
            record: LedgerRecord::from_pvc(claim),
        })
    }

    /// Whether its validator has voted with this claim. A claim without our label gets no record, and counts as such.
    pub(crate) fn has_voted(&self) -> bool {
        let is_own = |record: &LedgerRecord| record.claim.as_ref().is_none_or(|claim| *claim == self.uid);
        !self.is_labelled || self.record.as_ref().is_some_and(is_own)
    }
}

/// The volumes that a decision knows of.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Volumes {
    /// The caller reads none. The decision takes every namespace to have no volumes.
    Ignored,
    /// By namespace. A namespace that is missing has not been read yet.
    Read(BTreeMap<String, Vec<Volume>>),
}

impl Volumes {
    /// The volumes of a namespace; `None` while they are not known.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Option<&[Volume]> {
        match self {
            Self::Ignored => Some(&[]),
            Self::Read(read) => read.get(namespace).map(Vec::as_slice),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use stellar_strkey::ed25519::PublicKey;

    use super::*;

    fn keys(count: u8) -> Vec<String> {
        let keys = (0..count).map(|number| PublicKey([number; 32]).to_string().as_str().to_owned());
        let mut keys: Vec<String> = keys.collect();
        keys.sort();
        keys
    }

    fn claim(quorum: &Value) -> ObjectMeta {
        let mut record = json!({
            "network": "0123456789abcdef", "list": "l".repeat(253), "publicKey": keys(1)[0],
            "quorum": { "since": "2026-01-01T00:00:00Z", "thresholdPercent": 67, "validators": keys(4) },
        });
        json_patch::merge(&mut record["quorum"], quorum);
        let claim = json!({ "name": "data-a-1-0", "annotations": { labels::LEDGER: record.to_string() } });
        serde_json::from_value(claim).unwrap()
    }

    #[test]
    fn only_a_record_that_the_operator_can_have_written_is_believed() {
        for (quorum, is_believed) in [
            (json!({}), true),
            (json!({ "validators": keys(100) }), true),
            (json!({ "validators": keys(101) }), false),
            (json!({ "validators": [] }), false),
            (json!({ "validators": [keys(1)[0], keys(1)[0]] }), false),
            (json!({ "validators": ["\"]\nNODE_SEED=\"S"] }), false),
            (json!({ "thresholdPercent": 50 }), false),
            (json!({ "since": null }), false),
            (json!({ "padding": "x".repeat(LONGEST_RECORD) }), false),
        ] {
            let volume = Volume::from_pvc(&claim(&quorum)).unwrap();
            assert_eq!(
                (volume.node.as_str(), volume.record.is_some()),
                ("a-1", is_believed),
                "{quorum}"
            );
        }
    }

    #[test]
    fn a_claim_of_another_name_or_on_its_way_out_is_no_volume() {
        for claim in [
            json!({ "name": "rpc-data" }),
            json!({ "name": "data-a-1" }),
            json!({ "name": "data-a-0", "deletionTimestamp": "2026-01-01T00:00:00Z" }),
        ] {
            assert_eq!(Volume::from_pvc(&serde_json::from_value(claim).unwrap()), None);
        }
    }
}
