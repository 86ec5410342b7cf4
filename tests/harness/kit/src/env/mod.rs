//! The namespace of one test with its operator.

pub(crate) mod install;
mod observed;
mod options;
mod second_namespace;
mod settled;

pub use observed::reason_of;
pub use options::Options;
pub use second_namespace::SecondNamespace;

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use axum::http::Request;
use kube::Client;
use serde_json::Value;
use stellar_k8s::labels;

use crate::operator::pair::{self, Pair};
use crate::operator::{Operator, Place, free_port, identity, identity_of, log_file};
use crate::paths::scratch;
use crate::wait::at_once;
use crate::{Cluster, Output, Proxy, Recorder, Validators, wait_for};

/// Time limit for the operator to become ready.
const START: Duration = Duration::from_secs(60);
/// Time limit for the requests that remove an install.
const REMOVAL: Duration = Duration::from_secs(60);

/// The install that a replica belongs to.
#[derive(Clone)]
pub(crate) struct Site {
    cluster: Cluster,
    client: Client,
    namespace: String,
    directory: PathBuf,
    pub(crate) webhook_port: u16,
}

impl Site {
    /// Starts a replica that listens on its own port.
    pub(crate) fn start(&self, options: &Options, listens_on: u16, api_server: Option<String>) -> Operator {
        Operator::start(&Place {
            cluster: &self.cluster,
            client: &self.client,
            namespace: &self.namespace,
            directory: &self.directory,
            called_at: self.webhook_port,
            listens_on,
            api_server,
            arguments: &options.arguments,
            unread_log: options.unread_log,
        })
    }
}

/// The operator of a test that does not control its process; dropping the value stops it.
#[derive(Debug)]
pub enum Running {
    /// One replica.
    Alone(Operator),
    /// Two replicas, of which the leader is killed repeatedly.
    Killed(Pair),
}

/// A namespace with its own operator. Dropping the value removes both, also when the test fails; a failed test prints
/// the operator's log.
pub struct TestEnv {
    cluster: Cluster,
    client: Client,
    namespace: String,
    directory: PathBuf,
    webhook_port: u16,
    running: Option<Running>,
    /// Whether `start` was given `--restart live`.
    is_live: bool,
    recorder: Recorder,
}

impl fmt::Debug for TestEnv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestEnv")
            .field("namespace", &self.namespace)
            .finish_non_exhaustive()
    }
}

impl TestEnv {
    /// Installs the manifests in a new namespace named after `name`, and waits until its operator is ready.
    pub async fn start(name: &str, options: Options) -> Self {
        let mut env = Self::without_operator(name).await;
        install::allow_slow_reviews(&env.cluster, &env.client, &env.namespace).await;
        let running = env.run(&options).await;
        env.running = Some(running);
        env.is_live = options.arguments.windows(2).any(|pair| pair == ["--restart", "live"]);
        env.is_reviewed().await;
        env
    }

    /// Waits until the API server calls both webhooks: it sees their `caBundle` some time after the operator wrote it.
    async fn is_reviewed(&self) {
        let (api, namespace) = (labels::API_VERSION, &self.namespace);
        let path = format!("/apis/{api}/namespaces/{namespace}/stellarnodes?dryRun=All");
        let node = Validators::new(1).node(1).to_string();
        wait_for("the API server to call the webhooks", START, async || {
            let create = Request::post(path.as_str())
                .header("content-type", "application/json")
                .body(node.clone().into_bytes())
                .expect("a request");
            // The API server refuses it without the validating webhook, and the mutating one adds the port.
            let created: Value = self.client.request(create).await.ok()?;
            created["spec"]["validatorConfig"]["peerPort"].as_u64()
        })
        .await;
    }

    /// Starts an operator in the installed namespace, and waits until it is ready.
    pub async fn run(&self, options: &Options) -> Running {
        if pair::is_asked_for() {
            Running::Killed(Pair::start(self.site(), options.clone()).await)
        } else {
            Running::Alone(self.ready_replica(options).await)
        }
    }

    fn site(&self) -> Site {
        Site {
            cluster: self.cluster.clone(),
            client: self.client.clone(),
            namespace: self.namespace.clone(),
            directory: self.directory.clone(),
            webhook_port: self.webhook_port,
        }
    }

    /// Starts an operator whose process the test controls and whose webhook the API server calls, and waits until it is
    /// ready.
    pub async fn ready_replica(&self, options: &Options) -> Operator {
        Self::once_ready(self.replica(options, self.webhook_port)).await
    }

    /// Like [`Self::ready_replica`], for an operator that reaches the API server through a proxy.
    pub async fn ready_replica_behind(&self, options: &Options, proxy: &Proxy) -> Operator {
        Self::once_ready(self.replica_behind(options, proxy)).await
    }

    async fn once_ready(mut operator: Operator) -> Operator {
        wait_for("the operator to be ready", START, async || {
            operator.is_ready().await.then_some(())
        })
        .await;
        operator
    }

    /// Installs the manifests in a new namespace named after `name`, without an operator. The webhooks have the shipped
    /// time limits.
    pub async fn without_operator(name: &str) -> Self {
        let cluster = Cluster::connect();
        let webhook_port = free_port();
        let namespace = format!("{name}-{}-{webhook_port}", std::process::id());
        let directory = scratch().join(&namespace);
        std::fs::create_dir_all(&directory).expect("a directory of the test's own");
        let client = cluster.client().await;
        let recorder = Recorder::start(client.clone(), &namespace);
        // From here on, a failure removes the created objects.
        let env = Self {
            cluster,
            namespace,
            directory,
            webhook_port,
            client,
            running: None,
            is_live: false,
            recorder,
        };
        install::crd(&env.cluster);
        install::operator(&env.cluster, &env.client, &env.namespace, webhook_port).await;
        env
    }

