//! Upgrades a network to the next major release of Stellar, and reverts it. A revert is possible until the validators
//! vote for the new protocol. These scenarios need the real programs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use test_kit::{Cluster, UserManagedNodes, wait_for};

use crate::NAMESPACE;
use crate::client::Rpc;
use crate::fixtures::wait_for_rollout;
use crate::hashes::Hashes;
use crate::network::{LONG, Network, version};

/// The image tags of a release.
struct Release {
    core: String,
    rpc: String,
}

impl Release {
    /// Returns the current release and the next, if the nodes have their images.
    fn current_and_next() -> Option<(Self, Self)> {
        let old = Self {
            core: version("core")?,
            rpc: version("rpc")?,
        };
        let new = Self {
            core: version("next-core")?,
            rpc: version("next-rpc")?,
        };
        Some((old, new))
    }

    fn protocol(&self) -> u64 {
        self.core.split('.').next().unwrap().parse().unwrap()
    }

    fn protocol_setting(&self) -> String {
        format!("protocolVersion: {}", self.protocol())
    }
}

fn edit_versions(network: &Network, from: &Release, to: &Release) {
    network.edit("every-validator.yaml", &from.core, &to.core);
    network.edit(
        "kustomization.yaml",
        &format!("'{}'", from.rpc),
        &format!("'{}'", to.rpc),
    );
}

async fn start(network: &Network, validators: usize) -> (UserManagedNodes, Rpc) {
    network.apply();
    let nodes = UserManagedNodes::new(&Cluster::connect(), NAMESPACE, validators);
    wait_for_rollout(&nodes, validators, &BTreeMap::new()).await;
    (nodes, Rpc::new(network, "rpc"))
}

/// Applies the directory, and waits until each validator votes in a new pod.
async fn roll_out(network: &Network, nodes: &UserManagedNodes) {
    let mut pods = nodes.pods();
    pods.retain(|name, _| name.starts_with("validator"));

    let output = network.try_apply();
    assert!(output.success && !output.stderr.contains("new volume"), "{output:?}");
    print!("{}", output.stderr);
    wait_for_rollout(nodes, pods.len(), &pods).await;
}

/// Waits for the protocol of `release`, and checks that all pods are Ready with that release by then.
async fn wait_for_protocol_vote(network: &Network, release: &Release) {
    wait_for("the protocol vote", LONG, async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        (network.ledger("validator-1")["version"] == release.protocol()).then_some(())
    })
    .await;

    let columns = ":.spec.containers[0].image,:.status.conditions[?(@.type=='Ready')].status";
    let pods = network.kubectl(&format!(
        "get pods -l app.kubernetes.io/name=stellar-node --no-headers -o custom-columns={columns}"
    ));
    assert!(pods.contains("stellar-rpc"), "{pods}");
    for pod in pods.lines() {
        let is_upgraded = pod.contains(&release.core) || pod.contains(&release.rpc);
        assert!(is_upgraded && pod.ends_with("True"), "{pods}");
    }
}

/// A client that makes one payment after another, in a thread of its own, until it is dropped.
struct Payer {
    confirmed: Arc<AtomicU16>,
}

impl Payer {
    const MAX_PAYMENTS: u16 = 2000;

