//! Connects the simulated world to the operator's production planner.
//!
//! In each tick, [`World::operate`] converts the simulated objects into the planner's input, calls [`make_plan`], and
//! applies the planned writes to the world. Injected faults can fail individual writes, or kill the operator midway.

mod planner_input;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::json;

use super::keys::Key;
use super::oracle::GENESIS;
use super::parties::Party;
use super::rpc::Rpc;
use super::world::{Node, Operator, World};
use crate::controller::discovery::decide::{Plan, make_plan, pvc_namespaces};
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::observed::Observed;
use crate::controller::model::records::LastRestart;
use crate::controller::model::snapshot::SlotLease;
use crate::controller::model::volumes::Volumes;
use crate::controller::recovery::TemplateUpdate;
use crate::controller::rollout::plan::Step;
use crate::controller::rollout::restart::Method;
use crate::controller::samples::{self, at};
use crate::controller::simulator::recording::{Transcript, with_transcript};
use crate::crd::Network;
use crate::labels;
use crate::peers::{NodeId, PeerList, View};

pub(super) fn network() -> &'static Network {
    static NETWORK: LazyLock<Network> = LazyLock::new(|| Network::parse("Simulated"));
    &NETWORK
}

/// Returns the instance index for a validator name such as `v3` or `stellar/v3`.
pub(super) fn index_of(name: &str) -> usize {
    usize::from(name.as_bytes()[name.len() - 1] - b'0')
}

impl World {
    /// Runs the planner of the first party, which is usually the only one.
    pub(super) fn plan(&self) -> Plan {
        make_plan(&self.observe(Party::Ours), &self.options)
    }

    /// Returns the input of a party's planner. As in production, it sees PVCs only in the namespaces that it requests.
    fn observe(&self, party: Party) -> Observed {
        let mut observed = Observed::from(self.snapshot(party));
        let polled_ledgers = self.live();
        let maintenance_reports = BTreeMap::new();
        let identity_reports = BTreeMap::new();
        observed.record_responses(&polled_ledgers, &maintenance_reports, &identity_reports);
        observed
            .consumers
            .extend(self.consumer().filter(|_| party == Party::Ours));
        if let Some((_, record)) = self.leases.get(&party) {
            let lease = network().short_hash().to_owned();
            observed.rollouts.insert(lease, Some(record.clone()));
        }

        let namespaces = pvc_namespaces(&observed, &self.options).into_iter();
        let volumes = namespaces.map(|namespace| (namespace.to_owned(), self.volumes(namespace)));
        observed.volumes = Volumes::Read(volumes.collect());
        observed
    }

    /// Runs one planning cycle of each party's operator, and applies its writes.
    pub(super) fn operate(&mut self) {
        self.requeue_at = None;
        for party in self.parties() {
            if self.faults.operator == Operator::Down {
                return;
            }

            let observed = self.observe(party);
            let mut plan = make_plan(&observed, &self.options);
            with_transcript(|transcript| transcript.add_plan(&observed, &plan));

            // Convert the planner's wake-up time from the operator's skewed clock to simulated seconds.
            let wake = plan
                .wake
                .map(|time| time.as_second() - at(self.faults.skew).as_second());
            self.requeue_at = self.requeue_at.into_iter().chain(wake).min();

            self.write_lists(&plan);
            self.write_slots(party, &plan);
            self.write_permits_and_stops(&plan);
            if party == Party::Ours {
                self.write_rpc_status(&mut plan);
            }
            self.write_statuses(plan);
            with_transcript(|transcript| self.record_objects(transcript));
        }
    }

    /// Adds the changes of everything that the operator writes, except statuses, to the transcript.
    fn record_objects(&self, transcript: &mut Transcript) {
        for (index, instance) in self.instances.iter().enumerate() {
            let Some(node) = &instance.node else { continue };

            let template = node.template.as_ref().map(|template| {
                json!({
                    "set": template.set.map(|set| set.0),
                    "version": template.version,
                    "volume": template.volume,
                    "restarts": template.restarts,
                    "hasReplacedSet": template.has_replaced_set,
                })
            });
            let stateful_set = json!([template, node.member, node.last_restart, node.given_back]);
            let permit = node.pod.as_ref().and_then(|pod| pod.start.permit.as_ref());
            transcript.track(&format!("StatefulSet v{index}"), stateful_set);
            transcript.track(&format!("permit of v{index}"), json!(permit));
        }

        let leases = self.leases.values().map(|(lease, record)| json!([lease.slots, record]));
        transcript.track("Leases", leases.collect());
        transcript.track("peer lists", self.lists.values().map(|list| json!(list.data)).collect());
    }

    /// Begins a write to a node. Returns `None` if the write fails, or if the node does not exist.
    fn begin_write(&mut self, id: &NodeId) -> Option<&mut Node> {
        // Roughly one write in `every` fails. Squaring the counter and dividing it by an arbitrary 7 scrambles it, so
        // that the same write does not fail in every cycle.
        let serial = self.next_serial();
        let fails = self
            .faults
            .fails_every
            .is_some_and(|every| (serial * serial / 7).is_multiple_of(every));
        if fails {
            self.requeue_at = Some(self.now);
            return None;
        }
        if self.faults.operator == Operator::Down {
            return None;
        }

        self.instances[index_of(&id.name)].node.as_mut()
    }