    /// Starts an operator whose process the test controls, on its own port.
    pub fn replica(&self, options: &Options, listens_on: u16) -> Operator {
        self.replica_at(options, listens_on, None)
    }

    /// Starts an operator that reaches the API server through a proxy, on the port that the API server calls.
    pub fn replica_behind(&self, options: &Options, proxy: &Proxy) -> Operator {
        self.replica_at(options, self.webhook_port, Some(proxy.url()))
    }

    /// Starts an operator that reaches the API server through a proxy, on a port that the API server does not call.
    pub fn standby_behind(&self, options: &Options, proxy: &Proxy) -> Operator {
        self.replica_at(options, free_port(), Some(proxy.url()))
    }

    fn replica_at(&self, options: &Options, listens_on: u16, api_server: Option<String>) -> Operator {
        self.site().start(options, listens_on, api_server)
    }

    /// A kubeconfig of the operator's account with the address of a proxy.
    pub fn kubeconfig_through(&self, proxy: &Proxy) -> PathBuf {
        let file = self.directory.join("kubeconfig-through-proxy");
        let mut identity = identity(&self.cluster, &self.client, &self.namespace);
        identity["clusters"][0]["cluster"] = serde_json::json!({ "server": proxy.url() });
        std::fs::write(&file, identity.to_string()).expect("a kubeconfig");
        file
    }

    /// Creates a ServiceAccount and returns its kubeconfig.
    pub fn create_service_account(&self, name: &str) -> PathBuf {
        self.kubectl(&["create", "serviceaccount", name])
            .expect_success("the account");
        let file = self.directory.join(format!("kubeconfig-of-{name}"));
        let identity = identity_of(name, &self.cluster, &self.client, &self.namespace);
        std::fs::write(&file, identity.to_string()).expect("a kubeconfig");
        file
    }

    /// Kills the operator, as a crash does.
    pub fn kill_operator(&mut self) {
        self.running = None;
    }

    /// The cluster, with the rights of its administrator.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The port at which the API server calls the webhook.
    pub fn webhook_port(&self) -> u16 {
        self.webhook_port
    }

    /// The name of the webhook configurations of this install.
    pub fn webhook_configuration_name(&self) -> String {
        install::cluster_scoped_name(&self.namespace)
    }

    /// The test's namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The recorder of the pods' changes since the start.
    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// The log of the operators so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(log_file(&self.directory)).unwrap_or_default()
    }

    /// Runs kubectl as the administrator, in the test's namespace.
    pub fn kubectl(&self, arguments: &[&str]) -> Output {
        self.kubectl_with(arguments, "")
    }

    /// Runs kubectl as [`Self::kubectl`] does, with an input.
    pub fn kubectl_with(&self, arguments: &[&str], stdin: &str) -> Output {
        let arguments: Vec<&str> = ["--namespace", &self.namespace]
            .into_iter()
            .chain(arguments.iter().copied())
            .collect();
        self.cluster.kubectl(&arguments, stdin)
    }

    /// `kubectl apply -f -`, which must succeed.
    pub fn apply(&self, manifests: &str) {
        self.kubectl_with(&["apply", "-f", "-"], manifests)
            .expect_success("apply");
    }

    /// Reads an object, or all of a kind; `None` if it does not exist.
    pub fn get(&self, object: &str) -> Option<Value> {
        self.get_in(&self.namespace, object)
    }

    /// Reads an object of another namespace.
    pub fn get_in(&self, namespace: &str, object: &str) -> Option<Value> {
        // Tests poll: a kubectl process for each read would cost more than the rest of a test.
        let look = Cluster::get_object(&self.client, namespace, object);
        if let Ok(found) = at_once(look) {
            return found;
        }
        let get = [
            "get",
            object,
            "--namespace",
            namespace,
            "-o",
            "json",
            "--ignore-not-found",
        ];
        let text = self.cluster.kubectl(&get, "").expect_success(object);
        (!text.is_empty()).then(|| serde_json::from_str(&text).expect("JSON"))
    }

    /// Deletes the validating registration, as an administrator would in an emergency.
    pub fn delete_validating_webhook(&self) {
        self.kubectl(&[
            "delete",
            "validatingwebhookconfiguration",
            &self.webhook_configuration_name(),
        ])
        .expect_success("delete");
    }

    /// Deletes the mutating registration, which adds defaults.
    pub fn delete_mutating_webhook(&self) {
        self.kubectl(&[
            "delete",
            "mutatingwebhookconfiguration",
            &self.webhook_configuration_name(),
        ])
        .expect_success("delete");
    }
}

impl Drop for TestEnv {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- log of the operator in {} ---\n{}", self.namespace, self.log());
            eprintln!("--- changes of its pods ---\n{}", self.recorder.history());
        }
        println!("seen: {}", self.recorder.history().summary());
        self.running = None;
        let remove = install::remove(&self.cluster, &self.client, &self.namespace);
        // A test may leave the API server stopped.
        let _ = at_once(async { tokio::time::timeout(REMOVAL, remove).await });
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
