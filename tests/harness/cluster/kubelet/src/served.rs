//! Runs the operator's own pods as processes on loopback, if the pod has the annotation for it.
//!
//! The process has no mount or network namespace: it uses a kubeconfig with a token of its ServiceAccount, listens on
//! assigned ports of loopback, and is Ready when its readiness probe succeeds. An annotation of the pod names these
//! ports, by which `egress` finds them.

use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use k8s_openapi::api::authentication::v1::TokenRequest;
use k8s_openapi::api::core::v1::{Container, Pod, ServiceAccount};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{Patch, PatchParams, PostParams};
use kube::config::Kubeconfig;
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Child;

use crate::sources::{History, Sources};
use crate::status::with_timeout;
use crate::{Arguments, now, run, terminated};

/// Annotation of a pod whose container is run.
const RUNS_ANNOTATION: &str = "test.stellar.org/runs";
/// Annotation of such a pod: the port of loopback for each port that its container names, such as `{"probes":41234}`.
const PORTS_ANNOTATION: &str = "test.stellar.org/ports";
const POLL_INTERVAL: Duration = Duration::from_millis(300);
const BACK_OFF: Duration = Duration::from_secs(1);

/// Whether the pod has the annotation to run its container.
pub(crate) fn is_served(pod: &Pod) -> bool {
    pod.annotations()
        .get(RUNS_ANNOTATION)
        .is_some_and(|value| value == "true")
}

/// The port of loopback for a port of a pod's container; `None` if no process serves it.
pub(crate) fn local_port(pod: &Pod, port: &IntOrString) -> Option<u16> {
    let name = match port {
        IntOrString::String(name) => Some(name.clone()),
        IntOrString::Int(number) => {
            let spec = pod.spec.iter();
            let containers = spec.flat_map(|spec| spec.containers.iter().chain(spec.init_containers.iter().flatten()));
            let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
            ports.find(|port| port.container_port == *number)?.name.clone()
        }
    };
    let ports: Value = serde_json::from_str(pod.annotations().get(PORTS_ANNOTATION)?).ok()?;
    u16::try_from(ports[name?].as_u64()?).ok()
}

/// Runs the pod's container until the pod is deleted, and then removes the pod, whether its container started or not.
pub(crate) async fn run_pod(client: Client, arguments: Arguments, history: History, pod: Pod, directory: &Path) {
    let Some(container) = pod.spec.as_ref().and_then(|spec| spec.containers.first()).cloned() else {
        return;
    };
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let mut restarts = 0;
    loop {
        let started = start_container(&client, &arguments, &history, &pod, &container, directory).await;
        match started {
            Ok(mut running) => {
                if running.supervise(&api, &pod, restarts).await {
                    break;
                }
                restarts += 1;
            }
            Err(error) => tracing::warn!(pod = pod.name_any(), %error, "starting its container"),
        }
        tokio::time::sleep(BACK_OFF).await;
        if is_deleted(&api, &pod).await {
            break;
        }
    }
    terminated::remove(client, pod).await;
}

/// Whether a pod terminates or is gone. One that cannot be read is neither.
async fn is_deleted(api: &Api<Pod>, pod: &Pod) -> bool {
    with_timeout(api.get_opt(&pod.name_any())).await.is_ok_and(|stored| {
        stored.is_none_or(|stored| stored.uid() != pod.uid() || stored.metadata.deletion_timestamp.is_some())
    })
}

struct Running {
    child: Child,
    probes: u16,
    started: String,
}

async fn start_container(
    client: &Client,
    arguments: &Arguments,
    history: &History,
    pod: &Pod,
    container: &Container,
    directory: &Path,
) -> anyhow::Result<Running> {
    let sources = Sources::read(client, pod, history, arguments.read_late).await?;
    let mut prepared = run::prepare(pod, container, &sources, directory, arguments.program_for(container))
        .map_err(|reason| anyhow::anyhow!("{reason:?}"))?;
    let kubeconfig = directory.join("kubeconfig");
    std::fs::write(&kubeconfig, kubeconfig_for(client, pod).await?)?;

    let webhook = free_port()?;
    let probes = free_port()?;
    prepared.set("KUBECONFIG", &kubeconfig.display().to_string());
    prepared.set("WEBHOOK_LISTEN", &format!("127.0.0.1:{webhook}"));
    prepared.set("PROBE_LISTEN", &format!("127.0.0.1:{probes}"));

    let ports = json!({ "webhook": webhook, "probes": probes }).to_string();
    let patch = json!({ "metadata": { "uid": pod.uid(), "annotations": { PORTS_ANNOTATION: ports } } });
    let api: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    with_timeout(api.patch(&pod.name_any(), &PatchParams::default(), &Patch::Merge(&patch))).await?;

    let child = run::spawn(&prepared)?;
    Ok(Running {
        child,
        probes,
        started: now(),
    })
}

