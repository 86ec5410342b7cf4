//! Networks whose quorum sets are known: they decide which validators can be spared.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::consensus::KeySet;
use super::groups::minutes;
use super::kubelet::Process;
use super::plan_checks::assert_converged;
use super::user::Quorum;
use super::world::Version::Good;
use super::world::{Millis, World, histories};
use crate::controller::model::options::Options;
use crate::controller::rollout::gate::Rule;

/// A network of `count` validators at rest, each of which trusts the first `trusted` ones.
fn network(count: usize, trusted: usize, percent: usize) -> World {
    let mut world = World::with_options(Options::default());
    let trusted: KeySet = (0..trusted).map(KeySet::first_of_release).collect();
    (0..count).for_each(|_| world.join(|values| values.quorum = Quorum::Written(trusted, percent)));
    world.run(minutes(12));
    assert_eq!(world.voting(), count);
    world
}

impl World {
    /// Lets time pass, and returns the fewest validators that voted at once.
    fn fewest_voting(&mut self, seconds: i64) -> usize {
        let (end, mut fewest) = (self.now + 1000 * seconds, self.voting());
        while self.now < end {
            self.step(Millis::MAX);
            fewest = fewest.min(self.voting());
        }
        fewest
    }

    /// Whether all others keep their quorum without this validator, or it does not vote.
    fn can_spare(&self, index: usize) -> bool {
        let others: Vec<_> = self
            .processes
            .values()
            .filter(|other| other.set != self.releases[index].id && other.votes())
            .collect();
        self.voters(&others).count() == others.len()
    }
}

/// Seen on real nodes: a fifth validator, which no quorum set has, did not vote, and the change of the others that
/// would have let it vote waited for it without end.
#[test]
fn a_validator_in_no_quorum_set_delays_nobody() {
    let mut world = network(5, 4, 67);
    world.host(4).broken = true;
    world.run(minutes(1));
    world.set_version(Good(1));
    assert_eq!(world.fewest_voting(minutes(6)), 3);
    assert_eq!((world.versions(), world.voting()), (vec![Good(1); 5], 4));
    assert_eq!(world.tally.max_down, 1);
}

#[test]
fn four_with_one_broken_wait_for_it_and_seven_do_not() {
    let mut four = network(4, 4, 67);
    four.host(3).broken = true;
    four.run(minutes(1));
    four.set_version(Good(1));
    assert_eq!(four.fewest_voting(minutes(20)), 3);
    assert_eq!(four.versions(), [0, 0, 0, 1].map(Good));
    let waits = "waiting for stellar/validator-3, which does not vote: the quorum set of stellar/validator-";
    let waiting = four.waiting();
    assert_eq!(waiting.len(), 3);
    let says = |wait: &&String| wait.starts_with(waits) && wait.contains(" needs 3 of its 4 members; ");
    assert!(waiting.iter().all(says), "{waiting:?}");
    four.host(3).broken = false;
    four.run(minutes(10));
    assert_converged(&four);

    let mut seven = network(7, 7, 67);
    seven.host(6).broken = true;
    seven.run(minutes(1));
    seven.set_version(Good(1));
    assert_eq!(seven.fewest_voting(minutes(10)), 5);
    assert_eq!((seven.versions(), seven.tally.max_down), (vec![Good(1); 7], 1));
}

#[test]
fn where_no_wait_helps_restarts_go_on_and_are_warned_of() {
    // Three tolerate no failure, and four tolerate none while one is suspended.
    for suspended in [false, true] {
        let count = if suspended { 4 } else { 3 };
        let mut world = network(count, count, 67);
        if suspended {
            world.suspend(3);
        } else {
            world.set_version(Good(1));
        }
        let before = world.restarts();
        let mut warned = BTreeSet::new();
        for _ in 0..600 {
            world.step(500);
            warned.extend(
                world
                    .operator
                    .plan
                    .slots
                    .values()
                    .flat_map(|slots| slots.halting.values().cloned()),
            );
        }
        assert_eq!(world.restarts() - before, 3);
        assert_converged(&world);
        let expected = format!("needs 3 of its {count}");
        assert!(
            !warned.is_empty() && warned.iter().all(|text| text.contains(&expected)),
            "{warned:?}"
        );
    }
}

#[test]
fn a_deleted_validator_does_not_count_as_voting() {
    // Five of seven are needed. One is deleted and still in the quorum sets, another one is broken.
    let mut world = network(7, 7, 67);
    world.upgrade(6, |values| values.exists = false);
    world.run(minutes(12));
    world.host(5).broken = true;
    world.run(minutes(1));
    world.set_version(Good(1));
    world.run(minutes(20));
    assert_eq!(
        (world.versions(), world.voting()),
        ([0, 0, 0, 0, 0, 1].map(Good).to_vec(), 5)
    );
}

/// What happens to a network.
#[derive(Clone, Debug)]
enum Event {
    Break(usize),
    Repair(usize),
    Suspend(usize),
    Resume(usize),
    LosePod(usize),
    NewVersion,
}

fn event() -> impl Strategy<Value = Event> {
    let who = || 0..7usize;
    prop_oneof![
        2 => who().prop_map(Event::Break),
        2 => who().prop_map(Event::Repair),
        1 => who().prop_map(Event::Suspend),
        1 => who().prop_map(Event::Resume),
        2 => who().prop_map(Event::LosePod),
        3 => Just(Event::NewVersion),
    ]
}

proptest! {
    #![proptest_config(histories(4))]

    /// Each restart is checked by `rules`.
    #[test]
    #[ignore = "long random histories: make simulation"]
    fn restarts_never_halt_a_network_that_could_go_on_and_never_wait_without_need(
        count in 3..8usize,
        untrusted in 0..2usize,
        percent in prop_oneof![Just(51usize), Just(67), Just(100)],
        events in proptest::collection::vec((event(), 1..600i64), 1..10),
    ) {
        let mut world = network(count, count - untrusted, percent);
        let mut version = 1;
        for (event, seconds) in &events {
            match event {
                Event::Break(index) => world.host(index % count).broken = true,
                Event::Repair(index) => world.host(index % count).broken = false,
                Event::Suspend(index) => world.suspend(index % count),
                Event::Resume(index) => world.upgrade(index % count, |values| values.replicas = 1),
                Event::LosePod(index) => world.kill_pod(index % count),
                Event::NewVersion => {
                    version += 1;
                    world.set_version(Good(version));
                }
            }
            world.run(*seconds);
        }
        world.run(minutes(60));
        let holds = &world.operator.plan.rollout.holds;
        for (index, values) in world.releases.iter().enumerate() {
            let waits_for_quorum = holds.get(&values.id).is_some_and(|hold| hold.rule == Rule::Quorum);
            let votes = world.processes.get(&values.pod(0)).is_some_and(Process::votes);
            prop_assert!(!waits_for_quorum || !votes || !world.can_spare(index), "validator-{index} waits, and the others can spare it\n{}", world.describe());
        }
        // Without a suspended one the others may have no quorum, and then nobody restarts for peers.
        world.repair(KeySet::default());
        world.run(minutes(60));
        assert_converged(&world);
        prop_assert!(world.tally.max_down <= 1);
    }
}
