//! Which objects of a namespace form one network, and what `--name` calls it. Pure.
//!
//! Nodes belong together by their passphrase, as they do for the operator. Friendbot has its passphrase in a Secret, so
//! it belongs to them by its name. Labels do not tell: kustomize's `namePrefix` leaves them as they are.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt as _;

use crate::crd::{Network, NodeType, StellarNode};
use crate::kubernetes::watched::Pod;
use crate::labels;

/// The label by which a Deployment tells its ReplicaSets apart, and the end of their names.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The variable with the passphrase in a pod of Horizon or RPC.
const PASSPHRASE: &str = "NETWORK_PASSPHRASE";

/// What a program does in a network. They start in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display, strum::VariantArray)]
pub(super) enum Role {
    #[strum(to_string = "validator")]
    Validator,
    #[strum(to_string = "RPC")]
    Rpc,
    Horizon,
    #[strum(to_string = "friendbot")]
    Friendbot,
}

impl Role {
    /// What `init` calls it.
    fn word(self) -> &'static str {
        match self {
            Self::Validator => "validator",
            Self::Rpc => "rpc",
            Self::Horizon => "horizon",
            Self::Friendbot => "friendbot",
        }
    }

    /// The name of the network, by that of a StellarNode or Deployment: `b-rpc` and `b-validator-1` are of `b`.
    pub(super) fn network_of(self, object: &str) -> String {
        let (before, mut after) = object.rsplit_once(self.word()).unwrap_or((object, ""));
        if self == Self::Validator {
            after = after.trim_start_matches('-');
            after = after.trim_start_matches(|sign: char| sign.is_ascii_digit());
        }
        let name = [before, after.trim_start_matches('-')].concat();
        name.trim_matches('-').to_owned()
    }
}

/// A StellarNode or a friendbot.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) role: Role,
    /// The name of its network; empty for that of a plain `init`.
    name: String,
    passphrase: Option<Network>,
}

impl Member {
    fn new(role: Role, object: &str, passphrase: Option<&str>) -> Self {
        Self {
            role,
            name: role.network_of(object),
            passphrase: passphrase.map(Network::parse),
        }
    }

    fn is_of(&self, name: &str, passphrase: Option<&Network>) -> bool {
        match self.passphrase.as_ref().zip(passphrase) {
            Some((own, passphrase)) => own == passphrase,
            None => self.name == name,
        }
    }

    pub(super) fn of_node(node: &StellarNode) -> Self {
        let role = match node.spec.node_type {
            NodeType::Validator => Role::Validator,
            NodeType::SorobanRpc => Role::Rpc,
            NodeType::Horizon => Role::Horizon,
        };
        Self::new(role, &node.name_any(), Some(&node.spec.network))
    }

    /// `None` unless the Deployment with this name and these labels of its pods is a friendbot.
    pub(super) fn of_friendbot(deployment: &str, pod_labels: &BTreeMap<String, String>) -> Option<Self> {
        let is_friendbot = pod_labels.get(labels::NAME)?.ends_with(Role::Friendbot.word());
        is_friendbot.then(|| Self::new(Role::Friendbot, deployment, None))
    }

    /// `None` unless it is a pod of RPC, Horizon or friendbot.
    pub(super) fn of_pod(pod: &Pod) -> Option<Self> {
        let label = |name| pod.labels().get(name).map(String::as_str);
        let role = match (label(labels::NAME)?, label(labels::COMPONENT)) {
            (labels::STELLAR_NODE, Some(labels::SOROBAN_RPC)) => Role::Rpc,
            (labels::STELLAR_NODE, Some(labels::HORIZON)) => Role::Horizon,
            _ => return Self::of_friendbot(deployment_of(pod)?, pod.labels()),
        };
        let containers = &pod.spec.as_ref()?.containers;
        let mut variables = containers.iter().flat_map(|container| container.env.iter().flatten());
        let passphrase = variables.find(|variable| variable.name == PASSPHRASE);
        let passphrase = passphrase.and_then(|variable| variable.value.as_deref());
        Some(Self::new(role, label(labels::INSTANCE)?, passphrase))
    }
}

/// The name of the Deployment that a pod belongs to.
pub(super) fn deployment_of(pod: &Pod) -> Option<&str> {
    let replica_set = &pod.owner_references().first()?.name;
    let hash = pod.labels().get(TEMPLATE_HASH)?;
    replica_set.strip_suffix(hash.as_str())?.strip_suffix('-')
}

/// Whether no operator has ever written its status.
pub(super) fn is_unseen(node: &StellarNode) -> bool {
    node.status.as_ref().is_none_or(|status| status.conditions.is_empty())
}

/// What to say of such a node.
pub(super) fn unseen_in(namespace: &str) -> String {
    format!("no operator has seen it: an operator must watch the namespace {namespace}")
}

/// Keeps the objects of the network with this name.
pub(super) fn only<T>(name: &str, mut all: Vec<(Member, T)>) -> Vec<(Member, T)> {
    let passphrase = passphrase_of(name, all.iter().map(|(member, _)| member));
    all.retain(|(member, _)| member.is_of(name, passphrase.as_ref()));
    all
}

fn passphrase_of<'a>(name: &str, members: impl Iterator<Item = &'a Member>) -> Option<Network> {
    let mut named = members.filter(|member| member.name == name);
    named.find_map(|member| member.passphrase.clone())
}

