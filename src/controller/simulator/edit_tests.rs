//! Tests requested restarts, and other programs' edits of the StatefulSets, on a simulated cluster.

use serde_json::json;

use super::events::{Event, Layout};
use super::kubelet::BAD_EDIT;
use super::world::Version::{Crashing, Good};
use super::world::World;
use crate::labels;

impl World {
    /// Returns the number of pods that have the annotation which `EditTemplates` sets.
    fn edited_pods(&self) -> usize {
        let pods = self.api.pods.all.values();
        pods.filter(|pod| pod["metadata"]["annotations"]["restartedAt"].is_string())
            .count()
    }
}

#[test]
fn edits_restart_one_validator_at_a_time() {
    let mut world = Layout::FourNodes.world();

    world.apply_event(Event::EditTemplates);

    world.assert_rollout_finishes();
    world.assert_restarted_one_at_a_time();
    world.assert_restart_count(4);
    assert_eq!(world.edited_pods(), 4);
}

#[test]
fn edit_survives_a_spec_change_before_and_after_it() {
    let mut world = Layout::FourNodes.world();

    world.apply_events(&[Event::EditTemplates, Event::Upgrade(Good(1))]);
    world.assert_rollout_finishes();
    world.set_version(Good(2));
    world.assert_rollout_finishes();

    assert_eq!(world.edited_pods(), 4);
}

#[test]
fn edit_that_follows_a_spec_change_in_a_later_slot_is_not_taken_for_undone() {
    let mut world = Layout::Organisation.world();

    world.apply_events(&[Event::Upgrade(Good(1)), Event::EditTemplates]);
    world.settle();

    assert_eq!(world.edited_pods(), world.manifests.len());
}

#[test]
fn restart_for_a_hang_leaves_the_edit_waiting() {
    let mut world = Layout::FourNodes.world();
    world.host(3).cannot_vote = true;
    world.settle();
    world.apply_event(Event::EditTemplates);
    world.settle();

    world.hang_core(0);
    world.settle();

    // Only validator 3, for which the edit is a repair, has the edit.
    world.assert_voter_count(3);
    assert_eq!(world.edited_pods(), 1);
}

#[test]
fn undoing_a_bad_edit_keeps_it_from_the_waiting_validators() {
    let mut world = Layout::FourNodes.world();
    (0..4).for_each(|index| world.edit_template(index, BAD_EDIT));
    world.assert_settles_with_pods(Crashing, 1);

    // This changes only the one template that has the edit.
    (0..4).for_each(|index| world.edit_template_annotations(index, &json!({ BAD_EDIT: null })));
    let message = world.assert_held_by("failed change");

    world.assert_voter_count(4);
    assert!(message.contains("undone"), "{message}");
    for id in world.api.sets.all.clone().keys() {
        let discard = json!({ "metadata": { "annotations": { labels::WAITING_EDIT: null } } });
        world.api.sets.patch(id, &discard);
    }
    world.assert_rollout_finishes();
}

#[test]
fn later_request_or_edit_does_not_turn_a_held_change_into_a_repair() {
    let changes = [Event::RequestRestart, Event::EditTemplates, Event::Upgrade(Good(1))];
    for held in changes {
        // The last event reverts the spec, which must not release a request either.
        for later in [
            &changes[..1],
            &changes[1..2],
            &[Event::RequestRestart, Event::Upgrade(Good(0))],
        ] {
            let mut world = Layout::FourNodes.world();
            world.name_case(&format!("{held:?}, then {later:?}"));
            for event in [Event::LastStopsVoting, held, Event::Partition] {
                world.apply_event(event);
                world.settle();
            }

            world.apply_events(later);
            world.settle();

            assert_eq!(world.restarts_by_validator()[..3], [0; 3], "{}", world.describe());
        }
    }
}

#[test]
fn restart_that_is_requested_during_a_halt_is_a_repair() {
    let mut world = Layout::FourNodes.world();
    world.apply_event(Event::Partition);
    world.settle();

    world.apply_event(Event::RequestRestart);
    world.settle();

    world.assert_restart_count(4);
}
