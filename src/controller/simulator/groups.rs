//! Groups of StellarNodes with the default options and short steps, for the tests of peers, links and slots.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::api::Api;
use super::consensus::Keys;
use super::kubelet::{Crash, Program};
use super::user::{Kind, Quorum, Values};
use super::world::{Millis, Timing, Version, World};
use crate::controller::model::options::{Options, QuorumGuard, RestartMode};
use crate::controller::model::snapshot::Snapshot;
use crate::labels;
use crate::peers::{NodeId, PeerList};

/// The namespaces of a group in two namespaces.
pub(super) const NAMESPACES: [&str; 2] = ["stellar", "stellar-b"];

pub(super) fn minutes(count: i64) -> i64 {
    60 * count
}

/// The operator counts members, because these validators need a majority in place of their quorum sets.
pub(super) fn options(restart: RestartMode) -> Options {
    Options {
        restart,
        quorum_guard: QuorumGuard::Off,
        ..Options::default()
    }
}

/// A network of this many validators at rest.
pub(super) fn network_of(count: usize, restart: RestartMode) -> World {
    let mut world = World::with_options(options(restart));
    (0..count).for_each(|_| world.join(|_| {}));
    world.run(minutes(12));
    world
}

/// Puts every second validator into another namespace, and asks for one group of both.
pub(super) fn in_two_namespaces(values: &mut Values) {
    NAMESPACES[usize::from(values.seed / 8 % 2)].clone_into(&mut values.id.namespace);
    values.peer_group = &NAMESPACES;
}

impl World {
    /// A cluster without validators, whose sidecars dial no peers.
    pub(super) fn with_options(options: Options) -> Self {
        let timing = Timing {
            step: 500,
            boot: 4_000,
            sync_timeout: 0,
            kubelet_lag: 0,
            controller_lag: 0,
        };
        let mut world = Self::empty(options, timing);
        world.consensus.needs_majority = world.operator.options.quorum_guard == QuorumGuard::Off;
        world.consensus.sidecars_do_not_dial = true;
        world
    }

    /// Creates the next StellarNode.
    pub(super) fn join(&mut self, edit: impl Fn(&mut Values)) {
        let index = self.releases.len();
        self.releases.push(Values {
            quorum: Quorum::Written(Keys::outside(1), 100),
            ..Values::new(Kind::StellarNode, index)
        });
        self.upgrade(index, edit);
    }

    pub(super) fn upgrade_first(&mut self, count: usize, version: Version) {
        (0..count).for_each(|index| self.upgrade(index, |values| values.version = version));
    }

    pub(super) fn suspend(&mut self, index: usize) {
        self.upgrade(index, |values| values.replicas = 0);
    }

    pub(super) fn kill_pod(&mut self, index: usize) {
        self.delete(&self.pod(index));
    }

    /// Every validator loses its pod at once.
    pub(super) fn cut_the_power(&mut self) {
        self.pods().iter().for_each(|pod| self.delete(pod));
    }

    /// The core container of a validator crashes for `span`, and runs for `runs` each time.
    pub(super) fn crash(&mut self, index: usize, span: Millis, runs: Millis) {
        let from = self.now;
        self.host(index).crash = Some(Crash {
            from,
            until: from.saturating_add(span),
            runs,
        });
    }

    pub(super) fn patch_set(&mut self, index: usize, patch: &serde_json::Value) {
        self.api.sets.patch(&self.releases[index].id, patch);
    }

    pub(super) fn delete_set(&mut self, index: usize) {
        self.api.sets.remove(&self.releases[index].id);
    }

    /// The lists that can be read.
    pub(super) fn published(&self) -> BTreeMap<NodeId, PeerList> {
        let all = self.api.lists.all.iter();
        all.filter_map(|(id, list)| {
            Some((
                id.clone(),
                PeerList::parse(list["data"][labels::PEERS_JSON].as_str()?).ok()?,
            ))
        })
        .collect()
    }

    /// Changes `peers.json` of a list in this namespace by hand. Pods that start now load that.
    pub(super) fn edit_list(&mut self, namespace: &str, edit: impl FnOnce(&mut PeerList)) {
        if let Some((id, mut list)) = self.published().into_iter().find(|(id, _)| id.namespace == namespace) {
            edit(&mut list);
            self.api
                .lists
                .patch(&id, &json!({ "data": { labels::PEERS_JSON: list.to_json() } }));
            self.lists.push((self.now, id, Arc::new(list)));
        }
    }

    pub(super) fn break_list(&mut self) {
        if let Some(id) = self.api.lists.all.keys().next().cloned() {
            self.api.lists.patch(
                &id,
                &json!({ "data": { labels::KNOWN_PEERS: "1.2.3.4:5", labels::PEERS_JSON: "{}" } }),
            );
        }
    }

    /// Runs cycles of half a second with an operator whose clock is ahead.
    pub(super) fn run_with_clock(&mut self, cycles: i64, ahead: impl Fn(i64) -> Millis) {
        for cycle in 0..cycles {
            self.operator.skew = ahead(cycle);
            self.advance(500);
            self.cycle(&self.api.clone());
        }
        self.operator.skew = 0;
    }

    /// Runs one cycle of an operator that sees the objects of the cycle before.
    pub(super) fn cycle_late(&mut self, seen: &mut Api, millis: Millis) {
        self.advance(millis);
        let late = std::mem::replace(seen, self.api.clone());
        self.cycle(&late);
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        self.observe(&self.api).snapshot
    }

    pub(super) fn restarts_of_each(&self) -> Vec<usize> {
        let places = self.releases.iter().map(|values| self.hosts.get(&values.pod(0)));
        places
            .map(|place| place.map_or(0, |place| place.restarts.len()))
            .collect()
    }

    /// The version in the template of each StatefulSet.
    pub(super) fn versions(&self) -> Vec<Version> {
        let sets = self.releases.iter().filter_map(|values| self.api.sets.get(&values.id));
        sets.map(|set| Program::from_metadata(&set["spec"]["template"]["metadata"]).version)
            .collect()
    }

    /// Why each restart has no slot.
    pub(super) fn waiting(&self) -> Vec<&String> {
        self.operator
            .plan
            .slots
            .values()
            .flat_map(|slots| slots.waiting.values())
            .collect()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.operator.plan.slots.values().any(|slots| !slots.stalled.is_empty())
    }
}
