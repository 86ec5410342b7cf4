//! Simulates stellar-core and its sidecar: which pods are connected, which close ledgers, and what they report.
//!
//! The quorum model shares no code with the operator, so that a bug there cannot hide itself.
//!
//! A [`Process`] is the true state of a pod. It `serves` once its peer port is open, and `follows` while it closes
//! ledgers. Its `set` is its StatefulSet, and its `program` holds the settings from its pod template.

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
use crate::peers::PeerList;

/// How long stellar-core takes to report a validator as missing, with a ledger every 5 s.
pub(super) const MISSED_AFTER: Millis = 9_000;

/// A number below 128 that stands for a key pair.
///
/// Each *release* (a StellarNode or a user's StatefulSet) has seven keys for its pods: 0 to 6, 8 to 14, and so on. The
/// keys in between (7, 15, …) belong to validators outside the cluster. Replacing a seed adds 64 to the key.
pub(super) type Key = u8;

pub(super) fn public_key(key: Key) -> &'static str {
    static ALL: LazyLock<Vec<String>> = LazyLock::new(|| (0..128).map(|key| samples::key(key + 1)).collect());
    &ALL[usize::from(key)]
}

/// A set of keys, stored as a bit mask.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys(u128);

impl Keys {
    /// Returns the key of the first pod of the release at `index`.
    pub(super) fn first_of_release(index: usize) -> Key {
        (8 * index).try_into().unwrap()
    }

    /// Returns the keys of the first `count` validators outside the cluster.
    pub(super) fn outside(count: u8) -> Self {
        (0..count).map(|index| 8 * index + 7).collect()
    }

    /// Returns the key that a validator has after its seed is replaced.
    pub(super) fn replacement_for(key: Key) -> Key {
        key + 64
    }

    /// Returns the key that the same validator had before any replacement.
    pub(super) fn original(key: Key) -> Key {
        key % 64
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
    /// The keys that share the owner's home domain.
    pub(super) organisation: Keys,
}

impl QuorumModel {
    /// Reads the quorum set from the config of the node with `node_key`.
    ///
    /// This follows stellar-core's `Config::loadQset` for flat sets, and `generateQuorumSet` for a single quality
    /// level.
    pub(super) fn from_config(config: &str, node_key: Key) -> Arc<Self> {
        let config = parse_untrusted("config", config).unwrap();

        if let Some(set) = config.get("QUORUM_SET") {
            let entries: Vec<Keys> = set["VALIDATORS"]
                .as_array()
                .unwrap()
                .iter()
                .map(|entry| parse_key(entry).unwrap_or(node_key))
                .map(Keys::single)
                .collect();
            let percent = usize::try_from(set["THRESHOLD_PERCENT"].as_integer().unwrap()).unwrap();
            return Arc::new(Self {
                threshold: (entries.len() * percent).div_ceil(100),
                entries,
                organisation: Keys::default(),
            });
        }

        // Without an explicit set, each home domain is one entry, and more than two thirds of the entries must agree.
        let mut domains = BTreeMap::from([(HOME_DOMAIN, Keys::single(node_key))]);
        for entry in config["VALIDATORS"].as_array().unwrap() {
            let key = parse_key(&entry["PUBLIC_KEY"]).unwrap_or(node_key);
            let keys = domains.entry(entry["HOME_DOMAIN"].as_str().unwrap()).or_default();
            *keys = keys.union(Keys::single(key));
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
        let agreeing = self
            .entries
            .iter()
            .filter(|keys| 2 * keys.intersection(voters).count() > keys.count());
        agreeing.count() >= self.threshold
    }

    fn to_report(&self) -> Set {
        Set {
            threshold: self.threshold,
            entries: self.entries.iter().copied().map(report_entry).collect(),
        }
    }
}

/// Returns `None` for an entry that is not a public key, such as `$self`.
fn parse_key(entry: &toml::Value) -> Option<Key> {
    (0..128).find(|key| entry.as_str().unwrap().starts_with(public_key(*key)))
}

fn report_entry(keys: Keys) -> Entry {
    let mut entries: Vec<Entry> = keys.iter().map(|key| Entry::Key(public_key(key).to_owned())).collect();
    match entries.len() {
        1 => entries.remove(0),
        count => Entry::Inner(Set {
            threshold: count / 2 + 1,
            entries,
        }),
    }
}

/// Returns `true` if `from` knows the address of `to`. `live_list` is the peer list that its sidecar dials, if any.
fn dials(from: &Process, live_list: Option<&PeerList>, to: &Process) -> bool {
    // The config of a user-managed node names all of its peers.
    !from.is_stellar_node
        || from.dials.contains(&to.address)
        || live_list.is_some_and(|list| list.members.iter().any(|member| member.node == to.set))
}

/// The state of the Stellar network, and the faults that a test has injected into it.
#[derive(Clone, Default)]
pub(super) struct Consensus {
    /// The running validators outside the cluster. Every pod can reach them.
    pub(super) outside: Keys,
    /// A version that has stopped voting in all of its pods.
    pub(super) hung: Option<Version>,
    /// Whether pods know only the peers that they loaded at startup.
    pub(super) sidecars_do_not_dial: bool,
    /// Whether a majority of the group replaces each quorum set, as if the user always kept the sets up to date.
    pub(super) needs_majority: bool,
    /// Whether the operator is unable to reach any sidecar.
    pub(super) is_port_blocked: bool,
    /// The key of a pod that falsely reports receiving every vote.
    pub(super) liar: Option<Key>,
    /// When each key was last able to vote.
    pub(super) last_votes: BTreeMap<Key, Millis>,
}

impl World {
    /// Closes a ledger in each pod that is healthy and connected to a quorum, and records which keys have voted.
    pub(super) fn close_ledgers(&mut self) {
        let components = self.connect();
        let follows = self.pods_with_quorum(&components);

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

        let ledger = self.ledger();
        let heard = self.recent_voters();
        for process in self.processes.values_mut().filter(|process| process.follows) {
            process.ledger = ledger;
            process.heard = heard;
        }
    }

