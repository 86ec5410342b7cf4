//! Tests how a simulated group reconnects after it loses pods, and how many restarts that takes.
//!
//! A power cut replaces all pods at once. Each new pod has a new address, but loads the old addresses of its peers.
//! A restart links one validator with all others. Each member needs three links unless it votes, so a power cut takes
//! at most three restarts. A validator votes once it reaches a majority of its group.
//!
//! When members join or leave, `RestartMode::Changed` restarts the others, and `Unlinked` only those that are cut off.

use serde_json::json;

use super::groups::{idle_network, majority_options};
use super::plan_checks::assert_converged;
use super::world::Version::{Good, NeverVotes};
use super::world::{Millis, World};
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::peering::groups;
use crate::controller::peering::links::Acquaintance;

const HOUR: Millis = 3_600_000;
const FOREVER: Millis = Millis::MAX;

/// Returns the reasons of the validators' `PeersReady` conditions, without consecutive repeats.
fn peers_ready_reasons(world: &World) -> Vec<&'static str> {
    let reports = world.operator.plan.reports.values();
    let mut reasons: Vec<_> = reports
        .flat_map(|report| &report.conditions)
        .filter(|finding| finding.condition() == ConditionType::PeersReady)
        .map(|finding| finding.reason.as_str())
        .collect();
    reasons.dedup();
    reasons
}

#[test]
fn six_validators_reconnect_with_at_most_three_restarts() {
    let idle = idle_network(6, RestartMode::Changed);

    for kubelet_lag in [0, 3_000, 6_000, 30_000] {
        let mut world = idle.clone();
        world.name_case(&format!("kubelet lag of {kubelet_lag} ms"));
        let restarts_before = world.restart_count();
        world.timing.kubelet_lag = kubelet_lag;

        world.cut_power();
        world.run_seconds(25);
        world.assert_voter_count(0);
        world.assert_restart_count(restarts_before);

        world.run_minutes(30);
        let restarts = world.restart_count() - restarts_before;
        assert!((1..=3).contains(&restarts), "{}: {restarts} restarts", world.case);
        world.assert_voter_count(6);
        assert_converged(&world);
        world.assert_restarted_one_at_a_time();
    }
}

#[test]
fn power_cut_causes_no_restart_when_reused_addresses_let_all_vote() {
    let mut world = idle_network(6, RestartMode::Changed);
    let restarts_before = world.restart_count();
    // Each pod gets the old address of another, so that every dialled address belongs to a member of the network.
    world.controllers.free_addresses = Some(vec![world.processes[&world.pod(5)].ip.clone()]);
    // With this lag, the pods load the list of old addresses.
    world.timing.kubelet_lag = 30_000;

    world.cut_power();
    world.run_seconds(10);
    world.assert_voter_count(6);

    // Judging only by the addresses that the pods loaded, the operator sees no link between them.
    let snapshot = world.snapshot();
    let groups = groups::form(&snapshot, &world.operator.options);
    let first_knows_second = Acquaintance::of(&groups[0]).knows(0, 1);
    assert_eq!(first_knows_second, Some(false));

    world.run_minutes(30);
    world.assert_voter_count(6);
    world.assert_restart_count(restarts_before);
    assert_converged(&world);
}

#[test]
fn pod_with_outdated_list_reconnects_from_peer_database_without_restart() {
    let mut world = idle_network(4, RestartMode::Unlinked);
    let restarts_before = world.restart_count();
    world.timing.kubelet_lag = HOUR;

    for index in 0..4 {
        world.kill_pod(index);
        world.run_minutes(2);
        assert_eq!(world.voter_count(), 4, "after replacing pod {index}");
    }
    world.run_minutes(30);

    world.assert_voter_count(4);
    world.assert_restart_count(restarts_before);
    assert_converged(&world);
}

#[test]
fn only_disconnected_member_restarts() {
    let mut world = idle_network(6, RestartMode::Unlinked);
    let mut expected_restarts = world.restarts_by_validator();
    expected_restarts[5] += 1;
    // The validator reads an old list and has an empty peer database; the others know only its old address.
    world.host(5).peer_database.clear();
    world.timing.kubelet_lag = HOUR;
    world.kill_pod(5);
    world.run_seconds(20);
    world.assert_voter_count(5);

    world.timing.kubelet_lag = 0;
    world.run_minutes(20);

    world.assert_voter_count(6);
    assert_eq!(world.restarts_by_validator(), expected_restarts);
    assert_converged(&world);
}

#[test]
fn new_network_in_unlinked_mode_votes_after_one_restart() {
    let mut world = World::with_options(majority_options(RestartMode::Unlinked));
    for _ in 0..4 {
        world.add_validator();
    }
    world.run_seconds(25);
    assert_eq!(world.voter_count(), 0, "the pods start before their peer list exists");

    world.run_minutes(10);

    world.assert_voter_count(4);
    world.assert_restart_count(1);
    assert_converged(&world);
}

