//! A validator returns from an absence without a person.

use std::time::{Duration, Instant};

use test_kit::wait_for;

use crate::network::{LONG, Network, signal};

/// Waits until a validator has this ledger, and returns its newest.
async fn reaches(network: &Network, name: &str, ledger: u64) -> u64 {
    wait_for(&format!("{name} to reach ledger {ledger}"), 3 * LONG, async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        network.ledger(name)["num"].as_u64().filter(|own| *own >= ledger)
    })
    .await
}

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
        let left = reaches(&network, "validator-4", 10).await;
        let earlier = restarts();
        // The operator would otherwise end a long absence early, as a hang.
        network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts=true");
        signal("validator-4", "-STOP");
        let back = reaches(&network, "validator-1", left + ledgers).await;
        signal("validator-4", end);
        let began = Instant::now();
        wait_for("the hang to end", LONG, async || {
            let reasons = network.kubectl("get stellarnode validator-4 -o jsonpath={.status.conditions[*].reason}");
            (!reasons.contains("CoreHung")).then_some(())
        })
        .await;
        network.kubectl("annotate stellarnode validator-4 stellar.org/pause-restarts-");
        reaches(&network, "validator-4", back).await;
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
