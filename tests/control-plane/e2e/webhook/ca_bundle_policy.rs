//! A policy limits the operator's account to `caBundle` in webhook configurations, whatever its rights are: an account
//! that can redirect a webhook is close to cluster-admin.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use test_kit::{DEFAULT_TIMEOUT, Output, TestEnv, wait_for};

const KINDS: [&str; 2] = ["mutatingwebhookconfiguration", "validatingwebhookconfiguration"];
const POLICY_MESSAGE: &str = "stellar-operator changes nothing of a webhook";

/// Runs kubectl with the operator's name and all rights, so that only the policy can refuse.
fn as_operator(env: &TestEnv, arguments: &[&str], stdin: &str) -> Output {
    let user = format!("--as=system:serviceaccount:{}:stellar-operator", env.namespace());
    let arguments = [arguments, &[user.as_str(), "--as-group=system:masters"]].concat();
    env.kubectl_with(&arguments, stdin)
}

fn patch_as_operator(env: &TestEnv, kind: &str, operations: &Value) -> Output {
    let name = env.webhook_configuration_name();
    let operations = operations.to_string();
    as_operator(env, &["patch", kind, &name, "--type=json", "-p", &operations], "")
}

fn json_patch(operation: &str, path: &str, value: &Value) -> Value {
    json!([{ "op": operation, "path": path, "value": value }])
}

/// The name and the JSON patch of each change that the policy must refuse.
///
/// In both configurations, webhook 0 is for StellarNodes and webhook 1 for StatefulSets.
fn forbidden_changes() -> Vec<(&'static str, Value)> {
    let add = |path: &str, value: Value| json_patch("add", path, &value);
    let replace = |path: &str, value: Value| json_patch("replace", path, &value);
    let remove = |path: &str| json_patch("remove", path, &Value::Null);
    let elsewhere = json!({ "namespace": "default", "name": "elsewhere", "port": 443 });
    let secrets_rule =
        json!({ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"] });
    let copy = json!([
        { "op": "copy", "from": "/webhooks/0", "path": "/webhooks/0" },
        { "op": "replace", "path": "/webhooks/0/name", "value": "another.stellar.org" },
    ]);
    let swap = json!([{ "op": "move", "from": "/webhooks/0", "path": "/webhooks/1" }]);
    vec![
        ("failure policy", replace("/webhooks/1/failurePolicy", json!("Fail"))),
        ("timeout", replace("/webhooks/0/timeoutSeconds", json!(9))),
        (
            "other resource",
            replace("/webhooks/1/rules/0/resources/0", json!("deployments")),
        ),
        ("extra rule", add("/webhooks/1/rules/-", secrets_rule)),
        (
            "other URL",
            replace("/webhooks/1/clientConfig/url", json!("https://127.0.0.1:1/elsewhere")),
        ),
        (
            "other Service",
            replace("/webhooks/1/clientConfig", json!({ "service": elsewhere })),
        ),
        ("no namespace selector", remove("/webhooks/1/namespaceSelector")),
        (
            "object selector",
            add("/webhooks/1/objectSelector", json!({ "matchLabels": { "a": "b" } })),
        ),
        ("no match conditions", remove("/webhooks/0/matchConditions")),
        (
            "other match condition",
            replace("/webhooks/1/matchConditions/0/expression", json!("true")),
        ),
        ("other name", replace("/webhooks/1/name", json!("other.stellar.org"))),
        ("one webhook removed", remove("/webhooks/0")),
        ("all webhooks removed", remove("/webhooks")),
        ("extra label", add("/metadata/labels/other", json!("label"))),
        ("no labels", remove("/metadata/labels")),
        (
            "annotation",
            add("/metadata/annotations", json!({ "other": "annotation" })),
        ),
        ("finalizer", add("/metadata/finalizers", json!(["example.org/never"]))),
        ("copy of a webhook under another name", copy),
        ("webhooks in reverse order", swap),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_can_change_only_the_ca_bundle() {
    let env = TestEnv::without_operator("policy").await;
    // The API server enforces a new policy only some time after it was stored.
    wait_for("the policy to be in force", DEFAULT_TIMEOUT, async || {
        let label = json_patch("add", "/metadata/labels/other", &json!("label")).to_string();
        let dry_run = [
            "patch",
            KINDS[0],
            &env.webhook_configuration_name(),
            "--dry-run=server",
            "--type=json",
            "-p",
            &label,
        ];
        as_operator(&env, &dry_run, "")
            .stderr
            .contains(POLICY_MESSAGE)
            .then_some(())
    })
    .await;

    let authority = rcgen::generate_simple_self_signed(["a.example.org".to_owned()]).expect("a certificate");
    let authority = STANDARD.encode(authority.cert.pem());
    for kind in KINDS {
        let bundle = |index: u8| format!("/webhooks/{index}/clientConfig/caBundle");
        let both = json!([
            { "op": "add", "path": bundle(0), "value": authority },
            { "op": "add", "path": bundle(1), "value": authority },
        ]);
        patch_as_operator(&env, kind, &both).expect_success("add the CA bundles");
        patch_as_operator(&env, kind, &json_patch("remove", &bundle(0), &Value::Null))
            .expect_success("remove a CA bundle");

        for (case, change) in forbidden_changes() {
            let output = patch_as_operator(&env, kind, &change);
            assert!(!output.success, "{kind}, {case}: the change was allowed");
            assert!(
                output.stderr.contains(POLICY_MESSAGE),
                "{kind}, {case}: {}",
                output.stderr
            );
        }

        // The administrator can still change the configuration.
        let add_label = json_patch("add", "/metadata/labels/note", &json!("mine")).to_string();
        env.kubectl(&[
            "patch",
            kind,
            &env.webhook_configuration_name(),
            "--type=json",
            "-p",
            &add_label,
        ])
        .expect_success("the administrator");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_cannot_create_or_delete_webhook_configurations() {
    let env = TestEnv::without_operator("policy-all").await;
    let name = env.webhook_configuration_name();
    for kind in KINDS {
        let mut other = env.get(&format!("{kind}/{name}")).expect("the configuration");
        other["metadata"] = json!({ "name": format!("{name}-other") });
        other["webhooks"] = json!([]);

        wait_for("the creation to be refused", DEFAULT_TIMEOUT, async || {
            let create = ["create", "--dry-run=server", "-f", "-"];
            let output = as_operator(&env, &create, &other.to_string());
            output
                .stderr
                .contains("stellar-operator neither creates nor deletes")
                .then_some(())
        })
        .await;

        let output = as_operator(&env, &["delete", kind, &name, "--dry-run=server"], "");
        assert!(
            output.stderr.contains("stellar-operator neither creates nor deletes"),
            "{}",
            output.stderr
        );
    }
}
