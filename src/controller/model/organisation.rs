//! What specs, pods and statuses say about organisations. All of it is untrusted input (rule R10).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::snapshot::{ListId, Validator};
use crate::core_config::quorum::organisation::Members;
use crate::crd::OrganisationStatus;
use crate::ledger::maintenance::MaintenanceReport;
use crate::peers::NodeId;

/// The last answer of each pod that was asked, by its uid; `None` where it gave none.
pub(crate) type MaintenanceReports = BTreeMap<String, Option<MaintenanceReport>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Organisations {
    /// The validators whose spec or pod names a validator of their home domain.
    pub(crate) affiliations: BTreeMap<NodeId, Affiliation>,
    pub(crate) reports: MaintenanceReports,
    /// The disruption budgets that protect pods that are not Ready, too, with the evictions that each allows.
    pub(crate) strict_budgets: BTreeMap<ListId, u32>,
}

/// The organisation of one validator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Affiliation {
    /// As its spec lists it.
    pub(crate) wanted: Arc<Members>,
    /// The keys on which its pod reports; `None` for a pod that reports on none, such as one of an earlier release.
    pub(crate) running: Option<BTreeSet<String>>,
    /// The annotation [`RESTART_ANYWAY`](crate::labels::RESTART_ANYWAY).
    pub(crate) anyway: Option<String>,
    pub(crate) stored: OrganisationStatus,
}

/// What the leader has heard from the pod of a validator.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Heard<'a> {
    NotAsked,
    Nothing,
    Report(&'a MaintenanceReport),
}

impl Organisations {
    pub(crate) fn heard(&self, validator: &Validator) -> Heard<'_> {
        match validator.pod.as_ref().and_then(|pod| self.reports.get(&pod.uid)) {
            None => Heard::NotAsked,
            Some(None) => Heard::Nothing,
            Some(Some(report)) => Heard::Report(report),
        }
    }
}

impl<'a> Heard<'a> {
    pub(crate) fn report(self) -> Option<&'a MaintenanceReport> {
        match self {
            Self::Report(report) => Some(report),
            Self::NotAsked | Self::Nothing => None,
        }
    }
}
