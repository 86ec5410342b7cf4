//! The label `stellar.org/join` connects a user's own StatefulSets (user-managed nodes), which stay the user's.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, UserManagedNodes, wait_for};

use crate::fixtures::pod_template;

#[tokio::test(flavor = "multi_thread")]
async fn join_label_connects_stateful_sets_that_restart_only_on_request() {
    let env = TestEnv::start("own-connected", Options::default()).await;
    let nodes = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    // The quorum set omits core-3, so that `restart --all` below does not wait for it once it is deleted.
    let quorum_set =
        json!({ "THRESHOLD_PERCENT": 67, "VALIDATORS": [nodes.keys.public_key(1), nodes.keys.public_key(2)] });
    (1..=2).for_each(|number| nodes.apply(number, &json!({ "QUORUM_SET": quorum_set })));
    nodes.wait_for_status("Voting", &[1, 2]).await;
    assert!(nodes.run("wait").contains("the StatefulSets are up to date"));
    let pods = nodes.pod_fields(".metadata.uid", &[1, 2]);

    // A third validator and a watcher join. Only validators are listed.
    nodes.apply(3, &json!({}));
    nodes.apply(4, &json!({ "NODE_IS_VALIDATOR": false, "QUORUM_SET": quorum_set }));
    nodes.wait_for_status("Watching", &[4]).await;
    nodes.wait_for_list(&[1, 2, 3]).await;

    // A second pod of a validator is refused.
    nodes
        .kubectl("scale statefulset core-3 --replicas 2", "")
        .expect_success("scale core-3");
    wait_for("the refusal of its second pod", DEFAULT_TIMEOUT, async || {
        let events = nodes.kubectl("get events --field-selector reason=FailedCreate", "");
        events.expect_success("Events").contains("has one pod").then_some(())
    })
    .await;
    nodes.wait_for_status("SecondPod", &[3]).await;

    // core-3 leaves.
    nodes
        .kubectl("delete statefulset core-3", "")
        .expect_success("delete core-3");
    nodes.wait_for_list(&[1, 2]).await;
    assert_eq!(
        nodes.pod_fields(".metadata.uid", &[1, 2]),
        pods,
        "a join and a leave restart no pod"
    );
    assert_eq!(
        nodes
            .kubectl("get poddisruptionbudgets -o name", "")
            .expect_success("budgets"),
        "",
        "only protected StatefulSets get a budget"
    );

    // `restart --all` replaces the pods of the validators and of the watcher.
    let watcher_uid = nodes.pod_fields(".metadata.uid", &[4]);
    nodes.restart_all(&[1, 2]).await;
    assert_ne!(nodes.pod_fields(".metadata.uid", &[4]), watcher_uid);
    env.wait_for_event("core-1", "Restarting", "a restart was requested")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reapplying_keeps_the_template_and_removing_the_label_restores_it() {
    let env = TestEnv::without_operator("own-kept").await;
    let operator = env.ready_replica(&Options::default()).await;
    let nodes = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    let write = |verb: &str, set: &Value| {
        nodes
            .kubectl(&format!("{verb} -f -"), &set.to_string())
            .expect_success(verb)
    };

    // Each kubectl verb writes one StatefulSet, first without the label and then with it.
    let mut later_writes = Vec::new();
    for (number, verb) in [(1, "apply"), (2, "apply --server-side"), (3, "replace")] {
        let name = format!("core-{number}");
        let labelled = UserManagedNodes::stateful_set(number);
        let mut unlabelled = labelled.clone();
        unlabelled["spec"]["template"]["metadata"]["labels"] = json!({ "app": name });
        write(&verb.replace("replace", "create"), &unlabelled);
        let original_template = pod_template(&env, &name);

        write(verb, &labelled);

        assert_eq!(
            pod_template(&env, &name)["spec"]["containers"][2]["name"],
            "health",
            "{verb}: the webhook adds the sidecar"
        );
        later_writes.push(("reapply", verb, labelled, pod_template(&env, &name)));
        later_writes.push(("remove the label", verb, unlabelled, original_template));
    }

    // Even after an upgrade of the operator, reapplying keeps the template, and removing the label restores the
    // original.
    operator.terminate().await;
    let _upgraded = env
        .ready_replica(&Options::default().with("--operator-image", "stellar-operator:next"))
        .await;
    for (case, verb, set, expected_template) in later_writes {
        write(verb, &set);

        let name = set["metadata"]["name"].as_str().expect("a name");
        assert_eq!(pod_template(&env, name), expected_template, "{case} with {verb}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_misconfiguration_shows_in_events_peers_and_metrics() {
    let env = TestEnv::without_operator("own-failures").await;
    let nodes = UserManagedNodes::new(env.cluster(), env.namespace(), 6);

    // Each node has a different problem. core-1 is created before the webhook runs.
    nodes.apply(1, &json!({}));
    let operator = env.ready_replica(&Options::default()).await;
    nodes.apply(2, &json!({}));
    nodes.wait_for_list(&[2]).await;
    nodes.apply(3, &json!({ "HTTP_PORT": 0 }));
    nodes.apply(4, &json!({ "NETWORK_PASSPHRASE": "Another ; 2026" }));
    nodes.apply(5, &json!({ "NODE_SEED": nodes.keys.seed(2) }));
    nodes.apply(6, &json!({}));
    nodes.wait_for_status("Voting", &[6]).await;
    nodes
        .kubectl("annotate pod core-6-0 test.stellar.org/blocked=true", "")
        .expect_success("block the sidecar of core-6");

    for (number, reason, text) in [
        (1, "NotAdmitted", "kubectl rollout restart statefulset core-1"),
        (2, "SeedInUse", "core-5-0"),
        (3, "CommandPortClosed", "HTTP_PORT=11626"),
        (4, "NetworkConflict", "Another ; 2026"),
        (5, "SeedInUse", "core-2-0"),
        (6, "SidecarUnreachable", "port 11628"),
    ] {
        env.wait_for_event(&format!("core-{number}"), reason, text).await;
        nodes.wait_for_status(reason, &[number]).await;
        let series = format!(r#"node_type="StatefulSet",condition="Connected",status="False",reason="{reason}""#);
        assert!(operator.metrics().await.contains(&series), "{reason}");
    }

    // The command that the Event suggests fixes core-1. Only core-3 and core-4 stay off the list: neither has reported
    // this network.
    nodes
        .kubectl("rollout restart statefulset core-1", "")
        .expect_success("restart core-1");
    nodes.wait_for_list(&[1, 2, 5, 6]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_managed_node_joins_the_list_but_not_the_disruption_budget() {
    let env = TestEnv::start("own-beside", Options::default().with("--restart", "live")).await;
    let nodes = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    env.create_stable_network(&nodes.keys, 3).await;
    let budget = || env.get("poddisruptionbudget/stellar-peers").unwrap()["spec"].take();
    let before = budget();

    nodes.apply(4, &json!({}));
    nodes.wait_for_status("Voting", &[4]).await;

    wait_for("all four to be listed", DEFAULT_TIMEOUT, async || {
        (env.peers().len() == 4).then_some(())
    })
    .await;
    assert_eq!(budget(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_labels_without_join_label_get_advice_to_add_it() {
    let env = TestEnv::start("own-labels", Options::default()).await;
    let nodes = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    let mut set = UserManagedNodes::stateful_set(1);
    // The labels of a validator that the operator built, without `stellar.org/join`.
    let labels = json!({
        "app": "core-1", "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/component": "validator",
        "app.kubernetes.io/instance": "core-1",
    });
    set["metadata"]["labels"] = labels.clone();
    set["spec"]["template"]["metadata"]["labels"] = labels;

    let created = nodes.kubectl("create -f -", &set.to_string());
    assert!(
        created.success && created.stderr.contains("stellar.org/join"),
        "{created:?}"
    );

    // A StellarNode of the same name gives the same advice in its status.
    let mut node = nodes.keys.node(1);
    node["metadata"]["name"] = json!("core-1");
    env.apply(&node.to_string());
    let conditions = wait_for("the pod to be Ready", DEFAULT_TIMEOUT, async || {
        let mut node = env.get("stellarnode/core-1")?;
        (test_kit::reason_of(&node, "Voting")? == "PodReady").then(|| node["status"]["conditions"].take())
    })
    .await;
    let conditions = conditions.as_array().unwrap();
    let condition = |kind: &str| conditions.iter().find(|condition| condition["type"] == kind).unwrap();
    // The pod is Ready by the user's probe, which does not prove that it votes.
    assert_eq!(condition("Voting")["status"], "Unknown");
    let message = condition("PeersReady")["message"].to_string();
    assert!(message.contains("stellar.org/join=stellar-peers"), "{message}");
}
