//! Simulates everything between a StellarNode and its running stellar-core: the StellarNode controller, the StatefulSet
//! controller, the init containers and the readiness probe.
//!
//! The init containers use the production [`Marker`], a file on the volume. A pod needs a start permit unless the
//! marker has the same volume name as the pod's template.
//!
//! Throughout, `index` selects a validator in [`World::instances`]. A `tip` is the last ledger on a volume, and the
//! `oracle` knows every ledger's number and hash.

use super::keys::{Key, KeySet};
use super::operator::network;
use super::oracle::{GENESIS, LedgerId};
use super::parties::CheckpointWait;
use super::world::{Core, Data, Instance, Kind, Pod, Pvc, Template, World};
use crate::controller::model::starts::{StartState, volume_name};
use crate::controller::model::volumes::{LedgerRecord, quorum_set_digest};
use crate::controller::samples::at;
use crate::labels;
use crate::pod_messages::marker::Marker;
use crate::pod_messages::start::{Archives, Role, Started};

/// Seconds for which a pod stays Ready after its last ledger.
const READINESS_TIMEOUT: i64 = 45;

/// The length of a hostile tenant's own history, which makes it appear to be far ahead of the network.
const TENANT_HISTORY_LENGTH: u32 = 100_000;

impl Instance {
    /// Returns the written quorum set, or else the generated set in the status.
    pub(super) fn desired_set(&self) -> Option<KeySet> {
        if self.written_set.is_some() {
            return self.written_set;
        }

        let generated = self.node.as_ref()?.quorum.as_ref()?;
        Some(KeySet::parse(&generated.validators))
    }

    /// Returns the pod template for the current spec.
    pub(super) fn desired_template(&self) -> Template {
        let node = self.node.as_ref().unwrap();
        let stored = node.template.as_ref();
        Template {
            set: self.desired_set(),
            version: node.version,
            volume: stored.map_or_default(|stored| stored.volume.clone()),
            restarts: stored.map_or(0, |stored| stored.restarts),
            has_replaced_set: false,
        }
    }

    /// Remembers the version with which an active validator's pod is crashing, unless that version is already reverted.
    fn record_failure(&mut self) {
        if let Some(node) = self.active_node()
            && node.is_crashing()
            && node.is_broken_by(node.version)
        {
            self.failed_version = Some(node.version);
        }
    }

    /// Records on the PVC that the validator has voted, if its pod is voting with the `desired` template.
    fn record_vote_on_pvc(&mut self, desired: &Template) {
        let Some(node) = &self.node else { return };
        let pod = node.pod.as_ref();
        if let (Some(pvc), Some(key)) = (&mut self.pvc, node.public_key)
            && pod.is_some_and(|pod| pod.voting_since.is_some() && pod.template == *desired)
        {
            pvc.record = Some(LedgerRecord {
                network: network().short_hash().to_owned(),
                list: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
                public_key: key.to_string(),
                quorum: node.quorum.clone(),
                claim: Some(pvc.uid.clone()),
                written: self.written_set.map(|set| quorum_set_digest(&set.quorum_set())),
            });
        }
    }
}

impl World {
    /// Runs the StellarNode controller for one validator.
    pub(super) fn reconcile(&mut self, index: usize) {
        let unique_number = self.next_serial();
        let instance = &mut self.instances[index];
        if instance.node.is_none() {
            return;
        }
        let mut desired = instance.desired_template();
        let is_stopped = instance.is_stopped();
        let node = instance.node.as_mut().unwrap();

        // Starting or resuming gives the volume a new name, which makes it unverified.
        let is_starting = node.replicas == 0 && !node.suspended;
        if is_starting {
            desired.volume = volume_name(&unique_number.to_string());
        }

        // Updating the template of a running stellar-core needs a restart slot. A pod without a quorum set runs no
        // stellar-core, and so needs no slot.
        let has_no_quorum_set = node.template.as_ref().is_none_or(|stored| stored.set.is_none());
        if is_starting || is_stopped || has_no_quorum_set {
            node.template = Some(desired.clone());
        }

        // A suspended validator with a generated set keeps running until it is no longer a member.
        let is_suspended_but_needed = node.quorum.is_some() && node.is_joined && node.replicas > 0;
        node.replicas = i32::from(!node.suspended || is_suspended_but_needed);

        instance.record_vote_on_pvc(&desired);
    }

