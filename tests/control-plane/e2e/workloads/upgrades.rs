//! A vote for a network upgrade (`validatorConfig.upgrades`) reaches a validator's pod without a restart, once every
//! node supports the upgrade.
//!
//! A node supports protocols up to its major version, which is 26 for these validators. In an armed vote, `"time":0`
//! means immediately.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TWO, TestEnv, Validators, wait_for};

use crate::fixtures::{
    annotate_template_at_once, patch_spec, resume, suspend, wait_for_message, wait_for_no_condition,
};

fn set_upgrades(env: &TestEnv, validator: &str, upgrades: &Value) {
    patch_spec(env, validator, &json!({ "validatorConfig": { "upgrades": upgrades } }));
}

fn pod(env: &TestEnv, validator: &str) -> Option<Value> {
    env.get(&format!("pod/{validator}-0"))
}

/// Waits until the pod's annotation tells stellar-core to vote for these upgrades, or is absent for `None`.
async fn wait_until_armed(env: &TestEnv, validator: &str, expected: Option<&str>) {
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
async fn upgrade_vote_needs_no_restart_and_waits_for_an_outdated_rpc_server() {
    let env = TestEnv::start("upgrades", Options::default()).await;
    let validators = Validators::new(2);
    env.create_stable_network(&validators, 2).await;
    let pod_uids = || TWO.map(|name| pod(&env, name).expect("a pod")["metadata"]["uid"].clone());
    let before = pod_uids();
    let spec = json!({
        "nodeType": "SorobanRpc", "network": validators.passphrase(), "version": "25.0.0", "sorobanConfig": {},
    });
    let rpc = json!({
        "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "metadata": { "name": "rpc" }, "spec": spec,
    });
    env.apply(&rpc.to_string());

    // The server supports only protocol 25, so only the fee is armed.
    set_upgrades(&env, "validator-1", &json!({ "protocolVersion": 26, "baseFee": 200 }));
    wait_for_message(&env, "validator-1", "Upgraded", "/rpc, which supports only protocol 25").await;
    wait_until_armed(&env, "validator-1", Some(r#"{"baseFee":200,"time":0}"#)).await;

    // Protocol 25 can be armed; the patch is merged, so the fee stays. The next step needs the server's old pod gone.
    suspend(&env, "rpc");
    set_upgrades(&env, "validator-1", &json!({ "protocolVersion": 25 }));
    wait_for("the old pod of the RPC to end", DEFAULT_TIMEOUT, async || {
        let rpc_pods = env.kubectl(&["get", "pods", "-l", "app.kubernetes.io/instance=rpc", "-o", "name"]);
        rpc_pods.expect_success("the pods").is_empty().then_some(())
    })
    .await;
    let old_protocol = r#"{"protocolVersion":25,"baseFee":200,"time":0}"#;
    wait_until_armed(&env, "validator-1", Some(old_protocol)).await;

    // A server with the new version also blocks protocol 26 while it is not Ready, so the vote stays at 25.
    let unschedulable = json!({ "version": "26.0.0", "nodeSelector": { "no-such": "machine" } });
    patch_spec(&env, "rpc", &unschedulable);
    resume(&env, "rpc");
    set_upgrades(&env, "validator-1", &json!({ "protocolVersion": "Newest" }));
    wait_for_message(&env, "validator-1", "Upgraded", "/rpc, which is not Ready").await;
    wait_until_armed(&env, "validator-1", Some(old_protocol)).await;

    // A suspended server blocks nothing.
    suspend(&env, "rpc");
    wait_until_armed(
        &env,
        "validator-1",
        Some(r#"{"protocolVersion":26,"baseFee":200,"time":0}"#),
    )
    .await;
    wait_until_armed(&env, "validator-2", None).await;

    set_upgrades(&env, "validator-1", &Value::Null);
    wait_until_armed(&env, "validator-1", None).await;
    wait_for_no_condition(&env, "validator-1", "Upgraded").await;
    assert_eq!(pod_uids(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_of_an_earlier_release_restarts_once_to_arm_an_upgrade() {
    // Disable restarts for peers, so that only the upgrade can cause a restart by the operator.
    let env = TestEnv::start("upgrades-earlier", Options::default().with("--restart", "never")).await;
    env.apply(&Validators::new(2).manifests([1, 2]));
    // Whether a validator's pod can arm upgrades; `None` until it votes.
    let arms_upgrades = |name: &str| {
        let pod = pod(&env, name).filter(|pod| pod["metadata"]["deletionTimestamp"].is_null())?;
        env.recorder().history().voting().contains(name).then(|| {
            pod["metadata"]["annotations"]
                .get("stellar.org/arms-upgrades")
                .is_some()
        })
    };

    // A pod of an earlier release lacks this annotation.
    let annotations = json!({ "stellar.org/arms-upgrades": null });
    for name in TWO {
        wait_for("the validator to vote", DEFAULT_TIMEOUT, async || arms_upgrades(name)).await;
        annotate_template_at_once(&env, name, &annotations);
        wait_for("a pod as of an earlier release", DEFAULT_TIMEOUT, async || {
            arms_upgrades(name).filter(|can| !can)
        })
        .await;
    }
    let mut expected = env.recorder().history().pod_counts();

    set_upgrades(&env, "validator-1", &json!({ "protocolVersion": "Newest" }));
    wait_until_armed(&env, "validator-1", Some(r#"{"protocolVersion":26,"time":0}"#)).await;
    wait_for("validator-1 to vote again", DEFAULT_TIMEOUT, async || {
        arms_upgrades("validator-1").filter(|can| *can)
    })
    .await;
    env.wait_for_free_slots().await;

    expected.entry("validator-1".to_owned()).and_modify(|count| *count += 1);
    assert_eq!(env.recorder().history().pod_counts(), expected);
}
