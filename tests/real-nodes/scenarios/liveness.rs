//! Liveness probes restart the containers that hang, and no container that is only waiting.

use std::time::{Duration, Instant};

use serde_json::json;
use test_kit::{Cluster, wait_for};
use tokio::time::sleep;

use crate::network::{LONG, Network, has_real_servers, signal_process, version};
use crate::{NAMESPACE, install};

/// Twice as long as a liveness probe takes to restart a container.
const OUTAGE: Duration = Duration::from_secs(600);

/// A process to stop: its pod, a part of its command line, and the name of its container.
type Hang = (&'static str, &'static str, &'static str);

async fn network_with_servers() -> Network {
    let network = Network::with_servers("--throwaway --validators 1 --horizon").await;
    network.apply();
    assert!(network.run("wait").0);
    network
}

/// Stops the processes, and waits until a probe has restarted each of their containers and the network works again.
async fn assert_restarted(network: &Network, hangs: &[Hang]) {
    // The probe has to see each captive core in sync first.
    sleep(Duration::from_secs(30)).await;
    for (pod, command, _) in hangs {
        signal_process(pod, command, "-STOP");
    }
    let stopped_at = Instant::now();

    wait_for("the restarts", LONG, async || {
        sleep(Duration::from_secs(5)).await;
        let restarts = network.probe_restarts();
        let is_restarted = |(pod, _, container): &Hang| {
            let mut restarts = restarts.iter();
            restarts.any(|restart| restart.starts_with(pod) && restart.ends_with(&format!("{{{container}}}")))
        };
        hangs.iter().all(is_restarted).then_some(())
    })
    .await;
    println!("the last restart began after {:.0?}", stopped_at.elapsed());

    sleep(Duration::from_secs(30)).await;
    assert!(network.run("wait").0);
    assert_eq!(network.probe_restarts().len(), hangs.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_captive_cores_and_validator_sidecars_are_restarted() {
    if !has_real_servers() {
        return println!("skipped: hung captive cores: the stand-ins have none");
    }
    let network = network_with_servers().await;

    let hangs = [
        ("rpc-", "stellar-core\0", "stellar-rpc"),
        ("horizon-", "stellar-core\0", "horizon"),
        ("validator-1-0", "stellar-operator\0health", "health"),
        ("validator-1-0", "stellar-operator\0history", "history"),
    ];
    assert_restarted(&network, &hangs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_servers_and_their_sidecars_are_restarted() {
    if !has_real_servers() {
        return println!("skipped: hung servers: friendbot has no stand-in");
    }
    let network = network_with_servers().await;

    let hangs = [
        ("rpc-", "stellar-rpc\0", "stellar-rpc"),
        ("horizon-", "stellar-horizon\0", "horizon"),
        ("friendbot-", "friendbot\0--conf", "friendbot"),
        ("rpc-", "stellar-operator\0health", "health"),
        ("rpc-", "stellar-operator\0history", "history"),
    ];
    assert_restarted(&network, &hangs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn database_outage_is_named_and_restarts_nothing() {
    if !has_real_servers() {
        return println!("skipped: a database outage: the stand-ins have no database");
    }
    let network = network_with_servers().await;

    network.kubectl("scale statefulset/horizon-pgsql --replicas 0");
    network
        .wait_for_condition("horizon", "StorageHealthy", "DatabaseUnusable")
        .await;
    sleep(OUTAGE).await;

    let (is_healthy, output) = network.run("peers --check");
    assert!(is_healthy && output.contains("Horizon stellar/horizon is not healthy (DatabaseUnusable)"));
    assert_eq!(network.probe_restarts(), [""; 0]);

    network.kubectl("scale statefulset/horizon-pgsql --replicas 1");
    assert!(network.run("wait").0);
}

#[tokio::test(flavor = "multi_thread")]
async fn captive_core_that_is_silent_during_a_catch_up_is_not_restarted() {
    if std::env::var_os("STELLAR_RPC_IMAGE").is_some() {
        return println!("skipped: a silent catch-up: only the stand-in can be told to be silent");
    }
    let cluster = install().await;
    // The mode makes the stand-in's captive core `silent` or `catching-up`. All four end up silent:
    // - `first` from its start;
    // - `later` after it has begun a catch-up;
    // - `restarted` in a new process, which has never been in sync;
    // - `hung` while in sync. Only this silence is a hang.
    for (name, mode) in [("first", "silent"), ("later", ""), ("restarted", ""), ("hung", "")] {
        let node = json!({
            "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode",
            "metadata": { "name": name, "namespace": NAMESPACE },
            "spec": {
                "nodeType": "SorobanRpc", "network": "testnet", "version": version("rpc"), "sorobanConfig": {},
                "resources": { "requests": { "cpu": "10m", "memory": "32Mi" } },
                "env": [{ "name": "STAND_IN_CAPTIVE_MODE", "value": mode }],
            },
        });
        cluster
            .kubectl(&["apply", "-f", "-"], &node.to_string())
            .expect_success(name);
    }
    let network = Network::in_namespace(cluster, NAMESPACE, "--validators 1");
    let set_mode = |name: &str, mode: &str| {
        let (deployment, script) = (format!("deployment/{name}"), format!("echo {mode} >captive-mode"));
        let arguments = ["exec", "--namespace", NAMESPACE, &deployment, "--", "sh", "-c", &script];
        Cluster::connect().kubectl(&arguments, "").expect_success(name);
    };
    network.kubectl("wait stellarnode/later stellarnode/restarted stellarnode/hung --for=condition=Ready --timeout=5m");
    sleep(Duration::from_secs(30)).await;

    set_mode("later", "catching-up");
    sleep(Duration::from_secs(15)).await;
    for name in ["later", "restarted", "hung"] {
        set_mode(name, "silent");
    }
    signal_process("restarted-", "stellar-rpc\0", "-KILL");
    sleep(OUTAGE).await;

    let restarts = network.probe_restarts();
    assert!(restarts.len() == 1 && restarts[0].starts_with("hung-"), "{restarts:?}");
}
