//! A client pays through random faults. No ledger gets two hashes, and each confirmed payment arrives once.
//!
//! `SEED` repeats the faults of an earlier run, and `FAULTS` sets their number.

use std::process::Command;
use std::time::Duration;

use test_kit::random::{self, Random};
use test_kit::{FOUR, root};

use crate::hashes::Hashes;
use crate::network::{Network, Process, has_real_servers, signal};

#[derive(Clone, Copy, Debug)]
enum Fault {
    PodDeleted,
    AllPodsDeleted,
    CoreKilled,
    CoreFrozen,
    VolumeLost,
    OperatorDeleted,
    RpcDeleted,
}

impl Fault {
    const ALL: [Self; 7] = [
        Self::PodDeleted,
        Self::AllPodsDeleted,
        Self::CoreKilled,
        Self::CoreFrozen,
        Self::VolumeLost,
        Self::OperatorDeleted,
        Self::RpcDeleted,
    ];

    async fn strike(self, network: &Network, name: &str) {
        let delete = |what: &str| drop(network.kubectl(&format!("delete {what}")));
        match self {
            Self::PodDeleted => delete(&format!("pod/{name}-0")),
            Self::AllPodsDeleted => delete("pods -l app.kubernetes.io/component=validator"),
            Self::CoreKilled => signal(name, "-KILL"),
            Self::CoreFrozen => {
                signal(name, "-STOP");
                // The duration is part of the fault.
                tokio::time::sleep(Duration::from_secs(20)).await;
                signal(name, "-CONT");
            }
            Self::VolumeLost => delete(&format!("pvc/data-{name}-0 pod/{name}-0")),
            Self::OperatorDeleted => delete("pods -l app.kubernetes.io/name=stellar-operator"),
            Self::RpcDeleted => delete("pods -l app.kubernetes.io/instance=rpc"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn payments_outlast_random_faults() {
    if !has_real_servers() {
        return println!("skipped: payments through random faults: the stand-ins have no transactions");
    }
    let given = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seed = given("SEED").unwrap_or_else(random::seed);
    println!("SEED={seed}");
    let network = Network::with_servers("--throwaway --quickstart").await;
    network.directory("apply");
    assert!(network.run("wait").0);

    let _forward = network.forward("--port=8000");
    let work = tempfile::tempdir().unwrap();
    let stop = work.path().join("stop");
    let mut client = Command::new(std::env::var("PYTHON").unwrap_or("python3".to_owned()));
    client
        .arg(root().join("tests/real-nodes/lanes/pay.py"))
        .arg("Standalone Network ; February 2017");
    client
        .args(["http://localhost:8000/rpc", "load", "http://localhost:8000/friendbot"])
        .arg(&stop)
        .arg("inf");
    let client = Process::once_it_says(&mut client, "paying");

    let (mut random, mut hashes) = (Random::new(seed), Hashes::default());
    for _ in 0..given("FAULTS").unwrap_or(8) {
        let (fault, name) = (random.one_of(&Fault::ALL).unwrap(), random.one_of(&FOUR).unwrap());
        println!("{fault:?}, {name}");
        fault.strike(&network, name).await;
        println!("  all four have ledger {}", hashes.agree_again(&network).await);
        network.until_all_vote().await;
        assert!(network.run("wait --timeout=7m").0);
    }
    std::fs::write(stop, "").unwrap();
    // The client compares the payee's balance with the payments that were confirmed.
    println!("{}", client.last_line_of_success());
}
