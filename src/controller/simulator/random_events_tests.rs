//! Tests simulated groups of StellarNodes with random events, failing writes, stale caches and competing leaders.
//!
//! The invariants must hold in every cycle, and in the end the cluster must converge and stay idle.

use proptest::prelude::*;

use super::api::Api;
use super::command::Command;
use super::groups::majority_options;
use super::operator::Faults;
use super::plan_checks::{assert_converged, check_determinism};
use super::random_events::{MAX_VALIDATORS, Population, RandomEvent, SecondNetwork, random_event};
use super::world::{Millis, World, seeded_cases};
use crate::controller::model::options::{Options, RestartMode};
use crate::labels;

/// The number of cycles at the start of each step in which caches can be stale and a second leader can act.
const STALE_CYCLES: usize = 8;

/// The restarts that each validator may need without any event: for the first peer list, the final repair, and links.
const BASE_RESTART_ALLOWANCE: usize = 4;

/// The simulated time by which no approval may be left, which is almost three hours.
const APPROVAL_DEADLINE: Millis = 10_000_000;

/// An optional event, and the cycles that follow it.
#[derive(Clone, Debug)]
struct Step {
    event: Option<RandomEvent>,
    cycles: usize,
    /// The write failures in the first cycle.
    faults: Faults,
    cache_lag: CacheLag,
    /// The lag of a second replica that wrongly believes that it is still the leader.
    second_leader: Option<CacheLag>,
}

/// How many cycles each of an operator's caches is behind the API server.
#[derive(Clone, Copy, Debug, Default)]
struct CacheLag {
    nodes: usize,
    stateful_sets: usize,
    pods: usize,
    lists: usize,
    leases: usize,
}

impl CacheLag {
    /// Returns the contents of the caches. `past` has the objects of each recent cycle, the newest last.
    fn caches(self, past: &[Api]) -> Api {
        let cycles_ago = |cycles: usize| &past[past.len().saturating_sub(1 + cycles)];
        Api {
            nodes: cycles_ago(self.nodes).nodes.clone(),
            sets: cycles_ago(self.stateful_sets).sets.clone(),
            pods: cycles_ago(self.pods).pods.clone(),
            leases: cycles_ago(self.leases).leases.clone(),
            ..cycles_ago(self.lists).clone()
        }
    }
}

fn any_cache_lag(max_cycles: usize) -> impl Strategy<Value = CacheLag> {
    let lag = || 0..=max_cycles;
    let lags = (lag(), lag(), lag(), lag(), lag());
    let independent = lags.prop_map(|(nodes, stateful_sets, pods, lists, leases)| CacheLag {
        nodes,
        stateful_sets,
        pods,
        lists,
        leases,
    });
    let equal = lag().prop_map(|cycles| CacheLag {
        nodes: cycles,
        stateful_sets: cycles,
        pods: cycles,
        lists: cycles,
        leases: cycles,
    });
    prop_oneof![independent, equal]
}

fn any_step() -> impl Strategy<Value = Step> {
    let event = proptest::option::weighted(0.8, random_event());
    let cycles = 1..120usize;
    let crashes_after = proptest::option::weighted(0.3, 0..5usize);
    let fails_every = proptest::option::weighted(0.2, 1..4u64);
    let cache_lag = prop_oneof![2 => Just(CacheLag::default()), 1 => any_cache_lag(4)];
    let second_leader = proptest::option::weighted(0.2, any_cache_lag(6));

    (event, cycles, crashes_after, fails_every, cache_lag, second_leader).prop_map(
        |(event, cycles, crashes_after, fails_every, cache_lag, second_leader)| Step {
            event,
            cycles,
            faults: Faults {
                budget_writes_fail: false,
                crashes_after,
                fails_every,
            },
            cache_lag,
            second_leader,
        },
    )
}

/// The cluster and operator settings of one test case.
#[derive(Clone, Debug)]
struct Setup {
    initial_validators: usize,
    population: Population,
    kubelet_lag: Millis,
    /// Whether a new pod can get the address of a deleted pod.
    reuses_addresses: bool,
    /// Whether Kubernetes leaves a pod that is not Ready in place when its template changes.
    keeps_unready_pods: bool,
    restart: RestartMode,
    max_unavailable: u32,
    /// Whether the user finally repairs the faults that the operator cannot.
    user_repairs: bool,
}

fn any_population() -> impl Strategy<Value = Population> {
    let has_unreporting_pod = proptest::bool::weighted(0.3);
    let has_foreign_set = proptest::bool::weighted(0.3);
    let second_network = prop_oneof![
        2 => Just(SecondNetwork::No),
        1 => Just(SecondNetwork::SameList),
        1 => Just(SecondNetwork::SeparateList),
    ];

    (has_unreporting_pod, has_foreign_set, any::<bool>(), second_network).prop_map(
        |(has_unreporting_pod, has_foreign_set, has_two_namespaces, second_network)| Population {
            has_unreporting_pod,
            has_foreign_set,
            has_two_namespaces,
            second_network,
        },
    )
}

