//! The state of the cluster that one discovery cycle works on: validators, peer lists, budgets and restart slots.
//!
//! These types are plain data, reduced to the fields that decisions need. `observe` fills them from the reflector
//! caches, and tests build them directly.
//!
//! A `spec_hash` identifies a pod template: the hash of the spec that it was built from, plus any restart request. A
//! user-managed node has no such spec, so `observe::user_managed::as_validator` uses placeholders for the hash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::conditions::{Finding, PodBlocked};
use super::deleted_pvc::DeletedPvc;
use super::hang::HangRestart;
use super::ledger_state::{PollResults, VolumeState};
use super::organisation::OrgMembership;
use super::preflight::PendingImages;
use super::problems::{DiagnosticsTarget, Problem};
use super::quorum::MadeQuorum;
use super::quorum_report::Veto;
use super::records::{AssumedLoad, LastRestart, MemberRecord};
use super::rollout::{PendingUpdate, SetChange};
use super::template::Drift;
use super::times::{is_credible, later};
use super::upgrade_votes::UpgradeInputs;
use super::user_managed::UserManagedNode;
use super::verdict::Verdict;
use crate::core_config::QuorumSet;
use crate::crd::{Network, PeerGroup, default_peer_port};
use crate::labels;
use crate::peers::{NodeId, PeerList, Report, Views};
use crate::util::shared::Shared;

/// The validators and the objects that they share, as stored in the API server.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    /// The time at which the snapshot was taken.
    pub now: Timestamp,
    /// The validators in the watched namespaces.
    pub validators: Vec<Shared<Validator>>,
    /// The user-managed nodes that are on no peer list: watchers, and nodes whose network is still unknown.
    pub unlisted: Vec<Shared<Validator>>,
    /// The StellarNodes that cannot be parsed. Decisions keep everything known about them unchanged.
    pub unreadable: BTreeSet<NodeId>,
    /// The namespace and public key of each pod that outlived its StellarNode, for example on an unreachable machine.
    pub keys_without_node: BTreeSet<(String, String)>,
    /// The namespace and [`PEERS`](labels::PEERS) label of each pod that keeps running without its StellarNode, as
    /// after `kubectl delete --cascade=orphan`.
    pub orphaned_pods: Vec<(String, String)>,
    /// The ConfigMaps that contain a peer list, or that a validator names as its peer list.
    pub lists: BTreeMap<ListId, SharedList>,
    /// The operator's PodDisruptionBudgets. Each has the name of its group's peer list.
    pub budgets: BTreeMap<ListId, PublishedBudget>,
    /// The restart slots, keyed by the short hash of their network.
    pub slots: BTreeMap<String, SlotLease>,
    /// Namespaces whose restarts are paused.
    pub paused_namespaces: BTreeSet<String>,
}

impl Snapshot {
    /// Searches the validators for one with this ID.
    pub(crate) fn validator(&self, id: &NodeId) -> Option<&Validator> {
        self.validators
            .iter()
            .find(|validator| validator.id == *id)
            .map(|validator| &**validator)
    }

    /// Returns the validators, followed by the unlisted nodes.
    pub(crate) fn all_nodes(&self) -> impl Iterator<Item = &Validator> {
        self.validators.iter().chain(&self.unlisted).map(|node| &**node)
    }

    /// Like [`all_nodes`](Self::all_nodes). A node is copied only once it is modified.
    pub(crate) fn all_nodes_mut(&mut self) -> impl Iterator<Item = &mut Shared<Validator>> {
        self.validators.iter_mut().chain(&mut self.unlisted)
    }

    /// Returns `true` if the validator holds a slot in any Lease.
    pub(crate) fn has_slot(&self, validator: &Validator) -> bool {
        let mut slots = self.slots.values().flat_map(|lease| &lease.slots);
        slots.any(|slot| slot.uid == validator.uid)
    }

    /// Returns the ConfigMap of a peer list, if it exists.
    pub fn list(&self, id: &ListId) -> Option<&PublishedList> {
        self.lists.get(id).map(|published| &**published)
    }

