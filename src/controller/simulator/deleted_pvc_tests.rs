//! Tests validators whose PVC is being deleted. `rules` fails any test in which the operator stops such a pod.

use serde_json::json;

use super::command::Command;
use super::events::{Event, Layout};
use super::fixtures::written_network;
use super::world::Version::Good;
use super::world::World;
use crate::controller::model::problems::ProblemReason;
use crate::labels;

/// Returns networks whose first pod has a deleted PVC.
fn networks_with_deleted_pvc() -> [(&'static str, World); 3] {
    let mut networks = [
        ("one validator", written_network(1)),
        ("four validators", Layout::Generated.world()),
        ("protected StatefulSets", Layout::Releases.world()),
    ];
    for (_, world) in &mut networks {
        world.delete_pvc(0);
        world.settle();
    }
    networks
}

fn first_pod_uid(world: &World) -> String {
    world.processes[&world.pod(0)].uid.clone()
}

#[test]
fn change_waits_until_the_user_deletes_the_pod() {
    for (case, mut world) in networks_with_deleted_pvc() {
        let others = world.voting() - 1;
        let deletion = Command::DeletePod(world.pod(0));

        world.set_version(Good(1));
        world.assert_reaches(case, Good(1), others);
        assert!(world.suggested_commands().any(|command| command == deletion), "{case}");

        world.run_command(&deletion);
        world.assert_finishes();
    }
}

#[test]
fn earlier_approvals_do_not_count() {
    let mut world = Layout::Releases.world();
    world.annotate(0, labels::ACCEPT_DATA_LOSS, &json!("true"));
    world.settle();
    world.delete_pvc(0);

    world.set_version(Good(1));

    world.assert_reaches("all but the first", Good(1), 2);
}

#[test]
fn repair_does_not_replace_the_pod() {
    for (case, mut world) in networks_with_deleted_pvc() {
        let pod_uid = first_pod_uid(&world);
        world.apply_event(Event::AllCrash);
        world.run(60);

        world.set_version(Good(1));
        world.settle();

        assert_eq!(first_pod_uid(&world), pod_uid, "{case}");
    }
}

#[test]
fn hang_is_not_restarted_and_its_status_warns_of_the_loss() {
    let mut world = Layout::Generated.world();
    let pod_uid = first_pod_uid(&world);
    world.delete_pvc(0);

    world.freeze(0);
    world.settle();

    let problems = &world.operator.plan.problems[&world.releases[0].id];
    let reasons: Vec<_> = problems.iter().map(|problem| problem.reason).collect();
    assert_eq!(reasons, [ProblemReason::CoreHung, ProblemReason::PvcDeleted]);
    for problem in problems {
        assert!(problem.message.contains("Retain before the pod stops"), "{problem:?}");
    }
    assert_eq!(first_pod_uid(&world), pod_uid);
}

#[test]
fn drain_evicts_neither_a_ready_nor_an_unready_pod() {
    for (case, mut world) in networks_with_deleted_pvc() {
        let pod = world.pod(0);
        assert!(!world.evict(&pod), "{case}: Ready");

        world.apply_event(Event::Crash);
        world.settle();

        assert!(!world.evict(&pod), "{case}: unready");
    }
}

#[test]
fn protected_stateful_set_reports_the_deletion() {
    let mut world = Layout::Releases.world();

    world.delete_pvc(0);
    world.settle();

    let (condition, _) = &world.operator.plan.user_managed.statuses[&world.releases[0].id];
    assert_eq!((condition.status(), condition.reason), ("False", "PvcDeleted"));
}

#[test]
fn suspension_still_stops_the_pod() {
    let mut world = Layout::Generated.world();
    world.delete_pvc(0);

    world.apply_event(Event::Stop);
    world.settle();

    assert!(!world.processes.contains_key(&world.pod(0)), "{}", world.describe());
}
