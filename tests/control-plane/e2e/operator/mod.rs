//! The operator's cost at rest, its log and its metrics.

mod at_rest;
mod foreign_lease;
mod log;
mod metrics;
mod watches;
