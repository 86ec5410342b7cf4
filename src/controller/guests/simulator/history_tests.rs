//! Tests: random histories, in which writes fail and leaders change. `HISTORIES=N` sets their number, and `SEED=N` draws
//! others.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::world::Version::{self, *};
use super::world::{PRIVATE, World};
use crate::controller::samples::at;
use crate::kubernetes::join::record_name;
use crate::labels;

#[derive(Clone, Copy, Debug)]
enum Happening {
    Upgrade(Version),
    UpgradeAll(Version),
    UpgradeOrganisation,
    Leave,
    Join,
    Grow,
    Restart,
    LosePod,
    Drain,
    LoseLeader,
}

/// `choice` picks a StatefulSet or a pod.
fn happen(world: &mut World, happening: Happening, choice: usize) {
    let (name, pod) = world.pods.iter().nth(choice % world.pods.len()).unwrap();
    let (name, (set, ordinal), uid) = (name.clone(), pod.place, pod.object["metadata"]["uid"].clone());
    match happening {
        Happening::Upgrade(version) => world.upgrade(set, |values| (values.version, values.joins) = (version, true)),
        Happening::UpgradeAll(version) => world.upgrade_all(|values| (values.version, values.joins) = (version, true)),
        Happening::UpgradeOrganisation => {
            for node in &mut world.nodes {
                (node.validator.spec_hash, node.validator.changed) = (Some(choice.to_string()), Some(at(world.now)));
            }
        }
        Happening::Leave => world.upgrade_all(|values| values.joins = false),
        Happening::Join => world.upgrade_all(|values| values.joins = true),
        Happening::Grow => world.upgrade(set, |values| {
            values.replicas += usize::from(values.has_several && values.replicas < 5);
        }),
        Happening::Restart => {
            world.annotate(set, &record_name(labels::REPLACE, ordinal.try_into().unwrap()), &uid);
            *world.operator.requests.entry(name).or_default() += 1;
        }
        Happening::LosePod => world.delete(&name),
        Happening::Drain => _ = world.evict(&name),
        Happening::LoseLeader => world.operator.away_until = world.now + 30,
    }
}

fn happening() -> impl Strategy<Value = Happening> {
    use Happening::*;
    let version = || {
        select(vec![
            Good(0),
            Good(0),
            Good(1),
            Good(2),
            Mute,
            Crashing,
            Silent,
            OtherKey,
            OtherNetwork,
            Watcher(0),
        ])
    };
    prop_oneof![
        1 => version().prop_map(Upgrade),
        2 => version().prop_map(UpgradeAll),
        4 => select(vec![UpgradeOrganisation, Leave, Join, Grow, Restart, LosePod, LosePod, Drain, LoseLeader]),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("HISTORIES").map_or(10, |count| count.parse().unwrap()),
        rng_seed: RngSeed::Fixed(std::env::var("SEED").map_or(2026, |seed| seed.parse().unwrap())),
        max_shrink_iters: 60,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn one_at_a_time_no_restart_loop_and_no_halt_without_a_way_out(
        network in select(vec![PRIVATE, "testnet"]),
        (sizes, nodes) in select(vec![(vec![4], 0), (vec![1; 4], 0), (vec![3], 0), (vec![2, 1, 1], 0), (vec![1], 3), (vec![2], 2)]),
        is_ordered in prop::bool::weighted(0.2),
        fails_every in prop::option::of(3..9_u64),
        history in prop::collection::vec((happening(), 0..8_usize, prop_oneof![0..20_i64, 0..150_i64]), 1..8),
    ) {
        let mut world = World::new(network, &sizes, nodes, |values| values.is_ordered = is_ordered);
        world.operator.fails_every = fails_every;
        for (happening, choice, seconds) in history {
            happen(&mut world, happening, choice);
            world.run(seconds);
        }
        world.operator.fails_every = None;
        world.upgrade_all(|values| (values.version, values.joins) = (Good(0), true));
        world.run(30);
        // R14: a person types what the statuses name, an approval before a deletion.
        for round in 0.. {
            if world.finishes(700) {
                break;
            }
            let said = world.operator.said.clone();
            let named = ["annotate", "replace it anyway"].iter().find_map(|words| said.iter().find(|(_, one)| one.message.contains(words)));
            prop_assert!(round < 10 && named.is_some_and(|(name, _)| world.obey(name)), "R14: {said:#?}");
        }
        world.run(100);
        let writes = world.operator.writes;
        world.annotate(0, "unrelated", &json!("change"));
        world.run(20);
        prop_assert_eq!(world.operator.writes, writes, "R6");
    }
}
