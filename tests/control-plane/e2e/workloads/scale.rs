//! `kubectl scale` and a HorizontalPodAutoscaler scale a Horizon. A validator keeps its one pod.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, plain_sample, wait_for};

fn autoscaler() -> Value {
    json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": { "name": "horizon" },
        "spec": {
            "scaleTargetRef": { "apiVersion": "stellar.org/v1alpha1", "kind": "StellarNode", "name": "horizon" },
            "minReplicas": 4, "maxReplicas": 6,
            "metrics": [{ "type": "Resource", "resource": {
                "name": "cpu", "target": { "type": "Utilization", "averageUtilization": 80 },
            } }],
        },
    })
}

/// Waits until both the Deployment's spec and the node's status have this number of replicas.
async fn wait_for_replicas(env: &TestEnv, count: i32) {
    wait_for(&format!("{count} pods"), DEFAULT_TIMEOUT, async || {
        let deployment = env.get("deployment/horizon")?;
        let node = env.get("stellarnode/horizon")?;
        (deployment["spec"]["replicas"] == count && node["status"]["replicas"] == count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn horizon_is_scaled_by_editors_and_by_an_autoscaler() {
    let env = TestEnv::start("scale", Options::default()).await;
    env.apply(&plain_sample("horizon.yaml"));
    // The sample asks for two replicas.
    wait_for_replicas(&env, 2).await;

    let editor = env.create_service_account("editor").display().to_string();
    let account = format!("--serviceaccount={}:editor", env.namespace());
    env.kubectl(&["create", "rolebinding", "editor", "--clusterrole=edit", &account])
        .expect_success("the binding");
    // Kubernetes adds the shipped role to `edit` shortly after it was applied.
    wait_for("the editor to scale Horizon", DEFAULT_TIMEOUT, async || {
        let scaled = env.kubectl(&["scale", "sn/horizon", "--replicas=3", "--kubeconfig", &editor]);
        scaled.success.then_some(())
    })
    .await;
    wait_for_replicas(&env, 3).await;

    // The autoscaler finds the pods by the selector in the status, and raises their number to its minimum.
    env.apply(&autoscaler().to_string());
    wait_for_replicas(&env, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn scaling_a_validator_is_refused() {
    let env = TestEnv::start("scale-validator", Options::default()).await;
    env.apply(&Validators::new(1).manifests([1]));

    for (count, expected_error) in [
        ("2", "two nodes with one seed harm consensus"),
        ("0", "to stop it, set suspended: true"),
    ] {
        let scaled = env.kubectl(&["scale", "sn/validator-1", &format!("--replicas={count}")]);
        assert!(
            !scaled.success && scaled.stderr.contains(expected_error),
            "{count}: {scaled:?}"
        );
    }
    let node = env.get("stellarnode/validator-1").expect("the StellarNode");
    assert_eq!(node["spec"]["replicas"], 1);
}
