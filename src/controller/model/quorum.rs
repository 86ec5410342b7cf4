//! Reads the state of a generated quorum set from a StellarNode.
//!
//! With `validatorConfig.quorum`, the user lets the operator generate a quorum set from the public keys of the group.
//! Discovery writes that set to `status.peers.quorum`, from where it goes into the validator's config.

use kube::ResourceExt as _;
use stellar_strkey::ed25519::PublicKey;

use super::conditions::ConditionType;
use crate::crd::{QuorumStatus, StellarNode};
use crate::labels;

/// A request for a generated ("made") quorum set, and the set that was generated for it.
#[derive(Clone, Debug, PartialEq)]
pub struct MadeQuorum {
    /// The requested threshold, as a percentage of the validators.
    pub percent: u8,
    /// The current set, or `None` if none has been generated yet.
    pub present: Option<QuorumStatus>,
}

impl MadeQuorum {
    /// Returns `None` if the node's spec does not request a generated set.
    pub fn of(node: &StellarNode) -> Option<Self> {
        let requested = node.spec.validator_config.as_ref()?.quorum.as_ref()?;
        let peers = node.status.as_ref().and_then(|status| status.peers.as_ref());
        Some(Self {
            percent: requested.percent(),
            present: peers.and_then(|peers| peers.quorum.clone()),
        })
    }
}

/// Returns the public key that the user declared in an annotation, while the validator awaits its first generated set.
///
/// A declared key saves starting a pod just to learn the key. Once the set exists, only the key that the pod reports
/// counts, because the annotation would be wrong after a change of seed.
pub(crate) fn declared_key(node: &StellarNode) -> Option<&str> {
    let has_generated_set = MadeQuorum::of(node)?.present.is_some();
    if has_generated_set {
        return None;
    }

    let key = node.annotations().get(labels::PUBLIC_KEY)?.trim();
    PublicKey::from_string(key).is_ok().then_some(key)
}

/// Returns `true` if a suspended validator must keep running, because a generated quorum set may still need its vote.
///
/// Discovery decides when the validator may stop, and signals that by withdrawing its `Joined` condition.
pub(crate) fn is_suspended_but_needed(node: &StellarNode) -> bool {
    node.spec.suspended && MadeQuorum::of(node).is_some_and(|quorum| quorum.present.is_some()) && is_joined(node)
}

fn is_joined(node: &StellarNode) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|condition| condition.r#type == ConditionType::Joined.as_str() && condition.status == "True")
}
