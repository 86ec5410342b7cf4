//! The events of a history, and the repair at its end.

use proptest::prelude::*;
use serde_json::json;

use super::groups::{NAMESPACES, in_two_namespaces};
use super::world::Version::{Good, Mute};
use super::world::{Millis, World, time};
use crate::labels;

/// An event in a history; numbers count the existing validators.
#[derive(Clone, Debug)]
pub(super) enum RandomEvent {
    Join,
    Suspend(usize),
    Resume(usize),
    Delete(usize),
    ChangePort(usize),
    NewVersion(usize),
    /// A version that never votes.
    BadVersion(usize),
    /// The validator never votes again.
    Break(usize),
    /// Its container crashes repeatedly: how long it runs each time, and for how long this lasts.
    Crash(usize, Millis, Millis),
    LosePod(usize),
    /// Its pod is lost, and no machine takes the next one.
    LoseMachine(usize),
    LoseAll,
    /// A policy refuses every change of its pod template.
    Refuse(usize),
    /// A user deletes its StatefulSet.
    LoseWorkload(usize),
    Flap(usize),
    Pause(usize),
    Unpause(usize),
    PauseAll,
    UnpauseAll,
    DeleteList,
    EditList(Edit),
    /// A user replaces a list by their own ConfigMap.
    TakeList,
}

/// An edit of a list by a user.
#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Broken,
    Shortened,
    OfTheFuture,
}

pub(super) fn random_event() -> impl Strategy<Value = RandomEvent> {
    let who = || 0..8usize;
    let runs = prop_oneof![Just(300), Just(1_500), Just(3_000)];
    let span = prop_oneof![2 => Just(60_000), 1 => Just(Millis::MAX)];
    let edit = prop_oneof![Just(Edit::Broken), Just(Edit::Shortened), Just(Edit::OfTheFuture)];
    prop_oneof![
        3 => Just(RandomEvent::Join),
        2 => who().prop_map(RandomEvent::Suspend),
        2 => who().prop_map(RandomEvent::Resume),
        2 => who().prop_map(RandomEvent::Delete),
        1 => who().prop_map(RandomEvent::ChangePort),
        2 => who().prop_map(RandomEvent::NewVersion),
        1 => who().prop_map(RandomEvent::BadVersion),
        1 => who().prop_map(RandomEvent::Break),
        2 => (who(), runs, span).prop_map(|(index, runs, span)| RandomEvent::Crash(index, runs, span)),
        4 => who().prop_map(RandomEvent::LosePod),
        1 => who().prop_map(RandomEvent::LoseMachine),
        2 => Just(RandomEvent::LoseAll),
        1 => who().prop_map(RandomEvent::Refuse),
        1 => who().prop_map(RandomEvent::LoseWorkload),
        2 => who().prop_map(RandomEvent::Flap),
        1 => who().prop_map(RandomEvent::Pause),
        1 => who().prop_map(RandomEvent::Unpause),
        1 => Just(RandomEvent::PauseAll),
        1 => Just(RandomEvent::UnpauseAll),
        1 => Just(RandomEvent::DeleteList),
        2 => edit.prop_map(RandomEvent::EditList),
        1 => Just(RandomEvent::TakeList),
    ]
}

/// Which validators differ from the others.
#[derive(Clone, Copy, Debug)]
pub(super) struct Population {
    /// The second cannot report what it loaded.
    pub(super) has_unreporting_pod: bool,
    /// The third has a StatefulSet that the operator does not manage.
    pub(super) has_foreign_set: bool,
    pub(super) two_namespaces: bool,
    pub(super) second_network: SecondNetwork,
}

/// Whether every third validator belongs to another network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecondNetwork {
    No,
    /// It does and names the same ConfigMap.
    SameList,
    /// It does and names another ConfigMap.
    OwnList,
}

impl Population {
    /// Adds a validator.
    pub(super) fn join(self, world: &mut World) {
        let index = world.releases.len();
        world.join(|values| {
            if self.two_namespaces {
                in_two_namespaces(values);
            }
            if index % 3 == 1 && self.second_network != SecondNetwork::No {
                values.network = "Another Network ; 2026";
                if self.second_network == SecondNetwork::OwnList {
                    values.list = "stellar-peers-b";
                }
            }
        });
        world.reconcile_changed();
        if index == 1 && self.has_unreporting_pod {
            world.patch_set(
                index,
                &json!({ "spec": { "template": { "spec": { "initContainers": null } } } }),
            );
        }
        if index == 2 && self.has_foreign_set {
            world.patch_set(
                index,
                &json!({ "metadata": { "labels": { labels::MANAGED_BY: "another" } } }),
            );
        }
    }
}

