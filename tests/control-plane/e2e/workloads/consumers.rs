//! The network that `init` writes starts from one apply, and its Horizon and Stellar RPC follow the validators.

use std::process::Command;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, plain_sample, wait_for};

use super::try_patch;

/// The public keys in the quorum set of a server's captive core.
fn trusted(env: &TestEnv, server: &str) -> Option<Value> {
    let config = env.get(&format!("configmap/{server}-config"))?;
    let config: toml::Table = config["data"]["captive-core.cfg"].as_str()?.parse().expect("TOML");
    Some(json!(config["QUORUM_SET"]["VALIDATORS"]))
}

/// Waits until a server is ready with the quorum set of `count` validators. Returns its template.
async fn follows(env: &TestEnv, server: &str, count: usize) -> Value {
    wait_for(
        &format!("{server} to follow {count} validators"),
        DEFAULT_TIMEOUT,
        async || {
            let set = env.get("stellarnode/validator-1")?["status"]["peers"]["quorum"]["validators"].clone();
            let follows = set.as_array()?.len() == count && trusted(env, server)? == set;
            let is_ready = env.reason(server, "Ready")? == "PodsReady";
            template(env, server).filter(|_| follows && is_ready)
        },
    )
    .await
}

fn template(env: &TestEnv, server: &str) -> Option<Value> {
    Some(env.get(&format!("deployment/{server}"))?["spec"]["template"].clone())
}

/// What one pod of each workload requests, with its sidecars.
fn requested_millicores(env: &TestEnv) -> u32 {
    let query = "jsonpath={range .items[*].spec.template.spec}{.containers[*].resources.requests.cpu} \
                 {.initContainers[?(@.restartPolicy)].resources.requests.cpu} {end}";
    let amounts = env
        .kubectl(&["get", "statefulsets,deployments", "-o", query])
        .expect_success("the requests");
    let millicores = |amount: &str| amount.strip_suffix('m')?.parse::<u32>().ok();
    amounts
        .split_whitespace()
        .map(|amount| millicores(amount).expect(amount))
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_network_of_init_starts_and_its_servers_follow_the_validators() {
    let env = TestEnv::start("init", Options::default().with("--quiet", "10s")).await;
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("UTF-8");
    let init = ["init", path, "--horizon", "--throwaway", "--namespace", env.namespace()];
    let output = Command::new(test_kit::operator_binary())
        .args(init)
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    env.kubectl(&[
        "label",
        "namespace",
        env.namespace(),
        "pod-security.kubernetes.io/warn=restricted",
    ])
    .expect_success("the label");
    env.kubectl(&["apply", "--warnings-as-errors", "-k", path])
        .expect_success("the network");

    env.wait_until_converged(&FOUR).await;
    let (rpc, horizon) = (follows(&env, "rpc", 4).await, follows(&env, "horizon", 4).await);
    assert_eq!(Some(env.peers()), env.addresses(&FOUR), "no server is on the list");
    assert_eq!(requested_millicores(&env), 560, "as docs/first-network.md says");
    let budget = wait_for("the budget", DEFAULT_TIMEOUT, async || {
        env.get("poddisruptionbudget/stellar-peers")
            .filter(|one| one["status"]["currentHealthy"] == 4)
    });
    assert_eq!(budget.await["status"]["expectedPods"], 4);
    let slower = try_patch(
        &env,
        "validator-1",
        &json!({ "validatorConfig": { "coreConfig": null } }),
    );
    assert!(
        slower.stderr.contains("ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true"),
        "{slower:?}"
    );

    try_patch(&env, "validator-4", &json!({ "suspended": true })).expect_success("the suspension");
    wait_for("Horizon to get new pods", DEFAULT_TIMEOUT, async || {
        (follows(&env, "horizon", 3).await != horizon).then_some(())
    })
    .await;
    // The first may restart for its peers before the set changes, and an Event that repeats keeps its first note.
    env.wait_for_event("validator-3", "NetworkHalts", "needs 3 of its 3")
        .await;
    assert_eq!(template(&env, "rpc"), Some(rpc), "all three are three of its four");

    try_patch(&env, "rpc", &json!({ "podAnnotations": { "a": "b" } })).expect_success("a new spec");
    follows(&env, "rpc", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_pod_of_a_new_horizon_migrates_its_database_alone() {
    let env = TestEnv::start("first-migration", Options::default()).await;
    let never_ready = "  podAnnotations: { test.stellar.org/core-ready-after: never }\n";
    env.apply(&format!("{}{never_ready}", plain_sample("horizon.yaml")));
    wait_for("its status", DEFAULT_TIMEOUT, async || {
        (env.get("stellarnode/horizon")?["status"]["replicas"] == 1).then_some(())
    })
    .await;
    assert_eq!(
        env.get("deployment/horizon").expect("it is there")["spec"]["replicas"],
        1
    );
    try_patch(&env, "horizon", &json!({ "podAnnotations": null })).expect_success("the spec");
    wait_for("both pods", DEFAULT_TIMEOUT, async || {
        (env.get("stellarnode/horizon")?["status"]["readyReplicas"] == 2).then_some(())
    })
    .await;
}
