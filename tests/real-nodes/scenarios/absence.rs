//! A validator or an RPC returns from an absence without a person.

use std::time::Instant;

use futures::future::join_all;
use test_kit::wait_for;

use crate::client::Rpc;
use crate::network::{LONG, Network, signal};

/// `-KILL` restarts its container, and `-CONT` is like a partition that heals. `LASTING=1` has checkpoints of 64, and
/// `AWAY=110` only the absence of so many ledgers.
#[tokio::test(flavor = "multi_thread")]
async fn a_validator_returns_from_any_absence() {
    if std::env::var_os("STELLAR_CORE_IMAGE").is_none() {
        return println!("skipped: absences: only the real stellar-core crawls after one");
    }
    let (flags, absences) = match std::env::var_os("LASTING") {
        Some(_) => ("--validators=4", &[(150, "-KILL")][..]),
        None => (
            "--throwaway",
            &[(150, "-KILL"), (110, "-KILL"), (250, "-CONT"), (150, "-CONT")][..],
        ),
    };
    let network = Network::new(flags).await;
    network.directory("apply");
    let others = || network.kubectl("get pods validator-1-0 validator-2-0 validator-3-0 -o jsonpath={..metadata.uid}");
    network.until_all_vote().await;
    let before = others();
    let restarts = || {
        network.kubectl(
            "get events --field-selector reason=Restarting --no-headers -o custom-columns=N:.metadata.name,A:.action",
        )
    };
    let only: Option<u64> = std::env::var("AWAY").ok().map(|text| text.parse().unwrap());
    for (ledgers, end) in only.map_or(absences.to_vec(), |ledgers| vec![(ledgers, "-KILL")]) {
        let left = network.until_ledger("validator-4", 10).await;
        let earlier = restarts();
        // The operator would otherwise end a long absence early, as a hang.
        network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts=true");
        signal("validator-4", "-STOP");
        let back = network.until_ledger("validator-1", left + ledgers).await;
        signal("validator-4", end);
        let began = Instant::now();
        wait_for("the hang to end", LONG, async || {
            let reasons = network.kubectl("get stellarnode validator-4 -o jsonpath={.status.conditions[*].reason}");
            (!reasons.contains("CoreHung")).then_some(())
        })
        .await;
        network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts-");
        network.until_ledger("validator-4", back).await;
        network.until_all_vote().await;
        println!(
            "away from ledger {left} to {back}, {end}: it votes after {:.0?}",
            began.elapsed()
        );
        let all = restarts();
        let new: Vec<&str> = all.lines().filter(|event| !earlier.contains(event)).collect();
        println!("restarts: {new:?}");
        let is_for_it = |event: &&str| event.starts_with("validator-4") && event.ends_with("RestartForCheckpoint");
        assert!(
            new.len() <= 1 && new.iter().all(is_for_it),
            "one restart at most, for the checkpoint: {new:?}"
        );
    }
    assert_eq!(others(), before);
}

/// Suspends an RPC for 150 ledgers from `first_ledger` on, and prints how long it takes to serve again.
async fn suspend_rpc(network: &Network, name: &str, first_ledger: u64) {
    let set_suspended = |suspended: bool| {
        network.kubectl(&format!(
            r#"patch stellarnode {name} --type merge -p {{"spec":{{"suspended":{suspended}}}}}"#
        ));
    };
    let rpc = Rpc::of(network, name);

    let left = network.until_ledger("validator-1", first_ledger).await;
    set_suspended(true);
    let back = network.until_ledger("validator-1", left + 150).await;
    set_suspended(false);

    let began = Instant::now();
    network.until_condition(name, "Ready", "PodsReady").await;
    wait_for(&format!("{name} to serve"), LONG, async || {
        rpc.latest_ledger().await.filter(|ledger| *ledger > back)
    })
    .await;
    println!(
        "{name} was away from ledger {left} to {back}, and serves after {:.0?}",
        began.elapsed()
    );
    assert_eq!(rpc.has_account(1).await, Some(true));
}

/// Three RPCs leave at different positions within a checkpoint. `LASTING=1` has 5-second ledgers.
#[tokio::test(flavor = "multi_thread")]
async fn rpc_returns_after_150_ledgers() {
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
    network.directory("apply");
    assert!(network.run("wait --timeout=20m").0);
    Rpc::of(&network, "rpc").pay(1).await;

    // A distance of 21 spreads the departures over checkpoints of 64 ledgers, and also over those of 8.
    let now = network.until_ledger("validator-1", 1).await;
    let departures = names.into_iter().zip([now, now + 21, now + 42]);
    join_all(departures.map(|(name, ledger)| suspend_rpc(&network, name, ledger))).await;

    Rpc::of(&network, "rpc").pay(2).await;
}