    /// Returns, in the order of `self.processes`, whether each pod is healthy and has a quorum in its component.
    fn pods_with_quorum(&self, components: &[usize]) -> Vec<bool> {
        let processes: Vec<&Process> = self.processes.values().collect();

        // Each component reaches consensus separately. `root` is the pod whose index identifies the component.
        let mut follows = vec![false; processes.len()];
        for root in (0..processes.len()).filter(|index| components[*index] == *index) {
            let indices = (0..processes.len()).filter(|index| components[*index] == root);
            let connected: Vec<&Process> = indices.clone().map(|index| processes[index]).collect();
            let voters = self.voters(&connected);

            for index in indices.filter(|index| processes[*index].is_healthy) {
                follows[index] = if self.consensus.needs_majority {
                    self.has_majority(processes[index], &connected)
                } else {
                    processes[index].quorum_set.as_ref().unwrap().is_met_by(voters)
                };
            }
        }
        follows
    }

    /// Returns the largest quorum that these pods can form together with the validators outside the cluster.
    pub(super) fn voters(&self, pods: &[&Process]) -> Keys {
        let mut pods: Vec<&&Process> = pods.iter().filter(|pod| pod.can_vote()).collect();
        loop {
            let voters = self.consensus.outside.union(pods.iter().map(|pod| pod.key).collect());
            let before = pods.len();
            pods.retain(|pod| pod.quorum_set.as_ref().unwrap().is_met_by(voters));
            if pods.len() == before {
                return voters;
            }
        }
    }

    /// Returns `true` if `connected` contains a majority of the pod's group.
    ///
    /// Only validators that have voted before count, or, in a new group, those that accept peers.
    fn has_majority(&self, process: &Process, connected: &[&Process]) -> bool {
        let namespace = process.set.namespace.as_str();
        let group = self.releases.iter().filter(|other| {
            other.is_active()
                && (other.id.namespace == namespace || other.peer_group.contains(&namespace))
                && other.network == process.program.network
                && other.list == process.program.list
        });

        let mut members: Vec<_> = group
            .clone()
            .filter(|other| self.hosts.get(&other.pod(0)).is_some_and(|host| host.has_voted))
            .collect();
        if members.is_empty() {
            members = group
                .filter(|other| self.processes.get(&other.pod(0)).is_some_and(|pod| pod.serves))
                .collect();
        }

        let reachable = members
            .iter()
            .filter(|member| connected.iter().any(|pod| pod.set == member.id));
        2 * reachable.count() > members.len()
    }