    /// Returns `true` if the budget of `list` selects a pod that keeps running without its StellarNode.
    pub(crate) fn has_orphaned_pod(&self, list: &ListId) -> bool {
        let mut pods = self.orphaned_pods.iter();
        pods.any(|(namespace, label)| *namespace == list.namespace && *label == labels::peers_value(&list.name))
    }

    /// Extends `namespaces` with all namespaces whose peer lists are joined with theirs, directly or indirectly.
    pub(crate) fn with_joined_namespaces(&self, mut namespaces: BTreeSet<String>) -> BTreeSet<String> {
        let pairs = self.slots.values().flat_map(|lease| &lease.joined);

        // Repeat until no pair has just one of its two sides in the set.
        while let Some((left, right)) = pairs
            .clone()
            .find(|(left, right)| namespaces.contains(&left.namespace) != namespaces.contains(&right.namespace))
        {
            namespaces.insert(left.namespace.clone());
            namespaces.insert(right.namespace.clone());
        }

        namespaces
    }
}

/// Identifies the ConfigMap of a peer list, and thereby its group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ListId {
    pub namespace: String,
    pub name: String,
}

/// A StellarNode validator or a user-managed node, with its StatefulSet and pod.
///
/// All of this is untrusted input (rule R10). A cycle clones a node to add poll results, so the large fields are
/// shared.
#[derive(Clone, Debug, PartialEq)]
pub struct Validator {
    pub id: NodeId,
    /// Distinguishes the node from an earlier node with the same name.
    pub uid: String,
    pub created: Timestamp,
    pub network: Network,
    /// The peer list. Validators that share a peer list form a group.
    pub list: ListId,
    /// The cross-namespace peer group that the spec requests.
    pub peer_group: Option<PeerGroup>,
    /// The peer port in the spec. The running pod may still use a different port.
    pub spec_port: u16,
    /// Whether the spec requests that the validator be stopped.
    pub suspended: bool,
    pub deleting: bool,
    /// Whether the user has paused this validator's restarts.
    pub paused: bool,
    /// The hash of the pending change that the user approved.
    pub approved: Option<String>,
    /// When any part of the node other than its status last changed, if known.
    pub changed: Option<Timestamp>,
    /// Identifies the desired pod template. `None` if the spec is invalid.
    pub spec_hash: Option<String>,
    /// The name of another validator's pod or StatefulSet that still uses the seed in this validator's new spec.
    pub seed_held_by: Option<String>,
    /// The public key that the validator's pod last reported.
    pub public_key: Option<String>,
    /// The desired quorum set, or `None` if the spec is invalid or the public key is unknown. Equal sets are shared.
    pub quorum_set: Option<Arc<QuorumSet>>,
    /// Set if the spec requests a generated quorum set.
    pub made_quorum: Option<MadeQuorum>,
    /// The copy of the membership record in the node's status, which is used while the StatefulSet is missing.
    pub mirror: Option<MemberRecord>,
    /// Whether the StellarNode controller has applied the spec, is still applying it, or needs the user to act.
    pub verdict: Verdict,
    /// The StatefulSet.
    pub workload: Option<Workload>,
    /// The pod, even if it is terminating.
    pub pod: Option<Pod>,
    /// Whether a direct or indirect owner of a StellarNode's pod was deleted, so that the garbage collector may delete
    /// the pod at any moment.
    pub(crate) has_deleted_owner: bool,
    /// The state that only a user-managed node has. `None` for a StellarNode.
    pub(crate) user_managed: Option<Box<UserManagedNode>>,
    /// Whether a StellarNode's pod has a `health` sidecar. Always `false` for a user-managed node.
    pub(crate) has_sidecar: bool,
    /// The pod to poll for problems with its volume or stellar-core version, if any.
    pub(crate) diagnostics_target: Option<Arc<DiagnosticsTarget>>,
    pub(crate) volume: Shared<VolumeState>,
    pub(crate) upgrades: Shared<UpgradeInputs>,
    /// `None` unless the spec or the pod names a validator with the same home domain.
    pub(crate) organisation: Option<OrgMembership>,
    /// The value of the [`RESTART_ANYWAY`](crate::labels::RESTART_ANYWAY) annotation, with which the user overrides a
    /// blocked restart.
    pub(crate) restart_anyway: Option<String>,
    /// The value of the [`VALIDATOR_COUNT`](crate::labels::VALIDATOR_COUNT) annotation, if that is a number.
    pub(crate) validator_count: Option<u16>,
    /// Whether the spec has `retentionPolicy: Delete`.
    pub(crate) deletes_volume: bool,
    /// The reason, as recorded on the pod, why quorum reports block its restart.
    pub(crate) veto: Option<Arc<Veto>>,
    /// Set if the pod template of a StellarNode was built from an older spec.
    pub(crate) pending_update: Option<Arc<PendingUpdate>>,
    /// Set if the next change of a StellarNode rebuilds its pod template.
    pub(crate) pending_images: Option<Arc<PendingImages>>,
    /// Whether another program's edit of a StellarNode's pod template is waiting for a restart slot.
    pub(crate) has_waiting_edit: bool,
    /// The [`SOFTWARE_HASH`](crate::labels::SOFTWARE_HASH) of the stored pod template. A template may lack it.
    pub(crate) software_hash: Option<Arc<str>>,
    /// The `homeDomain` in a StellarNode's spec.
    pub(crate) home_domain: Option<Arc<str>>,
    /// The last restart of an unresponsive stellar-core, as recorded on the StatefulSet.
    pub(crate) hang_restart: Option<Arc<HangRestart>>,
    /// Set if the pod must keep running, because it mounts a PVC that is being deleted.
    pub(crate) deleted_pvc: Option<Arc<DeletedPvc>>,
    /// The `RootLocked` problem in the status, if the spec still asks for the lock.
    pub(crate) root_problem: Option<Arc<Problem>>,
    pub(crate) polled: PollResults,
}

