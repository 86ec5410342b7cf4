//! Horizon and Stellar RPC: the operator builds a Deployment behind a Service and the objects that it needs, and no
//! others.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, plain_sample, reason_of, wait_for};

use crate::fixtures::{patch_spec, resume, suspend, wait_for_reason, wait_until_deleted};

/// The reasons of Ready, Progressing and Degraded, in this order, if they belong to the current spec. Reads the object
/// once, because a second read could return another spec or status.
fn reasons(env: &TestEnv, node: &str) -> Option<[String; 3]> {
    let node = env.get(&format!("stellarnode/{node}"))?;
    let reason = |condition| reason_of(&node, condition);
    let is_current = node["status"]["observedGeneration"] == node["metadata"]["generation"];
    let reasons = [reason("Ready")?, reason("Progressing")?, reason("Degraded")?];
    is_current.then_some(reasons)
}

async fn wait_for_reasons(env: &TestEnv, node: &str, expected: [&str; 3]) {
    let what = format!("{node} to have the reasons {expected:?}");
    wait_for(&what, DEFAULT_TIMEOUT, async || {
        (reasons(env, node)? == expected).then_some(())
    })
    .await;
}

async fn wait_until_serving(env: &TestEnv, node: &str) {
    wait_for_reasons(env, node, ["PodsReady", "RolloutComplete", "AsExpected"]).await;
}

/// Waits until an object exists and satisfies `is_expected`, and returns it.
async fn wait_until_object(env: &TestEnv, object: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
    wait_for(&format!("{object} to be as expected"), DEFAULT_TIMEOUT, async || {
        env.get(object).filter(|found| is_expected(found))
    })
    .await
}

/// How many addresses a Service has.
fn endpoint_count(env: &TestEnv, service: &str) -> usize {
    env.cluster().endpoints(env.namespace(), service).len()
}

