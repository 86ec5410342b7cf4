//! Generates random user actions and failures for the property tests, and applies them to the simulated cluster.
//!
//! After a sequence of events, [`World::heal`] undoes the faults that only a user can fix, so that the test can check
//! that the cluster converges.
//!
//! A validator's *host* holds the faults that outlive its pods.

use proptest::prelude::*;
use serde_json::json;

use super::groups::{NAMESPACES, in_two_namespaces};
use super::world::Version::{Good, NeverVotes};
use super::world::{Millis, World, time};
use crate::labels;

/// The maximum number of validators in a test.
pub(super) const MAX_VALIDATORS: usize = 8;

/// A user action or a failure. A `usize` selects the affected validator, modulo the number of validators.
#[derive(Clone, Debug)]
pub(super) enum RandomEvent {
    Join,
    Suspend(usize),
    Resume(usize),
    Delete(usize),
    ChangePort(usize),
    NewVersion(usize),
    /// The validator gets a version that never votes.
    BadVersion(usize),
    /// The validator never votes again.
    Break(usize),
    /// The container enters a crash loop. The times are the uptime before each crash, and the duration of the loop.
    Crash(usize, Millis, Millis),
    LosePod(usize),
    /// The pod is lost, and its replacement cannot be scheduled.
    LoseMachine(usize),
    /// Every pod is lost at once.
    LoseAll,
    /// An admission policy starts refusing all changes to the validator's pod template.
    Refuse(usize),
    /// The user deletes the validator's StatefulSet.
    DeleteStatefulSet(usize),
    /// The pod is not Ready for 20 seconds.
    Flap(usize),
    Pause(usize),
    Unpause(usize),
    PauseAll,
    UnpauseAll,
    DeleteList,
    EditList(Edit),
    /// The user replaces a peer list with an unrelated ConfigMap of the same name.
    TakeList,
}

/// A manual edit of a peer list.
#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Broken,
    /// Removes half of the members.
    Shortened,
    /// Sets the list's version to a time far in the future.
    DatedInFuture,
}

fn any_validator() -> std::ops::Range<usize> {
    0..MAX_VALIDATORS
}

pub(super) fn random_event() -> impl Strategy<Value = RandomEvent> {
    let uptime = prop_oneof![Just(300), Just(1_500), Just(3_000)];
    let duration = prop_oneof![2 => Just(60_000), 1 => Just(Millis::MAX)];
    let edit = prop_oneof![Just(Edit::Broken), Just(Edit::Shortened), Just(Edit::DatedInFuture)];

    prop_oneof![
        3 => Just(RandomEvent::Join),
        2 => any_validator().prop_map(RandomEvent::Suspend),
        2 => any_validator().prop_map(RandomEvent::Resume),
        2 => any_validator().prop_map(RandomEvent::Delete),
        1 => any_validator().prop_map(RandomEvent::ChangePort),
        2 => any_validator().prop_map(RandomEvent::NewVersion),
        1 => any_validator().prop_map(RandomEvent::BadVersion),
        1 => any_validator().prop_map(RandomEvent::Break),
        2 => (any_validator(), uptime, duration)
            .prop_map(|(index, uptime, duration)| RandomEvent::Crash(index, uptime, duration)),
        4 => any_validator().prop_map(RandomEvent::LosePod),
        1 => any_validator().prop_map(RandomEvent::LoseMachine),
        2 => Just(RandomEvent::LoseAll),
        1 => any_validator().prop_map(RandomEvent::Refuse),
        1 => any_validator().prop_map(RandomEvent::DeleteStatefulSet),
        2 => any_validator().prop_map(RandomEvent::Flap),
        1 => any_validator().prop_map(RandomEvent::Pause),
        1 => any_validator().prop_map(RandomEvent::Unpause),
        1 => Just(RandomEvent::PauseAll),
        1 => Just(RandomEvent::UnpauseAll),
        1 => Just(RandomEvent::DeleteList),
        2 => edit.prop_map(RandomEvent::EditList),
        1 => Just(RandomEvent::TakeList),
    ]
}

/// The unusual validators that a test includes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Population {
    /// Whether the second validator is unable to report the peers that it loaded.
    pub(super) has_unreporting_pod: bool,
    /// Whether the third validator has a StatefulSet that the operator does not manage.
    pub(super) has_foreign_set: bool,
    pub(super) has_two_namespaces: bool,
    pub(super) second_network: SecondNetwork,
}

/// Whether every third validator belongs to another network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecondNetwork {
    No,
    /// Both networks use the same peer list, which is a misconfiguration.
    SameList,
    /// The second network has its own peer list.
    SeparateList,
}

