//! Finds the reasons to restart each StellarNode validator.
//!
//! Each reason is a [`Need`] with one of three causes, from most to least urgent:
//!
//! 1. The pod template no longer matches the spec.
//! 2. The group's members differ from the *view* that the pod loaded at startup.
//! 3. The validator is disconnected: it cannot reach the rest of its group with the addresses that it loaded.
//!
//! A need may carry a [`Wait`], which batches related changes into one restart and prevents restart loops. Whether the
//! network can spare the validator is decided later, when slots are granted.
//!
//! A [`Workload`] is the snapshot's summary of a StatefulSet.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

pub use super::wait::{Need, Wait};
use super::wait::{
    link_hash, pending_hash, pending_until, restartable, wait_for_generated_quorum, wait_if_manual_strategy,
    wait_if_not_convertible, wait_if_not_serving, wait_if_paused,
};
use crate::controller::model::options::{AddressMode, Options, RestartMode};
use crate::controller::model::roster::Roster;
use crate::controller::model::snapshot::{Cause, Pod, Snapshot, Validator, Workload};
use crate::controller::model::times::{is_credible, is_past};
use crate::controller::peering::groups::{Group, Member};
use crate::controller::peering::lists::ListAction;
use crate::peers::{NodeId, Report, View};

/// Message for a missing approval by [`APPROVE_RESTART`](crate::labels::APPROVE_RESTART).
const NOT_APPROVED: &str =
    "waiting for approval: set the annotation stellar.org/approve-restart to the value of status.peers.pendingHash";

/// Message for a validator whose new seed is still in use elsewhere.
const SEED_HELD: &str = "the new seed is still used by another validator's pod or pod template";

/// Message for a restart that has to load a peer list that is not stored yet.
const LIST_NOT_WRITTEN: &str = "waiting for the operator to write the peer list";

/// Tolerance for comparisons with Kubernetes timestamps, which are in whole seconds.
const TIMESTAMP_TOLERANCE: Duration = Duration::from_secs(2);

/// Returns the needs of the group's validators, most urgent first. Validators without a need are left out.
///
/// This includes validators that name the group's peer list but are configured for another network.
pub fn of_group(snapshot: &Snapshot, options: &Options, group: &Group<'_>) -> BTreeMap<NodeId, Vec<Need>> {
    for_stellar_nodes(snapshot, &Roster::default(), options, group)
}

/// Like [`of_group`], but skips user-managed nodes, which restart for different reasons.
pub(crate) fn for_stellar_nodes(
    snapshot: &Snapshot,
    roster: &Roster,
    options: &Options,
    group: &Group<'_>,
) -> BTreeMap<NodeId, Vec<Need>> {
    let context = Context::new(snapshot, options, group);

    let mut needs_by_node = BTreeMap::new();
    for validator in group.validators.iter().chain(&group.other_network) {
        if roster.is_user_managed(validator) {
            continue;
        }
        let needs = context.needs(validator);
        if !needs.is_empty() {
            needs_by_node.insert(validator.id.clone(), needs);
        }
    }
    needs_by_node
}

/// Returns the view that the validator's running pod loaded at startup, if it is known.
pub fn loaded_view(validator: &Validator) -> Option<&View> {
    let pod = validator.pod.as_ref().filter(|pod| !pod.deleting)?;
    let workload = validator.workload.as_ref()?;
    let can_report_view = workload.reports;
    if can_report_view {
        return match pod.report.as_ref()? {
            Report::Loaded { view, .. } => Some(view),
            Report::Unreadable => None,
        };
    }

    // This pod cannot report its view, so the operator has recorded what it assumes the pod loaded.
    workload
        .assumed
        .as_ref()
        .filter(|assumed| assumed.pod_uid == pod.uid)
        .map(|assumed| &assumed.view)
}

