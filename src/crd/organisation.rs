//! `status.organisation`: the state of the other validators with the same home domain, which can delay a restart.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the operator knows of the other validators of its home domain.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct OrganisationStatus {
    /// Those outside its group that are not known to take part in consensus. While there is one, the disruption budget allows no eviction.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// On a private network, the public keys of those that are or were StellarNodes beside it. No restart waits for a deleted one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosted: Vec<String>,
    /// The hash of a changed spec that came while the validator voted. That spec waits for its turn even if the validator stops voting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waiting_spec: Option<String>,
}
