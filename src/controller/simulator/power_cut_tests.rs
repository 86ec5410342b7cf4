//! Named situations in which pods are lost, and the restarts that follow.

use super::groups::{minutes, network_of, options};
use super::plan_checks::assert_converged;
use super::world::Version::{Good, Mute};
use super::world::World;
use crate::controller::model::conditions::ConditionType;
use crate::controller::model::options::{Options, RestartMode};
use crate::controller::peering::groups;
use crate::controller::peering::links::Acquaintance;

#[test]
fn losing_all_six_pods_costs_at_most_three_restarts_with_slow_kubelets() {
    let at_rest = network_of(6, RestartMode::Changed);
    for late in [0, 3_000, 6_000, 30_000] {
        let mut world = at_rest.clone();
        let before = world.restarts();
        world.timing.kubelet_lag = late;
        world.cut_the_power();
        world.run(25);
        assert_eq!(
            (world.voting(), world.restarts()),
            (0, before),
            "the members are not linked yet"
        );
        world.run(minutes(30));
        let cost = world.restarts() - before;
        assert!((1..=3).contains(&cost), "read {late} ms late: {cost} restarts");
        assert_eq!(world.voting(), 6, "read {late} ms late");
        assert_converged(&world);
        assert_eq!(world.tally.max_down, 1);
    }
}

#[test]
fn a_power_cut_after_which_all_vote_causes_no_restart() {
    let mut world = network_of(6, RestartMode::Changed);
    let before = world.restarts();
    // Each pod gets the old address of another, so that every dialled address belongs to a member of the network.
    world.controllers.free_addresses = Some(vec![world.processes[&world.pod(5)].ip.clone()]);
    // The pods load a list of the old addresses.
    world.timing.kubelet_lag = 30_000;
    world.cut_the_power();
    world.run(10);
    assert_eq!(world.voting(), 6);
    let snapshot = world.snapshot();
    let groups = groups::form(&snapshot, &world.operator.options);
    let acquaintance = Acquaintance::of(&groups[0]);
    assert_eq!(
        acquaintance.knows(0, 1),
        Some(false),
        "the loaded addresses do not connect them"
    );
    world.run(minutes(30));
    assert_eq!((world.voting(), world.restarts()), (6, before));
    assert_converged(&world);
}

#[test]
fn pods_returning_with_an_old_list_vote_by_their_peer_databases_without_a_restart() {
    let mut world = network_of(4, RestartMode::Unlinked);
    let before = world.restarts();
    world.timing.kubelet_lag = 60 * 60_000;
    for index in 0..4 {
        world.kill_pod(index);
        world.run(minutes(2));
        assert_eq!(world.voting(), 4);
    }
    world.run(minutes(30));
    assert_eq!((world.voting(), world.restarts()), (4, before));
    assert_converged(&world);
}

#[test]
fn only_the_unconnected_member_restarts_and_no_voting_one() {
    let mut world = network_of(6, RestartMode::Unlinked);
    let before = world.restarts_of_each();
    // The validator reads an old list and has an empty peer database; the others know only its old address.
    world.host(5).database.clear();
    world.timing.kubelet_lag = 60 * 60_000;
    world.kill_pod(5);
    world.run(20);
    assert_eq!(world.voting(), 5);
    world.timing.kubelet_lag = 0;
    world.run(minutes(20));
    let mut expected = before;
    expected[5] += 1;
    assert_eq!((world.voting(), world.restarts_of_each()), (6, expected));
    assert_converged(&world);
}

#[test]
fn a_fresh_network_in_unlinked_mode_votes_after_one_restart() {
    let mut world = World::with_options(options(RestartMode::Unlinked));
    for _ in 0..4 {
        world.join(|_| {});
    }
    world.run(25);
    assert_eq!(world.voting(), 0, "no pod found a list");
    world.run(minutes(10));
    assert_eq!((world.voting(), world.restarts()), (4, 1));
    assert_converged(&world);
}

#[test]
fn a_validator_that_waits_for_a_person_does_not_block_linking_the_others() {
    let mut world = network_of(6, RestartMode::Changed);
    let before = world.host(0).restarts.len();
    world.patch_set(
        0,
        &serde_json::json!({ "spec": { "updateStrategy": { "type": "OnDelete" } } }),
    );
    world.cut_the_power();
    world.run(minutes(30));
    assert_converged(&world);
    assert_eq!(world.host(0).restarts.len(), before);
    assert_eq!(world.tally.max_down, 1);
}

