//! Which objects of a namespace form one network, and which one `--name` or `--group` means. Pure.
//!
//! Nodes belong together by their passphrase, as they do for the operator. Friendbot has its passphrase in a Secret, so
//! it belongs to them by its name. Labels do not tell: kustomize's `namePrefix` leaves them as they are.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt as _;
use kube::core::DeserializeGuard;

use crate::crd::{CompleteNode, Network, NodeType, StellarNode};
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
    pub(super) fn network_name(self, object: &str) -> String {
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
pub(super) struct Component {
    pub(super) role: Role,
    /// The name of its network; empty for that of a plain `init`.
    name: String,
    passphrase: Option<Network>,
    /// The name of a validator's peer list.
    group: Option<String>,
}

impl Component {
    fn new(role: Role, object: &str, passphrase: Option<&str>) -> Self {
        Self {
            role,
            name: role.network_name(object),
            passphrase: passphrase.map(Network::parse),
            group: None,
        }
    }

    fn is_of(&self, name: &str, passphrase: Option<&Network>) -> bool {
        match self.passphrase.as_ref().zip(passphrase) {
            Some((own, passphrase)) => own == passphrase,
            None => self.name == name,
        }
    }

    pub(super) fn from_node(node: &StellarNode) -> Self {
        let role = match node.spec.node_type {
            NodeType::Validator => Role::Validator,
            NodeType::SorobanRpc => Role::Rpc,
            NodeType::Horizon => Role::Horizon,
        };
        let config = node.spec.validator_config.as_ref().filter(|_| role == Role::Validator);
        Self {
            group: config.map(|config| config.known_peers_config_map().to_owned()),
            ..Self::new(role, &node.name_any(), Some(&node.spec.network))
        }
    }

    /// `None` unless the Deployment with this name and these labels of its pods is a friendbot.
    pub(super) fn from_friendbot(deployment: &str, pod_labels: &BTreeMap<String, String>) -> Option<Self> {
        let is_friendbot = pod_labels.get(labels::NAME)?.ends_with(Role::Friendbot.word());
        is_friendbot.then(|| Self::new(Role::Friendbot, deployment, None))
    }

    /// `None` unless it is a pod of RPC, Horizon or friendbot.
    pub(super) fn from_pod(pod: &Pod) -> Option<Self> {
        let label = |name| pod.labels().get(name).map(String::as_str);
        let role = match (label(labels::NAME)?, label(labels::COMPONENT)) {
            (labels::STELLAR_NODE, Some(labels::SOROBAN_RPC)) => Role::Rpc,
            (labels::STELLAR_NODE, Some(labels::HORIZON)) => Role::Horizon,
            _ => return Self::from_friendbot(deployment_name(pod)?, pod.labels()),
        };
        let containers = &pod.spec.as_ref()?.containers;
        let mut variables = containers.iter().flat_map(|container| container.env.iter().flatten());
        let passphrase = variables.find(|variable| variable.name == PASSPHRASE);
        let passphrase = passphrase.and_then(|variable| variable.value.as_deref());
        Some(Self::new(role, label(labels::INSTANCE)?, passphrase))
    }
}

/// The network of each validator with this peer list.
pub(super) fn networks_in_group(members: &[Component], group: &str) -> Vec<Network> {
    let validators = members.iter().filter(|one| one.group.as_deref() == Some(group));
    validators.filter_map(|one| one.passphrase.clone()).collect()
}

/// The StellarNodes of a list that can be parsed.
pub(super) fn components(nodes: &[DeserializeGuard<CompleteNode>]) -> Vec<Component> {
    let parsed = nodes.iter().flat_map(|node| &node.0);
    parsed.map(|node| Component::from_node(&node.base)).collect()
}

/// The name of the Deployment that a pod belongs to.
pub(super) fn deployment_name(pod: &Pod) -> Option<&str> {
    let replica_set = &pod.owner_references().first()?.name;
    let hash = pod.labels().get(TEMPLATE_HASH)?;
    replica_set.strip_suffix(hash.as_str())?.strip_suffix('-')
}

/// Whether no operator has ever written its status.
pub(super) fn is_unseen(node: &StellarNode) -> bool {
    node.status.as_ref().is_none_or(|status| status.conditions.is_empty())
}

/// What to say of such a node.
pub(super) fn unseen_message(namespace: &str) -> String {
    format!("no operator has seen it: an operator must watch the namespace {namespace}")
}

/// One network of a namespace.
#[derive(Debug)]
pub(super) struct SelectedNetwork {
    pub(super) name: String,
    /// `None` stands for that of the objects with this name, which may not exist yet.
    passphrase: Option<Network>,
}

impl SelectedNetwork {
    pub(super) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            passphrase: None,
        }
    }

    /// Keeps its objects.
    pub(super) fn filter<T>(&self, mut all: Vec<(Component, T)>) -> Vec<(Component, T)> {
        let by_name = || passphrase_of(&self.name, all.iter().map(|(member, _)| member));
        let passphrase = self.passphrase.clone().or_else(by_name);
        all.retain(|(member, _)| member.is_of(&self.name, passphrase.as_ref()));
        all
    }
}