impl Validator {
    /// Creates a node of which nothing more is known.
    pub(crate) fn new(id: NodeId, network: Network, list: ListId) -> Self {
        Self {
            id,
            uid: String::new(),
            created: Timestamp::UNIX_EPOCH,
            network,
            list,
            peer_group: None,
            spec_port: default_peer_port(),
            suspended: false,
            deleting: false,
            paused: false,
            approved: None,
            changed: None,
            spec_hash: None,
            seed_held_by: None,
            public_key: None,
            quorum_set: None,
            made_quorum: None,
            mirror: None,
            verdict: Verdict::default(),
            workload: None,
            pod: None,
            has_deleted_owner: false,
            user_managed: None,
            has_sidecar: false,
            diagnostics_target: None,
            volume: Shared::default(),
            upgrades: Shared::default(),
            organisation: None,
            restart_anyway: None,
            validator_count: None,
            deletes_volume: false,
            veto: None,
            pending_update: None,
            pending_images: None,
            has_waiting_edit: false,
            software_hash: None,
            home_domain: None,
            hang_restart: None,
            deleted_pvc: None,
            root_problem: None,
            polled: PollResults::default(),
        }
    }

    /// Returns `true` unless the validator is a StellarNode.
    pub(crate) fn is_user_managed(&self) -> bool {
        self.user_managed.is_some()
    }

    /// Returns `true` if the validator is active: it is not suspended, being deleted or scaled to zero.
    pub fn is_wanted(&self) -> bool {
        !self.suspended && !self.deleting && self.workload.as_ref().is_none_or(|workload| workload.replicas > 0)
    }

    /// Returns `true` if a valid spec change, a requested restart or another program's edit has yet to be applied.
    pub(crate) fn has_pending_change(&self) -> bool {
        let workload = self.workload.as_ref();
        self.spec_hash.is_some() && workload.is_some_and(|workload| workload.spec_hash != self.spec_hash)
    }

    /// Returns when a change was last requested, either by an edit of the node or by a newly generated quorum set.
    pub fn asked(&self) -> Option<Timestamp> {
        let generated_set = self
            .made_quorum
            .as_ref()
            .and_then(|generated| generated.present.as_ref());
        self.changed.max(generated_set.map(|set| set.since.0))
    }

    /// Returns `true` if the pod is Ready, which means that the validator takes part in consensus.
    pub fn is_voting(&self) -> bool {
        self.pod
            .as_ref()
            .is_some_and(|pod| !pod.deleting && pod.voting_since.is_some())
    }