/// Facts about the whole group, computed once for all of its validators.
struct Context<'a> {
    snapshot: &'a Snapshot,
    options: &'a Options,
    group: &'a Group<'a>,
    /// When the peer list last changed, or a member's pod last read it.
    last_list_activity: Timestamp,
    /// The wait for new validators that are still expected to join.
    newcomer_wait: Option<Wait>,
    /// Whether every member's pod serves its peer port. The members need not be voting.
    all_peer_ports_open: bool,
    /// Whether any member's pod loaded a peer list that had already been replaced. Delays are then doubled.
    has_stale_read: bool,
    /// How long the sidecars may try to connect the running members before a restart does so.
    reconnect_grace: Duration,
    /// A member that has an address, but currently no pod that has loaded its peers.
    being_replaced: Option<&'a NodeId>,
    /// The members whose restart would connect the group, in restart order.
    reconnect_order: Vec<&'a Validator>,
}

impl<'a> Context<'a> {
    fn new(snapshot: &'a Snapshot, options: &'a Options, group: &'a Group<'a>) -> Self {
        let pods = group.members.iter().map(|member| member.validator.pod.as_ref());

        let list_changed_at = group.list.version;
        let connects_live = options.restart == RestartMode::Live && pods.clone().flatten().any(|pod| pod.dials_peers);
        let being_replaced = group.members.iter().find(|member| is_being_replaced(member));

        let mut context = Self {
            snapshot,
            options,
            group,
            last_list_activity: last_list_activity(group, snapshot.now),
            newcomer_wait: wait_for_new_validators(snapshot, options, group),
            all_peer_ports_open: pods.clone().all(|pod| pod.is_some_and(|pod| pod.ready)),
            has_stale_read: pods.flatten().any(|pod| loaded_stale_list(pod, list_changed_at)),
            reconnect_grace: if connects_live {
                options.live_wait
            } else {
                Duration::ZERO
            },
            being_replaced: being_replaced.map(|member| &member.validator.id),
            reconnect_order: Vec::new(),
        };
        if options.restart != RestartMode::Never {
            context.reconnect_order = context.disconnected_members();
        }
        context
    }

    /// Returns the disconnected members that the operator can reconnect with a restart, in restart order.
    fn disconnected_members(&self) -> Vec<&'a Validator> {
        let mut disconnected = Vec::new();
        let disconnected_indices = &self.group.links.needy;
        for &index in disconnected_indices {
            let validator = self.group.members[index].validator;
            let Some((workload, pod)) = restartable(validator) else {
                continue;
            };
            let has_reported_view = workload.reports && pod.report.is_some();
            let mounts_wrong_list = pod.mounts_another(&validator.list);
            // Without a report, the pod's peers are uncertain. With the wrong list, a restart would not help.
            if has_reported_view && !mounts_wrong_list {
                disconnected.push(validator);
            }
        }

