//! What discovery does for guests beyond what it does for any validator. Pure.
//!
//! This file plans the writes to their StatefulSets and pods. `records` says what those remember, `restarts` finds the reasons
//! to restart one, and `drains` plans their budgets. `condition` says how each is, with its place in a rollout from `turns`.

pub(crate) mod condition;
pub(crate) mod drains;
mod records;
pub(crate) mod restart_status;
pub(crate) mod restarts;
#[cfg(test)]
mod restarts_tests;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use serde_json::{Value, json};

use super::model::options::Options;
use super::model::snapshot::{MemberRecord, Snapshot, Validator};
use super::model::times::{is_credible, is_past, later};
use super::model::user_managed::{Protection, UserManagedNode};
use super::observe::observed::Observed;
use super::recovery::REMINDER_INTERVAL;
use super::status::peers::PeersReport;
use crate::crd::PeersStatus;
use crate::kubernetes::join::{RELEASED, record_name};
use crate::labels;
use crate::ledger::identity_report::IdentityReport;
use crate::ledger::to_text;
use crate::peers::{NodeId, PeerList};
use condition::ConnectedCondition;
use drains::DrainPlan;
use restart_status::RestartStatus;

/// Longest time after which a kubelet mounts a changed ConfigMap unasked: its sync period, with jitter.
const KUBELET_SYNC: Duration = Duration::from_secs(90);

/// Labels or annotations to write; `None` removes one.
type Edits = BTreeMap<String, Option<String>>;

