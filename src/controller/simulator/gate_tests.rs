//! Tests: named situations for rules R17 and R18, and for the checks of the gate.

use serde_json::json;

use super::consensus::KeySet;
use super::events::{Event, Layout};
use super::user::Quorum;
use super::world::Version::{self, *};
use super::world::{World, time};
use crate::controller::discovery::decide::make_plan;
use crate::controller::model::options::QuorumGuard;
use crate::controller::rollout::gate::CHECKS;
use crate::labels;

impl World {
    /// Runs until all is at rest, and returns the message of the first restart that this check holds.
    #[track_caller]
    pub(super) fn held_by(&mut self, check: &str) -> String {
        self.settle();
        let hold = self
            .operator
            .plan
            .rollout
            .holds
            .iter()
            .find(|(_, hold)| hold.check == check);
        let (node, hold) = hold.unwrap_or_else(|| panic!("{check} holds nothing\n{}", self.describe()));
        let notice = self
            .operator
            .notices()
            .into_iter()
            .find(|notice| notice.node == *node && notice.message.contains(hold.wait.reason()));
        notice
            .unwrap_or_else(|| panic!("no status says it\n{}", self.describe()))
            .message
    }

    #[track_caller]
    pub(super) fn assert_finishes(&mut self) {
        self.settle();
        assert!(self.is_done(), "{}", self.describe());
    }

    /// Whether this check holds a restart at some moment.
    fn is_ever_held_by(&mut self, check: &str) -> bool {
        self.run_until(|world| {
            world
                .operator
                .plan
                .rollout
                .holds
                .values()
                .any(|hold| hold.check == check)
        })
    }
}

fn four_nodes() -> World {
    World::new(&[], 4, 0, |_| {})
}

#[test]
fn stopping_or_deleting_the_broken_validator_releases_no_bad_version() {
    for layout in [Layout::Generated, Layout::Releases] {
        let mut stalled = layout.world();
        stalled.set_version(Crashing);
        stalled.held_by("stalled slot");
        for events in [
            &[Event::Stop][..],
            &[Event::Delete],
            &[Event::EarlierRelease, Event::Delete],
        ] {
            let mut world = stalled.clone();
            events.iter().for_each(|event| world.apply_event(*event));
            assert!(world.held_by("failed change").contains("approve-restart="));
            assert_eq!(
                (world.count(Crashing), world.voting()),
                (0, world.releases.len() - 1),
                "{layout:?} {events:?}"
            );
            world.set_version(Good(1));
            world.held_by("failed change");
            world.apply_event(Event::BringBack);
            world.assert_finishes();
        }
    }
}

#[test]
fn a_program_that_asks_no_pod_also_knows_the_veto_of_a_second_need() {
    let mut world = World::new(&[], 5, 2, |_| {});
    world.set_version(Crashing);
    world.settle();
    world.apply_event(Event::OutsiderStops);
    world.run(20);
    world.apply_event(Event::Delete);
    world.held_by("failed change");
    assert_eq!(world.restarts(), 1, "the witnesses hold the restarts for peers");
    let unasked = make_plan(&world.api.observe(time(world.now)), &world.operator.options);
    let holds = unasked.rollout.holds.values();
    let holds: Vec<_> = holds.map(|hold| (hold.check, hold.veto.is_some())).collect();
    assert_eq!(holds, [("failed change", true); 4]);
}

#[test]
fn a_revert_ends_no_hold_and_one_approval_does() {
    let mut world = World::new(&[], 7, 0, |_| {});
    world.set_version(Mute);
    world.settle();
    world.apply_event(Event::Delete);
    world.set_version(Good(0));
    world.assert_finishes();
    world.set_version(Good(1));
    let message = world.held_by("failed change");
    assert!(world.run_command_in(&message));
    world.assert_finishes();
}

#[test]
fn a_removed_validator_votes_elsewhere_only_if_all_witnesses_hear_it() {
    let mut world = World::new(&[], 7, 0, |_| {});
    world.set_version(Mute);
    world.settle();
    world.apply_event(Event::Delete);
    world.set_version(Good(1));
    world.consensus.liar = Some(KeySet::first_of_release(1));
    world.run(600);
    world.held_by("failed change");
    world.consensus.outside = KeySet::single(KeySet::first_of_release(0));
    world.assert_finishes();
}