#[test]
fn losing_one_or_two_of_six_pods_causes_no_restart() {
    let at_rest = network_of(6, RestartMode::Changed);
    for lost in [1, 2] {
        let mut world = at_rest.clone();
        let before = world.restarts();
        for index in 0..lost {
            world.kill_pod(index);
        }
        world.run(minutes(30));
        assert_eq!(world.restarts(), before, "{lost} lost");
        assert_converged(&world);
    }
}

#[test]
fn a_crashing_container_does_not_block_linking_the_others() {
    let at_rest = network_of(6, RestartMode::Changed);
    // Runs too short to become Ready, and Ready for a moment each time.
    for runs in [300, 3_000] {
        for crashing in [0, 5] {
            let mut world = at_rest.clone();
            let before = world.restarts();
            world.cut_the_power();
            world.crash(crashing, i64::MAX, runs);
            world.run(minutes(10));
            // The others are connected again. More links would restart a voting member while one is already down.
            assert_eq!(world.voting(), 5, "validator {crashing}, {runs} ms");
            assert!(world.restarts() - before <= 3, "{} restarts", world.restarts() - before);
            if runs == 300 {
                assert_eq!(
                    (world.operator.slots.len(), world.tally.max_slots),
                    (0, 1),
                    "the crashing validator holds no slot"
                );
            }
            world.host(crashing).crash = None;
            world.run(minutes(20));
            assert_converged(&world);
        }
    }
}

#[test]
#[ignore = "many variants: make simulation"]
fn a_slot_in_use_does_not_block_linking() {
    let at_rest = network_of(6, RestartMode::Changed);
    // The power cut happens before, during and after the slot.
    for seconds in [0, 2, 4, 10, 40] {
        for late in [0, 6_000] {
            let mut world = at_rest.clone();
            world.timing.kubelet_lag = late;
            world.set_version(Good(1));
            world.run(seconds);
            world.cut_the_power();
            world.run(minutes(40));
            assert_eq!(world.voting(), 6, "cut after {seconds} s, lists read {late} ms late");
            assert_converged(&world);
            assert_eq!(world.tally.max_slots, 1);
        }
    }
}

#[test]
fn a_slot_that_never_ends_does_not_block_linking() {
    let at_rest = network_of(6, RestartMode::Changed);
    // The holder never becomes ready, or it serves and never votes.
    for comes_up in [false, true] {
        let mut world = at_rest.clone();
        world.upgrade(0, |values| values.version = Mute);
        if !comes_up {
            world.host(0).unready_until = i64::MAX;
        }
        world.run(minutes(60));
        assert_eq!((world.voting(), world.operator.slots.len()), (5, 1));
        world.cut_the_power();
        world.run(minutes(40));
        assert_eq!(world.voting(), 5, "comes up: {comes_up}");
        world.host(0).unready_until = 0;
        world.upgrade(0, |values| values.version = Good(0));
        world.run(minutes(40));
        assert_eq!(world.voting(), 6, "comes up: {comes_up}");
        assert_converged(&world);
    }
}

#[test]
fn a_member_that_may_not_restart_reports_that_its_group_is_not_connected() {
    let mut world = network_of(6, RestartMode::Changed);
    world.operator.options.restart = RestartMode::Never;
    let reasons = |world: &World| {
        let reports = world.operator.plan.reports.values();
        let conditions = reports.flat_map(|report| &report.conditions);
        let mut reasons: Vec<&'static str> = conditions
            .filter(|finding| finding.condition() == ConditionType::PeersReady)
            .map(|finding| finding.reason.as_str())
            .collect();
        reasons.dedup();
        reasons
    };
    assert_eq!(reasons(&world), ["Loaded"]);
    world.join(|_| {});
    world.run(minutes(12));
    assert_eq!(reasons(&world), ["Linked", "Loaded"]);
    world.cut_the_power();
    world.run(minutes(20));
    assert_eq!(reasons(&world), ["NotConnected"]);
}

#[test]
#[ignore = "many variants: make simulation"]
fn members_are_linked_one_by_one_even_with_two_slots() {
    for controller_late in [0, 500, 1_000, 3_000] {
        for count in 4..=6 {
            let mut world = World::with_options(Options {
                max_unavailable: 2,
                ..options(RestartMode::Unlinked)
            });
            world.timing.controller_lag = controller_late;
            // No pod finds a list at its start.
            for _ in 0..count {
                world.join(|_| {});
            }
            world.run(minutes(30));
            assert_converged(&world);
            let most = world.restarts_of_each().into_iter().max();
            assert_eq!(most, Some(1), "{count}, seen {controller_late} ms late");
        }
    }
}