fn passphrase_of<'a>(name: &str, members: impl Iterator<Item = &'a Component>) -> Option<Network> {
    let mut named = members.filter(|member| member.name == name);
    named.find_map(|member| member.passphrase.clone())
}

/// The flags that select a network.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct NetworkSelector {
    /// The network, if the namespace has several: what you gave to `init --name`, after any namePrefix
    #[arg(long)]
    name: Option<String>,
    /// The network, by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name")]
    pub(super) group: Option<String>,
}

/// The same flags for a command that changes validators, and so never guesses which.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct GroupSelector {
    /// The network, if the namespace has several: what you gave to `init --name`, after any namePrefix
    #[arg(long)]
    name: Option<String>,
    /// The network, by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name", default_value = labels::DEFAULT_PEERS_CONFIG_MAP)]
    group: String,
}

impl GroupSelector {
    /// The name of the peer list.
    pub(super) fn select(&self, members: &[Component], namespace: &str) -> Result<String, SelectionError> {
        let Some(name) = self.name.as_deref().map(|name| name.trim_matches('-')) else {
            return Ok(self.group.clone());
        };
        let namespace = namespace.to_owned();
        let named = members.iter().filter(|member| member.name == name);
        let mut groups = named.clone().filter_map(|member| member.group.clone());
        match groups.next() {
            Some(first) if groups.all(|other| other == first) => Ok(first),
            Some(_) => Err(SelectionError::Several {
                namespace,
                choices: group_flags(named),
            }),
            None => Err(no_validators(name, members, namespace)),
        }
    }
}

fn group_flags<'a>(members: impl Iterator<Item = &'a Component>) -> String {
    let groups: BTreeSet<&String> = members.flat_map(|member| &member.group).collect();
    let flags: Vec<String> = groups.iter().map(|group| format!("--group {group}")).collect();
    flags.join(", or ")
}

