use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::controller::discovery::decide::make_plan;
use crate::controller::model::options::Options;
use crate::controller::observe::trim::Cached as _;
use crate::controller::samples::at;

const NOW: i64 = 1000;

#[derive(Clone, Copy, Debug)]
enum State {
    Ready,
    Unready,
    MarkedUnready,
    GateClosed,
    Ended,
}

/// A pod of the RPC node, as the cache stores it.
fn pod(name: &str, state: State, grace_ends: Option<i64>) -> Arc<Pod> {
    let (phase, ready, reason, containers_ready) = match state {
        State::Ready => ("Running", "True", None, "True"),
        State::Unready => ("Running", "False", Some("ContainersNotReady"), "False"),
        State::MarkedUnready => ("Running", "False", None, "True"),
        State::GateClosed => ("Running", "False", Some("ReadinessGatesNotReady"), "True"),
        State::Ended => ("Failed", "False", Some("PodFailed"), "False"),
    };
    let mut pod: Pod = serde_json::from_value(json!({
        "metadata": {
            "name": name, "namespace": "stellar", "uid": name, "deletionTimestamp": grace_ends.map(at),
            "labels": { labels::NAME: labels::STELLAR_NODE, labels::COMPONENT: labels::SOROBAN_RPC, labels::INSTANCE: "rpc" },
        },
        "spec": { "nodeName": "worker-2" },
        "status": { "phase": phase, "conditions": [
            { "type": "Ready", "status": ready, "reason": reason },
            { "type": "ContainersReady", "status": containers_ready },
        ] },
    }))
    .unwrap();
    pod.trim();
    Arc::new(pod)
}

fn observe(pods: Vec<Arc<Pod>>) -> Observed {
    observe_rpc(false, pods)
}

fn observe_rpc(suspended: bool, pods: Vec<Arc<Pod>>) -> Observed {
    let node = json!({
        "apiVersion": labels::API_VERSION, "kind": labels::KIND,
        "metadata": { "name": "rpc", "namespace": "stellar" },
        "spec": { "nodeType": "SorobanRpc", "network": "testnet", "version": "27.0.0", "suspended": suspended },
    });
    let objects = Objects {
        nodes: vec![Arc::new(serde_json::from_value(node).unwrap())],
        pods,
        ..Objects::default()
    };
    objects.observe(at(NOW))
}

#[test]
fn only_the_symptoms_of_a_lost_machine_are_reported() {
    for (state, grace_ends, expected) in [
        (State::Ready, None, None),
        (State::Unready, None, None),
        (State::GateClosed, None, None),
        (State::MarkedUnready, None, Some("was marked not Ready")),
        (State::MarkedUnready, Some(NOW + 30), Some("was marked not Ready")),
        (State::MarkedUnready, Some(NOW - 60), Some("is still terminating")),
        // The pod was already unready when its machine died.
        (State::Unready, Some(NOW - 60), Some("is still terminating")),
        // The pod only terminates slowly.
        (State::Unready, Some(NOW + 3600), None),
        (State::Ready, Some(NOW - 59), None),
        (State::Ended, Some(NOW - 600), None),
    ] {
        let plan = make_plan(&observe(vec![pod("rpc-a", state, grace_ends)]), &Options::default());

        let problem = plan.problems.values().flatten().next();
        assert_eq!(problem.is_some(), expected.is_some(), "{state:?} {grace_ends:?}");
        if let (Some(problem), Some(symptom)) = (problem, expected) {
            let start = format!("machine worker-2 may be unreachable: pod rpc-a {symptom}");
            assert!(problem.message.starts_with(&start), "{problem:?}");
        }
    }
}

#[test]
fn discovery_wakes_when_a_terminating_pod_becomes_overdue() {
    let observed = observe(vec![pod("rpc-a", State::Unready, Some(NOW + 5))]);
    assert_eq!(make_plan(&observed, &Options::default()).wake, Some(at(NOW + 65)));
}

#[test]
fn a_stuck_pod_no_longer_matters_once_its_replacement_is_ready() {
    for (replacement, expected) in [(State::Unready, 1), (State::Ready, 0)] {
        let observed = observe(vec![
            pod("rpc-a", State::MarkedUnready, Some(0)),
            pod("rpc-b", replacement, None),
        ]);
        assert_eq!(observed.lost_machines.problems.len(), expected);
    }
}

#[test]
fn suspending_a_node_does_not_hide_its_stuck_pod() {
    let observed = observe_rpc(true, vec![pod("rpc-a", State::MarkedUnready, Some(0))]);
    assert_eq!(observed.lost_machines.problems.len(), 1);
}