    /// Returns `true` if the StatefulSet records a vote since the validator joined its group. A suspension clears that.
    pub(crate) fn has_voted_since_joining(&self) -> bool {
        let record = self.workload.as_ref().and_then(|workload| workload.member.as_ref());
        record.is_some_and(|record| !record.never_voted)
    }

    /// Returns when the validator stopped voting, or `None` if it is voting or no such time has been recorded yet.
    pub(crate) fn stopped_at(&self) -> Option<Timestamp> {
        let not_voting_since = self.pod.as_ref().and_then(|pod| pod.silent_since);
        let pod_lost_at = self.workload.as_ref()?.member.as_ref()?.lost;
        not_voting_since.into_iter().chain(pod_lost_at).min()
    }

    /// Returns `true` if stellar-core accepts connections on its peer port, and its pod is not terminating.
    pub(crate) fn serves_peer_port(&self) -> bool {
        self.pod
            .as_ref()
            .is_some_and(|pod| pod.serves_peer_port() && !pod.deleting)
    }

    /// Returns `true` if another program built the pod: its StatefulSet has neither the operator's label nor the
    /// operator's containers.
    pub(crate) fn has_foreign_pod(&self) -> bool {
        let workload = self.workload.as_ref();
        workload.is_some_and(|workload| !workload.is_managed() && !workload.reports_loaded_peers())
    }

    /// Returns `true` if the pod is voting, but Kubernetes may replace it at any moment.
    ///
    /// That is the case if its owner was deleted, or if its StatefulSet has an update to roll out.
    pub fn is_about_to_go(&self) -> bool {
        self.is_wanted() && self.is_voting() && (self.has_deleted_owner || self.awaits_automatic_update())
    }

    /// Returns `true` if the StatefulSet controller updates the pod by itself, and the pod is outdated or that
    /// controller has not yet seen the latest spec.
    fn awaits_automatic_update(&self) -> bool {
        let (Some(workload), Some(pod)) = (&self.workload, &self.pod) else {
            return false;
        };

        let is_update_pending = !workload.is_spec_observed() || workload.is_outdated(pod);
        is_update_pending && !workload.has_manual_update_strategy()
    }

    /// Returns what prevents the pod from being created or from running, if anything is known to.
    pub fn blocked(&self) -> Option<&Blocked> {
        if let Some(pod) = &self.pod {
            return pod.blocked.as_ref();
        }
        if !self.is_wanted() {
            return None;
        }

        let workload = self.workload.as_ref()?;
        let (refused_at, blocked) = workload.refused.as_ref()?;

        // The refusal is read from an Event, which outlives its cause. Suppose that a quota blocked validator A's pod
        // at 10:00, the pod ran from 10:05, and was deleted at 10:30. Only a refusal from 10:30 on explains why A has
        // no pod now. Event timestamps have a resolution of one second.
        if let Some(member) = &workload.member {
            // Until the loss of the pod has been recorded in `lost`, the Event cannot be told from an old one.
            let pod_lost_at = member.lost?;
            if refused_at.as_second() < pod_lost_at.as_second() {
                return None;
            }
        }

        Some(blocked)
    }

    /// Returns the time by which a validator that is catching up should vote, unless that time has passed.
    ///
    /// A stellar-core that is behind its network may have to wait for the next checkpoint in a history archive. The pod
    /// does not show this, so it is simply allowed `catch_up` from the start of its container.
    pub fn catches_up_until(&self, now: Timestamp, catch_up: Duration) -> Option<Timestamp> {
        let pod = self.pod.as_ref().filter(|pod| pod.serves_without_voting())?;
        let started = pod.started.filter(|started| is_credible(*started, now))?;

        let deadline = later(started, catch_up);
        if deadline > now { Some(deadline) } else { None }
    }

    /// Returns the time from which a validator that serves its peer port without voting counts as *left behind*, and no
    /// longer as catching up.
    ///
    /// The limit is twice `catch_up`, because an archive that was just added to a running network needs that long to
    /// publish its first checkpoint.
    pub fn left_behind_from(&self, now: Timestamp, catch_up: Duration) -> Option<Timestamp> {
        let pod = self.pod.as_ref().filter(|pod| pod.serves_without_voting())?;
        let started = pod.started.filter(|started| is_credible(*started, now))?;

        let not_voting_since = match pod.silent_since {
            Some(since) if is_credible(since, now) => started.max(since),
            _ => started,
        };
        Some(later(not_voting_since, catch_up.saturating_mul(2)))
    }