impl RandomEvent {
    /// Whether it can be a reason to restart the validator with this index, among so many.
    pub(super) fn concerns(&self, index: usize, count: usize) -> bool {
        use RandomEvent::*;
        match *self {
            NewVersion(one) | BadVersion(one) => one % count == index,
            Break(_) | Crash(..) | Refuse(_) | Flap(_) | Pause(_) | Unpause(_) | PauseAll | UnpauseAll => false,
            // Several lost pods in a row may split the group.
            _ => true,
        }
    }
}

impl World {
    pub(super) fn apply_random_event(&mut self, happening: &RandomEvent, cast: Population) {
        let (count, now) = (self.releases.len(), self.now);
        match *happening {
            RandomEvent::Join if count < 8 => cast.join(self),
            RandomEvent::Join => {}
            RandomEvent::Suspend(index) => self.suspend(index % count),
            RandomEvent::Resume(index) => {
                self.upgrade(index % count, |values| (values.exists, values.replicas) = (true, 1));
            }
            RandomEvent::Delete(index) => self.upgrade(index % count, |values| values.exists = false),
            RandomEvent::ChangePort(index) => self.upgrade(index % count, |values| {
                values.port = if values.port == 11625 { 11700 } else { 11625 }
            }),
            RandomEvent::NewVersion(index) => {
                self.upgrade(index % count, |values| values.version = Good(now.try_into().unwrap()));
            }
            RandomEvent::BadVersion(index) => self.upgrade(index % count, |values| values.version = Mute),
            RandomEvent::Break(index) => self.host(index % count).broken = true,
            RandomEvent::Crash(index, runs, span) => self.crash(index % count, span, runs),
            RandomEvent::LosePod(index) => self.kill_pod(index % count),
            RandomEvent::LoseMachine(index) => {
                self.host(index % count).no_machine = true;
                self.kill_pod(index % count);
            }
            RandomEvent::LoseAll => self.cut_the_power(),
            RandomEvent::Refuse(index) => self.host(index % count).refused = true,
            RandomEvent::LoseWorkload(index) => self.delete_set(index % count),
            RandomEvent::Flap(index) => self.host(index % count).unready_until = now + 20_000,
            RandomEvent::Pause(index) => self.annotate(index % count, labels::PAUSE_RESTARTS, &json!("true")),
            RandomEvent::Unpause(index) => self.annotate(index % count, labels::PAUSE_RESTARTS, &json!(null)),
            RandomEvent::PauseAll => self.paused_namespaces = NAMESPACES.map(str::to_owned).into(),
            RandomEvent::UnpauseAll => self.paused_namespaces.clear(),
            RandomEvent::DeleteList => self.api.lists.retain(|_| false),
            RandomEvent::EditList(Edit::Broken) => self.break_list(),
            RandomEvent::EditList(Edit::Shortened) => {
                self.edit_list("stellar", |list| list.members.truncate(list.members.len() / 2));
            }
            RandomEvent::EditList(Edit::OfTheFuture) => {
                self.edit_list("stellar", |list| list.version = "2100-01-01T00:00:00Z".parse().unwrap());
            }
            RandomEvent::TakeList => {
                if let Some((id, _)) = self.api.lists.all.pop_first() {
                    self.api.lists.create(&id, json!({ "data": { "mine": "" } }), time(now));
                }
            }
        }
    }

    /// Repairs what only users can repair.
    pub(super) fn heal(&mut self) {
        for place in self.hosts.values_mut() {
            (place.broken, place.no_machine, place.refused) = (false, false, false);
            if let Some(crash) = &mut place.crash {
                crash.until = crash.until.min(self.now);
            }
        }
        for index in 0..self.releases.len() {
            self.annotate(index, labels::PAUSE_RESTARTS, &json!(null));
            if self.releases[index].version == Mute {
                self.upgrade(index, |values| values.version = Good(1));
            }
        }
        self.paused_namespaces.clear();
        self.api.lists.retain(|list| list.label(labels::MANAGED_BY).is_some());
    }
}