    /// Advances the validator's pod by one step: creates, replaces or deletes it, or runs its init containers.
    pub(super) fn run_pod(&mut self, index: usize) {
        self.instances[index].record_failure();

        let Some(node) = &self.instances[index].node else {
            return;
        };
        let pod = node.pod.as_ref();
        // A *frozen* pod has lost its machine, so its status no longer changes and Kubernetes cannot replace it.
        // The fault `is_controller_late` also leaves every existing pod as it is.
        if pod.is_some_and(|pod| pod.is_frozen || self.faults.is_controller_late) {
            return;
        }

        let template = if node.replicas > 0 {
            node.template.as_ref()
        } else {
            None
        };
        if pod.map(|pod| &pod.template) != template {
            self.replace_pod(index, template.cloned());
        } else if pod.is_some_and(|pod| pod.checkpoint_wait.is_some()) {
            self.read_awaited_archives(index);
        } else if pod.is_some_and(|pod| pod.core.is_none()) && !node.is_crashing() {
            self.run_init_containers(index);
        }
    }

    fn replace_pod(&mut self, index: usize, template: Option<Template>) {
        let pod = template.map(|template| Pod {
            uid: self.uid("pod"),
            start: StartState {
                volume_name: template.volume.clone(),
                ..StartState::default()
            },
            template,
            rendered: None,
            checkpoint_wait: None,
            core: None,
            voting_since: None,
            not_voting_since: self.now,
            is_frozen: false,
            tracker: None,
        });
        self.pods_created += usize::from(pod.is_some());

        let instance = &mut self.instances[index];
        if self.is_ephemeral {
            instance.pvc = None;
        }
        instance.node.as_mut().unwrap().pod = pod;
    }

    /// Creates the validator's PVC. It is empty, unless it belongs to a hostile tenant.
    fn provision(&mut self, index: usize) {
        let is_tenant = self.instances[index].kind == Kind::Tenant;
        let tip = if is_tenant {
            self.oracle.add(GENESIS, TENANT_HISTORY_LENGTH)
        } else {
            GENESIS
        };
        self.instances[index].pvc = Some(Pvc {
            uid: self.uid("claim"),
            created: self.now,
            record: None,
            data: Data { tip, ..Data::default() },
        });
    }

    /// Runs the init containers until the pod has to wait, or until stellar-core starts.
    fn run_init_containers(&mut self, index: usize) {
        if self.instances[index].pvc.is_none() {
            self.provision(index);
        }
        let now = self.now;
        let instance = &mut self.instances[index];
        let node = instance.node.as_mut().unwrap();
        let pod = node.pod.as_mut().unwrap();
        let data = &mut instance.pvc.as_mut().unwrap().data;

        // The pod keeps the key with which it rendered its config. Without a quorum set, it only reports that key.
        let (key, _rendered_at) = *pod.rendered.get_or_insert((instance.key, now));
        let Some(mut quorum_set) = pod.template.set else { return };

        let template_volume_name = &pod.template.volume;
        let ledger = self.oracle.ledger(data.tip);
        let verified_marker = match instance.kind {
            // A hostile tenant runs its own image, which does not wait for a permit.
            Kind::Tenant => Some(Marker::default()),
            _ => data
                .marker
                .as_ref()
                .and_then(|marker| marker.start_without_permit(template_volume_name, Some(ledger))),
        };

        let mut started = Started::default();
        let mut marker = match (verified_marker, &pod.start.permit) {
            (Some(marker), _) => marker,
            (None, Some(permit)) => {
                started.ledger = permit.ledger;
                // A permit that names the network's ledger (`reached`) makes a lagging pod fetch a checkpoint.
                // With the `has_gaps` fault, the pod can catch up only while the network is closing ledgers.
                let fetches_checkpoint = permit.reached.is_some() && !self.faults.has_gaps;
                if fetches_checkpoint {
                    instance.is_lagging = false;
                }

                match &permit.role {
                    Role::Start => {}
                    Role::Await(evidence) => pod.checkpoint_wait = Some(CheckpointWait::new(*evidence)),
                    // Resuming discards the vote that stellar-core saved before the halt.
                    Role::Resume => data.vote = None,
                    Role::Restore(_) if self.faults.is_store_down => return,
                    Role::Restore(ledger) => {
                        // In the simulator, a ledger's hash is its ID.
                        data.tip = ledger.hash as LedgerId;
                        data.vote = None;
                    }
                    Role::Follow(source) => {
                        quorum_set = KeySet::default().with(Key::parse(&source.key));
                        started.follows = Some(source.key.clone());
                    }
                }
                Marker::from_permit(data.marker.clone(), template_volume_name, permit)
            }
            (None, None) => {
                self.report_volume(index, key);
                return;
            }
        };

        let public_key = key.to_string();
        started.has_new_seed = marker.record_key(&public_key);
        started.earlier_keys = marker.earlier_keys(&public_key);
        data.marker = Some(marker);
        pod.start.started = Some((started, at(now)));
        if node.crashing_version != Some(pod.template.version) && pod.checkpoint_wait.is_none() {
            self.start_core(index, quorum_set);
        }
    }

