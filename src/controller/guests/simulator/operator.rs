//! The cycles of the operator, with a check of each write.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::world::{Node, Version, World};
use crate::admission::join::tests::with;
use crate::controller::discovery::decide::make_plan;
use crate::controller::guests::condition::GuestCondition;
use crate::controller::guests::tests::cached;
use crate::controller::guests::{Change, GuestWrite};
use crate::controller::model::options::Options;
use crate::controller::model::snapshot::{PublishedList, Slot, SlotLease, Snapshot};
use crate::controller::model::starts::Live;
use crate::controller::observe::assemble::Objects;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::resources::budget_with_guests;
use crate::controller::rollout::plan::Step;
use crate::controller::rollout::progress::deadline;
use crate::controller::samples::{self, at};
use crate::labels;
use crate::peers::PeerList;

pub(super) struct Operator {
    pub(super) options: Options,
    /// The lists and Leases.
    pub(super) stored: Snapshot,
    pub(super) budget: Option<Value>,
    /// Until this second no leader runs. The new one has no answers in its first cycle.
    pub(super) away_until: i64,
    /// About one in so many writes fails.
    pub(super) fails_every: Option<u64>,
    pub(super) writes: u64,
    /// The second at which it deleted each pod.
    pub(super) deleted: Vec<(i64, String)>,
    /// The restarts that people have asked for, by pod.
    pub(super) requests: BTreeMap<String, usize>,
    pub(super) said: BTreeMap<String, GuestCondition>,
}

impl Operator {
    pub(super) fn new() -> Self {
        let seconds = Duration::from_secs;
        let options = Options {
            min_ready: seconds(10),
            propagation: seconds(20),
            catch_up: seconds(60),
            rollout_deadline: seconds(100),
            join_wait: seconds(100_000),
            ..Options::default()
        };
        Self {
            options,
            stored: samples::snapshot(Vec::new()),
            budget: None,
            away_until: 0,
            fails_every: None,
            writes: 0,
            deleted: Vec::new(),
            requests: BTreeMap::new(),
            said: BTreeMap::new(),
        }
    }

    fn succeeds(&mut self) -> bool {
        self.writes += 1;
        // With a fixed period, one write of each cycle could fail for ever.
        let scrambled = self.writes.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        self.fails_every.is_none_or(|every| !scrambled.is_multiple_of(every))
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.stored.slots.values().flat_map(|lease| &lease.slots)
    }
}

impl World {
    fn observe(&self) -> Observed {
        let watched = self
            .pods
            .values()
            .filter(|pod| pod.object["metadata"]["labels"][labels::JOINED].is_string());
        let objects = Objects {
            stateful_sets: self.sets.iter().map(|set| cached(set.object.clone())).collect(),
            pods: watched.map(|pod| cached(pod.object.clone())).collect(),
            budgets: self.operator.budget.iter().cloned().map(cached).collect(),
            ..Objects::default()
        };
        let mut observed = objects.observe(at(self.now));
        for node in &self.nodes {
            observed.snapshot.validators.push(node.validator.clone().into());
            observed.roster.of_mut(&node.validator.id).organisation = Some(node.affiliation.clone());
        }
        observed.snapshot.lists.clone_from(&self.operator.stored.lists);
        observed.snapshot.slots.clone_from(&self.operator.stored.slots);
        observed.spacing.ledgers = 10;
        let asked = self
            .pods
            .values()
            .filter(|pod| pod.has_sidecar() && self.now > self.operator.away_until);
        let answers = asked.map(|pod| {
            (
                pod.object["metadata"]["uid"].as_str().unwrap().to_owned(),
                self.answer(pod),
            )
        });
        observed.hear(&Live::default(), &BTreeMap::new(), &answers.collect());
        observed
    }

