//! A private network comes back from its directory and its bucket.

use test_kit::wait_for;

use crate::network::{LONG, Network};
use crate::store::{STORE, Store};

/// A pod adds a checkpoint only if it names the hash of the one before.
async fn is_safe_beyond(network: &Network, ledger: u32) {
    network
        .until_all("backup.ledger", |safe| {
            safe.parse().is_ok_and(|safe: u32| safe > ledger)
        })
        .await;
    println!("the backup is beyond ledger {ledger}");
}

/// Loses all objects and volumes, and restores the network. Returns the ledger from which it went on.
async fn lose_and_restore(network: &Network, store: &Store) -> u32 {
    network.lose().await;
    let before = store.files();
    let last = before.last_checkpoint("own");
    network.directory("apply");
    let (has_recovered, said) = network.run("recover");
    assert!(!has_recovered && said.contains("must run nowhere") && said.contains("Not confirmed"));
    assert_eq!(said.matches(&format!("restores ledger {last} from")).count(), 4);
    assert!(store.files() == before, "an answer of no has changed the bucket");

    assert!(network.run("recover --yes").0);
    is_safe_beyond(network, last + 8).await;
    before.are_kept_up_to(last, &store.files());
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_network_is_restored_from_its_backup() {
    let Some(store) = Store::start(&["--auth-key", "access,secret"]) else {
        return;
    };
    let network = Network::new("--throwaway --backup s3://bucket/own").await;
    network.edit(
        "secrets/backup.env",
        "# AWS_ENDPOINT_URL=https://s3.example.org",
        &format!("AWS_ENDPOINT_URL=http://{STORE}"),
    );
    network.directory("apply");
    network
        .until_all(r#"conditions[?(@.type=="Ledger")].reason"#, |reason| {
            reason == "ArchiveUnreadable"
        })
        .await;
    for value in ["access", "secret", "eu-west-1"] {
        network.edit("secrets/backup.env", "FILL_IN", value);
    }
    network.directory("apply");
    let advice =
        network.kubectl(r#"get stellarnode validator-1 -o jsonpath={.status.conditions[?(@.type=="Ledger")].message}"#);
    network.kubectl(&format!(
        "{} --wait=false",
        advice.rsplit("run: kubectl ").next().unwrap()
    ));
    is_safe_beyond(&network, 0).await;
    let first = lose_and_restore(&network, &store).await;

    store.signal("-STOP");
    let pod = || network.kubectl("get pod validator-4-0 --ignore-not-found -o jsonpath={.metadata.uid}");
    let old = pod();
    network.kubectl("delete pvc/data-validator-4-0 pod/validator-4-0 --wait=false");
    wait_for("its next pod", LONG, async || {
        Some(pod()).filter(|new| *new != old && !new.is_empty())
    })
    .await;
    network.kubectl("wait pod/validator-4-0 --for=condition=Ready --timeout=5m");
    store.signal("-CONT");

    // Below ledger 64 a restore replays, and above it takes the buckets.
    is_safe_beyond(&network, first + 64).await;
    lose_and_restore(&network, &store).await;
}
