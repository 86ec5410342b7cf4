//! Tests of faults that disturb the whole cluster or take about a minute. They run one at a time. `make faults` runs
//! them, together with every other test that tests/faults.md names.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod certificate_expired;
mod component;
mod control_plane;
mod definition_removed;
mod etcd_restored;
mod fixtures;
mod objects;
mod operator_stopped;
mod pods;
mod rights_removed;
