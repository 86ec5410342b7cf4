//! A foreign webhook may change the pod template in any write that it sees, as one that pins digests does. So it must see
//! no write of the operator outside of a slot.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn the_record_of_a_new_address_does_not_pass_admission_of_stateful_sets() {
    let env = TestEnv::start("foreign-webhook", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;
    // It refuses the writes that such a webhook would change.
    let (api, name) = ("admissionregistration.k8s.io/v1", env.namespace());
    let policy = json!({
        "apiVersion": api, "kind": "ValidatingAdmissionPolicy", "metadata": { "name": name },
        "spec": {
            "matchConstraints": {
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } },
                "resourceRules": [{ "apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["statefulsets"] }],
            },
            "validations": [{ "expression": "false" }],
        },
    });
    let binding = json!({
        "apiVersion": api, "kind": "ValidatingAdmissionPolicyBinding", "metadata": { "name": name },
        "spec": { "policyName": name, "validationActions": ["Deny"] },
    });
    let both = json!({ "apiVersion": "v1", "kind": "List", "items": [policy, binding] }).to_string();
    env.apply(&both);
    wait_for("the policy to be in force", DEFAULT_TIMEOUT, async || {
        let write = env.kubectl(&["annotate", "--dry-run=server", "statefulset/validator-2", "a=b"]);
        (!write.success).then_some(())
    })
    .await;

    let old = env.pod_ip("validator-2");
    env.kubectl(&["delete", "pod/validator-2-0", "--force"])
        .expect_success("the pod");
    wait_for("the new address to be recorded", DEFAULT_TIMEOUT, async || {
        let new = env.pod_ip("validator-2").filter(|new| Some(new) != old.as_ref())?;
        let record = env.get("statefulset/validator-2")?["metadata"]["annotations"]["stellar.org/member"].clone();
        record.as_str()?.contains(&format!("{new}:")).then_some(())
    })
    .await;
    env.kubectl_with(&["delete", "-f", "-"], &both)
        .expect_success("the policy");
}