    fn write_lists(&mut self, plan: &Plan) {
        for record in &plan.records {
            if let Some(node) = self.begin_write(&record.node) {
                node.member.clone_from(&record.member);
            }
        }

        for write in &plan.lists {
            let mut list = samples::config_map_for(PeerList::parse(&write.data[labels::PEERS_JSON]).unwrap());
            list.network = Some(write.network.short_hash().to_owned());
            list.data.clone_from(&write.data);
            self.lists.insert(write.id.clone(), list.into());
        }
        for removal in &plan.removals {
            self.lists.remove(&removal.id);
        }
    }

    /// Carries out the restart steps, and stores the Lease with its slots and the time each namespace was last served.
    fn write_slots(&mut self, party: Party, plan: &Plan) {
        for (lease, slots) in &plan.slots {
            for step in &slots.steps {
                self.take_step(step, plan);
            }

            let Some(write) = &slots.write else { continue };
            let stored = SlotLease {
                resource_version: Some("1".to_owned()),
                readable: true,
                created: Some(at(0)),
                slots: write.slots.clone(),
                served: write.served.clone(),
                joined: write.joined.clone(),
            };
            self.leases.insert(party, (stored, plan.rollout.records[lease].clone()));
        }
    }

    fn take_step(&mut self, step: &Step, plan: &Plan) {
        match step {
            Step::Restart {
                slot,
                method: Method::NewTemplate,
                ..
            } => self.update_template(&slot.node, TemplateUpdate::PendingChange, None),
            Step::Restart { slot, method, .. } => {
                let desired_set = self.instances[index_of(&slot.node.name)].desired_set();
                let Some(node) = self.begin_write(&slot.node) else {
                    return;
                };
                let template = node.template.as_mut().unwrap();
                template.restarts += 1;
                match method {
                    Method::SameTemplate => {}
                    Method::QuorumSetOnly => {
                        template.set = desired_set;
                        template.has_replaced_set = true;
                    }
                    _ => panic!("this simulator has no edits and no user-managed nodes: {step:?}"),
                }
                // A validator that restarts to fetch a checkpoint also gets a new volume name.
                if let Some(volume) = plan.recovery.lagging.get(&slot.node) {
                    template.volume.clone_from(volume);
                }
                node.last_restart = Some(LastRestart {
                    at: slot.since,
                    view: View::empty(),
                    pod_uid: slot.pod_uid.clone(),
                });
            }
            // The slot is returned unused. Its start time identifies it.
            Step::GiveBack { slot, .. } => {
                let Some(node) = self.begin_write(&slot.node) else {
                    return;
                };
                node.given_back = Some(slot.since);
            }
            // The simulated StatefulSet controller replaces each outdated pod.
            Step::DeletePod { .. } => {}
        }
    }

    /// Writes the node's template. A new `volume` name makes the next pod's volume unverified.
    fn update_template(&mut self, id: &NodeId, update: TemplateUpdate, volume: Option<&str>) {
        let desired = self.instances[index_of(&id.name)].desired_template();
        let is_broken_elsewhere = self
            .instances
            .iter()
            .any(|other| other.has_failed_with(desired.version));
        let Some(node) = self.begin_write(id) else { return };

        let is_broken = node.is_broken_by(desired.version);
        let template = node.template.as_mut().unwrap();
        let old_version = template.version;
        match update {
            TemplateUpdate::Keep => {}
            TemplateUpdate::QuorumSet => {
                template.set = desired.set;
                template.has_replaced_set = true;
            }
            TemplateUpdate::PendingChange => *template = desired,
        }
        if let Some(volume) = volume {
            volume.clone_into(&mut template.volume);
        }

        self.has_spread_change |= is_broken && is_broken_elsewhere && template.version != old_version;
    }

    fn write_permits_and_stops(&mut self, plan: &Plan) {
        for issued in &plan.recovery.permits {
            let pod = self.begin_write(&issued.node).and_then(|node| node.pod.as_mut());
            if let Some(pod) = pod {
                pod.start.permit = Some(issued.permit.clone());
            }
            self.die_if_due();
        }

        for stop in &plan.recovery.stops {
            self.update_template(&stop.node, stop.template, Some(&stop.volume));
            self.die_if_due();
        }
    }

    /// Stops an operator that a disturbance has set to crash after its next start permit or pod stop.
    fn die_if_due(&mut self) {
        if self.faults.operator == Operator::Dying {
            self.faults.operator = Operator::Down;
        }
    }

    fn write_rpc_status(&mut self, plan: &mut Plan) {
        if self.faults.operator != Operator::Down
            && let Some(rpc) = &mut self.rpc
        {
            rpc.status = plan.recovery.statuses.remove(&Rpc::id());
        }
    }

    fn write_statuses(&mut self, mut plan: Plan) {
        for (id, report) in plan.reports {
            let has_ledger = self.instances[index_of(&id.name)].tip() != GENESIS;
            let Some(node) = self.begin_write(&id) else { continue };

            // Remember whether the operator has had the chance to learn that this network is not new.
            let reveals_volume = node
                .pod
                .as_ref()
                .is_some_and(|pod| pod.voting_since.is_some() || pod.start.report.is_some());
            node.has_shown_a_ledger |= has_ledger && !node.suspended && reveals_volume;

            let mut conditions = report.conditions.iter();
            node.is_joined = conditions.any(|finding| finding.condition() == ConditionType::Joined && finding.status);
            node.public_key = report.peers.public_key.as_deref().map(Key::parse);
            node.quorum = report.peers.quorum;
            node.quorum_held = report.peers.quorum_held;
            node.condition = plan.ledger_conditions.remove(&id);
            node.recovery = plan.recovery.statuses.remove(&id);
        }
    }
}
