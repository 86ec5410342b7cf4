//! Connects the simulated world to the operator's production planner.
//!
//! In each tick, [`World::operate`] converts the simulated objects into the planner's input, calls [`make_plan`], and
//! applies the planned writes to the world. Injected faults can fail individual writes, or kill the operator midway.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use super::keys::{Key, Keys, PERCENT};
use super::oracle::GENESIS;
use super::rpc::Rpc;
use super::world::{Kind, LOCAL_NAMESPACE, Node, Operator, Pod, REMOTE_NAMESPACE, Template, World};
use crate::controller::discovery::decide::{Plan, make_plan, pvc_namespaces};
use crate::controller::model::conditions::{ConditionType, PodBlocked};
use crate::controller::model::quorum::MadeQuorum;
use crate::controller::model::roster::{Roster, VolumeState};
use crate::controller::model::snapshot::{self, Blocked, LastRestart, SlotLease, Snapshot, Validator, Workload};
use crate::controller::model::starts::ComparisonRequest;
use crate::controller::model::volumes::{Volume, Volumes};
use crate::controller::observe::observed::Observed;
use crate::controller::rollout::plan::Step;
use crate::controller::samples::{self, at, list_id};
use crate::crd::{Network, PeerGroup};
use crate::labels;
use crate::peers::{NodeId, PeerList, View};

pub(super) fn network() -> &'static Network {
    static NETWORK: LazyLock<Network> = LazyLock::new(|| Network::parse("Simulated"));
    &NETWORK
}

fn name(index: usize) -> String {
    format!("v{index}")
}

/// Returns the instance index for a validator name such as `v3` or `stellar/v3`.
pub(super) fn index_of(name: &str) -> usize {
    usize::from(name.as_bytes()[name.len() - 1] - b'0')
}

fn spec_hash(quorum_set: Option<Keys>, version: u32) -> String {
    let Keys(key_mask) = quorum_set.unwrap_or_default();
    format!("{key_mask}.{version}")
}

fn revision(template: &Template) -> String {
    let Template {
        set: quorum_set,
        version,
        volume,
        restarts,
    } = template;
    let Keys(key_mask) = quorum_set.unwrap_or_default();
    format!("{key_mask}.{version}.{volume}.{restarts}")
}

impl World {
    /// Converts a simulated node into the planner's model. Fields that do not matter here come from a test fixture.
    fn validator(&self, index: usize, node: &Node) -> Validator {
        let instance = &self.instances[index];
        let mut sample = samples::member(&name(index), &format!("10.0.0.{}", index + 1));
        let desired_set = instance.desired_set();
        // A pod reports its public key when it renders its config. Until then, the key in the status applies.
        let key_and_render_time = node.pod.as_ref().and_then(|pod| pod.rendered);
        let public_key = key_and_render_time.map(|(key, _)| key).or(node.public_key);
        // The operator can evaluate a quorum set only once it knows the validator's own key.
        let known_set = public_key.and(desired_set);

        let workload = node.template.as_ref().map(|template| Workload {
            replicas: node.replicas,
            // A late StatefulSet controller has observed only the template that the pod already runs.
            observed: !self.faults.is_controller_late || instance.pod().is_some_and(|pod| pod.template == *template),
            update_revision: Some(revision(template)),
            spec_hash: Some(spec_hash(template.set, template.version)),
            member: node.member.clone(),
            last_restart: node.last_restart.clone(),
            given_back: node.given_back,
            ..sample.workload.take().unwrap()
        });
        let pod = node
            .pod
            .as_ref()
            .map(|pod| self.pod(node, pod, desired_set, sample.pod.take().unwrap()));
        let generated_quorum = match instance.written_set {
            Some(_) => None,
            None => Some(MadeQuorum {
                percent: PERCENT,
                present: node.quorum.clone(),
            }),
        };

        Validator {
            id: NodeId::new(instance.namespace, name(index)),
            uid: node.uid.clone(),
            created: at(node.created),
            network: network().clone(),
            list: list_id(instance.namespace),
            peer_group: self.peer_group(instance.namespace),
            suspended: node.suspended,
            changed: Some(at(node.changed)),
            paused: self.faults.is_paused,
            approved: node.approved.clone(),
            spec_hash: Some(spec_hash(desired_set, node.version)),
            quorum_set: known_set.map(|set| Arc::new(set.quorum_set())),
            public_key: public_key.map(|key| key.to_string()),
            made_quorum: generated_quorum,
            workload,
            pod,
            ..sample
        }
    }