    /// Returns `true` if the pod of a StellarNode or of a user-managed node has a sidecar to poll.
    pub(crate) fn runs_sidecar(&self) -> bool {
        match &self.user_managed {
            Some(node) => node.is_sidecar_running,
            None => self.has_sidecar,
        }
    }

    /// Returns `true` if a StellarNode has a pending change to more than its peers and quorum set.
    pub(crate) fn awaits_software_change(&self) -> bool {
        self.pending_update
            .as_ref()
            .is_some_and(|update| update.changes_software())
    }

    /// Returns the keys that the validator used before its seed was replaced, as its pod reported at startup.
    pub(crate) fn earlier_keys(&self) -> &[String] {
        match self.volume.start.as_ref().and_then(|start| start.started.as_ref()) {
            Some((started, _)) => &started.earlier_keys,
            None => &[],
        }
    }

    /// Returns `true` if both a new generated quorum set and a spec change are waiting. The validator then loads the
    /// set first, in a restart that keeps its images and the rest of its config.
    ///
    /// The same applies if a rebuilt template would have an image that has failed its preflight, such as the operator's.
    pub(crate) fn loads_quorum_set_first(&self) -> bool {
        let has_bad_image = self.pending_images.as_ref().is_some_and(|images| images.has_failed());
        self.pending_update.as_ref().is_some_and(|update| {
            update.set_change == SetChange::Generated && (update.changes_software() || has_bad_image)
        })
    }

    /// Returns `true` if a restart for `cause` loads the new generated set, and leaves the spec change for later.
    pub(crate) fn loads_only_quorum_set(&self, cause: Cause) -> bool {
        cause == Cause::PeersChanged && self.loads_quorum_set_first()
    }
}

/// A validator's StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct Workload {
    pub name: String,
    pub resource_version: String,
    /// Whether the StatefulSet has the operator's `managed-by` label. If not, it is left alone (rule R7).
    pub ours: bool,
    pub replicas: i32,
    /// Whether the StatefulSet controller has observed the current spec, so that `update_revision` is up to date.
    pub observed: bool,
    pub update_revision: Option<String>,
    /// Whether the update strategy is `OnDelete` or has a partition, so that Kubernetes does not replace the pod itself.
    pub waits_for_person: bool,
    /// Whether the immutable fields allow an update to the StatefulSet that the operator would build.
    pub convertible: bool,
    /// Whether the pods have the operator's `render-config` container, which reports the peers that they loaded.
    pub reports: bool,
    /// The port on which the pods serve their history archive, or `None` if they serve no archive.
    pub history: Option<u16>,
    /// Identifies the stored pod template.
    pub spec_hash: Option<String>,
    /// The changes that another program made to the pod template.
    pub drift: Option<Drift>,
    /// The validator's group membership, which must outlive pods and operator restarts.
    pub member: Option<MemberRecord>,
    /// The last restart that was made to load new peers.
    pub last_restart: Option<LastRestart>,
    /// Identifies the last slot that was returned unused, by its [`Slot::since`].
    pub given_back: Option<Timestamp>,
    /// The peers that the pod is assumed to have loaded, if it does not report them.
    pub assumed: Option<AssumedLoad>,
    /// When and why the API server last refused to create the pod.
    pub refused: Option<(Timestamp, Blocked)>,
}

impl Workload {
    /// Returns `true` if the operator manages the StatefulSet, and so may write it.
    pub(crate) fn is_managed(&self) -> bool {
        self.ours
    }

    /// Returns `true` if the StatefulSet controller has seen the current spec.
    pub(crate) fn is_spec_observed(&self) -> bool {
        self.observed
    }

    /// Returns `true` if Kubernetes does not replace an outdated pod by itself.
    pub(crate) fn has_manual_update_strategy(&self) -> bool {
        self.waits_for_person
    }