#[tokio::test(flavor = "multi_thread")]
async fn samples_serve_and_can_be_suspended_resumed_and_deleted() {
    let mut env = TestEnv::start("api-servers", Options::default()).await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    for (node, replicas) in [("horizon", 2), ("rpc", 1)] {
        wait_until_serving(&env, node).await;
        let status = env.get(&format!("stellarnode/{node}")).expect("the StellarNode")["status"].clone();
        assert_eq!(status["replicas"], replicas, "{node}");
        assert_eq!(status["readyReplicas"], replicas, "{node}");
        let endpoint = format!("http://{node}.{}.svc:8000", env.namespace());
        assert_eq!(status["endpoint"], json!(endpoint));
        wait_for("the Service to lead to the pods", DEFAULT_TIMEOUT, async || {
            (endpoint_count(&env, node) == replicas).then_some(())
        })
        .await;
    }
    wait_until_object(&env, "poddisruptionbudget/horizon", |budget| {
        budget["status"]["currentHealthy"] == 2
    })
    .await;
    assert!(env.get("poddisruptionbudget/rpc").is_none(), "the sample has no budget");
    assert!(env.get("persistentvolumeclaim/horizon-data").is_none());

    suspend(&env, "rpc");
    wait_for_reasons(&env, "rpc", ["Suspended", "RolloutComplete", "AsExpected"]).await;
    assert_eq!(
        env.get("deployment/rpc").expect("the Deployment")["spec"]["replicas"],
        0
    );
    for object in ["service/rpc", "persistentvolumeclaim/rpc-data", "configmap/rpc-config"] {
        assert!(env.get(object).is_some(), "{object} stays");
    }
    resume(&env, "rpc");
    wait_until_serving(&env, "rpc").await;

    // Deleting the node deletes the volume that it owns and keeps the retained one, even while no operator runs.
    let second = plain_sample("soroban-rpc.yaml")
        .replace("name: rpc", "name: rpc-2")
        .replace("Retain", "Delete");
    env.apply(&second);
    wait_until_serving(&env, "rpc-2").await;
    env.kill_operator();
    env.kubectl(&["delete", "stellarnode", "--all"])
        .expect_success("delete");
    for node in ["horizon", "rpc", "rpc-2"] {
        wait_until_deleted(&env, &format!("deployment/{node}")).await;
        wait_until_deleted(&env, &format!("service/{node}")).await;
        wait_until_deleted(&env, &format!("configmap/{node}-config")).await;
    }
    wait_until_deleted(&env, "poddisruptionbudget/horizon").await;
    wait_until_deleted(&env, "persistentvolumeclaim/rpc-2-data").await;
    let retained = env.get("persistentvolumeclaim/rpc-data").expect("the retained PVC");
    assert!(retained["metadata"]["deletionTimestamp"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_or_changed_objects_are_restored() {
    let env = TestEnv::start("api-repaired", Options::default()).await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    wait_until_serving(&env, "horizon").await;
    wait_until_serving(&env, "rpc").await;

    // Without pods, only a watch of the PVC shows that it is gone: it is retained and has no owner.
    suspend(&env, "rpc");
    wait_for_reasons(&env, "rpc", ["Suspended", "RolloutComplete", "AsExpected"]).await;
    for object in [
        "deployment/horizon",
        "service/horizon",
        "configmap/horizon-config",
        "poddisruptionbudget/horizon",
        "persistentvolumeclaim/rpc-data",
    ] {
        let uid = env.get(object).expect(object)["metadata"]["uid"].clone();
        env.kubectl(&["delete", object, "--wait=false"]).expect_success(object);
        wait_until_object(&env, object, |found| found["metadata"]["uid"] != uid).await;
    }
    resume(&env, "rpc");

    // Manual changes are reverted.
    env.kubectl(&["scale", "deployment/horizon", "--replicas=5"])
        .expect_success("scale");
    env.kubectl(&[
        "label",
        "deployment/horizon",
        "app.kubernetes.io/component=other",
        "--overwrite",
    ])
    .expect_success("label");
    let wrong_port = r#"{"spec":{"ports":[{"name":"http","port":8000,"targetPort":9999}]}}"#;
    env.kubectl(&["patch", "service/horizon", "-p", wrong_port])
        .expect_success("patch");
    wait_until_object(&env, "deployment/horizon", |deployment| {
        deployment["spec"]["replicas"] == 2
            && deployment["metadata"]["labels"]["app.kubernetes.io/component"] == "horizon"
    })
    .await;
    wait_until_object(&env, "service/horizon", |service| {
        service["spec"]["ports"][0]["targetPort"] == "http"
    })
    .await;
    wait_until_serving(&env, "horizon").await;
    wait_until_serving(&env, "rpc").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_spec_updates_its_objects_and_deletes_obsolete_ones() {
    let env = TestEnv::start("api-changed", Options::default()).await;
    env.apply(&["horizon.yaml", "soroban-rpc.yaml"].map(plain_sample).join("---\n"));
    wait_until_serving(&env, "horizon").await;
    wait_until_serving(&env, "rpc").await;
    let template = |node: &str| env.get(&format!("deployment/{node}")).expect(node)["spec"]["template"].clone();
    let horizon_template = template("horizon");
    let rpc_template = template("rpc");

    // The budget is added, changes its type and is removed without a new pod.
    for (change, expected_field) in [
        (
            json!({ "minAvailable": null, "maxUnavailable": "50%" }),
            "maxUnavailable",
        ),
        (json!({ "minAvailable": 1, "maxUnavailable": null }), "minAvailable"),
    ] {
        patch_spec(&env, "horizon", &change);
        wait_until_object(&env, "poddisruptionbudget/horizon", |budget| {
            let fields = budget["spec"].as_object().into_iter().flat_map(|spec| spec.keys());
            // Of `minAvailable` and `maxUnavailable`, only the expected one is left.
            fields.filter(|key| key.ends_with("vailable")).eq([expected_field])
        })
        .await;
    }
    patch_spec(&env, "horizon", &json!({ "minAvailable": null, "replicas": 3 }));
    wait_until_deleted(&env, "poddisruptionbudget/horizon").await;
    wait_until_serving(&env, "horizon").await;
    assert_eq!(
        template("horizon"),
        horizon_template,
        "the number of replicas does not change the pod template"
    );

    // A volume grows under the running pod. The retention policy decides whether the node owns the PVC.
    patch_spec(
        &env,
        "rpc",
        &json!({ "storage": { "size": "200Gi", "retentionPolicy": "Delete" } }),
    );
    let pvc = wait_until_object(&env, "persistentvolumeclaim/rpc-data", |pvc| {
        pvc["spec"]["resources"]["requests"]["storage"] == "200Gi"
    })
    .await;
    assert_eq!(pvc["metadata"]["ownerReferences"][0]["kind"], "StellarNode");
    patch_spec(&env, "rpc", &json!({ "storage": { "retentionPolicy": "Retain" } }));
    wait_until_object(&env, "persistentvolumeclaim/rpc-data", |pvc| {
        pvc["metadata"]["ownerReferences"].is_null()
    })
    .await;
    wait_until_serving(&env, "rpc").await;
    assert_eq!(
        template("rpc"),
        rpc_template,
        "the volume's size does not change the pod template"
    );

    // Without `storage` the pod uses an `emptyDir`. The PVC is kept, and is used again later.
    patch_spec(&env, "rpc", &json!({ "storage": null }));
    wait_until_object(&env, "deployment/rpc", |deployment| {
        deployment["spec"]["strategy"]["type"] == "RollingUpdate"
            && deployment["spec"]["template"]["spec"]["volumes"][0]["emptyDir"].is_object()
    })
    .await;
    wait_until_serving(&env, "rpc").await;
    patch_spec(&env, "rpc", &json!({ "storage": { "size": "1Gi" } }));
    wait_until_object(&env, "deployment/rpc", |deployment| {
        deployment["spec"]["strategy"] == json!({ "type": "Recreate" })
    })
    .await;
    wait_until_serving(&env, "rpc").await;
    let size = "/spec/resources/requests/storage";
    let pvc = env.get("persistentvolumeclaim/rpc-data").expect("the PVC was kept");
    assert_eq!(pvc.pointer(size), Some(&json!("200Gi")), "the PVC never shrinks");

    // Each of the three pods of an ingesting Horizon has a volume if the spec asks for it.
    patch_spec(
        &env,
        "horizon",
        &json!({ "version": "28.0.1", "storage": { "size": "1Gi" } }),
    );
    wait_until_serving(&env, "horizon").await;
    let text = env
        .kubectl(&["get", "persistentvolumeclaims", "-o", "name"])
        .expect_success("the PVCs");
    assert_eq!(
        text.lines().filter(|line| line.contains("/horizon-")).count(),
        3,
        "{text}"
    );

    // Horizon without ingestion has no captive core, and so no config.
    let change = json!({ "horizonConfig": { "enableIngest": false, "stellarCoreUrl": "http://core:11626" } });
    patch_spec(&env, "horizon", &change);
    wait_until_deleted(&env, "configmap/horizon-config").await;
    wait_until_serving(&env, "horizon").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_name_conflict_invalid_config_and_exceeded_quota() {
    // `--look-again` is the interval at which the operator retries a blocked StellarNode.
    let env = TestEnv::start("api-told", Options::default().with("--look-again", "1s")).await;

    // Another Deployment has the node's name, and is left alone.
    let foreign = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "horizon" },
        "spec": {
            "replicas": 0,
            "selector": { "matchLabels": { "app": "theirs" } },
            "template": {
                "metadata": { "labels": { "app": "theirs" } },
                "spec": { "containers": [{ "name": "theirs", "image": "theirs:1" }] },
            },
        },
    });
    env.apply(&foreign.to_string());
    let before = env.get("deployment/horizon").expect("the Deployment")["metadata"]["generation"].clone();
    env.apply(&plain_sample("horizon.yaml"));
    wait_for_reasons(&env, "horizon", ["Degraded", "Stopped", "NotOurs"]).await;
    let after = env.get("deployment/horizon").expect("the Deployment");
    assert_eq!(after["metadata"]["generation"], before);
    assert!(after["metadata"]["ownerReferences"].is_null());
    env.kubectl(&["delete", "deployment/horizon"]).expect_success("delete");
    wait_until_serving(&env, "horizon").await;

    // A private network needs a config for the captive core.
    env.apply(&plain_sample("soroban-rpc.yaml").replace("testnet", "A network of its own"));
    wait_for_reason(&env, "rpc", "ConfigInvalid", "Refused").await;
    assert_eq!(env.reason("rpc", "Ready").as_deref(), Some("ConfigInvalid"));
    assert!(env.get("deployment/rpc").is_none(), "nothing is started");

    // A running server keeps running when its spec becomes invalid, and can still be suspended.
    let config = json!({
        "captiveCoreConfig": "[QUORUM_SET]\nTHRESHOLD_PERCENT=67\nVALIDATORS=[\"GDKXE2OZMJIPOSLNA6N6F2BVCI3O777I2OOC4BV7VOYUEHYX7RTRYA7Y\"]\n",
        "historyArchiveUrls": ["http://archive"],
    });
    patch_spec(&env, "rpc", &json!({ "sorobanConfig": config }));
    wait_until_serving(&env, "rpc").await;
    patch_spec(&env, "rpc", &json!({ "sorobanConfig": { "captiveCoreConfig": null } }));
    wait_for_reason(&env, "rpc", "ConfigInvalid", "Refused").await;
    let status = env.get("stellarnode/rpc").expect("the StellarNode")["status"].clone();
    assert_eq!(status["replicas"], 1);
    assert_eq!(status["readyReplicas"], 1);
    suspend(&env, "rpc");
    wait_until_object(&env, "deployment/rpc", |deployment| deployment["spec"]["replicas"] == 0).await;

    // The status also reports a refusal by the API server: the quota allows no PVCs.
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "none" },
        "spec": { "hard": { "persistentvolumeclaims": "0" } },
    });
    env.apply(&quota.to_string());
    wait_for("the quota to be enforced", DEFAULT_TIMEOUT, async || {
        env.get("resourcequota/none")
            .filter(|quota| quota["status"]["used"].is_object())
    })
    .await;
    env.apply(&plain_sample("soroban-rpc.yaml").replace("name: rpc", "name: rpc-2"));
    wait_for_reasons(&env, "rpc-2", ["Degraded", "Stopped", "Refused"]).await;
}
