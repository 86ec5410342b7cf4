//! Resolves the `--name` and `--group` flags to one of the networks in a namespace.
//!
//! `--group` is the name of a peer list. `--name` is a *network name*: the text that was added to the default object
//! names, such as `dev` in `dev-rpc`. Both are matched against `components`, the namespace's StellarNodes and
//! friendbots (the services that fund test accounts). If the choice is ambiguous or unknown, the error lists the flags
//! to use. A network name has no outer hyphens, so `--name dev-` also selects `dev`.
//!
//! | method | result | without flags |
//! |---|---|---|
//! | [`GroupSelector::select`] | one peer list to modify | the default peer list |
//! | [`NetworkSelector::select`] | one network | the unnamed network, or else the only network |
//! | [`NetworkSelector::includes`] | a filter for user-managed nodes | every node passes |

use std::collections::BTreeSet;

use super::{Component, SelectedNetwork, find_passphrase};
use crate::labels;

/// The flags that select a network.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::commands) struct NetworkSelector {
    /// Select one of several networks by the name passed to `init --name`, preceded by any kustomize namePrefix
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Select the network by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name")]
    pub(in crate::commands) group: Option<String>,
}

/// The flags that select a group, for commands that modify validators. If neither flag is set, the default peer list is
/// selected, whereas [`NetworkSelector`] would fall back to the only network in the namespace.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::commands) struct GroupSelector {
    /// Select one of several networks by the name passed to `init --name`, preceded by any kustomize namePrefix
    #[arg(long)]
    pub(super) name: Option<String>,
    /// Select the network by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name", default_value = labels::DEFAULT_PEERS_CONFIG_MAP)]
    pub(super) group: String,
}

impl GroupSelector {
    /// Returns the name of the selected peer list. With `--name`, all matching validators must share one list.
    pub(in crate::commands) fn select(
        &self,
        components: &[Component],
        namespace: &str,
    ) -> Result<String, SelectionError> {
        let Some(name) = self.name.as_deref().map(|name| name.trim_matches('-')) else {
            return Ok(self.group.clone());
        };

        let matching = components.iter().filter(|component| component.network_name == name);
        let mut groups = matching.clone().filter_map(|component| component.group.clone());
        match groups.next() {
            Some(first) if groups.all(|other| other == first) => Ok(first),
            Some(_) => Err(SelectionError::Several {
                namespace: namespace.to_owned(),
                choices: suggest_group_flags(matching),
            }),
            None => Err(no_validators_error(name, components, namespace.to_owned())),
        }
    }
}

fn suggest_group_flags<'a>(components: impl Iterator<Item = &'a Component>) -> String {
    let groups: BTreeSet<&String> = components.flat_map(|component| &component.group).collect();
    let flags: Vec<String> = groups.iter().map(|group| format!("--group {group}")).collect();
    flags.join(", or ")
}

fn suggest_name_flags(names: &BTreeSet<&str>) -> String {
    let flags: Vec<String> = names
        .iter()
        .map(|name| match *name {
            "" => "no --name".to_owned(),
            name => format!("--name {name}"),
        })
        .collect();
    flags.join(", or ")
}

fn no_validators_error(name: &str, components: &[Component], namespace: String) -> SelectionError {
    let choices = suggest_group_flags(components.iter());
    if choices.is_empty() {
        return SelectionError::Empty {
            namespace,
            kind: "validator",
        };
    }

    SelectionError::Unknown {
        namespace,
        name: name.to_owned(),
        choices,
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SelectionError {
    #[error("namespace {namespace} has no {kind}: apply the network first, or use --namespace")]
    Empty { namespace: String, kind: &'static str },
    #[error("namespace {namespace} has no network called {name}: use {choices}")]
    Unknown {
        namespace: String,
        name: String,
        choices: String,
    },
    #[error("namespace {namespace} has several networks: use {choices}")]
    Several { namespace: String, choices: String },
}

impl NetworkSelector {
    /// Returns `true` if the flags select the user-managed nodes of this peer list. By default, all are selected.
    ///
    /// User-managed nodes have no network name, so `--name` selects them through a StellarNode on the same peer list.
    pub(in crate::commands) fn includes(&self, peer_list: &str, components: &[Component]) -> bool {
        if self.group.as_deref().is_some_and(|group| group != peer_list) {
            return false;
        }
        let Some(name) = &self.name else {
            return true;
        };

        components
            .iter()
            .any(|component| component.network_name == name.trim_matches('-') && component.is_in_group(peer_list))
    }

    /// Returns the network that the flags select. The default is the unnamed network, or else the only network.
    ///
    /// `kind` names the type of object that `components` were read from, for the error message.
    pub(in crate::commands) fn select(
        &self,
        components: &[Component],
        namespace: &str,
        kind: &'static str,
    ) -> Result<SelectedNetwork, SelectionError> {
        let namespace = namespace.to_owned();
        if let Some(group) = &self.group {
            let Some(validator) = components.iter().find(|component| component.is_in_group(group)) else {
                return Err(no_validators_error(group, components, namespace));
            };
            return Ok(SelectedNetwork {
                name: validator.network_name.clone(),
                passphrase: validator.passphrase.clone(),
            });
        }

        let names: BTreeSet<&str> = components
            .iter()
            .map(|component| component.network_name.as_str())
            .collect();
        if names.is_empty() {
            return Err(SelectionError::Empty { namespace, kind });
        }

        let choices = suggest_name_flags(&names);
        if let Some(name) = &self.name {
            let name = name.trim_matches('-');
            if !names.contains(name) {
                return Err(SelectionError::Unknown {
                    namespace,
                    name: name.to_owned(),
                    choices,
                });
            }
            return Ok(SelectedNetwork::named(name));
        }

        // The empty name sorts first, so the unnamed network takes precedence.
        names
            .into_iter()
            .find(|name| name.is_empty() || is_only_network(name, components))
            .map(SelectedNetwork::named)
            .ok_or(SelectionError::Several { namespace, choices })
    }
}

/// Returns `true` if all components belong to this network. A component with another name can belong by passphrase.
fn is_only_network(name: &str, components: &[Component]) -> bool {
    let passphrase = find_passphrase(name, components.iter());
    components
        .iter()
        .all(|component| component.belongs_to(name, passphrase.as_ref()))
}