    /// Connects each pair of serving pods of which one dials the other.
    ///
    /// Returns each pod's connected component, identified by the index of one pod in it.
    fn connect(&mut self) -> Vec<usize> {
        let pods: Vec<_> = self.processes.iter().collect();
        let live_lists: Vec<_> = pods.iter().map(|(_, process)| self.live_list(process)).collect();

        let mut components: Vec<usize> = (0..pods.len()).collect();
        for (i, &(a_name, a)) in pods.iter().enumerate() {
            for (j, &(b_name, b)) in pods.iter().enumerate().skip(i + 1) {
                let can_connect = a.serves && b.serves && a.program.network == b.program.network;
                let is_connected =
                    can_connect && (dials(a, live_lists[i].as_deref(), b) || dials(b, live_lists[j].as_deref(), a));
                if !is_connected {
                    continue;
                }

                // Both sides store the address in their peer database, which outlives the pod.
                if self.consensus.sidecars_do_not_dial {
                    for (name, peer_name, peer) in [(a_name, b_name, b), (b_name, a_name, a)] {
                        let host = self.hosts.get_mut(name).unwrap();
                        host.database.insert(peer_name.clone(), peer.address.clone());
                    }
                }

                let kept = components[i];
                let merged = components[j];
                for component in &mut components {
                    if *component == merged {
                        *component = kept;
                    }
                }
            }
        }
        components
    }

    /// Returns the peer list whose members the pod's sidecar dials at their current addresses.
    fn live_list(&self, process: &Process) -> Option<Arc<PeerList>> {
        if !process.has_sidecar || self.consensus.sidecars_do_not_dial {
            return None;
        }
        self.mounted_list(process, self.now)
    }

    /// Returns the keys that have voted recently enough for stellar-core to count them as present.
    pub(super) fn recent_voters(&self) -> Keys {
        let recent = self
            .consensus
            .last_votes
            .iter()
            .filter(|(_, voted)| self.now - **voted < MISSED_AFTER);
        recent.map(|(key, _)| *key).collect()
    }

    pub(super) fn sidecar_responds(&self, process: &Process) -> bool {
        process.has_sidecar
            && !self.consensus.is_port_blocked
            && process.program.version != Version::Silent
            && process.ends_at.is_none()
    }

    pub(super) fn serves_quorum_report(&self, process: &Process) -> bool {
        self.sidecar_responds(process) && !process.has_old_sidecar && process.reports_in_sync(self.now)
    }

    /// Returns the keys that the pod reports as missing, or `None` if it serves no quorum report.
    pub(super) fn missed_by(&self, process: &Process) -> Option<Keys> {
        if !self.serves_quorum_report(process) {
            return None;
        }
        if self.consensus.liar == Some(process.key) {
            return Some(Keys::default());
        }

        // A validator always receives its own vote, and a watcher casts none.
        let received = match process.program.version {
            Version::Watcher(_) => process.heard.without(Keys::single(process.key)),
            _ => process.heard.union(Keys::single(process.key)),
        };
        Some(process.quorum_set.as_ref()?.keys().without(received))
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

    /// Returns the current ledger number, which depends only on the time.
    pub(super) fn ledger(&self) -> u32 {
        (self.now / 5_000).try_into().unwrap()
    }

    pub(super) fn maintenance_report(&self, process: &Process) -> Option<MaintenanceReport> {
        if !self.sidecar_responds(process) {
            return None;
        }
        if !process.reports_in_sync(self.now) {
            return Some(MaintenanceReport::default());
        }

        let organisation = process.quorum_set.as_ref()?.organisation;
        let voters = self.recent_voters();
        let colleagues = organisation
            .without(Keys::single(process.key))
            .iter()
            .map(|key| {
                let presence = if voters.contains(key) {
                    Presence::Present
                } else {
                    Presence::Missing
                };
                (public_key(key).to_owned(), presence)
            })
            .collect();

        Some(MaintenanceReport {
            ledger: Some(self.ledger()),
            colleagues,
            ..MaintenanceReport::default()
        })
    }

    pub(super) fn sidecar_state(&self, process: &Process) -> State {
        if !self.sidecar_responds(process) {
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
        let state = self.sidecar_state(process);
        let version = process.program.version;
        let network = if version == Version::OtherNetwork {
            "Another"
        } else {
            &process.program.network
        };

        let core = Identity {
            network: Network::parse(network).passphrase().to_owned(),
            public_key: public_key(process.key).to_owned(),
            // stellar-core reveals whether it validates only once it is in sync.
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
