//! The steps that most tests share: start four validators, and check after a fault that the operator still works.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::Value;
use test_kit::{DEFAULT_TIMEOUT, FOUR, Operator, TestEnv, Validators, wait_for};

use crate::component::supervise;

const NODE_LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";

/// How many pods each validator has had. A test increments a count for each restart that it expects.
pub(crate) type PodCounts = BTreeMap<String, usize>;

/// Creates four validators and waits until no slot is in use. The returned keys include a fifth validator.
pub(crate) async fn start_four_validators(env: &TestEnv) -> (Validators, PodCounts) {
    supervise();
    let validators = Validators::new(5);
    env.cold_start(&validators, 4).await;
    env.wait_for_free_slots().await;
    let pod_counts = env.recorder().history().pod_counts();
    (validators, pod_counts)
}

/// Deletes a validator's pod, and waits until the list has the new pod's address and all validators vote again.
pub(crate) async fn replace_pod(env: &TestEnv, name: &str, pod_counts: &mut PodCounts) {
    let old_ip = env.pod_ip(name);
    env.kubectl(&["delete", &format!("pod/{name}-0"), "--wait=false"])
        .expect_success("delete");
    *pod_counts.entry(name.to_owned()).or_default() += 1;

    wait_for("the list to have the new address", DEFAULT_TIMEOUT, async || {
        let has_new_ip = env.pod_ip(name).is_some_and(|ip| Some(ip) != old_ip);
        let is_recorded = env.recorder().history().pod_counts().get(name) >= pod_counts.get(name);
        (has_new_ip && is_recorded && Some(env.peers()) == env.addresses(&FOUR)).then_some(())
    })
    .await;
    wait_until_all_vote(env, pod_counts).await;
}

async fn wait_until_all_vote(env: &TestEnv, pod_counts: &PodCounts) {
    wait_for("all validators to vote", DEFAULT_TIMEOUT, async || {
        (env.recorder().history().voting().len() == pod_counts.len()).then_some(())
    })
    .await;
}

/// Waits until all validators vote and no slot is in use. Then asserts that each has had exactly the expected number of
/// pods, and that no two were ever down at once.
pub(crate) async fn assert_no_extra_restarts(env: &TestEnv, expected: &PodCounts) {
    wait_until_all_vote(env, expected).await;
    env.wait_for_free_slots().await;

    let history = env.recorder().history();
    assert_eq!(history.pod_counts(), *expected, "{history}");
    let down = history.max_concurrent_outages(&[]);
    assert!(down.len() <= 1, "down at once: {down:?}\n{history}");
}

/// Adds a fifth validator, and asserts that each of the other four restarts once to load its address.
pub(crate) async fn assert_fifth_validator_joins(env: &TestEnv, validators: &Validators, mut pod_counts: PodCounts) {
    env.apply(&validators.manifests([5]));
    let five: Vec<&str> = FOUR.into_iter().chain(["validator-5"]).collect();
    env.wait_until_converged_within(&five, DEFAULT_TIMEOUT * 2).await;

    for count in pod_counts.values_mut() {
        *count += 1;
    }
    pod_counts.insert("validator-5".to_owned(), 1);
    assert_no_extra_restarts(env, &pod_counts).await;
}

/// Waits until a create succeeds, which requires a webhook that responds and that the API server trusts.
pub(crate) async fn wait_for_webhook(env: &TestEnv, validators: &Validators) {
    let fifth = validators.manifests([5]);
    wait_for("the webhook to admit a validator", DEFAULT_TIMEOUT, async || {
        let create = ["create", "--dry-run=server", "-f", "-"];
        env.kubectl_with(&create, &fifth).success.then_some(())
    })
    .await;
}

/// Waits until the operator has logged this text at this level. An empty level matches every line.
pub(crate) async fn wait_for_log(env: &TestEnv, level: &str, text: &str) {
    wait_for(&format!("the log to contain {text:?}"), DEFAULT_TIMEOUT, async || {
        let log = env.log();
        log.lines()
            .any(|line| line.contains(level) && line.contains(text))
            .then_some(())
    })
    .await;
}

/// Waits until the API server responds and the simulated kubelets have renewed the Leases of their machines.
///
/// They renew them every 50 s. Without this wait, the faults of several tests in a row could exceed the 200 s after
/// which a machine counts as lost.
pub(crate) async fn wait_for_control_plane(env: &TestEnv) {
    wait_for("the API server to respond", DEFAULT_TIMEOUT, async || {
        env.kubectl(&["get", "--raw", "/readyz", "--request-timeout=2s"])
            .success
            .then_some(())
    })
    .await;

    let before = lease_renewal_times(env).expect("the Leases of the machines");
    wait_for("the kubelets to renew their leases", DEFAULT_TIMEOUT * 2, async || {
        let now = lease_renewal_times(env)?;
        now.iter().all(|renewal| !before.contains(renewal)).then_some(())
    })
    .await;
}

fn lease_renewal_times(env: &TestEnv) -> Option<Vec<Value>> {
    let leases = env.kubectl(&["get", "--raw", NODE_LEASES]);
    let leases: Value = serde_json::from_str(&leases.stdout).ok()?;
    let leases = leases["items"].as_array()?.iter();
    Some(leases.map(|lease| lease["spec"]["renewTime"].clone()).collect())
}

/// Sends a signal such as `-STOP` to the operator's process.
pub(crate) fn send_signal(operator: &Operator, signal: &str) {
    let pid = operator.pid().to_string();
    let status = Command::new("kill").args([signal, &pid]).status().expect("kill");
    assert!(status.success(), "cannot send {signal} to the operator");
}
