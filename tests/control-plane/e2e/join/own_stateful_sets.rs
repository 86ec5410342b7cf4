//! The label `stellar.org/join` connects a user's own StatefulSets, which stay the user's.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, UserManagedNodes, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn one_label_connects_stateful_sets_of_the_charts_shape() {
    let env = TestEnv::start("own-connected", Options::default()).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    // A restart would wait for the third after its deletion, if a quorum set needed it.
    let set = json!({ "THRESHOLD_PERCENT": 67, "VALIDATORS": [guests.keys.public_key(1), guests.keys.public_key(2)] });
    (1..=2).for_each(|number| guests.apply(number, &json!({ "QUORUM_SET": set })));
    guests.wait_for_status("Voting", &[1, 2]).await;
    assert!(guests.run("wait").contains("the StatefulSets are up to date"));
    let pods = guests.pod_fields(".metadata.uid", &[1, 2]);
    guests.apply(3, &json!({}));
    guests.apply(4, &json!({ "NODE_IS_VALIDATOR": false, "QUORUM_SET": set }));
    guests.wait_for_status("Watching", &[4]).await;
    guests.wait_for_list(&[1, 2, 3]).await;
    guests
        .kubectl("scale statefulset core-3 --replicas 2", "")
        .expect_success("a scale");
    wait_for("the refusal of its second pod", DEFAULT_TIMEOUT, async || {
        let events = guests.kubectl("get events --field-selector reason=FailedCreate", "");
        events.expect_success("Events").contains("has one pod").then_some(())
    })
    .await;
    guests.wait_for_status("SecondPod", &[3]).await;
    guests
        .kubectl("delete statefulset core-3", "")
        .expect_success("a StatefulSet");
    guests.wait_for_list(&[1, 2]).await;
    assert_eq!(
        guests.pod_fields(".metadata.uid", &[1, 2]),
        pods,
        "a join and a leave restart nobody"
    );
    assert_eq!(
        guests
            .kubectl("get poddisruptionbudgets -o name", "")
            .expect_success("budgets"),
        ""
    );
    let watcher = guests.pod_fields(".metadata.uid", &[4]);
    guests.restart_all(&[1, 2]).await;
    assert_ne!(guests.pod_fields(".metadata.uid", &[4]), watcher);
    env.wait_for_event("core-1", "Restarting", "a restart was requested")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_repeated_apply_changes_the_template_and_the_label_takes_everything_with_it() {
    let env = TestEnv::without_operator("own-kept").await;
    let first = env.ready_replica(&Options::default()).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    let template = |name: &str| env.get(&format!("statefulset/{name}")).unwrap()["spec"]["template"].take();
    let write = |how: &str, set: &Value| {
        guests
            .kubectl(&format!("{how} -f -"), &set.to_string())
            .expect_success(how)
    };
    let ways = [(1, "apply"), (2, "apply --server-side"), (3, "replace")].map(|(number, how)| {
        let (name, labelled) = (format!("core-{number}"), UserManagedNodes::stateful_set(number));
        let mut plain = labelled.clone();
        plain["spec"]["template"]["metadata"]["labels"] = json!({ "app": name });
        write(&how.replace("replace", "create"), &plain);
        let before = template(&name);
        write(how, &labelled);
        assert_eq!(template(&name)["spec"]["containers"][2]["name"], "health", "{how}");
        (how, [(labelled, template(&name)), (plain, before)], name)
    });
    first.terminate().await;
    let _upgraded = env
        .ready_replica(&Options::default().with("--operator-image", "stellar-operator:next"))
        .await;
    for (how, steps, name) in ways {
        for (set, expected) in steps {
            write(how, &set);
            assert_eq!(template(&name), expected, "{how}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_metrics_and_events_name_each_failure() {
    let env = TestEnv::without_operator("own-failures").await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 6);
    guests.apply(1, &json!({}));
    let operator = env.ready_replica(&Options::default()).await;
    guests.apply(2, &json!({}));
    guests.wait_for_list(&[2]).await;
    guests.apply(3, &json!({ "HTTP_PORT": 0 }));
    guests.apply(4, &json!({ "NETWORK_PASSPHRASE": "Another ; 2026" }));
    guests.apply(5, &json!({ "NODE_SEED": guests.keys.seed(2) }));
    guests.apply(6, &json!({}));
    guests.wait_for_status("Voting", &[6]).await;
    guests
        .kubectl("annotate pod core-6-0 test.stellar.org/blocked=true", "")
        .expect_success("the pod");
    for (number, reason, words) in [
        (1, "NotAdmitted", "kubectl rollout restart statefulset core-1"),
        (2, "SeedInUse", "core-5-0"),
        (3, "CommandPortClosed", "HTTP_PORT=11626"),
        (4, "NetworkConflict", "Another ; 2026"),
        (5, "SeedInUse", "core-2-0"),
        (6, "SidecarUnreachable", "port 11628"),
    ] {
        env.wait_for_event(&format!("core-{number}"), reason, words).await;
        guests.wait_for_status(reason, &[number]).await;
        let series = format!(r#"node_type="StatefulSet",condition="Connected",status="False",reason="{reason}""#);
        assert!(operator.metrics().await.contains(&series), "{reason}");
    }
    guests
        .kubectl("rollout restart statefulset core-1", "")
        .expect_success("the advice");
    guests.wait_for_list(&[1, 2, 5, 6]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_listed_beside_stellar_nodes() {
    let env = TestEnv::start("own-beside", Options::default().with("--restart", "live")).await;
    let guests = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    env.create_stable_network(&guests.keys, 3).await;
    let budget = || env.get("poddisruptionbudget/stellar-peers").unwrap()["spec"].take();
    let before = budget();
    guests.apply(4, &json!({}));
    guests.wait_for_status("Voting", &[4]).await;
    wait_for("all four to be listed", DEFAULT_TIMEOUT, async || {
        (env.peers().len() == 4).then_some(())
    })
    .await;
    assert_eq!(budget(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_labels_of_a_stellar_node_point_to_this_one_where_they_lead_nowhere() {
    let env = TestEnv::start("own-labels", Options::default()).await;
    let (guests, mut set) = (
        UserManagedNodes::new(env.cluster(), env.namespace(), 4),
        UserManagedNodes::stateful_set(1),
    );
    let labels = json!({
        "app": "core-1", "app.kubernetes.io/name": "stellar-node", "app.kubernetes.io/component": "validator",
        "app.kubernetes.io/instance": "core-1",
    });
    set["metadata"]["labels"] = labels.clone();
    set["spec"]["template"]["metadata"]["labels"] = labels;
    let created = guests.kubectl("create -f -", &set.to_string());
    assert!(
        created.success && created.stderr.contains("stellar.org/join"),
        "{created:?}"
    );
    let mut node = guests.keys.node(1);
    node["metadata"]["name"] = json!("core-1");
    env.apply(&node.to_string());
    let conditions = wait_for("its pod to be Ready", DEFAULT_TIMEOUT, async || {
        let mut node = env.get("stellarnode/core-1")?;
        (test_kit::reason_of(&node, "Voting")? == "PodReady").then(|| node["status"]["conditions"].take())
    })
    .await;
    let of = |name: &str| {
        conditions
            .as_array()
            .unwrap()
            .iter()
            .find(|one| one["type"] == name)
            .unwrap()
    };
    assert_eq!(of("Voting")["status"], "Unknown");
    assert!(
        of("PeersReady")["message"]
            .to_string()
            .contains("stellar.org/join=stellar-peers")
    );
}
