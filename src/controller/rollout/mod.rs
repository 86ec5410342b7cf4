//! Restarts: [`needs`] finds the validators that need one, `gate` says whether a pod may stop now, [`slots`] gives and ends
//! the slots, and the result is a [`mod@plan`]. Pure.
//!
//! | module | what the gate and the slots learn from it |
//! |---|---|
//! | `guard`, `quorums`, `older_sets` | whom the quorum sets in the specs can spare |
//! | `witnesses` | whom the running stellar-cores can spare |
//! | `record` | which validators have got a change, and how they fare with it |
//! | `guest_pods` | the state of each labelled pod that the operator deletes |
//! | `ledgers` | whether its next pod would find its ledger |
//! | `unavailable` | which validators do not vote, or are about to go down |
//! | `progress` | how far a slot is |
//! | `wait` | what a restart waits for |

pub(crate) mod gate;
pub mod guard;
pub(crate) mod ledgers;
#[cfg(test)]
mod link_needs_tests;
pub mod needs;
#[cfg(test)]
mod needs_tests;
pub(crate) mod observers;
pub(crate) mod older_sets;
pub mod plan;
pub(crate) mod progress;
pub(crate) mod quorums;
#[cfg(test)]
mod quorums_tests;
mod record;
#[cfg(test)]
mod shared_slots_tests;
pub mod slots;
#[cfg(test)]
mod slots_tests;
pub(crate) mod unavailable;
pub(crate) mod user_managed_pods;
pub(crate) mod wait;

#[doc(hidden)]
pub use crate::aliases::controller_rollout::*;
