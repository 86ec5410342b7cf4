//! Explains in the status of a Horizon or RPC node why its pods are not running.
//!
//! The StellarNode controller writes most of that status, but only discovery watches pods.

use std::collections::BTreeMap;

use super::decide::Plan;
use crate::controller::model::conditions::Finding;
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::observe::consumer_pods::ConsumerPods;
use crate::controller::status::peers::PeersReport;
use crate::crd::PeersStatus;
use crate::peers::NodeId;

const AWAITS_CHECKPOINT: &str = "waiting to reach a validator that has published a history checkpoint; the first is \
                                 published after 64 ledgers (about five minutes), or after 8 with accelerated time";

/// Adds a `PodBlocked` condition for a blocked pod, and a `Ledger` condition while a node awaits its first checkpoint.
pub(super) fn report(pods_by_node: &BTreeMap<NodeId, ConsumerPods>, plan: &mut Plan) {
    for (id, pods) in pods_by_node {
        let conditions = pods.blocked.iter().map(|(pod, blocker)| {
            let finding = Finding::new(blocker.reason, true, format!("{pod}: {}", blocker.message));
            let is_transient = blocker.passes;
            if is_transient { finding } else { finding.warning() }
        });
        let report = PeersReport {
            peers: PeersStatus::default(),
            conditions: conditions.collect(),
            generation: pods.generation,
            // The StellarNode controller reports the rollout progress of these nodes.
            tells_progress: false,
            observed: None,
        };
        plan.reports.insert(id.clone(), report);

        // A condition from an ongoing recovery takes precedence.
        if pods.awaits_checkpoint {
            let condition = LedgerCondition::new(LedgerReason::AwaitingCheckpoint, AWAITS_CHECKPOINT);
            plan.recovery.conditions.entry(id.clone()).or_insert(condition);
        }
    }
}
