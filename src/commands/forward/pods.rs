//! Finds the pods of a network, and opens port-forwards to them.
//!
//! A [`Server`] is a destination for requests: Horizon, RPC, friendbot (which funds test accounts) or the history
//! archive. Each pod is paired with its [`Component`], which gives the pod's role and network.
//!
//! The pods are listed when a new connection is needed, at most once per `RETRY_INTERVAL`. A watch would be stale after
//! a laptop wakes from sleep.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use k8s_openapi::api::core::v1 as core;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::io::DuplexStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::ForwardError;
use super::routes::Server;
use super::tunnels::{ConnectError, RETRY_INTERVAL, Servers};
use crate::commands::network::{self, Component, NetworkSelector, Role, SelectedNetwork};
use crate::kubernetes::api::{ApiError, DEADLINE, deadline};
use crate::kubernetes::watched::Pod;
use crate::labels;

const FORBIDDEN: u16 = 403;

/// The Horizon, RPC and friendbot pods of one network.
#[derive(Debug)]
pub(super) struct Pods {
    /// Lists pods with a reduced set of fields.
    list_api: Api<Pod>,
    forward_api: Api<core::Pod>,
    network: SelectedNetwork,
    /// The latest list, which concurrent requests share.
    cache: Mutex<PodCache>,
    /// Every server that has had a pod. Entries are never removed, because a pod is briefly absent when it is replaced.
    known_servers: std::sync::Mutex<BTreeSet<Server>>,
}

#[derive(Debug)]
struct PodCache {
    listed_at: Instant,
    pods: Vec<(Component, Pod)>,
}

impl Pods {
    /// Finds the selected network. Fails if it does not exist, or if the user lacks a required permission.
    pub(super) async fn find(
        client: Client,
        namespace: &str,
        selector: &NetworkSelector,
    ) -> Result<Self, ForwardError> {
        let list_api = Api::namespaced(client.clone(), namespace);
        let server_pods = list_pods(&list_api).await.map_err(list_error)?;

        let components = if selector.group.is_some() {
            // `--group` refers to validators, but `server_pods` has no validator pods. Read the StellarNodes instead.
            let api = Api::namespaced(client.clone(), namespace);
            let nodes = deadline(api.list(&ListParams::default())).await.map_err(list_error)?;
            network::components(&nodes.items)
        } else {
            server_pods.iter().map(|(component, _)| component.clone()).collect()
        };
        let kind_for_errors = "RPC, Horizon or friendbot pod";
        let network = selector.select(&components, namespace, kind_for_errors)?;

        let selected = network.filter(server_pods);
        let pods = Self {
            list_api,
            forward_api: Api::namespaced(client, namespace),
            network,
            known_servers: std::sync::Mutex::new(all_servers(&selected).collect()),
            cache: Mutex::new(PodCache {
                listed_at: Instant::now(),
                pods: selected.clone(),
            }),
        };

        // Try one port-forward, to report a missing permission at start-up. The API server checks permissions first, so
        // the pod need not be running.
        if let Some((_, pod)) = selected.first()
            && let Err(ConnectError::Api(error)) = pods.forward(pod, api_port(pod)).await
            && error.code() == Some(FORBIDDEN)
        {
            return Err(ForwardError::Forbidden(error));
        }

        Ok(pods)
    }

    async fn find_ready_pod(&self, server: Server) -> Result<Pod, ConnectError> {
        let mut cache = self.cache.lock().await;
        if cache.listed_at.elapsed() >= RETRY_INTERVAL {
            let pods = self.network.filter(list_pods(&self.list_api).await?);
            self.known_servers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(all_servers(&pods));
            *cache = PodCache {
                listed_at: Instant::now(),
                pods,
            };
        }

        for (component, pod) in &cache.pods {
            if servers_in_pod(component, pod).contains(&server) && is_ready(pod) {
                return Ok(pod.clone());
            }
        }

        if self.has(server) {
            Err(ConnectError::NotReady)
        } else {
            Err(ConnectError::Absent)
        }
    }

    async fn forward(&self, pod: &Pod, port: u16) -> Result<DuplexStream, ConnectError> {
        let mut forward = Box::pin(deadline(self.forward_api.portforward(&pod.name_any(), &[port]))).await?;
        forward.take_stream(port).ok_or(ConnectError::Unresponsive)
    }
}

impl Servers for Pods {
    type Stream = DuplexStream;

    fn has(&self, server: Server) -> bool {
        self.known_servers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&server)
    }

    async fn open(&self, server: Server) -> Result<DuplexStream, ConnectError> {
        // Requests queue for the cache's lock, so the deadline on each API call does not bound the total wait.
        let pod = timeout(DEADLINE, self.find_ready_pod(server))
            .await
            .map_err(|_| ApiError::Deadline)??;

        let port = if server == Server::Archive {
            labels::HISTORY_PORT
        } else {
            api_port(&pod)
        };
        self.forward(&pod, port).await
    }
}

fn list_error(error: ApiError) -> ForwardError {
    match error.code() {
        Some(FORBIDDEN) => ForwardError::Forbidden(error),
        _ => ForwardError::Api(error),
    }
}

/// Lists the RPC, Horizon and friendbot pods of all networks in the namespace.
async fn list_pods(api: &Api<Pod>) -> Result<Vec<(Component, Pod)>, ApiError> {
    let selector = format!("{},{}!={}", labels::NAME, labels::COMPONENT, labels::VALIDATOR);
    let pods = deadline(api.list(&ListParams::default().labels(&selector))).await?;

    Ok(pods
        .into_iter()
        .filter_map(|pod| Some((Component::from_pod(&pod)?, pod)))
        .collect())
}

fn all_servers(pods: &[(Component, Pod)]) -> impl Iterator<Item = Server> {
    pods.iter().flat_map(|(component, pod)| servers_in_pod(component, pod))
}

fn servers_in_pod(component: &Component, pod: &Pod) -> Vec<Server> {
    let mut servers = match component.role {
        Role::Horizon => vec![Server::Horizon],
        Role::Rpc => vec![Server::Rpc],
        Role::Friendbot => vec![Server::Friendbot],
        Role::Validator => Vec::new(),
    };

    // The `history` sidecar of Horizon or RPC relays the validators' archives. As a native sidecar, it is declared
    // among the init containers.
    let mut sidecars = pod.spec.iter().flat_map(|spec| &spec.init_containers).flatten();
    if sidecars.any(|sidecar| sidecar.name == labels::HISTORY_CONTAINER) {
        servers.push(Server::Archive);
    }
    servers
}

/// Returns `true` if a Service would route requests to the pod.
fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

fn api_port(pod: &Pod) -> u16 {
    pod.spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .flat_map(|container| container.ports.iter().flatten())
        .find(|port| port.name.as_deref() == Some(labels::API_PORT_NAME))
        .and_then(|port| port.container_port.try_into().ok())
        .unwrap_or(labels::API_PORT)
}
