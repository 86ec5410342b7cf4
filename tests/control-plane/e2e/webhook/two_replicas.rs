//! Two replicas serve the webhook and one of them leads. They start, stop, crash and renew their certificate, and no
//! request waits or fails because of it.

use std::collections::BTreeSet;

use serde_json::json;
use stellar_k8s::labels;
use test_kit::{Balancer, DEFAULT_TIMEOUT, Load, Operator, Options, TestEnv, free_port, wait_for};

fn options() -> Options {
    // Longer than the balancer needs to notice that a replica is ending.
    Options::default()
        .with("--drain-time", "3s")
        .with("--lease-duration", "3s")
}

/// Starts a replica behind the balancer and waits until the balancer sees it ready, in addition to `already_ready`.
async fn ready_replica(env: &TestEnv, balancer: &Balancer, options: &Options, already_ready: usize) -> Operator {
    let replica = env.replica(options, free_port());
    balancer.add(&replica);
    balancer.wait_for_ready(already_ready + 1).await;
    replica
}

/// The CA in the certificate Secret, and the `caBundle` of each webhook of both configurations.
fn authorities(env: &TestEnv) -> (String, Vec<String>) {
    let secret = env
        .get(&format!("secret/{}", labels::DEFAULT_CERTIFICATE_SECRET))
        .expect("the certificate Secret");
    let authority = secret["data"][labels::CA_CERT].as_str().expect("an authority");
    let name = env.webhook_configuration_name();
    let trusted = ["mutatingwebhookconfiguration", "validatingwebhookconfiguration"]
        .into_iter()
        .flat_map(|kind| {
            let configuration = env.get(&format!("{kind}/{name}")).expect("a configuration");
            let webhooks = configuration["webhooks"].as_array().cloned().unwrap_or_default();
            webhooks.into_iter().map(|webhook| {
                webhook["clientConfig"]["caBundle"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned()
            })
        })
        .collect();
    (authority.to_owned(), trusted)
}

/// Waits until exactly one replica leads, and returns its index.
async fn wait_for_one_leader(replicas: &mut [&mut Operator]) -> usize {
    wait_for("exactly one replica to lead", DEFAULT_TIMEOUT, async || {
        let mut leaders = Vec::new();
        for (index, replica) in replicas.iter().enumerate() {
            if replica.is_leader().await {
                leaders.push(index);
            }
        }
        (leaders.len() == 1).then(|| leaders[0])
    })
    .await
}

fn create_horizon(env: &TestEnv, name: &str) {
    let node = json!({
        "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": name },
        "spec": {
            "nodeType": "Horizon", "network": "testnet", "version": "26.0.1",
            "horizonConfig": { "databaseSecretRef": "db", "stellarCoreUrl": "http://core:11626" },
        },
    });
    env.kubectl_with(&["create", "-f", "-"], &node.to_string())
        .expect_success(name);
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_started_together_share_one_ca_and_both_serve() {
    let env = TestEnv::without_operator("replicas-start").await;
    let mut first = env.replica(&options(), free_port());
    let mut second = env.replica(&options(), free_port());
    for replica in [&mut first, &mut second] {
        wait_for("both replicas to be ready", DEFAULT_TIMEOUT, async || {
            replica.is_ready().await.then_some(())
        })
        .await;
    }

    wait_for_one_leader(&mut [&mut first, &mut second]).await;
    let (authority, trusted) = authorities(&env);
    assert_eq!(trusted, vec![authority; 5], "one CA, trusted by all five webhooks");

    // Each replica alone answers the API server.
    for (name, replica) in [("by-the-first", &first), ("by-the-second", &second)] {
        let balancer = Balancer::listen(env.webhook_port()).await;
        balancer.add(replica);
        balancer.wait_for_ready(1).await;
        create_horizon(&env, name);
        drop(balancer);
        // An open connection would keep reaching the same replica.
        wait_for("the balancer to stop", DEFAULT_TIMEOUT, async || {
            std::net::TcpListener::bind(("127.0.0.1", env.webhook_port()))
                .is_ok()
                .then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_restart_one_by_one_without_a_failed_request() {
    let env = TestEnv::without_operator("replicas-restart").await;
    let balancer = Balancer::listen(env.webhook_port()).await;
    let options = options();
    let mut first = ready_replica(&env, &balancer, &options, 0).await;
    let mut second = ready_replica(&env, &balancer, &options, 1).await;
    let load = Load::start(env.cluster(), env.namespace()).await;

    // Restart the leader twice, so that each replica restarts once.
    for _ in 0..2 {
        let leader = wait_for_one_leader(&mut [&mut first, &mut second]).await;
        if leader == 1 {
            std::mem::swap(&mut first, &mut second);
        }
        first.terminate().await;
        balancer.wait_for_ready(1).await;
        wait_for("the other replica to lead", DEFAULT_TIMEOUT, async || {
            second.is_leader().await.then_some(())
        })
        .await;
        first = ready_replica(&env, &balancer, &options, 1).await;
    }

    let counts = load.stop().await;
    assert_eq!(counts.failed, Vec::<String>::new(), "of {}", counts.admitted);
    assert!(counts.admitted > 0);
    eprintln!("{} creates while both replicas restarted, 0 failures", counts.admitted);
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_crash_loses_only_the_requests_in_flight() {
    let env = TestEnv::without_operator("replicas-crash").await;
    let balancer = Balancer::listen(env.webhook_port()).await;
    let options = options();
    let mut first = ready_replica(&env, &balancer, &options, 0).await;
    let mut second = ready_replica(&env, &balancer, &options, 1).await;
    if wait_for_one_leader(&mut [&mut first, &mut second]).await == 1 {
        std::mem::swap(&mut first, &mut second);
    }
    let load = Load::start(env.cluster(), env.namespace()).await;

    first.kill();
    balancer.wait_for_ready(1).await;
    wait_for("the other replica to lead", DEFAULT_TIMEOUT, async || {
        second.is_leader().await.then_some(())
    })
    .await;

    let max_in_flight = load.tasks();
    let counts = load.stop().await;
    assert!(
        counts.failed.len() <= max_in_flight,
        "{} failed of {}: {:?}",
        counts.failed.len(),
        counts.admitted,
        counts.failed
    );
    eprintln!(
        "{} creates, {} lost with the crash",
        counts.admitted,
        counts.failed.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_renew_certificate_and_ca_without_a_failed_request() {
    let env = TestEnv::without_operator("replicas-renew").await;
    let balancer = Balancer::listen(env.webhook_port()).await;
    let options = options()
        // A third of the lifetime is left for a renewal, even on a busy machine.
        .with("--certificate-lifetime", "18s")
        .with("--ca-lifetime", "54s");
    let _first = ready_replica(&env, &balancer, &options, 0).await;
    let _second = ready_replica(&env, &balancer, &options, 1).await;
    let load = Load::start(env.cluster(), env.namespace()).await;

    let mut leaves = BTreeSet::new();
    let mut roots = BTreeSet::new();
    wait_for(
        "three more certificates and one more CA",
        DEFAULT_TIMEOUT * 2,
        async || {
            let secret = env.get(&format!("secret/{}", labels::DEFAULT_CERTIFICATE_SECRET))?;
            let text = |key: &str| secret["data"][key].as_str().map(str::to_owned);
            leaves.insert(text(labels::TLS_CERT));
            roots.insert(text(labels::CA_CERT));
            (leaves.len() > 3 && roots.len() > 1).then_some(())
        },
    )
    .await;
    wait_for(
        "both replicas to serve the new certificates",
        DEFAULT_TIMEOUT,
        // Two replicas, three certificates.
        async || (env.log().matches("serving a new certificate").count() >= 2 * 3).then_some(()),
    )
    .await;

    let counts = load.stop().await;
    assert_eq!(counts.failed, Vec::<String>::new(), "of {}", counts.admitted);
    eprintln!(
        "{} creates, {} certificates, {} authorities, 0 failures",
        counts.admitted,
        leaves.len(),
        roots.len()
    );
}
