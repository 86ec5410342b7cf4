//! A validator's volume is retained or deleted as its policy says, and grows.

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Options, THREE, TestEnv, Validators, wait_for};

use crate::fixtures::{
    list_manifest, patch_spec, try_patch_spec, wait_for_message, wait_for_no_condition, wait_for_object,
    wait_until_voting,
};

fn pvc(env: &TestEnv, validator: &str) -> Option<Value> {
    env.get(&format!("persistentvolumeclaim/data-{validator}-0"))
}

/// Whether a StellarNode owns the PVC of its validator.
fn is_owned(env: &TestEnv, validator: &str) -> Option<bool> {
    let pvc = pvc(env, validator)?;
    let owners = pvc["metadata"]["ownerReferences"].as_array().cloned();
    Some(owners.into_iter().flatten().any(|owner| owner["kind"] == "StellarNode"))
}

async fn wait_for_pvc_ownership(env: &TestEnv, validator: &str, expected: bool) {
    let what = format!("the PVC of {validator} to be owned: {expected}");
    wait_for(&what, DEFAULT_TIMEOUT, async || {
        (is_owned(env, validator) == Some(expected)).then_some(())
    })
    .await;
}

async fn wait_for_policy_in_status(env: &TestEnv, validator: &str, policy: &str) {
    let what = format!("the status of {validator} to say {policy}");
    wait_for(&what, DEFAULT_TIMEOUT, async || {
        let status = env.get(&format!("stellarnode/{validator}"))?["status"]["storage"].clone();
        (status["retentionPolicy"] == *policy).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pvc_is_deleted_with_its_validator_only_if_the_policy_says_so() {
    let mut env = TestEnv::start("storage", Options::default()).await;
    let validators = Validators::new(4);
    let items: Vec<Value> = (1..=3)
        .flat_map(|number| {
            let mut node = validators.node(number);
            // Retain is the default.
            if number == 1 {
                node["spec"]["storage"]["retentionPolicy"] = json!("Delete");
            }
            [validators.secret(number), node]
        })
        .collect();
    env.apply(&list_manifest(items));
    wait_until_voting(&env, &THREE).await;
    wait_for_pvc_ownership(&env, "validator-1", true).await;
    assert_eq!(is_owned(&env, "validator-2"), Some(false));

    // The policy can change in both directions.
    patch_spec(
        &env,
        "validator-3",
        &json!({ "storage": { "retentionPolicy": "Delete" } }),
    );
    wait_for_pvc_ownership(&env, "validator-3", true).await;
    wait_for_policy_in_status(&env, "validator-3", "Delete").await;

    // The policy also applies to a node that is Degraded, here because its Service seems to have another owner.
    env.kubectl(&[
        "label",
        "service/validator-3-headless",
        "app.kubernetes.io/managed-by=somebody",
        "--overwrite",
    ])
    .expect_success("label");
    patch_spec(
        &env,
        "validator-3",
        &json!({ "storage": { "retentionPolicy": "Retain" } }),
    );
    wait_for_pvc_ownership(&env, "validator-3", false).await;
    wait_for_policy_in_status(&env, "validator-3", "Retain").await;

    // Deleting a StatefulSet deletes no PVC, whatever the policy is.
    let before = pvc(&env, "validator-1").expect("the PVC")["metadata"]["uid"].clone();
    env.kubectl(&["delete", "statefulset/validator-1", "--wait=true"])
        .expect_success("delete");
    wait_for_object(&env, "statefulset/validator-1").await;
    wait_until_voting(&env, &["validator-1"]).await;
    assert_eq!(pvc(&env, "validator-1").expect("the PVC")["metadata"]["uid"], before);

    // The policy also applies while no operator runs.
    env.delete_validating_webhook();
    env.kill_operator();
    env.kubectl(&["delete", "stellarnode", "--all", "--wait=false"])
        .expect_success("delete");
    wait_for(
        "the pods and the owned PVC to be deleted",
        DEFAULT_TIMEOUT,
        async || {
            let pods = env.kubectl(&["get", "pods", "-o", "name"]).expect_success("pods");
            (pods.is_empty() && pvc(&env, "validator-1").is_none()).then_some(())
        },
    )
    .await;
    for retained in ["validator-2", "validator-3"] {
        let pvc = pvc(&env, retained).expect("the retained PVC");
        assert!(pvc["metadata"]["deletionTimestamp"].is_null(), "{pvc}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pvc_grows_and_the_validator_can_still_be_updated() {
    let env = TestEnv::start("storage-grows", Options::default()).await;
    env.apply(&Validators::new(4).manifests([1]));
    wait_until_voting(&env, &["validator-1"]).await;
    let pod_counts = env.recorder().history().pod_counts();

    patch_spec(&env, "validator-1", &json!({ "storage": { "size": "2Gi" } }));
    wait_for("the PVC to request the new size", DEFAULT_TIMEOUT, async || {
        let pvc = pvc(&env, "validator-1")?;
        (pvc["spec"]["resources"]["requests"]["storage"] == "2Gi").then_some(())
    })
    .await;
    let template_size = |env: &TestEnv| {
        let set = env.get("statefulset/validator-1").expect("a StatefulSet");
        set["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"].clone()
    };
    assert_eq!(template_size(&env), "1Gi", "the immutable claim template is unchanged");
    assert_eq!(
        env.recorder().history().pod_counts(),
        pod_counts,
        "a resize restarts no validator"
    );

    // The new pod template is applied and the old claim template stays.
    patch_spec(&env, "validator-1", &json!({ "version": "27.0.0" }));
    wait_for("the new version", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/validator-1-0")?;
        let image = pod["spec"]["containers"][0]["image"].as_str()?.to_owned();
        image.ends_with(":27.0.0").then_some(())
    })
    .await;
    wait_until_voting(&env, &["validator-1"]).await;
    assert_eq!(template_size(&env), "1Gi");
}

#[tokio::test(flavor = "multi_thread")]
async fn mistyped_storage_class_and_refused_resize_can_be_corrected() {
    let env = TestEnv::start("storage-mistakes", Options::default()).await;
    let class = format!("standard-{}", env.namespace());
    let not_expandable = json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": class },
        "provisioner": "test.stellar.org/kubelet", "allowVolumeExpansion": false,
    });
    env.apply(&not_expandable.to_string());

    // The pod of a validator with a mistyped class is not scheduled.
    let validators = Validators::new(1);
    let mut node = validators.node(1);
    node["spec"]["storage"]["storageClass"] = json!("standrad");
    env.apply(&list_manifest([validators.secret(1), node]));
    wait_for_message(
        &env,
        "validator-1",
        "Ready",
        "PVC data-validator-1-0 with class \"standrad\"",
    )
    .await;
    wait_for_message(&env, "validator-1", "PodBlocked", "the pod cannot be scheduled").await;

    // The class can be corrected until a volume exists. The status names the objects to delete.
    patch_spec(&env, "validator-1", &json!({ "storage": { "storageClass": class } }));
    let objects = ["statefulset/validator-1", "pvc/data-validator-1-0"];
    wait_for_message(
        &env,
        "validator-1",
        "Degraded",
        &format!("kubectl delete {}", objects.join(" ")),
    )
    .await;
    env.kubectl(&["delete", objects[0], objects[1]])
        .expect_success("the command of the condition");
    wait_until_voting(&env, &["validator-1"]).await;
    let second_change = try_patch_spec(
        &env,
        "validator-1",
        &json!({ "storage": { "storageClass": "standard" } }),
    );
    assert!(second_change.stderr.contains("never changes"), "{second_change:?}");

    // The class allows no expansion, and the request can be taken back.
    patch_spec(&env, "validator-1", &json!({ "storage": { "size": "30Gi" } }));
    wait_for_message(&env, "validator-1", "Degraded", "the volume cannot be expanded").await;
    patch_spec(&env, "validator-1", &json!({ "storage": { "size": "1Gi" } }));
    wait_for_no_condition(&env, "validator-1", "Degraded").await;

    env.kubectl(&["delete", "storageclass", &class])
        .expect_success("delete the class");
}
