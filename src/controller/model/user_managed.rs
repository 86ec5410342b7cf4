//! A guest is a pod of a user's own StatefulSet with the label [`JOIN`](crate::labels::JOIN), through all its lives. It has
//! no spec that the operator can read, so its sidecar tells what a StellarNode would.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::snapshot::{Pod, Slot, Validator};
use crate::crd::Network;
use crate::kubernetes::join::AdmissionRecord;
use crate::ledger::identity_report::{Identity, IdentityReport, State};

/// Stands for the hash of a spec where a slot deletes a pod, and writes no template.
pub(crate) const DELETE_POD_SPEC_HASH: &str = "pod";

/// What the guests of one StatefulSet share.
#[derive(Debug, Default)]
pub(crate) struct UserManagedStatefulSet {
    pub(crate) uid: String,
    pub(crate) replicas: u32,
    /// What admission added to its pod template; `None` if that was stored while the webhook was down.
    pub(crate) injected: Option<AdmissionRecord>,
    /// Whether its template and its hold are as admission makes them for its label and annotations.
    pub(crate) is_admitted: bool,
    /// The StellarNode that has its name, or that its labels name. That one stands for it.
    pub(crate) claimed_by: Option<String>,
    pub(crate) protection: Option<Protection>,
    /// The `partition` of the update strategy that the protection replaced.
    pub(crate) partition: u64,
    /// Whether the upgrade that brought the label changed nothing else.
    pub(crate) only_label_changed: bool,
    /// Its `minReadySeconds`.
    pub(crate) min_ready: Duration,
    /// The digest of a request for a restart that the operator has not acted on.
    pub(crate) requested_restart: Option<String>,
    /// Whether Kubernetes counts pods of it that no watch has.
    pub(crate) has_unseen_pods: bool,
    /// Whether Kubernetes says that each of its pods has its template.
    pub(crate) is_up_to_date: bool,
    /// Its annotations about pods that it no longer has.
    pub(crate) stale_records: Vec<String>,
}

#[derive(Debug)]
pub(crate) enum Protection {
    Active,
    /// Its user no longer asks for it. This update strategy returns after the last pod.
    Ending(Value),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct UserManagedNode {
    pub(crate) stateful_set: Arc<UserManagedStatefulSet>,
    pub(crate) ordinal: u32,
    pub(crate) recorded_status: Option<RecordedStatus>,
    pub(crate) proven: Option<ProvenState>,
    /// The uid of the pod whose restart a person asked for.
    pub(crate) pod_to_replace: Option<String>,
    /// Whether it has a pod, or is to get one.
    pub(crate) is_active: bool,
    /// Whether its sidecar runs, so that it can be asked.
    pub(crate) is_sidecar_running: bool,
    /// Whether its pod is of a template without the sidecar.
    pub(crate) lacks_sidecar: bool,
    /// Since when its pod is Ready by its user's probes.
    pub(crate) ready_since: Option<Timestamp>,
    pub(crate) ledger_retention: LedgerRetention,
    pub(crate) accepts_data_loss: bool,
    /// The annotation [`LIST_VERSION`](crate::labels::LIST_VERSION) of its pod.
    pub(crate) peer_list_version: Option<String>,
    /// The label [`PEERS`](crate::labels::PEERS) of its pod, by which a budget selects it.
    pub(crate) budget_label: Option<String>,
    /// The labels of its pod that are from the operator.
    pub(crate) operator_labels: Vec<&'static str>,
}

/// What becomes of a guest's ledger when its pod is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LedgerRetention {
    Kept,
    /// The next pod looks for it on another PVC, or below another `subPath`.
    LeftBehind,
    /// Its pod or its template has no PVC that is known to hold it.
    #[default]
    Lost,
}

/// Whether a guest does its work: a validator votes, and a watcher follows the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Up(Timestamp),
    Down,
    /// No other may count on it, and yet it may vote.
    Unverified,
    /// Its sidecar has not been asked yet.
    NotPolled,
}

impl Availability {
    pub(crate) fn up_since(self) -> Option<Timestamp> {
        match self {
            Self::Up(since) => Some(since),
            Self::Down | Self::Unverified | Self::NotPolled => None,
        }
    }

    pub(crate) fn is_up(self) -> bool {
        self.up_since().is_some()
    }
}

