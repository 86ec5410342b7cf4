//! Tests: what people do to a private network. Each step checks that no ledger is closed twice.

use super::world_samples::{Data, World};
use crate::controller::model::ledger_note::LedgerReason;

/// Steps after which a network that can heal has done so.
const ENOUGH: usize = 90;

impl World {
    fn message(&self) -> String {
        self.wanted()
            .next()
            .unwrap()
            .note
            .clone()
            .map(|note| note.message)
            .unwrap_or_default()
    }

    /// Asserts that all vote, in a history that has this ledger.
    fn assert_goes_on_from(&self, tip: usize) {
        assert!(self.all_vote(), "{}: {:#?}", self.message(), self.places);
        assert!(self.leads_to(tip, self.ledgers.len() - 1));
    }

    /// Asserts that nothing starts until a person confirms a plan with these words, and that all vote then.
    fn assert_needs_a_person(&mut self, words: &str, tip: usize) {
        self.run(ENOUGH);
        assert_eq!(self.voting(), 0);
        assert!(
            self.names_the_command() && self.message().contains(words),
            "{}",
            self.message()
        );
        self.recover();
        self.assert_goes_on_from(tip);
    }

    /// Asserts that a network goes on by itself only with generated sets.
    fn assert_heals(&mut self, words: &str, tip: usize) {
        if self.written.is_some() {
            return self.assert_needs_a_person(words, tip);
        }
        self.run(ENOUGH);
        self.assert_goes_on_from(tip);
    }
}

#[test]
fn a_new_network_starts_without_a_word() {
    for is_written in [false, true] {
        let mut world = World::applied(4, is_written);
        world.run(15);
        assert!(world.all_vote() && world.reasons.is_empty(), "{:?}", world.reasons);
    }
}

#[test]
fn a_power_cut_needs_no_operator_and_a_suspension_no_comparison() {
    for is_written in [false, true] {
        let mut world = World::network(4, is_written);
        world.has_operator = false;
        world.each(World::lose_pod);
        world.run(3);
        assert!(world.all_vote());
        world.has_operator = true;
        world.each(World::suspend);
        world.run(5);
        world.each(World::resume);
        world.run(3);
        assert!(world.all_vote() && world.reasons.is_empty(), "{:?}", world.reasons);
    }
}

#[test]
fn one_volume_of_four_continues_its_ledger() {
    for is_written in [false, true] {
        let mut world = World::network(4, is_written);
        let tip = world.tip(3);
        world.each(World::delete);
        world.back_up(3);
        world.each(World::wipe);
        world.restore(3);
        world.each(World::create);
        world.assert_heals("it follows stellar/v3", tip);
    }
}

#[test]
fn snapshots_of_different_moments_go_on_from_the_newest() {
    for is_written in [false, true] {
        let mut world = World::network(4, is_written);
        (0..3).for_each(|index| world.back_up(index));
        world.run(1);
        world.back_up(3);
        let tip = world.tip(3);
        world.each(World::suspend);
        world.run(5);
        world.each(World::restore);
        world.each(World::resume);
        world.assert_heals("it follows stellar/v3", tip);
    }
}

#[test]
fn the_oldest_volume_that_comes_back_first_waits_for_the_others() {
    for is_written in [false, true] {
        let mut world = World::network(4, is_written);
        world.delete(0);
        world.run(1);
        let tip = world.tip(1);
        world.each(World::delete);
        world.create(0);
        world.run(ENOUGH);
        assert_eq!(world.voting(), 0);
        world.each(World::create);
        world.run(ENOUGH);
        world.assert_goes_on_from(tip);
    }
}

#[test]
fn a_lost_volume_among_three_follows_a_survivor() {
    for is_written in [false, true] {
        let mut world = World::network(3, is_written);
        let tip = world.tip(1);
        world.wipe(0);
        world.assert_heals("nobody votes", tip);
    }
}

