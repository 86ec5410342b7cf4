//! The spec and status of a generated quorum set, which the operator builds from the validators of a group.
//!
//! In the public names below, "made" means generated.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::StellarNode;

/// Settings for a quorum set that the operator generates.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct GroupQuorum {
    /// Which validators form the quorum set. Group: the validators that have the same knownPeersRef.
    pub from: QuorumSource,
    /// The percentage of the set's validators that must agree. Default 67.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // The API server warns of the format uint8.
    #[schemars(range(min = 51, max = 100), extend("format" = "int32"))]
    pub threshold_percent: Option<u8>,
    /// The generated set. It is not part of the stored spec: [`StellarNode::fill_made_quorum`] copies it from the status.
    #[serde(skip)]
    pub made: Option<QuorumStatus>,
    /// Whether the generated set contains only this validator. It is filled in together with `made`.
    #[serde(skip)]
    pub is_alone: bool,
}

/// Which validators form a generated quorum set.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
pub enum QuorumSource {
    /// The validators of the group.
    Group,
}

/// A quorum set that the operator has generated.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct QuorumStatus {
    /// When this quorum set was generated.
    pub since: Time,
    /// The percentage of the set's validators that must agree.
    #[schemars(range(min = 51, max = 100), extend("format" = "int32"))]
    pub threshold_percent: u8,
    /// Public keys (G…) of the validators in the set.
    pub validators: Vec<String>,
}

impl GroupQuorum {
    /// Returns the percentage of validators that must agree.
    pub fn percent(&self) -> u8 {
        self.threshold_percent.unwrap_or(67)
    }
}

impl StellarNode {
    /// Copies the generated set from the status into the spec, so that the pod can be built from the spec alone.
    ///
    /// Does nothing if the spec has a written set, or if no set has been generated yet.
    pub fn fill_made_quorum(&mut self) {
        let peers = self.status.as_ref().and_then(|status| status.peers.as_ref());
        let config = self.spec.validator_config.as_mut();
        let quorum = config.and_then(|config| config.quorum.as_mut());

        if let (Some(quorum), Some(peers)) = (quorum, peers)
            && let Some(set) = &peers.quorum
        {
            quorum.made = Some(set.clone());
            quorum.is_alone = set.validators.len() == 1 && set.validators.first() == peers.public_key.as_ref();
        }
    }

    /// Returns the threshold percentage and the public keys of the generated set in the status.
    pub fn made_quorum(&self) -> Option<(u8, &[String])> {
        let set = self.status.as_ref()?.peers.as_ref()?.quorum.as_ref()?;
        Some((set.threshold_percent, &set.validators))
    }
}
