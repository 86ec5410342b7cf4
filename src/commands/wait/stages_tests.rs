//! Tests the stages that `wait` goes through until a network is usable. Each case changes a usable network.

use serde_json::{Value, json};

use super::stages::{self, Goal, Namespace};
use crate::commands::network::Role;
use crate::commands::network::SelectedNetwork;
use crate::labels;

const RPC: Goal = Goal::Serves(Role::Rpc);
const FRIENDBOT: Goal = Goal::Serves(Role::Friendbot);

// The values of `Blocker::is_fault`.
const FAULT: bool = true;
const NORMAL_WAIT: bool = false;

/// A status with these conditions, each as `Type=Status/Reason`. Each message is `about Type`.
fn status(conditions: &str) -> Value {
    let conditions = conditions.split(' ').map(|text| {
        let parts: Vec<&str> = text.split(['=', '/']).chain([""]).collect();
        json!({ "type": parts[0], "status": parts[1], "reason": parts[2], "message": format!("about {}", parts[0]) })
    });
    json!({ "status": { "conditions": conditions.collect::<Vec<_>>() } })
}

/// Returns the objects of the usable network `dev` by name. The unready `b-rpc` belongs to another network.
fn usable_network() -> Value {
    let node = |r#type: &str, conditions: &str| {
        let mut node = json!({
            "apiVersion": labels::API_VERSION, "kind": labels::KIND, "metadata": { "generation": 2 },
            "spec": { "nodeType": r#type, "network": "A b", "version": "27" },
            "status": { "observedGeneration": 2, "readyReplicas": 1, "ledger": { "protocolVersion": 27 } },
        });
        json_patch::merge(&mut node, &status(conditions));
        node
    };
    let mut other = node("SorobanRpc", "Ready=False");
    json_patch::merge(&mut other, &json!({ "spec": { "network": "C d" }, "status": null }));
    let pod_labels = json!({ labels::NAME: "friendbot", "pod-template-hash": "5d" });
    let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "dev-friendbot-5d", "uid": "1" });
    json!({
        "dev-validator-1": node("Validator", "Voting=True Upgraded=True"),
        "dev-validator-2": node("Validator", "Voting=True Upgraded=True"),
        "dev-rpc": node("SorobanRpc", "Ready=True"),
        "b-rpc": other,
        "dev-friendbot": {
            "kind": "Deployment", "status": { "availableReplicas": 1 },
            "spec": { "selector": {}, "template": { "metadata": { "labels": pod_labels } } },
        },
        "pod": { "kind": "Pod", "metadata": { "labels": pod_labels, "ownerReferences": [owner] } },
    })
}

/// Returns the [`usable_network`] after the JSON merge patch `change`.
fn namespace_with(change: &Value) -> Namespace {
    let mut objects = usable_network();
    json_patch::merge(&mut objects, change);
    let mut namespace = Namespace {
        name: "team-a".to_owned(),
        ..Namespace::default()
    };
    for (name, mut object) in objects.as_object().unwrap().clone() {
        object["metadata"]["name"] = json!(name);
        object["metadata"]["namespace"] = json!(namespace.name);
        match object["kind"].as_str() {
            Some("Pod") => namespace.pods.push(serde_json::from_value(object).unwrap()),
            Some("Deployment") => namespace.deployments.push(serde_json::from_value(object).unwrap()),
            _ => match serde_json::from_value(object) {
                Ok(node) => namespace.nodes.push(node),
                Err(_) => namespace.unreadable.push(name),
            },
        }
    }
    namespace
}

fn both_validators(change: &Value) -> Value {
    json!({ "dev-validator-1": change, "dev-validator-2": change })
}

#[test]
fn usable_network_has_one_finished_stage_per_component() {
    let all = [Goal::Operator, Goal::Consensus, Goal::Protocol, RPC, FRIENDBOT];
    #[rustfmt::skip]
    let cases = [
        ("no change", json!({}), &all[..]),
        ("one validator votes", json!({ "dev-validator-1": status("Voting=False") }), &all),
        ("later upgrade is pending", both_validators(&status("Voting=True Upgraded=False/Armed")), &all),
        ("no servers", json!({ "dev-rpc": null, "dev-friendbot": null }), &all[..3]),
        ("no validators", both_validators(&Value::Null), &[Goal::Operator, RPC, FRIENDBOT]),
    ];
    for (case, change, expected) in cases {
        let stages = stages::for_network(&namespace_with(&change), &SelectedNetwork::named("dev"));

        assert!(stages.iter().all(|stage| stage.blocker.is_none()), "{case}: {stages:?}");
        let goals: Vec<Goal> = stages.iter().map(|stage| stage.goal).collect();
        assert_eq!(goals, expected, "{case}");
    }
}