    /// Returns the `peerGroup` that joins the two namespaces, unless the remote namespace has no validators other than
    /// restored copies of the local ones.
    fn peer_group(&self, namespace: &str) -> Option<PeerGroup> {
        let is_joined = self
            .instances
            .iter()
            .any(|other| other.namespace == REMOTE_NAMESPACE && other.kind != Kind::Copy);
        if !is_joined {
            return None;
        }

        let other_namespace = if namespace == LOCAL_NAMESPACE {
            REMOTE_NAMESPACE
        } else {
            LOCAL_NAMESPACE
        };
        Some(PeerGroup {
            name: "joined".to_owned(),
            namespaces: vec![other_namespace.to_owned()],
        })
    }

    /// Converts a simulated pod into the planner's model, taking the remaining fields from `sample`.
    fn pod(&self, node: &Node, pod: &Pod, desired_set: Option<Keys>, sample: snapshot::Pod) -> snapshot::Pod {
        let pod_quorum_set = pod.core.map(|core| core.set).or(pod.template.set);
        // Without a quorum set, the pod reports its public key and does not start stellar-core.
        let only_reports_key = pod.template.set.is_none();
        let rendered_at = match pod.rendered {
            Some((_key, time)) if !only_reports_key => Some(at(time)),
            _ => None,
        };

        let is_crashing = node.bad_version == Some(pod.template.version);
        let is_transient = !is_crashing;
        let blocked_reason = if is_crashing {
            Some(PodBlocked::CrashLoopBackOff)
        } else if only_reports_key {
            Some(PodBlocked::AwaitsQuorumSet)
        } else {
            None
        };

        snapshot::Pod {
            uid: pod.uid.clone(),
            // Simulated pods terminate at once, unless their machine is gone (they are frozen).
            deleting: pod.is_frozen && (node.replicas == 0 || node.template.as_ref() != Some(&pod.template)),
            running: pod.core.is_some(),
            revision: Some(revision(&pod.template)),
            has_older_quorum_set: pod_quorum_set != desired_set,
            rendered: rendered_at,
            started: pod.core.map(|core| at(core.started)),
            ready: pod.is_serving(self.now),
            voting_since: pod.voting_since.map(at),
            silent_since: pod.voting_since.is_none().then(|| at(pod.not_voting_since)),
            blocked: blocked_reason.map(|reason| Blocked {
                reason,
                message: String::new(),
                passes: is_transient,
            }),
            ..sample
        }
    }

    fn snapshot(&self) -> Snapshot {
        let instances = self.instances.iter().enumerate();
        let validators = instances.filter_map(|(index, instance)| Some(self.validator(index, instance.node.as_ref()?)));
        let lease = self
            .lease
            .clone()
            .map(|lease| (network().short_hash().to_owned(), lease));
        Snapshot {
            now: at(self.now + self.faults.skew),
            lists: self.lists.clone(),
            slots: lease.into_iter().collect(),
            ..samples::snapshot(validators.collect())
        }
    }

    fn roster(&self) -> Roster {
        let mut roster = Roster::default();
        for (index, instance) in self.instances.iter().enumerate() {
            let Some(node) = &instance.node else { continue };
            let details = roster.get_mut(&NodeId::new(instance.namespace, name(index)));
            details.has_sidecar = true;
            *details.volume = VolumeState {
                is_ephemeral: self.is_ephemeral,
                has_external_archive: instance.archive.is_some(),
                has_backup: instance.has_backup,
                backup_status: None,
                start: node.pod.as_ref().map(|pod| pod.start.clone()),
                comparison_request: node.request.as_deref().map(ComparisonRequest::parse),
                ledger_condition: node.condition.clone(),
                recovery_status: node.recovery.clone(),
            };
        }
        roster
    }

    fn volumes(&self, namespace: &str) -> Vec<Volume> {
        let mut volumes = Vec::new();
        for index in self.indices(|instance| instance.namespace == namespace && !self.is_ephemeral) {
            let Some(pvc) = &self.instances[index].pvc else {
                continue;
            };
            volumes.push(Volume {
                node: name(index),
                uid: pvc.uid.clone(),
                created: at(pvc.created),
                is_labelled: true,
                record: pvc.record.clone(),
            });
        }
        volumes
    }

