//! Tests: private networks whose volumes hold chains of ledgers, under the operator's own decision and the pods' own
//! markers. `world_samples` has the objects and what people do to them, `cluster_samples` is Kubernetes and
//! stellar-core, and `operator_samples` makes snapshots and writes.
#![allow(clippy::unwrap_used)]

mod cluster_samples;
mod history_tests;
mod operator_samples;
mod situation_tests;
mod world_samples;
