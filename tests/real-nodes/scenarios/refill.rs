//! After a restore, a validator downloads its old history from the backup in the background, which is the *refill*.
//! The network must work meanwhile. A *drill* practises a restore in another namespace, from a copy of the backup.

use std::time::{Duration, Instant};

use test_kit::wait_for;

use crate::client::{BALANCE, Servers, create_account_blob};
use crate::install_overlay;
use crate::minio::Minio;
use crate::network::{LONG, Network, version};

const FLAGS: &str = "--throwaway --quickstart --validators 1";
/// With `--throwaway`, checkpoints are 8 ledgers apart.
const FIRST_CHECKPOINT: u32 = 7;
const CREDENTIALS: &str = "--env-file own/secrets/backup.env";
const SERVER_MANIFESTS: &str = "  - rpc.yaml\n  - horizon.yaml\n  - postgres.yaml\n";

async fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let started = Instant::now();
    wait_for(what, LONG, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        condition().then_some(())
    })
    .await;
    println!("{what} ({:.0?})", started.elapsed());
}

fn status(network: &Network, name: &str, field: &str) -> String {
    network.kubectl(&format!("get stellarnode {name} -o jsonpath={{.status.{field}}}"))
}

fn backup_ledger(network: &Network) -> u64 {
    status(network, "validator-1", "backup.ledger").parse().unwrap_or(0)
}

async fn wait_for_new_ledgers_in_backup(network: &Network) {
    let current = wait_for("a ledger", LONG, async || network.ledger("validator-1")["num"].as_u64()).await;
    wait_until("new ledgers are in the backup", || backup_ledger(network) > current + 4).await;
}

fn exec_in_core(network: &Network, command: &str) -> String {
    network
        .try_kubectl(&format!("exec validator-1-0 -c stellar-core -- {command}"))
        .stdout
}

/// The oldest checkpoint of which the first validator's volume has the headers.
fn oldest_checkpoint_on_volume(network: &Network) -> Option<u32> {
    let files = exec_in_core(network, "find /data/history/ledger -type f");
    files
        .lines()
        .filter_map(|path| crate::store::checkpoint_of(path.as_ref()))
        .min()
}

async fn create_account_through_core(network: &Network, account: u16) {
    let submit = format!(
        "curl -s -m 5 http://127.0.0.1:11626/tx?blob={}",
        create_account_blob(account)
    );
    wait_until("stellar-core takes a transaction", || {
        exec_in_core(network, &submit).contains("PENDING")
    })
    .await;
    wait_for_new_ledgers_in_backup(network).await;
}

async fn wait_until_served(servers: &Servers, account: u16) {
    let balance = wait_for("Horizon", LONG, async || servers.balance_in_horizon(account).await).await;
    assert_eq!(balance, BALANCE);
    wait_for("RPC", LONG, async || {
        servers.rpc.has_account(account).await?.then_some(())
    })
    .await;
    println!("Horizon and RPC have account {account}");
}

/// Asserts that the whole backup is intact, and returns the ledger that it can restore.
fn verify_backup(network: &Network) -> u32 {
    let (is_intact, output) = network.run(&format!("backup verify --all s3://bucket/own {CREDENTIALS}"));
    assert!(is_intact && output.contains(&format!("from {FIRST_CHECKPOINT} to")));
    let (_, ledger) = output.split_once("restored: ledger ").unwrap();
    ledger.split(' ').next().unwrap().parse().unwrap()
}

/// Returns a network of which only the directory and the backup are left. Its ledger has account 1.
async fn lost_network(store: &Minio) -> Network {
    let flags = format!("{FLAGS} --horizon --backup s3://bucket/own");
    let network = Network::in_namespace(install_overlay("cluster").await, crate::NAMESPACE, &flags);
    network.write("secrets/backup.env", &store.account("*").await.variables);

    let edit = |old: &str, new: &str| network.edit("kustomization.yaml", old, new);
    for (image, setting) in [
        ("rpc", "stellar-rpc }\n      - { op: add, path: /spec/version, value:"),
        (
            "horizon",
            "stellar-horizon }\n      - { op: add, path: /spec/version, value:",
        ),
        ("postgres", "postgres, newTag:"),
    ] {
        // Use the image that the nodes have. The old version becomes a comment.
        edit(setting, &format!("{setting} '{}' }} #", version(image).unwrap()));
    }
    edit("  - friendbot.yaml\n", "");
    edit(SERVER_MANIFESTS, "");

    network.apply();
    create_account_through_core(&network, 1).await;
    // Below ledger 64 a restore fetches all history.
    wait_until("the backup has old history", || backup_ledger(&network) > 80).await;

    network.delete_everything().await;
    edit("resources:\n", &format!("resources:\n{SERVER_MANIFESTS}"));
    network
}

