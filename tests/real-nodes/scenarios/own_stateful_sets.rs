//! Tests user-managed nodes: StatefulSets whose configs name no usable peer, and which the label `stellar.org/join`
//! connects. Node N is the StatefulSet `core-N`.

use std::time::Instant;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, UserManagedNodes, plain_sample, wait_for};

use crate::{NAMESPACE, install};

const FOUR: [usize; 4] = [1, 2, 3, 4];

/// Waits until these nodes vote, and prints how long that took after their pods started.
async fn wait_until_voting(nodes: &UserManagedNodes, numbers: &[usize]) {
    let are_running = async || {
        nodes
            .pod_fields(".status.phase", numbers)
            .iter()
            .all(|phase| phase == "Running")
            .then_some(())
    };
    wait_for("the pods to run", DEFAULT_TIMEOUT, are_running).await;
    let running = Instant::now();
    nodes.wait_for_status("Voting", numbers).await;
    println!("{numbers:?} vote {:.1?} after their pods ran", running.elapsed());
}

fn latest_ledger(nodes: &UserManagedNodes) -> u64 {
    let rows: Value = serde_json::from_str(&nodes.run("peers --live -o json core-1")).unwrap();
    rows[0]["live"]["ledger"].as_u64().expect("a ledger")
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Validator,
    Watcher,
}

/// Returns the tag of the stellar-core image in a node's StatefulSet.
fn core_image_tag(number: usize) -> Value {
    let set = UserManagedNodes::stateful_set(number);
    let image = set["spec"]["template"]["spec"]["containers"][0]["image"]
        .as_str()
        .unwrap();
    json!(image.split(':').nth(1))
}

/// Installs or upgrades a release of the chart in the directory `SDF_CHART`, or else a StatefulSet of its shape.
fn deploy(nodes: &UserManagedNodes, number: usize, role: Role) {
    let is_validator = role == Role::Validator;
    let Ok(chart) = std::env::var("SDF_CHART") else {
        // By default, peers remember the ledgers of one minute only.
        let config =
            json!({ "NODE_IS_VALIDATOR": is_validator, "MAX_SLOTS_TO_REMEMBER": 120, "PARALLEL_LEDGER_APPLY": false });
        return nodes.apply(number, &config);
    };

    let tag = core_image_tag(number);
    let others = FOUR.into_iter().filter(|other| *other != number).map(|other| {
        json!({
            "name": format!("core{other}"), "homeDomain": "example.org", "publicKey": nodes.keys.public_key(other),
            "address": "127.0.0.1:1", "history": "cp /no-archive/{0} {1}",
        })
    });
    let values = json!({
        "global": { "image": { "core": { "tag": tag, "pullPolicy": "Never" } } },
        "core": {
            "labels": { "stellar.org/join": "stellar-peers" },
            "persistence": { "enabled": true, "storageClass": "standard", "size": "1Gi" },
            "coreExporter": { "enabled": false },
            "config": {
                "networkPassphrase": nodes.keys.passphrase(), "nodeSeed": nodes.keys.seed(number),
                "nodeIsValidator": is_validator, "nodeHomeDomain": "example.org",
                "database": "sqlite3:///var/lib/stellar/stellar.db", "bucketDirPath": "/var/lib/stellar/buckets",
                "homeDomains": [{ "homeDomain": "example.org", "quality": "MEDIUM" }], "validators": others.collect::<Value>(),
            },
        },
    });

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), values.to_string()).unwrap();
    nodes
        .helm(&format!(
            "upgrade --install core-{number} {chart} --values {}",
            file.path().display()
        ))
        .expect_success("a release");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_the_chart_keep_voting_through_joins_leaves_and_restarts() {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 6);
    FOUR.into_iter()
        .for_each(|number| deploy(&nodes, number, Role::Validator));
    wait_until_voting(&nodes, &FOUR).await;
    let pods = nodes.pod_fields(".metadata.uid", &FOUR);

    // A validator and a watcher join. Without an archive, they must do so within the ledgers that peers remember.
    deploy(&nodes, 5, Role::Validator);
    deploy(&nodes, 6, Role::Watcher);
    wait_until_voting(&nodes, &[5]).await;
    nodes.wait_for_status("Watching", &[6]).await;
    nodes.wait_for_list(&[1, 2, 3, 4, 5]).await;
    println!("{}", nodes.run("peers --live"));

    // The first four are upgraded without a change, and the newcomers leave.
    FOUR.into_iter()
        .for_each(|number| deploy(&nodes, number, Role::Validator));
    let removal = match std::env::var_os("SDF_CHART") {
        Some(_) => nodes.helm("uninstall core-5 core-6"),
        None => nodes.kubectl("delete statefulset core-5 core-6", ""),
    };
    removal.expect_success("removing two nodes");
    nodes.wait_for_list(&FOUR).await;
    assert_eq!(
        nodes.pod_fields(".metadata.uid", &FOUR),
        pods,
        "a join, a leave and an unchanged upgrade restart nobody"
    );

    // All pods are deleted at once, and find each other at their new addresses.
    let ledger_before = latest_ledger(&nodes);
    // kubectl's own wait can hang when a pod of the same name follows at once.
    nodes
        .kubectl("delete pods --wait=false -l stellar.org/joined", "")
        .expect_success("all pods");
    wait_for("new pods", DEFAULT_TIMEOUT, async || {
        let uids = nodes.pod_fields(".metadata.uid", &FOUR);
        uids.iter().all(|uid| !pods.contains(uid)).then_some(())
    })
    .await;
    wait_until_voting(&nodes, &FOUR).await;
    nodes.wait_for_list(&FOUR).await;
    assert!(latest_ledger(&nodes) > ledger_before, "the ledger goes on");

    // `restart --all` replaces the pods one at a time.
    nodes.restart_all(&FOUR).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_the_sample_vote_in_a_restricted_namespace() {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    nodes
        .kubectl(
            "label namespace stellar pod-security.kubernetes.io/enforce=restricted",
            "",
        )
        .expect_success("the namespace");

    nodes
        .kubectl("apply -f -", &plain_sample("own-statefulsets"))
        .expect_success("the sample");

    wait_until_voting(&nodes, &FOUR).await;
    nodes.wait_for_list(&FOUR).await;
    println!("{}", nodes.run("peers"));
}