    /// Returns `true` if the pods have the operator's containers, which report the peers that they loaded.
    pub(crate) fn reports_loaded_peers(&self) -> bool {
        self.reports
    }

    /// Returns `true` if the pod was created from an older template and is not terminating yet.
    pub fn is_outdated(&self, pod: &Pod) -> bool {
        let is_revision_known = self.is_spec_observed() && self.update_revision.is_some();
        is_revision_known && !pod.deleting && pod.revision != self.update_revision
    }
}

/// A validator's pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    pub uid: String,
    pub resource_version: String,
    pub name: String,
    pub deleting: bool,
    /// Whether the pod's phase is `Running`.
    pub running: bool,
    pub ip: Option<String>,
    /// The peer port that the pod declares.
    pub port: Option<u16>,
    /// The value of the `controller-revision-hash` label.
    pub revision: Option<String>,
    /// The value of the [`PEERS`](labels::PEERS) label, which identifies the peer list that the pod mounts.
    pub list: Option<String>,
    /// Whether the pod's quorum set differs from the desired set. This includes a follower's temporary set.
    pub has_older_quorum_set: bool,
    /// Whether the `health` sidecar makes stellar-core connect to members that join or move.
    pub dials_peers: bool,
    /// When the `render-config` container finished reading the peer list.
    pub rendered: Option<Timestamp>,
    /// When the stellar-core container started.
    pub started: Option<Timestamp>,
    /// Whether the stellar-core *container* is ready, which only means that it serves the peer port.
    pub ready: bool,
    /// When the whole *pod* became Ready, which means that stellar-core takes part in consensus.
    pub voting_since: Option<Timestamp>,
    /// Since when the pod has not been Ready. `None` if it is Ready or has no such condition.
    pub silent_since: Option<Timestamp>,
    /// How long this process has seen the pod vote, by a monotonic clock. It is set only during a restart or rollout.
    pub voted_for: Option<Duration>,
    /// Whether stellar-core responds to probes of its peer port. `false` if it has not been probed.
    pub answers: bool,
    /// The pod's report of the peers that it loaded.
    pub report: Option<Report>,
    pub blocked: Option<Blocked>,
}

/// A problem that prevents a pod from running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocked {
    pub reason: PodBlocked,
    /// The affected container, and the message from the scheduler or the kubelet.
    pub message: String,
    /// Whether the problem is usually transient, such as the wait for a new volume.
    pub passes: bool,
}

impl Blocked {
    /// Returns `true` if the problem usually ends without the user's help.
    pub(crate) fn is_transient(&self) -> bool {
        self.passes
    }

    /// Returns the `PodBlocked` condition, which is a warning unless the problem is transient.
    pub(crate) fn finding(&self, message: String) -> Finding {
        let finding = Finding::new(self.reason, true, message);
        if self.is_transient() {
            finding
        } else {
            finding.warning()
        }
    }
}

impl Pod {
    /// Returns `true` if stellar-core accepts connections on its peer port. The validator may not be voting yet.
    pub(crate) fn serves_peer_port(&self) -> bool {
        self.ready
    }

    /// Returns `true` if the pod mounts a peer list other than `list`, so that a restart would not load `list`.
    pub fn mounts_another(&self, list: &ListId) -> bool {
        let expected_label = labels::peers_value(&list.name);
        self.list.as_ref().is_some_and(|mounted| *mounted != expected_label)
    }

    /// Returns the peer address (`IP:PORT`) and the port of a running pod. `fallback` is used if it declares no port.
    pub fn address(&self, fallback: u16) -> Option<(String, u16)> {
        if !self.running || self.deleting {
            return None;
        }

        let ip = self.ip.as_ref()?;
        let port = self.port.unwrap_or(fallback);
        Some(([ip, ":", &port.to_string()].concat(), port))
    }

    fn serves_without_voting(&self) -> bool {
        self.serves_peer_port() && !self.deleting && self.voting_since.is_none()
    }
}

/// A peer list ConfigMap, with a cache for what [`peering::lists`](crate::controller::peering::lists) derives from it.
pub type SharedList = Shared<PublishedList, FromList>;