fn no_validators(name: &str, members: &[Component], namespace: String) -> SelectionError {
    let (name, choices, lacks) = (name.to_owned(), group_flags(members.iter()), "validator");
    match choices.is_empty() {
        true => SelectionError::Empty { namespace, lacks },
        false => SelectionError::Unknown {
            namespace,
            name,
            choices,
        },
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SelectionError {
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

impl NetworkSelector {
    /// Whether the guests of this peer list are meant. Without a flag all are.
    pub(super) fn includes(&self, list: &str, members: &[Component]) -> bool {
        let reads_it = |name: &str| {
            members
                .iter()
                .any(|one| one.name == name.trim_matches('-') && one.group.as_deref() == Some(list))
        };
        self.group.as_deref().is_none_or(|group| group == list) && self.name.as_deref().is_none_or(reads_it)
    }

    /// The network: the given one, or else that of a plain `init`, or else the only one. `lacks` names what
    /// the members were read from.
    pub(super) fn select(
        &self,
        members: &[Component],
        namespace: &str,
        lacks: &'static str,
    ) -> Result<SelectedNetwork, SelectionError> {
        let namespace = namespace.to_owned();
        if let Some(group) = &self.group {
            let validator = members.iter().find(|member| member.group == self.group).cloned();
            let Component { name, passphrase, .. } =
                validator.ok_or_else(|| no_validators(group, members, namespace))?;
            return Ok(SelectedNetwork { name, passphrase });
        }
        let names: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
        if names.is_empty() {
            return Err(SelectionError::Empty { namespace, lacks });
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
            Some(name) if names.contains(name.as_str()) => Ok(SelectedNetwork::named(&name)),
            Some(name) => Err(SelectionError::Unknown {
                namespace,
                name,
                choices,
            }),
            None => {
                let name = names.iter().copied().find(is_default).map(SelectedNetwork::named);
                name.ok_or(SelectionError::Several { namespace, choices })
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
            assert_eq!(role.network_name(object), name, "{object}");
        }
    }

    /// The objects that a choice selects. Each is `NAME=PASSPHRASE`, or the name of a friendbot.
    fn chosen(name: Option<&str>, objects: &str) -> String {
        let all = objects.split_whitespace().map(|text| match text.split_once('=') {
            Some((object, passphrase)) => (Component::new(Role::Rpc, object, Some(passphrase)), object),
            None => (Component::new(Role::Friendbot, text, None), text),
        });
        let all: Vec<_> = all.collect();
        let members: Vec<_> = all.iter().map(|(member, _)| member.clone()).collect();
        let name = name.map(str::to_owned);
        match (NetworkSelector { name, group: None }).select(&members, "a", "pod") {
            Ok(network) => network
                .filter(all)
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
    fn name_and_group_lead_to_each_other() {
        let all = [
            ("validator-1", "one"),
            ("validator-5", "two"),
            ("b-validator-1", "three"),
        ];
        let members = all.map(|(object, group)| Component {
            group: Some(group.to_owned()),
            ..Component::new(Role::Validator, object, Some(group))
        });
        for (_, group) in all {
            let choice = NetworkSelector {
                name: None,
                group: Some(group.to_owned()),
            };
            let servers = all.map(|(_, network)| (Component::new(Role::Rpc, "rpc", Some(network)), network));
            let own = choice.select(&members, "a", "pod").unwrap().filter(servers.into());
            assert_eq!(own.iter().map(|one| one.1).collect::<Vec<_>>(), [group]);
        }
        for (name, expected) in [
            (None, "given"),
            (Some("b"), "three"),
            (
                Some(""),
                "namespace a has several networks: give --group one, or --group two",
            ),
            (
                Some("c"),
                "namespace a has no network called c: give --group one, or --group three, or --group two",
            ),
        ] {
            let (name, group) = (name.map(str::to_owned), "given".to_owned());
            let found = GroupSelector { name, group }.select(&members, "a");
            assert_eq!(found.unwrap_or_else(|error| error.to_string()), expected);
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
            let member = Component::from_pod(&serde_json::from_value(pod).unwrap())?;
            Some((member.role, member.name, member.passphrase.is_some()))
        };
        let (rpc, friendbot) = ((Role::Rpc, "dev".into(), true), (Role::Friendbot, "dev".into(), false));
        assert_eq!(of("dev-rpc-5d", "stellar-node", "sorobanrpc"), Some(rpc));
        assert_eq!(of("dev-friendbot-5d", "friendbot", ""), Some(friendbot));
        assert_eq!(of("dev-validator-1", "stellar-node", "validator"), None);
        assert_eq!(of("shop-5d", "shop", "horizon"), None);
    }
}
