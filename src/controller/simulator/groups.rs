//! Helpers for tests of peer lists, reconnection and slots, which simulate groups of StellarNodes.
//!
//! These tests use the operator's default timeouts and half-second steps. A validator is identified by its index in
//! [`World::manifests`], which is in order of creation. A *set* is a StatefulSet.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use super::api::Api;
use super::consensus::KeySet;
use super::kubelet::{Crash, Program};
use super::user::{Kind, Manifest, Quorum};
use super::world::{Millis, Timing, Version, World};
use crate::controller::model::options::{Options, QuorumGuard, RestartMode};
use crate::controller::model::snapshot::Snapshot;
use crate::labels;
use crate::peers::{NodeId, PeerList};

/// The namespaces used by [`in_two_namespaces`].
pub(super) const NAMESPACES: [&str; 2] = ["stellar", "stellar-b"];

/// Returns options with the quorum guard off.
///
/// With these options, the simulator ignores quorum sets: a validator votes if it reaches a majority of its group.
pub(super) fn majority_options(restart: RestartMode) -> Options {
    Options {
        restart,
        quorum_guard: QuorumGuard::Off,
        ..Options::default()
    }
}

/// Builds a network of `count` validators, and runs it until it is idle.
pub(super) fn idle_network(count: usize, restart: RestartMode) -> World {
    let mut world = World::with_options(majority_options(restart));
    for _ in 0..count {
        world.add_validator();
    }
    world.run_minutes(12);
    world
}

/// Returns an empty cluster whose operator allows groups to span namespaces.
pub(super) fn cross_namespace_cluster() -> World {
    World::with_options(Options {
        cross_namespace_groups: true,
        ..majority_options(RestartMode::Changed)
    })
}

/// Alternates validators between two namespaces, which form one group.
pub(super) fn in_two_namespaces(manifest: &mut Manifest) {
    // `seed` is the number of the validator's key, which is eight times the validator's index.
    let index = usize::from(manifest.seed / 8);
    NAMESPACES[index % 2].clone_into(&mut manifest.id.namespace);
    manifest.peer_group = &NAMESPACES;
}

impl World {
    /// Creates an empty cluster in which sidecars do not dial peers, so that only a restart loads new addresses.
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

    pub(super) fn add_validator(&mut self) {
        self.add_validator_with(|_| {});
    }

    /// Creates another StellarNode, applying `edit` to its default manifest.
    pub(super) fn add_validator_with(&mut self, edit: impl Fn(&mut Manifest)) {
        let index = self.manifests.len();
        // By default, the validator trusts a single validator outside the cluster.
        let threshold_percent = 100;
        self.manifests.push(Manifest {
            quorum: Quorum::Written(KeySet::outside(1), threshold_percent),
            ..Manifest::new(Kind::StellarNode, index)
        });
        self.edit_manifest(index, edit);
    }

    /// Sets the version of the first `count` validators.
    pub(super) fn set_version_of_first(&mut self, count: usize, version: Version) {
        for index in 0..count {
            self.edit_manifest(index, |manifest| manifest.version = version);
        }
    }

    pub(super) fn suspend(&mut self, index: usize) {
        self.edit_manifest(index, |manifest| manifest.replicas = 0);
    }

    pub(super) fn kill_pod(&mut self, index: usize) {
        self.delete(&self.pod(index));
    }

    /// Deletes every pod at once.
    pub(super) fn cut_power(&mut self) {
        for pod in self.pods() {
            self.delete(&pod);
        }
    }

    /// Puts the validator's stellar-core container in a crash loop for `duration`, with `uptime` before each crash.
    pub(super) fn start_crash_loop(&mut self, index: usize, duration: Millis, uptime: Millis) {
        let from = self.now;
        self.host(index).crash = Some(Crash {
            from,
            until: from.saturating_add(duration),
            uptime,
        });
    }

    pub(super) fn patch_set(&mut self, index: usize, patch: &serde_json::Value) {
        self.api.sets.patch(&self.manifests[index].id, patch);
    }

    pub(super) fn delete_set(&mut self, index: usize) {
        self.api.sets.remove(&self.manifests[index].id);
    }

    /// Returns the stored peer lists that can be parsed.
    pub(super) fn peer_lists(&self) -> BTreeMap<NodeId, PeerList> {
        self.api
            .lists
            .all
            .iter()
            .filter_map(|(id, config_map)| {
                let json = config_map["data"][labels::PEERS_JSON].as_str()?;
                Some((id.clone(), PeerList::parse(json).ok()?))
            })
            .collect()
    }

    /// Manually edits `peers.json` in the namespace's first peer list. Pods that start afterwards load the edited list.
    pub(super) fn edit_list(&mut self, namespace: &str, edit: impl FnOnce(&mut PeerList)) {
        if let Some((id, mut list)) = self.peer_lists().into_iter().find(|(id, _)| id.namespace == namespace) {
            edit(&mut list);
            self.api
                .lists
                .patch(&id, &json!({ "data": { labels::PEERS_JSON: list.to_json() } }));
            self.list_writes.push((self.now, id, Arc::new(list)));
        }
    }

    /// Overwrites the first peer list with invalid content.
    pub(super) fn corrupt_list(&mut self) {
        if let Some(id) = self.api.lists.all.keys().next().cloned() {
            self.api.lists.patch(
                &id,
                &json!({ "data": { labels::KNOWN_PEERS: "1.2.3.4:5", labels::PEERS_JSON: "{}" } }),
            );
        }
    }

    /// Runs half-second cycles in which the operator's clock is `ahead(cycle)` milliseconds fast.
    pub(super) fn run_cycles_with_clock_error(&mut self, cycles: i64, ahead: impl Fn(i64) -> Millis) {
        for cycle in 0..cycles {
            self.operator.skew = ahead(cycle);
            self.advance(500);
            self.cycle(&self.api.clone());
        }
        self.operator.skew = 0;
    }

    /// Advances time and runs a cycle on the stale objects in `seen`, which is updated for the next call.
    pub(super) fn cycle_with_stale_cache(&mut self, seen: &mut Api, millis: Millis) {
        self.advance(millis);
        let stale = std::mem::replace(seen, self.api.clone());
        self.cycle(&stale);
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        self.observe(&self.api).snapshot
    }

    /// Returns how often the operator has restarted each validator.
    pub(super) fn restarts_by_validator(&self) -> Vec<usize> {
        let hosts = self.manifests.iter().map(|manifest| self.hosts.get(&manifest.pod(0)));
        hosts.map(|host| host.map_or(0, |host| host.restarts.len())).collect()
    }

    /// Returns the version in each StatefulSet's pod template.
    pub(super) fn template_versions(&self) -> Vec<Version> {
        let sets = self
            .manifests
            .iter()
            .filter_map(|manifest| self.api.sets.get(&manifest.id));
        sets.map(|set| Program::from_metadata(&set["spec"]["template"]["metadata"]).version)
            .collect()
    }

    /// Returns the status message of each restart that is waiting for a slot.
    pub(super) fn wait_messages(&self) -> Vec<&String> {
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
