//! A firewall blocks a port. The status names the port, and opening it heals the network.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::firewall::Firewall;
use crate::fixtures::create_network;
use crate::network::{Network, has_real_servers, signal};

fn pod_ip(network: &Network, validator: &str) -> String {
    network.kubectl(&format!("get pod {validator}-0 -o jsonpath={{.status.podIP}}"))
}

/// Cuts `validator` off from the pods of the `others`.
fn cut_between(network: &Network, validator: &str, others: &[&str]) -> Firewall {
    let mut addresses = Vec::new();
    for other in others {
        let pods = format!("get pods -l app.kubernetes.io/instance={other} -o jsonpath={{.items[*].status.podIP}}");
        addresses.extend(network.kubectl(&pods).split_whitespace().map(str::to_owned));
    }

    let filter = format!("ip saddr {{ {} }}", addresses.join(", "));
    Firewall::new(&format!("{validator}-0"), &[&filter])
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_peer_port_is_named() {
    let (network, _nodes) = create_network("--validators 4", 4).await;
    let warnings = network.kubectl("get events --field-selector reason=PeersUnreachable -o name");
    assert_eq!(warnings, "", "a normal start raises no report");

    let firewall = Firewall::peer_port("validator-1");
    let blocked_at = Instant::now();
    let members = "stellar/validator-2, stellar/validator-3, stellar/validator-4 (port 11625)";
    network
        .wait_for_condition("validator-1", "PeersReachable", members)
        .await;
    println!("named after {:.0?}", blocked_at.elapsed());
    assert!(network.run("peers").1.contains("PeersUnreachable"));

    drop(firewall);
    network.wait_until_all_vote().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_of_ten_minutes_suggests_no_recovery_and_restarts_nothing() {
    let network = if has_real_servers() {
        Network::with_servers("--horizon").await
    } else {
        Network::new("--validators 4").await
    };
    network.apply();
    assert!(network.run("wait --timeout 30m").0);

    // The captive cores of Horizon and RPC would relay votes between the halves.
    let second_half = ["validator-3", "validator-4", "horizon", "rpc"];
    let firewalls = ["validator-1", "validator-2"].map(|validator| cut_between(&network, validator, &second_half));
    let members = "stellar/validator-3, stellar/validator-4 (port 11625)";
    network
        .wait_for_condition("validator-1", "PeersReachable", members)
        .await;
    for _ in 0..10 {
        sleep(Duration::from_secs(60)).await;
        let statuses = network.kubectl("get stellarnodes -o jsonpath={.items[*].status}");
        assert!(!statuses.contains("stellar-operator recover"), "{statuses}");
    }

    network.wait_for_condition("validator-1", "Ledger", "Halted").await;
    assert!(!network.run("peers").1.contains("stellar-operator recover"));
    assert_eq!(network.probe_restarts(), [""; 0]);

    drop(firewalls);
    assert!(network.run("wait").0);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocked_archive_port_is_named() {
    let (network, _nodes) = create_network("--throwaway", 4).await;
    // Peers supply about 100 ledgers, so a validator that is further behind needs an archive.
    network.wait_for_ledger("validator-1", 150).await;

    let others = ["validator-1", "validator-2", "validator-3"].map(|validator| pod_ip(&network, validator));
    let filter = format!("ip daddr {{ {} }} tcp dport 11629", others.join(", "));
    let firewall = Firewall::new("validator-4-0", &[&filter]);
    network.allow_deletion("pvc/data-validator-4-0");
    network.kubectl("delete pvc/data-validator-4-0 pod/validator-4-0");
    let members = "stellar/validator-1, stellar/validator-2, stellar/validator-3 (port 11629)";
    network
        .wait_for_condition("validator-4", "PeersReachable", members)
        .await;
    assert!(network.run("peers").1.contains("ArchivesUnreachable"));

    drop(firewall);
    let opened_at = Instant::now();
    network.wait_until_all_vote().await;
    println!("voting {:.0?} after the port was opened", opened_at.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_sidecar_is_mentioned_and_stays_healthy() {
    let (network, _nodes) = create_network("--validators 1", 1).await;
    let operators = "get pods -l app.kubernetes.io/name=stellar-operator -o jsonpath={.items[*].status.podIP}";
    let addresses = network.kubectl(operators).replace(' ', ", ");

    let firewall = Firewall::new("validator-1-0", &[&format!("ip saddr {{ {addresses} }}")]);
    network
        .wait_for_condition("validator-1", "SidecarReachable", "SidecarUnreachable")
        .await;
    let (is_healthy, output) = network.run("peers --check");
    assert!(is_healthy && output.contains("detects no forks, hangs"));

    drop(firewall);
    network.kubectl("wait stellarnode/validator-1 --for=condition=Ready");
    sleep(Duration::from_secs(30)).await;
    assert!(!network.run("peers").1.contains("sidecar"));
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_crashes_are_not_blamed_for_a_blocked_port() {
    let (network, _nodes) = create_network("--validators 4", 4).await;
    // After a first crash the container restarts at once, so a poll of the StellarNode may never see it unready.
    let restarts = r#"{.status.containerStatuses[?(@.name=="stellar-core")].restartCount}"#;
    for count in 1..=2 {
        signal("validator-1", "-KILL");
        for state in [&format!("jsonpath={restarts}={count}"), "condition=Ready"] {
            network.kubectl(&format!("wait pod/validator-1-0 --for={state} --timeout=7m"));
        }
        network.wait_for_condition("validator-1", "Ready", "PodReady").await;
        network.wait_until_all_vote().await;
    }

    let firewall = Firewall::peer_port("validator-1");
    network.wait_for_condition("validator-1", "Ready", "PodNotReady").await;
    let (_, at_first) = network.run("peers");
    network
        .wait_for_condition("validator-1", "PeersReachable", "PeersUnreachable")
        .await;
    let (_, later) = network.run("peers");

    assert!(!at_first.contains("CrashLoopBackOff") && !later.contains("CrashLoopBackOff"));
    drop(firewall);
    network.wait_until_all_vote().await;
}
