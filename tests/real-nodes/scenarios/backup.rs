//! A private network comes back from its directory and its bucket.

use std::fs;

use test_kit::wait_for;

use crate::client::creation;
use crate::network::{LONG, Network};
use crate::store::{STORE, Store};

const CREDENTIALS: &str = "--env-file own/secrets/backup.env";

/// A directory whose credentials are still to be filled in.
async fn with_backup() -> Network {
    let network = Network::new("--throwaway --quickstart --backup s3://bucket/own").await;
    network.edit(
        "secrets/backup.env",
        "# AWS_ENDPOINT_URL=https://s3.example.org",
        &format!("AWS_ENDPOINT_URL=http://{STORE}"),
    );
    network
}

fn fill_in(network: &Network) {
    for value in ["access", "secret", "eu-west-1"] {
        network.edit("secrets/backup.env", "FILL_IN", value);
    }
}

/// A pod adds a checkpoint only if it names the hash of the one before.
async fn is_safe_beyond(network: &Network, ledger: u32) {
    network
        .until_all("backup.ledger", |safe| {
            safe.parse().is_ok_and(|safe: u32| safe > ledger)
        })
        .await;
    println!("the backup is beyond ledger {ledger}");
}

/// Leaves ledgers with a payment between idle ones, after the upgrade from protocol 0.
async fn pay_now_and_then(network: &Network) {
    network
        .until_all(r#"conditions[?(@.type=="Upgraded")].status"#, |status| status == "True")
        .await;
    println!("{}", network.ledger("validator-1"));
    for account in 1..=5 {
        let url = format!("http://127.0.0.1:11626/tx?blob={}", creation(account));
        // stellar-core takes a transaction only once a ledger has the one before.
        wait_for("a payment", LONG, async || {
            let answer = network.kubectl(&format!("exec validator-1-0 -c stellar-core -- curl -s -m 5 {url}"));
            answer.contains("PENDING").then_some(())
        })
        .await;
    }
}

/// Loses all objects and volumes, and restores the network. Returns the ledger from which it went on.
async fn lose_and_restore(network: &Network, store: &Store) -> u32 {
    network.lose().await;
    let before = store.files();
    let last = before.last_checkpoint("own");
    network.directory("apply");
    let (has_recovered, said) = network.run("recover");
    assert!(!has_recovered && said.contains("never start them again") && said.contains("Not confirmed"));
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
    let network = with_backup().await;
    network.directory("apply");
    network
        .until_all(r#"conditions[?(@.type=="Ledger")].reason"#, |reason| {
            reason == "ArchiveUnreadable"
        })
        .await;
    fill_in(&network);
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

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_names_a_damaged_file_and_a_copy_returns_to_an_earlier_ledger() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_none() {
        return println!("skipped: a damaged bucket file: set STELLAR_CORE_IMAGE");
    }
    let Some(store) = Store::start(&["--auth-key", "access,secret", "--dir-cache-time", "1s"]) else {
        return;
    };
    let network = with_backup().await;
    fill_in(&network);
    network.directory("apply");
    pay_now_and_then(&network).await;
    is_safe_beyond(&network, 90).await;
    network.lose().await;
    let files = store.files();
    let (last, bucket) = (files.last_checkpoint("own"), files.needed_bucket("own"));
    let (sound, name) = (fs::read(bucket).unwrap(), bucket.file_name().unwrap().to_str().unwrap());
    assert!(
        network
            .run(&format!(
                "backup copy s3://bucket/own s3://bucket/earlier --to-ledger 80 {CREDENTIALS}"
            ))
            .0
    );

    fs::write(bucket, &sound[..sound.len() / 2]).unwrap();
    network.directory("apply");
    let recover = network.once_it_says("recover --yes", name);
    let (is_sound, said) = network.run(&format!("backup verify s3://bucket/own {CREDENTIALS}"));
    assert!(!is_sound && said.contains(name));
    fs::write(bucket, sound).unwrap();
    println!("{}", recover.last_line_of_success());
    is_safe_beyond(&network, last + 8).await;
    assert!(
        network
            .run(&format!("backup verify --all s3://bucket/own {CREDENTIALS}"))
            .0
    );

    network.lose().await;
    network.edit("every-validator.yaml", "s3://bucket/own", "s3://bucket/earlier");
    network.directory("apply");
    let (has_recovered, said) = network.run("recover --yes");
    assert!(has_recovered && said.contains("restores ledger 79 from"));
    is_safe_beyond(&network, 79).await;
}
