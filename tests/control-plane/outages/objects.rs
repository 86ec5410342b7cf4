//! A user deletes objects of the operator: it recreates them and restarts no validator.

use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, wait_for};

use crate::fixtures::{
    assert_fifth_validator_joins, assert_no_extra_restarts, start_four_validators, wait_for_webhook,
};

async fn delete_and_wait_until_recreated(env: &TestEnv, object: &str) {
    let old = env.get(object).unwrap_or_else(|| panic!("there is no {object}"));
    env.kubectl(&["delete", object]).expect_success(object);
    wait_for(&format!("a new {object}"), DEFAULT_TIMEOUT, async || {
        (env.get(object)?["metadata"]["uid"] != old["metadata"]["uid"]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_objects_are_restored() {
    let env = TestEnv::start("deleted", Options::default()).await;
    let (_, pod_counts) = start_four_validators(&env).await;

    for object in [
        "service/validator-1-headless",
        "configmap/validator-1-config",
        "poddisruptionbudget/stellar-peers",
        "configmap/stellar-peers",
    ] {
        delete_and_wait_until_recreated(&env, object).await;
    }

    assert_no_extra_restarts(&env, &pod_counts).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_certificate_secret_is_replaced() {
    let env = TestEnv::start("secret-deleted", Options::default()).await;
    let (validators, pod_counts) = start_four_validators(&env).await;

    delete_and_wait_until_recreated(&env, "secret/stellar-operator-webhook-cert").await;

    wait_for_webhook(&env, &validators).await;
    assert_fifth_validator_joins(&env, &validators, pod_counts).await;
}