    pub(super) fn cycle(&mut self) {
        if self.now < self.operator.away_until {
            return;
        }
        let observed = self.observe();
        let mut plan = make_plan(&observed, &self.operator.options);
        let is_active = |slot: &&Slot| deadline(slot, &observed.snapshot, &self.operator.options) > at(self.now);
        // A rollback can give the holder of an overdue slot the time to catch up.
        let first_uses = self
            .operator
            .slots()
            .filter(is_active)
            .filter(|slot| slot.began.is_none());
        assert!(first_uses.count() <= 1, "R3: {:#?}", observed.snapshot.slots);
        for (key, slots) in plan.slots {
            for step in &slots.steps {
                if self.operator.succeeds() {
                    self.take(step, &observed);
                }
            }
            if let Some(write) = slots.write.filter(|_| self.operator.succeeds()) {
                let (slots, served) = (write.slots, write.served);
                let lease = SlotLease {
                    resource_version: Some("1".to_owned()),
                    readable: true,
                    slots,
                    served,
                    ..SlotLease::default()
                };
                self.operator.stored.slots.insert(key, lease);
            }
        }
        for write in &plan.guests.writes {
            if self.operator.succeeds() {
                self.patch(write);
            }
        }
        for write in plan.lists {
            let list = PublishedList {
                network: Some(write.network.short_hash().to_owned()),
                list: PeerList::parse(&write.data[labels::PEERS_JSON]).ok(),
                data: write.data,
                ..samples::published(&[])
            };
            if self.operator.succeeds() {
                self.operator.stored.lists.insert(write.id, list.into());
            }
        }
        for BudgetStep::Write { id, .. } | BudgetStep::Remove { id, .. } in &plan.budgets {
            let budget = plan
                .guests
                .drains
                .budgets
                .get(id)
                .map(|budget| budget_with_guests(&id.name, budget.least()));
            self.operator.writes += u64::from(budget.is_some());
            self.operator.budget = budget.map(|budget| with(budget, "/metadata/namespace", &json!("stellar")));
        }
        for node in &mut self.nodes {
            node.affiliation.stored = plan
                .organisations
                .statuses
                .remove(&node.validator.id)
                .unwrap_or_default();
        }
        self.operator.said = plan
            .guests
            .statuses
            .into_iter()
            .map(|(id, (said, _))| (id.name, said))
            .collect();
    }

    fn patch(
        &mut self,
        GuestWrite {
            change, object, patch, ..
        }: &GuestWrite,
    ) {
        let set = self
            .sets
            .iter_mut()
            .find(|set| set.object["metadata"]["name"] == *object);
        match (change, set, self.pods.get_mut(object)) {
            (Change::Records, Some(set), _) => json_patch::merge(&mut set.object, patch),
            (Change::Release, Some(set), _) => assert!(set.update(with(set.object.clone(), "", patch))),
            (Change::Pod | Change::Watch(_), _, Some(pod)) => json_patch::merge(&mut pod.object, patch),
            (Change::Watch(_), _, None) => {}
            _ => panic!("{change:?} of {object}"),
        }
    }

    fn take(&mut self, step: &Step, observed: &Observed) {
        let (Step::ApplyTemplate(slot) | Step::GiveBack(slot)) = step else {
            panic!("R2: {step:?}");
        };
        let pod = observed
            .guest(&slot.uid)
            .map(|(validator, _)| validator.pod.as_ref().unwrap().name.clone());
        let node = self.nodes.iter().position(|node| node.validator.uid == slot.uid);
        // The operator asks again before it takes a pod down.
        let is_current = observed.guests().all(|(validator, _, guest)| {
            let pod = validator.pod.as_ref();
            let standing = guest
                .standing_of(pod)
                .filter(|_| validator.uid == slot.uid || guest.presence(pod).is_up());
            standing.is_none_or(|standing| standing.agrees_with(&self.answer(&self.pods[&pod.unwrap().name])))
        });
        match (step, pod, node) {
            (Step::GiveBack(_), Some(pod), _) => {
                self.pods.get_mut(&pod).unwrap().object["metadata"]["annotations"][labels::SLOT_GIVEN_BACK] =
                    json!(slot.since);
            }
            (Step::GiveBack(_), _, Some(node)) => {
                samples::workload(&mut self.nodes[node].validator).given_back = Some(slot.since);
            }
            _ if !is_current => {}
            (_, Some(name), _) => {
                let pod = &self.pods[&name];
                self.check_spared(slot, self.can_vote(pod), observed);
                if pod.is_of(&self.sets[pod.place.0]) {
                    let requests = self.operator.requests.entry(name.clone()).or_default();
                    *requests = requests
                        .checked_sub(1)
                        .unwrap_or_else(|| panic!("R2: {name} has no cause"));
                }
                self.delete(&name);
                self.operator.deleted.push((self.now, name));
            }
            (_, None, node) => {
                self.check_spared(slot, self.nodes[node.unwrap()].can_vote(self.now), observed);
                let validator = &mut self.nodes[node.unwrap()].validator;
                let workload = samples::workload(validator);
                assert_ne!(workload.spec_hash, slot.spec_hash, "R2");
                (workload.spec_hash, workload.update_revision) = (slot.spec_hash.clone(), slot.spec_hash.clone());
                let pod = samples::pod(validator);
                (pod.revision, pod.started, pod.voting_since) = (slot.spec_hash.clone(), Some(at(self.now)), None);
            }
        }
    }

