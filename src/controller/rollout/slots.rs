//! Gives a slot to each validator that the gate lets stop, and ends it when the validator is back (rule R3).
//!
//! Pure. The operator takes and frees a slot by writing the network's Lease. It uses a slot (a [`Step`]) only after it
//! has read the slot from that Lease.

mod deletions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;

use super::gate::{Gate, Hold, Remedy};
use super::guard::Guard;
use super::needs::{Need, Wait};
use super::observers::VoteStatus;
use super::plan::{PlannedSlots, RolloutPlan, SlotPlan, Step};
use super::progress::{
    awaits_manual_restart, deadline, is_done, is_triggered, mark_as_voting, recently_returned_slot, recently_served,
    serves_without_voting,
};
use super::record;
use super::user_managed_pods::UserManagedPod;
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{Cause, ListId, Slot, SlotLease, Snapshot, Validator, Workload};
use crate::controller::model::times::{is_credible, is_past, later};
use crate::controller::model::user_managed::Availability;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::groups::Group;
use crate::peers::NodeId;
use crate::util::shared::Shared;

/// How long the operator tries to use a slot. A write that the API server refuses for so long – a policy, a quota,
/// another program's object – needs a person. No pod is down for it, so the other validators go on.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(60);

/// Plans the slots of one network.
///
/// `network` is its short hash, `groups` are all groups, and `needs` are those of all validators.
pub fn plan(
    snapshot: &Snapshot,
    options: &Options,
    network: &str,
    lease: &SlotLease,
    groups: &[Group<'_>],
    needs: &BTreeMap<NodeId, Vec<Need>>,
    _guard: &Guard<'_>,
) -> SlotPlan {
    let mut observed = Observed::from(snapshot.clone());
    observed.snapshot.slots.insert(network.to_owned(), lease.clone());
    // The caller may write no budgets.
    observed.snapshot.budgets.clear();
    let gate = Gate::new(&observed, &observed.snapshot, options, groups);
    plan_with_gate(&gate, network, lease, needs, &mut RolloutPlan::default())
}

/// The same. It adds to `rollout` what the released plan has no room for.
pub(crate) fn plan_with_gate(
    gate: &Gate<'_>,
    network: &str,
    lease: &SlotLease,
    needs: &BTreeMap<NodeId, Vec<Need>>,
    rollout: &mut RolloutPlan,
) -> SlotPlan {
    if !lease.readable {
        return SlotPlan::default();
    }
    let (snapshot, options, groups) = (gate.snapshot, gate.options, gate.groups);
    let mut planner = Planner {
        gate,
        snapshot,
        options,
        network,
        groups,
        needs,
        served: recently_served(&lease.served, snapshot.now),
        plan: SlotPlan::default(),
        rollout,
    };
    let mut kept: Vec<Slot> = Vec::new();
    for slot in &lease.slots {
        match planner.judge(slot, &lease.slots) {
            Some(slot) => {
                if let Some(why) = gate.halt_warning(&slot, &lease.slots) {
                    planner.plan.halting.insert(slot.node.clone(), why);
                }
                kept.push(slot);
            }
            None => planner.record_served(&slot.node),
        }
    }
    planner.give(&mut kept);
    let is_record_new = planner.update_record(&kept);
    let joined = joined_lists(network, groups);
    // The age of the Lease limits how long others wait for a pod that may go down. So a missing Lease is created for
    // that.
    let of_network = |validator: &&Shared<Validator>| validator.network.short_hash() == network;
    let mut all = snapshot.validators.iter().filter(of_network);
    let is_missed = lease.resource_version.is_none()
        && !planner.plan.waiting.is_empty()
        && all.any(|validator| validator.is_about_to_go());
    let age = lease.created.map(|created| later(created, options.rollout_deadline));
    age.into_iter().for_each(|end| planner.wake_at(end));
    if kept != lease.slots || joined != lease.joined || is_missed || is_record_new {
        planner.plan.write = Some(PlannedSlots {
            slots: kept,
            served: planner.served,
            joined,
        });
    }
    planner.plan
}

/// The lists of one network that are joined across namespaces.
fn joined_lists(network: &str, groups: &[Group<'_>]) -> BTreeSet<(ListId, ListId)> {
    let of_network = groups.iter().filter(|group| group.network.short_hash() == network);
    let pairs = of_network.flat_map(|group| group.joined.iter().map(|other| (&group.id, *other)));
    pairs
        .map(|(one, other)| (one.min(other).clone(), one.max(other).clone()))
        .collect()
}

struct Planner<'a, 'b> {
    gate: &'a Gate<'b>,
    snapshot: &'a Snapshot,
    options: &'a Options,
    network: &'a str,
    groups: &'a [Group<'a>],
    needs: &'a BTreeMap<NodeId, Vec<Need>>,
    /// When each namespace last got or ended a slot.
    served: BTreeMap<String, Timestamp>,
    plan: SlotPlan,
    rollout: &'a mut RolloutPlan,
}

impl<'a> Planner<'a, '_> {
    /// Records that a namespace had a slot now.
    fn record_served(&mut self, node: &NodeId) {
        self.served.insert(node.namespace.clone(), self.snapshot.now);
    }

    /// Plans the record for these slots. Returns whether the Lease must be written for it.
    fn update_record(&mut self, slots: &[Slot]) -> bool {
        let next = record::next(self.gate, self.network, slots, self.needs);
        for changed in &next.changed {
            if let record::Outcome::ProvenAt(time) = record::outcome(self.gate, changed) {
                self.wake_at(time);
            }
        }
        let is_new = match self.gate.observed.rollouts.get(self.network) {
            Some(Some(stored)) => *stored != next,
            // The released snapshot has the slots without their record.
            None if self.snapshot.slots.contains_key(self.network) => false,
            Some(None) | None => !next.is_empty(),
        };
        self.rollout.records.insert(self.network.to_owned(), next);
        is_new
    }

    /// The next state of a slot; `None` if it has ended.
    fn judge(&mut self, slot: &Slot, all: &[Slot]) -> Option<Slot> {
        if self.snapshot.unreadable.contains(&slot.node) {
            self.watch_deadline(slot);
            return Some(slot.clone());
        }
        let validator = self.gate.holder(slot).filter(|validator| validator.is_wanted())?;
        let Some(workload) = &validator.workload else {
            self.watch_deadline(slot);
            return Some(slot.clone());
        };
        if workload.given_back == Some(slot.since) {
            return None;
        }
        let triggered = is_triggered(slot, validator);
        // The holder began to vote after it got its slot. The others depend on it from now on, so the slot must record
        // that before the pod goes down.
        if let Some(slot) = mark_as_voting(slot, validator, triggered) {
            self.watch_deadline(&slot);
            return Some(slot);
        }
        if !triggered {
            return self.judge_unused(slot, validator, workload, all);
        }
        match self.gate.user_managed.holder(slot) {
            Some(guest) => self.advance_after_deletion(slot, guest),
            None => self.judge_used(slot, validator, workload),
        }
    }

    /// An unused slot: the next write. That is its restart; or its return, if the reason or the permission is gone, or
    /// the API server refuses the restart for too long.
    fn judge_unused(&mut self, slot: &Slot, validator: &Validator, workload: &Workload, all: &[Slot]) -> Option<Slot> {
        let end = later(slot.since, UNUSED_TIMEOUT);
        if end > self.snapshot.now && self.use_or_keep(slot, validator, all) {
            self.wake_at(end);
        } else if workload.ours {
            self.plan.steps.push(Step::GiveBack(slot.clone()));
        } else {
            return None;
        }
        self.watch_deadline(slot);
        Some(slot.clone())
    }

    /// A slot in use. It ends when the holder is back in its previous state, and restarts if its spec is reverted.
    fn judge_used(&mut self, slot: &Slot, validator: &Validator, workload: &Workload) -> Option<Slot> {
        let is_back = is_done(slot, validator, self.snapshot.now, self.options)
            && self.is_heard_long_enough(slot, validator)
            && !self.waits_for_uploads(validator);
        // A StatefulSet that is no longer ours is no concern of the slot.
        if !workload.ours
            || is_back
            || awaits_manual_restart(slot, validator, self.snapshot.now, self.options)
            || self.waits_for_links(slot, validator)
            || self.waits_for_templates(slot, validator)
        {
            return None;
        }
        let pod = validator.pod.as_ref();
        let voting_since = pod.and_then(|pod| pod.voting_since);
        // A revert of a version that never votes uses the same slot.
        if (voting_since.is_none() || self.is_unheard(validator))
            && let Some(need) = self.ready_need(validator, Cause::SpecChanged)
            && self.may_take_template(slot, validator, need)
        {
            return Some(self.renewed(slot, validator, need));
        }
        if serves_without_voting(slot, validator)
            && let Some(need) = self.ready_need(validator, Cause::NotLinked)
        {
            return Some(self.renewed(slot, validator, need));
        }
        let kept = pod.filter(|pod| voting_since.is_none() && !workload.waits_for_person && workload.is_outdated(pod));
        if let Some(pod) = kept {
            self.plan.steps.push(Step::DeletePod {
                node: validator.id.clone(),
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                resource_version: pod.resource_version.clone(),
            });
        }
        if let Some(since) = voting_since {
            self.wake_at(later(since, self.options.min_ready));
            let seen = pod.and_then(|pod| pod.voted_for).unwrap_or_default();
            self.wake_at(later(self.snapshot.now, self.options.min_ready.saturating_sub(seen)));
        }
        self.watch_deadline(slot);
        Some(slot.clone())
    }

    /// Whether a slot may go on with a changed template. The gate asks less of a restart for peers or a generated quorum set,
    /// and each restarted pod is silent at first. So that silence lets no waiting template in.
    fn may_take_template(&mut self, slot: &Slot, holder: &Validator, need: &Need) -> bool {
        if slot.voting && slot.cause != Cause::SpecChanged {
            self.wake_at(later(slot.since, self.options.propagation));
            if !is_past(slot.since, self.options.propagation, self.snapshot.now) {
                return false;
            }
        }
        !self.gate.is_blocked_by_failed_change(holder, need, self.network)
    }

    /// Whether the holder still owes its archive a checkpoint. A changed spec may be what repairs its uploads, and needs
    /// a new slot.
    fn waits_for_uploads(&self, holder: &Validator) -> bool {
        self.gate.organisations.has_pending_uploads(holder) && self.ready_need(holder, Cause::SpecChanged).is_none()
    }

    /// Whether the others miss the votes of a validator that says that it votes. A slow one does so for a while.
    fn is_unheard(&self, holder: &Validator) -> bool {
        holder.is_voting() && self.gate.vote_status(&holder.list, holder.public_key.as_deref()) == VoteStatus::Missing
    }

    /// Whether the others have heard the holder throughout `--min-ready`, as far as they tell.
    fn is_heard_long_enough(&mut self, slot: &Slot, holder: &Validator) -> bool {
        if !slot.voting || !holder.is_voting() {
            return true;
        }
        let (now, min_ready) = (self.snapshot.now, self.options.min_ready);
        match self.gate.vote_status(&holder.list, holder.public_key.as_deref()) {
            VoteStatus::Unknown => true,
            VoteStatus::Missing => {
                self.rollout.missed_holders.insert(holder.id.clone());
                false
            }
            VoteStatus::ReceivedSince(since) => {
                self.wake_at(later(since, min_ready));
                is_past(since, min_ready, now) || !is_credible(since, now)
            }
        }
    }

    /// Whether the holder's new pod serves and cannot vote until other members of its split group are linked. The slot
    /// then ends. The holder counts as a member that does not vote, so no other voting member goes down meanwhile.
    fn waits_for_links(&self, slot: &Slot, validator: &Validator) -> bool {
        let group = self.groups.iter().find(|group| group.id == slot.group);
        let may_be_linked =
            |other: &Validator| !other.is_voting() && self.ready_need(other, Cause::NotLinked).is_some();
        let mut all = group
            .iter()
            .flat_map(|group| group.validators.iter().chain(&group.remote_members));
        serves_without_voting(slot, validator) && all.any(|other| other.uid != validator.uid && may_be_linked(other))
    }

    /// Whether the holder's new pod serves and cannot vote until others of its halted group have their new templates: new quorum
    /// sets, or the correction of a failed change. The slot then ends, as it does for links. The holder first gets the
    /// propagation time, because a network without a validator to spare also halts during an ordinary restart.
    fn waits_for_templates(&mut self, slot: &Slot, validator: &Validator) -> bool {
        let group = self.groups.iter().find(|group| group.id == slot.group);
        let mut all = group
            .iter()
            .flat_map(|group| group.validators.iter().chain(&group.remote_members));
        let tries_a_change = slot.began.is_none()
            && record::changed_validators(self.gate).any(|changed| record::is_in_slot(&changed, &[slot]));
        // A validator that got its template while it was suspended is not on record.
        let is_overdue = deadline(slot, self.snapshot, self.options) <= self.snapshot.now;
        let awaits_its_template = |other: &&Validator| {
            let is_older = other.pod.as_ref().is_some_and(|pod| pod.has_older_quorum_set);
            let is_on_record = record::changed_validators(self.gate).any(|changed| changed.node == other.id);
            let may_have_failed = !tries_a_change && (is_on_record || is_overdue);
            (is_older || may_have_failed)
                && other.uid != validator.uid
                && self.ready_need(other, Cause::SpecChanged).is_some()
        };
        let waits = serves_without_voting(slot, validator)
            && !all.clone().any(|other| other.is_voting())
            && all.any(awaits_its_template);
        if !waits {
            return false;
        }
        let Some(started) = validator.pod.as_ref().and_then(|pod| pod.started) else {
            return false;
        };
        self.wake_at(later(started, self.options.propagation));
        is_past(started, self.options.propagation, self.snapshot.now)
    }

    /// The need of a validator with this cause, if it waits for nothing.
    fn ready_need(&self, validator: &Validator, cause: Cause) -> Option<&'a Need> {
        let mut needs = self.needs.get(&validator.id)?.iter();
        needs.find(|need| need.cause == cause && need.wait.is_none())
    }

    /// Plans the restart in an unused slot, if the gate allows it. Returns false if its reason or its permission is gone.
    fn use_or_keep(&mut self, slot: &Slot, validator: &Validator, all: &[Slot]) -> bool {
        let Some(need) = self.ready_need(validator, slot.cause) else {
            return false;
        };
        if slot.cause == Cause::SpecChanged && slot.spec_hash != validator.spec_hash {
            return false;
        }
        let others: Vec<&Slot> = all.iter().filter(|other| other.uid != slot.uid).collect();
        // The holder stopped earlier in this slot, and the others may be down because of it.
        let is_down = |pod: UserManagedPod<'_>| !pod.presence.is_up() && !pod.may_vote_as_before();
        let has_stopped = slot.began.is_some() && self.user_managed_pod(validator).is_some_and(is_down);
        if !has_stopped && let Some(hold) = self.gate.check_restart(validator, need, self.network, &others) {
            let keeps_slot = hold.remedy == Remedy::WaitBriefly;
            self.hold(validator, hold);
            return keeps_slot;
        }
        self.plan.steps.push(match slot.cause {
            Cause::SpecChanged => Step::ApplyTemplate(slot.clone()),
            Cause::PeersChanged | Cause::NotLinked => Step::Restart(slot.clone()),
        });
        true
    }

    /// Gives new slots, as many as the gate allows.
    fn give(&mut self, slots: &mut Vec<Slot>) {
        for validator in self.candidates() {
            if slots.iter().any(|slot| slot.uid == validator.uid) {
                continue;
            }
            let others: Vec<&Slot> = slots.iter().collect();
            if let Some(need) = self.first_that_may_go(validator, &others) {
                self.record_served(&validator.id);
                slots.push(self.slot_for(validator, validator.list.clone(), need));
            }
        }
    }

    /// The first need of a validator that waits for nothing. Without one, it notes what the most urgent need waits for.
    fn first_that_may_go(&mut self, validator: &Validator, others: &[&Slot]) -> Option<&'a Need> {
        let (mut own_wait, mut hold) = (None, None);
        for need in self.needs.get(&validator.id)? {
            if let Some(wait) = &need.wait {
                self.wake_for(wait);
                own_wait.get_or_insert(wait);
            } else if let Some(held) = self.gate.check_restart(validator, need, self.network, others) {
                self.wake_for(&held.wait);
                // A program that asks no pod would let this need pass without its veto.
                let veto = held.veto.clone();
                let first: &mut Hold = hold.get_or_insert(held);
                first.veto = first.veto.take().or(veto);
            } else {
                return Some(need);
            }
        }
        let wait = hold.as_ref().map(|hold| &hold.wait).or(own_wait)?;
        self.plan.waiting.insert(validator.id.clone(), wait.reason().to_owned());
        self.hold(validator, hold?);
        None
    }

    fn hold(&mut self, validator: &Validator, hold: Hold) {
        self.wake_for(&hold.wait);
        self.rollout.holds.insert(validator.id.clone(), hold);
    }

    /// The validators of this network that need a restart, in the order in which they may get one.
    /// First those that returned no slot lately, so that a restart that the API server refuses does not take every
    /// slot. Then the namespace whose last slot is the longest ago, so that no tenant takes every slot by asking again.
    /// Within it, validators that do not vote come first: they cost no quorum.
    fn candidates(&self) -> Vec<&'a Validator> {
        let mut candidates = self.user_managed_candidates();
        for group in self.groups {
            let all = group.validators.iter().chain(&group.other_network).copied();
            let own = all.filter(|validator| {
                validator.network.short_hash() == self.network && self.needs.contains_key(&validator.id)
            });
            candidates.extend(own.filter(|validator| self.user_managed_pod(validator).is_none()));
        }
        candidates.sort_by_cached_key(|validator| {
            let given_back = recently_returned_slot(validator, self.snapshot.now);
            let served = self.served.get(&validator.id.namespace);
            (given_back, served, validator.is_voting(), &validator.id)
        });
        candidates
    }

    /// Continues the holder's slot for another need. The others still miss the holder, and the deadline stays.
    fn renewed(&mut self, slot: &Slot, validator: &Validator, need: &Need) -> Slot {
        let renewed = Slot {
            voting: slot.voting,
            began: Some(slot.began()),
            ..self.slot_for(validator, slot.group.clone(), need)
        };
        self.watch_deadline(&renewed);
        renewed
    }

    fn slot_for(&self, validator: &Validator, group: ListId, need: &Need) -> Slot {
        Slot {
            node: validator.id.clone(),
            uid: validator.uid.clone(),
            group,
            since: self.snapshot.now,
            began: None,
            cause: need.cause,
            spec_hash: if need.cause == Cause::SpecChanged {
                validator.spec_hash.clone()
            } else {
                None
            },
            pod_uid: validator.pod.as_ref().map(|pod| pod.uid.clone()),
            voting: self
                .user_managed_pod(validator)
                .map_or(validator.is_voting(), |guest| guest.presence != Availability::Down),
        }
    }

    fn watch_deadline(&mut self, slot: &Slot) {
        let end = deadline(slot, self.snapshot, self.options);
        if end <= self.snapshot.now {
            self.plan.stalled.insert(slot.group.clone(), slot.node.clone());
        } else {
            self.wake_at(end);
        }
    }

    fn wake_for(&mut self, wait: &Wait) {
        if let Wait::Until(time, _) = wait {
            self.wake_at(*time);
        }
    }

    fn wake_at(&mut self, time: Timestamp) {
        if time > self.snapshot.now {
            self.plan.wake = Some(self.plan.wake.map_or(time, |wake| wake.min(time)));
        }
    }
}