#[test]
fn an_approval_leaves_the_quorum_to_restart_anyway_which_counts_for_one_pod() {
    let mut world = Layout::Releases.world();
    world.set_version(Mute);
    world.settle();
    world.apply_event(Event::Stop);
    world.set_version(Good(1));
    for (check, upgraded) in [("failed change", 0), ("witnesses", 0), ("witnesses", 1)] {
        let message = world.held_by(check);
        assert_eq!(world.count(Good(1)), upgraded);
        assert!(world.run_command_in(&message));
    }
    world.assert_finishes();
}

#[test]
fn a_version_that_fails_after_its_slot_holds_the_others_and_their_drains() {
    let mut world = Layout::PublicReleases.world();
    world.set_version(FailsLate);
    world.held_by("failed change");
    world.apply_event(Event::Stop);
    world.held_by("failed change");
    assert_eq!(world.restarts(), 1);
    assert!(!world.evict(&world.pod(1)), "it would return with that version");
}

#[test]
fn a_version_that_comes_with_the_removal_of_the_label_and_fails_late_holds_the_others() {
    let mut world = World::new(&[1; 7], 0, 0, |_| {});
    world.upgrade_all(|values| (values.joins, values.version) = (false, FailsLate));
    world.held_by("failed change");
    assert_eq!(
        world.count(FailsLate),
        2,
        "the second began before the first had failed"
    );
    world.set_version(Good(0));
    world.assert_finishes();
}

#[test]
fn a_revert_passes_a_failed_change() {
    for mut world in [World::new(&[], 7, 0, |_| {}), World::new(&[1; 7], 0, 0, |_| {})] {
        world.upgrade_all(|values| {
            values.version = if values.seed == KeySet::first_of_release(1) {
                Mute
            } else {
                Good(1)
            }
        });
        world.settle();
        world.upgrade(1, |values| values.replicas = 0);
        world.held_by("failed change");
        assert_eq!(world.count(Good(1)), 1);
        world.set_version(Good(0));
        world.assert_finishes();
    }
}

#[test]
fn a_dead_validator_outside_holds_restarts_and_drains_until_it_is_back() {
    let mut world = Layout::Releases.world();
    world.apply_event(Event::OutsiderStops);
    world.run(20);
    assert!(!world.evict(&world.pod(0)));
    world.set_version(Good(1));
    let message = world.held_by("witnesses");
    let unasked = make_plan(&world.api.observe(time(world.now)), &world.operator.options);
    assert!(
        unasked
            .user_managed
            .statuses
            .values()
            .any(|(condition, _)| condition.message == message),
        "`peers` shows it"
    );
    let budgets = world.api.budgets.version;
    world.apply_event(Event::NewLeader);
    world.held_by("witnesses");
    assert_eq!((world.restarts(), world.api.budgets.version), (0, budgets));
    world.consensus.outside = KeySet::outside(1);
    world.assert_finishes();
    assert!(world.evict(&world.pod(0)));
}

#[test]
fn a_witness_takes_no_veto_back_by_its_silence_and_the_guard_can_only_warn() {
    let mut world = World::new(&[], 3, 1, |_| {});
    world.apply_event(Event::OutsiderStops);
    world.run(20);
    world.apply_event(Event::BlockSidecars);
    world.set_version(Good(1));
    world.held_by("witnesses");
    world.operator.options.quorum_guard = QuorumGuard::Warn;
    assert!(world.run_until(|world| {
        world
            .operator
            .plan
            .slots
            .values()
            .any(|slots| !slots.halting.is_empty())
    }));
    world.assert_finishes();
}

#[test]
fn a_slow_version_keeps_its_slot_and_a_revert_reaches_it_while_it_looks_healthy() {
    for mut world in [World::new(&[], 7, 0, |_| {}), Layout::Releases.world()] {
        world.set_version(Slow);
        assert!(world.run_until(|world| !world.operator.plan.rollout.missed_holders.is_empty()));
        world.set_version(Good(0));
        world.run(25);
        assert_eq!(world.count(Slow), 0, "{}", world.describe());
        world.assert_finishes();
        assert_eq!(world.restarts(), 2);
    }
}

#[test]
fn a_suspended_or_deleted_validator_is_excused_for_peers_and_not_for_a_version() {
    for events in [
        &[Event::Stop][..],
        &[Event::Delete],
        &[Event::BlockSidecars, Event::Stop],
        &[Event::BlockSidecars, Event::Delete],
    ] {
        let mut world = four_nodes();
        events.iter().for_each(|event| world.apply_event(*event));
        world.assert_finishes();
        assert_eq!(world.restarts(), 3, "{events:?}");
        world.set_version(Good(1));
        world.held_by("witnesses");
        assert_eq!(world.restarts(), 3, "{events:?}");
        assert!(!world.evict(&world.pod(1)));
    }
}

