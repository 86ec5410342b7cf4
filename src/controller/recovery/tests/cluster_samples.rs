//! Kubernetes, the StellarNode controller, the container `await-ledger`, and stellar-core as it was seen to behave.

use super::world_samples::{Claim, Data, Keys, Node, Pod, TICK, Template, World};
use crate::controller::model::starts::{Stage, volume_name};
use crate::controller::model::volumes::LedgerRecord;
use crate::controller::samples::at;
use crate::core_config::QuorumSet;
use crate::labels;
use crate::ledger::marker::Marker;
use crate::ledger::start::{Role, Started};

/// How long a pod stays Ready after its last ledger.
const STALE: i64 = 35;

/// How many ledgers a validator takes from its peers while the network is halted.
const FROM_PEERS: u32 = 20;

pub(super) fn quorum_set(keys: &Keys) -> QuorumSet {
    QuorumSet {
        threshold: QuorumSet::threshold(keys.len(), 67),
        validators: keys.clone(),
        inner: Vec::new(),
    }
}

/// A stellar-core that runs: its validator, its key and its quorum set.
type Core = (usize, String, Keys);

fn is_met(set: &Keys, by: &[Core]) -> bool {
    let present = set.iter().filter(|key| by.iter().any(|core| core.1 == **key));
    present.count() >= quorum_set(set).threshold
}

fn is_blocked(set: &Keys, by: &[Core]) -> bool {
    quorum_set(set).is_blocked_by(&by.iter().map(|core| core.1.as_str()).collect())
}

