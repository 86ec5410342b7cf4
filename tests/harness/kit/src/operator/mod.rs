//! Runs the built binary as a process with exactly the identity and rights of the shipped ServiceAccount.

mod balancer;
pub(crate) mod pair;
mod proxy;

pub use balancer::Balancer;
pub use pair::Pair;
pub use proxy::{Call, Proxy, RequestAction};

use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use k8s_openapi::api::authentication::v1::TokenRequest;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Client;
use kube::api::{Api, PostParams};
use serde_json::{Value, json};

use crate::env::install::cluster_scoped_name;
use crate::wait::block_on;
use crate::{Cluster, operator_binary, wait_for};

/// In tests, an operator drains its connections for one to three seconds before it exits.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ports that operators listen on: below those that the kernel gives to clients (32768 and more) and those of
/// `tests/harness/cluster/up`.
const PORTS: Range<u16> = 10_000..20_000;

const READY_STATUS_LINE: &str = "HTTP/1.1 200 ";

/// A running operator; dropping the value kills it.
#[derive(Debug)]
pub struct Operator {
    child: Child,
    webhook_port: u16,
    probe_port: u16,
}

/// The addresses, files and arguments of an operator.
pub(crate) struct StartConfig<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) client: &'a Client,
    pub(crate) namespace: &'a str,
    /// The directory of its kubeconfig and its log.
    pub(crate) directory: &'a Path,
    /// The port that the API server calls.
    pub(crate) registered_port: u16,
    /// The port that the webhook listens on, which differs if there is a balancer.
    pub(crate) listen_port: u16,
    /// The address of a proxy to the API server, if there is one.
    pub(crate) api_server: Option<String>,
    /// Arguments in addition to those of every test.
    pub(crate) arguments: &'a [String],
    /// Whether the operator logs at its most verbose level into a pipe that is not read.
    pub(crate) unread_log: bool,
}

impl Operator {
    pub(crate) fn start(config: &StartConfig<'_>) -> Self {
        let StartConfig {
            namespace, directory, ..
        } = *config;
        let kubeconfig = directory.join(format!("kubeconfig-{}", config.listen_port));
        let mut identity = operator_kubeconfig(config.cluster, config.client, namespace);
        if let Some(api_server) = &config.api_server {
            identity["clusters"][0]["cluster"] = json!({ "server": api_server });
        }
        std::fs::write(&kubeconfig, identity.to_string()).expect("the operator's kubeconfig");

        let log = log_file(directory);
        let output = File::options()
            .create(true)
            .append(true)
            .open(&log)
            .expect("the operator's log");

        let probe_port = free_port();
        let mut command = Command::new(operator_binary());
        command
            .arg("run")
            .args(["--webhook-listen", &format!("127.0.0.1:{}", config.listen_port)])
            .args([
                "--webhook-url",
                &format!("https://127.0.0.1:{}", config.registered_port),
            ])
            .args(["--webhook-configuration", &cluster_scoped_name(namespace)])
            .args(["--probe-listen", &format!("127.0.0.1:{probe_port}")])
            .args(config.arguments)
            // Every flag has an environment variable: clear the environment so that the caller's variables do not
            // apply.
            .env_clear()
            .env("KUBECONFIG", &kubeconfig)
            .env("POD_NAMESPACE", namespace)
            .env("RUST_LOG", "warn,stellar_k8s=debug")
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("the operator's log"))
            .stderr(output);
        // The cluster's scripts find leftover processes of an interrupted test by this variable.
        if let Some(marker) = std::env::var_os("STELLAR_CLUSTER_PROCESS_OF") {
            command.env("STELLAR_CLUSTER_PROCESS_OF", marker);
        }
        if config.unread_log {
            command.env("RUST_LOG", "trace").stderr(Stdio::piped());
        }

        let child = command.spawn().expect("the operator starts");
        Self {
            child,
            webhook_port: config.listen_port,
            probe_port,
        }
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The port that the webhook listens on.
    pub fn webhook_port(&self) -> u16 {
        self.webhook_port
    }

    /// The port of `/readyz` and `/metrics`.
    pub fn probe_port(&self) -> u16 {
        self.probe_port
    }

    /// Whether the process is still running.
    pub fn is_alive(&mut self) -> bool {
        self.child.try_wait().expect("the operator's exit status").is_none()
    }

    /// Whether `/readyz` returns 200. Fails the test if the operator has exited.
    pub async fn is_ready(&mut self) -> bool {
        if let Some(status) = self.child.try_wait().expect("the operator's exit status") {
            panic!("the operator exited: {status}");
        }
        self.readyz().await.starts_with(READY_STATUS_LINE)
    }

