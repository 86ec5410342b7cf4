//! Tests: who may block a restart or a drain. Covers other namespaces, untrusted validators and outdated reports.

use super::consensus::KeySet;
use super::events::{Event, Layout};
use super::user::Quorum;
use super::world::Version::*;
use super::world::World;

fn keys(releases: &[usize]) -> KeySet {
    releases.iter().copied().map(KeySet::first_of_release).collect()
}

#[test]
fn a_stalled_neighbour_blocks_only_a_group_that_is_linked_to_it_by_trust() {
    let neighbour = KeySet::single(KeySet::first_of_release(7) + 1);
    // Two validators outside the cluster give each side a quorum.
    let outside = KeySet::outside(2);
    let ours = outside.union(keys(&[0]));
    let theirs = outside.union(neighbour);
    let both = ours.union(theirs);

    for (our_set, their_set, is_blocked) in [(ours, theirs, false), (both, theirs, true), (ours, both, true)] {
        let mut world = World::new(&[], 1, 2, |values| values.quorum = Quorum::Written(our_set, 67));
        world.add_stalled_neighbour(|values| values.quorum = Quorum::Written(their_set, 67));

        world.set_version(Good(1));

        if is_blocked {
            world.held_by("other restarts");
        } else {
            world.assert_finishes();
        }
    }
}

#[test]
fn a_stalled_neighbour_blocks_a_group_with_the_same_home_domain_or_unknown_sets() {
    let organisation = Quorum::Organisation {
        ours: KeySet::default(),
        others: KeySet::outside(3),
    };
    let same_domain = World::new(&[], 1, 3, |values| values.quorum = organisation);
    let user_managed = World::new(&[1], 0, 3, |_| {});

    for mut world in [same_domain, user_managed] {
        world.add_stalled_neighbour(|values| values.quorum = organisation);
        world.set_version(Good(1));
        world.held_by("other restarts");
    }
}

#[test]
fn a_drain_across_namespaces_evicts_one_validator_at_a_time_and_finishes() {
    let mut world = Layout::Joined.world();
    let mut remaining = world.pods();

    for _ in 0..100 {
        remaining.retain(|pod| !world.evict(pod));
        world.run(5);
        assert!(world.voting() >= 3, "{}", world.describe());
    }

    assert_eq!(remaining, []);
}

#[test]
fn a_validator_that_nobody_trusts_does_not_veto_its_own_restart() {
    let mut world = World::new(&[], 4, 0, |_| {});
    world.add(|values| values.quorum = Quorum::Written(keys(&[0, 1, 4]).union(KeySet::outside(1)), 67));
    world.settle();

    world.upgrade(4, |values| values.version = Good(1));
    world.settle();
    assert_eq!(world.count(Good(1)), 1, "{}", world.describe());

    // Evicting one of the validators that it trusts would still cost its vote, and the status says so.
    assert!(!world.evict(&world.pod(0)));
    let conditions = &world.operator.plan.reports[&world.releases[4].id].conditions;
    assert!(
        conditions
            .iter()
            .any(|finding| finding.message.contains("Node drains are waiting for"))
    );
}

#[test]
fn the_veto_of_an_unreachable_sidecar_ends_when_the_missing_validator_is_ready_again() {
    let mut world = Layout::Generated.world();
    world.apply_event(Event::LoseLastMachine);
    world.run(20);
    world.apply_event(Event::BlockSidecars);
    world.run(20);
    world.host(3).no_machine = false;

    world.set_version(Good(1));

    world.assert_finishes();
    assert!(world.evict(&world.pod(0)));
}
