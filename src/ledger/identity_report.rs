//! What the `health` container tells of a stellar-core whose config the operator does not know.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stellar_strkey::ed25519::PublicKey;

use super::to_text;

pub(crate) const PATH: &str = "/introduction";
/// Most bytes of a passphrase as JSON. With more, the operator could not read its own annotation.
const LONGEST_NETWORK: usize = 600;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IdentityReport {
    pub(crate) state: State,
    /// `None` until stellar-core has answered.
    pub(crate) core: Option<Identity>,
    /// The version of the mounted list, once stellar-core has taken its members.
    pub(crate) delivered: Option<Timestamp>,
    /// Whether stellar-core has a connection to any peer.
    pub(crate) has_peer: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Identity {
    /// The passphrase.
    pub(crate) network: String,
    pub(crate) public_key: String,
    /// stellar-core shows this only once it has heard of a ledger.
    pub(crate) is_validator: Option<bool>,
    /// The newest protocol that it supports.
    pub(crate) protocol: Option<u32>,
    /// Whether it holds a ledger after the first.
    pub(crate) has_ledgers: bool,
}

impl Identity {
    /// Whether a stellar-core can have said this.
    pub(crate) fn is_valid(&self) -> bool {
        !self.network.is_empty()
            && to_text(&self.network).len() <= LONGEST_NETWORK
            && PublicKey::from_string(&self.public_key).is_ok()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    /// stellar-core boots, or answers on neither port.
    Starting,
    CommandPortClosed,
    PeerPortClosed,
    /// It serves its peers, and closes no ledgers.
    Behind,
    /// The same, without any peer and without the published list. Only the operator can tell.
    Undelivered,
    /// It closes ledgers with its network.
    InSync,
    /// The `health` container gave no answer that this release knows.
    #[default]
    #[serde(other)]
    Unanswered,
}

impl State {
    /// Whether stellar-core answers on both ports. Only then is it known whether it votes.
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Self::Behind | Self::Undelivered | Self::InSync)
    }
}
