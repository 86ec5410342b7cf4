//! Random histories with random events, failures and delays: the rules hold at every step, and in the end the cluster
//! is converged and at rest.

use proptest::prelude::*;

use super::api::Api;
use super::command::Command;
use super::groups::{minutes, options};
use super::operator::Faults;
use super::plan_checks::{assert_converged, check_determinism};
use super::random_events::{Population, RandomEvent, SecondNetwork, random_event};
use super::world::{Millis, World, histories};
use crate::controller::model::options::{Options, RestartMode};

/// The number of cycles at the beginning of a moment with late watches or two leaders.
const TROUBLED: usize = 8;

#[derive(Clone, Debug)]
struct Moment {
    event: Option<RandomEvent>,
    /// Cycles until the next moment.
    cycles: usize,
    fault: Faults,
    /// The delays of the operator's watches.
    ages: Ages,
    /// The delays of a second operator that still believes to lead and acts on its older view.
    second_leader: Option<Ages>,
}

/// The delay of an operator's watches in cycles, for each kind.
#[derive(Clone, Copy, Debug, Default)]
struct Ages {
    nodes: usize,
    workloads: usize,
    pods: usize,
    lists: usize,
    slots: usize,
}

impl Ages {
    /// What these watches show. `past` has the objects of each cycle, the newest last.
    fn caches(self, past: &[Api]) -> Api {
        let ago = |cycles: usize| &past[past.len().saturating_sub(1 + cycles)];
        Api {
            nodes: ago(self.nodes).nodes.clone(),
            sets: ago(self.workloads).sets.clone(),
            pods: ago(self.pods).pods.clone(),
            leases: ago(self.slots).leases.clone(),
            ..ago(self.lists).clone()
        }
    }
}

fn ages(most: usize) -> impl Strategy<Value = Ages> {
    let age = || 0..=most;
    let each = (age(), age(), age(), age(), age());
    let apart = each.prop_map(|(nodes, workloads, pods, lists, slots)| Ages {
        nodes,
        workloads,
        pods,
        lists,
        slots,
    });
    let together = age().prop_map(|age| Ages {
        nodes: age,
        workloads: age,
        pods: age,
        lists: age,
        slots: age,
    });
    prop_oneof![apart, together]
}

fn moment() -> impl Strategy<Value = Moment> {
    (
        proptest::option::weighted(0.8, random_event()),
        1..120usize,
        proptest::option::weighted(0.3, 0..5usize),
        proptest::option::weighted(0.2, 1..4u64),
        prop_oneof![2 => Just(Ages::default()), 1 => ages(4)],
        proptest::option::weighted(0.2, ages(6)),
    )
        .prop_map(|(event, cycles, dies_after, fails_every, ages, second_leader)| Moment {
            event,
            cycles,
            fault: Faults {
                budgets_fail: false,
                dies_after,
                fails_every,
            },
            ages,
            second_leader,
        })
}

/// The settings of a history.
#[derive(Clone, Debug)]
struct Setting {
    first: usize,
    population: Population,
    late: Millis,
    reuse_addresses: bool,
    keeps_unready: bool,
    restart: RestartMode,
    max_unavailable: u32,
    /// Whether users repair at the end what only they can repair.
    heals: bool,
}

fn setting() -> impl Strategy<Value = Setting> {
    let population = (
        proptest::bool::weighted(0.3),
        proptest::bool::weighted(0.3),
        any::<bool>(),
        prop_oneof![
            2 => Just(SecondNetwork::No),
            1 => Just(SecondNetwork::SameList),
            1 => Just(SecondNetwork::OwnList),
        ],
    );
    let population = population.prop_map(|(silent, foreign, two_namespaces, second_network)| Population {
        has_unreporting_pod: silent,
        has_foreign_set: foreign,
        two_namespaces,
        second_network,
    });
    let late = prop_oneof![3 => Just(0i64), 1 => Just(3_000), 1 => Just(10_000), 1 => Just(30_000)];
    let modes = vec![
        RestartMode::Changed,
        RestartMode::Changed,
        RestartMode::Unlinked,
        RestartMode::Live,
        RestartMode::Never,
    ];
    let of_options = (proptest::sample::select(modes), 1..=2u32);
    (
        1..6usize,
        population,
        late,
        any::<(bool, bool)>(),
        of_options,
        proptest::bool::weighted(0.8),
    )
        .prop_map(
            |(first, population, late, (reuse, unready), (restart, most), heals)| Setting {
                first,
                population,
                late,
                reuse_addresses: reuse,
                keeps_unready: unready,
                restart,
                max_unavailable: most,
                heals,
            },
        )
}