impl Population {
    pub(super) fn add_validator(self, world: &mut World) {
        let index = world.manifests.len();
        world.add_validator_with(|manifest| {
            if self.has_two_namespaces {
                in_two_namespaces(manifest);
            }
            if index % 3 == 1 && self.second_network != SecondNetwork::No {
                manifest.network = "Another Network ; 2026";
                if self.second_network == SecondNetwork::SeparateList {
                    manifest.list = "stellar-peers-b";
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
    /// Returns `true` if the event can justify restarting the validator at `index`, out of `count` validators.
    pub(super) fn may_restart(&self, index: usize, count: usize) -> bool {
        use RandomEvent::*;
        match *self {
            NewVersion(target) | BadVersion(target) => target % count == index,
            Break(_) | Crash(..) | Refuse(_) | Flap(_) | Pause(_) | Unpause(_) | PauseAll | UnpauseAll => false,
            // The other events may change the members or disconnect the group, which can restart any validator.
            _ => true,
        }
    }
}

impl World {
    pub(super) fn apply_random_event(&mut self, event: &RandomEvent, population: Population) {
        let count = self.manifests.len();
        let now = self.now;

        match *event {
            RandomEvent::Join if count < MAX_VALIDATORS => population.add_validator(self),
            RandomEvent::Join => {}
            RandomEvent::Suspend(index) => self.suspend(index % count),
            RandomEvent::Resume(index) => {
                self.edit_manifest(index % count, |manifest| {
                    manifest.exists = true;
                    manifest.replicas = 1;
                });
            }
            RandomEvent::Delete(index) => self.edit_manifest(index % count, |manifest| manifest.exists = false),
            RandomEvent::ChangePort(index) => self.edit_manifest(index % count, |manifest| {
                manifest.port = if manifest.port == 11625 { 11700 } else { 11625 }
            }),
            RandomEvent::NewVersion(index) => {
                // The current time serves as a fresh version number.
                self.edit_manifest(index % count, |manifest| {
                    manifest.version = Good(now.try_into().unwrap());
                });
            }
            RandomEvent::BadVersion(index) => {
                self.edit_manifest(index % count, |manifest| manifest.version = NeverVotes);
            }
            RandomEvent::Break(index) => self.host(index % count).cannot_vote = true,
            RandomEvent::Crash(index, uptime, duration) => self.start_crash_loop(index % count, duration, uptime),
            RandomEvent::LosePod(index) => self.kill_pod(index % count),
            RandomEvent::LoseMachine(index) => {
                self.host(index % count).no_machine = true;
                self.kill_pod(index % count);
            }
            RandomEvent::LoseAll => self.cut_power(),
            RandomEvent::Refuse(index) => self.host(index % count).refuses_template_changes = true,
            RandomEvent::DeleteStatefulSet(index) => self.delete_set(index % count),
            RandomEvent::Flap(index) => self.host(index % count).unready_until = now + 20_000,
            RandomEvent::Pause(index) => self.annotate(index % count, labels::PAUSE_RESTARTS, &json!("true")),
            RandomEvent::Unpause(index) => self.annotate(index % count, labels::PAUSE_RESTARTS, &json!(null)),
            RandomEvent::PauseAll => self.paused_namespaces = NAMESPACES.map(str::to_owned).into(),
            RandomEvent::UnpauseAll => self.paused_namespaces.clear(),
            RandomEvent::DeleteList => self.api.lists.retain(|_| false),
            RandomEvent::EditList(Edit::Broken) => self.corrupt_list(),
            RandomEvent::EditList(Edit::Shortened) => {
                self.edit_list("stellar", |list| list.members.truncate(list.members.len() / 2));
            }
            RandomEvent::EditList(Edit::DatedInFuture) => {
                self.edit_list("stellar", |list| list.version = "2100-01-01T00:00:00Z".parse().unwrap());
            }
            RandomEvent::TakeList => {
                if let Some((id, _)) = self.api.lists.all.pop_first() {
                    self.api.lists.create(&id, json!({ "data": { "mine": "" } }), time(now));
                }
            }
        }
    }

    /// Undoes the faults that the operator cannot fix by itself.
    pub(super) fn heal(&mut self) {
        for host in self.hosts.values_mut() {
            host.cannot_vote = false;
            host.no_machine = false;
            host.refuses_template_changes = false;
            if let Some(crash) = &mut host.crash {
                crash.until = crash.until.min(self.now);
            }
        }

        for index in 0..self.manifests.len() {
            self.annotate(index, labels::PAUSE_RESTARTS, &json!(null));
            if self.manifests[index].version == NeverVotes {
                self.edit_manifest(index, |manifest| manifest.version = Good(1));
            }
        }

        self.paused_namespaces.clear();
        self.api.lists.retain(|list| list.label(labels::MANAGED_BY).is_some());
    }
}
