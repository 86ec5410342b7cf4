//! Which stellar-cores reach each other and close ledgers, and what their sidecars answer. The model of quorums is its own.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use super::kubelet::Process;
use super::user::HOME_DOMAIN;
use super::world::{Millis, Version, World};
use crate::controller::samples;
use crate::core_config::parse_untrusted;
use crate::crd::Network;
use crate::ledger::identity_report::{Identity, IdentityReport, State};
use crate::ledger::maintenance::{MaintenanceReport, Presence};
use crate::ledger::quorum_report::{Entry, QuorumReport, Set};

/// How long stellar-core takes to miss a validator, with ledgers of 5 s.
pub(super) const MISSED_AFTER: Millis = 9_000;

/// A number below 128.
pub(super) type Key = u8;

pub(super) fn public_key(key: Key) -> &'static str {
    static ALL: LazyLock<Vec<String>> = LazyLock::new(|| (0..128).map(|key| samples::key(key + 1)).collect());
    &ALL[usize::from(key)]
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys(u128);

impl Keys {
    /// Each of eight releases has seven keys, and each eighth key is outside the cluster.
    pub(super) fn first_of_release(index: usize) -> Key {
        (8 * index).try_into().unwrap()
    }

    pub(super) fn outside(count: u8) -> Self {
        (0..count).map(|index| 8 * index + 7).collect()
    }

    pub(super) fn replacement_for(key: Key) -> Key {
        key + 64
    }

    pub(super) fn single(key: Key) -> Self {
        Self(1 << key)
    }

    pub(super) fn contains(self, key: Key) -> bool {
        self.0 & (1 << key) != 0
    }

    pub(super) fn union(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    pub(super) fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    pub(super) fn intersection(self, others: Self) -> Self {
        Self(self.0 & others.0)
    }

    pub(super) fn count(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) fn iter(mut self) -> impl Iterator<Item = Key> {
        std::iter::from_fn(move || {
            let first = Key::try_from(self.0.trailing_zeros())
                .ok()
                .filter(|first| *first < 128)?;
            self = self.without(Self::single(first));
            Some(first)
        })
    }
}

impl FromIterator<Key> for Keys {
    fn from_iter<I: IntoIterator<Item = Key>>(keys: I) -> Self {
        keys.into_iter().map(Self::single).fold(Self::default(), Self::union)
    }
}

/// A quorum set: `threshold` of its entries must agree, each by a majority of its keys.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct QuorumModel {
    threshold: usize,
    entries: Vec<Keys>,
    /// The keys of its home domain.
    pub(super) organisation: Keys,
}

impl QuorumModel {
    /// As stellar-core's `Config::loadQset` and `generateQuorumSet` do for flat sets and for one quality.
    pub(super) fn from_config(config: &str, own: Key) -> Arc<Self> {
        let config = parse_untrusted("config", config).unwrap();
        let key = |text: &toml::Value| {
            (0..128)
                .find(|key| text.as_str().unwrap().starts_with(public_key(*key)))
                .unwrap_or(own)
        };
        if let Some(set) = config.get("QUORUM_SET") {
            let entries: Vec<Keys> = set["VALIDATORS"]
                .as_array()
                .unwrap()
                .iter()
                .map(key)
                .map(Keys::single)
                .collect();
            let percent = usize::try_from(set["THRESHOLD_PERCENT"].as_integer().unwrap()).unwrap();
            return Arc::new(Self {
                threshold: (entries.len() * percent).div_ceil(100),
                entries,
                organisation: Keys::default(),
            });
        }
        let mut domains = BTreeMap::from([(HOME_DOMAIN, Keys::single(own))]);
        for entry in config["VALIDATORS"].as_array().unwrap() {
            let keys = domains.entry(entry["HOME_DOMAIN"].as_str().unwrap()).or_default();
            *keys = keys.union(Keys::single(key(&entry["PUBLIC_KEY"])));
        }
        Arc::new(Self {
            threshold: domains.len() - (domains.len() - 1) / 3,
            organisation: domains[HOME_DOMAIN],
            entries: domains.into_values().collect(),
        })
    }

    pub(super) fn keys(&self) -> Keys {
        self.entries.iter().copied().fold(Keys::default(), Keys::union)
    }

    pub(super) fn is_met_by(&self, voters: Keys) -> bool {
        self.entries
            .iter()
            .filter(|keys| 2 * keys.intersection(voters).count() > keys.count())
            .count()
            >= self.threshold
    }

