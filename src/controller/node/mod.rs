//! One StellarNode: `read` what is stored → [`decide`] (pure) → `apply` the writes.
//!
//! `stored` and `write` are the data between these steps. `horizon_rpc` decides for a Horizon or SorobanRpc, `workload`
//! for the StatefulSet of a validator, `drift` finds what others changed in it, `volume` for a volume claim, `ledger`
//! for what that claim records, `orphan` for a pod whose StatefulSet was deleted. `memos` outlast a reconcile.

pub(crate) mod apply;
pub mod decide;
#[cfg(test)]
mod decide_tests;
mod drift;
#[cfg(test)]
mod fixtures;
pub(crate) mod horizon_rpc;
#[cfg(test)]
mod horizon_rpc_tests;
mod ledger;
pub(crate) mod memos;
mod orphan;
pub(crate) mod read;
pub mod stored;
pub mod volume;
mod workload;
pub mod write;
