//! Whatever the API server refuses in a node's workload appears in the node's status, until the spec is corrected.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, plain_sample, wait_for};

use super::fixtures::set_quota;
use crate::fixtures::{try_patch_spec, wait_for_message, wait_for_reason};

const VALIDATOR: &str = "validator-1";

/// Returns a spec with one sidecar that has these extra settings.
fn with_sidecar(settings: &Value) -> Value {
    let restricted = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let mut sidecar = json!({ "name": "exporter", "image": "exporter:1", "securityContext": restricted });
    json_patch::merge(&mut sidecar, settings);
    json!({ "sidecars": [sidecar] })
}

/// The webhook only warns about an unknown field. The API server refuses the workload with status 500.
fn with_unknown_field() -> Value {
    with_sidecar(&json!({ "workDir": "/tmp" }))
}

/// The webhook does not check a lifecycle hook. The API server refuses this one with status 422.
fn with_empty_hook() -> Value {
    with_sidecar(&json!({ "lifecycle": { "preStop": {} } }))
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_reports_refused_template_while_it_waits_for_a_slot() {
    let env = TestEnv::start("refused-template", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    env.wait_until_converged(&[VALIDATOR]).await;
    let pod_counts = env.recorder().history().pod_counts();
    env.kubectl(&["annotate", "stellarnode", VALIDATOR, "stellar.org/pause-restarts=true"])
        .expect_success("pause");

    try_patch_spec(&env, VALIDATOR, &with_unknown_field()).expect_success("an unknown field");
    wait_for_message(&env, VALIDATOR, "Degraded", "workDir").await;
    wait_for_message(&env, VALIDATOR, "Stalled", "workDir").await;

    try_patch_spec(&env, VALIDATOR, &json!({ "sidecars": null })).expect_success("the revert");
    wait_for_reason(&env, VALIDATOR, "Ready", "PodReady").await;

    assert_eq!(env.reason(VALIDATOR, "Degraded"), None);
    assert_eq!(env.recorder().history().pod_counts(), pod_counts);
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_reports_malformed_quantity_when_it_was_stored_without_the_webhook() {
    let env = TestEnv::start("refused-quantity", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    env.wait_until_converged(&[VALIDATOR]).await;
    let pod_counts = env.recorder().history().pod_counts();
    let spec = with_sidecar(&json!({ "resources": { "requests": { "memory": "256MB" } } }));

    let refused = try_patch_spec(&env, VALIDATOR, &spec);
    assert!(refused.stderr.contains("\"256MB\" is not a quantity"), "{refused:?}");

    env.delete_validating_webhook();
    wait_for("the API server to store the quantity", DEFAULT_TIMEOUT, async || {
        try_patch_spec(&env, VALIDATOR, &spec).stderr.is_empty().then_some(())
    })
    .await;

    wait_for_message(&env, VALIDATOR, "Degraded", "sidecars[0].resources.requests.memory").await;
    assert_eq!(env.recorder().history().pod_counts(), pod_counts);
}

#[tokio::test(flavor = "multi_thread")]
async fn horizon_and_rpc_report_refused_deployment_and_refused_pods() {
    let env = TestEnv::start("refused-deployment", Options::default()).await;
    set_quota(&env, "pods", "0").await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    let nodes = ["horizon", "rpc"];

    for node in nodes {
        wait_for_message(&env, node, "Degraded", "exceeded quota").await;
    }

    for (spec, cause) in [(with_unknown_field(), "workDir"), (with_empty_hook(), "preStop")] {
        for node in nodes {
            try_patch_spec(&env, node, &spec).expect_success(cause);
        }
        for node in nodes {
            wait_for_message(&env, node, "Degraded", cause).await;
        }
    }
}
