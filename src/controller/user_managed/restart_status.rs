//! Where each guest whose pod the operator deletes stands in its rollout, and the way out of each wait.

use std::collections::BTreeMap;

use super::condition::{ConnectedCondition, says};
use super::records;
use crate::controller::model::conditions::{RolloutStalled, UpdatePending};
use crate::controller::model::options::Options;
use crate::controller::model::severity::Severity::{NeedsUser, Waiting};
use crate::controller::model::snapshot::{Slot, Snapshot, Validator};
use crate::controller::model::times::is_past;
use crate::controller::model::user_managed::{Protection, Role};
use crate::controller::rollout::gate::{Hold, Remedy};
use crate::controller::rollout::plan::RolloutPlan;
use crate::controller::rollout::progress::{deadline, failed_recently, is_triggered};
use crate::controller::rollout::user_managed_pods::{UserManagedPod, UserManagedPods};
use crate::controller::rollout::wait::{Need, Wait, wait_for_annotation, wait_if_paused};
use crate::labels;
use crate::peers::NodeId;

#[derive(Debug)]
pub(crate) struct RestartStatus {
    pub(super) condition: ConnectedCondition,
    /// Whether its pod is about to get a template that may end its faults.
    pub(super) may_fix_pod: bool,
}

/// The turn of each guest that has one, by uid.
pub(crate) fn plan(
    snapshot: &Snapshot,
    options: &Options,
    pods: &UserManagedPods<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    rollout: &RolloutPlan,
) -> BTreeMap<String, RestartStatus> {
    let all = pods
        .lists
        .values()
        .flat_map(|list| list.pods.iter().map(move |pod| (list, pod)));
    let turns = all.filter_map(|(list, pod)| {
        let validator = pod.validator;
        let need = needs.get(&validator.id).and_then(|needs| needs.first());
        let hold = rollout.holds.get(&validator.id);
        let wait = hold.map(|hold| &hold.wait).or(need.and_then(|need| need.wait.as_ref()));
        let is_free = need.is_some_and(|need| need.wait.is_none());
        let is_cure = is_free && !pod.presence.is_up() && (pod.needs_repair() || hold.is_none());
        let unreadable = || {
            need.and(snapshot.slots.get(&list.lease))
                .filter(|lease| !lease.readable)?;
            let message = format!(
                "the Lease {} cannot be read: delete it",
                labels::slots_lease_name(&list.lease)
            );
            Some(says(NeedsUser, RolloutStalled::TurnsUnreadable.into(), &message))
        };
        let condition = of_role(pod)
            .filter(|_| !is_cure)
            .or_else(unreadable)
            .or_else(|| of_person(snapshot, validator, wait?))
            .or_else(|| rollout.missed_holders.contains(&validator.id).then(unheard))
            .or_else(|| {
                Some(of_slot(
                    snapshot,
                    options,
                    pod,
                    find_slot(snapshot, validator)?,
                    is_cure,
                ))
            })
            .or_else(|| need.and_then(|_| of_wait(validator, wait, hold)))
            .or_else(|| of_end(pod))?;
        Some((
            validator.uid.clone(),
            RestartStatus {
                condition,
                may_fix_pod: is_cure,
            },
        ))
    });
    turns.collect()
}

pub(super) fn find_slot<'a>(snapshot: &'a Snapshot, validator: &Validator) -> Option<&'a Slot> {
    snapshot
        .slots
        .values()
        .flat_map(|lease| &lease.slots)
        .find(|slot| slot.uid == validator.uid)
}

/// Why the pod of a guest is to be replaced.
pub(crate) fn describe_cause(validator: &Validator) -> &'static str {
    if validator.is_outdated() {
        "its template changed"
    } else {
        "a restart was requested"
    }
}

/// The command that overrides each wait.
pub(super) fn delete_command(validator: &Validator) -> Option<String> {
    Some(format!(
        "kubectl delete pod {} --namespace {}",
        validator.pod.as_ref()?.name,
        validator.id.namespace
    ))
}