impl World {
    pub(super) fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.now += TICK;
            if self.has_operator {
                self.each(Self::reconcile);
            }
            self.each(Self::run_pod);
            self.close_ledgers();
            self.each(Self::probe);
            if self.has_operator {
                self.operate();
            }
        }
    }

    /// The template of a node's spec.
    pub(super) fn template(&self, node: &Node) -> Template {
        let generated = node.quorum.as_ref().map(|set| set.validators.clone());
        Template {
            set: self.written.clone().or(generated),
            version: node.version,
            volume: node.template.as_ref().map(|one| one.volume.clone()).unwrap_or_default(),
            restarts: node.template.as_ref().map_or(0, |one| one.restarts),
        }
    }

    fn reconcile(&mut self, index: usize) {
        let Some(node) = &self.places[index].node else { return };
        let mut wanted = self.template(node);
        let network = self.network_of_all().short_hash().to_owned();
        let place = &mut self.places[index];
        let node = place.node.as_mut().unwrap();
        let is_stopped = node.replicas == 0 && node.pod.is_none();
        if is_stopped && !node.suspended {
            let base = place.claim.as_ref().map_or(&node.uid, |claim| &claim.uid);
            wanted.volume = volume_name(base, node.request.as_deref());
        }
        if is_stopped || node.template.as_ref().is_none_or(|stored| stored.set.is_none()) {
            node.template = Some(wanted.clone());
        }
        let awaits_release = node.quorum.is_some() && node.is_joined && node.replicas > 0;
        node.replicas = i32::from(!node.suspended || awaits_release);
        let pod = node.pod.as_ref();
        if let Some(claim) = &mut place.claim
            && pod.is_some_and(|pod| pod.voting_since.is_some() && pod.template == wanted)
        {
            claim.record = Some(LedgerRecord {
                network,
                list: labels::DEFAULT_PEERS_CONFIG_MAP.to_owned(),
                public_key: node.public_key.clone().unwrap_or_default(),
                quorum: node.quorum.clone(),
            });
        }
    }

    /// Takes one step in the life of a pod.
    fn run_pod(&mut self, index: usize) {
        let (now, serial, ledger) = (self.now, self.next(), self.ledger(self.tip(index)));
        let place = &mut self.places[index];
        let Some(node) = &mut place.node else { return };
        let template = node.template.as_ref().filter(|_| node.replicas > 0);
        if node.pod.as_ref().map(|pod| &pod.template) != template {
            if self.is_ephemeral {
                place.claim = None;
            }
            node.pod = template.filter(|_| node.pod.is_none()).map(|template| Pod {
                uid: format!("pod-{serial}"),
                template: template.clone(),
                rendered: None,
                stage: Stage::Before,
                core: None,
                closed: None,
                voting_since: None,
                silent_since: now,
            });
            return;
        }
        let Some(pod) = node.pod.as_mut().filter(|pod| pod.core.is_none()) else {
            return;
        };
        let claim = place.claim.get_or_insert_with(|| Claim {
            uid: format!("claim-{serial}"),
            created: now,
            record: None,
            data: Data::default(),
        });
        let key = pod.rendered.get_or_insert((place.key.clone(), now)).0.clone();
        let Some(mut set) = pod.template.set.clone() else {
            return;
        };
        let (data, volume) = (&mut claim.data, &pod.template.volume);
        let admitted = data.marker.as_ref().and_then(|one| one.admitting(volume, Some(ledger)));
        let mut started = Started::default();
        let mut marker = match (admitted, &pod.stage) {
            (Some(marker), _) => marker,
            (None, Stage::Waiting { order: Some(order), .. }) => {
                started.ledger = order.ledger;
                match &order.role {
                    Role::Start => {}
                    Role::Resume => data.vote = None,
                    Role::Follow(newest) => {
                        (set, started.follows) = (vec![newest.key.clone()], Some(newest.key.clone()));
                    }
                }
                Marker::ordered(data.marker.clone(), volume, order)
            }
            (None, Stage::Waiting { .. }) => return,
            (None, _) => {
                let holding = Marker::holding(data.marker.as_ref(), Some(ledger), &key);
                let (since, order) = (at(now), None);
                pod.stage = Stage::Waiting { holding, since, order };
                return;
            }
        };
        started.has_new_seed = marker.runs_with(&key);
        started.earlier_keys = marker.earlier_keys(&key);
        data.marker = Some(marker);
        data.vote.take_if(|(voter, _)| *voter != key);
        (pod.stage, pod.core) = (Stage::Started(started, at(now)), Some((set, now)));
    }

    fn cores(&self) -> Vec<Core> {
        let core = |index: usize| {
            let pod = self.places[index].node.as_ref()?.pod.as_ref()?;
            let (set, _) = pod.core.as_ref().filter(|(_, started)| *started < self.now)?;
            Some((index, pod.rendered.as_ref()?.0.clone(), set.clone()))
        };
        (0..self.places.len()).filter_map(core).collect()
    }

    /// Each quorum with one last ledger closes the next, before anybody catches up: nothing makes a validator wait for
    /// a newer one. Each vote names the set that its validator had when it first voted on that ledger.
    fn close_ledgers(&mut self) {
        let cores = self.cores();
        let mut voters = Vec::new();
        for (index, key, set) in &cores {
            let data = &mut self.places[*index].claim.as_mut().unwrap().data;
            let (_, named) = data.vote.get_or_insert((key.clone(), set.clone()));
            voters.push((data.tip, (*index, key.clone(), named.clone())));
        }
        let tips: std::collections::BTreeSet<usize> = voters.iter().map(|voter| voter.0).collect();
        let mut has_closed = false;
        for tip in tips {
            let mut quorum: Vec<Core> = voters
                .iter()
                .filter(|one| one.0 == tip)
                .map(|one| one.1.clone())
                .collect();
            while let Some(place) = quorum.iter().position(|core| !is_met(&core.2, &quorum)) {
                quorum.remove(place);
            }
            if !quorum.is_empty() {
                let closed = self.close(tip);
                quorum.iter().for_each(|core| self.advance(core.0, closed, true));
                has_closed = true;
            }
        }
        for (index, _, set) in &cores {
            let (own, is_follower) = (self.tip(*index), set.len() == 1);
            let ahead = cores
                .iter()
                .filter(|core| self.tip(core.0) != own && self.leads_to(own, self.tip(core.0)));
            let ahead: Vec<Core> = ahead.cloned().collect();
            let tips = ahead.iter().map(|core| self.tip(core.0));
            if let Some(tip) = tips.max().filter(|_| is_blocked(set, &ahead)) {
                let is_near = self.ledgers[tip].0 - self.ledgers[own].0 <= FROM_PEERS;
                if has_closed || (!self.has_gaps && (is_near || is_follower)) {
                    self.advance(*index, tip, has_closed);
                }
            }
        }
    }

    /// The first invariant: no volume holds another ledger with this number.
    fn close(&mut self, tip: usize) -> usize {
        let number = self.ledgers[tip].0 + 1;
        for index in 0..self.places.len() {
            let other = self.tip(index);
            assert!(
                self.ledgers[other].0 < number,
                "a second ledger {number}, beside that of v{index}: {:#?}",
                self.places
            );
        }
        self.forget_backups_beyond(tip);
        self.ledgers.push((number, tip));
        self.ledgers.len() - 1
    }

    /// Nobody restores a backup of a history that was given up.
    pub(super) fn forget_backups_beyond(&mut self, tip: usize) {
        for index in 0..self.places.len() {
            let backup = self.places[index].backup.take();
            self.places[index].backup = backup.filter(|backup| self.leads_to(backup.data.tip, tip));
        }
    }

    fn advance(&mut self, index: usize, tip: usize, is_young: bool) {
        let place = &mut self.places[index];
        let data = &mut place.claim.as_mut().unwrap().data;
        (data.tip, data.vote) = (tip, None);
        if is_young {
            place.node.as_mut().unwrap().pod.as_mut().unwrap().closed = Some(self.now);
        }
    }

    fn probe(&mut self, index: usize) {
        let now = self.now;
        let Some(pod) = self.node(index).and_then(|node| node.pod.as_mut()) else {
            return;
        };
        if pod.closed.is_some_and(|closed| now - closed < STALE) {
            pod.voting_since.get_or_insert(now);
        } else if pod.voting_since.take().is_some() {
            pod.silent_since = now;
        }
    }
}
