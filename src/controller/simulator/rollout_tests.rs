//! Named situations of rollouts: changed specs, bad versions, and slots.

use super::api::Api;
use super::groups::{in_two_namespaces, minutes, network_of, options};
use super::plan_checks::assert_converged;
use super::world::Version::{Good, Mute};
use super::world::World;
use crate::controller::model::options::{Options, RestartMode};
use crate::util::exhaustive::case_count;

#[test]
fn a_new_version_and_a_new_member_cost_one_restart_together() {
    let mut world = network_of(4, RestartMode::Changed);
    let before = world.restarts_of_each();
    world.set_version(Good(1));
    world.join(|_| {});
    world.run(minutes(20));
    assert_converged(&world);
    let after = world.restarts_of_each();
    assert_eq!(after, [before[0] + 1, before[1] + 1, before[2] + 1, before[3] + 1, 0]);
    assert_eq!(world.tally.max_down, 1);
    assert!(world.versions()[..4] == [Good(1); 4]);
}

#[test]
#[ignore = "many variants: make simulation"]
fn a_member_joining_during_a_version_rollout_costs_no_extra_restart() {
    let at_rest = network_of(4, RestartMode::Changed);
    for milliseconds in (0..2_500).step_by(500) {
        let mut world = at_rest.clone();
        let before: Vec<usize> = world.restarts_of_each().iter().map(|count| count + 1).collect();
        world.join(|_| {});
        (0..milliseconds / 250).for_each(|_| world.step(250));
        world.upgrade_first(4, Good(1));
        world.run(minutes(20));
        assert_converged(&world);
        assert_eq!(
            world.restarts_of_each()[..4],
            before,
            "{milliseconds} ms after the new member"
        );
    }
}

#[test]
fn a_member_that_is_never_ready_delays_a_new_version_only_for_the_join_wait() {
    let mut world = network_of(4, RestartMode::Changed);
    world.join(|_| {});
    world.host(4).unready_until = i64::MAX;
    world.upgrade_first(4, Good(1));
    world.run(minutes(9));
    assert!(world.versions()[..4] == [Good(0); 4]);
    world.run(minutes(16));
    assert!(world.versions()[..4] == [Good(1); 4]);
}

#[test]
fn a_bad_version_stops_at_the_first_validator_and_reverting_it_recovers() {
    let at_rest = network_of(4, RestartMode::Changed);
    for keeps_unready in [false, true] {
        let mut world = at_rest.clone();
        world.controllers.keeps_unready = keeps_unready;
        world.set_version(Mute);
        world.run(minutes(40));
        assert_eq!(world.count(Mute), 1);
        assert_eq!(world.voting(), 3);
        world.set_version(Good(0));
        world.run(minutes(20));
        assert_eq!(world.voting(), 4);
        assert_converged(&world);
        assert_eq!(world.tally.max_down, 1);
    }
}

#[test]
fn a_refused_template_does_not_delay_the_others() {
    let mut world = network_of(4, RestartMode::Changed);
    world.host(0).refused = true;
    world.set_version(Good(1));
    world.run(minutes(10));
    let versions = world.versions();
    assert_eq!((versions, world.voting()), ([0, 1, 1, 1].map(Good).to_vec(), 4));
    // Both times exceed the rollout deadline.
    world.run(minutes(case_count(6, 50)));
    assert!(!world.is_stalled());
    world.host(0).refused = false;
    world.run(minutes(10));
    assert_converged(&world);
    assert_eq!(world.versions()[0], Good(1));
    assert_eq!(world.tally.max_down, 1);
}

#[test]
fn a_refused_template_takes_no_slot_from_voting_members() {
    let mut world = network_of(4, RestartMode::Changed);
    // A validator that was never ready costs no vote, so its change comes first.
    world.join(|_| {});
    world.host(4).unready_until = i64::MAX;
    world.host(4).refused = true;
    world.run(minutes(11));
    world.set_version(Good(1));
    world.run(minutes(10));
    let versions = world.versions();
    assert_eq!((versions, world.voting()), ([1, 1, 1, 1, 0].map(Good).to_vec(), 4));
    assert_eq!(world.tally.max_down, 1);
}

#[test]
fn no_restart_for_peers_while_a_member_is_permanently_down() {
    let mut world = network_of(4, RestartMode::Changed);
    world.host(0).broken = true;
    let before = world.restarts_of_each();
    world.join(|_| {});
    world.run(minutes(20));
    // The broken validator may restart; a voting one may not while the broken one is down.
    let after = world.restarts_of_each();
    assert_eq!(
        after[1..4],
        before[1..4],
        "a voting validator restarted while another did not vote"
    );
    assert_eq!(world.published().values().next().unwrap().addresses().len(), 5);
}