    fn start(rpc: Rpc) -> Self {
        let confirmed = Arc::new(AtomicU16::new(0));
        let counter = Arc::downgrade(&confirmed);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Runtime::new().unwrap();
            for account in 1..=Self::MAX_PAYMENTS {
                runtime.block_on(rpc.pay(account));
                let Some(counter) = counter.upgrade() else { return };
                counter.store(account, Ordering::Relaxed);
            }
        });
        Self { confirmed }
    }

    /// Waits for two more confirmations, and returns the total.
    async fn wait_for_more_payments(&self) -> u16 {
        let goal = self.confirmed.load(Ordering::Relaxed) + 2;
        wait_for("more payments", LONG, async || {
            Some(self.confirmed.load(Ordering::Relaxed)).filter(|count| *count >= goal)
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_payment_is_lost_in_an_upgrade_a_revert_and_a_protocol_vote() {
    let Some((old, new)) = Release::current_and_next() else {
        return println!("skipped: an upgrade of Stellar: set NEXT_CORE_IMAGE");
    };
    let network = Network::with_servers("--throwaway --quickstart").await;
    network.edit("kustomization.yaml", "protocolVersion: Newest", &old.protocol_setting());
    let (nodes, rpc) = start(&network, 4).await;
    let payer = Payer::start(rpc.clone());
    payer.wait_for_more_payments().await;
    let list_volumes = "get pvc -o jsonpath={..volumeName}";
    let volumes = network.kubectl(list_volumes);

    for (from, to) in [(&old, &new), (&new, &old)] {
        edit_versions(&network, from, to);
        roll_out(&network, &nodes).await;
        println!(
            "== {} runs, after {} payments",
            to.core,
            payer.wait_for_more_payments().await
        );
        assert_eq!(network.ledger("validator-1")["version"], old.protocol());
    }

    // Raise the protocol together with the versions, so that only the operator keeps the vote from coming too early.
    edit_versions(&network, &old, &new);
    network.edit("kustomization.yaml", &old.protocol_setting(), &new.protocol_setting());
    network.apply();
    wait_for_protocol_vote(&network, &new).await;

    let confirmed = payer.wait_for_more_payments().await;
    drop(payer);
    for account in 1..=confirmed {
        assert!(
            wait_for("RPC", LONG, async || rpc.has_account(account).await).await,
            "payment {account} is lost"
        );
    }
    println!("== all {confirmed} confirmed payments have arrived");
    Hashes::default().wait_for_agreement(&network).await;
    assert_eq!(network.kubectl(list_volumes), volumes);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_images_before_and_after_the_protocol_vote_can_be_repaired() {
    let Some((old, new)) = Release::current_and_next() else {
        return println!("skipped: mistakes in an upgrade of Stellar: set NEXT_CORE_IMAGE");
    };
    let network = Network::with_servers("--throwaway --quickstart --validators=1").await;
    let (nodes, rpc) = start(&network, 1).await;
    rpc.pay(1).await;

    println!("== a typo in the RPC image holds the vote, so a revert still works");
    edit_versions(&network, &old, &new);
    network.edit("kustomization.yaml", "stellar/stellar-rpc", "localhost/no-such-image");
    roll_out(&network, &nodes).await;
    network.wait_for_condition("validator-1", "Upgraded", "rpc").await;
    let now = network.wait_for_ledger("validator-1", 1).await;
    network.wait_for_ledger("validator-1", now + 60).await;
    assert_eq!(network.ledger("validator-1")["version"], old.protocol());

    edit_versions(&network, &new, &old);
    network.edit("kustomization.yaml", "localhost/no-such-image", "stellar/stellar-rpc");
    roll_out(&network, &nodes).await;
    rpc.pay(2).await;

    println!("== after the vote, the webhook refuses a revert");
    edit_versions(&network, &old, &new);
    network.apply();
    wait_for_protocol_vote(&network, &new).await;
    network.kubectl(&format!(
        "wait stellarnode/validator-1 --for=jsonpath={{.status.ledger.protocolVersion}}={} --timeout=2m",
        new.protocol()
    ));
    rpc.pay(3).await;

    edit_versions(&network, &new, &old);
    // One refusal is for the validator, and one for RPC.
    let refusal = network.try_apply();
    assert!(
        !refusal.success && refusal.stderr.matches("cannot go back").count() == 2,
        "{refusal:?}"
    );
    edit_versions(&network, &old, &new);

    println!("== with another image, the old release is accepted, and its crash is explained");
    let patch = serde_json::json!({ "spec": { "image": "docker.io/stellar/stellar-core", "version": old.core } });
    network.kubectl(&format!("patch stellarnode validator-1 --type merge -p {patch}"));
    network.wait_for_condition("validator-1", "Voting", "too old").await;
    let (_, peers) = network.run("peers");
    assert!(peers.contains("ReleaseTooOld") && peers.contains("spec.version"));
    assert!(!peers.contains("stellar-operator recover"));

    // Each payment needs the sequence number of the previous payment, so none has been lost.
    roll_out(&network, &nodes).await;
    rpc.pay(4).await;
}
