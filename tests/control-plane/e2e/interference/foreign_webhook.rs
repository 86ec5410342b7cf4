//! Another program's webhook, such as one that pins image digests, may change the pod template in any update of a
//! StatefulSet that it sees. So outside a restart slot, the operator must send no update that such a webhook sees.

use serde_json::json;
use test_kit::{DEFAULT_TIMEOUT, Options, TestEnv, Validators, wait_for};

use crate::fixtures::list_manifest;

#[tokio::test(flavor = "multi_thread")]
async fn new_address_is_recorded_while_stateful_set_updates_are_denied() {
    let env = TestEnv::start("foreign-webhook", Options::default()).await;
    env.create_stable_network(&Validators::new(2), 2).await;

    // This policy refuses the updates that such a webhook would change.
    let api = "admissionregistration.k8s.io/v1";
    let name = env.namespace();
    let policy = json!({
        "apiVersion": api, "kind": "ValidatingAdmissionPolicy", "metadata": { "name": name },
        "spec": {
            "matchConstraints": {
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } },
                "resourceRules": [{
                    "apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["statefulsets"],
                }],
            },
            "validations": [{ "expression": "false" }],
        },
    });
    let binding = json!({
        "apiVersion": api, "kind": "ValidatingAdmissionPolicyBinding", "metadata": { "name": name },
        "spec": { "policyName": name, "validationActions": ["Deny"] },
    });
    let policy_manifest = list_manifest([policy, binding]);
    env.apply(&policy_manifest);
    wait_for("the policy to be in force", DEFAULT_TIMEOUT, async || {
        let write = env.kubectl(&["annotate", "--dry-run=server", "statefulset/validator-2", "a=b"]);
        (!write.success).then_some(())
    })
    .await;

    let old_ip = env.pod_ip("validator-2");
    env.kubectl(&["delete", "pod/validator-2-0", "--force"])
        .expect_success("delete the pod");
    wait_for("the new address to be recorded", DEFAULT_TIMEOUT, async || {
        let new_ip = env
            .pod_ip("validator-2")
            .filter(|new_ip| Some(new_ip) != old_ip.as_ref())?;
        let record = env.get("statefulset/validator-2")?["metadata"]["annotations"]["stellar.org/member"].clone();
        record.as_str()?.contains(&format!("{new_ip}:")).then_some(())
    })
    .await;

    env.kubectl_with(&["delete", "-f", "-"], &policy_manifest)
        .expect_success("delete the policy");
}
