//! Networks whose quorum sets are known: they decide which validators can be spared.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;
use stellar_k8s::controller::discovery::decide::make_plan;
use stellar_k8s::controller::model::options::RestartMode;
use stellar_k8s::controller::model::snapshot::Slot;
use stellar_k8s::controller::observe::observed::Observed;
use stellar_k8s::core_config::QuorumSet;
use stellar_strkey::ed25519::PublicKey;

use crate::checks::assert_converged;
use crate::world::{SimNode, World, minutes, options};

/// The public keys of the validators.
static KEYS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let key = |index| PublicKey([index; 32]).to_string().as_str().to_owned();
    (0..8).map(key).collect()
});

/// The quorum set of a validator whose spec names the first `trusted` ones.
fn quorum_set(trusted: usize, percent: usize, own: usize) -> Arc<QuorumSet> {
    let text = format!(
        "[QUORUM_SET]\nTHRESHOLD_PERCENT={percent}\nVALIDATORS={:?}\n",
        &KEYS[..trusted]
    );
    let risks = "UNSAFE_QUORUM=true\nFAILURE_SAFETY=0\n";
    let spec = json!({
        "nodeType": "Validator", "network": "Simulated Network ; 2026", "version": "26.0.1",
        "validatorConfig": { "seedSecretRef": "seed", "quorumSet": text, "coreConfig": risks },
    });
    Arc::new(QuorumSet::of_validator(&serde_json::from_value(spec).unwrap(), &KEYS[own]).unwrap())
}

/// A network of `count` validators at rest, each of which trusts the first `trusted` ones.
fn network(count: usize, trusted: usize, percent: usize) -> World {
    let mut world = World::new(options(RestartMode::Changed));
    for index in 0..count {
        let trust = (KEYS[index].clone(), quorum_set(trusted, percent, index));
        world.join(&format!("validator-{index}")).trust = Some(trust);
    }
    world.run(minutes(12));
    assert_eq!(world.voting(), count);
    world
}

impl World {
    /// Those of these validators that reach consensus: the largest number of them of which each has its quorum set met
    /// by the others.
    pub(crate) fn agreeing(&self, mut able: BTreeSet<usize>) -> BTreeSet<usize> {
        loop {
            let trust = |index: usize| self.nodes[index].trust.as_ref();
            let mut down: BTreeSet<&str> = KEYS.iter().map(String::as_str).collect();
            able.iter().filter_map(|index| trust(*index)).for_each(|(key, _)| {
                down.remove(key.as_str());
            });
            let is_met = |index: &usize| trust(*index).is_none_or(|(_, set)| !set.is_blocked_by(&down));
            let left: BTreeSet<usize> = able.iter().copied().filter(is_met).collect();
            if left == able {
                return able;
            }
            able = left;
        }
    }

    fn those(&self, which: impl Fn(&SimNode) -> bool) -> BTreeSet<usize> {
        (0..self.nodes.len())
            .filter(|index| which(&self.nodes[*index]))
            .collect()
    }

    /// The validators that stop if this one restarts now, and whether that could be avoided by waiting for others.
    fn harm(&self, index: usize) -> (BTreeSet<usize>, bool) {
        let join_wait = i64::try_from(self.options.join_wait.as_millis()).unwrap();
        let mut able = self.those(|node| self.is_voting(node));
        able.remove(&index);
        let left = self.agreeing(able.clone());
        let harmed: BTreeSet<usize> = able.difference(&left).copied().collect();
        let awaited = |node: &SimNode| {
            let is_known = node.has_voted && node.member.is_some();
            node.is_wanted() && (is_known || self.now < node.created.max(node.changed) + join_wait)
        };
        able.extend(self.those(awaited));
        able.remove(&index);
        let helps = !harmed.is_empty() && harmed.is_subset(&self.agreeing(able));
        (harmed, helps)
    }

    fn set_version(&mut self, version: u32) {
        for node in &mut self.nodes {
            node.spec.version = version;
            node.reasons += 1;
        }
    }

    fn versions(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.template.version).collect()
    }

    /// Lets time pass in steps of two seconds; returns the fewest validators that voted at once.
    fn fewest_voting(&mut self, span: Duration) -> usize {
        let steps = span.as_secs() / 2;
        let step = |_| {
            self.run(Duration::from_secs(2));
            self.voting()
        };
        (0..steps).map(step).min().unwrap()
    }

    fn waiting(&self) -> Vec<String> {
        let plan = make_plan(&Observed::with_sidecars(self.snapshot()), &self.options);
        let all = plan.slots.into_values();
        all.flat_map(|slots| slots.waiting.into_values()).collect()
    }

    fn halting(&self) -> Vec<String> {
        let plan = make_plan(&Observed::with_sidecars(self.snapshot()), &self.options);
        let all = plan.slots.into_values();
        all.flat_map(|slots| slots.halting.into_values()).collect()
    }
}

