//! Runs histories of labelled StatefulSets and of an organisation through admission, the caches' trimming and the decision.
//!
//! `world` is Kubernetes and stellar-core. `operator` executes the plans, and holds each of their writes to R2 and R3.

#![allow(clippy::unwrap_used, clippy::panic)]

mod history_tests;
mod operator;
mod situation_tests;
mod world;
