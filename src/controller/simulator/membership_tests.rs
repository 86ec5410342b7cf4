//! Tests: validators join and leave, alone or together with another change.

use super::events::{Event, Layout};
use super::user::Quorum;
use super::world::Version::*;
use super::world::World;

pub(super) fn generated(count: u8) -> World {
    World::new(&[], count, 0, |values| values.quorum = Quorum::Generated)
}

#[test]
fn a_join_restarts_each_validator_once() {
    let mut world = generated(4);
    world.timing.boot = 60_000;

    world.apply_event(Event::AddValidator);

    world.assert_finishes();
    assert_eq!(world.restarts_of_each(), [1; 5]);
}

#[test]
fn a_departure_and_a_return_each_restart_the_others_once() {
    for count in [3, 4, 5, 7] {
        let mut world = generated(count);
        let others = usize::from(count) - 1;
        world.timing.step = 1_000;

        world.apply_event(Event::StopLast);
        world.assert_finishes();
        assert_eq!(
            world.restarts_of_each()[..others],
            vec![1; others],
            "one of {count} is suspended"
        );

        world.forget_restarts();
        world.apply_event(Event::BringBack);
        world.assert_finishes();
        assert_eq!(
            world.restarts_of_each()[..others],
            vec![1; others],
            "one of {count} is resumed"
        );
    }
}

#[test]
fn a_set_shrinks_with_the_running_version_and_the_waiting_change_follows() {
    for is_port_blocked in [false, true] {
        let mut world = generated(5);
        world.consensus.is_port_blocked = is_port_blocked;

        world.apply_event(Event::DeleteLastAndUpgrade);

        assert!(
            world.run_until(|world| world.count(Good(3)) > 0),
            "{}",
            world.describe()
        );
        for process in world
            .processes
            .values()
            .filter(|process| process.program.version == Good(0))
        {
            assert_eq!(process.quorum_set.as_ref().unwrap().keys().count(), 4);
        }
        world.assert_finishes();
        assert_eq!(world.restarts_of_each(), [2, 2, 2, 2, 0]);
        assert!(world.evict(&world.pod(0)));
    }
}

#[test]
fn a_bad_version_that_comes_with_a_removal_reaches_one_validator_and_halts_nothing() {
    let mut world = generated(5);

    world.apply_event(Event::DeleteLastAndUpgrade);
    world.set_version(Crashing);
    world.settle();
    assert_eq!((world.count(Crashing), world.voting()), (1, 3), "{}", world.describe());

    world.set_version(Good(0));
    world.assert_finishes();
}

#[test]
fn the_smaller_set_keeps_rolling_out_when_another_failure_halts_the_network() {
    let mut world = generated(5);
    world.apply_event(Event::DeleteLastAndUpgrade);
    assert!(world.run_until(|world| world.restarts() == 1));

    world.host(3).no_machine = true;
    world.kill_pod(3);
    world.settle();

    assert_eq!((world.voting(), world.count(Good(3))), (3, 0), "{}", world.describe());
}

#[test]
fn a_change_waits_with_working_advice_if_the_smaller_set_could_spare_nobody() {
    let mut world = generated(4);
    world.apply_event(Event::Delete);
    world.set_version(Good(1));

    let message = world.held_by("witnesses");
    assert!(message.contains("revert any pending change"), "{message}");
    assert_eq!(world.restarts_of_each(), [0, 1, 1, 1]);

    world.set_version(Good(0));
    world.assert_finishes();
    world.set_version(Good(1));
    world.assert_finishes();
}

#[test]
fn a_held_version_stays_out_of_a_slow_restart_for_peers() {
    for count in [4, 5] {
        let mut world = generated(count);
        world.timing.sync_timeout = 33_000;
        world.timing.boot = 90_000;

        world.apply_event(Event::DeleteLastAndUpgrade);
        world.set_version(Crashing);
        world.run(900);

        assert_eq!(world.voting(), 3, "{}", world.describe());
    }
}

#[test]
fn a_held_version_can_be_forced_on_a_pod_that_does_not_return_and_a_later_fix_passes() {
    let mut world = Layout::Generated.world();
    world.apply_event(Event::Cordon);
    world.apply_event(Event::DeleteLastAndUpgrade);
    world.held_by("held change");
    world.annotate(0, "example.org/chart-version", &serde_json::json!("2"));
    let message = world.held_by("held change");
    assert_eq!(world.versions(), [Good(0); 3]);

    let mut forced = world.clone();
    assert!(forced.run_command_in(&message));
    forced.settle();
    assert_eq!(forced.versions(), [Good(3), Good(0), Good(0)]);

    world.set_version(Good(4));
    world.settle();
    assert_eq!(world.versions(), [Good(4), Good(0), Good(0)]);
}

#[test]
fn a_config_edit_does_not_pass_as_a_new_quorum_set_on_pods_of_an_earlier_release() {
    for mut world in [generated(4), World::new(&[], 4, 0, |_| {})] {
        world.apply_event(Event::EarlierRelease);
        world.settle();

        world.apply_event(Event::DeleteLastAndUpgrade);

        world.held_by("witnesses");
        assert_eq!(world.count(Good(3)), 0);
    }
}

#[test]
fn replacement_of_a_validator_goes_ahead_of_a_change_in_the_same_commit() {
    let mut world = Layout::Generated.world();

    world.apply_event(Event::ReplaceLastAndUpgrade);

    world.assert_finishes();
    assert!(world.evict(&world.pod(0)));
}
