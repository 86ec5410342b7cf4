//! What specs, pods and statuses say about organisations. All of it is untrusted input (rule R10).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core_config::quorum::organisation::Members;
use crate::crd::OrganisationStatus;
use crate::ledger::maintenance::MaintenanceReport;

/// The last answer of each pod that was asked, by its uid; `None` where it gave none.
pub(crate) type MaintenanceReports = BTreeMap<String, Option<MaintenanceReport>>;

/// The organisation of one validator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Affiliation {
    /// As its spec lists it.
    pub(crate) wanted: Arc<Members>,
    /// The keys on which its pod reports; `None` for a pod that reports on none, such as one of an earlier release.
    pub(crate) running: Option<BTreeSet<String>>,
    pub(crate) stored: OrganisationStatus,
}

/// What the leader has heard from the pod of a validator.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Heard {
    #[default]
    NotAsked,
    Nothing,
    Report(MaintenanceReport),
}

impl From<Option<MaintenanceReport>> for Heard {
    fn from(answer: Option<MaintenanceReport>) -> Self {
        answer.map_or(Self::Nothing, Self::Report)
    }
}

impl Heard {
    pub(crate) fn report(&self) -> Option<&MaintenanceReport> {
        match self {
            Self::Report(report) => Some(report),
            Self::NotAsked | Self::Nothing => None,
        }
    }
}