    pub(super) fn start_core(&mut self, index: usize, quorum_set: KeySet) {
        let instance = &mut self.instances[index];
        let pod = instance.node.as_mut().unwrap().pod.as_mut().unwrap();
        let data = &mut instance.pvc.as_mut().unwrap().data;
        let (key, _rendered_at) = pod.rendered.unwrap();

        // stellar-core discards a saved vote that was signed with another key.
        data.vote.take_if(|vote| vote.key != key);
        pod.core = Some(Core {
            set: quorum_set,
            started: self.now,
            first: self.oracle.number(data.tip),
            closed: None,
        });
    }

    /// Sends the report of a pod that needs a start permit, unless it has already sent one.
    fn report_volume(&mut self, index: usize, key: Key) {
        let instance = &self.instances[index];
        let data = &instance.pvc.as_ref().unwrap().data;
        let is_unreadable = self.faults.is_store_down;

        // On a new volume, the `new-db` container does not finish until it has read the external archive.
        if is_unreadable && instance.archive.is_some() && data.marker.is_none() {
            return;
        }

        let mut report = Marker::report(
            data.marker.as_ref(),
            Some(self.oracle.ledger(data.tip)),
            &key.to_string(),
        );
        report.backup = if instance.has_backup {
            Some(self.read_backup(data.tip))
        } else {
            self.read_archive(index)
        };
        report.trusted = self.read_trusted_archives(index);
        report.archives = instance.archive.map(|newest| Archives {
            checkpoint: if is_unreadable || newest == GENESIS {
                0
            } else {
                self.oracle.number(newest)
            },
            has_unread: is_unreadable,
        });

        let pod = self.instances[index].pod_mut().unwrap();
        pod.start.report.get_or_insert((report, at(self.now)));
    }

    /// Runs the readiness probes.
    pub(super) fn update_readiness(&mut self) {
        let now = self.now;
        let pods = self.instances.iter_mut().filter_map(Instance::pod_mut);
        for pod in pods.filter(|pod| !pod.is_frozen) {
            let last_closed_at = pod.core.and_then(|core| core.closed);
            if last_closed_at.is_some_and(|last_closed_at| now - last_closed_at < READINESS_TIMEOUT) {
                pod.voting_since.get_or_insert(now);
            } else if pod.voting_since.take().is_some() {
                pod.not_voting_since = now;
            }
        }
    }

    /// Returns the times at which pods that have stopped closing ledgers will cease to be Ready.
    pub(super) fn readiness_deadlines(&self) -> impl Iterator<Item = i64> {
        self.instances
            .iter()
            .filter_map(Instance::pod)
            .filter(|pod| pod.voting_since.is_some() && !pod.is_frozen)
            .filter_map(|pod| pod.core?.closed)
            .filter(|closed_at| *closed_at < self.now)
            .map(|closed_at| closed_at + READINESS_TIMEOUT)
    }
}
