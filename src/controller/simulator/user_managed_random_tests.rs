//! Tests user-managed StatefulSets on a simulated cluster with random events, failing writes and leader changes.
//!
//! The simulator's `rules` check every restart and eviction, so the test itself checks only the final state.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::search::finish_with_suggested_commands;
use super::user::{Kind, Manifest};
use super::world::Version::{self, *};
use super::world::{PRIVATE, World, seeded_cases};
use crate::kubernetes::join::record_name;
use crate::labels;

#[derive(Clone, Copy, Debug)]
enum Event {
    UpgradeOneSet(Version),
    UpgradeAllSets(Version),
    UpgradeStellarNodes,
    RemoveJoinLabel,
    AddJoinLabel,
    ScaleUp,
    RequestRestart,
    LosePod,
    Evict,
    LoseLeader,
}

/// Returns an edit that sets `version` and the join label on a manifest of this `kind`.
fn upgrade(kind: Kind, version: Version) -> impl Fn(&mut Manifest) {
    move |manifest| {
        if manifest.kind == kind {
            manifest.version = version;
            manifest.has_join_label = true;
        }
    }
}

/// `target` selects the affected pod and its StatefulSet, modulo the number of pods.
fn apply_event(world: &mut World, event: Event, target: usize) {
    let Some((name, pod)) = world.processes.iter().cycle().nth(target) else {
        return;
    };
    let name = name.clone();
    let pod = pod.clone();
    let index = world
        .manifests
        .iter()
        .position(|manifest| manifest.id == pod.set)
        .unwrap();

    match event {
        Event::UpgradeOneSet(version) => world.edit_manifest(index, upgrade(Kind::UserManaged, version)),
        Event::UpgradeAllSets(version) => world.edit_all_manifests(upgrade(Kind::UserManaged, version)),
        Event::UpgradeStellarNodes => {
            let version = Good(target.try_into().unwrap());
            world.edit_all_manifests(upgrade(Kind::StellarNode, version));
        }
        Event::RemoveJoinLabel => world.edit_all_manifests(|manifest| manifest.has_join_label = false),
        Event::AddJoinLabel => world.edit_all_manifests(|manifest| manifest.has_join_label = true),
        Event::ScaleUp => world.edit_manifest(index, |manifest| {
            if manifest.has_distinct_seeds && manifest.replicas < 5 {
                manifest.replicas += 1;
            }
        }),
        Event::RequestRestart => {
            let annotation = record_name(labels::REPLACE, pod.ordinal.into());
            world.annotate(index, &annotation, &json!(pod.uid));
            world.allow_requested_restart(name);
        }
        Event::LosePod => world.delete(&name),
        Event::Evict => _ = world.try_evict(&name),
        Event::LoseLeader => world.lose_leader_for_seconds(30),
    }
}

/// The initial version is listed twice, to make reverts more likely.
fn any_version() -> impl Strategy<Value = Version> {
    let good = [Good(0), Good(0), Good(1), Good(2)];
    let bad = [NeverVotes, Crashing, Unresponsive, OtherKey, OtherNetwork, Watcher(0)];
    select([&good[..], &bad].concat())
}

fn any_event() -> impl Strategy<Value = Event> {
    use Event::*;
    prop_oneof![
        1 => any_version().prop_map(UpgradeOneSet),
        2 => any_version().prop_map(UpgradeAllSets),
        4 => select(vec![
            UpgradeStellarNodes, RemoveJoinLabel, AddJoinLabel, ScaleUp, RequestRestart, LosePod, LosePod, Evict,
            LoseLeader,
        ]),
    ]
}

/// Generates the replica count of each StatefulSet, and the number of StellarNodes.
fn any_layout() -> impl Strategy<Value = (Vec<u8>, u8)> {
    select(vec![
        (vec![4], 0),
        (vec![1; 4], 0),
        (vec![3], 0),
        (vec![2, 1, 1], 0),
        (vec![1], 3),
        (vec![2], 2),
    ])
}

proptest! {
    #![proptest_config(seeded_cases(40))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn revert_finishes_and_operator_stops_writing_after_random_events(
        network in select(vec![PRIVATE, "testnet"]),
        (replica_counts, stellar_nodes) in any_layout(),
        is_ordered in prop::bool::weighted(0.2),
        fails_every in prop::option::of(3..9_u64),
        events in prop::collection::vec((any_event(), 0..8_usize, prop_oneof![0..20_i64, 0..150_i64]), 1..8),
    ) {
        let outside_validators = 0;
        let mut world = World::new(&replica_counts, stellar_nodes, outside_validators, |manifest| {
            manifest.network = network;
            manifest.is_ordered = is_ordered;
        });

        world.operator.faults.fails_every = fails_every;
        for (event, target, seconds) in events {
            apply_event(&mut world, event, target);
            world.run_seconds(seconds);
        }
        world.operator.faults.fails_every = None;

        world.edit_all_manifests(|manifest| {
            manifest.version = Good(0);
            manifest.has_join_label = true;
        });
        finish_with_suggested_commands(&mut world);
        world.run_seconds(100);

        // An unrelated annotation triggers another cycle, which must write nothing (R6 in docs/architecture.md).
        let writes_before = world.operator.writes;
        world.annotate(0, "unrelated", &json!("change"));
        world.run_seconds(20);
        prop_assert_eq!(world.operator.writes, writes_before, "R6: the operator writes although nothing changed");
    }
}
