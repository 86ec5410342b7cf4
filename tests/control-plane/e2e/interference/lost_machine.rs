//! The status names the machine of a pod whose kubelet has stopped reporting, and the operator leaves that pod alone.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, UserManagedNodes, wait_for};

use super::fixtures::wait_for_condition;
use crate::fixtures::find_condition;

/// Marks a pod as not Ready, as Kubernetes does when its machine stops reporting, and keeps the simulated kubelet from
/// undoing that. Returns the start of the message that the operator should report.
fn lose_machine(env: &TestEnv, pod: &str) -> String {
    env.kubectl(&["annotate", "pod", pod, "test.stellar.org/voting-after=never"])
        .expect_success("the annotation");
    let patch = json!({ "status": { "conditions": [{ "type": "Ready", "status": "False" }] } }).to_string();
    env.kubectl(&["patch", "pod", pod, "--subresource=status", "-p", &patch])
        .expect_success("the status");

    let stored = env.get(&format!("pod/{pod}")).expect("the pod");
    let machine = stored["spec"]["nodeName"].as_str().expect("a machine");
    format!("machine {machine} may be unreachable: pod {pod}")
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_machine_is_reported_until_it_returns() {
    let env = TestEnv::start("lost-machine", Options::default().with("--restart", "live")).await;
    let user_managed = UserManagedNodes::new(env.cluster(), env.namespace(), 4);
    env.create_stable_network(&user_managed.keys, 3).await;
    user_managed.apply(4, &json!({}));
    user_managed.wait_for_status("Voting", &[4]).await;
    let pod_uid = || env.get("pod/validator-1-0").expect("the pod")["metadata"]["uid"].take();
    let uid_before = pod_uid();

    let message = lose_machine(&env, "validator-1-0");
    for (kind, reason, text) in [
        ("MachineReachable", "MachineUnreachable", &*message),
        ("Voting", "PodNotReady", &message),
        ("Stalled", "MachineReachable", "A machine is lost"),
        ("Ready", "PodNotReady", "MachineReachable"),
    ] {
        wait_for_condition(&env, "validator-1", kind, reason, text).await;
    }

    env.kubectl(&["annotate", "pod", "validator-1-0", "test.stellar.org/voting-after-"])
        .expect_success("the annotation");
    wait_for("the condition to be removed", DEFAULT_TIMEOUT, async || {
        find_condition(&env, "validator-1", "MachineReachable")
            .is_none()
            .then_some(())
    })
    .await;
    assert_eq!(pod_uid(), uid_before);

    // A user-managed node is reported as well.
    let message = lose_machine(&env, "core-4-0");
    user_managed.wait_for_status("MachineUnreachable", &[4]).await;
    env.wait_for_event("core-4", "MachineUnreachable", &message).await;
}
