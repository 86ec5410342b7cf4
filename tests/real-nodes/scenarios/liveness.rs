//! Liveness probes restart the containers that hang, and no container that is only waiting.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use test_kit::{Cluster, wait_for};
use tokio::time::sleep;

use crate::firewall::Firewall;
use crate::network::{LONG, Network, find_process, has_real_servers, signal_process, version};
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
async fn frozen_database_restarts_no_horizon_with_a_read_replica() {
    if !has_real_servers() {
        return println!("skipped: a frozen database: the stand-ins have no database");
    }
    let network = network_with_servers().await;
    let url = network.kubectl("exec deployment/horizon -c horizon -- printenv DATABASE_URL");
    let (_, address) = url.trim().split_once("://").unwrap();
    let variable = json!({ "name": "RO_DATABASE_URL", "value": format!("postgres://{address}") });
    let patch = json!([{ "op": "add", "path": "/spec/env/-", "value": variable }]);
    network.kubectl(&format!("patch stellarnode horizon --type json -p {patch}"));
    sleep(Duration::from_secs(10)).await;
    network.kubectl("rollout status deployment/horizon --timeout=5m");
    sleep(Duration::from_secs(30)).await;

    // The cluster has a process namespace of its own.
    let signal_database = |signal: &str| Command::new("pkill").args([signal, "-x", "postgres"]).status().unwrap();
    assert!(signal_database("-STOP").success());
    sleep(OUTAGE).await;

    let restarts = network.probe_restarts();
    assert!(
        !restarts.iter().any(|restart| restart.ends_with("{horizon}")),
        "{restarts:?}"
    );
    signal_database("-CONT");
    assert!(network.run("wait").0);
}

#[tokio::test(flavor = "multi_thread")]
async fn long_halt_restarts_no_container() {
    if !has_real_servers() {
        return println!("skipped: a halt: the stand-ins' captive cores follow no network");
    }
    let network = Network::with_servers("--throwaway --validators 2 --horizon").await;
    network.apply();
    assert!(network.run("wait").0);
    sleep(Duration::from_secs(30)).await;

    let partition = Firewall::peer_port("validator-2");
    sleep(OUTAGE).await;

    let restart_counts = network.kubectl("get pods -o jsonpath={..restartCount}");
    assert_eq!(network.probe_restarts(), [""; 0]);
    assert!(restart_counts.split(' ').all(|count| count == "0"), "{restart_counts}");
    drop(partition);
    assert!(network.run("wait").0);
}

#[tokio::test(flavor = "multi_thread")]
async fn rpc_with_a_stuck_captive_core_is_restarted() {
    if !has_real_servers() {
        return println!("skipped: a stuck captive core: the stand-ins have none");
    }
    let network = network_with_servers().await;
    sleep(Duration::from_secs(30)).await;

    // Only the thread that applies ledgers writes to RPC's pipe, which is descriptor 3. strace holds that write.
    let core = find_process("rpc-", "stellar-core\0");
    let pipe = fs::read_link(core.join("fd/3")).unwrap();
    let mut strace = Command::new("strace")
        .args([
            "-f",
            "-o",
            "/dev/null",
            "-e",
            "trace=write",
            "-e",
            "inject=write:delay_enter=900s",
            "-P",
        ])
        .arg(pipe)
        .arg("-p")
        .arg(core.file_name().unwrap())
        .spawn()
        .unwrap();
    let stuck_at = Instant::now();
    sleep(Duration::from_secs(150)).await;
    let info = network.kubectl("exec deployment/rpc -c stellar-rpc -- curl -s -m 5 http://127.0.0.1:11626/info");
    assert!(info.contains("Synced!"), "{info}");

    wait_for("the restart", LONG, async || {
        sleep(Duration::from_secs(5)).await;
        (!network.probe_restarts().is_empty()).then_some(())
    })
    .await;
    println!("the restart began after {:.0?}", stuck_at.elapsed());
    strace.kill().unwrap();
    strace.wait().unwrap();

    sleep(Duration::from_secs(30)).await;
    assert!(network.run("wait").0);
    let restarts = network.probe_restarts();
    assert!(
        restarts.len() == 1 && restarts[0].ends_with("{stellar-rpc}"),
        "{restarts:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_become_ready_behind_a_proxy() {
    let network = Network::with_servers("--throwaway --validators 2").await;
    // Nothing listens on this port of the pod, so each request that uses the proxy fails.
    let proxy = "{name: http_proxy, value: 'http://127.0.0.1:3128'}";
    network.edit("every-validator.yaml", "env: [", &format!("env: [{proxy}, "));
    network.edit("rpc.yaml", "spec:\n", &format!("spec:\n  env: [{proxy}]\n"));
    network.apply();
    assert!(network.run("wait").0);

    let rpc_pods = || network.kubectl("get pods -l app.kubernetes.io/instance=rpc -o name");
    let old_pods = rpc_pods();
    network.run_checked("restart rpc");
    wait_for("a new pod", LONG, async || (rpc_pods() != old_pods).then_some(())).await;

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