fn of_role(
    UserManagedPod {
        validator, node: guest, ..
    }: &UserManagedPod<'_>,
) -> Option<ConnectedCondition> {
    let new = guest.changed_role(validator.pod.as_ref())?;
    let change = match (guest.proven_role(), &new.key) {
        (None, Some(key)) => {
            format!("has the key {key}. The old one had another template, and no sidecar to tell its key")
        }
        (None, None) => "is a watcher. The old one had another template, and no sidecar to tell its role".to_owned(),
        (Some(old), _) if new.network != old.network => {
            format!("is on {}, and the old one was not", validator.network.display_name())
        }
        (Some(Role { key: Some(old), .. }), Some(new)) => format!("has the key {new}, and the old one had {old}"),
        (Some(_), Some(_)) => "is a validator, and the old one was a watcher".to_owned(),
        (Some(_), None) => "is a watcher, and the old one was a validator".to_owned(),
    };
    let why = format!("its new pod {change}. Roll the change back, or approve it");
    let wait = wait_for_annotation(
        &why,
        validator,
        labels::APPROVE_RESTART,
        &records::role_approval_hash(validator, &new),
    );
    Some(says(NeedsUser, "IdentityChanged", wait.reason()))
}

fn of_person(snapshot: &Snapshot, validator: &Validator, wait: &Wait) -> Option<ConnectedCondition> {
    let Wait::ForPerson(why) = wait else {
        return None;
    };
    let reason = wait_if_paused(snapshot, validator).map_or(UpdatePending::WaitsForPerson, |_| UpdatePending::Paused);
    Some(says(
        NeedsUser,
        reason.into(),
        &format!("{}; {why}", describe_cause(validator)),
    ))
}

fn of_slot(
    snapshot: &Snapshot,
    options: &Options,
    pod: &UserManagedPod<'_>,
    slot: &Slot,
    is_cure: bool,
) -> ConnectedCondition {
    let (now, is_deleted) = (snapshot.now, is_triggered(slot, pod.validator));
    let rolling = |message: &str| says(Waiting, UpdatePending::Rolling.into(), message);
    if !is_deleted && failed_recently(pod.validator, now) {
        return rolling(
            "its last slot ended unused, and it has a new one: its Events name what the API server refused",
        );
    }
    if !is_deleted || is_cure {
        return rolling(&format!(
            "{}, and its pod is being replaced",
            describe_cause(pod.validator)
        ));
    }
    if pod.presence.is_up() {
        return rolling(&format!(
            "its new pod is up, and keeps the slot for {} s",
            options.min_ready.as_secs()
        ));
    }
    // A repair keeps the deadline of the slot for other groups, and needs a person only after its own.
    if deadline(slot, snapshot, options) > now || !is_past(slot.since, options.rollout_deadline, now) {
        return rolling(
            "its new pod does not follow the ledger yet, and the others wait. If it stays so, roll the change back",
        );
    }
    let message = "its new pod has not followed the ledger within the deadline, and the others wait: roll the change back, or \
                   correct it";
    says(NeedsUser, RolloutStalled::DeadlineExceeded.into(), message)
}

fn unheard() -> ConnectedCondition {
    let message = "its new pod follows the ledger, but the others do not hear its votes, and wait. If it stays so, roll the change back";
    says(Waiting, UpdatePending::Rolling.into(), message)
}

fn of_wait(validator: &Validator, wait: Option<&Wait>, hold: Option<&Hold>) -> Option<ConnectedCondition> {
    let mut message = format!(
        "{}; {}",
        describe_cause(validator),
        wait.map_or("it waits for its slot", Wait::reason)
    );
    let has_command =
        hold.is_some_and(|hold| matches!(hold.remedy, Remedy::InMessage | Remedy::Override | Remedy::Approval(_)));
    if !has_command {
        message += &format!("; to replace it anyway: {}", delete_command(validator)?);
    }
    Some(says(Waiting, UpdatePending::WaitsForTurn.into(), &message))
}

fn of_end(pod: &UserManagedPod<'_>) -> Option<ConnectedCondition> {
    let message = "its protection ends once each pod of its StatefulSet has the new template";
    matches!(pod.node.stateful_set.protection, Some(Protection::Ending(_))).then(|| says(Waiting, "Leaving", message))
}