/// The operator never halts a network that could have gone on.
pub(crate) fn assert_that_no_wait_would_help(world: &World, slot: &Slot) {
    let holder = world.nodes.iter().position(|node| node.uid == slot.uid).unwrap();
    if world.is_voting(&world.nodes[holder]) {
        let (harmed, helps) = world.harm(holder);
        assert!(
            !helps,
            "{} restarts and stops {harmed:?}, which waiting would avoid",
            slot.node
        );
    }
}

/// Seen on real nodes: a fifth validator, which no quorum set has, did not vote, and the change of the others that
/// would have let it vote waited for it without end.
#[test]
fn a_validator_in_no_quorum_set_delays_nobody() {
    let mut world = network(5, 4, 67);
    world.nodes[4].broken = true;
    world.run(minutes(1));
    world.set_version(2);
    assert_eq!(world.fewest_voting(minutes(6)), 3);
    assert_eq!((world.versions(), world.voting()), (vec![2; 5], 4));
    assert_eq!(world.most_down, 1);
}

#[test]
fn four_with_one_broken_wait_for_it_and_seven_do_not() {
    let mut four = network(4, 4, 67);
    four.nodes[3].broken = true;
    four.run(minutes(1));
    four.set_version(2);
    assert_eq!(four.fewest_voting(minutes(20)), 3);
    assert_eq!(four.versions(), [1, 1, 1, 2]);
    let waits = "it waits for stellar/validator-3, which does not vote: the quorum set of stellar/validator-";
    let waiting = four.waiting();
    assert_eq!(waiting.len(), 3);
    let says = |wait: &String| wait.starts_with(waits) && wait.ends_with(" needs 3 of its 4");
    assert!(waiting.iter().all(says), "{waiting:?}");
    four.nodes[3].broken = false;
    four.run(minutes(10));
    assert_converged(&four);

    let mut seven = network(7, 7, 67);
    seven.nodes[6].broken = true;
    seven.run(minutes(1));
    seven.set_version(2);
    assert_eq!(seven.fewest_voting(minutes(10)), 5);
    assert_eq!((seven.versions(), seven.most_down), (vec![2; 7], 1));
}

#[test]
fn where_no_wait_helps_restarts_go_on_and_are_warned_of() {
    // Three tolerate no failure, and four tolerate none while one is suspended.
    for suspended in [false, true] {
        let count = if suspended { 4 } else { 3 };
        let mut world = network(count, count, 67);
        if suspended {
            world.nodes[3].suspended = true;
            world.all_have_a_reason();
        } else {
            world.set_version(2);
        }
        let before = world.restarts();
        let mut warned = BTreeSet::new();
        for _ in 0..600 {
            world.run(Duration::from_millis(500));
            warned.extend(world.halting());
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
    let now = world.now;
    world.nodes[6].deleting = Some(now);
    world.all_have_a_reason();
    world.run(minutes(12));
    world.nodes[5].broken = true;
    world.run(minutes(1));
    world.set_version(2);
    world.run(minutes(20));
    assert_eq!((world.versions(), world.voting()), (vec![1, 1, 1, 1, 1, 2], 5));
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
    #![proptest_config(ProptestConfig {
        cases: std::env::var("HISTORIES").map_or(24, |count| count.parse().unwrap()),
        rng_seed: std::env::var("HISTORIES").map_or(RngSeed::Fixed(2026), |_| RngSeed::Random),
        max_shrink_iters: 60,
        ..ProptestConfig::default()
    })]

    /// Each restart is checked by `assert_that_no_wait_would_help`.
    #[test]
    #[ignore = "long random histories: make simulation"]
    fn restarts_never_halt_a_network_that_could_go_on_and_never_wait_without_need(
        count in 3..8usize,
        untrusted in 0..2usize,
        percent in prop_oneof![Just(51usize), Just(67), Just(100)],
        events in proptest::collection::vec((event(), 1..600u64), 1..10),
    ) {
        let mut world = network(count, count - untrusted, percent);
        let mut version = 1;
        for (event, seconds) in &events {
            match event {
                Event::Break(index) => world.nodes[index % count].broken = true,
                Event::Repair(index) => world.nodes[index % count].broken = false,
                Event::Suspend(index) => world.nodes[index % count].suspended = true,
                Event::Resume(index) => world.nodes[index % count].suspended = false,
                Event::LosePod(index) => world.kill_pod(index % count),
                Event::NewVersion => {
                    version += 1;
                    world.set_version(version);
                }
            }
            world.run(Duration::from_secs(*seconds));
        }
        world.run(minutes(60));
        let plan = make_plan(&Observed::with_sidecars(world.snapshot()), &world.options);
        if plan.slots.values().all(|slots| slots.stalled.is_empty()) {
            for index in world.those(|node| node.is_wanted() && node.template != node.spec) {
                let (harmed, _) = world.harm(index);
                prop_assert!(!harmed.is_empty(), "validator-{index} waits, and the others can spare it");
            }
        }
        // Without a suspended one the others may have no quorum, and then nobody restarts for peers.
        for node in &mut world.nodes {
            (node.broken, node.suspended) = (false, false);
        }
        world.run(minutes(60));
        assert_converged(&world);
        prop_assert!(world.most_down <= 1);
    }
}
