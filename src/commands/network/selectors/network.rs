//! Selects the network that a command waits for or connects to.
//!
//! Such a command changes nothing. Without flags it gets the unnamed network, or else the only network.

use std::collections::BTreeSet;

use super::{SelectionError, no_validators_error};
use crate::commands::network::{Component, SelectedNetwork, find_passphrase};

/// The flags that select a network.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::commands) struct NetworkSelector {
    /// Select one of several networks by the name passed to `init --name`, preceded by any kustomize namePrefix
    #[arg(long)]
    pub(in crate::commands::network) name: Option<String>,
    /// Select the network by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name")]
    pub(in crate::commands) group: Option<String>,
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