        // Members that cannot restart now go last, so that they do not block the others (rule R2).
        disconnected.sort_by_cached_key(|validator| {
            self.wait_for_user(validator, &link_hash(validator)).is_some()
                || wait_if_not_serving(validator).is_some()
                || self.limit_reconnect_restarts(validator).is_some()
        });
        disconnected
    }

    /// Returns the validator's needs, most urgent first.
    fn needs(&self, validator: &Validator) -> Vec<Need> {
        let mut needs = Vec::new();

        let spec_need = self.spec_need(validator);
        let spec_wait = spec_need.as_ref().and_then(|need| need.wait.clone());
        needs.extend(spec_need);

        if let Some(member) = self.group.member(validator) {
            if let Some(mut need) = self.peers_need(member) {
                // A restart for the spec also reloads the peers, so waiting for it saves a restart.
                need.wait = need.wait.or(spec_wait);
                needs.push(need);
            }
            needs.extend(self.reconnect_need(member));
        }

        for need in &mut needs {
            if let Some(wait) = self.wait_for_user(validator, &need.hash) {
                need.wait = Some(wait);
            }
        }
        needs
    }

    /// Checks for the conditions that block every need: a pause, a manual update strategy or a missing approval.
    fn wait_for_user(&self, validator: &Validator, hash: &str) -> Option<Wait> {
        if let Some(wait) = wait_if_paused(self.snapshot, validator).or_else(|| wait_if_manual_strategy(validator)) {
            return Some(wait);
        }
        if self.options.restart == RestartMode::Manual && validator.approved.as_deref() != Some(hash) {
            return Some(Wait::ForPerson(NOT_APPROVED.into()));
        }
        None
    }

    fn restarts_for_changed_peers(&self) -> bool {
        matches!(self.options.restart, RestartMode::Changed | RestartMode::Manual)
    }

    /// Returns a need if the group's members have changed since the pod loaded them.
    fn peers_need(&self, member: &Member<'_>) -> Option<Need> {
        if !self.restarts_for_changed_peers() {
            return None;
        }

        // A pod that mounts the wrong peer list would only reread that list. It needs its new template instead.
        let validator = member.validator;
        let (workload, pod) = restartable(validator)?;
        if pod.mounts_another(&validator.list) {
            return None;
        }

        let view = self.group.views.get(&validator.id)?;
        if loaded_view(validator)? == view {
            return None;
        }

        let wait = self
            .wait_for_published_list()
            .or_else(|| wait_if_not_serving(validator))
            .or_else(|| self.newcomer_wait.clone())
            .or_else(|| self.wait_for_settled_peer_list())
            .or_else(|| self.limit_repeated_restarts(validator, workload));
        Some(Need {
            cause: Cause::PeersChanged,
            hash: pending_hash("peers", view.as_str()),
            wait,
        })
    }

    /// Delays a restart for changed peers until the new pod is likely to load the final peer list.
    fn wait_for_settled_peer_list(&self) -> Option<Wait> {
        // A member with a closed peer port may be about to change the list. Wait for that, but only for `--quiet`.
        if !self.all_peer_ports_open
            && let Some(wait) = self.timed_wait(
                self.last_list_activity,
                self.options.quiet,
                "waiting for the group's pods and peer list to stop changing",
            )
        {
            return Some(wait);
        }

        if self.has_stale_read {
            let message = "a pod in this group loaded an outdated peer list; waiting for the current list to reach \
                           every Kubernetes node";
            return self.timed_wait(self.last_list_activity, self.options.propagation * 2, message);
        }
        None
    }

    /// Returns a need if the member has to restart to reconnect to its group.
    fn reconnect_need(&self, member: &Member<'_>) -> Option<Need> {
        let validator = member.validator;
        let position = self
            .reconnect_order
            .iter()
            .position(|other| other.uid == validator.uid)?;

        let mut wait = self
            .wait_for_published_list()
            .or_else(|| self.wait_for_addresses_to_be_tried())
            .or_else(|| wait_if_not_serving(validator))
            .or_else(|| self.limit_reconnect_restarts(validator));
        if wait.is_none() && position > 0 {
            wait = Some(Wait::For(
                format!("waiting for {} to restart first", self.reconnect_order[0].id).into(),
            ));
        }

        Some(Need {
            cause: Cause::NotLinked,
            hash: link_hash(validator),
            wait,
        })
    }

    /// Delays a disconnected member's restart until the current addresses have reached the kubelets (`--propagation`)
    /// and the sidecars have tried them.
    fn wait_for_addresses_to_be_tried(&self) -> Option<Wait> {
        if let Some(node) = self.being_replaced {
            let message = format!("waiting for {node}, whose pod is being replaced");
            return Some(Wait::For(message.into()));
        }

        let factor = if self.has_stale_read { 2 } else { 1 };
        let propagation = self.options.propagation * factor;
        let message = "waiting for the latest peer list to reach every machine";
        if let Some(wait) = self.timed_wait(self.last_list_activity, propagation, message) {
            return Some(wait);
        }

        let message = "waiting to see whether the validators reconnect without a restart";
        self.timed_wait(self.last_list_activity, propagation + self.reconnect_grace, message)
    }

    /// Returns a need if the spec has changed, or someone else has edited the pod template (*drift*).
    fn spec_need(&self, validator: &Validator) -> Option<Need> {
        let workload = validator.workload.as_ref()?;
        let is_managed_by_operator = workload.ours;
        if self.options.no_node_controller || !is_managed_by_operator || !validator.is_wanted() {
            return None;
        }

        let desired_hash = validator.spec_hash.as_ref()?;
        let template_differs = workload.spec_hash.as_ref() != Some(desired_hash) || workload.drift.is_some();
        // With a manual update strategy, the pod stays outdated after the template has been written.
        let awaits_manual_restart = workload.waits_for_person && validator.is_outdated();
        if !template_differs && !awaits_manual_restart {
            return None;
        }

        let hash = match &workload.drift {
            Some(drift) => pending_hash("drift", &drift.fields),
            None => pending_hash("spec", desired_hash),
        };
        let wait = wait_if_not_convertible(workload)
            .or_else(|| wait_for_generated_quorum(validator))
            .or_else(|| self.limit_drift_restarts(workload))
            .or_else(|| validator.seed_held_by.as_ref().map(|_| Wait::For(SEED_HELD.into())))
            .or_else(|| self.wait_for_related_spec_edits(validator));
        Some(Need {
            cause: Cause::SpecChanged,
            hash,
            wait,
        })
    }

    /// Prevents a restart loop when another program keeps editing the pod template.
    fn limit_drift_restarts(&self, workload: &Workload) -> Option<Wait> {
        let drift = workload.drift.as_ref()?;
        let message = "the operator updated the StatefulSet a short time ago, and is waiting to avoid a restart loop";
        self.timed_wait(drift.applied, self.options.restart_fuse, message)
    }

    /// Delays a voter's spec change, so that the same restart picks up any validators that were added with it.
    ///
    /// A validator that is not voting does not wait, because the change may be what fixes it.
    fn wait_for_related_spec_edits(&self, validator: &Validator) -> Option<Wait> {
        let is_in_group = self.group.network == validator.network;
        if !validator.is_voting() || !is_in_group || !self.restarts_for_changed_peers() {
            return None;
        }

        let validators = self.group.validators.iter().chain(&self.group.remote_members);
        let Some(last_edit) = validators.filter_map(|other| other.changed).max() else {
            return self.newcomer_wait.clone();
        };

        // Kubernetes timestamps are in whole seconds, so up to a second of the window is lost.
        let message = "specs in the group have just changed; waiting briefly so that one restart covers all changes";
        if let Some(wait) = self.timed_wait(last_edit, self.options.change_window, message) {
            return Some(wait);
        }
        if let Some(wait) = &self.newcomer_wait {
            return Some(wait.clone());
        }

        // This wait is limited, because a peer list that cannot be written must not block a new version for ever.
        if matches!(self.group.action, ListAction::Write { .. }) {
            return self.timed_wait(last_edit, self.options.join_wait, LIST_NOT_WRITTEN);
        }
        None
    }

    fn wait_for_published_list(&self) -> Option<Wait> {
        if self.group.is_published() {
            return None;
        }
        Some(Wait::For(LIST_NOT_WRITTEN.into()))
    }

    /// Prevents a second restart for the same view until the minimum interval, `--restart-fuse`, has passed.
    fn limit_repeated_restarts(&self, validator: &Validator, workload: &Workload) -> Option<Wait> {
        let view = self.group.views.get(&validator.id)?;
        let last_restart = workload.last_restart.as_ref().filter(|last| last.view == *view)?;

        // If the pod that was to be replaced still exists, that restart never happened.
        let pod_uid = validator.pod.as_ref().map(|pod| &pod.uid);
        if last_restart.pod_uid.is_some() && last_restart.pod_uid.as_ref() == pod_uid {
            return None;
        }

        let message = "the validator was recently restarted for the same peers; waiting to avoid a restart loop";
        self.timed_wait(last_restart.at, self.options.restart_fuse, message)
    }

    /// Like [`Self::limit_repeated_restarts`], but allows another restart if a peer has since changed its address.
    fn limit_reconnect_restarts(&self, validator: &Validator) -> Option<Wait> {
        let workload = validator.workload.as_ref()?;
        let wait = self.limit_repeated_restarts(validator, workload)?;

        let restarted_at = workload.last_restart.as_ref()?.at;
        let mut peers = self
            .group
            .members
            .iter()
            .filter(|member| member.validator.uid != validator.uid);
        if peers.any(|peer| self.has_moved_since(peer, restarted_at)) {
            return None;
        }
        Some(wait)
    }

    /// Returns `true` if the member got a new address (or, with DNS addresses, a new pod) after `time`.
    ///
    /// Moves caused by the operator do not count, or two members that cannot connect would restart each other for ever.
    fn has_moved_since(&self, member: &Member<'_>, time: Timestamp) -> bool {
        let workload = member.validator.workload.as_ref();
        let last_restart = workload.and_then(|workload| workload.last_restart.as_ref());
        if last_restart.is_some_and(|restart| restart.at > time) {
            return false;
        }

        let moved_at = match self.options.address_mode {
            AddressMode::PodIp => Some(member.record.since),
            AddressMode::Dns => member.validator.pod.as_ref().and_then(|pod| pod.rendered),
        };
        moved_at.is_some_and(|moved_at| moved_at > time && is_credible(moved_at, self.snapshot.now))
    }

    /// Returns a wait that ends `duration` after `start`, unless that time has passed.
    fn timed_wait(&self, start: Timestamp, duration: Duration, message: &'static str) -> Option<Wait> {
        let end = pending_until(start, duration, self.snapshot.now)?;
        Some(Wait::Until(end, Cow::Borrowed(message)))
    }
}

