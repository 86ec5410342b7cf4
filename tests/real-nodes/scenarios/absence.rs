//! A validator or an RPC that has missed many ledgers catches up without the user's help.

use std::time::Instant;

use futures::future::join_all;
use test_kit::wait_for;

use crate::client::Rpc;
use crate::network::{LONG, Network, signal};

fn restart_events(network: &Network) -> String {
    network.kubectl(
        "get events --field-selector reason=Restarting --no-headers -o custom-columns=N:.metadata.name,A:.action",
    )
}

/// Freezes `validator-4` for `ledgers` ledgers, and waits until it votes again.
///
/// `end_signal` ends the absence: `-KILL` restarts the container, and `-CONT` is like a partition that heals.
async fn assert_returns_after_absence(network: &Network, ledgers: u64, end_signal: &str) {
    let left = network.wait_for_ledger("validator-4", 10).await;
    let earlier_events = restart_events(network);

    // The operator would otherwise end a long absence early, as a hang.
    network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts=true");
    signal("validator-4", "-STOP");
    let back = network.wait_for_ledger("validator-1", left + ledgers).await;

    signal("validator-4", end_signal);
    let started = Instant::now();
    wait_for("the hang to end", LONG, async || {
        let reasons = network.kubectl("get stellarnode validator-4 -o jsonpath={.status.conditions[*].reason}");
        (!reasons.contains("CoreHung")).then_some(())
    })
    .await;
    network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts-");

    network.wait_for_ledger("validator-4", back).await;
    network.wait_until_all_vote().await;
    println!(
        "away from ledger {left} to {back}, {end_signal}: it votes after {:.0?}",
        started.elapsed()
    );

    let events = restart_events(network);
    let restarts: Vec<&str> = events.lines().filter(|event| !earlier_events.contains(event)).collect();
    println!("restarts: {restarts:?}");
    // A stellar-core that gets stuck is restarted to fetch a checkpoint: see "After an absence" in docs/recovery.md.
    let is_expected = |event: &&str| event.starts_with("validator-4") && event.ends_with("RestartForCheckpoint");
    assert!(
        restarts.len() <= 1 && restarts.iter().all(is_expected),
        "{ledgers} ledgers, {end_signal}: expected at most one restart, for the checkpoint: {restarts:?}"
    );
}

/// `LASTING=1` uses checkpoints of 64 ledgers. `AWAY=110` tries only an absence of that many ledgers.
#[tokio::test(flavor = "multi_thread")]
async fn validator_votes_again_after_any_absence_and_others_keep_their_pods() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_none() {
        return println!("skipped: absences: only the real stellar-core can get stuck after one");
    }
    let (flags, mut absences) = match std::env::var_os("LASTING") {
        Some(_) => ("--validators=4", vec![(150, "-KILL")]),
        None => (
            "--throwaway",
            vec![(150, "-KILL"), (110, "-KILL"), (250, "-CONT"), (150, "-CONT")],
        ),
    };
    if let Ok(ledgers) = std::env::var("AWAY") {
        absences = vec![(ledgers.parse().unwrap(), "-KILL")];
    }

    let network = Network::new(flags).await;
    network.apply();
    network.wait_until_all_vote().await;
    let get_other_pods = "get pods validator-1-0 validator-2-0 validator-3-0 -o jsonpath={..metadata.uid}";
    let other_pods = network.kubectl(get_other_pods);

    for (ledgers, end_signal) in absences {
        assert_returns_after_absence(&network, ledgers, end_signal).await;
    }

    assert_eq!(network.kubectl(get_other_pods), other_pods);
}

/// Suspends an RPC for 150 ledgers from `first_ledger` on, and prints how long it takes to serve again.
async fn suspend_rpc(network: &Network, name: &str, first_ledger: u64) {
    let set_suspended = |suspended: bool| {
        network.kubectl(&format!(
            r#"patch stellarnode {name} --type merge -p {{"spec":{{"suspended":{suspended}}}}}"#
        ));
    };
    let rpc = Rpc::new(network, name);

    let left = network.wait_for_ledger("validator-1", first_ledger).await;
    set_suspended(true);
    let back = network.wait_for_ledger("validator-1", left + 150).await;
    set_suspended(false);

    let started = Instant::now();
    network.wait_for_condition(name, "Ready", "PodsReady").await;
    wait_for(&format!("{name} to serve"), LONG, async || {
        rpc.latest_ledger().await.filter(|ledger| *ledger > back)
    })
    .await;
    println!(
        "{name} was away from ledger {left} to {back}, and serves after {:.0?}",
        started.elapsed()
    );
    assert_eq!(rpc.has_account(1).await, Some(true));
}

/// Three RPCs leave at different positions within a checkpoint. `LASTING=1` has 5-second ledgers.
#[tokio::test(flavor = "multi_thread")]
async fn rpc_returns_to_service_after_missing_150_ledgers() {
    if std::env::var_os("STELLAR_RPC_IMAGE").is_none() {
        return println!("skipped: an absence of RPC: set STELLAR_RPC_IMAGE");
    }
    let flags = match std::env::var_os("LASTING") {
        Some(_) => "--validators=1 --quickstart",
        None => "--validators=1 --quickstart --throwaway",
    };
    let names = ["rpc", "rpc-2", "rpc-3"];

    let network = Network::with_servers(flags).await;
    let manifest = network.read("rpc.yaml");
    let manifests = names.map(|name| manifest.replace("name: rpc", &format!("name: {name}")));
    network.write("rpc.yaml", &manifests.join("---\n"));
    network.edit("kustomization.yaml", "name: rpc }", "name: rpc.* }");
    network.apply();
    network.run_checked("wait --timeout=20m");
    Rpc::new(&network, "rpc").pay(1).await;

    // A distance of 21 spreads the departures over checkpoints of 64 ledgers, and also over those of 8.
    let now = network.wait_for_ledger("validator-1", 1).await;
    let departures = names.into_iter().zip([now, now + 21, now + 42]);
    join_all(departures.map(|(name, ledger)| suspend_rpc(&network, name, ledger))).await;

    Rpc::new(&network, "rpc").pay(2).await;
}