    /// R3: a validator that votes goes down only while each other one does, of those that have voted as guests or StellarNodes.
    fn check_spared(&self, slot: &Slot, can_vote: bool, observed: &Observed) {
        let mut voters = observed.guests().filter(|(one, _, guest)| {
            one.is_wanted()
                && guest.owes_vote()
                && guest.proven.as_ref().is_some_and(|proven| proven.revision.is_some())
        });
        let all_vote = voters.all(|(one, _, guest)| {
            let pod = self.pods.get(&format!("{}-{}", one.stateful_set(), guest.ordinal));
            let is_approved = guest.proven_role().cloned() == guest.role();
            pod.is_some_and(|pod| self.can_vote(pod) || (pod.version == Version::OtherKey && is_approved))
        });
        let is_spared = all_vote && self.nodes.iter().all(|node| node.can_vote(self.now));
        assert!(
            !can_vote || !self.has_quorum() || is_spared,
            "R3 at {}: {slot:?} {:#?}",
            self.now,
            self.operator.said
        );
    }

    /// Evicts a pod if the stored budget allows it (`pkg/registry/core/pod/storage/eviction.go`).
    pub(super) fn evict(&mut self, name: &str) -> bool {
        let is_selected = |object: &Value| {
            object["metadata"]["labels"][labels::PEERS].is_string() && object["metadata"]["deletionTimestamp"].is_null()
        };
        let others = self
            .pods
            .iter()
            .filter(|(other, pod)| *other != name && is_selected(&pod.object) && pod.is_ready());
        let healthy = others.count() + self.nodes.iter().filter(|node| node.validator.is_voting()).count();
        let least = self
            .operator
            .budget
            .as_ref()
            .and_then(|budget| budget["spec"]["minAvailable"].as_u64());
        let goes = !is_selected(&self.pods[name].object) || least <= Some(healthy as u64);
        if goes {
            self.delete(name);
        }
        goes
    }

    /// Types the command in the status of a guest. Returns whether that has one.
    pub(super) fn obey(&mut self, name: &str) -> bool {
        let message = self.operator.said[name].message.clone();
        let command = message.rsplit_once("kubectl ").map_or("", |(_, command)| command);
        match command.split(' ').collect::<Vec<_>>()[..] {
            ["delete", "pod", pod, ..] => self.delete(pod),
            ["annotate", "statefulset", set, .., annotation] => {
                let (name, value) = annotation.split_once('=').unwrap();
                self.annotate(set[1..].parse().unwrap(), name, &json!(value));
            }
            _ => return false,
        }
        true
    }

    /// Whether all run their newest template and are fine, and only those are held that ask for it.
    pub(super) fn is_done(&self) -> bool {
        let is_fine = |said: &GuestCondition| said.status() == "True";
        let is_current = |node: &Node| node.validator.workload.as_ref().unwrap().spec_hash == node.validator.spec_hash;
        self.pods.values().all(|pod| pod.is_of(&self.sets[pod.place.0]))
            && self
                .sets
                .iter()
                .all(|set| set.is_held() == (set.values.joins && set.values.is_protected))
            && self.nodes.iter().all(is_current)
            && self.operator.said.values().all(is_fine)
            && self.operator.slots().next().is_none()
    }

    /// Runs until all is done, and returns whether that took at most so many seconds.
    pub(super) fn finishes(&mut self, seconds: i64) -> bool {
        self.run(10);
        (0..seconds / 10).any(|_| {
            self.run(10);
            self.is_done()
        })
    }
}
