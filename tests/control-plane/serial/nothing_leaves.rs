//! The API server of the test cluster connects to nothing outside this machine, whatever a webhook's registration or a
//! request for a pod names. Its addresses are reserved for documentation, and its names exist nowhere.

use serde_json::{Value, json};
use test_kit::{Cluster, DEFAULT_TIMEOUT, wait_for};

const NAMESPACE: &str = "contained";
const REFUSED: &str = "the test cluster connects to nothing outside this machine";

/// A namespace with webhooks of its own; dropping the value deletes both.
struct Contained(Cluster);

impl Contained {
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
        let all = json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string();
        let contained = Self(cluster);
        // Kubernetes admits a pod only once its namespace has a ServiceAccount.
        wait_for("the pod to be admitted", DEFAULT_TIMEOUT, async || {
            contained.0.kubectl(&["apply", "-f", "-"], &all).success.then_some(())
        })
        .await;
        let ready = [
            "wait",
            "--for=condition=Ready",
            "pod/any",
            "--namespace",
            NAMESPACE,
            "--timeout=270s",
        ];
        contained.0.kubectl(&ready, "").expect_success("the pod has an address");
        contained
    }

    /// What creating a ConfigMap answers while this client configuration is that of a webhook.
    async fn answer(&self, webhook: &str, client: &Value) -> String {
        let registration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": NAMESPACE },
            "webhooks": [{
                "name": webhook, "clientConfig": client, "failurePolicy": "Fail", "sideEffects": "None",
                "admissionReviewVersions": ["v1"], "timeoutSeconds": 5,
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": NAMESPACE } },
                "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"] }],
            }],
        });
        let registration = registration.to_string();
        self.0
            .kubectl(&["apply", "-f", "-"], &registration)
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

impl Drop for Contained {
    fn drop(&mut self) {
        let registration = format!("validatingwebhookconfiguration/{NAMESPACE}");
        self.0.kubectl(&["delete", &registration, "--ignore-not-found"], "");
        self.0.kubectl(&["delete", "namespace", NAMESPACE, "--wait=false"], "");
    }
}

#[tokio::test]
async fn the_api_server_connects_to_nothing_outside_this_machine() {
    let contained = Contained::new().await;
    let service = |name: &str| json!({ "service": { "name": name, "namespace": NAMESPACE } });
    for (webhook, client) in [
        ("service.example.org", service("without-pods")),
        ("external-name.example.org", service("by-name")),
        ("address.example.org", json!({ "url": "https://192.0.2.1/" })),
        ("name.example.org", json!({ "url": "https://outside.invalid/" })),
    ] {
        let answer = contained.answer(webhook, &client).await;
        assert!(answer.contains(REFUSED), "{answer}");
    }
    let pod = format!("/api/v1/namespaces/{NAMESPACE}/pods/any:8080/proxy/");
    let answer = contained.0.kubectl(&["get", "--raw", &pod], "");
    assert!(answer.stderr.contains(REFUSED), "{}", answer.stderr);
}