impl Running {
    /// Publishes the process's readiness until it ends. Returns `true` if it ended because its pod is deleted.
    async fn supervise(&mut self, api: &Api<Pod>, pod: &Pod, restarts: i32) -> bool {
        let mut published = None;
        loop {
            if let Ok(Some(status)) = self.child.try_wait() {
                tracing::info!(pod = pod.name_any(), %status, "its container ended");
                self.publish(api, pod, false, restarts).await;
                return false;
            }
            if is_deleted(api, pod).await {
                self.terminate(pod).await;
                return true;
            }
            let ready = is_ready(self.probes).await;
            if published != Some(ready) && self.publish(api, pod, ready, restarts).await {
                published = Some(ready);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// SIGTERM, the pod's grace period, SIGKILL.
    async fn terminate(&mut self, pod: &Pod) {
        let grace = pod.spec.as_ref().and_then(|spec| spec.termination_grace_period_seconds);
        let grace = Duration::from_secs(u64::try_from(grace.unwrap_or(30)).unwrap_or(30));
        if let Some(process) = self.child.id() {
            let kill = tokio::process::Command::new("kill")
                .args(["-TERM", &process.to_string()])
                .status();
            let _ = kill.await;
        }
        if tokio::time::timeout(grace, self.child.wait()).await.is_err() {
            tracing::warn!(pod = pod.name_any(), "its container did not end in time");
            let _ = self.child.kill().await;
        }
    }

    /// Writes the container's status; true if that worked.
    async fn publish(&self, api: &Api<Pod>, pod: &Pod, ready: bool, restarts: i32) -> bool {
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        let statuses: Vec<Value> = containers
            .map(|container| {
                json!({
                    "name": container.name, "image": container.image, "imageID": "", "ready": ready, "started": true,
                    "restartCount": restarts, "state": { "running": { "startedAt": self.started } },
                })
            })
            .collect();
        let conditions: Vec<Value> = ["Initialized", "ContainersReady", "Ready", "PodScheduled"]
            .map(|kind| {
                let is_true = matches!(kind, "Initialized" | "PodScheduled") || ready;
                json!({ "type": kind, "status": if is_true { "True" } else { "False" }, "lastTransitionTime": now() })
            })
            .to_vec();
        let patch =
            json!({ "status": { "phase": "Running", "containerStatuses": statuses, "conditions": conditions } });
        let parameters = PatchParams::default();
        with_timeout(api.patch_status(&pod.name_any(), &parameters, &Patch::Merge(&patch)))
            .await
            .is_ok()
    }
}

/// A kubeconfig with a token of the pod's ServiceAccount.
async fn kubeconfig_for(client: &Client, pod: &Pod) -> anyhow::Result<String> {
    let namespace = pod.namespace().unwrap_or_default();
    let account = pod.spec.as_ref().and_then(|spec| spec.service_account_name.clone());
    let accounts: Api<ServiceAccount> = Api::namespaced(client.clone(), &namespace);
    // The process does not renew it, and a cluster of `make up` may run for days.
    let request: TokenRequest =
        serde_json::from_value(json!({ "spec": { "audiences": [], "expirationSeconds": 30 * 24 * 3600 } }))?;
    let account = account.unwrap_or_else(|| "default".to_owned());
    let response = with_timeout(accounts.create_token_request(&account, &PostParams::default(), &request)).await?;
    let token = response.status.map(|status| status.token);

    let mut kubeconfig = Kubeconfig::read()?;
    for user in &mut kubeconfig.auth_infos {
        user.auth_info = Some(serde_json::from_value(json!({ "token": token }))?);
    }
    for context in &mut kubeconfig.contexts {
        if let Some(context) = &mut context.context {
            context.namespace = Some(namespace.clone());
        }
    }
    // JSON is YAML.
    Ok(serde_json::to_string(&kubeconfig)?)
}

fn free_port() -> std::io::Result<u16> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port())
}

async fn is_ready(port: u16) -> bool {
    let probe = async {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()?;
        let request = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        Some(response.starts_with("HTTP/1.1 200 "))
    };
    let response = tokio::time::timeout(Duration::from_secs(1), probe).await;
    response.ok().flatten().unwrap_or(false)
}
