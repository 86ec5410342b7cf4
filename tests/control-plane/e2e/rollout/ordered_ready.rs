//! With `OrderedReady`, the default of StatefulSets not built by the operator, Kubernetes never replaces a pod that is
//! not Ready. The operator deletes such a pod in the validator's slot and reports it in an Event.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::fixtures::{SERVER_SET_FIELDS, patch_spec};

const SET: &str = "statefulset/validator-1";

/// Sets when the simulated pod of validator-1 starts to vote; `None` restores the default.
fn set_voting_after(env: &TestEnv, delay: Option<&str>) {
    let spec = json!({ "podAnnotations": { "test.stellar.org/voting-after": delay } });
    patch_spec(env, "validator-1", &spec);
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_deletes_an_unready_pod_to_apply_a_reverted_spec() {
    let mut env = TestEnv::start("ordered-ready", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;

    // The same StatefulSet with Kubernetes' default policy.
    env.kill_operator();
    let mut set = env.get(SET).expect("the StatefulSet");
    set["spec"]["podManagementPolicy"] = json!("OrderedReady");
    set["status"] = json!(null);
    for field in SERVER_SET_FIELDS {
        set["metadata"][field] = json!(null);
    }
    env.kubectl(&["delete", SET, "--cascade=orphan"])
        .expect_success("delete");
    env.kubectl_with(&["create", "-f", "-"], &set.to_string())
        .expect_success("create");
    wait_for("the StatefulSet to adopt its pod", DEFAULT_TIMEOUT, async || {
        let set = env.get(SET)?;
        (set["status"]["readyReplicas"] == 1).then_some(())
    })
    .await;
    let operator = env.ready_replica(&Options::default()).await;

    // Kubernetes replaces the Ready pod by itself.
    set_voting_after(&env, Some("never"));
    let uid_of_broken_pod = async || {
        let pod = env.get("pod/validator-1-0")?;
        let is_new = pod["metadata"]["annotations"]["test.stellar.org/voting-after"] == "never";
        (is_new && pod["status"]["phase"] == "Running").then_some(pod["metadata"]["uid"].clone())
    };
    let broken_pod_uid = wait_for("the new pod to run without voting", DEFAULT_TIMEOUT, uid_of_broken_pod).await;
    env.wait_for_event("validator-1", "Restarting", "the spec changed")
        .await;
    let deleted = env.events("validator-1", "PodDeleted");
    assert!(deleted.is_empty(), "Kubernetes replaced the Ready pod: {deleted:?}");

    // The new pod is not Ready, so the operator has to delete it.
    set_voting_after(&env, None);
    wait_for("the validator to vote again", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/validator-1-0")?;
        let is_voting = env.recorder().history().voting().contains("validator-1");
        (pod["metadata"]["uid"] != broken_pod_uid && is_voting).then_some(())
    })
    .await;
    assert_eq!(
        env.get(SET).expect("the StatefulSet")["spec"]["podManagementPolicy"],
        "OrderedReady"
    );
    env.wait_for_event("validator-1", "PodDeleted", "pod validator-1-0 is not Ready")
        .await;
    drop(operator);
}
