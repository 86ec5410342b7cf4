//! Named situations with `--restart live`, in which the pods dial members that join or move.

use super::groups::{minutes, options};
use super::plan_checks::assert_converged;
use super::world::World;
use crate::controller::model::options::RestartMode;

/// Four validators that started without a list, as in a new network.
fn network() -> World {
    let mut world = World::with_options(options(RestartMode::Live));
    world.consensus.sidecars_do_not_dial = false;
    for _ in 0..4 {
        world.join(|_| {});
    }
    world.run(minutes(2));
    world
}

#[test]
fn no_join_leave_move_or_power_cut_causes_a_restart() {
    // A kubelet brings a changed list into a running pod up to 90 s late.
    for late in [0, 30_000, 90_000] {
        let mut world = network();
        world.timing.kubelet_lag = late;
        assert_eq!(world.voting(), 4);
        world.join(|_| {});
        world.run(minutes(3));
        assert_eq!(world.voting(), 5, "{late} ms late");
        world.suspend(1);
        world.run(minutes(3));
        assert_eq!(world.voting(), 4);
        world.kill_pod(2);
        world.run(minutes(3));
        world.cut_the_power();
        world.run(20);
        assert_eq!(world.voting(), 4, "{late} ms late");
        world.run(minutes(30));
        assert_eq!(world.restarts(), 0, "{late} ms late");
        assert_converged(&world);
    }
}

#[test]
fn pods_of_an_earlier_version_are_linked_by_restarts() {
    let mut world = network();
    world.consensus.sidecars_do_not_dial = true;
    // They load the addresses from before.
    world.timing.kubelet_lag = 60_000;
    world.cut_the_power();
    world.run(minutes(30));
    assert_eq!(world.voting(), 4);
    assert!((1..=3).contains(&world.restarts()), "{}", world.restarts());
    assert_converged(&world);
}
