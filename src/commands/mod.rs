//! The subcommands that people type.

pub mod check;
pub mod config;
pub mod crd;
pub(crate) mod init;
pub(crate) mod manifests;
pub mod peers;
pub mod probe;
pub(crate) mod recover;
pub mod restart;
pub(crate) mod soroban_limits;

#[doc(hidden)]
pub use crate::pod::{health, history, render_config};
