//! Resolves the `--name` and `--group` flags to one of the networks in a namespace.
//!
//! `--group` is the name of a peer list. `--name` is a *network name*: the text that was added to the default object
//! names, such as `dev` in `dev-rpc`. Both are matched against `components`, the namespace's StellarNodes and
//! friendbots (the services that fund test accounts). If the choice is ambiguous or unknown, the error lists the flags
//! to use. A network name has no outer hyphens, so `--name dev-` also selects `dev`.

mod group;
mod network;

use std::collections::BTreeSet;

use super::Component;
pub(in crate::commands) use group::GroupSelector;
pub(in crate::commands) use network::NetworkSelector;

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

fn suggest_group_flags<'a>(components: impl Iterator<Item = &'a Component>) -> String {
    let groups: BTreeSet<&String> = components.flat_map(|component| &component.group).collect();
    let flags: Vec<String> = groups.iter().map(|group| format!("--group {group}")).collect();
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
