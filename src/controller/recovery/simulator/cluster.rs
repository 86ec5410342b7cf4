//! Kubernetes, the StellarNode controller, and the init containers of a pod.

use super::keys::{Key, Keys};
use super::operator::network;
use super::oracle::{GENESIS, LedgerId};
use super::world::{Core, Data, Instance, Kind, Pod, Pvc, Template, World};
use crate::controller::model::starts::{StartState, volume_name};
use crate::controller::model::volumes::{LedgerRecord, quorum_set_digest};
use crate::controller::samples::at;
use crate::labels;
use crate::ledger::marker::Marker;
use crate::ledger::start::{Archives, Role, Started};

/// How long a pod stays Ready after its last ledger.
const STALE: i64 = 45;

/// The number with which a tenant's own history begins. It claims to be far ahead.
const TENANT_AHEAD: u32 = 100_000;

impl Instance {
    /// The quorum set of its spec.
    pub(super) fn desired_set(&self) -> Option<Keys> {
        let generated = || Some(Keys::parse(&self.node.as_ref()?.quorum.as_ref()?.validators));
        self.written_set.or_else(generated)
    }

    /// The template of its spec.
    pub(super) fn desired_template(&self) -> Template {
        let node = self.node.as_ref().unwrap();
        let stored = node.template.as_ref();
        Template {
            set: self.desired_set(),
            version: node.version,
            volume: stored.map(|stored| stored.volume.clone()).unwrap_or_default(),
            restarts: stored.map_or(0, |stored| stored.restarts),
        }
    }
}

impl World {
    pub(super) fn reconcile(&mut self, index: usize) {
        let occasion = self.next_serial();
        let place = &mut self.instances[index];
        if place.node.is_none() {
            return;
        }
        let (mut wanted, is_stopped) = (place.desired_template(), place.is_stopped());
        let node = place.node.as_mut().unwrap();
        if node.replicas == 0 && !node.suspended {
            wanted.volume = volume_name(&occasion.to_string());
            node.template = Some(wanted.clone());
        }
        if is_stopped || node.template.as_ref().is_none_or(|stored| stored.set.is_none()) {
            node.template = Some(wanted.clone());
        }
        let awaits_release = node.quorum.is_some() && node.is_joined && node.replicas > 0;
        node.replicas = i32::from(!node.suspended || awaits_release);
        let pod = node.pod.as_ref();
        if let (Some(claim), Some(key)) = (&mut place.pvc, node.public_key)
            && pod.is_some_and(|pod| pod.voting_since.is_some() && pod.template == wanted)
        {
            claim.record = Some(LedgerRecord {
                network: network().short_hash().to_owned(),
                list: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
                public_key: key.to_string(),
                quorum: node.quorum.clone(),
                claim: Some(claim.uid.clone()),
                written: place.written_set.map(|set| quorum_set_digest(&set.quorum_set())),
            });
        }
    }