#[test]
fn group_reconnects_without_restarting_validator_with_on_delete_strategy() {
    let mut world = idle_network(6, RestartMode::Changed);
    let restarts_before = world.host(0).restarts.len();
    world.patch_set(0, &json!({ "spec": { "updateStrategy": { "type": "OnDelete" } } }));

    world.cut_power();
    world.run_minutes(30);

    assert_converged(&world);
    assert_eq!(world.host(0).restarts.len(), restarts_before);
    world.assert_restarted_one_at_a_time();
}

#[test]
fn losing_one_or_two_of_six_pods_causes_no_restart() {
    let idle = idle_network(6, RestartMode::Changed);

    for lost_pods in [1, 2] {
        let mut world = idle.clone();
        world.name_case(&format!("{lost_pods} lost pods"));

        for index in 0..lost_pods {
            world.kill_pod(index);
        }
        world.run_minutes(30);

        world.assert_restart_count(idle.restart_count());
        assert_converged(&world);
    }
}

#[test]
fn others_reconnect_while_one_validator_is_in_crash_loop() {
    const TOO_SHORT_TO_BE_READY: Millis = 300;
    const BRIEFLY_READY: Millis = 3_000;
    let idle = idle_network(6, RestartMode::Changed);

    for uptime in [TOO_SHORT_TO_BE_READY, BRIEFLY_READY] {
        for index in [0, 5] {
            let case = format!("validator {index} crashes after {uptime} ms");
            let mut world = idle.clone();
            world.name_case(&case);

            world.cut_power();
            world.start_crash_loop(index, FOREVER, uptime);
            world.run_minutes(10);

            world.assert_voter_count(5);
            // Any further restart would stop a voter while another member is already down.
            let restarts = world.restart_count() - idle.restart_count();
            assert!(restarts <= 3, "{case}: {restarts} restarts");
            if uptime == TOO_SHORT_TO_BE_READY {
                assert_eq!(world.operator.slots.len(), 0, "{case}");
                assert_eq!(world.tally.max_slots, 1, "{case}");
            }

            world.host(index).crash = None;
            world.run_minutes(20);
            assert_converged(&world);
        }
    }
}

#[test]
#[ignore = "many variants: make simulation"]
fn group_reconnects_after_power_cut_during_rollout() {
    let idle = idle_network(6, RestartMode::Changed);

    // The power cut happens before, during and after the first slot.
    for seconds in [0, 2, 4, 10, 40] {
        for kubelet_lag in [0, 6_000] {
            let mut world = idle.clone();
            world.name_case(&format!("cut after {seconds} s, kubelet lag of {kubelet_lag} ms"));
            world.timing.kubelet_lag = kubelet_lag;
            world.set_version(Good(1));
            world.run_seconds(seconds);

            world.cut_power();
            world.run_minutes(40);

            world.assert_voter_count(6);
            assert_converged(&world);
            assert_eq!(world.tally.max_slots, 1, "{}", world.case);
        }
    }
}

#[test]
fn others_reconnect_while_broken_validator_holds_stalled_slot() {
    let idle = idle_network(6, RestartMode::Changed);

    for (case, opens_peer_port) in [("peer port stays closed", false), ("peer port opens", true)] {
        let mut world = idle.clone();
        world.name_case(case);
        world.edit_manifest(0, |manifest| manifest.version = NeverVotes);
        if !opens_peer_port {
            world.host(0).unready_until = FOREVER;
        }
        world.run_minutes(60);
        world.assert_voter_count(5);
        assert_eq!(world.operator.slots.len(), 1, "{case}");

        world.cut_power();
        world.run_minutes(40);
        world.assert_voter_count(5);

        world.host(0).unready_until = 0;
        world.edit_manifest(0, |manifest| manifest.version = Good(0));
        world.run_minutes(40);
        world.assert_voter_count(6);
        assert_converged(&world);
    }
}

#[test]
fn status_reports_not_connected_after_power_cut_when_restarts_are_off() {
    let mut world = idle_network(6, RestartMode::Changed);
    world.operator.options.restart = RestartMode::Never;
    assert_eq!(peers_ready_reasons(&world), ["Loaded"]);

    // Only the new member has loaded the current list, which is enough to link it with the others.
    world.add_validator();
    world.run_minutes(12);
    assert_eq!(peers_ready_reasons(&world), ["Linked", "Loaded"]);

    world.cut_power();
    world.run_minutes(20);
    assert_eq!(peers_ready_reasons(&world), ["NotConnected"]);
}

#[test]
#[ignore = "many variants: make simulation"]
fn new_network_with_two_slots_connects_without_restarting_any_member_twice() {
    for controller_lag in [0, 500, 1_000, 3_000] {
        for validators in 4..=6 {
            let mut world = World::with_options(Options {
                max_unavailable: 2,
                ..majority_options(RestartMode::Unlinked)
            });
            world.name_case(&format!(
                "{validators} validators, controller lag of {controller_lag} ms"
            ));
            world.timing.controller_lag = controller_lag;

            // The pods start before their peer list exists.
            for _ in 0..validators {
                world.add_validator();
            }
            world.run_minutes(30);

            assert_converged(&world);
            let max_restarts = world.restarts_by_validator().into_iter().max();
            assert_eq!(max_restarts, Some(1), "{}", world.case);
        }
    }
}
