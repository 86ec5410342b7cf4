//! Tests simulated networks whose generated quorum set changes as validators join and leave.
//!
//! Every network starts with the version `Good(0)`. The event `DeleteLastAndUpgrade` deletes the last validator, and
//! gives the others `Good(3)` and an edited config in the same commit. "observers" is the gate check that asks the
//! quorum observers. `timing.boot` is the time until a new pod can vote, in milliseconds (normally 10 000).

use super::events::{Event, Layout};
use super::fixtures::{NetworkBuilder, SYNC_TIMEOUT};
use super::world::Version::*;
use super::world::World;

fn network_with_generated_set(count: u8) -> World {
    NetworkBuilder::stellar_nodes(count).generated_quorum().build()
}

#[test]
fn new_member_restarts_each_validator_once() {
    let mut world = network_with_generated_set(4);
    world.timing.boot = 60_000;

    world.apply_event(Event::AddValidator);

    world.assert_rollout_finishes();
    assert_eq!(world.restarts_by_validator(), [1; 5]);
}

#[test]
fn suspending_and_resuming_member_each_restart_others_once() {
    for count in [3, 4, 5, 7] {
        let mut world = network_with_generated_set(count);
        world.name_case(&format!("{count} validators"));
        let others = usize::from(count) - 1;
        world.timing.step = 1_000;

        world.apply_event(Event::StopLast);
        world.assert_rollout_finishes();
        assert_eq!(
            world.restarts_by_validator()[..others],
            vec![1; others],
            "one of {count} is suspended"
        );

        world.forget_restarts();
        world.apply_event(Event::BringBack);
        world.assert_rollout_finishes();
        assert_eq!(
            world.restarts_by_validator()[..others],
            vec![1; others],
            "one of {count} is resumed"
        );
    }
}

#[test]
fn smaller_quorum_set_rolls_out_before_upgrade_from_same_commit() {
    for are_sidecars_unreachable in [false, true] {
        let mut world = network_with_generated_set(5);
        world.name_case(&format!("sidecars unreachable: {are_sidecars_unreachable}"));
        world.consensus.are_sidecars_unreachable = are_sidecars_unreachable;

        world.apply_event(Event::DeleteLastAndUpgrade);

        // When the first pod has the upgrade, all others must already have the quorum set of four.
        world.wait_until(|world| world.pods_running(Good(3)) > 0);
        for pod in world.processes.values().filter(|pod| pod.program.version == Good(0)) {
            assert_eq!(pod.quorum_set.as_ref().unwrap().keys().count(), 4, "{}", world.case);
        }

        world.assert_rollout_finishes();
        // One restart for the quorum set, and one for the upgrade. The last validator is deleted.
        assert_eq!(world.restarts_by_validator(), [2, 2, 2, 2, 0], "{}", world.case);
        world.assert_eviction_succeeds(0);
    }
}

#[test]
fn bad_version_combined_with_removal_reaches_one_validator_without_halt() {
    let mut world = network_with_generated_set(5);

    world.apply_event(Event::DeleteLastAndUpgrade);
    world.set_version(Crashing);
    world.settle();
    world.assert_pods_running(Crashing, 1);
    world.assert_voter_count(3);

    world.set_version(Good(0));
    world.assert_rollout_finishes();
}

#[test]
fn smaller_quorum_set_keeps_rolling_out_when_second_failure_halts_network() {
    let mut world = network_with_generated_set(5);
    world.apply_event(Event::DeleteLastAndUpgrade);
    world.wait_until(|world| world.restart_count() == 1);

    world.host(3).no_machine = true;
    world.kill_pod(3);
    world.settle();

    // The remaining three vote again with the smaller set, and the upgrade still waits.
    world.assert_voter_count(3);
    world.assert_pods_running(Good(3), 0);
}

#[test]
fn upgrade_with_removal_from_four_waits_until_user_reverts_as_advised() {
    let mut world = network_with_generated_set(4);
    world.apply_event(Event::DeleteFirst);
    world.set_version(Good(1));

    let message = world.assert_held_by("observers");
    assert!(message.contains("revert any pending change"), "{message}");
    // The others have restarted only for the smaller set. It needs all three, so none can be spared for the upgrade.
    assert_eq!(world.restarts_by_validator(), [0, 1, 1, 1]);

    world.set_version(Good(0));
    world.assert_rollout_finishes();
    world.set_version(Good(1));
    world.assert_rollout_finishes();
}

#[test]
fn held_version_is_not_applied_during_slow_restart_for_peers() {
    for count in [4, 5] {
        let mut world = network_with_generated_set(count);
        world.name_case(&format!("{count} validators"));
        world.timing.sync_timeout = SYNC_TIMEOUT;
        world.timing.boot = 90_000;

        world.apply_event(Event::DeleteLastAndUpgrade);
        world.set_version(Crashing);
        world.run_seconds(900);

        // Of four remaining validators, one may try the bad version. Three need each other, so none may.
        world.assert_voter_count(3);
    }
}

#[test]
fn held_change_reaches_missing_pod_only_by_override_or_new_spec() {
    let mut world = Layout::FourNodes.world();
    // Validator 0 restarts for the smaller quorum set, and its new pod cannot be scheduled.
    world.apply_event(Event::Cordon);
    world.apply_event(Event::DeleteLastAndUpgrade);
    world.assert_held_by("held change");

    // An unrelated annotation is no new spec.
    world.annotate(0, "example.org/chart-version", &serde_json::json!("2"));
    let message = world.assert_held_by("held change");
    assert_eq!(world.template_versions(), [Good(0); 3]);

    let mut forced = world.clone();
    forced.run_suggested_command(&message);
    forced.settle();
    assert_eq!(forced.template_versions(), [Good(3), Good(0), Good(0)]);

    world.set_version(Good(4));
    world.settle();
    assert_eq!(world.template_versions(), [Good(4), Good(0), Good(0)]);
}

#[test]
fn config_edit_is_not_mistaken_for_new_quorum_set_on_older_operators_pods() {
    for (case, mut world) in [
        ("generated set", network_with_generated_set(4)),
        ("written sets", NetworkBuilder::stellar_nodes(4).build()),
    ] {
        world.name_case(case);
        world.apply_event(Event::OlderOperatorState);
        world.settle();

        world.apply_event(Event::DeleteLastAndUpgrade);

        world.assert_held_by("observers");
        world.assert_pods_running(Good(3), 0);
    }
}

#[test]
fn replacing_validator_and_upgrading_in_one_commit_finishes() {
    let mut world = Layout::FourNodes.world();

    world.apply_event(Event::ReplaceLastAndUpgrade);

    world.assert_rollout_finishes();
    world.assert_eviction_succeeds(0);
}