/// The quorum set has four validators. Three user-managed nodes are a quorum, but two are not.
#[tokio::test(flavor = "multi_thread")]
async fn stellar_node_with_empty_volume_starts_only_if_the_others_have_a_quorum() {
    let nodes = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    (1..=3).for_each(|number| nodes.apply(number, &json!({})));
    wait_until_voting(&nodes, &[1, 2, 3]).await;

    let mut node = nodes.keys.node(4);
    node["spec"]["version"] = core_image_tag(4);
    nodes
        .kubectl("apply -f -", &format!("{}\n{node}", nodes.keys.secret(4)))
        .expect_success("a StellarNode");
    wait_for("the StellarNode to vote", DEFAULT_TIMEOUT, async || {
        (nodes.rows()["validator-4"]["ready"] == true).then_some(())
    })
    .await;

    nodes
        .kubectl("scale statefulset core-3 --replicas 0", "")
        .expect_success("stopping core-3");
    let allow_deletion = format!("annotate pvc/data-validator-4-0 {}", test_kit::ALLOW_DELETION);
    nodes.kubectl(&allow_deletion, "").expect_success("the annotation");
    nodes
        .kubectl("delete --wait=false pvc/data-validator-4-0 pod/validator-4-0", "")
        .expect_success("deleting the StellarNode's volume");
    // A recovery needs those two stopped, because they may have later ledgers than the StellarNode.
    wait_for("the advice to stop the other two", DEFAULT_TIMEOUT, async || {
        let message = nodes.rows()["validator-4"]["why"].to_string();
        message
            .contains("kubectl scale statefulset core-1 core-2 --namespace stellar --replicas 0")
            .then(|| println!("{message}"))
    })
    .await;
}
