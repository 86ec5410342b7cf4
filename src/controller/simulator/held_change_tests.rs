//! Tests changes that were already waiting when their validator stopped voting.

use super::consensus::KeySet;
use super::damage::StartFault;
use super::events::{Event, Layout};
use super::fixtures::{generated_network, network_waiting_with, written_network};
use super::search;
use super::world::Version::{Good, Mute};

#[test]
fn halt_releases_no_waiting_change() {
    for (case, is_partition) in [("partition", true), ("database outage", false)] {
        let mut world = network_waiting_with(Mute);

        if is_partition {
            world.host(1).broken = true;
        } else {
            world.consensus.crashing = Some(Good(0));
        }
        world.assert_reaches(case, Mute, 1);

        world.host(1).broken = false;
        world.consensus.crashing = None;
        world.assert_voters(case, Good(0), 3);
    }
}

#[test]
fn halt_releases_no_waiting_change_to_protected_pods() {
    let mut world = Layout::Releases.world();
    world.apply_event(Event::OutsiderStops);
    world.run(60);
    world.set_version(Mute);
    world.run(60);

    world.apply_event(Event::LastHangs);

    world.assert_reaches("during the halt", Mute, 0);
}

#[test]
fn waiting_change_continues_after_a_halt() {
    let mut world = network_waiting_with(Good(1));
    world.host(1).broken = true;
    world.settle();

    world.clear_faults(KeySet::default());

    world.assert_finishes();
}

#[test]
fn waiting_change_that_would_end_a_halt_needs_an_override_or_another_edit() {
    let mut world = network_waiting_with(Good(1));
    world.consensus.hung = Some(Good(0));
    world.held_by("held change");
    world.host(0).broken = false;

    let mut overridden = world.clone();
    search::finish(&mut overridden);

    world.set_version(Good(2));
    world.assert_finishes();
}

#[test]
fn removal_with_a_replaced_config_map_finishes_after_one_failed_start() {
    for (case, mut world) in [
        ("four", generated_network(4)),
        ("five", generated_network(5)),
        ("written sets", written_network(4)),
    ] {
        let remaining = world.voting() - 1;

        world.apply_event(Event::DeleteLastAndRotate(Good(1)));

        world.assert_voters(case, Good(1), remaining);
        world.assert_finishes();
    }
}

#[test]
fn removal_with_a_replaced_config_map_finishes_when_the_removed_validator_is_on_trial() {
    for validators in [4, 5] {
        let mut world = generated_network(validators);
        let all = usize::from(validators);
        world.set_version(Good(1));
        assert!(world.run_until(|world| world.count(Good(1)) == all && world.voting() == all));

        world.apply_event(Event::DeleteLastAndRotate(Good(2)));

        world.assert_voters(&format!("{validators} validators"), Good(2), all - 1);
    }
}

#[test]
fn removal_with_a_replaced_config_map_finishes_beside_a_broken_newcomer() {
    let mut world = generated_network(5);
    world.add(|_| {});
    world.host(5).broken = true;
    world.settle();

    world.upgrade(4, |values| values.exists = false);
    world.apply_event(Event::Rotate(Good(1)));

    world.assert_voters("without the newcomer", Good(1), 4);
}

#[test]
fn released_change_that_is_bad_reaches_one_validator_and_can_be_fixed() {
    for validators in [4, 5] {
        let mut world = generated_network(validators);

        world.apply_event(Event::DeleteLastAndRotate(Mute));
        world.assert_reaches(&format!("{validators} validators"), Mute, 1);

        world.set_version(Good(1));
        world.assert_finishes();
    }
}

#[test]
fn held_change_is_released_only_by_a_reported_failure_to_start() {
    for (fault, changed_pods) in [
        (StartFault::MissingConfig, 2),
        (StartFault::SlowPull, 1),
        (StartFault::Unschedulable, 1),
    ] {
        let mut world = network_waiting_with(Good(1));

        world.block_pod(1, fault);

        world.assert_reaches(&format!("{fault:?}"), Good(1), changed_pods);
    }
}

#[test]
fn released_change_that_does_not_help_reaches_no_further_validator() {
    let mut world = network_waiting_with(Good(1));

    for release in 1..4 {
        world.block_pod(release, StartFault::MissingConfig);
    }

    world.assert_reaches("the first validator and one more", Good(1), 2);
}