/// Returns when the peer list last changed, or a member's pod last read it.
fn last_list_activity(group: &Group<'_>, now: Timestamp) -> Timestamp {
    // Container restarts do not count, because a pod reads the peer list only once, when it renders its config.
    let read_times = group
        .members
        .iter()
        .filter_map(|member| member.validator.pod.as_ref()?.rendered);
    let changed_at = group.list.version;
    read_times
        .chain([changed_at])
        .filter(|time| is_credible(*time, now))
        .fold(Timestamp::MIN, Timestamp::max)
}

/// Waits for new validators to join the group, for up to `--join-wait` after the newest was created.
fn wait_for_new_validators(snapshot: &Snapshot, options: &Options, group: &Group<'_>) -> Option<Wait> {
    let (end, newest) = group
        .validators
        .iter()
        .chain(&group.remote_members)
        .filter(|validator| validator.is_wanted() && group.member(validator).is_none())
        // A validator whose seed is still in use cannot join until one of these restarts has released the seed.
        .filter(|validator| validator.seed_held_by.is_none())
        .filter_map(|validator| {
            let end = pending_until(validator.created, options.join_wait, snapshot.now)?;
            Some((end, validator))
        })
        .max_by_key(|(end, _)| *end)?;

    let message = format!("waiting for {}, which has not joined its group yet", newest.id);
    Some(Wait::Until(end, message.into()))
}

/// Returns `true` if a member with an address is stopping, or is starting and has not loaded its peers yet.
///
/// A member in a crash loop is doing neither: it keeps its pod and the peers that the pod loaded.
fn is_being_replaced(member: &Member<'_>) -> bool {
    if member.address.is_none() {
        return false;
    }
    let validator = member.validator;
    let Some(pod) = &validator.pod else {
        return true;
    };

    let can_report_view = validator.workload.as_ref().is_some_and(|workload| workload.reports);
    let has_read_list = pod.rendered.is_some();
    let is_loading_peers = can_report_view && !has_read_list && pod.started.is_none();
    pod.address(validator.spec_port).is_none() || is_loading_peers
}

/// Returns `true` if the pod loaded an old peer list after the current list had been published.
fn loaded_stale_list(pod: &Pod, published_at: Timestamp) -> bool {
    let Some(Report::Loaded { version, .. }) = &pod.report else {
        return false;
    };

    let loaded_older_list = version.is_none_or(|version| version < published_at);
    loaded_older_list
        && pod
            .rendered
            .is_some_and(|rendered| is_past(published_at, TIMESTAMP_TOLERANCE, rendered))
}
