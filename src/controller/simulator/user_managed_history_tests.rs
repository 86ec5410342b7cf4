//! Tests: random histories of labelled StatefulSets, in which writes fail and leaders change.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::search::finish;
use super::user::{Kind, Values};
use super::world::Version::{self, *};
use super::world::{PRIVATE, World, histories};
use crate::kubernetes::join::record_name;
use crate::labels;

#[derive(Clone, Copy, Debug)]
enum Happening {
    Upgrade(Version),
    UpgradeAll(Version),
    UpgradeNodes,
    Leave,
    Join,
    Grow,
    Restart,
    LosePod,
    Drain,
    LoseLeader,
}

/// `choice` picks a StatefulSet or a pod.
fn happen(world: &mut World, event: Happening, choice: usize) {
    let Some((name, pod)) = world.processes.iter().cycle().nth(choice) else {
        return;
    };
    let (name, pod) = (name.clone(), pod.clone());
    let set = world.releases.iter().position(|values| values.id == pod.set).unwrap();
    let upgrade = |kind, version| {
        move |values: &mut Values| {
            if values.kind == kind {
                (values.version, values.joins) = (version, true);
            }
        }
    };
    match event {
        Happening::Upgrade(version) => world.upgrade(set, upgrade(Kind::UserManaged, version)),
        Happening::UpgradeAll(version) => world.upgrade_all(upgrade(Kind::UserManaged, version)),
        Happening::UpgradeNodes => world.upgrade_all(upgrade(Kind::StellarNode, Good(choice.try_into().unwrap()))),
        Happening::Leave => world.upgrade_all(|values| values.joins = false),
        Happening::Join => world.upgrade_all(|values| values.joins = true),
        Happening::Grow => world.upgrade(set, |values| {
            values.replicas += u8::from(values.has_distinct_seeds && values.replicas < 5);
        }),
        Happening::Restart => {
            world.annotate(set, &record_name(labels::REPLACE, pod.ordinal.into()), &json!(pod.uid));
            *world.tally.requests.entry(name).or_default() += 1;
        }
        Happening::LosePod => world.delete(&name),
        Happening::Drain => _ = world.evict(&name),
        Happening::LoseLeader => world.lose_leader(30),
    }
}

fn event() -> impl Strategy<Value = Happening> {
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
        4 => select(vec![UpgradeNodes, Leave, Join, Grow, Restart, LosePod, LosePod, Drain, LoseLeader]),
    ]
}

proptest! {
    #![proptest_config(histories(40))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn one_at_a_time_no_restart_loop_and_no_halt_without_a_way_out(
        network in select(vec![PRIVATE, "testnet"]),
        (sizes, nodes) in select(vec![(vec![4], 0), (vec![1; 4], 0), (vec![3], 0), (vec![2, 1, 1], 0), (vec![1], 3), (vec![2], 2)]),
        is_ordered in prop::bool::weighted(0.2),
        fails_every in prop::option::of(3..9_u64),
        history in prop::collection::vec((event(), 0..8_usize, prop_oneof![0..20_i64, 0..150_i64]), 1..8),
    ) {
        let mut world = World::new(&sizes, nodes, 0, |values| (values.network, values.is_ordered) = (network, is_ordered));
        world.operator.faults.fails_every = fails_every;
        for (event, choice, seconds) in history {
            happen(&mut world, event, choice);
            world.run(seconds);
        }
        world.operator.faults.fails_every = None;
        world.upgrade_all(|values| (values.version, values.joins) = (Good(0), true));
        finish(&mut world);
        world.run(100);
        let writes = world.operator.writes;
        world.annotate(0, "unrelated", &json!("change"));
        world.run(20);
        prop_assert_eq!(world.operator.writes, writes, "R6");
    }
}
