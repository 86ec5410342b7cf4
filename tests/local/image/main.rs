//! Tests the container image and the scripts in `image/` that build it: its content, its revision and its SBOM.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod builder;
mod content;
mod fixtures;
mod packed;
mod revision;
mod sbom;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
