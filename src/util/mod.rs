//! Helpers that depend on no other module.

pub mod clock;
pub mod digest;
pub mod durations;
pub mod error_chain;
#[cfg(test)]
pub(crate) mod exhaustive;
pub mod http;
pub mod json;
pub(crate) mod passwords;
pub(crate) mod postgres;
#[cfg(test)]
pub(crate) mod recorded;
pub(crate) mod retry;
pub(crate) mod seeds;
pub mod shared;
pub(crate) mod single_flight;
pub mod survive;
pub mod telemetry;
pub(crate) mod terminal;
pub mod text;
pub(crate) mod wrap;
pub mod yaml;