    /// Runs the planner. As in production, it sees PVCs only in the namespaces for which it requests them.
    pub(super) fn plan(&self) -> Plan {
        let mut observed = Observed::new(self.snapshot(), self.roster());
        let maintenance_reports = BTreeMap::new();
        let identity_reports = BTreeMap::new();
        observed.record_responses(&self.live(), &maintenance_reports, &identity_reports);
        observed.consumers.extend(self.consumer());

        let namespaces = pvc_namespaces(&observed, &self.options).into_iter();
        let volumes = namespaces.map(|namespace| (namespace.to_owned(), self.volumes(namespace)));
        observed.volumes = Volumes::Read(volumes.collect());

        make_plan(&observed, &self.options)
    }

    /// Runs one planning cycle and applies its writes.
    pub(super) fn operate(&mut self) {
        self.requeue_at = None;
        if self.faults.operator == Operator::Down {
            return;
        }

        let plan = self.plan();
        // Convert the planner's wake-up time from the operator's skewed clock to simulated seconds.
        self.requeue_at = plan
            .wake
            .map(|time| time.as_second() - at(self.faults.skew).as_second());

        self.write_lists(&plan);
        self.write_slots(&plan);
        self.write_starts(&plan);
        self.write_statuses(plan);
    }

    /// Begins a write to a node. Returns `None` if the write fails, or if the node does not exist.
    fn begin_write(&mut self, id: &NodeId) -> Option<&mut Node> {
        // Scramble the counter, so that the same write does not fail in every cycle.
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
            let mut list = samples::published_as(PeerList::parse(&write.data[labels::PEERS_JSON]).unwrap());
            list.network = Some(write.network.short_hash().to_owned());
            list.data.clone_from(&write.data);
            self.lists.insert(write.id.clone(), list.into());
        }
        for removal in &plan.removals {
            self.lists.remove(&removal.id);
        }
    }

    /// Carries out the restart steps, and stores the Lease with its slots and the time each namespace was last served.
    fn write_slots(&mut self, plan: &Plan) {
        for slots in plan.slots.values() {
            for step in &slots.steps {
                self.take_step(step, plan);
            }

            let Some(write) = &slots.write else { continue };
            self.lease = Some(SlotLease {
                resource_version: Some("1".to_owned()),
                readable: true,
                created: Some(at(0)),
                slots: write.slots.clone(),
                served: write.served.clone(),
                joined: write.joined.clone(),
            });
        }
    }

    fn take_step(&mut self, step: &Step, plan: &Plan) {
        match step {
            Step::ApplyTemplate(slot) => self.apply_template(&slot.node, None),
            Step::Restart(slot) => {
                let Some(node) = self.begin_write(&slot.node) else {
                    return;
                };
                let template = node.template.as_mut().unwrap();
                template.restarts += 1;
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
            Step::GiveBack(slot) => {
                let Some(node) = self.begin_write(&slot.node) else {
                    return;
                };
                node.given_back = Some(slot.since);
            }
            // The simulated StatefulSet controller replaces each outdated pod.
            Step::DeletePod { .. } => {}
        }
    }

    /// Writes the template for the node's current spec. A new `volume` name makes the next pod's volume unverified.
    fn apply_template(&mut self, id: &NodeId, volume: Option<&str>) {
        let mut template = self.instances[index_of(&id.name)].desired_template();
        template.volume = volume.map_or(template.volume, str::to_owned);
        if let Some(node) = self.begin_write(id) {
            node.template = Some(template);
        }
    }

    fn write_starts(&mut self, plan: &Plan) {
        for issued in &plan.recovery.permits {
            let pod = self.begin_write(&issued.node).and_then(|node| node.pod.as_mut());
            if let Some(pod) = pod {
                pod.start.permit = Some(issued.permit.clone());
            }
            self.die_if_due();
        }

        for stop in &plan.recovery.stops {
            self.apply_template(&stop.node, Some(&stop.volume));
            self.die_if_due();
        }
    }

    /// Stops an operator that a disturbance has set to crash after its next start permit or pod stop.
    fn die_if_due(&mut self) {
        if self.faults.operator == Operator::Dying {
            self.faults.operator = Operator::Down;
        }
    }

    fn write_statuses(&mut self, mut plan: Plan) {
        if self.faults.operator != Operator::Down
            && let Some(rpc) = &mut self.rpc
        {
            rpc.status = plan.recovery.statuses.remove(&Rpc::id());
        }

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
            node.condition = plan.recovery.conditions.remove(&id);
            node.recovery = plan.recovery.statuses.remove(&id);
        }
    }
}
