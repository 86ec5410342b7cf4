//! Validators join and leave a group, and groups stay apart.

mod across_namespaces;
pub(crate) mod fixtures;
mod live_mode;
mod made_quorum;
mod networks_apart;
mod own_stateful_sets;
mod protected;
mod unlinked_mode;
mod validator_joins;
mod validator_suspended;