impl UserManagedNode {
    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.recorded_status.as_ref()?.core.as_ref()
    }

    pub(crate) fn is_watcher(&self) -> bool {
        self.identity().is_some_and(|core| core.is_validator == Some(false))
    }

    /// Whether the others count on its vote. A new role counts only once a person has approved it.
    pub(crate) fn is_expected_to_vote(&self) -> bool {
        self.proven_role()
            .map_or(!self.is_watcher() || self.had_unknown_role(), |role| role.key.is_some())
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.stateful_set.protection.is_some()
    }

    pub(crate) fn has_distinct_seeds(&self) -> bool {
        self.stateful_set
            .injected
            .as_ref()
            .is_some_and(|added| added.distinct_seeds)
    }

    /// Whether the operator restarts it by deleting its pod. Otherwise it changes the template.
    pub(crate) fn restarts_by_pod_deletion(&self) -> bool {
        self.stateful_set.claimed_by.is_none() && (self.is_protected() || self.has_distinct_seeds())
    }

    pub(crate) fn role(&self) -> Option<Role> {
        let core = self.identity()?;
        Some(Role::of(core, core.is_validator?))
    }

    pub(crate) fn proven_role(&self) -> Option<&Role> {
        self.proven.as_ref().filter(|_| self.is_protected())?.role.as_ref()
    }

    /// Whether it was last up without the sidecar, and its template has changed in more than the label. Only a person knows then
    /// whether a new pod has the old key and role.
    pub(crate) fn had_unknown_role(&self) -> bool {
        let was_bare = self
            .proven
            .as_ref()
            .is_some_and(|proven| proven.revision.is_some() && proven.role.is_none());
        was_bare && self.is_protected() && !self.stateful_set.only_label_changed
    }

    /// What this pod is, if the one before was something else, or may have been.
    pub(crate) fn changed_role(&self, pod: Option<&Pod>) -> Option<Role> {
        let standing = self
            .recorded_status_for(pod)
            .filter(|standing| standing.state.is_serving())?;
        if self.had_unknown_role() {
            return self.role();
        }
        let (before, core) = (self.proven_role()?, standing.core.as_ref()?);
        // Alone on another network, stellar-core never shows whether it validates.
        let role = Role::of(core, core.is_validator.unwrap_or(before.key.is_some()));
        (role != *before).then_some(role)
    }

    pub(crate) fn availability(&self, pod: Option<&Pod>) -> Availability {
        if let Some(since) = self.ready_since.filter(|_| self.lacks_sidecar) {
            return Availability::Up(since);
        }
        if pod.is_none_or(|pod| pod.deleting || pod.started.is_none()) {
            return Availability::Down;
        }
        let has_role = self.identity().is_some_and(|core| core.is_validator.is_some());
        match self
            .recorded_status_for(pod)
            .map(|standing| (standing.state, standing.since))
        {
            None if self.is_sidecar_running => Availability::NotPolled,
            Some((State::InSync, since)) if has_role && self.changed_role(pod).is_none() => Availability::Up(since),
            Some((State::Behind | State::Undelivered, _)) => Availability::Down,
            _ => Availability::Unverified,
        }
    }

    /// Whether it is a validator of a snapshot. The others only read their list.
    pub(crate) fn is_validator(&self) -> bool {
        self.stateful_set.injected.is_some()
            && self.stateful_set.claimed_by.is_none()
            && self.identity().is_some()
            && !self.is_watcher()
    }

    /// The standing of this pod, while its stellar-core and its sidecar run.
    pub(crate) fn recorded_status_for(&self, pod: Option<&Pod>) -> Option<&RecordedStatus> {
        let pod = pod.filter(|pod| pod.started.is_some() && !pod.deleting && self.is_sidecar_running)?;
        self.recorded_status.as_ref().filter(|standing| standing.pod == pod.uid)
    }
}

/// Annotation `stellar.org/standing`: what its sidecar said last. With it a new leader, and `stellar-operator peers`,
/// decide as the last leader did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedStatus {
    #[serde(rename = "podUID")]
    pub(crate) pod: String,
    pub(crate) state: State,
    /// Since when that pod is in that state.
    pub(crate) since: Timestamp,
    /// It may be from an earlier pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) core: Option<Identity>,
}

impl RecordedStatus {
    /// Whether this answer of its sidecar would change no decision about a restart.
    pub(crate) fn agrees_with(&self, answer: &IdentityReport) -> bool {
        let [stored, now] = [self.state, answer.state].map(|state| (state.is_serving(), state == State::InSync));
        stored == now
    }
}

/// Annotation `stellar.org/proven`: what a protected guest had when it was last up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ProvenState {
    /// The revision of its pod.
    pub(crate) revision: Option<String>,
    /// The last other revision with which it was up.
    pub(crate) earlier: Option<String>,
    /// The revision of its template. Any other one came after it stopped, and so may be a repair.
    pub(crate) template: Option<String>,
    pub(crate) role: Option<Role>,
}

/// What a new pod must share with the old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Role {
    /// The short hash of its passphrase.
    pub(crate) network: String,
    /// `None` for a watcher: without a seed, it has another key at each start.
    pub(crate) key: Option<String>,
}

impl Role {
    fn of(core: &Identity, validates: bool) -> Self {
        Self {
            network: Network::parse(&core.network).short_hash().to_owned(),
            key: validates.then(|| core.public_key.clone()),
        }
    }
}

impl Slot {
    pub(crate) fn deletes_pod(&self) -> bool {
        self.spec_hash.as_deref() == Some(DELETE_POD_SPEC_HASH)
    }
}

impl Validator {
    /// Whether its pod runs an older template than its StatefulSet has.
    pub(crate) fn is_outdated(&self) -> bool {
        let objects = self.workload.as_ref().zip(self.pod.as_ref());
        objects.is_some_and(|(workload, pod)| workload.is_outdated(pod))
    }

    pub(crate) fn stateful_set(&self) -> &str {
        self.workload.as_ref().map_or(&self.id.name, |workload| &workload.name)
    }
}
