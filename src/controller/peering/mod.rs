//! Peer groups and their peer lists. Pure.
//!
//! [`groups`] and [`agreement`] form the groups and find their members, also across namespaces. [`links`] checks
//! whether the members can connect. [`lists`] and [`budgets`] plan the ConfigMap and the PodDisruptionBudget of a
//! group.
//!
//! [`quorum`] generates the quorum set of a group, step by step from `first_quorum`. `tally` counts who votes with a
//! set, `leavers` keeps suspended validators running while it needs them, and `approval` asks a person.

pub mod agreement;
#[cfg(test)]
mod agreement_tests;
pub(crate) mod approval;
pub mod budgets;
pub(crate) mod departing;
#[cfg(test)]
mod departing_tests;
pub(crate) mod first_quorum;
#[cfg(test)]
mod first_quorum_tests;
pub mod groups;
#[cfg(test)]
mod groups_tests;
pub mod links;
pub mod lists;
pub mod quorum;
#[cfg(test)]
pub(crate) mod quorum_samples;
pub(crate) mod tally;
