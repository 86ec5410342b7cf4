//! Gathers what a finished [`Plan`] says about each node into one [`Report`] for the status writer.
//!
//! `Plan::reports` has a released type that cannot gain fields. The plan therefore keeps recoveries, upgrades,
//! organisations and problems in separate maps, which are merged here.

use std::collections::BTreeMap;

use ahash::AHashMap;

use crate::controller::discovery::backup;
use crate::controller::discovery::plan::Plan;
use crate::controller::model::snapshot::Validator;
use crate::controller::observe::observed::Observed;
use crate::controller::status::peers::PeersReport;
use crate::controller::status::readiness::pod_matches_spec;
use crate::controller::status::report::Report;
use crate::crd::AddedStatus;
use crate::peers::NodeId;

impl Plan {
    /// Extends an entry of `reports` with the rest of the node's status, such as its recovery, upgrades and backup.
    /// `validator` is `None` for a Horizon or RPC node.
    pub(crate) fn complete_report(
        &self,
        node: &NodeId,
        validator: Option<&Validator>,
        base: PeersReport,
        observed: &Observed,
    ) -> Report {
        let upgrades = self.upgrades.statuses.get(node).cloned().unwrap_or_default();

        // Discovery reports a validator's progress unless another operator manages the StellarNodes
        // (`--no-node-controller`).
        let manages_stellar_nodes = base.tells_progress;
        // A pod that this operator did not build may be Ready without voting, and the status should say so. If another
        // operator builds all pods, its probes are trusted.
        let has_foreign_probe = manages_stellar_nodes && validator.is_some_and(Validator::has_foreign_pod);

        Report {
            is_pod_outdated_or_unwanted: validator
                .is_some_and(|validator| !validator.is_wanted() || !pod_matches_spec(validator, &base.conditions)),
            has_foreign_probe,
            base,
            ledger_condition: self.recovery.conditions.get(node).cloned(),
            upgraded: upgrades.condition,
            problems: self.problems.get(node).cloned().unwrap_or_default(),
            added: AddedStatus {
                ledger: upgrades.ledger,
                recovery: self.recovery.statuses.get(node).cloned(),
                organisation: self.organisations.statuses.get(node).cloned(),
                backup: validator.and_then(|validator| backup::backup_status(validator, observed)),
                restore: validator.and_then(|validator| backup::restore_status(validator, observed)),
            },
            observed_recovery: observed.stored_recovery(node).cloned(),
        }
    }

    /// Takes the complete report of each node out of the plan.
    pub(crate) fn take_reports(&mut self, observed: &Observed) -> BTreeMap<NodeId, Report> {
        let validators: AHashMap<&NodeId, &Validator> = observed
            .snapshot
            .validators
            .iter()
            .map(|validator| (&validator.id, &**validator))
            .collect();

        std::mem::take(&mut self.reports)
            .into_iter()
            .map(|(node, base)| {
                let report = self.complete_report(&node, validators.get(&node).copied(), base, observed);
                (node, report)
            })
            .collect()
    }
}
