//! Restarts: [`needs`] finds the validators that need one, [`slots`] decides which may go down now, and the result is a
//! [`mod@plan`]. Pure.
//!
//! `guard` holds back what the `quorums` of the others cannot spare, and warns by their `older_sets`, too. `progress`
//! tracks a slot in use, `unavailable` finds the validators that do not vote or are about to go down, and `wait` names
//! what a restart waits for. `guest_pods` adds the rules for the pods that the operator deletes.

pub mod guard;
pub(crate) mod guest_pods;
#[cfg(test)]
mod link_needs_tests;
pub mod needs;
#[cfg(test)]
mod needs_tests;
pub(crate) mod older_sets;
pub mod plan;
pub(crate) mod progress;
pub(crate) mod quorums;
#[cfg(test)]
mod quorums_tests;
#[cfg(test)]
mod shared_slots_tests;
pub mod slots;
#[cfg(test)]
mod slots_tests;
pub(crate) mod unavailable;
pub(crate) mod wait;

#[doc(hidden)]
pub use crate::aliases::controller_rollout::*;
