//! The input of all decisions: [`snapshot`], [`options`], [`template`], [`times`], [`scope`],
//! [`verdict`], conditions, and what quorum sets are made from ([`quorum`]). Pure.
//! [`records`] are the annotations that the operator keeps on StatefulSets, `volumes` those on volume claims.
//! `starts` is what pods say about their ledgers, and `ledger_note` the condition that follows from it.
//! `votes` is what validators want of upgrades. `upstream` is what a Horizon or SorobanRpc takes from its validators.
//! `budget` counts the pods that a disruption budget should find. `organisation` is what is known of the other
//! validators of a home domain. `troubles` are those of volumes and old releases. `severity` rates each condition.
//! `node` is a StellarNode with its whole spec, `guest` a user's own StatefulSet, and `roster` has the record of each validator.
//! `hearing` is what each stellar-core hears of the others, and `rollout` what a Lease remembers beyond its slots.
//! [`published_settings`] lets `stellar-operator peers` decide as the operator does.

pub(crate) mod budget;
pub mod conditions;
pub(crate) mod consumer;
pub(crate) mod ledger_condition;
pub(crate) mod node;
pub mod options;
pub(crate) mod organisation;
pub(crate) mod plan_text;
pub(crate) mod problems;
pub mod published_settings;
pub mod quorum;
pub(crate) mod quorum_report;
pub mod records;
pub(crate) mod rollout;
pub(crate) mod roster;
pub mod scope;
pub(crate) mod severity;
pub mod snapshot;
pub(crate) mod starts;
pub mod template;
pub mod times;
pub(crate) mod upgrade_votes;
pub(crate) mod upstream;
pub(crate) mod user_managed;
pub mod verdict;
pub(crate) mod volumes;
