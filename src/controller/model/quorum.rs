//! What the operator makes the quorum set of a validator from.

use kube::ResourceExt as _;
use stellar_strkey::ed25519::PublicKey;

use super::conditions::ConditionType;
use crate::crd::{QuorumStatus, StellarNode};
use crate::labels;

/// The wish of a spec for a quorum set, and the set that was made for it.
#[derive(Clone, Debug, PartialEq)]
pub struct MadeQuorum {
    /// How many percent are to agree.
    pub percent: u8,
    /// The present set; `None` until there is one.
    pub present: Option<QuorumStatus>,
}

impl MadeQuorum {
    /// That of a validator; `None` if its spec does not ask for one.
    pub fn of(node: &StellarNode) -> Option<Self> {
        let wish = node.spec.validator_config.as_ref()?.quorum.as_ref()?;
        let peers = node.status.as_ref().and_then(|status| status.peers.as_ref());
        Some(Self {
            percent: wish.percent(),
            present: peers.and_then(|peers| peers.quorum.clone()),
        })
    }
}

/// The public key that a validator names while it has no generated set yet. It then needs no pod before that set. From
/// the set on only its pods tell its key, because the annotation outlives a change of seed.
pub(crate) fn declared_key(node: &StellarNode) -> Option<&str> {
    MadeQuorum::of(node).filter(|made| made.present.is_none())?;
    let key = node.annotations().get(labels::PUBLIC_KEY)?.trim();
    PublicKey::from_string(key).is_ok().then_some(key)
}

/// Whether a suspended validator must not stop yet, because a generated quorum set may need it. Discovery decides that,
/// and releases the validator by taking its condition `Joined` back.
pub(crate) fn awaits_release(node: &StellarNode) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions);
    node.spec.suspended
        && MadeQuorum::of(node).is_some_and(|made| made.present.is_some())
        && conditions.any(|one| one.r#type == ConditionType::Joined.as_str() && one.status == "True")
}
