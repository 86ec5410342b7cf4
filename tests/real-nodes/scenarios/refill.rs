//! A restored network works before it has its old history back, and a drill runs beside it.

use std::time::{Duration, Instant};

use test_kit::wait_for;

use crate::client::{BALANCE, Servers, creation};
use crate::install_overlay;
use crate::minio::Minio;
use crate::network::{LONG, Network, version};

const FLAGS: &str = "--throwaway --quickstart --validators 1";
const CREDENTIALS: &str = "--env-file own/secrets/backup.env";
const SERVERS: &str = "  - rpc.yaml\n  - horizon.yaml\n  - postgres.yaml\n";

async fn until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    wait_for(what, LONG, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        holds().then_some(())
    })
    .await;
    println!("{what} ({:.0?})", began.elapsed());
}

fn status(network: &Network, name: &str, field: &str) -> String {
    network.kubectl(&format!("get stellarnode {name} -o jsonpath={{.status.{field}}}"))
}

fn safe(network: &Network) -> u64 {
    status(network, "validator-1", "backup.ledger").parse().unwrap_or(0)
}

async fn until_the_next_ledgers_are_safe(network: &Network) {
    let present = wait_for("a ledger", LONG, async || network.ledger("validator-1")["num"].as_u64()).await;
    until("new ledgers are in the backup", || safe(network) > present + 4).await;
}

fn in_core(network: &Network, command: &str) -> String {
    network
        .try_kubectl(&format!("exec validator-1-0 -c stellar-core -- {command}"))
        .stdout
}

/// The oldest checkpoint of which the first validator's volume has the headers.
fn oldest_on_volume(network: &Network) -> Option<u32> {
    let files = in_core(network, "find /data/history/ledger -type f");
    files
        .lines()
        .filter_map(|path| crate::store::checkpoint_of(path.as_ref()))
        .min()
}

async fn create_through_core(network: &Network, account: u16) {
    let submit = format!("curl -s -m 5 http://127.0.0.1:11626/tx?blob={}", creation(account));
    until("stellar-core takes a transaction", || {
        in_core(network, &submit).contains("PENDING")
    })
    .await;
    until_the_next_ledgers_are_safe(network).await;
}

async fn until_served(servers: &Servers, account: u16) {
    let balance = wait_for("Horizon", LONG, async || servers.balance_in_horizon(account).await).await;
    assert_eq!(balance, BALANCE);
    wait_for("RPC", LONG, async || {
        servers.rpc.has_account(account).await?.then_some(())
    })
    .await;
    println!("Horizon and RPC have account {account}");
}

/// The ledger that can be restored, if all history is sound.
fn verify(network: &Network) -> u32 {
    let (is_sound, said) = network.run(&format!("backup verify --all s3://bucket/own {CREDENTIALS}"));
    assert!(is_sound && said.contains("from 7 to"));
    let (_, ledger) = said.split_once("restored: ledger ").unwrap();
    ledger.split(' ').next().unwrap().parse().unwrap()
}

/// A network of which only the directory and the backup are left. It has account 1.
async fn lost_network(store: &Minio) -> Network {
    let flags = format!("{FLAGS} --horizon --backup s3://bucket/own");
    let network = Network::in_namespace(install_overlay("cluster").await, crate::NAMESPACE, &flags);
    network.write("secrets/backup.env", &store.account("*").await.variables);
    let edit = |old: &str, new: &str| network.edit("kustomization.yaml", old, new);
    for (image, place) in [
        ("rpc", "stellar-rpc }\n      - { op: add, path: /spec/version, value:"),
        (
            "horizon",
            "stellar-horizon }\n      - { op: add, path: /spec/version, value:",
        ),
        ("postgres", "postgres, newTag:"),
    ] {
        edit(place, &format!("{place} '{}' }} #", version(image).unwrap()));
    }
    edit("  - friendbot.yaml\n", "");
    edit(SERVERS, "");
    network.directory("apply");
    create_through_core(&network, 1).await;
    // Below ledger 64 a restore fetches all history.
    until("the backup has old history", || safe(&network) > 80).await;
    network.lose().await;
    edit("resources:\n", &format!("resources:\n{SERVERS}"));
    network
}

