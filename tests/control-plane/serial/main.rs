//! Tests that need the cluster to themselves, because they change the CustomResourceDefinition, and tests of the test
//! cluster itself.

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