impl Setting {
    fn world(&self) -> World {
        let mut world = World::with_options(Options {
            cross_namespace_groups: self.population.two_namespaces,
            max_unavailable: self.max_unavailable,
            ..options(self.restart)
        });
        world.timing.kubelet_lag = self.late;
        world.controllers.free_addresses = self.reuse_addresses.then(Vec::new);
        world.consensus.sidecars_do_not_dial = self.restart != RestartMode::Live;
        world.controllers.keeps_unready = self.keeps_unready;
        for _ in 0..self.first {
            self.population.join(&mut world);
        }
        world
    }
}

/// Runs one moment, cycle by cycle.
fn live(world: &mut World, past: &mut Vec<Api>, moment: &Moment, population: Population) {
    if let Some(event) = &moment.event {
        world.apply_random_event(event, population);
    }
    for cycle in 0..moment.cycles {
        world.advance(500);
        past.push(world.api.clone());
        past.drain(..past.len().saturating_sub(TROUBLED));
        world.operator.faults = if cycle == 0 { moment.fault } else { Faults::default() };
        if cycle < TROUBLED {
            for ages in [moment.ages].into_iter().chain(moment.second_leader) {
                world.cycle(&ages.caches(past));
            }
        } else {
            world.cycle_if_due();
        }
        world.operator.faults = Faults::default();
        if cycle == 1 {
            check_determinism(world);
        }
        let limit = world.operator.options.max_unavailable as usize;
        assert!(
            world.tally.max_down <= limit,
            "the operator had {} down at once",
            world.tally.max_down
        );
        assert!(
            world.tally.max_slots <= limit,
            "{} slots at once",
            world.tally.max_slots
        );
    }
}

proptest! {
    #![proptest_config(histories(16))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn random_histories_converge_within_max_unavailable(
        setting in setting(),
        moments in proptest::collection::vec(moment(), 0..14),
    ) {
        let mut world = setting.world();
        // The first list, the repair at the end, and one more for links.
        let (mut past, mut reasons) = (Vec::new(), [4; 8]);
        for moment in &moments {
            for (index, count) in reasons.iter_mut().enumerate() {
                *count += usize::from(moment.event.as_ref().is_some_and(|one| one.concerns(index, world.releases.len())));
            }
            live(&mut world, &mut past, moment, setting.population);
        }
        if setting.heals {
            world.heal();
        }
        // Wait longer than all waits, fuses, deadlines and grace periods.
        world.run(minutes(40));
        while setting.heals && let Some(approval) = world.suggested_commands().find(Command::is_approval) {
            world.run_command(&approval);
            prop_assert!(world.now < 10_000_000, "{}", world.describe());
            world.run(minutes(20));
        }
        // Without restarts for links, a pod that knows no peer's address cannot vote, and keeps its slot.
        let is_cut_off = setting.restart == RestartMode::Never && world.is_stalled() && world.voting() < world.processes.len();
        if setting.heals && !is_cut_off {
            assert_converged(&world);
        }
        let restarts = world.restarts_of_each();
        prop_assert!(restarts.iter().zip(reasons).all(|(restarts, reasons)| *restarts <= reasons), "{restarts:?} for {reasons:?}");
        let for_peers = world.api.sets.all.values().any(|set| set["metadata"]["annotations"][crate::labels::LAST_RESTART].is_string());
        prop_assert!(setting.restart != RestartMode::Never || !for_peers);
        // A validator that crashes forever is Ready now and then, so the operator may act at any time.
        if world.hosts.values().all(|host| host.crash.is_none_or(|crash| crash.until <= world.now)) {
            let writes = world.lists.len();
            world.run(minutes(20));
            prop_assert_eq!((world.restarts_of_each(), world.lists.len()), (restarts, writes), "it never comes to rest");
        }
    }
}