/// Restores the network, and checks that Horizon and RPC serve both an old and a new account.
async fn restore_with_servers(network: &Network) {
    network.apply();
    network.run_checked("recover --yes");
    network.run_checked("wait");

    let servers = Servers::new(network);
    wait_until_served(&servers, 1).await;
    wait_for("a transaction through Horizon", LONG, async || {
        servers.create_account(2).await
    })
    .await;
    wait_until_served(&servers, 2).await;
    wait_for_new_ledgers_in_backup(network).await;
}

async fn add_validator(network: &Network) {
    network.run_checked("init own --add-validator");
    network.apply();
    let voting = r#"conditions[?(@.type=="Voting")].status"#;
    wait_until("a new validator votes", || {
        status(network, "validator-2", voting) == "True"
    })
    .await;
    network.run_checked("wait");
}

/// A complete refill also deletes its marker file from `.well-known`.
async fn wait_until_refilled(network: &Network) {
    wait_until("the volume has its history back", || {
        oldest_checkpoint_on_volume(network) == Some(FIRST_CHECKPOINT)
            && exec_in_core(network, "ls /data/history/.well-known").trim() == "stellar-history.json"
    })
    .await;
}

/// What a drill must not change: the pods, their restarts, the peers, the quorum sets, and the state of a recovery.
fn fingerprint(network: &Network) -> [String; 3] {
    [
        "pods -o jsonpath={.items[*].metadata.uid}{..restartCount}",
        "configmaps -o jsonpath={.items[*].data}",
        "stellarnodes -o jsonpath={.items[*].status.recovery.phase}{.items[*].status.recovery.hold}",
    ]
    .map(|what| network.kubectl(&format!("get {what}")))
}

async fn assert_drill_is_isolated(network: &Network, store: &Minio) {
    let before = fingerprint(network);
    let account = store.account("drill/*").await;

    network.run_checked(&format!("backup copy s3://bucket/own s3://bucket/drill {CREDENTIALS}"));
    network.kubectl("create namespace drill");
    let flags = format!("{FLAGS} --backup s3://bucket/drill");
    let drill = Network::in_namespace(test_kit::Cluster::connect(), "drill", &flags);
    drill.edit("kustomization.yaml", "  - rpc.yaml\n  - friendbot.yaml\n", "");
    drill.write("secrets/backup.env", &account.variables);
    drill.apply();
    drill.run_checked("recover --yes");
    // This transaction is valid only if the drill has restored the two transactions of the real network.
    create_account_through_core(&drill, 3).await;

    wait_for_new_ledgers_in_backup(network).await;
    assert_eq!(Servers::new(network).rpc.has_account(3).await, Some(false));
    assert_eq!(fingerprint(network), before);

    let (drill_requests, other_requests): (Vec<_>, Vec<_>) = store
        .requests_of(&account)
        .into_iter()
        .partition(|uri| uri.contains("drill"));
    assert!(
        !drill_requests.is_empty() && other_requests.is_empty(),
        "{other_requests:?}"
    );
    drill.delete_everything().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_network_serves_while_it_refills_and_a_drill_does_not_affect_it() {
    if std::env::var_os("STELLAR_HORIZON_IMAGE").is_none() {
        return println!("skipped: a refill and a drill: give the real images, as tests/real-nodes/README.md says");
    }
    let Some(store) = Minio::start().await else {
        return println!("skipped: a refill and a drill: install MinIO");
    };

    let network = lost_network(&store).await;

    // Stall the refill: the store serves only the last two checkpoints, which are 8 ledgers apart.
    let oldest_available = verify_backup(&network) - 8;
    store.block_checkpoints_before(oldest_available);
    restore_with_servers(&network).await;

    // The drill comes first, because the new validator restarts pods.
    assert_drill_is_isolated(&network, &store).await;
    add_validator(&network).await;
    // The pod may be restarting for the join.
    wait_until("the volume still lacks its old history", || {
        oldest_checkpoint_on_volume(&network) == Some(oldest_available)
    })
    .await;

    // Let the refill finish.
    store.block_checkpoints_before(0);
    wait_until_refilled(&network).await;
    verify_backup(&network);
}