#[test]
fn a_fifth_joins_three_are_upgraded_and_a_dead_key_leaves_without_a_person() {
    let mut world = Layout::Generated.world();
    world.apply_event(Event::AddValidator);
    world.assert_finishes();
    assert_eq!(world.voting(), 5);
    let mut world = Layout::Three.world();
    world.set_version(Good(1));
    world.assert_finishes();
    let mut world = World::new(&[], 3, 1, |_| {});
    world.apply_event(Event::OutsiderStops);
    world.run(20);
    world.upgrade_all(|values| values.quorum = Quorum::Written((0..3).map(KeySet::first_of_release).collect(), 67));
    world.assert_finishes();
    assert_eq!(world.restarts(), 3);
}

#[test]
fn no_restart_waits_for_the_key_of_a_replaced_seed_unless_the_sets_keep_it() {
    let mut world = Layout::Generated.world();
    world.host(0).has_new_seed = true;
    world.set_version(Good(1));
    world.assert_finishes();

    let mut world = four_nodes();
    world.host(0).has_new_seed = true;
    world.set_version(Good(1));
    world.held_by("witnesses");
    let keys = world.processes.values().map(|process| process.key).collect();
    world.upgrade_all(|values| values.quorum = Quorum::Written(keys, 67));
    world.assert_finishes();
}

#[test]
fn pods_that_stop_while_they_wait_get_a_version_that_another_has_proved() {
    let mut world = Layout::PublicReleases.world();
    world.set_version(Good(1));
    assert!(world.run_until(|world| world.count(Good(1)) == 1 && world.voting() == 3));
    world.consensus.hung = Some(Good(0));
    world.assert_finishes();
}

#[test]
fn a_slot_is_used_only_once_the_budget_allows_no_eviction() {
    for mut world in [four_nodes(), Layout::Releases.world()] {
        world.operator.faults.budgets_fail = true;
        world.operator.racing_eviction = Some(world.pod(2));
        world.set_version(Good(1));
        world.run(40);
        assert_eq!((world.operator.slots.len(), world.restarts()), (1, 0));
        world.operator.faults.budgets_fail = false;
        assert!(world.run_until(|world| {
            world
                .processes
                .values()
                .any(|pod| pod.votes() && pod.program.version == Good(1))
        }));
        assert!(!world.evict(&world.pod(1)), "the new pod has not voted for --min-ready");
        world.assert_finishes();
        assert!(world.evict(&world.pod(1)));
    }
}

#[test]
fn several_evictions_pass_only_where_any_such_pods_can_be_spared() {
    for (count, evictions) in [(4, 1), (7, 2)] {
        let mut world = World::new(&[], count, 0, |_| {});
        world.operator.options.max_unavailable = 2;
        world.settle();
        assert_eq!(world.pods().iter().filter(|pod| world.evict(pod)).count(), evictions);
    }
}

#[test]
fn labelled_pods_go_one_at_a_time_with_any_number_of_slots_and_wait_for_one_without_a_sidecar() {
    let mut world = World::new(&[7], 0, 0, |_| {});
    world.operator.options.max_unavailable = 2;
    world.set_version(Good(1));
    world.assert_finishes();
    assert_eq!((world.tally.max_down, world.tally.max_slots), (1, 1));

    let mut world = Layout::Unlabelled.world();
    world.apply_event(Event::LoseLastMachine);
    world.apply_event(Event::AddLabel);
    world.held_by("labelled pods");
    assert_eq!(world.restarts(), 0);
}

#[test]
fn a_person_confirms_each_pod_that_gets_the_label_together_with_another_change() {
    let unlabelled = World::new(&[7], 0, 0, |values| values.joins = false);
    for version in [Watcher(0), OtherKey, Good(1)] {
        let mut world = unlabelled.clone();
        world.upgrade_all(|values| (values.joins, values.version) = (true, version));
        world.settle();
        assert_eq!(
            (world.count(version), world.operator.notices()[0].reason),
            (1, "IdentityChanged"),
            "{}",
            world.describe()
        );
        let mut reverted = world.clone();
        reverted.upgrade_all(|values| (values.joins, values.version) = (false, Good(0)));
        reverted.assert_finishes();
        let message = world.operator.notices().remove(0).message;
        assert!(world.run_command_in(&message));
        world.settle();
        assert_eq!(world.count(version), 2, "{}", world.describe());
    }
}

