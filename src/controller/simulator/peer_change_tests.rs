//! Tests which validators of a simulated group restart to reload their peers when members join, leave or move.
//!
//! When members join or leave, `RestartMode::Changed` restarts the others, and `Unlinked` only those that are cut off.

use super::groups::{cross_namespace_cluster, idle_network, in_two_namespaces};
use super::plan_checks::assert_converged;
use super::world::World;
use crate::controller::model::options::RestartMode;

/// Returns the number of members in each peer list.
fn list_sizes(world: &World) -> Vec<usize> {
    world.peer_lists().values().map(|list| list.members.len()).collect()
}

#[test]
fn new_network_of_four_is_idle_after_at_most_four_restarts() {
    let mut world = idle_network(4, RestartMode::Changed);
    assert_converged(&world);
    let restarts = world.restart_count();
    assert!(restarts <= 4, "{:?}", world.restarts_by_validator());
    let list_writes = world.list_writes.len();

    world.run_minutes(60);

    world.assert_restart_count(restarts);
    assert_eq!(world.list_writes.len(), list_writes);
    world.assert_restarted_one_at_a_time();
}

#[test]
fn new_member_restarts_only_existing_members_one_at_a_time() {
    let mut world = idle_network(3, RestartMode::Changed);
    let before = world.restarts_by_validator();

    world.add_validator();
    world.run_minutes(12);

    assert_converged(&world);
    let after = world.restarts_by_validator();
    assert_eq!(after, [before[0] + 1, before[1] + 1, before[2] + 1, 0]);
    world.assert_restarted_one_at_a_time();
}

#[test]
fn suspension_restarts_each_remaining_member_once() {
    let mut world = idle_network(4, RestartMode::Changed);
    let restarts_before = world.restart_count();

    world.suspend(1);
    world.run_minutes(12);

    assert_converged(&world);
    world.assert_restart_count(restarts_before + 3);
}

#[test]
fn new_pod_address_causes_no_restart() {
    let mut world = idle_network(4, RestartMode::Changed);
    let restarts_before = world.restart_count();

    for index in 0..4 {
        world.kill_pod(index);
        world.run_minutes(1);
    }

    assert_converged(&world);
    world.assert_restart_count(restarts_before);
}

#[test]
fn join_and_suspension_cause_no_restart_in_unlinked_mode() {
    let mut world = idle_network(6, RestartMode::Unlinked);
    let restarts_before = world.restart_count();

    world.add_validator();
    world.run_minutes(12);
    world.suspend(2);
    world.run_minutes(12);

    world.assert_restart_count(restarts_before);
    assert_converged(&world);
}

#[test]
fn two_members_joining_90_seconds_apart_restart_existing_members_once() {
    let mut world = idle_network(3, RestartMode::Changed);
    let before = world.restarts_by_validator();

    world.add_validator();
    world.add_validator();
    world.host(4).unready_until = world.now + 90_000;
    world.run_minutes(12);

    assert_converged(&world);
    let after = world.restarts_by_validator();
    assert_eq!(after[..3], [before[0] + 1, before[1] + 1, before[2] + 1]);
}

#[test]
fn restarts_are_not_repeated_while_kubelets_mount_outdated_list() {
    let mut world = idle_network(3, RestartMode::Changed);
    let restarts_before = world.restart_count();
    world.timing.kubelet_lag = 60 * 60_000;

    world.add_validator();
    world.run_minutes(9);

    let restarts = world.restart_count() - restarts_before;
    // At most one restart per validator, although each new pod loads the old list again.
    assert!(restarts <= 4, "{restarts} restarts");
}

#[test]
fn cross_namespace_group_splits_when_peer_group_is_removed() {
    let mut world = cross_namespace_cluster();
    for _ in 0..6 {
        world.add_validator_with(in_two_namespaces);
    }
    world.run_minutes(12);
    assert_converged(&world);
    assert_eq!(list_sizes(&world), [6, 6]);
    let restarts_before = world.restart_count();

    world.edit_all_manifests(|manifest| manifest.peer_group = &[]);
    world.run_minutes(12);

    assert_converged(&world);
    assert_eq!(list_sizes(&world), [3, 3]);
    world.assert_restart_count(restarts_before + 6);
    world.assert_restarted_one_at_a_time();
    assert_eq!(world.tally.max_slots, 1);
}

#[test]
fn unschedulable_validator_stays_member_when_its_stateful_set_is_deleted() {
    let idle = idle_network(4, RestartMode::Changed);

    for minutes in [1, 20] {
        let mut world = idle.clone();
        world.name_case(&format!("{minutes} minutes without a machine"));
        let restarts_before = world.restart_count();
        world.host(3).no_machine = true;
        world.kill_pod(3);
        world.run_minutes(minutes);

        // If the validator left the group, or later joined it again, the others would restart.
        world.delete_set(3);
        world.run_minutes(30);
        world.assert_voter_count(3);
        world.assert_restart_count(restarts_before);

        world.host(3).no_machine = false;
        world.run_minutes(30);
        world.assert_restart_count(restarts_before);
        assert_converged(&world);
    }
}