/// As seen on real nodes: the fifth validator does not vote because no quorum set has it, and only a change of the
/// others' specs would add it.
#[test]
fn a_member_that_never_votes_delays_the_others_only_for_the_join_wait_and_is_named() {
    let mut world = network_of(4, RestartMode::Changed);
    let before = world.restarts_of_each();
    world.join(|_| {});
    world.host(4).broken = true;
    world.run(minutes(2));
    world.upgrade_first(4, Good(1));
    let versions = |world: &World| world.versions()[..4].to_vec();
    world.run(minutes(7));
    assert_eq!(versions(&world), [Good(0); 4]);
    let waiting = world.waiting();
    assert_eq!(waiting.len(), 4, "{waiting:?}");
    let names_it =
        |wait: &&String| wait.starts_with("waiting for stellar/validator-4, which joined and has not voted yet");
    assert!(waiting.iter().all(names_it), "{waiting:?}");

    world.run(minutes(10));
    assert_eq!((versions(&world), world.voting()), (vec![Good(1); 4], 4));
    let after = world.restarts_of_each();
    let once: Vec<usize> = before.iter().map(|count| count + 1).collect();
    assert_eq!(after[..4], once, "one restart each, for the new member and the version");
    assert_eq!(world.tally.max_down, 1);
    // After its first vote, the others wait for it whenever it is down.
    world.host(4).broken = false;
    world.run(minutes(5));
    assert_eq!(world.voting(), 5);
    assert_converged(&world);
    world.host(4).broken = true;
    world.upgrade_first(4, Good(2));
    world.run(minutes(60));
    assert_eq!(versions(&world), [Good(1); 4]);
}

#[test]
fn members_that_are_not_voting_also_restart_one_at_a_time() {
    let mut world = network_of(4, RestartMode::Changed);
    world.hosts.values_mut().for_each(|host| host.broken = true);
    world.set_version(Good(1));
    world.run(minutes(20));
    assert!(
        world.versions()[..4] == [Good(1); 4],
        "each got its slot although no member votes"
    );
    assert_eq!(world.tally.max_slots, 1);
}

#[test]
fn a_validator_left_out_of_a_group_still_gets_its_new_version() {
    let mut world = network_of(3, RestartMode::Changed);
    world.join(|values| values.network = "Another Network ; 2026");
    world.run(minutes(1));
    world.upgrade(3, |values| values.version = Good(1));
    world.run(minutes(1));
    assert_eq!(world.versions()[3], Good(1));
}

#[test]
#[ignore = "many variants: make simulation"]
fn a_slot_whose_cause_disappears_and_returns_is_not_used_together_with_the_next() {
    let mut quiet = two_namespaces();
    quiet.join(in_two_namespaces);
    quiet.join(in_two_namespaces);
    quiet.run(minutes(12));
    quiet.join(in_two_namespaces);
    for edited in (0..30).step_by(3) {
        // The operator sees everything half a second late.
        let mut world = quiet.clone();
        let mut seen = world.api.clone();
        for cycle in 0..80 {
            if cycle == edited {
                world.break_list();
            }
            world.cycle_late(&mut seen, 500);
            assert!(
                world.tally.max_down <= 1,
                "the operator had {} down at once",
                world.tally.max_down
            );
        }
        world.run(minutes(4));
        assert_converged(&world);
    }
}

#[test]
#[ignore = "many variants: make simulation"]
fn a_holder_that_starts_voting_before_its_restart_is_waited_for() {
    // Two groups of one network do not know each other's members: only the slot shows that one of the other is down.
    let mut quiet = two_namespaces();
    for _ in 0..4 {
        quiet.join(in_two_namespaces);
    }
    quiet.upgrade_all(|values| values.peer_group = &[]);
    quiet.run(minutes(12));
    assert_converged(&quiet);
    assert_eq!(quiet.published().len(), 2);
    for healed in (1..12).step_by(2) {
        let mut world = quiet.clone();
        world.host(0).broken = true;
        world.tally.max_down = 0;
        world.set_version(Good(1));
        // The operator sees everything a tenth of a second late.
        let mut seen = world.api.clone();
        for cycle in 0..200 {
            world.host(0).broken = cycle < healed;
            world.cycle_late(&mut seen, 100);
            let most = world.tally.max_down;
            assert!(
                most <= 1,
                "the operator had {most} down at once; the first votes after {healed}"
            );
        }
        world.run(minutes(10));
        assert_converged(&world);
    }
}

#[test]
fn a_pod_that_died_while_the_pod_watch_was_silent_does_not_count_as_voting() {
    let mut world = network_of(4, RestartMode::Changed);
    let pods = world.api.pods.clone();
    world.host(3).broken = true;
    world.set_version(Good(1));
    for _ in 0..200 {
        world.advance(3_000);
        world.cycle(&Api {
            pods: pods.clone(),
            ..world.api.clone()
        });
    }
    assert_eq!(world.voting(), 3);
    assert_eq!(world.versions()[..3], [Good(0); 3]);
    // The watch works again.
    world.host(3).broken = false;
    world.run(minutes(20));
    assert_converged(&world);
}

fn two_namespaces() -> World {
    World::with_options(Options {
        cross_namespace_groups: true,
        ..options(RestartMode::Changed)
    })
}
