//! The subcommands other than `run`.

pub(crate) mod await_ledger;
pub mod check;
pub mod config;
pub mod crd;
pub mod health;
pub mod history;
mod own_group;
pub mod peers;
pub mod probe;
pub(crate) mod recover;
pub mod render_config;
pub mod restart;
