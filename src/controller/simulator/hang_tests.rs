//! Tests: a hung stellar-core is restarted, unless that could hide a bad version.

use super::command::Command;
use super::damage::StartFault;
use super::events::{Event, Layout};
use super::groups::minutes;
use super::world::Version::Good;
use super::world::World;
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::recovery::hangs::CAUSE;

/// Returns the message of the release's `Voting` condition, and asserts that it reports a hang.
#[track_caller]
fn hang_message(world: &World, release: usize) -> String {
    let mut conditions = world.operator.plan.reports[&world.releases[release].id]
        .conditions
        .iter();
    let voting = conditions
        .find(|finding| finding.condition() == ConditionType::Voting)
        .unwrap();
    assert!(voting.message.contains(CAUSE), "{voting:?}\n{}", world.describe());
    voting.message.to_string()
}

#[track_caller]
fn assert_heals(world: &mut World, restarts: &[usize]) {
    world.settle();
    assert!(world.is_done(), "{}", world.describe());
    assert_eq!(world.restarts_of_each(), restarts, "{}", world.describe());
}

#[test]
fn a_hung_validator_restarts_after_five_minutes_even_if_the_network_has_halted() {
    for (layout, remaining_voters, restarts) in [
        (Layout::Generated, 3, &[0, 1, 0, 0][..]),
        (Layout::Three, 0, &[0, 1, 0]),
        (Layout::Organisation, 1, &[0, 1]),
    ] {
        let mut world = layout.world();
        world.freeze(1);
        world.run(295);
        assert_eq!((world.voting(), world.restarts()), (remaining_voters, 0), "{layout:?}");
        assert!(hang_message(&world, 1).contains("after five minutes"));

        world.run(30);
        assert_eq!((world.restarts(), world.tally.max_slots), (1, 1), "{layout:?}");
        assert_heals(&mut world, restarts);
    }
}

#[test]
fn validators_that_all_hang_restart_one_at_a_time() {
    let mut world = Layout::Three.world();
    (0..3).for_each(|release| world.freeze(release));

    assert_heals(&mut world, &[1, 1, 1]);
    assert_eq!(world.tally.max_slots, 1);
}

#[test]
fn a_halt_an_unreachable_sidecar_and_a_user_managed_pod_cause_no_restart() {
    let mut halted = Layout::Three.world();
    let mut unreachable = halted.clone();
    halted.host(1).broken = true;
    unreachable.consensus.is_port_blocked = true;
    unreachable.freeze(1);
    let mut user_managed = Layout::Mixed.world();
    user_managed.freeze(0);

    for mut world in [halted, unreachable, user_managed] {
        world.run(minutes(20));
        assert_eq!(world.restarts(), 0, "{}", world.describe());
        assert!(world.operator.plan.recovery.hangs.is_empty());
    }
}

#[test]
fn a_new_leader_continues_the_backoff() {
    let mut world = Layout::Generated.world();
    for count in 1..=3 {
        world.freeze(0);
        world.lose_leader(15);
        assert_heals(&mut world, &[count, 0, 0, 0]);
    }

    let restarts = world.host(0).restarts.windows(2);
    let minutes_between: Vec<_> = restarts.map(|pair| (pair[1] - pair[0]) / 60_000).collect();
    assert_eq!(minutes_between, [15, 30]);
}

#[test]
fn the_printed_command_ends_a_hang_that_the_operator_may_not_end() {
    for (mode, restarts) in [(RestartMode::Manual, [0, 1, 0]), (RestartMode::Never, [0, 0, 0])] {
        let mut world = Layout::Three.world();
        world.operator.options.restart = mode;
        world.freeze(1);
        world.run(minutes(20));
        assert_eq!((world.voting(), world.restarts()), (0, 0));

        world.run_command(&Command::find_in(&hang_message(&world, 1)).unwrap());
        assert_heals(&mut world, &restarts);
    }
}

#[test]
fn a_version_that_hangs_reaches_no_second_validator_and_can_be_reverted() {
    for layout in [Layout::Generated, Layout::Three] {
        for hangs_in_its_slot in [true, false] {
            let mut world = layout.world();
            let first = world.pod(0);
            world.set_version(Good(1));
            assert!(world.run_until(|world| world.count(Good(1)) == 1 && world.processes[&first].votes()));
            world.paused_namespaces.insert("stellar".to_owned());
            if !hangs_in_its_slot {
                assert!(world.run_until(|world| world.operator.slots.is_empty()));
            }

            world.freeze(0);
            world.run(45);
            world.paused_namespaces.clear();
            world.run(minutes(30));
            assert_eq!((world.count(Good(1)), world.restarts()), (1, 1), "{}", world.describe());
            assert!(hang_message(&world, 0).contains("revert"));

            world.set_version(Good(0));
            let validators = world.releases.len();
            assert_heals(&mut world, &[2, 0, 0, 0][..validators]);
        }
    }
}

#[test]
fn a_validator_that_hangs_in_its_slot_for_peers_reuses_that_slot() {
    let mut world = World::new(&[], 4, 0, |_| {});
    let quorum = world.releases[0].quorum;
    world.join(|values| values.quorum = quorum);
    let first = world.pod(0);
    let old_uid = world.processes[&first].uid.clone();
    assert!(world.run_until(|world| {
        world
            .processes
            .get(&first)
            .is_some_and(|pod| pod.uid != old_uid && pod.votes())
    }));

    world.freeze(0);
    assert_heals(&mut world, &[2, 1, 1, 1, 0]);
}

#[test]
fn hung_validator_restarts_with_its_old_template_beside_a_holder_that_cannot_start() {
    for damage in [
        Event::Block(StartFault::MissingConfig),
        Event::Block(StartFault::Unschedulable),
        Event::Block(StartFault::SlowPull),
        Event::StuckTerminating,
        Event::LoseLastMachine,
    ] {
        let mut world = Layout::Generated.world();
        world.operator.options.rollout_deadline = Options::default().rollout_deadline;
        world.apply_event(damage);
        world.run(15);
        world.set_version(Good(1));
        world.run(30);

        world.freeze(1);
        world.run(minutes(6));

        assert_eq!(world.voting(), 3, "{damage:?}\n{}", world.describe());
        assert_eq!(world.versions()[1], Good(0), "{damage:?}");
    }
}