#[test]
fn a_halted_group_gets_no_restart_for_a_new_member() {
    let mut world = four_nodes();
    world.consensus.hung = Some(Good(0));
    world.apply_event(Event::AddValidator);
    assert!(world.is_ever_held_by("another voter"));
}

#[test]
fn a_record_from_before_a_rollback_hides_no_failed_change() {
    let mut world = World::new(&[], 7, 0, |_| {});
    let (lease, before) = world.api.leases.all.clone().pop_first().unwrap();
    let record = before["metadata"]["annotations"][labels::ROLLOUT]
        .as_str()
        .unwrap_or("{}");
    world.set_version(Mute);
    world.held_by("stalled slot");
    world.api.leases.patch(
        &lease,
        &json!({ "metadata": { "annotations": { labels::ROLLOUT: record } } }),
    );
    world.apply_event(Event::Delete);
    world.held_by("failed change");
    assert_eq!(world.count(Mute), 0);
}

#[test]
fn a_damaged_record_holds_all_restarts() {
    let mut world = four_nodes();
    let lease = world.api.leases.all.keys().next().unwrap().clone();
    world.api.leases.patch(
        &lease,
        &json!({ "metadata": { "annotations": { labels::ROLLOUT: "{" } } }),
    );
    world.set_version(Good(1));
    world.settle();
    assert_eq!(world.restarts(), 0);
    world.api.leases.remove(&lease);
    world.assert_finishes();
}

#[test]
fn the_manual_lists_the_checks_in_their_order() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/architecture.md")).unwrap();
    let rows = page
        .split_once("## The gate")
        .unwrap()
        .1
        .lines()
        .skip_while(|line| !line.starts_with('|'));
    let names: Vec<&str> = rows
        .skip(2)
        .map_while(|row| row.split('|').nth(1))
        .map(str::trim)
        .collect();
    assert_eq!(names, CHECKS.map(|check| check.name));
}

#[test]
fn a_revert_reaches_each_validator_of_a_network_that_a_late_failure_has_halted() {
    let mut world = Layout::Three.world();
    world.set_version(FailsLate);
    world.settle();
    assert_eq!((world.count(FailsLate), world.voting()), (2, 0), "{}", world.describe());
    world.set_version(Good(0));
    world.assert_finishes();
}

/// Four releases get the label together with this version. The first new pod waits for a person to confirm its key.
fn labelled_with(version: Version) -> World {
    let mut world = Layout::Unlabelled.world();
    world.upgrade_all(|values| (values.version, values.joins) = (version, true));
    world.settle();
    assert_eq!(world.count(version), 1);
    world
}

#[test]
fn a_pod_with_an_unconfirmed_key_stays_while_the_others_need_it() {
    for (event, check) in [
        (Event::LoseLastMachine, "labelled pods"),
        (Event::StopLast, "witnesses"),
    ] {
        let mut world = labelled_with(Good(1));
        world.apply_event(event);
        world.settle();
        world.set_version(Good(2));
        world.held_by(check);
        assert_eq!(world.restarts(), 1, "{event:?}");
        world.repair(KeySet::default());
        super::search::finish(&mut world);
        assert_eq!(world.count(Good(2)), 4, "{event:?}");
    }
}

#[test]
fn a_stateful_set_that_is_made_again_confirms_no_key() {
    for events in [&[Event::Recreate][..], &[Event::Delete, Event::BringBack]] {
        let mut world = labelled_with(OtherKey);
        for event in events {
            world.apply_event(*event);
            world.settle();
        }
        world.held_by("failed change");
        assert_eq!(world.count(OtherKey), 1, "{events:?}");
    }
}

#[test]
fn a_restart_for_peers_yields_to_the_revert_that_it_needs() {
    let mut world = Layout::Three.world();
    world.set_version(Good(1));
    world.run_until(|world| world.restarts() > 0);
    for event in [Event::Upgrade(Mute), Event::Stop, Event::BringBack] {
        world.run(15);
        world.apply_event(event);
    }
    world.settle();
    assert_eq!((world.count(Mute), world.voting()), (1, 0), "{}", world.describe());
    world.set_version(Good(0));
    world.assert_finishes();
}

#[test]
fn a_stellar_node_stays_for_labelled_pods_that_may_vote_unseen() {
    let mut world = Layout::Mixed.world();
    world.apply_event(Event::BlockSidecars);
    world.apply_event(Event::LastHangs);
    world.settle();
    world.upgrade(1, |values| values.version = Good(1));
    world.held_by("quorum sets");
    assert_eq!(world.restarts(), 0);
    world.repair(KeySet::default());
    world.assert_finishes();
}