    /// The response of `/readyz` with its status line; empty if there is no response.
    pub async fn readyz(&self) -> String {
        get(self.probe_port, "/readyz").await.unwrap_or_default()
    }

    /// The response of `/metrics`; empty if there is no response.
    pub async fn metrics(&self) -> String {
        get(self.probe_port, "/metrics").await.unwrap_or_default()
    }

    /// Whether the metrics report this replica as the leader.
    pub async fn is_leader(&self) -> bool {
        let metrics = self.metrics().await;
        metrics.lines().any(|line| line == "stellar_operator_leader 1")
    }

    /// Sends SIGTERM as Kubernetes does, and waits until the operator has exited successfully.
    pub async fn terminate(mut self) {
        let pid = self.pid().to_string();
        let sent = Command::new("kill").args(["-TERM", &pid]).status().expect("kill");
        assert!(sent.success(), "cannot send SIGTERM");

        let status = wait_for("the operator to exit", EXIT_TIMEOUT, async || {
            self.child.try_wait().expect("the operator's exit status")
        })
        .await;
        assert!(status.success(), "the operator exited: {status}");
    }

    /// Kills the process to simulate a crash. Unlike [`Self::kill`], this does not consume the value.
    pub fn kill_now(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Kills the process to simulate a crash.
    pub fn kill(self) {
        drop(self);
    }
}

/// Whether `/readyz` on this port returns 200; `None` on a timeout.
pub(crate) async fn probe_readiness(port: u16) -> Option<bool> {
    let response = tokio::time::timeout(PROBE_TIMEOUT, get_without_timeout(port, "/readyz"))
        .await
        .ok()?;
    Some(response.is_some_and(|response| response.starts_with(READY_STATUS_LINE)))
}

/// The file with the log of all operators that ran in this directory.
pub(crate) fn log_file(directory: &Path) -> PathBuf {
    directory.join("operator.log")
}

impl Drop for Operator {
    fn drop(&mut self) {
        self.kill_now();
    }
}

/// A free loopback port. No other test gets the same port, even while its operator is killed and restarted.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let (first, count) = (PORTS.start, PORTS.end - PORTS.start);
    // Consecutive processes start 64 ports apart, so that concurrent tests do not choose the same port.
    let offset = u16::try_from(std::process::id() * 64 % u32::from(count)).expect("the remainder fits in u16");
    for _ in 0..count {
        let port = first + (offset + NEXT.fetch_add(1, Ordering::Relaxed)) % count;
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
    panic!("no port of {PORTS:?} is free");
}

/// The response to a plain GET with its status line; `None` on an error or a timeout.
async fn get(port: u16, path: &str) -> Option<String> {
    tokio::time::timeout(PROBE_TIMEOUT, get_without_timeout(port, path))
        .await
        .ok()?
}

async fn get_without_timeout(port: u16, path: &str) -> Option<String> {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let mut stream = tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    Some(response)
}

pub(crate) fn operator_kubeconfig(cluster: &Cluster, client: &Client, namespace: &str) -> Value {
    service_account_kubeconfig("stellar-operator", cluster, client, namespace)
}

/// A kubeconfig with a token of the ServiceAccount and without a client certificate, which would override the token.
pub(crate) fn service_account_kubeconfig(account: &str, cluster: &Cluster, client: &Client, namespace: &str) -> Value {
    // The cluster is the same for all tests of this process.
    static CLUSTER: OnceLock<Value> = OnceLock::new();
    let cluster_entry = CLUSTER.get_or_init(|| {
        let view = ["config", "view", "--minify", "--flatten", "--raw", "-o", "json"];
        let admin: Value =
            serde_json::from_str(&cluster.kubectl(&view, "").expect_success("the kubeconfig")).expect("JSON");
        admin["clusters"][0]["cluster"].clone()
    });

    let accounts = Api::<ServiceAccount>::namespaced(client.clone(), namespace);
    let request = serde_json::from_value(json!({ "spec": { "audiences": [], "expirationSeconds": 3600 } }));
    let request: TokenRequest = request.expect("a request");
    let response = block_on(accounts.create_token_request(account, &PostParams::default(), &request)).expect("a token");
    let token = response.status.expect("a token").token;

    json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "operator",
        "contexts": [{
            "name": "operator",
            "context": { "cluster": "cluster", "user": "operator", "namespace": namespace },
        }],
        "clusters": [{ "name": "cluster", "cluster": cluster_entry }],
        "users": [{ "name": "operator", "user": { "token": token } }],
    })
}
