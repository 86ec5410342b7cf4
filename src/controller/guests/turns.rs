//! Where each guest whose pod the operator deletes stands in its rollout, and the way out of each wait.

use std::collections::BTreeMap;

use super::condition::{GuestCondition, says};
use super::records;
use crate::controller::model::conditions::{RolloutStalled, UpdatePending};
use crate::controller::model::guest::{Protection, Role};
use crate::controller::model::options::Options;
use crate::controller::model::severity::Severity::{NeedsPerson, Waiting};
use crate::controller::model::snapshot::{Slot, Snapshot, Validator};
use crate::controller::model::times::is_past;
use crate::controller::rollout::gate::{Hold, WayOut};
use crate::controller::rollout::guest_pods::{GuestPod, GuestPods};
use crate::controller::rollout::plan::RolloutPlan;
use crate::controller::rollout::progress::{deadline, failed_lately, is_triggered};
use crate::controller::rollout::wait::{Need, Wait, annotation, pause};
use crate::labels;
use crate::peers::NodeId;

#[derive(Debug)]
pub(crate) struct Turn {
    pub(super) condition: GuestCondition,
    /// Whether its pod is about to get a template that may end its faults.
    pub(super) is_cure: bool,
}

/// The turn of each guest that has one, by uid.
pub(crate) fn plan(
    snapshot: &Snapshot,
    options: &Options,
    pods: &GuestPods<'_>,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    rollout: &RolloutPlan,
) -> BTreeMap<String, Turn> {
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
            Some(says(NeedsPerson, RolloutStalled::TurnsUnreadable.into(), &message))
        };
        let condition = of_role(pod)
            .filter(|_| !is_cure)
            .or_else(unreadable)
            .or_else(|| of_person(snapshot, validator, wait?))
            .or_else(|| rollout.unheard.contains(&validator.id).then(unheard))
            .or_else(|| Some(of_slot(snapshot, options, pod, slot_of(snapshot, validator)?, is_cure)))
            .or_else(|| need.and_then(|_| of_wait(validator, wait, hold)))
            .or_else(|| of_end(pod))?;
        Some((validator.uid.clone(), Turn { condition, is_cure }))
    });
    turns.collect()
}

pub(super) fn slot_of<'a>(snapshot: &'a Snapshot, validator: &Validator) -> Option<&'a Slot> {
    snapshot
        .slots
        .values()
        .flat_map(|lease| &lease.slots)
        .find(|slot| slot.uid == validator.uid)
}

/// Why the pod of a guest is to be replaced.
pub(crate) fn cause(validator: &Validator) -> &'static str {
    if validator.is_outdated() {
        "its template changed"
    } else {
        "a restart was requested"
    }
}

/// The command that overrides each wait.
pub(super) fn deletion(validator: &Validator) -> Option<String> {
    Some(format!(
        "kubectl delete pod {} --namespace {}",
        validator.pod.as_ref()?.name,
        validator.id.namespace
    ))
}

fn of_role(GuestPod { validator, guest, .. }: &GuestPod<'_>) -> Option<GuestCondition> {
    let new = guest.new_role(validator.pod.as_ref())?;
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
    let wait = annotation(
        &why,
        validator,
        labels::APPROVE_RESTART,
        &records::approval(validator, &new),
    );
    Some(says(NeedsPerson, "IdentityChanged", wait.reason()))
}

fn of_person(snapshot: &Snapshot, validator: &Validator, wait: &Wait) -> Option<GuestCondition> {
    let Wait::ForPerson(why) = wait else {
        return None;
    };
    let reason = pause(snapshot, validator).map_or(UpdatePending::WaitsForPerson, |_| UpdatePending::Paused);
    Some(says(
        NeedsPerson,
        reason.into(),
        &format!("{}; {why}", cause(validator)),
    ))
}

fn of_slot(snapshot: &Snapshot, options: &Options, pod: &GuestPod<'_>, slot: &Slot, is_cure: bool) -> GuestCondition {
    let (now, is_deleted) = (snapshot.now, is_triggered(slot, pod.validator));
    let rolling = |message: &str| says(Waiting, UpdatePending::Rolling.into(), message);
    if !is_deleted && failed_lately(pod.validator, now) {
        return rolling(
            "its last slot ended unused, and it has a new one: its Events name what the API server refused",
        );
    }
    if !is_deleted || is_cure {
        return rolling(&format!("{}, and its pod is being replaced", cause(pod.validator)));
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
    says(NeedsPerson, RolloutStalled::DeadlineExceeded.into(), message)
}

fn unheard() -> GuestCondition {
    let message = "its new pod follows the ledger, but the others do not hear its votes, and wait. If it stays so, roll the change back";
    says(Waiting, UpdatePending::Rolling.into(), message)
}

fn of_wait(validator: &Validator, wait: Option<&Wait>, hold: Option<&Hold>) -> Option<GuestCondition> {
    let mut message = format!(
        "{}; {}",
        cause(validator),
        wait.map_or("it waits for its slot", Wait::reason)
    );
    let has_command =
        hold.is_some_and(|hold| matches!(hold.way_out, WayOut::Named | WayOut::Override | WayOut::Approval(_)));
    if !has_command {
        message += &format!("; to replace it anyway: {}", deletion(validator)?);
    }
    Some(says(Waiting, UpdatePending::WaitsForTurn.into(), &message))
}

fn of_end(pod: &GuestPod<'_>) -> Option<GuestCondition> {
    let message = "its protection ends once each pod of its StatefulSet has the new template";
    matches!(pod.guest.set.protection, Some(Protection::Ends(_))).then(|| says(Waiting, "Leaving", message))
}
