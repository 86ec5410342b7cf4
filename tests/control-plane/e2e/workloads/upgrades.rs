//! `validatorConfig.upgrades` reaches the pod of a validator without a restart, once every node can take it.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

use super::{says, try_patch};

fn vote(env: &TestEnv, validator: &str, upgrades: &Value) {
    try_patch(env, validator, &json!({ "validatorConfig": { "upgrades": upgrades } })).expect_success("the vote");
}

fn pod(env: &TestEnv, validator: &str) -> Option<Value> {
    env.get(&format!("pod/{validator}-0"))
}

async fn is_armed_with(env: &TestEnv, validator: &str, expected: Option<&str>) {
    wait_for(
        &format!("the pod of {validator} to have {expected:?}"),
        DEFAULT_TIMEOUT,
        async || {
            (pod(env, validator)?["metadata"]["annotations"]["stellar.org/upgrades"].as_str() == expected).then_some(())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_restarts_nobody_and_waits_for_a_server_that_is_too_old() {
    let env = TestEnv::start("upgrades", Options::default()).await;
    let validators = Validators::new(2);
    env.create_stable_network(&validators, 2).await;
    let pods = || TWO.map(|name| pod(&env, name).expect("a pod")["metadata"]["uid"].clone());
    let before = pods();
    let spec = json!({ "nodeType": "SorobanRpc", "network": validators.passphrase(), "version": "25.0.0", "sorobanConfig": {} });
    let rpc = json!({ "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": "rpc" }, "spec": spec });
    env.apply(&rpc.to_string());

    vote(&env, "validator-1", &json!({ "protocolVersion": 26, "baseFee": 200 }));
    says(&env, "validator-1", "Upgraded", "/rpc, which supports only protocol 25").await;
    is_armed_with(&env, "validator-1", Some(r#"{"baseFee":200,"time":0}"#)).await;

    let unschedulable = json!({ "version": "26.0.0", "nodeSelector": { "no-such": "machine" } });
    try_patch(&env, "rpc", &json!({ "suspended": true })).expect_success("the suspension");
    vote(&env, "validator-1", &json!({ "protocolVersion": 25 }));
    wait_for("the old pod of the RPC to end", DEFAULT_TIMEOUT, async || {
        let pods = env.kubectl(&["get", "pods", "-l", "app.kubernetes.io/instance=rpc", "-o", "name"]);
        pods.expect_success("the pods").is_empty().then_some(())
    })
    .await;
    let old_protocol = r#"{"protocolVersion":25,"baseFee":200,"time":0}"#;
    is_armed_with(&env, "validator-1", Some(old_protocol)).await;

    try_patch(&env, "rpc", &unschedulable).expect_success("the version");
    try_patch(&env, "rpc", &json!({ "suspended": false })).expect_success("the resumption");
    vote(&env, "validator-1", &json!({ "protocolVersion": "Newest" }));
    says(&env, "validator-1", "Upgraded", "/rpc, which is not Ready").await;
    is_armed_with(&env, "validator-1", Some(old_protocol)).await;

    try_patch(&env, "rpc", &json!({ "suspended": true })).expect_success("the advice");
    is_armed_with(
        &env,
        "validator-1",
        Some(r#"{"protocolVersion":26,"baseFee":200,"time":0}"#),
    )
    .await;
    is_armed_with(&env, "validator-2", None).await;

    vote(&env, "validator-1", &Value::Null);
    is_armed_with(&env, "validator-1", None).await;
    wait_for("the condition to go", DEFAULT_TIMEOUT, async || {
        env.reason("validator-1", "Upgraded").is_none().then_some(())
    })
    .await;
    assert_eq!(pods(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_of_an_earlier_release_restarts_once_when_it_gets_the_field() {
    let env = TestEnv::start("upgrades-earlier", Options::default().with("--restart", "never")).await;
    env.apply(&Validators::new(2).manifests([1, 2]));
    let can_vote = |name: &str| {
        let pod = pod(&env, name).filter(|pod| pod["metadata"]["deletionTimestamp"].is_null())?;
        env.recorder().history().voting().contains(name).then(|| {
            pod["metadata"]["annotations"]
                .get("stellar.org/arms-upgrades")
                .is_some()
        })
    };
    let earlier = r#"{"spec":{"template":{"metadata":{"annotations":{"stellar.org/arms-upgrades":null}}}}}"#;
    for name in TWO {
        wait_for("it to vote", DEFAULT_TIMEOUT, async || can_vote(name)).await;
        env.kubectl(&["patch", &format!("statefulset/{name}"), "--type=merge", "-p", earlier])
            .expect_success("the template");
        wait_for("a pod as of an earlier release", DEFAULT_TIMEOUT, async || {
            can_vote(name).filter(|can| !can)
        })
        .await;
    }
    let mut lives = env.recorder().history().pod_counts();

    vote(&env, "validator-1", &json!({ "protocolVersion": "Newest" }));
    is_armed_with(&env, "validator-1", Some(r#"{"protocolVersion":26,"time":0}"#)).await;
    wait_for("it to vote again", DEFAULT_TIMEOUT, async || {
        can_vote("validator-1").filter(|can| *can)
    })
    .await;
    env.wait_for_free_slots().await;
    lives.entry("validator-1".to_owned()).and_modify(|lives| *lives += 1);
    assert_eq!(env.recorder().history().pod_counts(), lives);
}
