//! Tests how an unreachable machine is recognised from the state of its pods.
//!
//! A terminating pod is *overdue* 60 s after its grace period has ended. A working kubelet reports it stopped by then.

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
    /// Kubernetes has marked the pod not Ready, although its containers were last reported as ready.
    MarkedUnready,
    /// A readiness gate keeps the pod from being Ready.
    GateClosed,
    Ended,
}

/// A pod of the RPC node, as the cache stores it. A terminating pod's grace period ends at second `grace_ends`.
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
            "labels": {
                labels::NAME: labels::STELLAR_NODE, labels::COMPONENT: labels::SOROBAN_RPC, labels::INSTANCE: "rpc",
            },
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
fn machine_is_suspected_only_if_pod_is_marked_unready_or_stuck_terminating() {
    let marked = Some("was marked not Ready");
    let stuck = Some("is still terminating");

    for (case, state, grace_ends, expected) in [
        ("healthy", State::Ready, None, None),
        ("container is unready", State::Unready, None, None),
        ("readiness gate", State::GateClosed, None, None),
        ("marked", State::MarkedUnready, None, marked),
        ("marked, in grace period", State::MarkedUnready, Some(NOW + 30), marked),
        ("marked and overdue", State::MarkedUnready, Some(NOW - 60), stuck),
        ("unready and overdue", State::Unready, Some(NOW - 60), stuck),
        ("long grace period", State::Unready, Some(NOW + 3600), None),
        ("not yet overdue", State::Ready, Some(NOW - 59), None),
        ("already ended", State::Ended, Some(NOW - 600), None),
    ] {
        let plan = make_plan(&observe(vec![pod("rpc-a", state, grace_ends)]), &Options::default());

        let problem = plan.problems.values().flatten().next();
        assert_eq!(problem.is_some(), expected.is_some(), "{case}");
        if let (Some(problem), Some(symptom)) = (problem, expected) {
            let start = format!("machine worker-2 may be unreachable: pod rpc-a {symptom}");
            assert!(problem.message.starts_with(&start), "{case}: {problem:?}");
        }
    }
}

#[test]
fn discovery_wakes_when_a_terminating_pod_becomes_overdue() {
    let observed = observe(vec![pod("rpc-a", State::Unready, Some(NOW + 5))]);
    assert_eq!(make_plan(&observed, &Options::default()).wake, Some(at(NOW + 65)));
}

#[test]
fn stuck_pod_is_reported_until_its_replacement_is_ready() {
    for (replacement, expected) in [(State::Unready, 1), (State::Ready, 0)] {
        let observed = observe(vec![
            pod("rpc-a", State::MarkedUnready, Some(0)),
            pod("rpc-b", replacement, None),
        ]);
        assert_eq!(observed.lost_machines.problems.len(), expected, "{replacement:?}");
    }
}

#[test]
fn suspending_a_node_does_not_hide_its_stuck_pod() {
    let suspended = true;
    let observed = observe_rpc(suspended, vec![pod("rpc-a", State::MarkedUnready, Some(0))]);
    assert_eq!(observed.lost_machines.problems.len(), 1);
}
