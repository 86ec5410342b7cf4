//! One record for each validator: its workload, volume, upgrades, organisation, and the answers of its pod.
//!
//! The released [`Validator`] can gain no field, so a record has that and its [`Details`]. Each source of validators makes
//! whole records. All of it is untrusted input (rule R10).

use std::sync::{Arc, LazyLock};

use ahash::AHashMap;

use super::guest::Guest;
use super::hearing::Veto;
use super::ledger_note::LedgerCondition;
use super::organisation::{Affiliation, Heard};
use super::rollout::Update;
use super::snapshot::Validator;
use super::starts::{Pace, Request, Start};
use super::troubles::Examined;
use super::votes::Votes;
use crate::crd::{BackupStatus, RecoveryStatus};
use crate::ledger::Ledger;
use crate::ledger::introduction::Introduction;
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
    pub(crate) guest: Option<Box<Guest>>,
    /// Whether the pod of a StellarNode has a `health` container to ask.
    pub(crate) has_sidecar: bool,
    /// `None` if nothing can be learnt from its pod.
    pub(crate) examined: Option<Arc<Examined>>,
    pub(crate) volume: Shared<VolumeState>,
    pub(crate) upgrades: Shared<Votes>,
    /// `None` unless its spec or its pod names a validator of its home domain.
    pub(crate) organisation: Option<Affiliation>,
    /// The annotation [`RESTART_ANYWAY`](crate::labels::RESTART_ANYWAY).
    pub(crate) anyway: Option<String>,
    pub(crate) veto: Option<Arc<Veto>>,
    /// `None` unless the template of a StellarNode is of another spec than the present one.
    pub(crate) update: Option<Arc<Update>>,
    pub(crate) answers: Answers,
}

/// What its spec, pod and status say about its ledger.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeState {
    /// Whether its data is deleted with its pod.
    pub(crate) is_ephemeral: bool,
    /// Whether it publishes to an archive outside of its volume.
    pub(crate) publishes_elsewhere: bool,
    pub(crate) has_backup: bool,
    /// The stored `status.backup`.
    pub(crate) backup: Option<BackupStatus>,
    /// `None` unless its pod has the container `await-ledger`.
    pub(crate) start: Option<Start>,
    pub(crate) request: Option<Request>,
    /// The stored condition `Ledger`.
    pub(crate) note: Option<LedgerCondition>,
    /// The stored `status.recovery`.
    pub(crate) stored: Option<RecoveryStatus>,
}

/// What the leader has heard from its pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Answers {
    /// The answer of the last round. No answer means unknown.
    pub(crate) ledger: Option<Report>,
    /// `None` if the pod was not asked.
    pub(crate) pace: Option<Pace>,
    /// The last ledger that it reported. It outlasts the pod.
    pub(crate) last: Option<Ledger>,
    pub(crate) maintenance: Heard,
    /// `None` until the pod of a guest was asked.
    pub(crate) introduction: Option<Introduction>,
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
    pub(crate) fn enrol(&mut self, record: Record) -> Shared<Validator> {
        self.has_guests |= record.details.guest.is_some();
        self.details.insert(record.id, record.details);
        record.validator
    }

    /// A validator from a released function has the default details.
    pub(crate) fn of(&self, id: &NodeId) -> &Details {
        static NONE: LazyLock<Details> = LazyLock::new(Details::default);
        self.details.get(id).map_or(&NONE, |details| details)
    }

    pub(crate) fn of_mut(&mut self, id: &NodeId) -> &mut Details {
        let known = self.details.get_key_value(id).map(|(id, _)| Arc::clone(id));
        self.details
            .entry(known.unwrap_or_else(|| Arc::new(id.clone())))
            .or_default()
    }

    pub(crate) fn guest(&self, validator: &Validator) -> Option<&Guest> {
        self.has_guests.then(|| self.of(&validator.id).guest.as_deref())?
    }

    pub(crate) fn is_guest(&self, validator: &Validator) -> bool {
        self.guest(validator).is_some()
    }

    /// In no order.
    pub(crate) fn examined(&self) -> impl Iterator<Item = &Examined> + Clone {
        self.details.values().filter_map(|details| details.examined.as_deref())
    }

    pub(crate) fn any(&self, test: impl Fn(&Details) -> bool) -> bool {
        self.details.values().any(|details| test(details))
    }
}
