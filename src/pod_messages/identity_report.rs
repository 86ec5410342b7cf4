//! The report in which the `health` sidecar of a user-managed node identifies its stellar-core.
//!
//! Such a node has no StellarNode spec, so this is how the operator learns its network, public key and state.

use std::net::SocketAddr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stellar_strkey::ed25519::PublicKey;

use super::to_text;

/// The HTTP path of the report.
pub(crate) const PATH: &str = "/introduction";

/// The maximum size of a passphrase as JSON. The operator stores it in an annotation, whose size it limits when reading.
const MAX_PASSPHRASE_BYTES: usize = 600;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct IdentityReport {
    pub(crate) state: State,
    /// `None` until stellar-core has responded to the sidecar.
    pub(crate) core: Option<Identity>,
    /// The version of the mounted peer list, once the sidecar has passed its members to stellar-core.
    pub(crate) delivered: Option<Timestamp>,
    /// Whether stellar-core has a connection to any peer.
    pub(crate) has_peer: bool,
    /// As in [`Diagnostics`](super::diagnostics::Diagnostics), which the operator polls only from StellarNodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) unreachable_peers: Vec<SocketAddr>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Identity {
    /// The network passphrase.
    pub(crate) network: String,
    pub(crate) public_key: String,
    /// `None` until stellar-core has seen a round of voting, because it does not reveal its role before then.
    pub(crate) is_validator: Option<bool>,
    /// The newest protocol version that stellar-core supports.
    pub(crate) protocol: Option<u32>,
    /// Whether stellar-core has any ledger after genesis.
    pub(crate) has_ledgers: bool,
}

impl Identity {
    /// Returns `true` if the passphrase and the key are well formed. Reports are untrusted input.
    pub(crate) fn is_valid(&self) -> bool {
        !self.network.is_empty()
            && to_text(&self.network).len() <= MAX_PASSPHRASE_BYTES
            && PublicKey::from_string(&self.public_key).is_ok()
    }
}

/// The state of stellar-core, judged from its HTTP command port and its peer port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum State {
    /// stellar-core is booting, or responds on neither port.
    Starting,
    CommandPortClosed,
    PeerPortClosed,
    /// stellar-core accepts peers, but is not closing ledgers.
    Behind,
    /// Like `Behind`, but with no peers and without having received the published peer list. Set only by the operator.
    Undelivered,
    /// stellar-core is closing ledgers with its network.
    InSync,
    /// The sidecar did not respond, or reported a state that this release does not know.
    #[default]
    #[serde(other)]
    Unanswered,
}

impl State {
    /// Returns `true` if stellar-core responds on both ports. Only then is it known whether it votes.
    pub(crate) fn is_serving(self) -> bool {
        matches!(self, Self::Behind | Self::Undelivered | Self::InSync)
    }
}
