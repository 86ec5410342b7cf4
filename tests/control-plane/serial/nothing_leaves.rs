//! The API server of the test cluster connects to nothing outside this machine, whichever target a webhook
//! configuration or a proxy request for a pod names.
//!
//! The IP address in this test is reserved for documentation, and the host name does not exist.

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, wait_for};

const NAMESPACE: &str = "contained";
const REFUSAL: &str = "the test cluster connects to nothing outside this machine";

/// A namespace with two Services, a pod and a webhook configuration. Dropping the value deletes them.
struct TestNamespace(Cluster);

impl TestNamespace {
    async fn new() -> Self {
        let cluster = Cluster::connect();
        let services = [
            json!({ "type": "ClusterIP", "ports": [{ "port": 443 }], "selector": { "app": "none" } }),
            json!({ "type": "ExternalName", "externalName": "outside.invalid" }),
        ];
        let services = ["without-pods", "by-name"].iter().zip(services).map(|(name, spec)| {
            let metadata = json!({ "name": name, "namespace": NAMESPACE });
            json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
        });
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "any", "namespace": NAMESPACE },
            "spec": { "containers": [{ "name": "any", "image": "any" }] },
        });
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
        let items: Vec<Value> = [namespace].into_iter().chain(services).chain([pod]).collect();
        let manifests = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();

        let namespace = Self(cluster);
        // Kubernetes admits a pod only once its namespace has a ServiceAccount.
        wait_for("the pod to be admitted", DEFAULT_TIMEOUT, async || {
            namespace
                .0
                .kubectl(&["apply", "-f", "-"], &manifests)
                .success
                .then_some(())
        })
        .await;
        let wait_until_ready = [
            "wait",
            "--for=condition=Ready",
            "pod/any",
            "--namespace",
            NAMESPACE,
            "--timeout=270s",
        ];
        namespace
            .0
            .kubectl(&wait_until_ready, "")
            .expect_success("the pod has an address");
        namespace
    }

    /// Registers a webhook with this `clientConfig`, and returns the API server's error when it calls the webhook.
    async fn webhook_error(&self, webhook: &str, client_config: &Value) -> String {
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": NAMESPACE },
            "webhooks": [{
                "name": webhook, "clientConfig": client_config, "failurePolicy": "Fail", "sideEffects": "None",
                "admissionReviewVersions": ["v1"], "timeoutSeconds": 5,
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": NAMESPACE } },
                "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"] }],
            }],
        });
        let configuration = configuration.to_string();
        self.0
            .kubectl(&["apply", "-f", "-"], &configuration)
            .expect_success("register");

        let create = [
            "create",
            "configmap",
            "one",
            "--dry-run=server",
            "--namespace",
            NAMESPACE,
        ];
        wait_for("the API server to call the webhook", DEFAULT_TIMEOUT, async || {
            let created = self.0.kubectl(&create, "");
            created.stderr.contains(webhook).then_some(created.stderr)
        })
        .await
    }
}

impl Drop for TestNamespace {
    fn drop(&mut self) {
        let configuration = format!("validatingwebhookconfiguration/{NAMESPACE}");
        self.0.kubectl(&["delete", &configuration, "--ignore-not-found"], "");
        self.0.kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"], "");
    }
}

#[tokio::test]
async fn api_server_refuses_to_connect_outside_this_machine() {
    let namespace = TestNamespace::new().await;
    let service = |name: &str| json!({ "service": { "name": name, "namespace": NAMESPACE } });

    for (webhook, client_config) in [
        ("service.example.org", service("without-pods")),
        ("external-name.example.org", service("by-name")),
        ("address.example.org", json!({ "url": "https://192.0.2.1/" })),
        ("name.example.org", json!({ "url": "https://outside.invalid/" })),
    ] {
        let error = namespace.webhook_error(webhook, &client_config).await;
        assert!(error.contains(REFUSAL), "{webhook}: {error}");
    }

    let pod_proxy = format!("/api/v1/namespaces/{NAMESPACE}/pods/any:8080/proxy/");
    let error = namespace.0.kubectl(&["get", "--raw", &pod_proxy], "").stderr;
    assert!(error.contains(REFUSAL), "proxy request for a pod: {error}");
}
