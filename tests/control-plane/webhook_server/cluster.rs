//! The objects of one test: a namespace, an identity with the webhook's rights, and webhook configurations.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
    ValidatingWebhookConfiguration,
};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, Secret};
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use kube::api::{Api, DeleteParams, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::{Value, json};
use test_kit::free_port;

/// The policy of [`Cluster::deny_updates_of`] refuses with this message.
pub(crate) const POLICY_MESSAGE: &str = "nobody changes this here";

/// One test's part of the cluster.
pub(crate) struct Cluster {
    /// Name of the namespace, of both configurations and of the Secret.
    pub(crate) name: String,
    /// An administrator's client.
    admin: Client,
}

impl Cluster {
    pub(crate) async fn new() -> Self {
        Self::with_verbs(&["get", "list", "watch", "patch"]).await
    }

    /// The webhook has the rights of an earlier release, which watched nothing.
    pub(crate) async fn without_watch_right() -> Self {
        Self::with_verbs(&["get", "patch"]).await
    }

    async fn with_verbs(verbs: &[&str]) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        stellar_k8s::tls::provider::install();
        let name = format!(
            "webhook-{}-{}",
            std::process::id(),
            COUNT.fetch_add(1, Ordering::Relaxed)
        );
        let admin = Client::try_from(admin_config().await).unwrap();
        let cluster = Self { name, admin };
        cluster.create_identity(verbs).await;
        cluster
    }

    /// A client with exactly the rights of the webhook's identity.
    pub(crate) async fn webhook_client(&self) -> Client {
        let mut config = admin_config().await;
        config.auth_info.impersonate = Some(format!("system:serviceaccount:{}:webhook", self.name));
        Client::try_from(config).unwrap()
    }

    async fn create_identity(&self, verbs: &[&str]) {
        let name = &self.name;
        let metadata = json!({ "name": name });
        self.create_object(
            &Api::<Namespace>::all(self.admin.clone()),
            json!({ "metadata": metadata }),
        )
        .await;

        let rule = |group: &str, resources: &[&str], verbs: &[&str]| {
            json!({
                "apiGroups": [group], "resources": resources, "resourceNames": [name], "verbs": verbs,
            })
        };
        let subject = json!([{ "kind": "ServiceAccount", "name": "webhook", "namespace": name }]);
        let reference = |kind: &str| json!({ "apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": name });
        let role = json!({ "metadata": metadata, "rules": [rule("", &["secrets"], &[verbs, &["create"]].concat())] });
        let configurations = ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"];
        let configurations = rule("admissionregistration.k8s.io", &configurations, verbs);
        let cluster_role = json!({ "metadata": metadata, "rules": [configurations] });
        let binding = |kind| json!({ "metadata": metadata, "roleRef": reference(kind), "subjects": subject });

        self.create_object(&self.namespaced::<Role>(), role).await;
        self.create_object(&self.namespaced::<RoleBinding>(), binding("Role"))
            .await;
        self.create_object(&Api::<ClusterRole>::all(self.admin.clone()), cluster_role)
            .await;
        self.create_object(
            &Api::<ClusterRoleBinding>::all(self.admin.clone()),
            binding("ClusterRole"),
        )
        .await;
    }

    /// Chooses addresses for `N` replicas, and registers the first as the mutating and the last as the validating
    /// webhook. Call this before starting them: a replica without a webhook configuration is ready at once.
    pub(crate) async fn register_replicas<const N: usize>(&self) -> [SocketAddr; N] {
        let addresses: [SocketAddr; N] = std::array::from_fn(|_| free_address());
        self.register(addresses[0], addresses[N - 1]).await;
        addresses
    }

    /// Registers the servers at these addresses as mutating and validating webhook for this namespace's ConfigMaps.
    pub(crate) async fn register(&self, mutating: SocketAddr, validating: SocketAddr) {
        let mutating = self.configuration(&self.name, &format!("https://{mutating}/mutate"));
        self.create_object(&self.mutating(), mutating).await;
        let validating = self.configuration(&self.name, &format!("https://{validating}/validate"));
        self.create_object(&self.validating(), validating).await;
    }

    /// Registers a configuration with another name, which the replicas must not change.
    pub(crate) async fn register_unrelated_configuration(&self) -> MutatingWebhookConfiguration {
        let mut other = self.configuration(&format!("{}-other", self.name), "https://127.0.0.1:1/");
        other["webhooks"][0]["failurePolicy"] = "Ignore".into();
        self.create_object(&self.mutating(), other).await
    }

    fn configuration(&self, name: &str, url: &str) -> Value {
        json!({
            "metadata": { "name": name },
            "webhooks": [{
                "name": "configmaps.stellar.org",
                "admissionReviewVersions": ["v1"],
                "sideEffects": "None",
                "failurePolicy": "Fail",
                "timeoutSeconds": 5,
                "clientConfig": { "url": url },
                "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": self.name } },
                "rules": [{
                    "apiGroups": [""],
                    "apiVersions": ["v1"],
                    "operations": ["CREATE"],
                    "resources": ["configmaps"],
                    "scope": "Namespaced",
                }],
            }],
        })
    }

    /// Adds a policy that refuses every update of these resources by the webhook's identity.
    pub(crate) async fn deny_updates_of(&self, resources: &[&str]) {
        let metadata = json!({ "name": self.name });
        let user = format!("system:serviceaccount:{}:webhook", self.name);
        let policy = json!({
            "metadata": metadata,
            "spec": {
                "failurePolicy": "Fail",
                "matchConstraints": { "resourceRules": [{
                    "apiGroups": ["admissionregistration.k8s.io"],
                    "apiVersions": ["v1"],
                    "operations": ["UPDATE"],
                    "resources": resources,
                }] },
                "validations": [{
                    "expression": format!("request.userInfo.username != '{user}'"),
                    "message": POLICY_MESSAGE,
                }],
            },
        });
        self.create_object(&Api::<ValidatingAdmissionPolicy>::all(self.admin.clone()), policy)
            .await;
        let binding = json!({
            "metadata": metadata,
            "spec": { "policyName": self.name, "validationActions": ["Deny"] },
        });
        self.create_object(
            &Api::<ValidatingAdmissionPolicyBinding>::all(self.admin.clone()),
            binding,
        )
        .await;

        let configurations: Api<MutatingWebhookConfiguration> = Api::all(self.webhook_client().await);
        let change = Patch::Merge(json!({ "metadata": { "annotations": { "seen": "yes" } } }));
        let params = PatchParams {
            dry_run: true,
            ..PatchParams::default()
        };
        wait_until("the policy is in force", async || {
            let result = configurations.patch(&self.name, &params, &change).await;
            result.is_err_and(|error| error.to_string().contains(POLICY_MESSAGE))
        })
        .await;
    }

    /// Removes the policy of [`Self::deny_updates_of`].
    pub(crate) async fn allow_updates(&self) {
        let params = DeleteParams::default();
        let bindings = Api::<ValidatingAdmissionPolicyBinding>::all(self.admin.clone());
        let _ = bindings.delete(&self.name, &params).await;
        let policies = Api::<ValidatingAdmissionPolicy>::all(self.admin.clone());
        let _ = policies.delete(&self.name, &params).await;
    }

    /// Creates a ConfigMap; returns whether the mutating webhook has labelled it.
    pub(crate) async fn create_config_map(&self, name: &str) -> kube::Result<bool> {
        let config_map = serde_json::from_value(json!({ "metadata": { "name": name } })).unwrap();
        let stored = self
            .namespaced::<ConfigMap>()
            .create(&PostParams::default(), &config_map)
            .await?;
        Ok(stored.metadata.labels.unwrap_or_default().contains_key("seen"))
    }

    /// Creates ConfigMaps until one is admitted and labelled. The API server needs some time to notice a changed
    /// webhook configuration.
    pub(crate) async fn wait_until_webhook_is_trusted(&self) {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        wait_until("the API server trusts the webhook", async || {
            let name = format!("first-{}", COUNT.fetch_add(1, Ordering::Relaxed));
            match self.create_config_map(&name).await {
                Ok(is_labelled) => is_labelled,
                Err(error) => {
                    assert!(error.to_string().contains("failed calling webhook"), "{error}");
                    false
                }
            }
        })
        .await;
    }

    /// The `caBundle` of the mutating and of the validating configuration.
    pub(crate) async fn ca_bundles(&self) -> [String; 2] {
        let mutating = self.mutating().get(&self.name).await.unwrap();
        let mutating = mutating.webhooks.unwrap().remove(0);
        let validating = self.validating().get(&self.name).await.unwrap();
        let validating = validating.webhooks.unwrap().remove(0);

        [mutating.client_config, validating.client_config].map(|config| {
            let bundle = config.ca_bundle.map_or_default(|bundle| bundle.0);
            String::from_utf8(bundle).unwrap()
        })
    }

    /// Content of the certificate Secret.
    pub(crate) async fn secret(&self) -> BTreeMap<String, String> {
        let secret = self.secrets().get(&self.name).await.unwrap();
        let entries = secret.data.unwrap_or_default().into_iter();
        entries
            .map(|(key, value)| (key, String::from_utf8(value.0).unwrap()))
            .collect()
    }

    pub(crate) fn secrets(&self) -> Api<Secret> {
        self.namespaced()
    }

    pub(crate) fn mutating(&self) -> Api<MutatingWebhookConfiguration> {
        Api::all(self.admin.clone())
    }

    pub(crate) fn validating(&self) -> Api<ValidatingWebhookConfiguration> {
        Api::all(self.admin.clone())
    }

    /// Deletes the namespace and the cluster-scoped objects.
    pub(crate) async fn remove(self) {
        self.allow_updates().await;
        let params = DeleteParams::default();
        let _ = self.mutating().delete(&self.name, &params).await;
        let _ = self.mutating().delete(&format!("{}-other", self.name), &params).await;
        let _ = self.validating().delete(&self.name, &params).await;
        let _ = Api::<ClusterRole>::all(self.admin.clone())
            .delete(&self.name, &params)
            .await;
        let _ = Api::<ClusterRoleBinding>::all(self.admin.clone())
            .delete(&self.name, &params)
            .await;
        let _ = Api::<Namespace>::all(self.admin.clone())
            .delete(&self.name, &params)
            .await;
    }

    fn namespaced<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.admin.clone(), &self.name)
    }

    async fn create_object<K>(&self, api: &Api<K>, object: Value) -> K
    where
        K: Clone + std::fmt::Debug + serde::Serialize + serde::de::DeserializeOwned,
    {
        let object = serde_json::from_value(object).unwrap();
        api.create(&PostParams::default(), &object).await.unwrap()
    }
}

/// A loopback address at which nothing listens.
pub(crate) fn free_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_port()).into()
}

/// Polls every 20 ms until the condition is true.
pub(crate) async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let polling = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(90), polling)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

async fn admin_config() -> Config {
    let path = std::env::var("STELLAR_TEST_KUBECONFIG").expect("STELLAR_TEST_KUBECONFIG names the control plane");
    let kubeconfig = Kubeconfig::read_from(path).unwrap();
    Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default())
        .await
        .unwrap()
}
