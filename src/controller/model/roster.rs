//! One record for each validator: its workload, volume, upgrades, organisation, and the answers of its pod.
//!
//! The released [`Validator`] can gain no field, so a record has that and its [`Details`]. Each source of validators makes
//! whole records. All of it is untrusted input (rule R10).

use std::sync::{Arc, LazyLock};

use ahash::AHashMap;

use super::ledger_condition::LedgerCondition;
use super::organisation::{MaintenancePoll, OrgMembership};
use super::problems::DiagnosticsTarget;
use super::quorum_report::Veto;
use super::rollout::PendingUpdate;
use super::snapshot::Validator;
use super::starts::{ComparisonRequest, LedgerProgress, StartState};
use super::upgrade_votes::UpgradeState;
use super::user_managed::UserManagedNode;
use crate::crd::{BackupStatus, RecoveryStatus};
use crate::ledger::Ledger;
use crate::ledger::identity_report::IdentityReport;
use crate::ledger::live::Report;
use crate::peers::NodeId;
use crate::util::shared::Shared;

#[derive(Clone, Debug)]
pub(crate) struct Record {
    id: Arc<NodeId>,
    pub(crate) validator: Shared<Validator>,
    pub(crate) details: Shared<Details>,
}

impl Record {
    pub(crate) fn new(validator: Validator, details: Details) -> Self {
        Self {
            id: Arc::new(validator.id.clone()),
            validator: validator.into(),
            details: details.into(),
        }
    }
}

/// Each cycle copies it to add the answers, so its large parts are shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Details {
    /// `None` for a StellarNode.
    pub(crate) user_managed: Option<Box<UserManagedNode>>,
    /// Whether the pod of a StellarNode has a `health` container to ask.
    pub(crate) has_sidecar: bool,
    /// `None` if nothing can be learnt from its pod.
    pub(crate) diagnostics_target: Option<Arc<DiagnosticsTarget>>,
    pub(crate) volume: Shared<VolumeState>,
    pub(crate) upgrades: Shared<UpgradeState>,
    /// `None` unless its spec or its pod names a validator of its home domain.
    pub(crate) organisation: Option<OrgMembership>,
    /// The annotation [`RESTART_ANYWAY`](crate::labels::RESTART_ANYWAY).
    pub(crate) restart_anyway: Option<String>,
    pub(crate) veto: Option<Arc<Veto>>,
    /// `None` unless the template of a StellarNode is of another spec than the present one.
    pub(crate) pending_update: Option<Arc<PendingUpdate>>,
    pub(crate) polled: PollResults,
}

/// What its spec, pod and status say about its ledger.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeState {
    /// Whether its data is deleted with its pod.
    pub(crate) is_ephemeral: bool,
    /// Whether it publishes to an archive outside of its volume.
    pub(crate) has_external_archive: bool,
    pub(crate) has_backup: bool,
    /// The stored `status.backup`.
    pub(crate) backup_status: Option<BackupStatus>,
    /// `None` unless its pod has the container `await-ledger`.
    pub(crate) start: Option<StartState>,
    pub(crate) comparison_request: Option<ComparisonRequest>,
    /// The stored condition `Ledger`.
    pub(crate) ledger_condition: Option<LedgerCondition>,
    /// The stored `status.recovery`.
    pub(crate) recovery_status: Option<RecoveryStatus>,
}

/// What the leader has heard from its pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PollResults {
    /// The answer of the last round. No answer means unknown.
    pub(crate) ledger_report: Option<Report>,
    /// `None` if the pod was not asked.
    pub(crate) progress: Option<LedgerProgress>,
    /// The last ledger that it reported. It outlasts the pod.
    pub(crate) last_ledger: Option<Ledger>,
    pub(crate) maintenance: MaintenancePoll,
    /// `None` until the pod of a guest was asked.
    pub(crate) identity_report: Option<IdentityReport>,
}

/// The details of the validators of a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    details: AHashMap<Arc<NodeId>, Shared<Details>>,
    /// Without guests, no decision needs to look a validator up to tell its kind.
    has_guests: bool,
    /// The guests that are in no snapshot and on no list: watchers, and those whose network is not known.
    pub(crate) unlisted: Vec<Record>,
}

impl Roster {
    pub(crate) fn with_capacity(validators: usize) -> Self {
        Self {
            details: AHashMap::with_capacity(validators),
            ..Self::default()
        }
    }

    /// Takes a record, and returns its part for the snapshot.
    pub(crate) fn insert(&mut self, record: Record) -> Shared<Validator> {
        self.has_guests |= record.details.user_managed.is_some();
        self.details.insert(record.id, record.details);
        record.validator
    }

    /// A validator from a released function has the default details.
    pub(crate) fn get(&self, id: &NodeId) -> &Details {
        static NONE: LazyLock<Details> = LazyLock::new(Details::default);
        self.details.get(id).map_or(&NONE, |details| details)
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> &mut Details {
        let known = self.details.get_key_value(id).map(|(id, _)| Arc::clone(id));
        self.details
            .entry(known.unwrap_or_else(|| Arc::new(id.clone())))
            .or_default()
    }

    pub(crate) fn user_managed(&self, validator: &Validator) -> Option<&UserManagedNode> {
        self.has_guests
            .then(|| self.get(&validator.id).user_managed.as_deref())?
    }

    pub(crate) fn is_user_managed(&self, validator: &Validator) -> bool {
        self.user_managed(validator).is_some()
    }

    /// In no order.
    pub(crate) fn diagnostics_targets(&self) -> impl Iterator<Item = &DiagnosticsTarget> + Clone {
        self.details
            .values()
            .filter_map(|details| details.diagnostics_target.as_deref())
    }

    pub(crate) fn any(&self, test: impl Fn(&Details) -> bool) -> bool {
        self.details.values().any(|details| test(details))
    }
}