#[test]
fn a_lost_volume_among_four_stops_nobody() {
    let mut world = World::network(4, true);
    world.wipe(0);
    for _ in 0..8 {
        world.run(1);
        assert!(world.voting() >= 3);
    }
    assert!(world.all_vote());
}

#[test]
fn three_volumes_that_are_lost_at_once_do_not_trust_the_last_ready_pod() {
    let mut world = World::network(4, false);
    let tip = world.tip(3);
    (0..3).for_each(|index| world.wipe(index));
    world.assert_heals("", tip);
}

#[test]
fn after_the_deletion_of_one_of_three_the_named_command_ends_the_halt() {
    let mut world = World::network(3, false);
    let tip = world.tip(0);
    world.delete(2);
    world.assert_needs_a_person("no validator of its group votes", tip);
    assert_eq!(
        world.wanted().next().unwrap().quorum.as_ref().unwrap().validators,
        ["K0", "K1"]
    );
}

#[test]
fn a_missing_member_needs_a_person_also_with_generated_sets() {
    let mut world = World::network(4, false);
    world.each(World::back_up);
    let tip = world.tip(0);
    world.run(3);
    world.each(World::delete);
    (0..3).for_each(|index| world.restore(index));
    (0..3).for_each(|index| world.create(index));
    world.assert_needs_a_person("Not compared: K3", tip);
}

#[test]
fn a_network_begins_again_only_when_a_person_says_so() {
    let mut world = World::network(4, false);
    world.each(World::wipe);
    world.assert_needs_a_person("starts over", 0);

    world.each(World::delete);
    world.each(World::wipe);
    world.each(World::create);
    world.assert_heals("", 0);
}

#[test]
fn new_seeds_end_by_themselves_and_are_told() {
    for (count, changed) in [(4, 1), (4, 2), (4, 4), (3, 1), (3, 3), (1, 1)] {
        let mut world = World::network(count, false);
        let tip = world.tip(0);
        (0..changed).for_each(|index| world.new_seed(index));
        world.each(World::restart);
        world.run(2 * ENOUGH);
        world.assert_goes_on_from(tip);
        let mut keys: Vec<String> = world.places.iter().map(|place| place.key.clone()).collect();
        keys.sort();
        assert_eq!(world.wanted().next().unwrap().quorum.as_ref().unwrap().validators, keys);
        assert!(world.reasons.contains(&LedgerReason::NewSeed), "{count} {changed}");
    }
}

#[test]
fn volumes_of_two_histories_are_named_and_none_starts() {
    let mut world = World::network(4, false);
    world.each(World::delete);
    world.each(World::back_up);
    world.ledgers.push(world.ledgers[world.tip(0)]);
    world.places[0].backup.as_mut().unwrap().data = Data {
        tip: world.ledgers.len() - 1,
        ..Data::default()
    };
    world.each(World::restore);
    world.each(World::create);
    world.run(20);
    world.recover();
    assert_eq!((world.voting(), world.reasons.last()), (0, Some(&LedgerReason::Forked)));
}

#[test]
fn a_request_that_is_withdrawn_leaves_no_validator_waiting() {
    let mut world = World::network(4, true);
    (0..2).for_each(|index| world.suspend(index));
    world.run(10);
    world.each(|world, index| {
        let node = world.node(index).unwrap();
        node.request = node.pod.as_ref().map(|pod| pod.uid.clone());
    });
    world.run(10);
    assert!(
        world.message().contains("Not compared: stellar/v0, stellar/v1."),
        "{}",
        world.message()
    );
    world.each(|world, index| world.node(index).unwrap().request = None);
    world.each(World::resume);
    world.run(6);
    assert!(world.all_vote());
}

