//! The simulated kubelet removes each deleted pod, so that a namespace always ends: also a pod whose program never
//! started.

use serde_json::json;
use test_kit::{Cluster, DEFAULT_TIMEOUT, wait_for};

const NAMESPACE: &str = "pod-removed";

#[tokio::test]
async fn a_deleted_pod_whose_program_never_started_is_removed() {
    let cluster = Cluster::connect();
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
    let has_address = [
        "wait",
        "--for=jsonpath={.status.podIP}",
        "pod/any",
        "--namespace",
        NAMESPACE,
        "--timeout=270s",
    ];
    cluster.kubectl(&has_address, "").expect_success("its address");
    let delete = ["delete", "namespace", NAMESPACE, "--timeout=270s"];
    cluster.kubectl(&delete, "").expect_success("the namespace ends");
}
