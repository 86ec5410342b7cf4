//! A cluster's admission policies refuse the operator's writes. The status quotes each refusal, and `spec.podLabels`
//! satisfies a policy that requires a label on workloads.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, FOUR, Options, TestEnv, Validators, plain_sample, wait_for};

use crate::fixtures::{
    list_manifest, patch_spec, wait_for_message, wait_for_no_condition, wait_for_open_budget, wait_for_reason,
};

const MESSAGE: &str = "the test's policy says no";

/// A policy for the test's namespace, which is deleted when dropped.
struct Policy<'a>(&'a TestEnv);

impl<'a> Policy<'a> {
    /// Refuses to create or update these resources unless `expression` holds. Waits until the kubectl command `probe`
    /// is refused.
    async fn enforce(env: &'a TestEnv, resources: &[&str], expression: &str, probe: &str) -> Self {
        let name = env.namespace();
        let rule = json!({
            "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": resources,
        });
        let policy = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy",
            "metadata": { "name": format!("{name}-test") },
            "spec": {
                "matchConstraints": {
                    "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } },
                    "resourceRules": [rule],
                },
                "validations": [{ "expression": expression, "message": MESSAGE, "reason": "Forbidden" }],
            },
        });
        let binding = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicyBinding",
            "metadata": policy["metadata"],
            "spec": { "policyName": policy["metadata"]["name"], "validationActions": ["Deny"] },
        });
        env.apply(&list_manifest([policy, binding]));

        let probe: Vec<&str> = probe.split(' ').chain(["--dry-run=server"]).collect();
        wait_for("the policy to be enforced", DEFAULT_TIMEOUT, async || {
            env.kubectl(&probe).stderr.contains(MESSAGE).then_some(())
        })
        .await;
        Self(env)
    }
}

impl Drop for Policy<'_> {
    fn drop(&mut self) {
        let kinds = "validatingadmissionpolicybinding,validatingadmissionpolicy";
        self.0
            .kubectl(&["delete", kinds, &format!("{}-test", self.0.namespace())]);
    }
}

