//! Kubernetes basics: call deadlines, lists in parts, changes of single objects, names, quantities, field errors, and
//! readers of stored objects, and the types of those that are watched.
//!
//! This module makes no decision and does not depend on peers.

pub mod api;
pub mod changes;
pub mod core_container;
pub mod field_error;
pub(crate) mod join;
pub(crate) mod ledger_volume;
pub mod list;
#[cfg(test)]
pub(crate) mod mock;
pub mod names;
pub(crate) mod quantity;
pub mod stored;
pub mod watched;
