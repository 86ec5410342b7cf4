//! Tests: private networks under the operator's own decision and the pods' own markers (rules R13, R14, R16).
//!
//! | module | what it is for |
//! |---|---|
//! | `world` | the objects, and the passing of time |
//! | `keys` | public keys and quorum sets |
//! | `cluster` | Kubernetes, the StellarNode controller and the init containers |
//! | `consensus` | stellar-core, as it was seen to behave |
//! | `operator` | shows the objects to the decision, and makes its writes |
//! | `leader` | what the operator hears from running pods, and forgets when it stops |
//! | `oracle` | every ledger that was closed, and whether another one is a fork |
//! | `disturbance` | what goes wrong, and what people do unasked |
//! | `person` | does what the status says |
//! | `fingerprint` | which states count as one |
//! | `search` | tries every sequence of disturbances within bounds |
#![allow(clippy::unwrap_used)]

mod backup;
mod cluster;
mod consensus;
mod disturbance;
mod fingerprint;
mod history_tests;
mod keys;
mod leader;
mod operator;
mod oracle;
mod rpc;
mod search;
mod search_tests;
mod situation_tests;
mod user;
mod world;
