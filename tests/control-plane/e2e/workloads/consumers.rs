//! The network that `init` writes starts from one apply, and its Horizon and Stellar RPC follow the validators.

use std::process::Command;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, plain_sample, wait_for};

use crate::fixtures::{patch_spec, suspend, try_patch_spec};

/// The public keys in the quorum set of a server's captive core.
fn trusted_keys(env: &TestEnv, server: &str) -> Option<Value> {
    let config = env.get(&format!("configmap/{server}-config"))?;
    let config: toml::Table = config["data"]["captive-core.cfg"].as_str()?.parse().expect("TOML");
    Some(json!(config["QUORUM_SET"]["VALIDATORS"]))
}

/// Waits until a server is ready with the quorum set of `count` validators. Returns its template.
async fn wait_until_following(env: &TestEnv, server: &str, count: usize) -> Value {
    wait_for(
        &format!("{server} to follow {count} validators"),
        DEFAULT_TIMEOUT,
        async || {
            let set = env.get("stellarnode/validator-1")?["status"]["peers"]["quorum"]["validators"].clone();
            let has_set = set.as_array()?.len() == count && trusted_keys(env, server)? == set;
            let is_ready = env.reason(server, "Ready")? == "PodsReady";
            deployment_template(env, server).filter(|_| has_set && is_ready)
        },
    )
    .await
}

fn deployment_template(env: &TestEnv, server: &str) -> Option<Value> {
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
async fn servers_of_an_init_network_follow_the_quorum_set_of_the_validators() {
    // `--quiet` gives all four validators time to appear before their first quorum set is generated.
    let env = TestEnv::start("init", Options::default().with("--quiet", "10s")).await;
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("UTF-8");
    let init = ["init", path, "--horizon", "--throwaway", "--namespace", env.namespace()];
    let output = Command::new(test_kit::operator_binary())
        .args(init)
        .output()
        .expect("the command runs");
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
    let rpc_template = wait_until_following(&env, "rpc", 4).await;
    let horizon_template = wait_until_following(&env, "horizon", 4).await;
    assert_eq!(Some(env.peers()), env.addresses(&FOUR), "no server is on the list");
    assert_eq!(requested_millicores(&env), 560, "as docs/first-network.md says");
    let budget = wait_for("the budget", DEFAULT_TIMEOUT, async || {
        env.get("poddisruptionbudget/stellar-peers")
            .filter(|budget| budget["status"]["currentHealthy"] == 4)
    });
    assert_eq!(budget.await["status"]["expectedPods"], 4);

    // The webhook objects to removing a setting that the whole network shares.
    let without_core_config = try_patch_spec(
        &env,
        "validator-1",
        &json!({ "validatorConfig": { "coreConfig": null } }),
    );
    assert!(
        without_core_config
            .stderr
            .contains("ARTIFICIALLY_ACCELERATE_TIME_FOR_TESTING=true"),
        "{without_core_config:?}"
    );

    // The quorum set shrinks to three: Horizon gets new pods, and RPC keeps its template until its spec changes.
    suspend(&env, "validator-4");
    wait_for("Horizon to get new pods", DEFAULT_TIMEOUT, async || {
        (wait_until_following(&env, "horizon", 3).await != horizon_template).then_some(())
    })
    .await;
    // The remaining validators restart, and a set of three can spare none. Check validator-3: validator-1 may restart
    // before the set shrinks, and its Event would then keep the message about the set of four.
    env.wait_for_event("validator-3", "NetworkHalts", "needs 3 of its 3")
        .await;
    assert_eq!(
        deployment_template(&env, "rpc"),
        Some(rpc_template),
        "three validators still satisfy the set of four"
    );

    patch_spec(&env, "rpc", &json!({ "podAnnotations": { "a": "b" } }));
    wait_until_following(&env, "rpc", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_horizon_runs_one_pod_until_its_database_is_migrated() {
    let env = TestEnv::start("first-migration", Options::default()).await;
    // The sample has two replicas. A pod that never becomes Ready stands for a migration that has not ended.
    let never_ready = "  podAnnotations: { test.stellar.org/core-ready-after: never }\n";

    env.apply(&format!("{}{never_ready}", plain_sample("horizon.yaml")));
    wait_for("the status to report one pod", DEFAULT_TIMEOUT, async || {
        (env.get("stellarnode/horizon")?["status"]["replicas"] == 1).then_some(())
    })
    .await;
    assert_eq!(
        env.get("deployment/horizon").expect("the Deployment")["spec"]["replicas"],
        1
    );

    patch_spec(&env, "horizon", &json!({ "podAnnotations": null }));
    wait_for("both pods to be ready", DEFAULT_TIMEOUT, async || {
        (env.get("stellarnode/horizon")?["status"]["readyReplicas"] == 2).then_some(())
    })
    .await;
}
