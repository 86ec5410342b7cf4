//! Finds the pods of a network, and opens port-forwards to them.
//!
//! It lists the pods whenever it needs a new connection. A watch would be stale after a laptop has slept.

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

const FORBIDDEN: Option<u16> = Some(403);

/// The pods of one network.
#[derive(Debug)]
pub(super) struct Pods {
    lists: Api<Pod>,
    forwards: Api<core::Pod>,
    network: SelectedNetwork,
    /// The last list and its time. Requests that wait together share it.
    listed: Mutex<(Instant, Vec<(Component, Pod)>)>,
    /// The servers that ever had a pod: one that is replaced has none for a moment.
    seen: std::sync::Mutex<BTreeSet<Server>>,
}

impl Pods {
    /// Fails if there is no such network, or the account lacks a right.
    pub(super) async fn find(client: Client, namespace: &str, choice: &NetworkSelector) -> Result<Self, ForwardError> {
        let lists = Api::namespaced(client.clone(), namespace);
        let failed = |error: ApiError| match error.code() {
            FORBIDDEN => ForwardError::Forbidden(error),
            _ => ForwardError::Api(error),
        };
        let all = list(&lists).await.map_err(failed)?;
        let members = if choice.group.is_some() {
            let nodes = Api::namespaced(client.clone(), namespace);
            network::components(
                &deadline(nodes.list(&ListParams::default()))
                    .await
                    .map_err(failed)?
                    .items,
            )
        } else {
            all.iter().map(|(member, _)| member.clone()).collect()
        };
        let network = choice.select(&members, namespace, "pod of RPC, Horizon or friendbot")?;
        let own = network.filter(all);
        let pods = Self {
            lists,
            forwards: Api::namespaced(client, namespace),
            network,
            seen: std::sync::Mutex::new(own.iter().flat_map(servers_in).collect()),
            listed: Mutex::new((Instant::now(), own.clone())),
        };
        // The API server checks the right first, so a pod that does not run yet will do.
        if let Some((_, pod)) = own.first()
            && let Err(ConnectError::Api(error)) = pods.forward(pod, port_of(pod)).await
            && error.code() == FORBIDDEN
        {
            return Err(ForwardError::Forbidden(error));
        }
        Ok(pods)
    }

    async fn ready(&self, server: Server) -> Result<Pod, ConnectError> {
        let mut listed = self.listed.lock().await;
        if listed.0.elapsed() >= RETRY_INTERVAL {
            let own = self.network.filter(list(&self.lists).await?);
            let servers = own.iter().flat_map(servers_in);
            self.seen.lock().unwrap_or_else(PoisonError::into_inner).extend(servers);
            *listed = (Instant::now(), own);
        }
        let mut own = listed.1.iter();
        match own.find(|one| servers_in(one).contains(&server) && serves(&one.1)) {
            Some((_, pod)) => Ok(pod.clone()),
            None if self.has(server) => Err(ConnectError::NotReady),
            None => Err(ConnectError::Absent),
        }
    }

    async fn forward(&self, pod: &Pod, port: u16) -> Result<DuplexStream, ConnectError> {
        let mut forward = Box::pin(deadline(self.forwards.portforward(&pod.name_any(), &[port]))).await?;
        forward.take_stream(port).ok_or(ConnectError::Unresponsive)
    }
}

impl Servers for Pods {
    type Stream = DuplexStream;

    fn has(&self, server: Server) -> bool {
        self.seen
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(&server)
    }

    async fn open(&self, server: Server) -> Result<DuplexStream, ConnectError> {
        // Requests queue for the list, so the limit of each call alone would not bound their wait.
        let pod = timeout(DEADLINE, self.ready(server)).await;
        let pod = pod.map_err(|_| ApiError::Deadline)??;
        let port = if server == Server::Archive {
            labels::HISTORY_PORT
        } else {
            port_of(&pod)
        };
        self.forward(&pod, port).await
    }
}

/// The pods of RPC, Horizon and friendbot, of all networks.
async fn list(pods: &Api<Pod>) -> Result<Vec<(Component, Pod)>, ApiError> {
    let selector = format!("{},{}!={}", labels::NAME, labels::COMPONENT, labels::VALIDATOR);
    let pods = deadline(pods.list(&ListParams::default().labels(&selector))).await?;
    let members = pods
        .into_iter()
        .filter_map(|pod| Some((Component::from_pod(&pod)?, pod)));
    Ok(members.collect())
}

fn servers_in((member, pod): &(Component, Pod)) -> Vec<Server> {
    let main = match member.role {
        Role::Horizon => Some(Server::Horizon),
        Role::Rpc => Some(Server::Rpc),
        Role::Friendbot => Some(Server::Friendbot),
        Role::Validator => None,
    };
    let mut sidecars = pod.spec.iter().flat_map(|spec| &spec.init_containers).flatten();
    let has_archive = sidecars.any(|sidecar| sidecar.name == labels::HISTORY_CONTAINER);
    main.into_iter().chain(has_archive.then_some(Server::Archive)).collect()
}

/// Whether a Service would send it a request.
fn serves(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
    pod.metadata.deletion_timestamp.is_none() && conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

fn port_of(pod: &Pod) -> u16 {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let mut ports = containers.flat_map(|container| &container.ports).flatten();
    let port = ports.find(|port| port.name.as_deref() == Some(labels::API_PORT_NAME));
    let port = port.and_then(|port| port.container_port.try_into().ok());
    port.unwrap_or(labels::API_PORT)
}
