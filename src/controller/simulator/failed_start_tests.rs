//! Tests that no change spreads while a changed validator cannot start (R18), on a simulated cluster.

use super::damage::StartFault;
use super::events::{Event, Layout};
use super::fixtures::{network_with_pending_change, written_network};
use super::world::Version::{Crashing, Good, NeverVotes};
use crate::labels;

#[test]
fn failed_change_does_not_reach_a_pod_that_fails_for_another_reason() {
    for (case, version, was_down) in [
        ("voter cannot start", Crashing, false),
        ("repair cannot start", Crashing, true),
        ("voter runs without voting", NeverVotes, false),
    ] {
        let mut world = Layout::FourNodes.world();
        world.name_case(case);
        world.host(0).cannot_vote = was_down;
        world.settle();
        world.set_version(version);
        world.settle();

        world.apply_event(Event::BlockLast);
        world.assert_settles_with_pods(version, 1);

        world.host(3).start_fault = None;
        world.assert_settles_with_voters(Good(0), 3);
    }
}

#[test]
fn change_that_has_voted_replaces_an_old_template_that_cannot_start() {
    let mut world = Layout::ThreeNodes.world();
    world.apply_event(Event::Rotate(Good(1)));
    world.wait_until(|world| world.pods_running(Good(1)) == 1 && world.voter_count() == 3);
    world.run_seconds(5);

    world.kill_pod(2);

    world.assert_rollout_finishes();
}

#[test]
fn approval_continues_the_rollout_beside_a_stuck_slot() {
    for (case, was_down) in [("voter", false), ("repair", true)] {
        let mut world = written_network(7);
        world.name_case(case);
        world.host(0).start_fault = Some(StartFault::MissingConfig);
        if was_down {
            world.kill_pod(0);
            world.settle();
        }
        world.set_version(Good(1));
        world.assert_settles_with_pods(Good(1), 1);

        let approval = world.suggested_commands().next().unwrap();
        assert!(approval.is_approval(), "{}", world.describe());
        world.run_command(&approval);

        world.assert_settles_with_voters(Good(1), 6);
    }
}

#[test]
fn release_of_a_held_change_counts_from_the_first_reported_failure() {
    let mut world = network_with_pending_change(Good(1));
    world.block_pod(1, StartFault::Unschedulable);
    world.run_minutes(10);

    world.host(1).start_fault = Some(StartFault::MissingConfig);

    world.run_seconds(100);
    world.assert_pods_running(Good(1), 1);
    world.assert_settles_with_pods(Good(1), 2);
}

#[test]
fn halt_does_not_release_a_second_edit_to_a_canary() {
    let mut world = Layout::FourNodes.world();
    for index in 1..4 {
        world.annotate(index, labels::PAUSE_RESTARTS, &"true".into());
    }
    world.set_version(Good(1));
    world.assert_settles_with_pods(Good(1), 1);
    world.apply_event(Event::LastStopsVoting);
    world.settle();
    world.set_version(NeverVotes);
    world.settle();

    world.host(2).cannot_vote = true;

    world.assert_settles_with_pods(NeverVotes, 0);
}

#[test]
fn status_offers_no_override_during_an_ordinary_rollout() {
    for layout in [
        Layout::FourNodes,
        Layout::ThreeNodes,
        Layout::Mixed,
        Layout::ThreeStatefulSets,
    ] {
        for (case, evicted) in [("healthy", None), ("after an eviction", Some(2))] {
            let mut world = layout.world();
            world.name_case(&format!("{layout:?}, {case}"));
            evicted.into_iter().for_each(|index| world.kill_pod(index));
            world.set_version(Good(1));
            world.run_seconds(5);

            while !world.is_done() {
                assert_eq!(world.suggested_commands().next(), None, "{}", world.describe());
                world.run_seconds(5);
            }
        }
    }
}
