//! A stored StellarNode that breaks a rule keeps running, reports the problem and can still be suspended. Objects that
//! conflict with it are not changed.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{suspend, wait_for_reason};

#[tokio::test(flavor = "multi_thread")]
async fn validator_with_invalid_spec_keeps_running_and_can_be_suspended() {
    let env = TestEnv::start("later-rules", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    env.wait_until_converged(&["validator-1"]).await;
    let pod_counts = env.recorder().history().pod_counts();

    env.delete_validating_webhook();
    // The API server sees the change only some time later.
    wait_for(
        "the API server to store what the webhook would refuse",
        DEFAULT_TIMEOUT,
        async || {
            let broken = r#"{"spec":{"validatorConfig":{"quorumSet":"[QUORUM_SET"}}}"#;
            env.kubectl(&["patch", "stellarnode/validator-1", "--type=merge", "-p", broken]);
            let node = env.get("stellarnode/validator-1")?;
            (node["spec"]["validatorConfig"]["quorumSet"] == json!("[QUORUM_SET")).then_some(())
        },
    )
    .await;
    wait_for_reason(&env, "validator-1", "ConfigInvalid", "Refused").await;
    assert_eq!(
        env.recorder().history().pod_counts(),
        pod_counts,
        "the pod keeps running"
    );

    suspend(&env, "validator-1");
    wait_for("the StatefulSet to be scaled to 0", DEFAULT_TIMEOUT, async || {
        (env.get("statefulset/validator-1")?["spec"]["replicas"] == json!(0)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn config_map_of_another_owner_is_left_alone() {
    let env = TestEnv::start("foreign-config", Options::default()).await;
    let foreign = json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "validator-1-config" }, "data": { "mine": "alone" },
    });
    env.apply(&foreign.to_string());

    env.apply(&Validators::new(4).manifests([1]));
    wait_for_reason(&env, "validator-1", "Degraded", "NotOurs").await;

    assert!(env.get("statefulset/validator-1").is_none());
    assert_eq!(
        env.get("configmap/validator-1-config").expect("the ConfigMap")["data"],
        json!({ "mine": "alone" })
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn suspension_works_despite_a_name_conflict() {
    let env = TestEnv::start("foreign-service", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    env.wait_until_converged(&["validator-1"]).await;
    let helm_label = "app.kubernetes.io/managed-by=Helm";
    env.kubectl(&["label", "service/validator-1-headless", "--overwrite", helm_label])
        .expect_success("another owner takes its Service");

    suspend(&env, "validator-1");

    wait_for("the StatefulSet to be scaled to 0", DEFAULT_TIMEOUT, async || {
        (env.get("statefulset/validator-1")?["spec"]["replicas"] == json!(0)).then_some(())
    })
    .await;
    wait_for_reason(&env, "validator-1", "Degraded", "NotOurs").await;
}
