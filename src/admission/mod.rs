//! The admission rules, pure functions that the webhook runs before the API server stores an object.
//!
//! | module | what it is for |
//! |---|---|
//! | [`mutate`](mod@mutate) | adds defaults and injected fields |
//! | [`validate`](mod@validate) | refuses invalid objects |
//! | `join` | does both for a user's own StatefulSet |
//! | `additions`, `annotations` | what these three share |
//! | [`rules`] | the rules, one file per subject |
//! | `verdict` | what the rules found |
//! | [`context`] | the other objects that the rules may read |
//! | [`stateful_set`] | reads a validator's StatefulSet |
//! | [`decide`] | decides a review |
//! | [`reviewer`] | the interface to the [`webhook`](crate::webhook) |

mod additions;
mod annotations;
pub mod context;
pub mod decide;
pub(crate) mod join;
pub mod mutate;
pub mod reviewer;
pub mod rules;
pub mod stateful_set;
pub mod validate;
mod verdict;

#[cfg(test)]
mod cost_tests;
#[cfg(test)]
pub(crate) mod fixtures;
#[cfg(test)]
mod hostile_review_tests;
#[cfg(test)]
mod mutate_property_tests;
#[cfg(test)]
mod mutate_tests;
#[cfg(test)]
mod update_tests;
#[cfg(test)]
mod validate_tests;
#[cfg(test)]
mod wire_tests;

#[doc(hidden)]
pub use crate::aliases::admission::*;