/// Data derived from a peer list. It is cached because it costs more than the rest of planning an unchanged group.
#[derive(Debug)]
pub struct FromList {
    /// The view of each member.
    pub views: Arc<Views>,
    /// Whether the ConfigMap contains exactly what the operator would write for this peer list.
    pub intact: bool,
}

/// A peer list ConfigMap, as stored in the API server.
#[derive(Clone, Debug, PartialEq)]
pub struct PublishedList {
    pub uid: String,
    pub resource_version: String,
    /// Whether the ConfigMap has the operator's `managed-by` label.
    pub ours: bool,
    /// The short hash of the network, from the ConfigMap's label.
    pub network: Option<String>,
    /// The serialised `PublishedSettings` of the operator that wrote the list.
    pub settings: Option<String>,
    pub data: BTreeMap<String, String>,
    /// The parsed `peers.json`, or `None` if it is invalid.
    pub list: Option<PeerList>,
}

impl PublishedList {
    /// Returns `true` if the operator manages the ConfigMap, and so may write it.
    pub(crate) fn is_managed(&self) -> bool {
        self.ours
    }
}

/// The Lease that stores the slots of one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotLease {
    /// `None` if the Lease does not exist yet.
    pub resource_version: Option<String>,
    /// Whether the Lease could be parsed. Otherwise no validator gets a slot.
    pub readable: bool,
    /// When the Lease was created. A previous Lease may have been deleted while its slots were in use.
    pub created: Option<Timestamp>,
    pub slots: Vec<Slot>,
    /// When each namespace last started or finished a slot. For fairness, namespaces without a recent slot go first.
    pub served: BTreeMap<String, Timestamp>,
    /// The sorted pairs of peer lists in different namespaces that were joined at the request of both.
    ///
    /// They are stored here because the Lease is in the operator's namespace, where tenants cannot write.
    pub joined: BTreeSet<(ListId, ListId)>,
}

/// Permission for one validator, the *holder*, to go down for a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Slot {
    pub node: NodeId,
    /// The holder's `Validator::uid`.
    pub uid: String,
    pub group: ListId,
    /// When the slot was granted or last *renewed*. A slot is renewed if its holder needs another restart before it has
    /// recovered, for example because the user corrected a bad image.
    pub since: Timestamp,
    /// When the slot was originally granted. `None` unless it has been renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began: Option<Timestamp>,
    pub cause: Cause,
    /// Identifies the template that the new pod must have, like `Validator::spec_hash`, if the slot is for a changed
    /// spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spec_hash: Option<String>,
    /// The UID of the pod to replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_uid: Option<String>,
    /// Whether the holder voted at any time between getting the slot and going down. If so, the slot ends only when the
    /// holder votes again.
    pub voting: bool,
}

impl Slot {
    /// Returns since when the holder has blocked other restarts. Repeated spec changes do not reset this time.
    pub fn began(&self) -> Timestamp {
        self.began.unwrap_or(self.since)
    }

    /// Returns `true` if the holder was granted another restart before it had recovered from the first.
    pub(crate) fn was_renewed(&self) -> bool {
        self.began.is_some()
    }

    /// Returns `true` if the holder voted between getting the slot and going down.
    pub(crate) fn holder_was_voting(&self) -> bool {
        self.voting
    }
}

/// The class of a restart's reason, as Leases, statuses and metrics name it. `rollout::restart::Why` has the reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The pod template changed, or the user requested a restart.
    SpecChanged,
    /// The validator has to load other peers or another quorum set.
    PeersChanged,
    /// The validator has lost contact with its network, and a new pod may restore it.
    NotLinked,
}

impl Cause {
    pub const ALL: [Self; 3] = [Self::SpecChanged, Self::PeersChanged, Self::NotLinked];

    /// Returns the name that is used in the status, in Events and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::SpecChanged => "SpecChanged",
            Self::PeersChanged => "PeersChanged",
            Self::NotLinked => "NotLinked",
        }
    }
}

/// A PodDisruptionBudget, as stored in the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedBudget {
    pub uid: String,
    pub resource_version: String,
    /// How many validators may be evicted. `None` if any other field differs from what the operator would write.
    pub max_unavailable: Option<u32>,
}
