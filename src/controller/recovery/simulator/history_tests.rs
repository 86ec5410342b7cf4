//! Tests: random histories, longer than those of the search and of larger groups, in which writes fail. `HISTORIES=N` sets
//! their number, and draws new ones.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::disturbance::Disturbance::{self, *};
use super::disturbance::Who;
use super::search::{Progress, Trace, Violation};
use super::search_tests::{CORE, OTHERS};
use super::world::{Sets, World};

fn disturbance() -> impl Strategy<Value = Disturbance> {
    let kinds: Vec<fn(Who) -> Disturbance> = vec![
        LosePods,
        PowerCutInALedger,
        LoseMachines,
        Wipe,
        Suspend,
        Resume,
        Delete,
        Create,
        Replace,
        NewSeeds,
        TakeSnapshots,
        Restore,
        ReplaceClaims,
        RollBack,
        RollBackAndRecover,
        Partition,
    ];
    let mask = prop_oneof![(0..7_u64).prop_map(|index| 1 << index), 0..128_u64];
    let of_some = (prop::sample::select(kinds), mask).prop_map(|(kind, mask)| kind(Who::These(mask)));
    prop_oneof![of_some, prop::sample::select([CORE, OTHERS].concat())]
}

/// Each disturbance comes with the number of steps until the next.
fn live_through(world: World, history: &[(Disturbance, usize)]) -> Result<(), Box<Violation>> {
    let mut trace = Trace::new(world);
    for (disturbance, steps) in history {
        trace.disturb(*disturbance);
        for _ in 0..*steps {
            match trace.step()? {
                Progress::Changed => {}
                Progress::AtRest => break,
                Progress::Excused => return Ok(()),
            }
        }
    }
    trace.world.faults.fails_every = None;
    trace.finish().map(drop)
}

#[test]
fn a_set_shrinks_although_writes_fail() {
    for (every, steps) in (3..9).flat_map(|every| [(every, 4), (every, 8), (every, 12)]) {
        let mut world = World::applied(3, Sets::Generated).started();
        world.faults.fails_every = Some(every);
        live_through(world, &[(ReplaceClaims(Who::Half), steps)]).unwrap();
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("HISTORIES").map_or(30, |count| count.parse().unwrap()),
        rng_seed: std::env::var("HISTORIES").map_or(RngSeed::Fixed(2026), |_| RngSeed::Random),
        max_shrink_iters: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn one_ledger_and_no_halt_without_a_way_out(
        count in 3..=7_usize,
        sets in prop::sample::select(vec![Sets::Generated, Sets::Written]),
        fails_every in prop::option::of(3..9_usize),
        history in prop::collection::vec((disturbance(), prop_oneof![0..4_usize, 0..30_usize]), 1..9),
    ) {
        let mut world = World::applied(count, sets).started();
        world.faults.fails_every = fails_every;
        live_through(world, &history).map_err(|violation| TestCaseError::fail(format!("\n{violation}")))?;
    }
}
