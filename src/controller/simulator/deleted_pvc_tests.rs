//! Tests simulated validators whose PVC is being deleted. Kubernetes keeps the PVC only until the pod stops, so the
//! simulator's `rules` fail any test in which the operator stops such a pod.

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
        ("four validators", Layout::FourNodes.world()),
        ("protected StatefulSets", Layout::ThreeStatefulSets.world()),
    ];
    for (case, world) in &mut networks {
        world.name_case(case);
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
        let others = world.voter_count() - 1;
        let deletion = Command::DeletePod(world.pod(0));

        world.set_version(Good(1));
        world.assert_settles_with_pods(Good(1), others);
        assert!(world.suggested_commands().any(|command| command == deletion), "{case}");

        world.run_command(&deletion);
        world.assert_rollout_finishes();
    }
}

#[test]
fn earlier_accept_data_loss_annotation_does_not_allow_restart() {
    let mut world = Layout::ThreeStatefulSets.world();
    world.annotate(0, labels::ACCEPT_DATA_LOSS, &json!("true"));
    world.settle();
    world.delete_pvc(0);

    world.set_version(Good(1));

    // Only the other two pods are replaced.
    world.assert_settles_with_pods(Good(1), 2);
}

#[test]
fn repair_does_not_replace_the_pod() {
    for (case, mut world) in networks_with_deleted_pvc() {
        let pod_uid = first_pod_uid(&world);
        world.apply_event(Event::AllCrash);
        world.run_seconds(60);

        world.set_version(Good(1));
        world.settle();

        assert_eq!(first_pod_uid(&world), pod_uid, "{case}");
    }
}

#[test]
fn hung_pod_is_not_restarted_and_status_warns_of_data_loss() {
    let mut world = Layout::FourNodes.world();
    let pod_uid = first_pod_uid(&world);
    world.delete_pvc(0);

    world.hang_core(0);
    world.settle();

    let problems = &world.operator.plan.problems[&world.manifests[0].id];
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
        assert!(!world.try_evict(&pod), "{case}: Ready");

        world.apply_event(Event::Crash);
        world.settle();

        assert!(!world.try_evict(&pod), "{case}: unready");
    }
}

#[test]
fn protected_stateful_set_reports_the_deletion() {
    let mut world = Layout::ThreeStatefulSets.world();

    world.delete_pvc(0);
    world.settle();

    let (condition, _) = &world.operator.plan.user_managed.statuses[&world.manifests[0].id];
    assert_eq!((condition.status(), condition.reason), ("False", "PvcDeleted"));
}

#[test]
fn suspension_still_stops_the_pod() {
    let mut world = Layout::FourNodes.world();
    world.delete_pvc(0);

    world.apply_event(Event::StopFirst);
    world.settle();

    assert!(!world.processes.contains_key(&world.pod(0)), "{}", world.describe());
}
