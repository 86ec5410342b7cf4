//! The stages of a usable network, after one change each.

use serde_json::{Value, json};

use super::stages::{self, Goal, Namespace};
use crate::commands::network::Role;
use crate::commands::network::SelectedNetwork;
use crate::labels;

const RPC: Goal = Goal::Serves(Role::Rpc);
const FRIENDBOT: Goal = Goal::Serves(Role::Friendbot);

/// A status with these conditions, each as `Type=Status/Reason`. Its message is `about Type`.
fn status(conditions: &str) -> Value {
    let conditions = conditions.split(' ').map(|text| {
        let parts: Vec<&str> = text.split(['=', '/']).chain([""]).collect();
        json!({ "type": parts[0], "status": parts[1], "reason": parts[2], "message": format!("about {}", parts[0]) })
    });
    json!({ "status": { "conditions": conditions.collect::<Vec<_>>() } })
}

/// The objects of a usable network under the `namePrefix` `dev-`, beside one that nobody has seen.
fn usable() -> Value {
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

fn namespace(change: &Value) -> Namespace {
    let mut objects = usable();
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

fn both(change: &Value) -> Value {
    json!({ "dev-validator-1": change, "dev-validator-2": change })
}

#[test]
fn a_network_has_the_stages_of_its_parts() {
    let goals = |change: &Value| -> Vec<Goal> {
        let stages = stages::for_network(&namespace(change), &SelectedNetwork::named("dev"));
        assert!(stages.iter().all(|stage| stage.blocker.is_none()), "{stages:?}");
        stages.iter().map(|stage| stage.goal).collect()
    };
    let all = [Goal::Operator, Goal::Consensus, Goal::Protocol, RPC, FRIENDBOT];
    assert_eq!(goals(&json!({})), all);
    assert_eq!(goals(&json!({ "dev-validator-1": status("Voting=False") })), all);
    assert_eq!(goals(&both(&status("Voting=True Upgraded=False/Armed"))), all);
    assert_eq!(goals(&json!({ "dev-rpc": null, "dev-friendbot": null })), all[..3]);
    assert_eq!(goals(&both(&Value::Null)), [Goal::Operator, RPC, FRIENDBOT]);
}

#[test]
fn the_first_stage_that_waits_says_why() {
    let unseen = json!({ "status": { "observedGeneration": -1, "conditions": null } });
    let down = json!({ "status": { "availableReplicas": null } });
    let image = json!({ "name": "wait", "state": { "waiting": { "reason": "ErrImagePull", "message": "not found" } } });
    let quota = json!([{ "type": "ReplicaFailure", "status": "True", "message": "exceeded quota" }]);
    let starting = json!({
        "kind": "Pod", "metadata": { "labels": { labels::INSTANCE: "dev-rpc" } },
        "status": { "initContainerStatuses": [{ "name": "health" }], "containerStatuses": [{ "name": "stellar-rpc" }] },
    });
    #[rustfmt::skip]
    let cases = [
        (json!({ "dev-validator-1": unseen, "dev-validator-2": unseen, "dev-rpc": unseen }),
            Goal::Operator, true, "an operator must watch the namespace team-a"),
        (json!({ "dev-rpc": { "metadata": { "generation": 3 } } }),
            Goal::Operator, false, "dev-rpc: no operator has seen the last change"),
        (json!({ "dev-rpc": { "spec": { "nodeType": 7 } } }),
            Goal::Operator, true, "dev-rpc: the StellarNode cannot be parsed"),
        (json!({ "dev-validator-1": null, "dev-validator-2": null, "dev-rpc": null }),
            Goal::Operator, true, "has no StellarNode"),
        (both(&status("Ready=False Voting=False")),
            Goal::Consensus, false, "dev-validator-1: about Ready"),
        (json!({
            "dev-validator-1": status("PodBlocked=True/AwaitsQuorumSet"),
            "dev-validator-2": status("Stalled=True/Degraded Degraded=True"),
        }), Goal::Consensus, true, "dev-validator-2: about Degraded"),
        (json!({ "dev-validator-2": status("Voting=True Ledger=False/Forked") }),
            Goal::Consensus, true, "dev-validator-2: about Ledger"),
        (json!({
            "dev-validator-1": status("Ledger=False/Halted"),
            "dev-validator-2": status("Ledger=False/Halted PodBlocked=True/CrashLoopBackOff"),
        }), Goal::Consensus, true, "dev-validator-2: about PodBlocked"),
        (json!({
            "dev-validator-1": status("RolloutStalled=True/DeadlineExceeded"),
            "dev-validator-2": status("PodBlocked=True/CrashLoopBackOff StorageHealthy=False/DataCorrupt"),
        }), Goal::Consensus, true, "dev-validator-2: about StorageHealthy"),
        (both(&status("Ready=False Voting=False/PodNotReady")),
            Goal::Consensus, false, "dev-validator-1: about Voting"),
        (json!({ "dev-rpc": status("Ready=False Ledger=False/CatchingUp") }),
            RPC, false, "dev-rpc: about Ledger"),
        (json!({ "dev-rpc": status("Degraded=True/ProgressDeadlineExceeded PodBlocked=True/CrashLoopBackOff") }),
            RPC, true, "dev-rpc: about PodBlocked"),
        (both(&status("Ready=False ProtocolSupported=False/ReleaseTooOld")),
            Goal::Consensus, true, "dev-validator-1: about ProtocolSupported"),
        (both(&json!({ "status": { "ledger": { "protocolVersion": 0 } } })),
            Goal::Protocol, false, "dev-validator-1: about Upgraded"),
        (json!({ "dev-rpc": status("Ready=False Ledger=False/AwaitingCheckpoint") }),
            RPC, false, "dev-rpc: about Ledger"),
        (json!({ "dev-rpc": status("Ready=False"), "dev-rpc-1": starting }),
            RPC, false, "dev-rpc: container stellar-rpc is not ready yet"),
        (json!({ "dev-rpc": status("Ready=False PodBlocked=True/ImagePullBackOff") }),
            RPC, true, "dev-rpc: about PodBlocked"),
        (json!({ "dev-rpc": { "spec": { "suspended": true }, "status": { "readyReplicas": 0 } } }),
            RPC, true, "dev-rpc: spec.suspended is true"),
        (json!({ "dev-friendbot": down }),
            FRIENDBOT, false, "dev-friendbot: no ready pod yet"),
        (json!({ "dev-friendbot": down, "pod": { "status": { "initContainerStatuses": [image] } } }),
            FRIENDBOT, true, "dev-friendbot: the image of container wait cannot be pulled: not found"),
        (json!({ "dev-friendbot": { "status": { "availableReplicas": 0, "conditions": quota } } }),
            FRIENDBOT, true, "dev-friendbot: exceeded quota"),
    ];
    for (change, goal, is_fault, why) in cases {
        let mut stages = stages::for_network(&namespace(&change), &SelectedNetwork::named("dev")).into_iter();
        let (first, wait) = stages.find_map(|stage| Some((stage.goal, stage.blocker?))).expect(why);
        assert_eq!((first, wait.is_fault), (goal, is_fault), "{wait:?}");
        assert!(wait.message.contains(why), "{wait:?}");
    }
}
