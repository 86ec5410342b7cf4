//! The simulated kubelet removes every deleted pod, even one whose container never started. Otherwise the deletion of
//! its namespace would hang.

use serde_json::json;
use test_kit::{Cluster, DEFAULT_TIMEOUT, wait_for};

const NAMESPACE: &str = "pod-removed";

#[tokio::test]
async fn simulated_kubelet_removes_deleted_pod_that_never_started() {
    let cluster = Cluster::connect();
    // The container cannot start, because its environment needs a ConfigMap that does not exist.
    let missing = json!({ "configMapKeyRef": { "name": "missing", "key": "any" } });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": "any", "namespace": NAMESPACE, "annotations": { "test.stellar.org/runs": "true" } },
        "spec": { "containers": [{
            "name": "any", "image": "any", "env": [{ "name": "ANY", "valueFrom": missing }],
        }] },
    });

    cluster
        .kubectl(&["create", "namespace", NAMESPACE], "")
        .expect_success("the namespace");
    let create = ["create", "-f", "-"];
    wait_for("the pod to be admitted", DEFAULT_TIMEOUT, async || {
        cluster.kubectl(&create, &pod.to_string()).success.then_some(())
    })
    .await;
    let wait_for_address = [
        "wait",
        "--for=jsonpath={.status.podIP}",
        "pod/any",
        "--namespace",
        NAMESPACE,
        "--timeout=270s",
    ];
    cluster
        .kubectl(&wait_for_address, "")
        .expect_success("the pod gets an address");

    // kubectl returns once the namespace is gone, which requires that the pod is gone.
    let delete = ["delete", "namespace", NAMESPACE, "--timeout=270s"];
    cluster.kubectl(&delete, "").expect_success("the namespace is deleted");
}
