//! Lets the input's StellarNodes stand in for the cluster, so that the webhook's rules can look up a node's neighbours.

use std::collections::BTreeMap;
use std::sync::Arc;

use kube::ResourceExt as _;

use crate::admission::context::Context;
use crate::crd::{Network, NodeType, StellarNode};

/// The input's StellarNodes by namespace. Nodes that cannot be deserialised are left out, and reported by the rules.
pub(super) struct Nodes(BTreeMap<String, Namespace>);

#[derive(Default)]
struct Namespace {
    validators: Vec<Arc<StellarNode>>,
    /// The Horizon and RPC nodes.
    consumers: Vec<Arc<StellarNode>>,
    /// The first node with each name.
    by_name: BTreeMap<String, Arc<StellarNode>>,
}

impl Nodes {
    pub(super) fn new(nodes: impl Iterator<Item = StellarNode>) -> Self {
        let mut namespaces: BTreeMap<String, Namespace> = BTreeMap::new();
        for node in nodes.map(Arc::new) {
            let namespace = namespaces.entry(node.namespace().unwrap_or_default()).or_default();
            if let Some(name) = node.metadata.name.clone() {
                namespace.by_name.entry(name).or_insert_with(|| Arc::clone(&node));
            }
            match node.spec.node_type {
                NodeType::Validator => namespace.validators.push(node),
                NodeType::Horizon | NodeType::SorobanRpc => namespace.consumers.push(node),
            }
        }
        Self(namespaces)
    }

    /// Returns the names of the validators in the same group as `validator` that are not suspended.
    pub(super) fn group_members(&self, validator: &StellarNode) -> Vec<String> {
        let group = group_key(validator);

        let mut names = Vec::new();
        self.each_validator(&validator.namespace().unwrap_or_default(), &mut |node| {
            if !node.spec.suspended && group_key(node) == group {
                names.extend(node.metadata.name.clone());
            }
        });
        names
    }
}

/// Returns the peer list and the network, which together identify a validator's group within its namespace.
fn group_key(node: &StellarNode) -> Option<(&str, Network)> {
    let config = node.spec.validator_config.as_ref()?;
    Some((config.known_peers_config_map(), Network::parse(&node.spec.network)))
}

impl Context for Nodes {
    fn node(&self, namespace: &str, name: &str) -> Option<StellarNode> {
        let node = self.0.get(namespace)?.by_name.get(name)?;
        Some(StellarNode::clone(node))
    }

    fn each_validator(&self, namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        if let Some(namespace) = self.0.get(namespace) {
            namespace.validators.iter().for_each(|node| visit(node));
        }
    }

    fn each_consumer(&self, namespace: &str, visit: &mut dyn FnMut(&StellarNode)) {
        if let Some(namespace) = self.0.get(namespace) {
            namespace.consumers.iter().for_each(|node| visit(node));
        }
    }
}
