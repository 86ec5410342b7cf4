//! Selects the peer list whose validators a command modifies.
//!
//! Such a command must not guess. Without flags it gets the default peer list, even if only another list exists.

use super::{SelectionError, no_validators_error, suggest_group_flags};
use crate::commands::network::Component;
use crate::labels;

/// The flags that select a group.
#[derive(Clone, Debug, clap::Args)]
pub(in crate::commands) struct GroupSelector {
    /// Select one of several networks by the name passed to `init --name`, preceded by any kustomize namePrefix
    #[arg(long)]
    pub(in crate::commands::network) name: Option<String>,
    /// Select the network by the name of its validators' peer list (knownPeersRef.name)
    #[arg(long, conflicts_with = "name", default_value = labels::DEFAULT_PEERS_CONFIG_MAP)]
    pub(in crate::commands::network) group: String,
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
