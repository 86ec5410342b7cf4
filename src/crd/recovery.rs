//! `status.recovery`: the state of a validator's ledger on a private network, and the plan for recovering from a halt.
//!
//! These fields are meant for programs. The `Ledger` condition presents the same information to users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the operator knows of this validator's ledger, and what it plans. Absent while the validator votes.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct RecoveryStatus {
    /// How far a recovery is. Absent without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<RecoveryPhase>,
    /// The last ledger on its volume, as its pod reported it before its start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume: Option<ClosedLedger>,
    /// The last ledger that its running stellar-core reported. A volume that holds less was rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_reported: Option<ClosedLedger>,
    /// Whether it has voted before, as its volume or its StatefulSet showed. Its network has begun, also if those are lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_voted: bool,
    /// A ledger of this validator for which another validator has another hash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fork: Option<ClosedLedger>,
    /// The public key of the only validator that its pod trusts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<String>,
    /// Whether its ledgers may still rise although its pod is not Ready. Only a person stops such a validator.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_close_ledgers: bool,
    /// The last request for a comparison, by the annotation stellar.org/recover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<RecoveryRequest>,
    /// The plan, once all volumes were compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<RecoveryPlan>,
    /// Of a Horizon or SorobanRpc: it has no pods while this is present.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hold: Option<ServerHold>,
}

/// The stop of a Horizon or SorobanRpc for a plan that may lose ledgers.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerHold {
    /// The hash of that plan.
    pub(crate) plan: String,
    /// The ledger from which the network goes on.
    pub(crate) ledger: ClosedLedger,
    /// Whether its data may hold lost ledgers. It then starts only once its annotation stellar.org/reset has the hash of the plan.
    pub(crate) needs_reset: bool,
}

/// How far a recovery is.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryPhase {
    /// A pod waits for the others, or for their reports.
    Comparing,
    /// The plan waits for a person.
    NeedsConfirmation,
    /// The operator carries out the plan.
    Recovering,
    /// The validator trusts one other validator until its next restart.
    Following,
    /// No quorum votes, and the operator does not act alone.
    Halted,
    /// Two validators hold different ledgers of one number.
    Forked,
}

/// A ledger that was closed.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClosedLedger {
    /// Its number. An empty volume holds ledger 1.
    #[schemars(extend("format" = "int64"))]
    pub number: u32,
    /// The first 16 digits of its hash.
    pub hash: String,
}

/// A request for a comparison. It outlasts its annotation: only a comparison or a running quorum answers it.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema, PartialEq)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RecoveryRequest {
    /// A digest of the annotation's value.
    pub digest: String,
    /// Whether it still waits for its answer.
    pub open: bool,
}

/// How a halted network goes on, and what that may cost.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct RecoveryPlan {
    /// The value of the annotation stellar.org/approve-restart that confirms exactly this plan.
    pub hash: String,
    /// The validator with the newest ledger, as namespace/name.
    pub source: String,
    /// The number of that ledger. With 1 the network starts over.
    #[schemars(extend("format" = "int64"))]
    pub ledger: u32,
    /// Whether only the backup holds that ledger.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub from_backup: bool,
    /// What this validator does.
    pub role: RecoveryRole,
    /// Whether it is proven that no ledger is lost.
    pub lossless: bool,
    /// The highest ledger that a validator, Horizon or RPC reported, if it is above the plan's. The ledgers up to it are lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "int64"))]
    pub lost_up_to: Option<u32>,
    /// Validators and claims that were not compared, and may hold newer ledgers. At most ten are named.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_compared: Vec<String>,
    /// The Horizon and RPC nodes that may hold lost ledgers, and need a reset. At most ten are named.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needs_reset: Vec<String>,
    /// Validators that the written quorum sets need, and that do not take part. The plan cannot vote without them. At most ten are named.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lacks: Vec<String>,
    /// Whether the generated quorum set becomes that of the present validators.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replaces_quorum_set: bool,
    /// Whether a pod of another namespace runs with the key of one of these validators.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub original_runs: bool,
}

/// What a validator does in a plan.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema, PartialEq, Eq)]
#[non_exhaustive]
pub enum RecoveryRole {
    /// It goes on from its own ledger.
    #[default]
    Continue,
    /// It trusts only the source until it votes.
    Follow,
    /// It starts once the others vote, and catches up.
    CatchUp,
    /// It fetches the backup, and goes on from its last checkpoint.
    Restore,
}