async fn restore_with_servers(network: &Network) {
    network.directory("apply");
    assert!(network.run("recover --yes").0);
    assert!(network.run("wait").0);
    let servers = Servers::of(network);
    until_served(&servers, 1).await;
    wait_for("a transaction through Horizon", LONG, async || servers.create(2).await).await;
    until_served(&servers, 2).await;
    until_the_next_ledgers_are_safe(network).await;
}

async fn add_validator(network: &Network) {
    assert!(network.run("init own --add-validator").0);
    network.directory("apply");
    let voting = r#"conditions[?(@.type=="Voting")].status"#;
    until("a new validator votes", || {
        status(network, "validator-2", voting) == "True"
    })
    .await;
    assert!(network.run("wait").0);
}

async fn until_refilled(network: &Network) {
    until("the volume has its history back", || {
        oldest_on_volume(network) == Some(7)
            && in_core(network, "ls /data/history/.well-known").trim() == "stellar-history.json"
    })
    .await;
}

/// What a drill must not change: the pods, their restarts, the peers, the quorum sets, and the state of a recovery.
fn outline(network: &Network) -> [String; 3] {
    [
        "pods -o jsonpath={.items[*].metadata.uid}{..restartCount}",
        "configmaps -o jsonpath={.items[*].data}",
        "stellarnodes -o jsonpath={.items[*].status.recovery.phase}{.items[*].status.recovery.hold}",
    ]
    .map(|what| network.kubectl(&format!("get {what}")))
}

async fn drill_beside(network: &Network, store: &Minio) {
    let (before, account) = (outline(network), store.account("drill/*").await);
    assert!(
        network
            .run(&format!("backup copy s3://bucket/own s3://bucket/drill {CREDENTIALS}"))
            .0
    );
    network.kubectl("create namespace drill");
    let flags = format!("{FLAGS} --backup s3://bucket/drill");
    let drill = Network::in_namespace(test_kit::Cluster::connect(), "drill", &flags);
    drill.edit("kustomization.yaml", "  - rpc.yaml\n  - friendbot.yaml\n", "");
    drill.write("secrets/backup.env", &account.variables);
    drill.directory("apply");
    assert!(drill.run("recover --yes").0);
    // Its sequence number is valid only after the two transactions of the real network.
    create_through_core(&drill, 3).await;

    until_the_next_ledgers_are_safe(network).await;
    assert_eq!(Servers::of(network).rpc.has_account(3).await, Some(false));
    assert_eq!(outline(network), before);
    let (own, other): (Vec<_>, Vec<_>) = store
        .requests_of(&account)
        .into_iter()
        .partition(|uri| uri.contains("drill"));
    assert!(!own.is_empty() && other.is_empty(), "{other:?}");
    drill.lose().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_network_serves_while_it_refills_and_a_drill_leaves_it_alone() {
    if std::env::var_os("STELLAR_HORIZON_IMAGE").is_none() {
        return println!("skipped: a refill and a drill: give the real images, as tests/real-nodes/README.md says");
    }
    let Some(store) = Minio::start().await else {
        return println!("skipped: a refill and a drill: install MinIO");
    };
    let network = lost_network(&store).await;
    let previous = verify(&network) - 8;
    store.serve_from(previous);
    restore_with_servers(&network).await;
    // Before the join, which restarts pods.
    drill_beside(&network, &store).await;
    add_validator(&network).await;
    // The pod may be restarting for the join.
    until("the volume still lacks its old history", || {
        oldest_on_volume(&network) == Some(previous)
    })
    .await;

    store.serve_from(0);
    until_refilled(&network).await;
    verify(&network);
}