#[test]
fn first_blocked_stage_names_the_most_specific_cause() {
    // The CRD defaults `observedGeneration` to -1, which stays until an operator has seen the node.
    let unseen = json!({ "status": { "observedGeneration": -1, "conditions": null } });
    let unavailable = json!({ "status": { "availableReplicas": null } });
    let pull_failure =
        json!({ "name": "wait", "state": { "waiting": { "reason": "ErrImagePull", "message": "not found" } } });
    let quota_exceeded = json!([{ "type": "ReplicaFailure", "status": "True", "message": "exceeded quota" }]);
    let starting = json!({
        "kind": "Pod", "metadata": { "labels": { labels::INSTANCE: "dev-rpc" } },
        "status": { "initContainerStatuses": [{ "name": "health" }], "containerStatuses": [{ "name": "stellar-rpc" }] },
    });

    #[rustfmt::skip]
    let cases = [
        ("no operator", json!({ "dev-validator-1": unseen, "dev-validator-2": unseen, "dev-rpc": unseen }),
            Goal::Operator, FAULT, "an operator must watch the namespace team-a"),
        ("change not seen yet", json!({ "dev-rpc": { "metadata": { "generation": 3 } } }), Goal::Operator, NORMAL_WAIT,
            "dev-rpc: no operator has seen the last change"),
        ("unreadable node", json!({ "dev-rpc": { "spec": { "nodeType": 7 } } }), Goal::Operator, FAULT,
            "dev-rpc: the StellarNode cannot be parsed"),
        ("no nodes", json!({ "dev-validator-1": null, "dev-validator-2": null, "dev-rpc": null }), Goal::Operator,
            FAULT, "has no StellarNode"),
        ("validators starting", both_validators(&status("Ready=False Voting=False")), Goal::Consensus, NORMAL_WAIT,
            "dev-validator-1: about Ready"),
        ("degraded validator",
            json!({
                "dev-validator-1": status("PodBlocked=True/AwaitsQuorumSet"),
                "dev-validator-2": status("Stalled=True/Degraded Degraded=True"),
            }),
            Goal::Consensus, FAULT, "dev-validator-2: about Degraded"),
        ("fork", json!({ "dev-validator-2": status("Voting=True Ledger=False/Forked") }), Goal::Consensus, FAULT,
            "dev-validator-2: about Ledger"),
        ("crash during a halt",
            json!({
                "dev-validator-1": status("Ledger=False/Halted"),
                "dev-validator-2": status("Ledger=False/Halted PodBlocked=True/CrashLoopBackOff"),
            }),
            Goal::Consensus, FAULT, "dev-validator-2: about PodBlocked"),
        ("corrupt data causes a crash",
            json!({
                "dev-validator-1": status("RolloutStalled=True/DeadlineExceeded"),
                "dev-validator-2": status("PodBlocked=True/CrashLoopBackOff StorageHealthy=False/DataCorrupt"),
            }),
            Goal::Consensus, FAULT, "dev-validator-2: about StorageHealthy"),
        ("pods not ready", both_validators(&status("Ready=False Voting=False/PodNotReady")), Goal::Consensus,
            NORMAL_WAIT, "dev-validator-1: about Voting"),
        ("RPC catching up", json!({ "dev-rpc": status("Ready=False Ledger=False/CatchingUp") }), RPC, NORMAL_WAIT,
            "dev-rpc: about Ledger"),
        ("RPC crashing",
            json!({ "dev-rpc": status("Degraded=True/ProgressDeadlineExceeded PodBlocked=True/CrashLoopBackOff") }),
            RPC, FAULT, "dev-rpc: about PodBlocked"),
        ("old release", both_validators(&status("Ready=False ProtocolSupported=False/ReleaseTooOld")), Goal::Consensus,
            FAULT, "dev-validator-1: about ProtocolSupported"),
        ("protocol 0", both_validators(&json!({ "status": { "ledger": { "protocolVersion": 0 } } })), Goal::Protocol,
            NORMAL_WAIT, "dev-validator-1: about Upgraded"),
        ("no checkpoint yet", json!({ "dev-rpc": status("Ready=False Ledger=False/AwaitingCheckpoint") }), RPC,
            NORMAL_WAIT, "dev-rpc: about Ledger"),
        ("RPC container starting", json!({ "dev-rpc": status("Ready=False"), "dev-rpc-1": starting }), RPC, NORMAL_WAIT,
            "dev-rpc: container stellar-rpc is not ready yet"),
        ("RPC image missing", json!({ "dev-rpc": status("Ready=False PodBlocked=True/ImagePullBackOff") }), RPC, FAULT,
            "dev-rpc: about PodBlocked"),
        ("RPC suspended", json!({ "dev-rpc": { "spec": { "suspended": true }, "status": { "readyReplicas": 0 } } }),
            RPC, FAULT, "dev-rpc: spec.suspended is true"),
        ("friendbot starting", json!({ "dev-friendbot": unavailable }), FRIENDBOT, NORMAL_WAIT,
            "dev-friendbot: no ready pod yet"),
        ("friendbot image missing",
            json!({ "dev-friendbot": unavailable, "pod": { "status": { "initContainerStatuses": [pull_failure] } } }),
            FRIENDBOT, FAULT, "dev-friendbot: the image of container wait cannot be pulled: not found"),
        ("friendbot over quota",
            json!({ "dev-friendbot": { "status": { "availableReplicas": 0, "conditions": quota_exceeded } } }),
            FRIENDBOT, FAULT, "dev-friendbot: exceeded quota"),
    ];
    for (case, change, expected_goal, is_fault, message) in cases {
        let mut stages = stages::for_network(&namespace_with(&change), &SelectedNetwork::named("dev")).into_iter();

        let (goal, blocker) = stages.find_map(|stage| Some((stage.goal, stage.blocker?))).expect(case);

        assert_eq!(goal, expected_goal, "{case}: {blocker:?}");
        assert_eq!(blocker.is_fault, is_fault, "{case}: {blocker:?}");
        assert!(blocker.message.contains(message), "{case}: {blocker:?}");
    }
}
