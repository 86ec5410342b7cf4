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
pub(crate) struct OrgMembership {
    /// As its spec lists it.
    pub(crate) desired_members: Arc<Members>,
    /// The keys on which its pod reports; `None` for a pod that reports on none, such as one of an earlier release.
    pub(crate) monitored_keys: Option<BTreeSet<String>>,
    pub(crate) stored_status: OrganisationStatus,
}

/// What the leader has heard from the pod of a validator.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum MaintenancePoll {
    #[default]
    NotPolled,
    NoResponse,
    Report(MaintenanceReport),
}

impl From<Option<MaintenanceReport>> for MaintenancePoll {
    fn from(answer: Option<MaintenanceReport>) -> Self {
        answer.map_or(Self::NoResponse, Self::Report)
    }
}

impl MaintenancePoll {
    pub(crate) fn report(&self) -> Option<&MaintenanceReport> {
        match self {
            Self::Report(report) => Some(report),
            Self::NotPolled | Self::NoResponse => None,
        }
    }
}
