//! Tests `--restart live` on a simulated cluster. In this mode, sidecars dial the members that join or move.

use super::groups::majority_options;
use super::plan_checks::assert_converged;
use super::world::World;
use crate::controller::model::options::RestartMode;

/// Returns four validators that started before their peer list existed.
fn new_network() -> World {
    let mut world = World::with_options(majority_options(RestartMode::Live));
    world.consensus.sidecars_do_not_dial = false;
    for _ in 0..4 {
        world.add_validator();
    }
    world.run_minutes(2);
    world
}

#[test]
fn member_changes_and_lost_pods_cause_no_restart() {
    // A kubelet takes up to 90 s to deliver a changed list to a running pod.
    for kubelet_lag in [0, 30_000, 90_000] {
        let mut world = new_network();
        world.name_case(&format!("kubelet lag of {kubelet_lag} ms"));
        world.timing.kubelet_lag = kubelet_lag;
        world.assert_voter_count(4);

        world.add_validator();
        world.run_minutes(3);
        world.assert_voter_count(5);

        world.suspend(1);
        world.run_minutes(3);
        world.assert_voter_count(4);

        world.kill_pod(2);
        world.run_minutes(3);
        world.cut_power();
        world.run_seconds(20);
        world.assert_voter_count(4);

        world.run_minutes(30);
        world.assert_restart_count(0);
        assert_converged(&world);
    }
}

#[test]
fn restarts_reconnect_pods_whose_sidecars_are_too_old_to_dial() {
    let mut world = new_network();
    world.consensus.sidecars_do_not_dial = true;
    // With this lag, the new pods load the addresses from before the power cut.
    world.timing.kubelet_lag = 60_000;

    world.cut_power();
    world.run_minutes(30);

    world.assert_voter_count(4);
    let restarts = world.restart_count();
    assert!((1..=3).contains(&restarts), "{restarts} restarts");
    assert_converged(&world);
}