fn run_operator(env: &TestEnv, arguments: &[&str]) -> String {
    let output = Command::new(test_kit::operator_binary())
        .args(arguments)
        .args(["--namespace", env.namespace()])
        .env("KUBECONFIG", env.cluster().kubeconfig())
        .output()
        .unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn team_of(env: &TestEnv, object: &str) -> Value {
    env.get(object).unwrap_or_default()["metadata"]["labels"]["team"].take()
}

async fn wait_for_team(env: &TestEnv, object: &str, team: &Value) {
    wait_for(
        &format!("{object} to have the team {team}"),
        DEFAULT_TIMEOUT,
        async || (team_of(env, object) == *team).then_some(()),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_budget_is_quoted_until_the_policy_allows_the_restart() {
    let env = TestEnv::start("refused-budget", Options::default()).await;
    env.create_stable_network(&Validators::new(4), 4).await;
    let leaves_room = "string(object.spec.?minAvailable.orValue(0)) != '4'";
    let probe = "create pdb probe --selector=a=b --min-available=4";
    let policy = Policy::enforce(&env, &["poddisruptionbudgets"], leaves_room, probe).await;
    // A budget that was already closed would need no write, and so would permit the restart.
    wait_for_open_budget(&env).await;
    let pod_counts = env.recorder().history().pod_counts();

    run_operator(&env, &["restart", "validator-1"]);

    for name in FOUR {
        wait_for_message(&env, name, "WritesAccepted", "PodDisruptionBudget stellar-peers").await;
        wait_for_message(&env, name, "Stalled", MESSAGE).await;
    }
    let peers = run_operator(&env, &["peers"]);
    assert!(peers.contains(MESSAGE), "{peers}");
    assert_eq!(env.recorder().history().pod_counts(), pod_counts);

    drop(policy);
    wait_for_no_condition(&env, "validator-2", "WritesAccepted").await;
    wait_for_reason(&env, "validator-1", "UpdatePending", "UpToDate").await;
    // The condition is about the template. Kubernetes replaces the pod later.
    wait_for("validator-1 to have a new pod", DEFAULT_TIMEOUT, async || {
        (env.recorder().history().pod_counts()["validator-1"] > pod_counts["validator-1"]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_peer_list_and_lease_are_quoted() {
    let env = TestEnv::start("refused-list", Options::default()).await;
    let is_other_object = "object.metadata.name != 'stellar-peers' && \
                           !object.metadata.?annotations[?'stellar.org/turns'].hasValue()";
    let probe = "create configmap stellar-peers";
    let resources = ["configmaps", "leases"];

    let policy = Policy::enforce(&env, &resources, is_other_object, probe).await;
    env.apply(&Validators::new(1).manifests([1]));
    wait_for_message(&env, "validator-1", "WritesAccepted", "ConfigMap stellar-peers").await;

    run_operator(&env, &["restart", "validator-1"]);
    let only_leases = r#"[{"op":"remove","path":"/spec/matchConstraints/resourceRules/0/resources/0"}]"#;
    let name = format!("validatingadmissionpolicy/{}-test", env.namespace());
    env.kubectl(&["patch", &name, "--type=json", "-p", only_leases])
        .expect_success("patch");
    wait_for_message(&env, "validator-1", "WritesAccepted", "which orders restarts").await;

    drop(policy);
    wait_for_no_condition(&env, "validator-1", "WritesAccepted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_labels_satisfy_a_policy_for_workloads_without_waiting_for_a_slot() {
    let env = TestEnv::start("labelled-workloads", Options::default()).await;
    let validators = Validators::new(4);
    env.create_stable_network(&validators, 1).await;
    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/pause-restarts=true"])
        .expect_success("pause");
    let pod_counts = env.recorder().history().pod_counts();
    let has_team = "object.metadata.?labels[?'team'].hasValue()";
    let probe = "create deployment probe --image=probe";
    let policy = Policy::enforce(&env, &["statefulsets", "deployments"], has_team, probe).await;
    env.apply(&plain_sample("soroban-rpc.yaml"));
    wait_for_message(&env, "rpc", "Degraded", MESSAGE).await;

    for team in [json!("a"), json!("b")] {
        for node in ["validator-1", "rpc"] {
            patch_spec(&env, node, &json!({ "podLabels": { "team": team } }));
        }
        wait_for_team(&env, "statefulset/validator-1", &team).await;
        wait_for_team(&env, "deployment/rpc", &team).await;
    }
    env.observe_idle_operator(Duration::from_secs(2)).await;

    assert_eq!(
        env.recorder().history().pod_counts()["validator-1"],
        pod_counts["validator-1"]
    );
    for pvc in ["pvc/data-validator-1-0", "pvc/rpc-data"] {
        assert!(env.get(pvc).is_some() && team_of(&env, pvc).is_null(), "{pvc}");
    }

    // A new validator starts under the policy, and the first one can be restarted.
    let mut second = validators.node(2);
    second["spec"]["podLabels"] = json!({ "team": "a" });
    env.apply(&list_manifest([validators.secret(2), second]));
    env.kubectl(&["annotate", "stellarnode/validator-1", "stellar.org/pause-restarts-"])
        .expect_success("resume");
    wait_for_team(&env, "pod/validator-1-0", &json!("b")).await;
    wait_for_team(&env, "pod/validator-2-0", &json!("a")).await;
    let spec = env.get("statefulset/validator-2").expect("the StatefulSet")["spec"].take();
    assert!(
        !json!([spec["selector"], spec["volumeClaimTemplates"]])
            .to_string()
            .contains("team")
    );

    drop(policy);
    for (node, workload) in [("validator-1", "statefulset/validator-1"), ("rpc", "deployment/rpc")] {
        patch_spec(&env, node, &json!({ "podLabels": null }));
        wait_for_team(&env, workload, &Value::Null).await;
    }
}
