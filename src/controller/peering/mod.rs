//! Sorts validators into groups, and plans each group's peer list, disruption budget and generated quorum set.
//!
//! Everything here is a pure function of a snapshot of the cluster. Peer discovery performs the writes.
//!
//! | module | purpose |
//! |---|---|
//! | [`groups`] | forms the groups and decides which validators are members |
//! | [`agreement`] | joins groups across namespaces |
//! | [`links`] | checks whether the members can connect to each other |
//! | `unreachable` | names the running members that a node cannot reach |
//! | [`lists`] | plans the ConfigMap that contains the peer list |
//! | [`budgets`] | plans the PodDisruptionBudget |
//! | [`quorum`] | changes a generated quorum set in safe steps |
//! | `first_quorum` | chooses the first generated set |
//! | `departing` | keeps suspended validators running until the set can do without them |
//! | `tally` | counts the validators that are in a set, run with it, or vote |
//! | `approval` | checks the user's approval of a risky change |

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
#[cfg(test)]
mod fixtures;
pub mod groups;
#[cfg(test)]
mod groups_tests;
pub mod links;
pub mod lists;
pub mod quorum;
#[cfg(test)]
pub(crate) mod quorum_samples;
pub(crate) mod tally;
pub(crate) mod unreachable;
