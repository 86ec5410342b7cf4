//! The API server trusts the served certificate from the first call on, through every rotation and after every edit.
//!
//! A *leaf* is the served certificate, as opposed to its CA. A *follower* is a replica that does not lead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use jiff::SignedDuration;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::json;
use stellar_k8s::labels;
use stellar_k8s::tls::plan::{self, Policy, Step};
use stellar_k8s::tls::store::{Store, StoreError};
use stellar_k8s::util::clock;

use crate::cluster::{Cluster, POLICY_MESSAGE, free_address, wait_until};
use crate::replica::Replica;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_replicas_that_start_together_share_one_ca() {
    // The replicas race to create the Secret, so try several times.
    for _ in 0..5 {
        let cluster = Cluster::new().await;
        let [first, last] = cluster.register_replicas().await;

        let replicas = tokio::join!(
            Replica::start(&cluster, first, &[]),
            Replica::start(&cluster, last, &[])
        );
        let replicas = <[Replica; 2]>::from(replicas);
        for replica in &replicas {
            replica.wait_until_ready().await;
        }

        let secret = cluster.secret().await;
        let [mutating, validating] = cluster.ca_bundles().await;
        assert_eq!(
            mutating,
            secret[labels::CA_CERT],
            "caBundle must contain exactly the CA of the Secret"
        );
        assert_eq!(validating, mutating);
        for replica in &replicas {
            assert_eq!(
                replica.served_certificate(&mutating).await.unwrap(),
                secret[labels::TLS_CERT]
            );
        }
        cluster.wait_until_webhook_is_trusted().await;
        cluster.remove().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotation_under_load_fails_no_request() {
    let cluster = Arc::new(Cluster::new().await);
    // With shorter lifetimes, certificates would expire before a busy machine has renewed them.
    let lifetimes = ["--certificate-lifetime", "12s", "--ca-lifetime", "36s"];
    let [first, last] = cluster.register_replicas().await;
    let replicas = [
        Replica::start(&cluster, first, &lifetimes).await,
        Replica::start(&cluster, last, &lifetimes).await,
    ];
    for replica in &replicas {
        replica.wait_until_ready().await;
    }
    cluster.wait_until_webhook_is_trusted().await;

    let done = Arc::new(AtomicBool::new(false));
    let load = [0, 1, 2].map(|task| {
        let (cluster, done) = (Arc::clone(&cluster), Arc::clone(&done));
        tokio::spawn(async move {
            let mut created = 0;
            let mut failed = Vec::new();
            while !done.load(Ordering::Relaxed) {
                match cluster.create_config_map(&format!("load-{task}-{created}")).await {
                    Ok(true) => created += 1,
                    Ok(false) => failed.push("admitted without the mutating webhook".to_owned()),
                    Err(error) => failed.push(error.to_string()),
                }
            }
            (created, failed)
        })
    });

    // The API server reuses connections, so a second client makes new handshakes with each replica all the time.
    let mut leaves = Vec::new();
    let mut authorities = Vec::new();
    let mut handshakes = 0;
    let start = Instant::now();
    // Continue until the CA has been replaced twice, and the served certificate four times.
    while authorities.len() < 3 || leaves.len() < 5 {
        assert!(
            start.elapsed() < Duration::from_secs(270),
            "timed out after only {} certificates and {} CAs",
            leaves.len(),
            authorities.len()
        );
        for replica in &replicas {
            let leaf = trusted_leaf(&cluster, replica).await;
            handshakes += 1;
            if !leaves.contains(&leaf) {
                leaves.push(leaf);
            }
        }
        let authority = cluster.secret().await[labels::CA_CERT].clone();
        if !authorities.contains(&authority) {
            authorities.push(authority);
        }
    }

    done.store(true, Ordering::Relaxed);
    let mut created = 0;
    for task in load {
        let (count, failed) = task.await.unwrap();
        assert_eq!(failed, Vec::<String>::new());
        created += count;
    }
    eprintln!(
        "{created} objects created in {:.0?}, {handshakes} handshakes, {} certificates, {} CAs, 0 failures",
        start.elapsed(),
        leaves.len(),
        authorities.len(),
    );
    Arc::into_inner(cluster).unwrap().remove().await;
}

/// The certificate that a replica presents, which the current `caBundle` must trust.
async fn trusted_leaf(cluster: &Cluster, replica: &Replica) -> String {
    let [mut bundle, _] = cluster.ca_bundles().await;
    loop {
        match replica.served_certificate(&bundle).await {
            Ok(leaf) => return leaf,
            Err(error) => {
                // On a busy machine the bundle may have changed since it was read.
                let [current, _] = cluster.ca_bundles().await;
                assert!(current != bundle, "not trusted: {error}");
                bundle = current;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_ca_bundle_is_restored_and_other_edits_are_kept() {
    let cluster = Cluster::new().await;
    let [address] = cluster.register_replicas().await;
    let replica = Replica::start(&cluster, address, &[]).await;
    replica.wait_until_ready().await;
    cluster.wait_until_webhook_is_trusted().await;
    let [original_bundle, _] = cluster.ca_bundles().await;
    let unrelated = cluster.register_unrelated_configuration().await;

    let edit = json!([
        { "op": "remove", "path": "/webhooks/0/clientConfig/caBundle" },
        { "op": "replace", "path": "/webhooks/0/timeoutSeconds", "value": 7 },
    ]);
    let patch = Patch::<()>::Json(serde_json::from_value(edit).unwrap());
    let start = Instant::now();
    cluster
        .mutating()
        .patch(&cluster.name, &PatchParams::default(), &patch)
        .await
        .unwrap();
    wait_until("caBundle is restored", async || {
        cluster.ca_bundles().await[0] == original_bundle
    })
    .await;
    eprintln!("restored after {:.1?}", start.elapsed());

    let edited = cluster.mutating().get(&cluster.name).await.unwrap();
    assert_eq!(
        edited.webhooks.unwrap()[0].timeout_seconds,
        Some(7),
        "the edit of the timeout was reverted"
    );
    cluster.wait_until_webhook_is_trusted().await;
    let unrelated_name = unrelated.metadata.name.as_deref().unwrap();
    assert_eq!(cluster.mutating().get(unrelated_name).await.unwrap(), unrelated);
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replica_is_not_ready_until_ca_bundle_is_written() {
    let cluster = Cluster::new().await;
    // An earlier replica creates the certificate, and stops.
    let address = {
        let first = Replica::start(&cluster, free_address(), &[]).await;
        first.wait_until_ready().await;
        first.address
    };

    // A policy prevents the next replica from writing the CA into the mutating configuration.
    cluster.register(address, address).await;
    cluster.deny_updates_of(&["mutatingwebhookconfigurations"]).await;
    let replica = Replica::start(&cluster, free_address(), &[]).await;
    wait_until("/readyz says what is missing, and why", async || {
        let missing = replica.readiness.missing();
        missing
            .iter()
            .any(|(condition, reason)| *condition == "caBundle" && reason.contains(POLICY_MESSAGE))
    })
    .await;

    assert!(!replica.readiness.is_ready());
    let [mutating, validating] = cluster.ca_bundles().await;
    assert_eq!(mutating, "");
    assert!(!validating.is_empty(), "the refused write prevented the other write");

    cluster.allow_updates().await;
    replica.wait_until_ready().await;
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_becomes_ready_when_leader_uses_other_configuration() {
    let cluster = Cluster::new().await;
    // This leader creates the certificate, but writes no `caBundle` into the configurations of the follower.
    let leader = Replica::start_leader_with_other_configuration(&cluster).await;
    let [address] = cluster.register_replicas().await;

    let replica = Replica::start_follower(&cluster, address).await;
    replica.wait_until_ready().await;
    cluster.wait_until_webhook_is_trusted().await;

    let [mutating, validating] = cluster.ca_bundles().await;
    assert_eq!(mutating, validating);
    let secret = cluster.secret().await;
    assert_eq!(
        replica.served_certificate(&mutating).await.unwrap(),
        secret[labels::TLS_CERT]
    );
    drop(leader);
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_webhook_configuration_is_not_recreated() {
    let cluster = Cluster::new().await;
    let [address] = cluster.register_replicas().await;
    let replica = Replica::start(&cluster, address, &[]).await;
    replica.wait_until_ready().await;

    cluster
        .mutating()
        .delete(&cluster.name, &Default::default())
        .await
        .unwrap();
    // Once the replica has repaired the validating configuration, it has also seen that the mutating one is gone.
    let patch = json!([{ "op": "remove", "path": "/webhooks/0/clientConfig/caBundle" }]);
    let patch = Patch::<()>::Json(serde_json::from_value(patch).unwrap());
    cluster
        .validating()
        .patch(&cluster.name, &PatchParams::default(), &patch)
        .await
        .unwrap();
    wait_until("the validating configuration is repaired", async || {
        let validating = cluster.validating().get(&cluster.name).await.unwrap();
        validating.webhooks.unwrap()[0].client_config.ca_bundle.is_some()
    })
    .await;

    assert!(cluster.mutating().get_opt(&cluster.name).await.unwrap().is_none());
    replica.wait_until_ready().await;
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_of_two_concurrent_secret_writes_gets_a_conflict() {
    let cluster = Cluster::new().await;
    let first = Store::new(cluster.webhook_client().await, &cluster.name, &cluster.name);
    let second = first.clone();
    let day = SignedDuration::from_hours(24);
    let policy = Policy {
        names: ["127.0.0.1".to_owned()].into(),
        leaf_lifetime: day,
        ca_lifetime: day * 2,
        settle: SignedDuration::ZERO,
    };
    let new_certificates = || {
        let generated = plan::after(Step::CreateAll, None, &policy, clock::now()).unwrap();
        generated.expect("a certificate")
    };
    // The API server grants the rights some time after it has stored them.
    wait_until("the Secret may be read", async || first.read().await.is_ok()).await;

    // Both find that there is no Secret, and then both try to create it.
    let read_by_first = first.read().await.unwrap();
    let read_by_second = second.read().await.unwrap();
    let winner = new_certificates();
    first.write(&read_by_first, &winner).await.unwrap();
    let error = second.write(&read_by_second, &new_certificates()).await.unwrap_err();

    assert!(matches!(error, StoreError::Conflict { .. }), "{error}");
    assert_eq!(cluster.secret().await[labels::TLS_CERT], winner.leaf.certificate.pem);
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_of_another_owner_is_reported_and_not_overwritten() {
    let cluster = Cluster::new().await;
    let foreign = json!({ "metadata": { "name": cluster.name }, "stringData": { "password": "theirs" } });
    let foreign = serde_json::from_value(foreign).unwrap();
    let foreign = cluster
        .secrets()
        .create(&PostParams::default(), &foreign)
        .await
        .unwrap();

    let replica = Replica::start(&cluster, free_address(), &[]).await;
    wait_until("/readyz names the Secret", async || {
        let missing = replica.readiness.missing();
        missing
            .iter()
            .any(|(condition, reason)| *condition == "certificate" && reason.contains("is not managed by the operator"))
    })
    .await;

    assert_eq!(cluster.secrets().get(&cluster.name).await.unwrap(), foreign);
    cluster.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_secret_is_replaced() {
    assert_damaged_secret_is_replaced(Cluster::new().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_secret_is_replaced_without_the_right_to_watch_it() {
    assert_damaged_secret_is_replaced(Cluster::without_watch_right().await).await;
}

async fn assert_damaged_secret_is_replaced(cluster: Cluster) {
    let [address] = cluster.register_replicas().await;
    let replica = Replica::start(&cluster, address, &[]).await;
    replica.wait_until_ready().await;
    let before = cluster.secret().await;

    let patch = Patch::Merge(json!({ "stringData": { labels::TLS_CERT: "nonsense" } }));
    cluster
        .secrets()
        .patch(&cluster.name, &PatchParams::default(), &patch)
        .await
        .unwrap();

    wait_until("a new certificate is trusted and served", async || {
        let secret = cluster.secret().await;
        let [bundle, _] = cluster.ca_bundles().await;
        let served = replica.served_certificate(&bundle).await;
        secret[labels::CA_CERT] != before[labels::CA_CERT] && served.is_ok_and(|leaf| leaf == secret[labels::TLS_CERT])
    })
    .await;
    cluster.wait_until_webhook_is_trusted().await;
    cluster.remove().await;
}
