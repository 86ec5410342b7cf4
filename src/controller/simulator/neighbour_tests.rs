//! Tests who may block a restart or a drain on a simulated cluster: other namespaces, validators that nobody trusts,
//! and outdated quorum reports.
//!
//! A *stalled neighbour* is another tenant's validator on the same network, whose restart has passed its deadline.

use super::consensus::KeySet;
use super::events::{Event, Layout, NEIGHBOUR_KEY};
use super::fixtures::NetworkBuilder;
use super::user::Quorum;
use super::world::Version::*;

fn validator_keys(indices: &[usize]) -> KeySet {
    indices.iter().copied().map(KeySet::first_for_manifest).collect()
}

#[test]
fn stalled_neighbour_blocks_restart_only_if_either_side_trusts_the_other() {
    // Two validators outside the cluster give each side a quorum.
    let outside = KeySet::outside(2);
    let ours = outside.union(validator_keys(&[0]));
    let theirs = outside.union(KeySet::single(NEIGHBOUR_KEY));
    let both = ours.union(theirs);

    for (case, our_set, their_set, is_blocked) in [
        ("no trust", ours, theirs, false),
        ("we trust the neighbour", both, theirs, true),
        ("the neighbour trusts us", ours, both, true),
    ] {
        let mut world = NetworkBuilder::stellar_nodes(1)
            .outside_validators(2)
            .build_with(|manifest| manifest.quorum = Quorum::two_thirds_of(our_set));
        world.name_case(case);
        world.add_stalled_neighbour(|manifest| manifest.quorum = Quorum::two_thirds_of(their_set));

        world.set_version(Good(1));

        if is_blocked {
            world.assert_held_by("other restarts");
        } else {
            world.assert_rollout_finishes();
        }
    }
}

#[test]
fn stalled_neighbour_blocks_group_with_same_home_domain_or_unknown_quorum_set() {
    let organisation = Quorum::Organisation {
        ours: KeySet::default(),
        others: KeySet::outside(3),
    };
    let same_domain = NetworkBuilder::stellar_nodes(1)
        .outside_validators(3)
        .build_with(|manifest| manifest.quorum = organisation);
    let user_managed = NetworkBuilder::stateful_set_with_pods(1).outside_validators(3).build();

    for (case, mut world) in [
        ("same home domain", same_domain),
        ("user-managed, so its set is unknown", user_managed),
    ] {
        world.name_case(case);
        world.add_stalled_neighbour(|manifest| manifest.quorum = organisation);

        world.set_version(Good(1));

        world.assert_held_by("other restarts");
    }
}

#[test]
fn drain_across_namespaces_evicts_one_validator_at_a_time_and_finishes() {
    let mut world = Layout::TwoNamespaces.world();
    let mut remaining = world.pods();

    for _ in 0..100 {
        remaining.retain(|pod| !world.try_evict(pod));
        world.run_seconds(5);
        assert!(world.voter_count() >= 3, "{}", world.describe());
    }

    assert_eq!(remaining, []);
}

#[test]
fn validator_that_nobody_trusts_does_not_veto_its_own_restart() {
    let mut world = NetworkBuilder::stellar_nodes(4).build();
    // Validator 4 needs itself and validators 0 and 1, because the outside validator in its set does not exist.
    let trusted = validator_keys(&[0, 1, 4]).union(KeySet::outside(1));
    world.add_copy_of_last(|manifest| manifest.quorum = Quorum::two_thirds_of(trusted));
    world.settle();

    world.edit_manifest(4, |manifest| manifest.version = Good(1));
    world.settle();
    world.assert_pods_running(Good(1), 1);

    // Evicting validator 0 would still cost the vote of validator 4, whose status says so.
    world.assert_eviction_refused(0);
    let conditions = &world.operator.plan.reports[&world.manifests[4].id].conditions;
    assert!(
        conditions
            .iter()
            .any(|finding| finding.message.contains("Node drains are waiting for"))
    );
}

#[test]
fn veto_of_unreachable_sidecar_ends_when_missing_validator_is_ready_again() {
    let mut world = Layout::FourNodes.world();
    world.apply_event(Event::LoseLastMachine);
    world.run_seconds(20);
    world.apply_event(Event::BlockSidecars);
    world.run_seconds(20);
    world.host(3).no_machine = false;

    world.set_version(Good(1));

    world.assert_rollout_finishes();
    world.assert_eviction_succeeds(0);
}
