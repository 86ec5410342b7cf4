//! Long tests with the operator's default waits. `make soak` runs them in about eight minutes.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod five_minutes;
mod idle;
mod late_kubelets;
