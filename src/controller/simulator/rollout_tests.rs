//! Tests rollouts in a simulated group of StellarNodes: new and bad versions, new members, and stale caches.
//!
//! Every validator starts with the version `Good(0)`, and is identified by its index.

use super::api::Api;
use super::groups::{cross_namespace_cluster, idle_network, in_two_namespaces};
use super::plan_checks::assert_converged;
use super::world::Millis;
use super::world::Version::{Good, NeverVotes};
use crate::controller::model::options::RestartMode;
use crate::util::exhaustive::case_count;

const FOREVER: Millis = Millis::MAX;

fn one_more_each(restarts: &[usize]) -> Vec<usize> {
    restarts.iter().map(|count| count + 1).collect()
}

#[test]
fn new_version_and_new_member_share_one_restart() {
    let mut world = idle_network(4, RestartMode::Changed);
    let before = world.restarts_by_validator();

    world.set_version(Good(1));
    world.add_validator();
    world.run_minutes(20);

    assert_converged(&world);
    let after = world.restarts_by_validator();
    assert_eq!(after, [before[0] + 1, before[1] + 1, before[2] + 1, before[3] + 1, 0]);
    world.assert_restarted_one_at_a_time();
    assert_eq!(world.template_versions()[..4], [Good(1); 4]);
}

#[test]
#[ignore = "many variants: make simulation"]
fn new_version_shortly_after_new_member_costs_no_extra_restart() {
    let idle = idle_network(4, RestartMode::Changed);
    let expected_restarts = one_more_each(&idle.restarts_by_validator());

    for delay in (0..2_500).step_by(500) {
        let mut world = idle.clone();
        world.name_case(&format!("{delay} ms after the new member"));
        world.add_validator();
        for _ in 0..delay / 250 {
            world.step(250);
        }

        world.set_version_of_first(4, Good(1));
        world.run_minutes(20);

        assert_converged(&world);
        assert_eq!(world.restarts_by_validator()[..4], expected_restarts, "{}", world.case);
    }
}

#[test]
fn newcomer_that_is_never_ready_delays_rollout_only_for_join_wait() {
    let mut world = idle_network(4, RestartMode::Changed);
    world.add_validator();
    world.host(4).unready_until = FOREVER;

    // `--join-wait` is ten minutes.
    world.set_version_of_first(4, Good(1));
    world.run_minutes(9);
    assert_eq!(world.template_versions()[..4], [Good(0); 4]);

    world.run_minutes(16);
    assert_eq!(world.template_versions()[..4], [Good(1); 4]);
}

#[test]
fn bad_version_stops_at_first_validator_and_can_be_reverted() {
    let idle = idle_network(4, RestartMode::Changed);

    for (case, keeps_unready_pods) in [
        ("Kubernetes replaces unready pods", false),
        ("Kubernetes keeps unready pods", true),
    ] {
        let mut world = idle.clone();
        world.name_case(case);
        world.controllers.keeps_unready_pods = keeps_unready_pods;

        world.set_version(NeverVotes);
        world.run_minutes(40);
        world.assert_pods_running(NeverVotes, 1);
        world.assert_voter_count(3);

        world.set_version(Good(0));
        world.run_minutes(20);
        world.assert_voter_count(4);
        assert_converged(&world);
        world.assert_restarted_one_at_a_time();
    }
}

#[test]
fn template_refused_for_one_validator_does_not_delay_others() {
    let mut world = idle_network(4, RestartMode::Changed);
    world.host(0).refuses_template_changes = true;

    world.set_version(Good(1));
    world.run_minutes(10);
    assert_eq!(world.template_versions(), [0, 1, 1, 1].map(Good));
    world.assert_voter_count(4);

    // Wait past the rollout deadline: 6 more minutes in a quick run, and 50 in an exhaustive one.
    world.run_minutes(case_count(6, 50));
    assert!(!world.is_stalled());

    world.host(0).refuses_template_changes = false;
    world.run_minutes(10);
    assert_converged(&world);
    assert_eq!(world.template_versions()[0], Good(1));
    world.assert_restarted_one_at_a_time();
}

#[test]
fn template_refused_for_non_voter_does_not_keep_slot_from_voters() {
    let mut world = idle_network(4, RestartMode::Changed);
    // Restarting a validator that was never Ready costs no vote, so its change comes first.
    world.add_validator();
    world.host(4).unready_until = FOREVER;
    world.host(4).refuses_template_changes = true;
    world.run_minutes(11); // Longer than `--join-wait`.

    world.set_version(Good(1));
    world.run_minutes(10);

    assert_eq!(world.template_versions(), [1, 1, 1, 1, 0].map(Good));
    world.assert_voter_count(4);
    world.assert_restarted_one_at_a_time();
}

#[test]
fn voters_do_not_restart_for_new_member_while_another_member_is_down() {
    let mut world = idle_network(4, RestartMode::Changed);
    world.host(0).cannot_vote = true;
    let before = world.restarts_by_validator();

    world.add_validator();
    world.run_minutes(20);

    // Only the broken validator 0 may restart.
    assert_eq!(world.restarts_by_validator()[1..4], before[1..4]);
    assert_eq!(world.peer_lists().values().next().unwrap().addresses().len(), 5);
}

