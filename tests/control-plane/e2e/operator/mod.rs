//! The operator as a process: its API calls when idle, its Lease, its log, its metrics and its watches.

mod at_rest;
mod foreign_lease;
mod log;
mod metrics;
mod watches;
