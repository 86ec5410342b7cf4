//! The condition `PodBlocked` says why a pod does not run: a mistake with the seed, no machine that takes the pod, a
//! volume that cannot be mounted, or a refusal by the API server.

use std::process::Command;

use serde_json::{Value, json};
use stellar_k8s::labels;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, plain_sample, wait_for};

use super::fixtures::set_quota;
use crate::fixtures::{find_condition, patch_spec, wait_for_no_condition};

const NODE: &str = "validator-1";

/// Waits until `PodBlocked` of validator-1 has this reason, and returns its message.
async fn wait_until_blocked(env: &TestEnv, reason: &str) -> String {
    wait_until_node_blocked(env, NODE, reason).await
}

async fn wait_until_node_blocked(env: &TestEnv, node: &str, reason: &str) -> String {
    wait_for(&format!("PodBlocked with {reason}"), DEFAULT_TIMEOUT, async || {
        let condition = find_condition(env, node, "PodBlocked")?;
        let message = condition["message"].as_str()?;
        (condition["reason"] == reason).then(|| message.to_owned())
    })
    .await
}

/// The table of `stellar-operator peers`.
fn peers_table(env: &TestEnv) -> String {
    let output = Command::new(test_kit::operator_binary())
        .args(["peers", "--kubeconfig"])
        .arg(env.cluster().kubeconfig())
        .args(["--namespace", env.namespace()])
        .output()
        .expect("the command runs");
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn seed_secret(key: &str, value: &str) -> String {
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "validator-1-seed" },
        "stringData": { key: value },
    })
    .to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_invalid_seed_is_reported_until_it_is_fixed() {
    let env = TestEnv::without_operator("pod-blocked").await;
    let operator = env.ready_replica(&Options::default()).await;
    let validators = Validators::new(1);
    env.apply(&validators.node(1).to_string());

    // The Secret is missing.
    let message = wait_until_blocked(&env, "CreateContainerConfigError").await;
    assert!(
        message.contains("render-config") && message.contains("validator-1-seed"),
        "{message}"
    );
    env.wait_for_event(NODE, "CreateContainerConfigError", "validator-1-seed")
        .await;
    let table = peers_table(&env);
    assert!(
        table.contains("CreateContainerConfigError") && table.contains(&message),
        "{table}"
    );
    let metrics = operator.metrics().await;
    let series = format!(
        r#"stellar_operator_pods_blocked{{namespace="{}",configmap="stellar-peers",reason="CreateContainerConfigError"}} 1"#,
        env.namespace()
    );
    assert!(metrics.contains(&series), "{metrics}");

    // The Secret has the seed under the wrong key.
    env.apply(&seed_secret("seed", validators.seed(1)));
    wait_for("the message to name the missing key", DEFAULT_TIMEOUT, async || {
        let message = wait_until_blocked(&env, "CreateContainerConfigError").await;
        message.contains(labels::SEED_KEY).then_some(())
    })
    .await;

    // The value is not a seed.
    env.apply(&seed_secret(labels::SEED_KEY, "GNOTASEED"));
    let message = wait_until_blocked(&env, "CrashLoopBackOff").await;
    assert!(
        message.contains("render-config") && message.contains("seed"),
        "{message}"
    );
    assert!(
        !message.contains("GNOTASEED"),
        "the message quotes the Secret: {message}"
    );

    env.apply(&seed_secret(labels::SEED_KEY, validators.seed(1)));
    env.wait_until_converged(&[NODE]).await;
    wait_for_no_condition(&env, NODE, "PodBlocked").await;
    // A lasting problem is announced, but does not flood the node with Events.
    for reason in ["CreateContainerConfigError", "CrashLoopBackOff"] {
        let messages = env.events(NODE, reason);
        assert!((1..=3).contains(&messages.len()), "{reason}: {messages:#?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unschedulable_validator_pod_is_reported() {
    let env = TestEnv::start("pod-unschedulable", Options::default()).await;
    let validators = Validators::new(1);
    let mut node: Value = validators.node(1);
    node["spec"]["nodeSelector"] = json!({ "disk": "of-gold" });
    env.apply(&validators.secret(1).to_string());

    env.apply(&node.to_string());

    let message = wait_until_blocked(&env, "Unschedulable").await;
    assert!(message.contains("the pod cannot be scheduled: 0/"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn unschedulable_horizon_pods_are_reported_until_they_are_scheduled() {
    let env = TestEnv::start("pod-horizon", Options::default()).await;
    env.apply(&plain_sample("horizon.yaml"));
    let set_node_selector = |selector: Value| {
        patch_spec(&env, "horizon", &json!({ "nodeSelector": selector }));
    };

    set_node_selector(json!({ "disk": "of-gold" }));
    let message = wait_until_node_blocked(&env, "horizon", "Unschedulable").await;
    assert!(
        message.starts_with("horizon-") && message.contains("the pod cannot be scheduled: 0/"),
        "{message}"
    );
    env.wait_for_event("horizon", "Unschedulable", "cannot be scheduled")
        .await;
    let node = env.get("stellarnode/horizon").expect("the StellarNode");
    assert!(node["status"]["peers"].is_null(), "a Horizon has no peers: {node}");

    set_node_selector(Value::Null);
    wait_for("the condition to end", DEFAULT_TIMEOUT, async || {
        (env.reason("horizon", "Ready")? == "PodsReady" && env.reason("horizon", "PodBlocked").is_none()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_failure_is_reported_until_the_volume_can_be_mounted() {
    let env = TestEnv::start("pod-mount", Options::default()).await;
    let validators = Validators::new(1);
    let mut node: Value = validators.node(1);
    node["spec"]["validatorConfig"]["keySource"] = json!("KMS");
    node["spec"]["validatorConfig"]["kmsConfig"] = json!({
        "seedPath": "/mnt/secrets/the-seed",
        "csi": { "driver": "secrets.test.stellar.org", "nodePublishSecretRef": { "name": "vault" } },
    });

    env.apply(&node.to_string());
    let message = wait_until_blocked(&env, "FailedMount").await;
    assert!(
        message.contains("a volume cannot be mounted") && message.contains("vault"),
        "{message}"
    );

    let vault = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "vault" },
        "stringData": { "the-seed": validators.seed(1) },
    });
    env.apply(&vault.to_string());
    env.wait_until_converged(&[NODE]).await;
    wait_for_no_condition(&env, NODE, "PodBlocked").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_refused_by_a_limit_range_is_reported() {
    let env = TestEnv::start("pod-limits", Options::default()).await;
    let limits = json!({
        "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "small" },
        "spec": { "limits": [{ "type": "Pod", "max": { "memory": "1Mi" } }] },
    });
    env.apply(&limits.to_string());

    env.apply(&Validators::new(1).manifests([1]));

    let message = wait_until_blocked(&env, "PodRefused").await;
    assert!(message.contains("maximum memory usage per Pod is 1Mi"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_refused_by_an_admission_policy_is_reported() {
    let env = TestEnv::start("pod-policy", Options::default()).await;
    // Cluster-scoped, and only for this namespace.
    let name = env.namespace();
    let namespaces = json!({ "matchLabels": { "kubernetes.io/metadata.name": name } });
    let pods = json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"] });
    let policy = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy",
        "metadata": { "name": name },
        "spec": {
            "matchConstraints": { "namespaceSelector": namespaces, "resourceRules": [pods] },
            "validations": [{ "expression": "false", "message": "pods need a cost centre" }],
        },
    });
    let binding = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding",
        "metadata": { "name": name },
        "spec": { "policyName": name, "validationActions": ["Deny"] },
    });
    env.apply(&policy.to_string());
    env.apply(&binding.to_string());

    // A pod that only the policy refuses: the namespace has the Pod Security Standard `restricted`.
    let container = json!({
        "name": "any", "image": "any",
        "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
    });
    let security = json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "any" },
        "spec": { "containers": [container], "securityContext": security },
    });
    wait_for("the policy to be enforced", DEFAULT_TIMEOUT, async || {
        let created = env.kubectl_with(&["create", "--dry-run=server", "-f", "-"], &pod.to_string());
        created.stderr.contains("pods need a cost centre").then_some(())
    })
    .await;

    env.apply(&Validators::new(1).manifests([1]));
    let message = wait_until_blocked(&env, "PodRefused").await;
    for kind in ["validatingadmissionpolicybinding", "validatingadmissionpolicy"] {
        env.kubectl(&["delete", kind, name]).expect_success("delete the policy");
    }

    assert!(message.contains("pods need a cost centre"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_refused_by_a_quota_is_reported_until_the_quota_is_raised() {
    let env = TestEnv::start("pod-refused", Options::default()).await;
    set_quota(&env, "pods", "0").await;

    env.apply(&Validators::new(1).manifests([1]));
    let message = wait_until_blocked(&env, "PodRefused").await;
    // `set_quota` names its quota `few`.
    assert!(message.contains("exceeded quota: few"), "{message}");
    env.wait_for_event(NODE, "PodRefused", "exceeded quota").await;
    assert!(peers_table(&env).contains("PodRefused"));

    set_quota(&env, "pods", "9").await;
    // The StatefulSet controller waits longer after each attempt; deleting the StatefulSet resets that backoff.
    env.kubectl(&["delete", "statefulset", NODE])
        .expect_success("delete the StatefulSet");
    env.wait_until_converged(&[NODE]).await;
    wait_for_no_condition(&env, NODE, "PodBlocked").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_works_without_the_right_to_read_events() {
    let env = TestEnv::without_operator("pod-no-events").await;
    // The roles of an earlier version, as after an upgrade of the image alone.
    let mut role = env.get("role/stellar-operator-nodes").expect("the role");
    let rules = role["rules"].as_array_mut().expect("rules");
    let before = rules.len();
    rules.retain(|rule| rule["apiGroups"] != json!([""]) || rule["resources"] != json!(["events"]));
    assert_eq!(rules.len(), before - 1, "the right to read Events is a rule of its own");
    env.kubectl_with(&["replace", "-f", "-"], &role.to_string())
        .expect_success("replace the role");

    let mut operator = env.ready_replica(&Options::default()).await;
    env.create_converged(&Validators::new(2), 2).await;

    wait_for("the log to say that a watch failed", DEFAULT_TIMEOUT, async || {
        env.log().contains("a watch failed").then_some(())
    })
    .await;
    assert!(operator.is_ready().await);
}
