//! `stellar-operator`: connects Stellar validators on Kubernetes.
//!
//! stellar-core reads its peers once, at its start, and pods change their addresses each time they restart. This
//! program notices which validators exist and where they are, puts that list where every validator's pod reads it, and
//! restarts a validator when – and only when – it must read the list again, one at a time.
//!
//! # Use as a library
//!
//! [`crd`] has the types of the StellarNode, and [`controller`] has the single steps of peer discovery. The other modules
//! belong to the program.
//!
//! ```no_run
//! use stellar_k8s::controller::{discover_peers, ensure_peers_config_map};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = kube::Client::try_default().await?;
//! let found = discover_peers(&client, "stellar", None).await?;
//! println!("{}", found.to_stellar_config());
//! ensure_peers_config_map(&client, "stellar", &found).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # A map
//!
//! A module uses only those below it in this table.
//!
//! | module | what it is for |
//! |---|---|
//! | [`cli`] | the command line, and which module answers each subcommand |
//! | [`commands`] | the subcommands that people type, a file or folder each |
//! | `pod` | the subcommands that run in the pod of a node |
//! | [`run`] | the subcommand `run`: wires webhook, caches, leader and controllers together |
//! | [`controller`] | StellarNode → StatefulSet and Service; peer discovery; slots and restarts |
//! | [`admission`] | the rules of the webhook: what is added to an object, and what is refused. Pure |
//! | [`webhook`] | the HTTPS server of the webhook; knows nothing of Stellar |
//! | [`tls`] | the webhook's certificates: issue, share, reload, `caBundle` |
//! | [`overlay`] | what stellar-cores say to each other first: who answers at an address |
//! | [`core_config`] | `stellar-core.cfg`: stellar-core's rules, and how the file is rendered |
//! | [`metrics`] | what is counted, for Prometheus; `/healthz` and `/readyz` |
//! | `ledger` | what a pod and the operator tell each other about the ledger on its volume |
//! | [`peers`] | the list of known peers, views of it, and what a pod reports to have loaded |
//! | [`crd`] | the StellarNode API: types and schema |
//! | [`kubernetes`] | calls, names, quantities, and what stored objects say |
//! | [`labels`] | every label, annotation and object name |
//! | [`util`] | time, text, digests, HTTP servers, the log |
//!
//! Everything that decides is a pure function of what the API server holds: *observe* (reflector caches) → *decide*
//! (pure) → *apply* (server-side apply) → *report* (status, Events). Code that decides takes no client.

#[doc(hidden)]
pub mod admission;
mod aliases;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod commands;
pub mod controller;
#[doc(hidden)]
pub mod core_config;
pub mod crd;
#[doc(hidden)]
pub mod kubernetes;
#[doc(hidden)]
pub mod labels;
mod ledger;
#[doc(hidden)]
pub mod metrics;
#[doc(hidden)]
pub mod overlay;
#[doc(hidden)]
pub mod peers;
mod pod;
mod released;
#[doc(hidden)]
pub mod run;
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod util;
#[doc(hidden)]
pub mod webhook;

#[doc(hidden)]
pub use crate::aliases::root::*;

/// The git revision that this program was built from; empty where it is not known, as in a debug build.
pub const REVISION: &str = env!("STELLAR_OPERATOR_REVISION");