/// What the plan of the groups has decided about guests.
#[derive(Debug, Default)]
pub(crate) struct GroupDecisions {
    /// The memberships that change.
    pub(crate) members: BTreeMap<NodeId, Option<MemberRecord>>,
    pub(crate) restart_statuses: BTreeMap<String, RestartStatus>,
    pub(crate) drains: DrainPlan,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct UserManagedPlan {
    /// At most one for each object, because each has a precondition.
    pub(crate) writes: Vec<UserManagedWrite>,
    /// A StatefulSet has no room for these. Events, metrics and `stellar-operator peers` show them.
    pub(crate) statuses: BTreeMap<NodeId, (ConnectedCondition, PeersStatus)>,
    pub(crate) drains: DrainPlan,
    pub(crate) wake: Option<Timestamp>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct UserManagedWrite {
    pub(crate) node: NodeId,
    pub(crate) change: Change,
    /// The name of its StatefulSet or pod.
    pub(crate) object: String,
    /// A merge patch.
    pub(crate) patch: Value,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Change {
    /// Annotations of its StatefulSet.
    Records,
    /// The restart that a person asked for, by a new template.
    Restart,
    /// Gives its StatefulSet the update strategy of its user back.
    Release,
    /// Labels and annotations of its pod.
    Pod,
    /// Labels a pod that no watch has, if the StatefulSet with this uid controls it.
    Watch(String),
}

impl UserManagedWrite {
    fn for_stateful_set(validator: &Validator, change: Change, mut patch: Value) -> Option<Self> {
        let workload = validator.workload.as_ref()?;
        patch["metadata"]["resourceVersion"] = json!(workload.resource_version);
        Some(Self {
            node: validator.id.clone(),
            change,
            object: workload.name.clone(),
            patch,
        })
    }

    pub(crate) fn restart(validator: &Validator, guest: &UserManagedNode) -> Option<Self> {
        let metadata = json!({ "annotations": { labels::RESTART: guest.stateful_set.requested_restart.as_ref()? } });
        Self::for_stateful_set(
            validator,
            Change::Restart,
            json!({ "spec": { "template": { "metadata": metadata } } }),
        )
    }
}

/// Takes the guests out of `reports`, which are for StellarNodes.
pub(crate) fn plan(
    observed: &Observed,
    options: &Options,
    decided: GroupDecisions,
    reports: &mut BTreeMap<NodeId, PeersReport>,
) -> UserManagedPlan {
    let (snapshot, mut plan) = (&observed.snapshot, UserManagedPlan::default());
    let mut sets: BTreeMap<&str, (Vec<_>, Edits)> = BTreeMap::new();
    for (validator, details, guest) in observed.user_managed_nodes() {
        let (id, answer) = (&validator.id, details.polled.identity_report.as_ref());
        let (guests, edits) = sets.entry(&guest.stateful_set.uid).or_default();
        guests.push((validator, guest));
        records::update(snapshot, validator, guest, answer, edits);
        if let Some(member) = decided.members.get(id).filter(|_| guest.is_validator()) {
            edits.insert(record_name(labels::MEMBER, guest.ordinal), member.as_ref().map(to_text));
        }
        let unseen = label_unwatched_pod(validator, guest);
        let is_repeated = unseen.is_some() || guest.peer_list_version.as_ref().is_some_and(|text| text.contains(' '));
        plan.writes
            .extend(unseen.or_else(|| plan_pod_write(snapshot, validator, guest, answer, &decided.drains)));
        let report = guest.is_validator().then(|| reports.remove(id)).flatten();
        let (condition, due) = condition::evaluate(observed, options, validator, guest, report.as_ref(), &decided);
        let again = is_repeated.then(|| later(snapshot.now, REMINDER_INTERVAL));
        plan.wake = [plan.wake, due, again].into_iter().flatten().min();
        plan.statuses.insert(
            id.clone(),
            (condition, report.map(|report| report.peers).unwrap_or_default()),
        );
    }
    let writes = sets
        .values()
        .filter_map(|(guests, edits)| plan_stateful_set_write(snapshot, options, guests, edits));
    plan.writes.extend(writes);
    plan.drains = decided.drains;
    plan
}

fn plan_stateful_set_write(
    snapshot: &Snapshot,
    options: &Options,
    guests: &[(&Validator, &UserManagedNode)],
    edits: &Edits,
) -> Option<UserManagedWrite> {
    let &(validator, guest) = guests.first()?;
    if !edits.is_empty() {
        return UserManagedWrite::for_stateful_set(
            validator,
            Change::Records,
            json!({ "metadata": { "annotations": edits } }),
        );
    }
    // Other StatefulSets wait for its last pod only while it is a guest.
    let is_done = || {
        guest.stateful_set.is_up_to_date
            && guests
                .iter()
                .all(|(one, _)| restart_status::find_slot(snapshot, one).is_none())
    };
    if let Some(Protection::Ending(strategy)) = &guest.stateful_set.protection
        && is_done()
    {
        let patch = json!({ "metadata": { "annotations": { labels::HELD: RELEASED } }, "spec": { "updateStrategy": strategy } });
        return UserManagedWrite::for_stateful_set(validator, Change::Release, patch);
    }
    // A single watcher without protection needs no slot.
    restarts::requested_restart(snapshot, options, validator, guest)
        .filter(|need| guest.is_watcher() && need.wait.is_none())?;
    UserManagedWrite::restart(validator, guest)
}

/// A pod from before the label, or from after it, matches no watch. A new label replaces no pod.
fn label_unwatched_pod(validator: &Validator, guest: &UserManagedNode) -> Option<UserManagedWrite> {
    (guest.is_protected() && guest.stateful_set.has_unseen_pods && validator.pod.is_none()).then(|| UserManagedWrite {
        node: validator.id.clone(),
        change: Change::Watch(guest.stateful_set.uid.clone()),
        object: format!("{}-{}", validator.stateful_set(), guest.ordinal),
        patch: json!({ "metadata": {
            "labels": { labels::JOINED: validator.list.name },
            "annotations": { labels::LABELLED: labels::JOINED },
        } }),
    })
}

fn plan_pod_write(
    snapshot: &Snapshot,
    validator: &Validator,
    guest: &UserManagedNode,
    answer: Option<&IdentityReport>,
    drains: &DrainPlan,
) -> Option<UserManagedWrite> {
    let pod = validator.pod.as_ref().filter(|pod| !pod.deleting)?;
    let budget = drains
        .selected
        .contains(&validator.uid)
        .then(|| labels::peers_value(&validator.list.name));
    let is_needed = |label: &&str| {
        if *label == labels::PEERS {
            budget.is_some()
        } else {
            guest.is_protected()
        }
    };
    let (mut ours, gone): (Vec<&str>, Vec<&str>) = guest.operator_labels.iter().copied().partition(is_needed);
    let mut edited: Edits = gone.into_iter().map(|label| (label.to_owned(), None)).collect();
    if budget.is_some() && budget != guest.budget_label {
        edited.insert(labels::PEERS.to_owned(), budget);
        ours.push(labels::PEERS);
        ours.dedup();
    }
    let mut annotations = Edits::new();
    if !edited.is_empty() {
        annotations.insert(labels::LABELLED.to_owned(), (!ours.is_empty()).then(|| ours.join(" ")));
    }
    // Any change of a pod makes its kubelet mount the newest list.
    let list = published_peer_list(snapshot, validator).filter(|_| guest.is_sidecar_running);
    if let Some(text) = list.and_then(|list| reminder(guest, answer, list, snapshot.now)) {
        annotations.insert(labels::LIST_VERSION.to_owned(), Some(text));
    }
    (!annotations.is_empty()).then(|| UserManagedWrite {
        node: validator.id.clone(),
        change: Change::Pod,
        object: pod.name.clone(),
        patch: json!({ "metadata": { "resourceVersion": pod.resource_version, "labels": edited, "annotations": annotations } }),
    })
}

/// The published list of a guest, unless it is known to be of another network.
fn published_peer_list<'a>(snapshot: &'a Snapshot, validator: &Validator) -> Option<&'a PeerList> {
    let (list, network) = (
        snapshot.list(&validator.list)?.list.as_ref()?,
        validator.network.passphrase(),
    );
    (network.is_empty() || list.other_network(network).is_none()).then_some(list)
}

/// A kubelet can see the pod change before the list does. So the value changes in each period until the list has arrived.
fn reminder(
    guest: &UserManagedNode,
    answer: Option<&IdentityReport>,
    list: &PeerList,
    now: Timestamp,
) -> Option<String> {
    let is_missed = answer.is_some_and(|answer| answer.state.is_serving() && answer.delivered != Some(list.version));
    let text = match is_missed && is_credible(list.version, now) && !is_past(list.version, KUBELET_SYNC, now) {
        true => format!(
            "{} {}",
            list.version,
            now.as_second().unsigned_abs() / REMINDER_INTERVAL.as_secs()
        ),
        false => list.version.to_string(),
    };
    (guest.peer_list_version.as_ref() != Some(&text)).then_some(text)
}
