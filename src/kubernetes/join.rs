//! What admission and discovery both read of a guest: a user's own StatefulSet with the label [`JOIN`](labels::JOIN).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::stored::is_ours;
use super::watched::StatefulSet;
use crate::labels;
use crate::util::digest;

/// Most characters of a request for a restart that count.
const LONGEST_REQUEST: usize = 256;

/// The annotation [`ADDED`](labels::ADDED) of a pod template: what admission found, and what it added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Added {
    pub(crate) list: String,
    /// The container with stellar-core.
    pub(crate) container: String,
    pub(crate) peer_port: u16,
    pub(crate) command_port: u16,
    /// Whether that container keeps its ledger on a volume claim.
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
}

impl Added {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }
}

/// What a pod template has of this value of the annotation [`RESTART`](labels::RESTART).
pub(crate) fn restart_digest(request: &str) -> String {
    let request: String = request.chars().take(LONGEST_REQUEST).collect();
    digest::short_hex(request.as_bytes(), 16)
}

impl StatefulSet {
    /// The list that it joins; `None` unless it is a guest.
    pub(crate) fn joins(&self) -> Option<&String> {
        let own = self.metadata.labels.as_ref();
        let of_pods = || {
            self.spec
                .as_ref()?
                .template
                .metadata
                .as_ref()?
                .labels
                .as_ref()?
                .get(labels::JOIN)
        };
        let list = own.and_then(|all| all.get(labels::JOIN)).or_else(of_pods)?;
        let mut owners = self.metadata.owner_references.iter().flatten();
        let is_built = own.is_some_and(is_ours) || owners.any(|owner| owner.kind == labels::KIND);
        (!is_built).then_some(list)
    }
}