/// As seen on real nodes: the fifth validator does not vote because no quorum set has it, and only a change of the
/// others' specs would add it.
#[test]
fn newcomer_delays_rollout_only_for_join_wait_until_it_has_voted() {
    let mut world = idle_network(4, RestartMode::Changed);
    let expected_restarts = one_more_each(&world.restarts_by_validator());
    world.add_validator();
    world.host(4).cannot_vote = true;
    world.run_minutes(2);

    // Within the ten minutes of `--join-wait`, the others wait and their statuses name the newcomer.
    world.set_version_of_first(4, Good(1));
    world.run_minutes(7);
    assert_eq!(world.template_versions()[..4], [Good(0); 4]);
    let messages = world.wait_messages();
    assert_eq!(messages.len(), 4, "{messages:?}");
    for message in messages {
        let expected = "waiting for stellar/validator-4, which joined and has not voted yet";
        assert!(message.starts_with(expected), "{message}");
    }

    // Then each restarts once, for both the new member and the new version.
    world.run_minutes(10);
    assert_eq!(world.template_versions()[..4], [Good(1); 4]);
    world.assert_voter_count(4);
    assert_eq!(world.restarts_by_validator()[..4], expected_restarts);
    world.assert_restarted_one_at_a_time();

    world.host(4).cannot_vote = false;
    world.run_minutes(5);
    world.assert_voter_count(5);
    assert_converged(&world);

    // After the newcomer's first vote, the others wait for it whenever it is down.
    world.host(4).cannot_vote = true;
    world.set_version_of_first(4, Good(2));
    world.run_minutes(60);
    assert_eq!(world.template_versions()[..4], [Good(1); 4]);
}

#[test]
fn rollout_proceeds_one_at_a_time_when_no_member_votes() {
    let mut world = idle_network(4, RestartMode::Changed);
    for host in world.hosts.values_mut() {
        host.cannot_vote = true;
    }

    world.set_version(Good(1));
    world.run_minutes(20);

    assert_eq!(world.template_versions()[..4], [Good(1); 4]);
    assert_eq!(world.tally.max_slots, 1);
}

#[test]
fn validator_excluded_from_group_by_its_passphrase_still_gets_new_version() {
    let mut world = idle_network(3, RestartMode::Changed);
    world.add_validator_with(|manifest| manifest.network = "Another Network ; 2026");
    world.run_minutes(1);

    world.edit_manifest(3, |manifest| manifest.version = Good(1));
    world.run_minutes(1);

    assert_eq!(world.template_versions()[3], Good(1));
}

/// Corrupting the peer list briefly removes the cause of a granted slot. That slot and the next must not both be used.
#[test]
#[ignore = "many variants: make simulation"]
fn restarts_stay_one_at_a_time_when_list_is_corrupted_and_caches_lag() {
    const CACHE_LAG: Millis = 500;
    let mut joining = cross_namespace_cluster();
    joining.add_validator_with(in_two_namespaces);
    joining.add_validator_with(in_two_namespaces);
    joining.run_minutes(12);
    joining.add_validator_with(in_two_namespaces);

    for corruption_cycle in (0..30).step_by(3) {
        let mut world = joining.clone();
        world.name_case(&format!("corrupted in cycle {corruption_cycle}"));
        let mut caches = world.api.clone();

        for cycle in 0..80 {
            if cycle == corruption_cycle {
                world.corrupt_list();
            }
            world.cycle_with_stale_cache(&mut caches, CACHE_LAG);
            assert!(world.tally.max_voters_down <= 1, "{}", world.describe());
        }

        world.run_minutes(4);
        assert_converged(&world);
    }
}

#[test]
#[ignore = "many variants: make simulation"]
fn other_group_waits_for_slot_holder_that_starts_voting_before_its_restart() {
    const CACHE_LAG: Millis = 100;
    // Two groups of one network do not know each other's members. Only the slot shows that a validator is down.
    let mut two_groups = cross_namespace_cluster();
    for _ in 0..4 {
        two_groups.add_validator_with(in_two_namespaces);
    }
    two_groups.edit_all_manifests(|manifest| manifest.peer_group = &[]);
    two_groups.run_minutes(12);
    assert_converged(&two_groups);
    assert_eq!(two_groups.peer_lists().len(), 2);

    for first_voting_cycle in (1..12).step_by(2) {
        let mut world = two_groups.clone();
        world.name_case(&format!("validator 0 votes from cycle {first_voting_cycle}"));
        world.host(0).cannot_vote = true;
        world.tally.max_voters_down = 0;
        world.set_version(Good(1));
        let mut caches = world.api.clone();

        for cycle in 0..200 {
            world.host(0).cannot_vote = cycle < first_voting_cycle;
            world.cycle_with_stale_cache(&mut caches, CACHE_LAG);
            assert!(world.tally.max_voters_down <= 1, "{}", world.describe());
        }

        world.run_minutes(10);
        assert_converged(&world);
    }
}

#[test]
fn rollout_waits_for_failed_pod_that_stale_cache_shows_as_voting() {
    let mut world = idle_network(4, RestartMode::Changed);
    let stale_pods = world.api.pods.clone();
    world.host(3).cannot_vote = true;
    world.set_version(Good(1));

    for _ in 0..200 {
        world.advance(3_000);
        world.cycle(&Api {
            pods: stale_pods.clone(),
            ..world.api.clone()
        });
    }
    world.assert_voter_count(3);
    assert_eq!(world.template_versions()[..3], [Good(0); 3]);

    // From here on, the cache is up to date again.
    world.host(3).cannot_vote = false;
    world.run_minutes(20);
    assert_converged(&world);
}