#[test]
fn ephemeral_data_is_not_deleted_while_the_network_needs_it() {
    let mut world = World::applied(3, false);
    world.is_ephemeral = true;
    world.run(30);
    world.each(World::restart);
    world.run(20);
    let waits = world
        .plan()
        .slots
        .into_values()
        .flat_map(|slots| slots.waiting.into_values());
    assert_eq!(
        waits
            .filter(|wait| wait.starts_with("a restart deletes its ledger"))
            .count(),
        3
    );
    assert!(world.all_vote());

    let tip = world.tip(1);
    world.wipe(0);
    world.run(30);
    assert!(
        world.voting() == 3 && world.leads_to(tip, world.tip(0)),
        "{}",
        world.message()
    );
}

#[test]
fn a_recovery_does_not_wait_for_suspended_validators_to_get_the_new_set() {
    let mut world = World::network(5, false);
    world.new_seed(0);
    world.suspend(1);
    world.suspend(4);
    world.run(100);
    assert!(world.all_vote(), "{:#?}", world.places);
    assert_eq!(world.voting(), 3);
}

#[test]
fn the_named_command_ends_the_halt_of_empty_volumes_without_a_quorum() {
    let mut world = World::network(3, false);
    world.each(World::delete);
    world.each(World::create);
    world.delete(0);
    world.run(2);
    world.each(World::wipe);
    world.assert_needs_a_person("", 0);
}

#[test]
fn a_request_stops_no_pod_that_has_started_by_its_plan() {
    let mut world = World::network(4, true);
    (0..3).for_each(|index| world.wipe(index));
    world.run(ENOUGH);
    world.each(World::delete);
    world.back_up(3);
    world.restore(3);
    world.each(World::create);
    world.orders.clear();
    world.assert_needs_a_person("it follows stellar/v3", world.tip(3));
    world.orders[1..].sort_unstable();
    assert_eq!(world.orders, [3, 0, 1, 2]);
}

#[test]
fn followers_that_cannot_catch_up_are_named_and_join_again_later() {
    for (count, wiped, names) in [(3, 1, "stellar/v0."), (4, 3, "stellar/v0, stellar/v1, stellar/v2.")] {
        let mut world = World::network(count, false);
        world.has_gaps = true;
        let tip = world.tip(count - 1);
        (0..wiped).for_each(|index| world.wipe(index));
        world.run(ENOUGH);
        assert!(world.message().contains(names), "{}", world.message());
        world.recover();
        world.run(ENOUGH);
        world.assert_goes_on_from(tip);
        assert!(
            world
                .wanted()
                .all(|node| node.quorum.as_ref().unwrap().validators.len() == count)
        );
    }
}

#[test]
fn suspended_validators_that_a_recovery_left_out_stop_and_hold_no_follower() {
    let mut world = World::network(5, false);
    let tip = world.tip(1);
    world.suspend(0);
    world.suspend(2);
    world.run(1);
    world.wipe(0);
    world.wipe(3);
    world.run(ENOUGH);
    world.assert_goes_on_from(tip);
    assert_eq!(world.nodes().filter(|node| node.pod.is_some()).count(), 3);
}

#[test]
fn followers_that_cannot_catch_up_are_named_after_a_new_seed_too() {
    let mut world = World::network(4, false);
    world.has_gaps = true;
    world.new_seed(0);
    world.wipe(2);
    world.wipe(3);
    world.run(ENOUGH);
    assert!(world.message().contains("have not caught up"), "{}", world.message());
}

#[test]
fn a_pod_is_not_replaced_while_its_containers_start() {
    let mut world = World::network(4, false);
    world.each(World::delete);
    (0..3).for_each(|index| world.wipe(index));
    world.each(World::create);
    let mut recalls = 0;
    for _ in 0..ENOUGH {
        let before = world.node(3).unwrap().template.clone();
        world.run(1);
        let (now, node) = (world.now, world.node(3).unwrap());
        let is_recalled = node.template != before && node.template.as_ref().unwrap().volume.contains('+');
        let started = node.pod.as_ref().and_then(|pod| pod.core.as_ref()).map(|core| core.1);
        assert!(!is_recalled || started != Some(now));
        recalls += usize::from(is_recalled);
    }
    assert!(recalls > 0 && world.all_vote());
}
