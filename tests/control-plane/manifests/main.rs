//! Tests of the shipped manifests, the Helm chart, the release files and the commands in the documentation.
//!
//! The tests find helm and kubectl of `tests/harness/tools` and `tests/harness/cluster` in `PATH`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod accepted;
mod chart_equals_overlays;
mod deployed;
mod documented_commands;
mod editor_schema;
mod exclusive_cluster;
mod fixtures;
mod gitops;
mod lifecycle;
mod monitoring;
mod name_prefix;
mod release;
mod rendering;
mod values;
mod versions;
mod whole_cluster;
