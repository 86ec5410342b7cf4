//! One label connects StatefulSets whose configs name no usable peer.

use std::time::Instant;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, UserManagedNodes, plain_sample, wait_for};

use crate::{NAMESPACE, install};

const FOUR: [usize; 4] = [1, 2, 3, 4];

/// Waits until these vote, and prints how long that took from when their pods ran.
async fn close_ledgers(guests: &UserManagedNodes, numbers: &[usize]) {
    let run = async || {
        guests
            .pod_fields(".status.phase", numbers)
            .iter()
            .all(|phase| phase == "Running")
            .then_some(())
    };
    wait_for("their pods", DEFAULT_TIMEOUT, run).await;
    let running = Instant::now();
    guests.wait_for_status("Voting", numbers).await;
    println!("{numbers:?} vote {:.1?} after their pods ran", running.elapsed());
}

fn ledger(guests: &UserManagedNodes) -> u64 {
    let rows: Value = serde_json::from_str(&guests.run("peers --live -o json core-1")).unwrap();
    rows[0]["live"]["ledger"].as_u64().expect("a ledger")
}

/// Installs or upgrades a release of the chart in the directory `SDF_CHART`, or else a StatefulSet of its shape.
fn release(guests: &UserManagedNodes, number: usize, is_validator: bool) {
    let Ok(chart) = std::env::var("SDF_CHART") else {
        // By default, peers remember the ledgers of one minute only.
        let config =
            json!({ "NODE_IS_VALIDATOR": is_validator, "MAX_SLOTS_TO_REMEMBER": 120, "PARALLEL_LEDGER_APPLY": false });
        return guests.apply(number, &config);
    };
    let set = UserManagedNodes::stateful_set(number);
    let tag = set["spec"]["template"]["spec"]["containers"][0]["image"]
        .as_str()
        .unwrap()
        .split(':')
        .nth(1);
    let others = FOUR.into_iter().filter(|other| *other != number).map(|other| {
        json!({
            "name": format!("core{other}"), "homeDomain": "example.org", "publicKey": guests.keys.public_key(other),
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
                "networkPassphrase": guests.keys.passphrase(), "nodeSeed": guests.keys.seed(number),
                "nodeIsValidator": is_validator, "nodeHomeDomain": "example.org",
                "database": "sqlite3:///var/lib/stellar/stellar.db", "bucketDirPath": "/var/lib/stellar/buckets",
                "homeDomains": [{ "homeDomain": "example.org", "quality": "MEDIUM" }], "validators": others.collect::<Value>(),
            },
        },
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), values.to_string()).unwrap();
    guests
        .helm(&format!(
            "upgrade --install core-{number} {chart} --values {}",
            file.path().display()
        ))
        .expect_success("a release");
}

#[tokio::test(flavor = "multi_thread")]
async fn of_the_chart() {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 6);
    FOUR.into_iter().for_each(|number| release(&guests, number, true));
    close_ledgers(&guests, &FOUR).await;
    let pods = guests.pod_fields(".metadata.uid", &FOUR);

    // There is no archive, so they must join within the ledgers that their peers remember.
    release(&guests, 5, true);
    release(&guests, 6, false);
    close_ledgers(&guests, &[5]).await;
    guests.wait_for_status("Watching", &[6]).await;
    guests.wait_for_list(&[1, 2, 3, 4, 5]).await;
    println!("{}", guests.run("peers --live"));

    FOUR.into_iter().for_each(|number| release(&guests, number, true));
    match std::env::var_os("SDF_CHART") {
        Some(_) => drop(guests.helm("uninstall core-5 core-6").expect_success("two releases")),
        None => drop(
            guests
                .kubectl("delete statefulset core-5 core-6", "")
                .expect_success("two StatefulSets"),
        ),
    }
    guests.wait_for_list(&FOUR).await;
    assert_eq!(
        guests.pod_fields(".metadata.uid", &FOUR),
        pods,
        "a join, a leave and an unchanged upgrade restart nobody"
    );

    let before = ledger(&guests);
    // kubectl's own wait can hang when a pod of the same name follows at once.
    guests
        .kubectl("delete pods --wait=false -l stellar.org/joined", "")
        .expect_success("all pods");
    wait_for("new pods", DEFAULT_TIMEOUT, async || {
        let now = guests.pod_fields(".metadata.uid", &FOUR);
        now.iter().all(|uid| !pods.contains(uid)).then_some(())
    })
    .await;
    close_ledgers(&guests, &FOUR).await;
    guests.wait_for_list(&FOUR).await;
    assert!(ledger(&guests) > before, "the ledger goes on");

    guests.restart_all(&FOUR).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_the_sample() {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    guests
        .kubectl(
            "label namespace stellar pod-security.kubernetes.io/enforce=restricted",
            "",
        )
        .expect_success("the namespace");
    guests
        .kubectl("apply -f -", &plain_sample("own-statefulsets"))
        .expect_success("the sample");
    close_ledgers(&guests, &FOUR).await;
    guests.wait_for_list(&FOUR).await;
    println!("{}", guests.run("peers"));
}

/// Three of four are a quorum, so a StellarNode with an empty volume may join them. Two are none.
#[tokio::test(flavor = "multi_thread")]
async fn beside_a_stellar_node() {
    let guests = UserManagedNodes::new(&install().await, NAMESPACE, 4);
    (1..=3).for_each(|number| guests.apply(number, &json!({})));
    close_ledgers(&guests, &[1, 2, 3]).await;
    let mut node = guests.keys.node(4);
    let set = UserManagedNodes::stateful_set(4);
    node["spec"]["version"] = json!(
        set["spec"]["template"]["spec"]["containers"][0]["image"]
            .as_str()
            .unwrap()
            .split(':')
            .nth(1)
    );
    guests
        .kubectl("apply -f -", &format!("{}\n{node}", guests.keys.secret(4)))
        .expect_success("a StellarNode");
    wait_for("it to vote", DEFAULT_TIMEOUT, async || {
        (guests.rows()["validator-4"]["ready"] == true).then_some(())
    })
    .await;

    guests
        .kubectl("scale statefulset core-3 --replicas 0", "")
        .expect_success("a stop");
    guests
        .kubectl("delete --wait=false pvc/data-validator-4-0 pod/validator-4-0", "")
        .expect_success("its volume");
    wait_for("it to wait for the other two", DEFAULT_TIMEOUT, async || {
        let why = guests.rows()["validator-4"]["why"].to_string();
        why.contains("kubectl scale statefulset core-1 core-2 --namespace stellar --replicas 0")
            .then(|| println!("{why}"))
    })
    .await;
}
