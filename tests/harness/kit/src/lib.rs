//! Helpers for tests on a real control plane. [`TestEnv`] gives each test a namespace and an operator process, which
//! are installed from the shipped manifests and have the shipped RBAC rights.
//!
//! Only `STELLAR_TEST_KUBECONFIG` names the cluster; `make test` creates a cluster and sets the variable.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod cluster;
mod env;
mod load;
mod loss;
mod operator;
mod paths;
pub mod random;
mod releases;
mod samples;
mod terminal;
mod user_managed;
mod validators;
mod wait;

pub use cluster::{Audit, Calls, Cluster, History, Output, Recorder};
pub use env::{Options, Running, SecondNamespace, TestEnv, reason_of};
pub use load::{Counts, Load};
pub use loss::PodLoss;
pub use operator::{Balancer, Call, Operator, Pair, Proxy, RequestAction, free_port};
pub use paths::{operator_binary, root};
pub use releases::Release;
pub use samples::plain_sample;
pub use terminal::PseudoTerminal;
pub use user_managed::UserManagedNodes;
pub use validators::{EIGHT, FIVE, FOUR, SIX, THREE, TWO, Validators};
pub use wait::{DEFAULT_TIMEOUT, TIMEOUT_FACTOR, block_on, wait_for};

/// The argument of `kubectl annotate` after which the admission policies allow the deletion of an object.
pub const ALLOW_DELETION: &str = "stellar.org/allow-deletion=true";