    /// Takes one step in the life of a pod.
    pub(super) fn run_pod(&mut self, index: usize) {
        let Some(node) = &self.instances[index].node else {
            return;
        };
        let template = node.template.as_ref().filter(|_| node.replicas > 0);
        match &node.pod {
            Some(pod) if pod.is_frozen || self.faults.is_controller_late => {}
            pod if pod.as_ref().map(|pod| &pod.template) != template => self.replace_pod(index, template.cloned()),
            Some(pod) if node.bad_version == Some(pod.template.version) => {}
            Some(pod) if pod.core.is_none() => self.initialise(index),
            Some(_) | None => {}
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
            core: None,
            voting_since: None,
            not_voting_since: self.now,
            is_frozen: false,
            tracker: None,
        });
        self.pods_created += usize::from(pod.is_some());
        let place = &mut self.instances[index];
        place.pvc.take_if(|_| self.is_ephemeral);
        place.node.as_mut().unwrap().pod = pod;
    }

    fn provision(&mut self, index: usize) {
        let is_tenant = self.instances[index].kind == Kind::Tenant;
        let tip = if is_tenant {
            self.oracle.add(GENESIS, TENANT_AHEAD)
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

    /// The init containers, up to the start of stellar-core or the wait for an order.
    fn initialise(&mut self, index: usize) {
        if self.instances[index].pvc.is_none() {
            self.provision(index);
        }
        let backup = self.instances[index]
            .has_backup
            .then(|| self.read_backup(self.instances[index].tip()))
            .or_else(|| self.read_archive(index));
        let (now, place) = (self.now, &mut self.instances[index]);
        let pod = place.node.as_mut().unwrap().pod.as_mut().unwrap();
        let (key, _) = *pod.rendered.get_or_insert((place.key, now));
        let Some(mut set) = pod.template.set else { return };
        let (data, volume) = (&mut place.pvc.as_mut().unwrap().data, &pod.template.volume);
        let (ledger, name) = (self.oracle.ledger(data.tip), key.to_string());
        let admitted = match place.kind {
            Kind::Tenant => Some(Marker::default()),
            _ => (data.marker.as_ref()).and_then(|marker| marker.admit(volume, Some(ledger))),
        };
        let mut started = Started::default();
        let mut marker = match (admitted, &pod.start.permit) {
            (Some(marker), _) => marker,
            (None, Some(order)) => {
                started.ledger = order.ledger;
                place.is_lagging &= order.reached.is_none() || self.faults.has_gaps;
                match &order.role {
                    Role::Start => {}
                    Role::Resume => data.vote = None,
                    Role::Restore(_) if self.faults.is_store_down => return,
                    Role::Restore(ledger) => (data.tip, data.vote) = (ledger.hash as LedgerId, None),
                    Role::Follow(source) => {
                        set = Keys::default().with(Key::parse(&source.key));
                        started.follows = Some(source.key.clone());
                    }
                }
                Marker::from_permit(data.marker.clone(), volume, order)
            }
            (None, None) => {
                let mut report = Marker::report(data.marker.as_ref(), Some(ledger), &name);
                report.backup = backup;
                let has_unread = self.faults.is_store_down;
                report.archives = place.archive.map(|newest| Archives {
                    checkpoint: if has_unread || newest == GENESIS {
                        0
                    } else {
                        self.oracle.number(newest)
                    },
                    has_unread,
                });
                // `new-db` holds a new volume until it has read the archive.
                if !(has_unread && report.archives.is_some() && data.marker.is_none()) {
                    pod.start.report.get_or_insert((report, at(now)));
                }
                return;
            }
        };
        started.has_new_seed = marker.record_key(&name);
        started.earlier_keys = marker.earlier_keys(&name);
        data.marker = Some(marker);
        data.vote.take_if(|vote| vote.key != key);
        pod.start.started = Some((started, at(now)));
        pod.core = Some(Core {
            set,
            started: now,
            first: self.oracle.number(data.tip),
            closed: None,
        });
    }

    pub(super) fn update_readiness(&mut self) {
        let now = self.now;
        let pods = self.instances.iter_mut().filter_map(Instance::pod_mut);
        for pod in pods.filter(|pod| !pod.is_frozen) {
            let closed = pod.core.and_then(|core| core.closed);
            if closed.is_some_and(|closed| now - closed < STALE) {
                pod.voting_since.get_or_insert(now);
            } else if pod.voting_since.take().is_some() {
                pod.not_voting_since = now;
            }
        }
    }

    /// When each pod that is Ready without closing ledgers ceases to be.
    pub(super) fn readiness_deadlines(&self) -> impl Iterator<Item = i64> {
        let pods = self.instances.iter().filter_map(Instance::pod);
        let ready = pods.filter(|pod| pod.voting_since.is_some() && !pod.is_frozen);
        let closed = ready.filter_map(|pod| pod.core?.closed);
        closed.filter(|closed| *closed < self.now).map(|closed| closed + STALE)
    }
}
