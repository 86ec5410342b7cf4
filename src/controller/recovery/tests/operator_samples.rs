//! Shows the simulated objects to the operator's decision, and makes the writes of its plan. Some of them fail.

#[path = "../../../../tests/simulation/interleaving.rs"]
mod interleaving;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster_samples::quorum_set;
use super::world_samples::{Node, Pod, Template, World, name};
use crate::controller::discovery::decide::{Plan, decide_with};
use crate::controller::discovery::order::{Write, execute};
use crate::controller::model::conditions::{ConditionType, PodBlocked};
use crate::controller::model::quorum::MadeQuorum;
use crate::controller::model::snapshot::{self, Blocked, LastRestart, SlotLease, Snapshot, Validator, Workload};
use crate::controller::model::starts::{Stage, Start, Starts};
use crate::controller::model::volumes::{Volume, Volumes};
use crate::controller::recovery::Release;
use crate::controller::rollout::plan::Step;
use crate::controller::samples::{self, at, list_id};
use crate::crd::Network;
use crate::labels;
use crate::ledger::live::Report;
use crate::ledger::start::Role;
use crate::peers::{NodeId, PeerList, View};

fn spec_hash(template: &Template) -> Option<String> {
    Some(format!("{:?} {}", template.set, template.version))
}

fn place_of(node: &NodeId) -> usize {
    node.name[1..].parse().unwrap()
}

impl World {
    pub(super) fn network_of_all(&self) -> Network {
        Network::parse(if self.written.is_some() { "Written" } else { "Generated" })
    }

    fn validator(&self, index: usize, node: &Node) -> Validator {
        let mut validator = samples::member(&name(index), &format!("10.0.0.{}", index + 1));
        let wanted = self.template(node);
        let reported = node.pod.as_ref().and_then(|pod| pod.rendered.clone());
        let public_key = reported.map(|(key, _)| key).or(node.public_key.clone());
        let sample = validator.workload.take().unwrap();
        let workload = node.template.as_ref().map(|template| Workload {
            replicas: node.replicas,
            update_revision: Some(format!("{template:?}")),
            spec_hash: spec_hash(template),
            member: node.member.clone(),
            last_restart: node.last_restart.clone(),
            given_back: node.given_back,
            ..sample
        });
        let sample = validator.pod.take().unwrap();
        Validator {
            uid: node.uid.clone(),
            created: at(node.created),
            network: self.network_of_all(),
            suspended: node.suspended,
            approved: node.approved.clone(),
            spec_hash: spec_hash(&wanted),
            quorum_set: public_key
                .as_ref()
                .and(wanted.set.as_ref())
                .map(|set| Arc::new(quorum_set(set))),
            public_key,
            made_quorum: self.written.is_none().then(|| MadeQuorum {
                percent: 67,
                present: node.quorum.clone(),
            }),
            workload,
            pod: node.pod.as_ref().map(|pod| self.pod(pod, &wanted, sample)),
            ..validator
        }
    }

    fn pod(&self, pod: &Pod, wanted: &Template, sample: snapshot::Pod) -> snapshot::Pod {
        let set = pod.core.as_ref().map(|core| &core.0).or(pod.template.set.as_ref());
        let rendered = pod.rendered.as_ref().filter(|_| pod.template.set.is_some());
        snapshot::Pod {
            uid: pod.uid.clone(),
            running: pod.core.is_some(),
            revision: Some(format!("{:?}", pod.template)),
            has_older_quorum_set: set != wanted.set.as_ref(),
            rendered: rendered.map(|(_, time)| at(*time)),
            started: pod.core.as_ref().map(|core| at(core.1)),
            ready: pod.core.as_ref().is_some_and(|core| core.1 < self.now),
            voting_since: pod.voting_since.map(at),
            silent_since: pod.voting_since.is_none().then(|| at(pod.silent_since)),
            blocked: pod.template.set.is_none().then(|| Blocked {
                reason: PodBlocked::AwaitsQuorumSet,
                message: String::new(),
                passes: true,
            }),
            ..sample
        }
    }

