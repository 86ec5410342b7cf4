//! Tests *held changes* on a simulated cluster: changes that were already waiting when their validator stopped voting.
//!
//! Such a change is no repair, so it is *released* only if the old template fails to start. The `Rotate` events cause
//! that failure: they set a new version, and delete a ConfigMap that the old templates need.
//!
//! Every network starts with `Good(0)`. `network_with_pending_change` has four validators: validator 0 is cut off and
//! has the change, for which the other three wait. A second failure halts that network.

use super::damage::StartFault;
use super::events::{Event, Layout};
use super::fixtures::{generated_network, network_with_pending_change, written_network};
use super::search;
use super::world::Version::{Good, NeverVotes};

#[test]
fn halt_releases_no_waiting_change() {
    for (case, is_partition) in [("partition", true), ("database outage", false)] {
        let mut world = network_with_pending_change(NeverVotes);
        world.name_case(case);

        if is_partition {
            world.host(1).cannot_vote = true;
        } else {
            world.consensus.crashing_version = Some(Good(0));
        }
        // Only validator 0 has the change, as before the halt.
        world.assert_settles_with_pods(NeverVotes, 1);

        world.host(1).cannot_vote = false;
        world.consensus.crashing_version = None;
        world.assert_settles_with_voters(Good(0), 3);
    }
}

#[test]
fn halt_releases_no_waiting_change_to_user_managed_pods() {
    let mut world = Layout::ThreeStatefulSets.world();
    world.apply_event(Event::OutsiderStops);
    world.run_seconds(60);
    world.set_version(NeverVotes);
    world.run_seconds(60);

    world.apply_event(Event::LastStopsVoting);

    world.assert_settles_with_pods(NeverVotes, 0);
}

#[test]
fn waiting_change_continues_after_a_halt() {
    let mut world = network_with_pending_change(Good(1));
    world.host(1).cannot_vote = true;
    world.settle();

    world.clear_all_faults();

    world.assert_rollout_finishes();
}

#[test]
fn waiting_change_that_would_end_a_halt_needs_an_override_or_another_edit() {
    let mut world = network_with_pending_change(Good(1));
    world.consensus.hung_version = Some(Good(0));
    world.assert_held_by("held change");
    world.host(0).cannot_vote = false;

    // This panics unless the suggested commands finish the rollout.
    let mut overridden = world.clone();
    search::finish_with_suggested_commands(&mut overridden);

    world.set_version(Good(2));
    world.assert_rollout_finishes();
}

#[test]
fn removal_and_upgrade_finish_when_old_template_cannot_start() {
    for (case, mut world) in [
        ("four", generated_network(4)),
        ("five", generated_network(5)),
        ("written sets", written_network(4)),
    ] {
        world.name_case(case);
        let remaining = world.voter_count() - 1;

        world.apply_event(Event::DeleteLastAndRotate(Good(1)));

        world.assert_settles_with_voters(Good(1), remaining);
        world.assert_rollout_finishes();
    }
}

#[test]
fn released_change_finishes_when_removed_validator_was_on_trial() {
    for validators in [4, 5] {
        let mut world = generated_network(validators);
        world.name_case(&format!("{validators} validators"));
        let all = usize::from(validators);
        world.set_version(Good(1));
        world.wait_until(|world| world.pods_running(Good(1)) == all && world.voter_count() == all);

        world.apply_event(Event::DeleteLastAndRotate(Good(2)));

        world.assert_settles_with_voters(Good(2), all - 1);
    }
}

#[test]
fn released_change_finishes_despite_broken_newcomer() {
    let mut world = generated_network(5);
    world.add_copy_of_last(|_| {});
    world.host(5).cannot_vote = true;
    world.settle();

    world.edit_manifest(4, |manifest| manifest.exists = false);
    world.apply_event(Event::Rotate(Good(1)));

    // Of the six validators, one is deleted and the newcomer cannot vote.
    world.assert_settles_with_voters(Good(1), 4);
}

#[test]
fn bad_released_change_reaches_one_validator_and_can_be_fixed() {
    for validators in [4, 5] {
        let mut world = generated_network(validators);
        world.name_case(&format!("{validators} validators"));

        world.apply_event(Event::DeleteLastAndRotate(NeverVotes));
        world.assert_settles_with_pods(NeverVotes, 1);

        world.set_version(Good(1));
        world.assert_rollout_finishes();
    }
}

#[test]
fn held_change_is_released_only_by_a_reported_failure_to_start() {
    // Validator 0 already has the change, so two changed pods mean that it was released to validator 1.
    for (fault, changed_pods) in [
        (StartFault::MissingConfig, 2),
        (StartFault::SlowPull, 1),
        (StartFault::Unschedulable, 1),
    ] {
        let mut world = network_with_pending_change(Good(1));
        world.name_case(&format!("{fault:?}"));

        world.block_pod(1, fault);

        world.assert_settles_with_pods(Good(1), changed_pods);
    }
}

#[test]
fn released_change_that_does_not_help_reaches_no_further_validator() {
    let mut world = network_with_pending_change(Good(1));

    for index in 1..4 {
        world.block_pod(index, StartFault::MissingConfig);
    }

    // Validator 0 already had the change, and only one more gets it.
    world.assert_settles_with_pods(Good(1), 2);
}
