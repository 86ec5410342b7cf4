//! Faults of pods: flapping readiness, a lost machine, and an address that another pod gets.

use std::time::Duration;

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, wait_for};

use crate::fixtures::{assert_no_extra_restarts, replace_pod, start_four_validators};

fn list_resource_version(env: &TestEnv) -> String {
    env.get("configmap/stellar-peers").expect("the list")["metadata"]["resourceVersion"].to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn flapping_readiness_does_not_rewrite_the_peer_list() {
    let env = TestEnv::start("flapping", Options::default()).await;
    let (_, pod_counts) = start_four_validators(&env).await;
    let version = list_resource_version(&env);

    for round in 0..10 {
        for is_ready in ["False", "True"] {
            let condition = json!({ "type": "Ready", "status": is_ready, "reason": format!("Round{round}") });
            let patch = json!({ "status": { "conditions": [condition] } }).to_string();
            env.kubectl(&[
                "patch",
                "pod/validator-1-0",
                "--subresource=status",
                "--type=strategic",
                "-p",
                &patch,
            ])
            .expect_success("readiness");
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    }

    assert_no_extra_restarts(&env, &pod_counts).await;
    assert_eq!(list_resource_version(&env), version, "the operator wrote the list");
}

#[tokio::test(flavor = "multi_thread")]
async fn losing_a_machine_restarts_only_its_own_pods() {
    let env = TestEnv::start("node-gone", Options::default()).await;
    let (_, mut pod_counts) = start_four_validators(&env).await;
    let machine = env.get("pod/validator-1-0").expect("the first pod")["spec"]["nodeName"]
        .as_str()
        .expect("the pod is scheduled")
        .to_owned();
    let manifest = env
        .kubectl(&["get", "node", &machine, "-o", "json"])
        .expect_success("read the machine");
    for name in FOUR {
        // Each validator on that machine will get one more pod.
        let is_on_machine = env.get(&format!("pod/{name}-0")).expect(name)["spec"]["nodeName"] == *machine;
        *pod_counts.get_mut(name).expect(name) += usize::from(is_on_machine);
    }

    env.kubectl(&["delete", "node", &machine])
        .expect_success("delete the machine");
    // Kubernetes takes a minute to replace the machine's pods.
    wait_for("the pods to be on other machines", DEFAULT_TIMEOUT * 2, async || {
        let is_elsewhere = |name: &&str| {
            env.get(&format!("pod/{name}-0")).is_some_and(|pod| {
                let current = pod["spec"]["nodeName"].as_str();
                current.is_some_and(|current| current != machine)
            })
        };
        (FOUR.iter().all(is_elsewhere) && Some(env.peers()) == env.addresses(&FOUR)).then_some(())
    })
    .await;

    // Restore the machine for the next tests.
    let mut manifest: serde_json::Value = serde_json::from_str(&manifest).expect("JSON");
    manifest["metadata"] = json!({
        "name": machine, "labels": manifest["metadata"]["labels"], "annotations": manifest["metadata"]["annotations"],
    });
    env.kubectl_with(&["create", "-f", "-"], &manifest.to_string())
        .expect_success("restore the machine");

    // The loss may take several validators down at once, so only the number of pods is checked.
    env.wait_for_free_slots().await;
    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), pod_counts, "{history}");
}

#[tokio::test(flavor = "multi_thread")]
async fn address_reused_by_unrelated_pod_is_not_listed() {
    let env = TestEnv::start("address-reused", Options::default()).await;
    let (_, mut pod_counts) = start_four_validators(&env).await;
    let address = env.pod_ip(FOUR[0]).expect("the first pod has an address");
    replace_pod(&env, FOUR[0], &mut pod_counts).await;

    // An unrelated pod gets the first validator's old address.
    let unrelated_pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "stranger" },
        "spec": {
            "securityContext": { "runAsNonRoot": true, "runAsUser": 1000, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{
                "name": "any", "image": "any:1",
                "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
            }],
        },
    });
    env.kubectl_with(&["create", "-f", "-"], &unrelated_pod.to_string())
        .expect_success("a pod");
    wait_for("the unrelated pod to run", DEFAULT_TIMEOUT, async || {
        let pod = env.get("pod/stranger")?;
        (pod["status"]["phase"] == "Running").then_some(())
    })
    .await;
    let patch = json!({ "status": { "podIP": address, "podIPs": [{ "ip": address }] } }).to_string();
    env.kubectl(&[
        "patch",
        "pod/stranger",
        "--subresource=status",
        "--type=merge",
        "-p",
        &patch,
    ])
    .expect_success("set the address");

    // Make the operator write the list again.
    replace_pod(&env, FOUR[1], &mut pod_counts).await;

    assert!(!env.peers().contains(&format!("{address}:11625")));
    assert_no_extra_restarts(&env, &pod_counts).await;
}