    fn to_report(&self) -> Set {
        let entry = |keys: &Keys| {
            let mut entries: Vec<Entry> = keys.iter().map(|key| Entry::Key(public_key(key).to_owned())).collect();
            match entries.len() {
                1 => entries.remove(0),
                count => Entry::Inner(Set {
                    threshold: count / 2 + 1,
                    entries,
                }),
            }
        };
        Set {
            threshold: self.threshold,
            entries: self.entries.iter().map(entry).collect(),
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Consensus {
    /// The validators outside the cluster that run. All reach them.
    pub(super) outside: Keys,
    /// The version that has stopped voting in all its pods.
    pub(super) hung: Option<Version>,
    /// Whether pods know only the peers that they had at their start.
    pub(super) sidecars_do_not_dial: bool,
    /// Whether each validator needs most of its group in place of its quorum set, as if people kept all sets up to date.
    pub(super) needs_majority: bool,
    /// Whether the operator reaches no sidecar.
    pub(super) is_port_blocked: bool,
    /// The key of a pod that claims to hear every vote.
    pub(super) liar: Option<Key>,
    /// When each key could last vote.
    pub(super) last_votes: BTreeMap<Key, Millis>,
}

impl World {
    pub(super) fn close_ledgers(&mut self) {
        let parts = self.connect();
        let all: Vec<&Process> = self.processes.values().collect();
        let mut follows = vec![false; all.len()];
        for part in (0..all.len()).filter(|index| parts[*index] == *index) {
            let indices = || (0..all.len()).filter(|index| parts[*index] == part);
            let linked: Vec<&Process> = indices().map(|index| all[index]).collect();
            let voters = self.voters(&linked);
            for index in indices().filter(|index| all[*index].is_healthy) {
                follows[index] = match self.consensus.needs_majority {
                    true => self.has_majority(all[index], &linked),
                    false => all[index].quorum_set.as_ref().unwrap().is_met_by(voters),
                };
            }
        }
        for ((name, process), follows) in self.processes.iter_mut().zip(follows) {
            process.follows = follows;
            if follows {
                process.in_sync_until = Some(self.now + self.timing.sync_timeout);
                self.hosts.get_mut(name).unwrap().has_voted = true;
            } else if !process.serves {
                process.in_sync_until = None;
            }
            if process.can_vote() {
                self.consensus.last_votes.insert(process.key, self.now);
            }
        }
        self.consensus
            .last_votes
            .extend(self.consensus.outside.iter().map(|key| (key, self.now)));
    }

    /// The largest quorum among these pods and the validators outside.
    pub(super) fn voters(&self, pods: &[&Process]) -> Keys {
        let mut pods: Vec<&&Process> = pods.iter().filter(|pod| pod.can_vote()).collect();
        loop {
            let (voters, before) = (
                self.consensus.outside.union(pods.iter().map(|pod| pod.key).collect()),
                pods.len(),
            );
            pods.retain(|pod| pod.quorum_set.as_ref().unwrap().is_met_by(voters));
            if pods.len() == before {
                return voters;
            }
        }
    }

    /// Whether a pod reaches most of those of its group that have voted before, or in a new group of those that serve.
    fn has_majority(&self, own: &Process, linked: &[&Process]) -> bool {
        let group = self.releases.iter().filter(|other| {
            let is_near =
                other.id.namespace == own.set.namespace || other.peer_group.contains(&own.set.namespace.as_str());
            other.exists
                && other.replicas > 0
                && is_near
                && other.network == own.program.network
                && other.list == own.program.list
        });
        let mut group: Vec<_> = group.map(|other| (&other.id, other.pod(0))).collect();
        let has_voted = |pod: &_| self.hosts.get(pod).is_some_and(|place| place.has_voted);
        match group.iter().any(|(_, pod)| has_voted(pod)) {
            true => group.retain(|(_, pod)| has_voted(pod)),
            false => group.retain(|(_, pod)| self.processes.get(pod).is_some_and(|other| other.serves)),
        }
        2 * group
            .iter()
            .filter(|(id, _)| linked.iter().any(|other| other.set == **id))
            .count()
            > group.len()
    }

    /// For each pod, the index of one pod of its connected part. Two that serve connect if one dials the other, and both store
    /// the address. A sidecar dials the present address of each member on its list, and a user's own config names all peers.
    fn connect(&mut self) -> Vec<usize> {
        let all: Vec<_> = self.processes.iter().collect();
        let live_list = |process: &Process| match process.has_sidecar && !self.consensus.sidecars_do_not_dial {
            true => self.mounted_list(process, self.now),
            false => None,
        };
        let lists: Vec<_> = all.iter().map(|(_, process)| live_list(process)).collect();
        let dials = |from: usize, to: &Process| {
            let is_listed = || {
                lists[from]
                    .iter()
                    .flat_map(|list| &list.members)
                    .any(|member| member.node == to.set)
            };
            !all[from].1.is_stellar_node || all[from].1.dials.contains(&to.address) || is_listed()
        };
        let mut parts: Vec<usize> = (0..all.len()).collect();
        for (one, &(a_name, a)) in all.iter().enumerate() {
            for (other, &(b_name, b)) in all.iter().enumerate().skip(one + 1) {
                if !a.serves
                    || !b.serves
                    || a.program.network != b.program.network
                    || !(dials(one, b) || dials(other, a))
                {
                    continue;
                }
                if self.consensus.sidecars_do_not_dial {
                    for (own, name, peer) in [(a_name, b_name, b), (b_name, a_name, a)] {
                        self.hosts
                            .get_mut(own)
                            .unwrap()
                            .database
                            .insert(name.clone(), peer.address.clone());
                    }
                }
                let (was, is) = (parts[other], parts[one]);
                parts
                    .iter_mut()
                    .filter(|part| **part == was)
                    .for_each(|part| *part = is);
            }
        }
        parts
    }

    /// The keys that stellar-cores count as present.
    pub(super) fn recent_voters(&self) -> Keys {
        let recent = self
            .consensus
            .last_votes
            .iter()
            .filter(|(_, voted)| self.now - **voted < MISSED_AFTER);
        recent.map(|(key, _)| *key).collect()
    }

    fn answers(&self, process: &Process) -> bool {
        process.has_sidecar
            && !self.consensus.is_port_blocked
            && process.program.version != Version::Silent
            && process.ends_at.is_none()
    }

    pub(super) fn serves_quorum_report(&self, process: &Process) -> bool {
        self.answers(process) && !process.has_old_sidecar && process.reports_in_sync(self.now)
    }

    /// The keys that a pod reports as missing; `None` without a report.
    pub(super) fn missed_by(&self, process: &Process) -> Option<Keys> {
        if !self.serves_quorum_report(process) {
            return None;
        }
        if self.consensus.liar == Some(process.key) {
            return Some(Keys::default());
        }
        let heard = match process.program.version {
            Version::Watcher(_) => self.recent_voters().without(Keys::single(process.key)),
            _ => self.recent_voters().union(Keys::single(process.key)),
        };
        Some(process.quorum_set.as_ref()?.keys().without(heard))
    }

    pub(super) fn quorum_report(&self, process: &Process) -> Option<QuorumReport> {
        let missing = self
            .missed_by(process)?
            .iter()
            .map(|key| public_key(key).to_owned())
            .collect();
        Some(QuorumReport {
            set: process.quorum_set.as_ref()?.to_report(),
            missing,
        })
    }

    pub(super) fn ledger(&self) -> u32 {
        (self.now / 5_000).try_into().unwrap()
    }

    pub(super) fn maintenance_report(&self, process: &Process) -> Option<MaintenanceReport> {
        if !self.answers(process) {
            return None;
        }
        if !process.reports_in_sync(self.now) {
            return Some(MaintenanceReport::default());
        }
        let presence = |key| {
            if self.recent_voters().contains(key) {
                Presence::Present
            } else {
                Presence::Missing
            }
        };
        let others = process
            .quorum_set
            .as_ref()?
            .organisation
            .without(Keys::single(process.key));
        let colleagues = others
            .iter()
            .map(|key| (public_key(key).to_owned(), presence(key)))
            .collect();
        Some(MaintenanceReport {
            ledger: Some(self.ledger()),
            colleagues,
            ..MaintenanceReport::default()
        })
    }

    pub(super) fn sidecar_state(&self, process: &Process) -> State {
        if !self.answers(process) {
            State::Unanswered
        } else if !process.serves {
            State::Starting
        } else if process.reports_in_sync(self.now) {
            State::InSync
        } else {
            State::Behind
        }
    }

    pub(super) fn identity_report(&self, process: &Process) -> IdentityReport {
        let (state, version) = (self.sidecar_state(process), process.program.version);
        let network = if version == Version::OtherNetwork {
            "Another"
        } else {
            &process.program.network
        };
        let core = Identity {
            network: Network::parse(network).passphrase().to_owned(),
            public_key: public_key(process.key).to_owned(),
            is_validator: (state == State::InSync).then_some(!matches!(version, Version::Watcher(_))),
            protocol: Some(27),
            has_ledgers: true,
        };
        let delivered = self.mounted_list(process, self.now).map(|list| list.version);
        IdentityReport {
            state,
            core: state.is_serving().then_some(core),
            delivered,
            has_peer: true,
        }
    }
}