/// The flag that selects a network.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Choice {
    /// The network, if the namespace has several: what you gave to `init --name`, after any namePrefix
    #[arg(long)]
    name: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoNetwork {
    #[error("namespace {namespace} has no {lacks}: apply the network first, or give --namespace")]
    Empty { namespace: String, lacks: &'static str },
    #[error("namespace {namespace} has no network called {name}: give {choices}")]
    Unknown {
        namespace: String,
        name: String,
        choices: String,
    },
    #[error("namespace {namespace} has several networks: give {choices}")]
    Several { namespace: String, choices: String },
}

impl Choice {
    /// The name of the network: the given one, or else that of a plain `init`, or else the only one. `lacks` names what
    /// the members were read from.
    pub(super) fn among(&self, members: &[Member], namespace: &str, lacks: &'static str) -> Result<String, NoNetwork> {
        let namespace = namespace.to_owned();
        let names: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
        if names.is_empty() {
            return Err(NoNetwork::Empty { namespace, lacks });
        }
        let choices = names.iter().map(|name| match *name {
            "" => "no --name".to_owned(),
            name => format!("--name {name}"),
        });
        let choices = choices.collect::<Vec<_>>().join(", or ");
        let is_default = |name: &&str| {
            let passphrase = passphrase_of(name, members.iter());
            name.is_empty() || members.iter().all(|member| member.is_of(name, passphrase.as_ref()))
        };
        match self.name.as_deref().map(|name| name.trim_matches('-').to_owned()) {
            Some(name) if names.contains(name.as_str()) => Ok(name),
            Some(name) => Err(NoNetwork::Unknown {
                namespace,
                name,
                choices,
            }),
            None => {
                let name = names.iter().copied().find(is_default).map(str::to_owned);
                name.ok_or(NoNetwork::Several { namespace, choices })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_network_is_called_by_what_was_added_to_the_names_of_init() {
        for (role, object, name) in [
            (Role::Rpc, "rpc", ""),
            (Role::Validator, "validator-12", ""),
            (Role::Validator, "b-validator-1", "b"),
            (Role::Friendbot, "dev-b-friendbot", "dev-b"),
            (Role::Horizon, "devhorizon", "dev"),
            (Role::Rpc, "rpc-rpc", "rpc"),
            (Role::Rpc, "b-rpc-2", "b-2"),
            (Role::Validator, "b-validator-1-2", "b-2"),
            (Role::Horizon, "api", "api"),
        ] {
            assert_eq!(role.network_of(object), name, "{object}");
        }
    }

    /// The objects that a choice selects. Each is `NAME=PASSPHRASE`, or the name of a friendbot.
    fn chosen(name: Option<&str>, objects: &str) -> String {
        let all = objects.split_whitespace().map(|text| match text.split_once('=') {
            Some((object, passphrase)) => (Member::new(Role::Rpc, object, Some(passphrase)), object),
            None => (Member::new(Role::Friendbot, text, None), text),
        });
        let all: Vec<_> = all.collect();
        let members: Vec<_> = all.iter().map(|(member, _)| member.clone()).collect();
        let name = name.map(str::to_owned);
        match (Choice { name }).among(&members, "a", "pod") {
            Ok(name) => only(&name, all)
                .into_iter()
                .map(|(_, object)| object)
                .collect::<Vec<_>>()
                .join(" "),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn no_object_of_another_network_is_chosen() {
        let two = "b-friendbot b-rpc=B friendbot rpc=A";
        for (name, objects, expected) in [
            (None, two, "friendbot rpc"),
            (Some("b"), two, "b-friendbot b-rpc"),
            (Some("b-"), two, "b-friendbot b-rpc"),
            (None, "b-rpc=B friendbot", "friendbot"),
            (None, "dev-friendbot dev-rpc=A", "dev-friendbot dev-rpc"),
            (None, "api=A dev-friendbot dev-rpc=A", "api dev-friendbot dev-rpc"),
            (None, "api=A other=B rpc=A", "api rpc"),
            (
                None,
                "b-friendbot c-friendbot",
                "namespace a has several networks: give --name b, or --name c",
            ),
            (
                Some("c"),
                two,
                "namespace a has no network called c: give no --name, or --name b",
            ),
            (
                Some("b"),
                "",
                "namespace a has no pod: apply the network first, or give --namespace",
            ),
        ] {
            assert_eq!(chosen(name, objects), expected, "{name:?} among {objects}");
        }
    }

    #[test]
    fn a_pod_tells_its_network_also_under_a_prefix() {
        let of = |owner: &str, name: &str, component: &str| {
            let pod = json!({
                "metadata": {
                    "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner, "uid": "1" }],
                    "labels": {
                        labels::NAME: name, labels::COMPONENT: component, labels::INSTANCE: "dev-rpc", TEMPLATE_HASH: "5d",
                    },
                },
                "spec": { "containers": [{ "env": [{ "name": PASSPHRASE, "value": "A b" }] }] },
            });
            let member = Member::of_pod(&serde_json::from_value(pod).unwrap())?;
            Some((member.role, member.name, member.passphrase.is_some()))
        };
        let (rpc, friendbot) = ((Role::Rpc, "dev".into(), true), (Role::Friendbot, "dev".into(), false));
        assert_eq!(of("dev-rpc-5d", "stellar-node", "sorobanrpc"), Some(rpc));
        assert_eq!(of("dev-friendbot-5d", "friendbot", ""), Some(friendbot));
        assert_eq!(of("dev-validator-1", "stellar-node", "validator"), None);
        assert_eq!(of("shop-5d", "shop", "horizon"), None);
    }
}