    fn observe(&self) -> (Snapshot, Starts, Volumes) {
        let (mut validators, mut starts, mut volumes) = (Vec::new(), Starts::default(), Vec::new());
        for (index, place) in self.places.iter().enumerate() {
            volumes.extend(place.claim.iter().filter(|_| !self.is_ephemeral).map(|claim| Volume {
                node: name(index),
                uid: claim.uid.clone(),
                created: at(claim.created),
                is_labelled: true,
                record: claim.record.clone(),
            }));
            let Some(node) = &place.node else { continue };
            let id = NodeId::new("stellar", name(index));
            validators.push(self.validator(index, node));
            starts
                .requests
                .extend(node.request.clone().map(|one| (id.clone(), one)));
            starts.notes.extend(node.note.clone().map(|note| (id.clone(), note)));
            starts.ephemeral.extend(self.is_ephemeral.then_some(id));
            let Some(pod) = &node.pod else { continue };
            let start = Start {
                volume: pod.template.volume.clone(),
                stage: pod.stage.clone(),
            };
            starts.pods.insert(pod.uid.clone(), start);
            let report = Report {
                ledger: self.ledger(self.tip(index)),
                protocol: 0,
                earlier: Vec::new(),
                upgrades: Default::default(),
            };
            // Only ephemeral data may depend on an answer.
            let answers = self.is_ephemeral && pod.core.is_some();
            starts.live.extend(answers.then(|| (pod.uid.clone(), report)));
        }
        let mut snapshot = samples::snapshot(validators);
        snapshot.now = at(self.now);
        snapshot
            .lists
            .extend(self.list.clone().map(|list| (list_id("stellar"), list.into())));
        let network = self.network_of_all().short_hash().to_owned();
        snapshot.slots.extend(self.lease.clone().map(|lease| (network, lease)));
        (
            snapshot,
            starts,
            Volumes::Read(BTreeMap::from([("stellar".to_owned(), volumes)])),
        )
    }

    pub(super) fn plan(&self) -> Plan {
        let (snapshot, starts, volumes) = self.observe();
        decide_with(&snapshot, &starts, &volumes, &self.options)
    }

    /// The node to write to; `None` if this write fails.
    fn writable(&mut self, id: &NodeId) -> Option<&mut Node> {
        let serial = self.next();
        // Scrambled, so that no write fails in each cycle.
        let fails = self
            .fails_every
            .is_some_and(|every| (serial * serial / 7).is_multiple_of(every));
        self.node(place_of(id)).filter(|_| !fails)
    }

    pub(super) fn operate(&mut self) {
        let plan = self.plan();
        for write in interleaving::writes(&plan, self.next() as u64) {
            self.write(write);
        }
        for (id, report) in &plan.reports {
            let Some(node) = self.writable(id) else { continue };
            let mut conditions = report.conditions.iter();
            node.is_joined = conditions.any(|one| one.condition() == ConditionType::Joined && one.status);
            node.public_key.clone_from(&report.peers.public_key);
            node.quorum.clone_from(&report.peers.quorum);
            node.held = report.peers.quorum_held.clone().unwrap_or_default();
            node.note = plan.recovery.notes.get(id).cloned();
        }
        self.reasons
            .extend(plan.recovery.notes.values().map(|note| note.reason));
    }

    fn write(&mut self, write: Write<'_>) {
        match write {
            Write::Record(record) => self
                .writable(&record.node)
                .into_iter()
                .for_each(|node| node.member.clone_from(&record.member)),
            Write::List(write) => {
                let mut list = samples::published_as(PeerList::parse(&write.data[labels::PEERS_JSON]).unwrap());
                (list.network, list.data) = (Some(write.network.short_hash().to_owned()), write.data.clone());
                self.list = Some(list);
            }
            Write::Step(step) => self.step(step),
            Write::Slots(_, write) => {
                self.lease = Some(SlotLease {
                    resource_version: Some("1".to_owned()),
                    readable: true,
                    created: Some(at(0)),
                    slots: write.slots.clone(),
                    served: write.served.clone(),
                    joined: write.joined.clone(),
                });
            }
            Write::Order(release) => self.release(release),
            Write::Recall(recall) => {
                self.apply_template(&recall.node, |template| template.volume.clone_from(&recall.volume));
            }
            Write::Removal(_) | Write::Budget(_) | Write::Reminder(_) => {}
        }
    }

    fn release(&mut self, release: &Release) {
        let pod = self.writable(&release.node).and_then(|node| node.pod.as_mut());
        if let Some(Stage::Waiting { order, .. }) = pod.map(|pod| &mut pod.stage) {
            *order = Some(release.order.clone());
            self.orders.push(place_of(&release.node));
        }
        if release.order.role == Role::Resume || (release.peers.is_some() && self.voting() == 0) {
            let tips = (0..self.places.len()).map(|index| self.tip(index));
            self.forget_backups_beyond(tips.max().unwrap());
        }
    }

    fn apply_template(&mut self, id: &NodeId, change: impl FnOnce(&mut Template)) {
        let mut template = self.template(self.places[place_of(id)].node.as_ref().unwrap());
        change(&mut template);
        if let Some(node) = self.writable(id) {
            node.template = Some(template);
        }
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::ApplyTemplate(slot) => self.apply_template(&slot.node, |_| {}),
            Step::Restart(slot) => {
                let Some(node) = self.writable(&slot.node) else { return };
                node.template.as_mut().unwrap().restarts += 1;
                node.last_restart = Some(LastRestart {
                    at: slot.since,
                    view: View::empty(),
                    pod_uid: slot.pod_uid.clone(),
                });
            }
            Step::GiveBack(slot) => self
                .writable(&slot.node)
                .into_iter()
                .for_each(|node| node.given_back = Some(slot.since)),
            // The simulated StatefulSet controller replaces each outdated pod.
            Step::DeletePod { .. } => {}
        }
    }
}
