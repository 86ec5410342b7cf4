//! Promises that change the CustomResourceDefinition, so that no other test may use the cluster meanwhile, and some of
//! the test cluster itself.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod definition_awaited;
mod nothing_leaves;
mod pod_removed;
mod unreadable_node;
