//! Tests peer discovery on a simulated cluster while the operator's clock, or the date of a peer list, is wrong.

use jiff::SignedDuration;

use super::groups::idle_network;
use super::plan_checks::assert_converged;
use super::world::{Millis, time};
use crate::controller::model::options::RestartMode;

const HOUR: Millis = 3_600_000;
const CLOCK_ERRORS: [Millis; 4] = [HOUR, -HOUR, 24 * HOUR, -24 * HOUR];

/// Returns the error in each cycle of a clock that is wrong for ten cycles, then right for ten, and so on.
fn jumping_clock(error: Millis) -> impl Fn(i64) -> Millis {
    move |cycle| if cycle % 20 < 10 { error } else { 0 }
}

#[test]
fn clock_jumps_cause_no_restart_or_list_write_in_idle_network() {
    let idle = idle_network(4, RestartMode::Changed);

    for error in CLOCK_ERRORS {
        let mut world = idle.clone();

        world.run_cycles_with_clock_error(200, jumping_clock(error));

        assert_eq!(world.restart_count(), idle.restart_count(), "off by {error} ms");
        assert_eq!(world.list_writes.len(), idle.list_writes.len(), "off by {error} ms");
    }
}

#[test]
fn validators_restart_one_at_a_time_while_clock_jumps() {
    for error in CLOCK_ERRORS {
        let mut world = idle_network(4, RestartMode::Changed);
        world.name_case(&format!("off by {error} ms"));

        // A new member makes the others restart.
        world.add_validator();
        world.run_cycles_with_clock_error(400, jumping_clock(error));
        world.assert_restarted_one_at_a_time();

        world.run_minutes(60);
        assert_converged(&world);
    }
}

#[test]
fn group_reconnects_after_power_cut_when_list_was_written_with_wrong_clock() {
    let idle = idle_network(6, RestartMode::Changed);

    for error in CLOCK_ERRORS {
        let mut world = idle.clone();
        world.name_case(&format!("off by {error} ms"));
        let restarts_before = world.restart_count();
        world.cut_power();
        // Long enough to write the list, too short to restart a validator.
        world.run_cycles_with_clock_error(30, |_| error);
        world.assert_restart_count(restarts_before);

        world.run_minutes(12);

        let restarts = world.restart_count() - restarts_before;
        // Six validators normally need up to three restarts (see `power_cut_tests`). The wrong date may cost one more.
        assert!(restarts <= 4, "off by {error} ms: {restarts} restarts");
        assert_converged(&world);
        world.assert_restarted_one_at_a_time();
    }
}

#[test]
fn group_reconnects_after_power_cut_when_list_is_dated_in_future() {
    let mut world = idle_network(6, RestartMode::Changed);
    let restarts_before = world.restart_count();
    let next_year = time(0) + SignedDuration::from_hours(24 * 365);
    world.edit_list("stellar", |list| list.version = next_year);

    world.cut_power();
    world.run_minutes(12);

    let restarts = world.restart_count() - restarts_before;
    // No more than after any power cut of six validators.
    assert!(restarts <= 3, "{restarts} restarts");
    assert_converged(&world);
    let list_date = world.peer_lists().values().next().unwrap().version;
    assert!(list_date <= time(world.now), "the list is still dated {list_date}");
}
