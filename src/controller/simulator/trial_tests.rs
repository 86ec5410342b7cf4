//! Tests: when a voter's restart counts as successful.

use std::time::{Duration, Instant};

use serde_json::json;

use super::events::{Event, Layout};
use super::membership_tests::generated;
use super::world::Version::*;
use super::world::World;
use crate::controller::discovery::decide::make_plan;
use crate::controller::observe::voting_timer::VotingTimer;
use crate::labels;

const DEFAULT_MIN_READY: u64 = 30;

/// Returns four validators whose pods vote 10 s after they are created.
fn network(min_ready: u64) -> World {
    let mut world = generated(4);
    world.operator.options.min_ready = Duration::from_secs(min_ready);
    world.timing.step = 1_000;
    world
}

/// Returns for how many seconds the first restarted validator votes before the second restart begins.
fn trial_seconds(mut world: World) -> i64 {
    assert!(world.run_until(|world| world.restarts() == 2), "{}", world.describe());
    let voting_since = world.processes[&world.pod(0)].created_at + world.timing.boot;
    (world.now - voting_since) / 1000
}

#[test]
fn a_version_that_hangs_while_its_pod_is_still_ready_reaches_one_validator() {
    for (layout, event) in [
        (Layout::Three, Event::NewLeader),
        (Layout::Generated, Event::EarlierRelease),
        (Layout::Generated, Event::BlockSidecars),
        (Layout::Releases, Event::EarlierRelease),
    ] {
        let mut world = layout.world();
        world.apply_event(event);

        world.set_version(FailsEarly);
        world.settle();
        assert_eq!(world.count(FailsEarly), 1, "{layout:?} {event:?}");

        world.set_version(Good(0));
        world.assert_finishes();
    }
}

#[test]
fn a_new_version_is_tried_for_min_ready_and_45_seconds_longer_without_a_sidecar() {
    for (is_port_blocked, expected) in [(false, 30..40), (true, 75..95)] {
        let mut world = network(DEFAULT_MIN_READY);
        world.consensus.is_port_blocked = is_port_blocked;
        world.set_version(Good(1));

        let seconds = trial_seconds(world);
        assert!(expected.contains(&seconds), "{seconds}");
    }
}

#[test]
fn a_new_generated_set_needs_two_ledgers_unless_the_user_has_chosen_min_ready() {
    for (min_ready, expected) in [(DEFAULT_MIN_READY, 5..20), (31, 31..41)] {
        let mut world = network(min_ready);
        world.apply_event(Event::AddValidator);

        let seconds = trial_seconds(world);
        assert!(expected.contains(&seconds), "{seconds}");
    }
}

#[test]
fn a_generated_set_that_comes_with_a_requested_restart_gets_the_whole_trial() {
    let mut world = network(DEFAULT_MIN_READY);
    world.paused_namespaces.insert("stellar".to_owned());
    world.apply_event(Event::AddValidator);
    world.settle();
    world.annotate(0, labels::RESTART, &json!("now"));
    world.paused_namespaces.clear();

    assert!(trial_seconds(world) >= 30);
}

#[test]
fn an_old_ready_time_does_not_shorten_the_trial_of_a_validator_without_a_slot() {
    let mut world = network(DEFAULT_MIN_READY);
    world.set_version(Good(1));
    assert!(world.run_until(|world| world.restarts() == 1));
    world.paused_namespaces.insert("stellar".to_owned());
    world.run(200);
    world.paused_namespaces.clear();

    // The kubelet says that the changed validator has voted for minutes, but the operator has only just seen it vote.
    let timer = VotingTimer::default();
    let start = Instant::now();
    for (seconds, expect_hold) in [(0, true), (74, true), (75, false)] {
        let mut observed = world.observe(&world.api);
        let records = observed.rollouts.values().flatten();
        let changed: Vec<_> = records.flat_map(|record| &record.changed).collect();
        timer.update(&mut observed.snapshot, &changed, start + Duration::from_secs(seconds));

        let plan = make_plan(&observed, &world.operator.options);
        let is_held = plan.rollout.holds.values().any(|hold| hold.check == "failed change");
        assert_eq!(is_held, expect_hold, "after {seconds} s");
    }
}
