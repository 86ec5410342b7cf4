//! The cluster that the tests run in.

mod audit;
mod endpoints;
mod kubectl;
mod recorder;

pub use audit::{Audit, Calls};
pub use kubectl::Output;
pub use recorder::{History, Recorder};

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use axum::http::Request;
use kube::Client;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::Value;
use stellar_k8s::labels;

use crate::DEFAULT_TIMEOUT;

/// The cluster, with the rights of its administrator.
#[derive(Clone, Debug)]
pub struct Cluster {
    kubeconfig: PathBuf,
}

impl Cluster {
    /// Connects to the cluster that `STELLAR_TEST_KUBECONFIG` names. `KUBECONFIG` and the home directory are ignored,
    /// so that no other cluster is ever changed.
    pub fn connect() -> Self {
        let Some(kubeconfig) = std::env::var_os("STELLAR_TEST_KUBECONFIG") else {
            panic!("this test needs a control plane: run it with make one T=NAME");
        };
        Self {
            kubeconfig: kubeconfig.into(),
        }
    }

    /// The administrator's kubeconfig, for programs other than kubectl.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Runs kubectl as the administrator.
    pub fn kubectl(&self, arguments: &[&str], stdin: &str) -> Output {
        kubectl::kubectl(&self.kubeconfig, arguments, stdin)
    }

    /// Waits until a CustomResourceDefinition is established; returns kubectl's last output.
    pub fn wait_until_established(&self, definition: &str) -> Output {
        let definition = format!("crd/{definition}");
        let wait = ["wait", "--for=condition=Established", &definition, "--timeout=30s"];
        // kubectl fails instead of waiting while a new CRD has no conditions.
        let start = Instant::now();
        loop {
            let output = self.kubectl(&wait, "");
            if output.success || start.elapsed() > DEFAULT_TIMEOUT {
                return output;
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// A client with the administrator's rights.
    pub async fn client(&self) -> Client {
        Client::try_from(self.config().await).expect("a client")
    }

    /// A client that returns an error at once, instead of retrying the request.
    pub async fn client_without_retries(&self) -> Client {
        let mut config = self.config().await;
        config.default_retry = false;
        Client::try_from(config).expect("a client")
    }

    /// Reads an object without starting kubectl. Returns `None` if the object does not exist, and an error if
    /// `api_path` does not know its kind.
    pub async fn get_object(client: &Client, namespace: &str, object: &str) -> Result<Option<Value>, String> {
        let path =
            api_path(namespace, object).ok_or_else(|| format!("{object} has a kind that the kit does not know"))?;
        let request = Request::get(path).body(Vec::new()).expect("a request");
        match client.request(request).await {
            Ok(object) => Ok(Some(object)),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// A client without credentials: the caller adds a token.
    pub async fn anonymous_client(&self) -> Client {
        let mut config = self.config().await;
        config.auth_info = kube::config::AuthInfo::default();
        Client::try_from(config).expect("a client")
    }

    async fn config(&self) -> kube::Config {
        stellar_k8s::tls::provider::install();
        let kubeconfig = Kubeconfig::read_from(&self.kubeconfig).expect("STELLAR_TEST_KUBECONFIG is a kubeconfig");
        kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default())
            .await
            .expect("the kubeconfig is complete")
    }

    /// The directory with the pods' files, which the simulated kubelet of `tests/harness/cluster` writes.
    pub fn kubelet_directory() -> PathBuf {
        let directory = std::env::var_os("STELLAR_TEST_CLUSTER_DIR").expect("a cluster made by tests/harness/cluster");
        Path::new(&directory).join("kubelet")
    }

    /// Gives a simulated PersistentVolume this last ledger, as if stellar-core had run on it.
    pub fn write_ledger(volume: &str, number: u32) {
        let directory = Self::kubelet_directory().join(".volumes").join(volume);
        std::fs::create_dir_all(&directory).expect("the volume");
        std::fs::write(directory.join("ledger"), number.to_string()).expect("a ledger");
    }
}

/// The API path of an object with a kubectl name such as `pod/validator-1-0`, or of all objects of a kind.
fn api_path(namespace: &str, object: &str) -> Option<String> {
    let Some((kind, name)) = object.split_once('/') else {
        let (api, plural) = match object {
            "events.events.k8s.io" => ("events.k8s.io/v1", "events"),
            "leases" => ("coordination.k8s.io/v1", "leases"),
            "stellarnodes" => (labels::API_VERSION, "stellarnodes"),
            _ => return None,
        };
        return Some(format!("/apis/{api}/namespaces/{namespace}/{plural}"));
    };
    let api = match kind {
        "configmap" | "persistentvolumeclaim" | "pod" | "secret" | "service" => "api/v1",
        "deployment" | "statefulset" => "apis/apps/v1",
        "lease" => "apis/coordination.k8s.io/v1",
        "poddisruptionbudget" => "apis/policy/v1",
        "stellarnode" => {
            return Some(format!(
                "/apis/{}/namespaces/{namespace}/stellarnodes/{name}",
                labels::API_VERSION
            ));
        }
        _ => return None,
    };
    Some(format!("/{api}/namespaces/{namespace}/{kind}s/{name}"))
}
