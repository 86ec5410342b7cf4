//! Reports what the pods of each Horizon and SorobanRpc wait for. Pure.

use std::collections::BTreeMap;

use super::decide::Plan;
use crate::controller::model::conditions::Finding;
use crate::controller::model::ledger_condition::{LedgerCondition, LedgerReason};
use crate::controller::observe::consumer_pods::ConsumerPods;
use crate::controller::status::peers::PeersReport;
use crate::crd::PeersStatus;
use crate::peers::NodeId;

const AWAITS_CHECKPOINT: &str = "it starts once it reaches a validator that has published a checkpoint: the first one comes \
                                 after 64 ledgers, some five minutes, or after 8 with accelerated time";

pub(super) fn report(servers: &BTreeMap<NodeId, ConsumerPods>, plan: &mut Plan) {
    for (id, server) in servers {
        let blocked = server.blocked.iter().map(|(pod, why)| {
            let finding = Finding::new(why.reason, true, format!("{pod}: {}", why.message));
            if why.passes { finding } else { finding.warning() }
        });
        let report = PeersReport {
            peers: PeersStatus::default(),
            conditions: blocked.collect(),
            generation: server.generation,
            // The controller says whether a server is done.
            tells_progress: false,
            observed: None,
        };
        plan.reports.insert(id.clone(), report);
        if server.awaits_checkpoint {
            let note = LedgerCondition::new(LedgerReason::AwaitingCheckpoint, AWAITS_CHECKPOINT);
            plan.recovery.conditions.entry(id.clone()).or_insert(note);
        }
    }
}