fn any_setup() -> impl Strategy<Value = Setup> {
    use RestartMode::{Changed, Live, Never, Unlinked};

    let validators = 1..6usize;
    let kubelet_lag = prop_oneof![3 => Just(0i64), 1 => Just(3_000), 1 => Just(10_000), 1 => Just(30_000)];
    let kubernetes = any::<(bool, bool)>();
    let restart = proptest::sample::select(vec![Changed, Changed, Unlinked, Live, Never]);
    let options = (restart, 1..=2u32);
    let user_repairs = proptest::bool::weighted(0.8);

    (
        validators,
        any_population(),
        kubelet_lag,
        kubernetes,
        options,
        user_repairs,
    )
        .prop_map(
            |(initial_validators, population, kubelet_lag, kubernetes, options, user_repairs)| {
                let (reuses_addresses, keeps_unready_pods) = kubernetes;
                let (restart, max_unavailable) = options;
                Setup {
                    initial_validators,
                    population,
                    kubelet_lag,
                    reuses_addresses,
                    keeps_unready_pods,
                    restart,
                    max_unavailable,
                    user_repairs,
                }
            },
        )
}

impl Setup {
    fn world(&self) -> World {
        let mut world = World::with_options(Options {
            cross_namespace_groups: self.population.has_two_namespaces,
            max_unavailable: self.max_unavailable,
            ..majority_options(self.restart)
        });
        world.timing.kubelet_lag = self.kubelet_lag;
        world.controllers.free_addresses = self.reuses_addresses.then(Vec::new);
        world.consensus.sidecars_do_not_dial = self.restart != RestartMode::Live;
        world.controllers.keeps_unready_pods = self.keeps_unready_pods;

        for _ in 0..self.initial_validators {
            self.population.add_validator(&mut world);
        }
        world
    }
}

/// Applies the step's event and runs its cycles. Asserts after each cycle that `--max-unavailable` is respected.
fn run_step(world: &mut World, past: &mut Vec<Api>, step: &Step, population: Population) {
    if let Some(event) = &step.event {
        world.apply_random_event(event, population);
    }

    for cycle in 0..step.cycles {
        world.advance(500);
        past.push(world.api.clone());
        past.drain(..past.len().saturating_sub(STALE_CYCLES));

        world.operator.faults = if cycle == 0 { step.faults } else { Faults::default() };
        if cycle < STALE_CYCLES {
            for lag in [step.cache_lag].into_iter().chain(step.second_leader) {
                world.cycle(&lag.caches(past));
            }
        } else {
            world.cycle_if_due();
        }
        world.operator.faults = Faults::default();

        if cycle == 1 {
            check_determinism(world);
        }
        let limit = world.operator.options.max_unavailable as usize;
        let voters_down = world.tally.max_voters_down;
        let slots = world.tally.max_slots;
        assert!(voters_down <= limit, "{voters_down} voters were down at once");
        assert!(slots <= limit, "{slots} slots were in use at once");
    }
}

fn has_restarted_for_peers(world: &World) -> bool {
    let mut sets = world.api.sets.all.values();
    sets.any(|set| set["metadata"]["annotations"][labels::LAST_RESTART].is_string())
}

fn has_crash_loop(world: &World) -> bool {
    let mut crashes = world.hosts.values().filter_map(|host| host.crash);
    crashes.any(|crash| crash.until > world.now)
}

proptest! {
    #![proptest_config(seeded_cases(16))]

    #[test]
    #[ignore = "long random histories: make simulation"]
    fn cluster_respects_max_unavailable_and_converges_after_random_events(
        setup in any_setup(),
        steps in proptest::collection::vec(any_step(), 0..14),
    ) {
        let mut world = setup.world();
        let mut past = Vec::new();
        let mut allowed_restarts = [BASE_RESTART_ALLOWANCE; MAX_VALIDATORS];

        for step in &steps {
            for (index, allowed) in allowed_restarts.iter_mut().enumerate() {
                if step.event.as_ref().is_some_and(|event| event.may_restart(index, world.manifests.len())) {
                    *allowed += 1;
                }
            }
            run_step(&mut world, &mut past, step, setup.population);
        }

        if setup.user_repairs {
            world.heal();
        }
        // Wait longer than all of the operator's timeouts.
        world.run_minutes(40);
        while setup.user_repairs && let Some(approval) = world.suggested_commands().find(Command::is_approval) {
            world.run_command(&approval);
            prop_assert!(world.now < APPROVAL_DEADLINE, "the approvals never end\n{}", world.describe());
            world.run_minutes(20);
        }

        // With `--restart never`, a pod that knows no peer's address cannot vote, and keeps its slot.
        let never_restarts = setup.restart == RestartMode::Never;
        let has_isolated_pod = never_restarts && world.is_stalled() && world.voter_count() < world.processes.len();
        if setup.user_repairs && !has_isolated_pod {
            assert_converged(&world);
        }

        let restarts = world.restarts_by_validator();
        for (index, (count, allowed)) in restarts.iter().zip(allowed_restarts).enumerate() {
            prop_assert!(*count <= allowed, "validator {index} restarted {count} times, more than {allowed}");
        }
        if never_restarts {
            prop_assert!(!has_restarted_for_peers(&world));
        }

        // A validator in a crash loop is Ready now and then, so the operator may act at any time.
        if !has_crash_loop(&world) {
            let list_writes = world.list_writes.len();
            world.run_minutes(20);
            prop_assert_eq!(world.restarts_by_validator(), restarts, "the restarts never end");
            prop_assert_eq!(world.list_writes.len(), list_writes, "the list writes never end");
        }
    }
}
