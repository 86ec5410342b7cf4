//! A guest is a pod of a user's own StatefulSet with the label [`JOIN`](crate::labels::JOIN), through all its lives. It has
//! no spec that the operator can read, so its sidecar tells what a StellarNode would.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::snapshot::{Pod, Slot, Validator};
use crate::crd::Network;
use crate::kubernetes::join::Added;
use crate::ledger::introduction::{Identity, Introduction, State};

/// Stands for the hash of a spec where a slot deletes a pod, and writes no template.
pub(crate) const NEW_POD: &str = "pod";

/// What the guests of one StatefulSet share.
#[derive(Debug, Default)]
pub(crate) struct GuestSet {
    pub(crate) uid: String,
    pub(crate) replicas: u32,
    /// What admission added to its pod template; `None` if that was stored while the webhook was down.
    pub(crate) added: Option<Added>,
    /// Whether its template and its hold are as admission makes them for its label and annotations.
    pub(crate) is_admitted: bool,
    /// The StellarNode that has its name, or that its labels name. That one stands for it.
    pub(crate) claimed_by: Option<String>,
    pub(crate) protection: Option<Protection>,
    /// The `partition` of the update strategy that the protection replaced.
    pub(crate) partition: u64,
    /// Whether the upgrade that brought the label changed nothing else.
    pub(crate) is_only_labelled: bool,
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
    Lasts,
    /// Its user no longer asks for it. This update strategy returns after the last pod.
    Ends(Value),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Guest {
    pub(crate) set: Arc<GuestSet>,
    pub(crate) ordinal: u32,
    pub(crate) standing: Option<Standing>,
    pub(crate) proven: Option<Proven>,
    /// The uid of the pod whose restart a person asked for.
    pub(crate) replace: Option<String>,
    /// Whether it has a pod, or is to get one.
    pub(crate) runs: bool,
    /// Whether its sidecar runs, so that it can be asked.
    pub(crate) has_sidecar: bool,
    /// Whether its pod is of a template without the sidecar.
    pub(crate) is_bare: bool,
    /// Since when its pod is Ready by its user's probes.
    pub(crate) ready_since: Option<Timestamp>,
    pub(crate) ledger: LedgerFate,
    pub(crate) accepts_data_loss: bool,
    /// The annotation [`LIST_VERSION`](crate::labels::LIST_VERSION) of its pod.
    pub(crate) reminder: Option<String>,
    /// The label [`PEERS`](crate::labels::PEERS) of its pod, by which a budget selects it.
    pub(crate) budget: Option<String>,
    /// The labels of its pod that are from the operator.
    pub(crate) labelled: Vec<&'static str>,
}

/// What becomes of a guest's ledger when its pod is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LedgerFate {
    Kept,
    /// The next pod looks for it on another PVC, or below another `subPath`.
    LeftBehind,
    /// Its pod or its template has no PVC that is known to hold it.
    #[default]
    Lost,
}

/// Whether a guest does its work: a validator votes, and a watcher follows the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    Up(Timestamp),
    Down,
    /// No other may count on it, and yet it may vote.
    Doubted,
    /// Its sidecar has not been asked yet.
    Unheard,
}

impl Presence {
    pub(crate) fn since(self) -> Option<Timestamp> {
        match self {
            Self::Up(since) => Some(since),
            Self::Down | Self::Doubted | Self::Unheard => None,
        }
    }

    pub(crate) fn is_up(self) -> bool {
        self.since().is_some()
    }
}

impl Guest {
    pub(crate) fn core(&self) -> Option<&Identity> {
        self.standing.as_ref()?.core.as_ref()
    }

    pub(crate) fn is_watcher(&self) -> bool {
        self.core().is_some_and(|core| core.is_validator == Some(false))
    }

    /// Whether the others count on its vote. A new role counts only once a person has approved it.
    pub(crate) fn owes_vote(&self) -> bool {
        self.proven_role()
            .map_or(!self.is_watcher() || self.had_unknown_role(), |role| role.key.is_some())
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.set.protection.is_some()
    }

    pub(crate) fn is_one_of_several(&self) -> bool {
        self.set.added.as_ref().is_some_and(|added| added.distinct_seeds)
    }

    /// Whether the operator restarts it by deleting its pod. Otherwise it changes the template.
    pub(crate) fn is_restarted_alone(&self) -> bool {
        self.set.claimed_by.is_none() && (self.is_protected() || self.is_one_of_several())
    }

    pub(crate) fn role(&self) -> Option<Role> {
        let core = self.core()?;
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
        was_bare && self.is_protected() && !self.set.is_only_labelled
    }

    /// What this pod is, if the one before was something else, or may have been.
    pub(crate) fn new_role(&self, pod: Option<&Pod>) -> Option<Role> {
        let standing = self.standing_of(pod).filter(|standing| standing.state.serves())?;
        if self.had_unknown_role() {
            return self.role();
        }
        let (before, core) = (self.proven_role()?, standing.core.as_ref()?);
        // Alone on another network, stellar-core never shows whether it validates.
        let role = Role::of(core, core.is_validator.unwrap_or(before.key.is_some()));
        (role != *before).then_some(role)
    }

    pub(crate) fn presence(&self, pod: Option<&Pod>) -> Presence {
        if let Some(since) = self.ready_since.filter(|_| self.is_bare) {
            return Presence::Up(since);
        }
        if pod.is_none_or(|pod| pod.deleting || pod.started.is_none()) {
            return Presence::Down;
        }
        let has_role = self.core().is_some_and(|core| core.is_validator.is_some());
        match self.standing_of(pod).map(|standing| (standing.state, standing.since)) {
            None if self.has_sidecar => Presence::Unheard,
            Some((State::InSync, since)) if has_role && self.new_role(pod).is_none() => Presence::Up(since),
            Some((State::Behind | State::Undelivered, _)) => Presence::Down,
            _ => Presence::Doubted,
        }
    }

    /// Whether it is a validator of a snapshot. The others only read their list.
    pub(crate) fn is_validator(&self) -> bool {
        self.set.added.is_some() && self.set.claimed_by.is_none() && self.core().is_some() && !self.is_watcher()
    }

    /// The standing of this pod, while its stellar-core and its sidecar run.
    pub(crate) fn standing_of(&self, pod: Option<&Pod>) -> Option<&Standing> {
        let pod = pod.filter(|pod| pod.started.is_some() && !pod.deleting && self.has_sidecar)?;
        self.standing.as_ref().filter(|standing| standing.pod == pod.uid)
    }
}

/// Annotation `stellar.org/standing`: what its sidecar said last. With it a new leader, and `stellar-operator peers`,
/// decide as the last leader did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standing {
    #[serde(rename = "podUID")]
    pub(crate) pod: String,
    pub(crate) state: State,
    /// Since when that pod is in that state.
    pub(crate) since: Timestamp,
    /// It may be from an earlier pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) core: Option<Identity>,
}

impl Standing {
    /// Whether this answer of its sidecar would change no decision about a restart.
    pub(crate) fn agrees_with(&self, answer: &Introduction) -> bool {
        let [stored, now] = [self.state, answer.state].map(|state| (state.serves(), state == State::InSync));
        stored == now
    }
}

/// Annotation `stellar.org/proven`: what a protected guest had when it was last up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Proven {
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
        self.spec_hash.as_deref() == Some(NEW_POD)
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
