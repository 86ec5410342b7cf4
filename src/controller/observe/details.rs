//! A StellarNode and its pod → the details of its record. Pure.

use std::sync::Arc;

use kube::ResourceExt as _;

use super::cached_node::CachedNode;
use super::convert::json_annotation;
use super::{organisations, starts, troubles, votes};
use crate::controller::model::hearing::Veto;
use crate::controller::model::ledger_note::LedgerCondition;
use crate::controller::model::node::Node;
use crate::controller::model::rollout::Update;
use crate::controller::model::roster::{Answers, Details, VolumeState};
use crate::controller::model::starts::Request;
use crate::controller::resources::hash_without_quorum;
use crate::crd::{Network, StellarNode, StorageConfig, StorageMode};
use crate::kubernetes::stored::built_from;
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;

/// `cached` has the added fields of the node; a node from a released function has none.
pub(super) fn of(node: &StellarNode, network: &Network, cached: Option<&CachedNode>, pod: Option<&Pod>) -> Details {
    Details {
        guest: None,
        has_sidecar: pod.is_some_and(starts::has_sidecar),
        examined: pod
            .and_then(|pod| troubles::of_validator(node, network, pod))
            .map(Arc::new),
        volume: VolumeState {
            is_ephemeral: node.spec.storage.as_ref().map(StorageConfig::mode) == Some(StorageMode::EmptyDir),
            publishes_elsewhere: cached.is_some_and(CachedNode::publishes_elsewhere),
            has_backup: cached.is_some_and(|cached| cached.added.spec.validator_config.history.backup.is_some()),
            backup: cached.and_then(|cached| cached.added.status.backup),
            start: pod.and_then(starts::start),
            request: node.annotations().get(labels::RECOVER).map(|text| Request::parse(text)),
            note: LedgerCondition::of(node),
            stored: cached.and_then(|cached| cached.added.status.recovery.clone()),
        }
        .into(),
        upgrades: votes::of(node, cached.map(|cached| &cached.added), pod).into(),
        organisation: cached.and_then(|cached| organisations::affiliation(cached, pod)),
        anyway: node.annotations().get(labels::RESTART_ANYWAY).cloned(),
        veto: veto(pod),
        update: None,
        answers: Answers::default(),
    }
}

pub(super) fn veto(pod: Option<&Pod>) -> Option<Arc<Veto>> {
    json_annotation(pod?.annotations(), labels::VETO).map(Arc::new)
}

/// `hash` is the spec hash of the node.
pub(super) fn update(node: Node<'_>, hash: &str, stored: &StatefulSet) -> Option<Arc<Update>> {
    if built_from(stored) == Some(hash) {
        return None;
    }
    Some(Arc::new(Update {
        from: stored.of_template(labels::SPEC_HASH_WITHOUT_QUORUM).cloned(),
        to: hash_without_quorum(&node.base.spec, node.added),
    }))
}
