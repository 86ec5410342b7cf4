//! One simulated cluster for all tests of rollouts. Real JSON passes through admission, the caches' trimming, and the decisions
//! of both loops. There is no I/O, and time is a number. Ledgers and volumes are left to `recovery::simulator`.
//!
//! | module | what it plays |
//! |---|---|
//! | `world` | the whole state, and the clock |
//! | `api` | the API server |
//! | `person` | the manifests that people apply, and the commands that they type |
//! | `kubernetes` | the StatefulSet controller, the garbage collector, and evictions |
//! | `kubelet` | the life of a pod |
//! | `consensus` | stellar-core and its sidecar, with a model of quorums that shares no code with the operator |
//! | `operator`, `reconciler` | the writes of discovery and of the StellarNode controller |
//! | `rules` | the invariants, judged by the true state at each stop |
//! | `plan_checks` | the invariants that one decision shows, and the state at rest |
//! | `groups`, `happenings` | groups of StellarNodes, and the events of their random histories |
//! | `events`, `search` | each sequence of events during a rollout |

#![allow(clippy::unwrap_used, clippy::unwrap_in_result, clippy::panic)]

mod api;
mod clock_tests;
mod consensus;
mod disabled_checks;
mod events;
mod gate_tests;
mod groups;
mod history_tests;
mod kubelet;
mod kubernetes;
mod labelled_history_tests;
mod labelled_tests;
mod live_tests;
mod member_tests;
mod operator;
mod plan_checks;
mod power_cut_tests;
mod quorum_tests;
mod random_events;
mod reconcile_tests;
mod reconciler;
mod rollout_tests;
mod rules;
mod search;
mod search_tests;
mod tenant_tests;
mod user;
mod world;
