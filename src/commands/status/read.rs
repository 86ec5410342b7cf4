//! Reads what `status` shows: the objects that `peers` watches, the pods with their images, and the current ledgers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};
use tokio::time::{Instant, sleep, sleep_until};

use super::StatusError;
use super::facts::{self, Ledger, Objects};
use super::summary::{Summary, summarise};
use crate::commands::network::{NetworkSelector, SelectionError};
use crate::commands::peers::live::{self, LiveError};
use crate::commands::peers::view::ClusterView;
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;
use crate::util::clock;

/// How long the pods have, all together, to report their ledgers.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(1);

/// Enough for every validator of a large network, so that an unresponsive pod delays no other.
const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The time between two screens of `--watch`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Reader<'a> {
    view: ClusterView,
    namespace: &'a str,
    selector: &'a NetworkSelector,
    pods: Vec<Pod>,
    deployments: Vec<Deployment>,
    /// The ledger of each pod that answered, by pod UID. `None` if the user may not ask the pods.
    ledgers: Option<BTreeMap<String, Ledger>>,
}

impl<'a> Reader<'a> {
    pub(super) async fn open(
        client: &Client,
        namespace: &'a str,
        selector: &'a NetworkSelector,
    ) -> Result<Self, StatusError> {
        let list_and_query = async {
            let (pods, deployments) = list(client, namespace).await?;
            let ledgers = query_ledgers(client, namespace, &pods).await;
            Ok::<_, ApiError>((pods, deployments, ledgers))
        };
        let (view, objects) = tokio::join!(ClusterView::open(client, namespace), Box::pin(list_and_query));

        // The view's errors come first, because they name the missing permissions.
        let view = view?;
        let (pods, deployments, ledgers) = objects?;
        Ok(Self {
            view,
            namespace,
            selector,
            pods,
            deployments,
            ledgers,
        })
    }

    /// Waits for [`REFRESH_INTERVAL`], and reads everything again. The pods answer during that wait.
    ///
    /// The lists also prove that the API server still responds, which a silent watch does not.
    pub(super) async fn refresh(&mut self) -> Result<Vec<Summary>, StatusError> {
        let due = Instant::now() + REFRESH_INTERVAL;
        let client = &self.view.client;

        sleep(REFRESH_INTERVAL - LEDGER_TIMEOUT).await;
        if self.ledgers.is_some() {
            self.ledgers = query_ledgers(client, self.namespace, &self.pods).await;
        }
        sleep_until(due).await;

        (self.pods, self.deployments) = list(client, self.namespace).await?;
        self.summaries().await
    }

    /// Returns a summary for each selected network, the worst first.
    pub(super) async fn summaries(&self) -> Result<Vec<Summary>, StatusError> {
        let plans = self.view.plans().await;
        let objects = Objects {
            namespace: self.namespace,
            nodes: &self.view.caches.cached_nodes(),
            plans: &plans,
            pods: &self.pods,
            deployments: &self.deployments,
            ledgers: self.ledgers.as_ref(),
            can_list_slots: self.view.can_list_slots,
        };

        let networks = match facts::networks(&objects, self.selector) {
            Ok(networks) => networks,
            Err(error @ SelectionError::Empty { .. }) => return Ok(vec![Summary::from_error(&error)]),
            Err(error) => return Err(error.into()),
        };
        let mut summaries: Vec<Summary> = networks
            .iter()
            .map(|network| summarise(network, clock::now()))
            .collect();
        summaries.sort_by_key(|summary| summary.verdict);
        Ok(summaries)
    }
}

/// Lists all pods, because no one label selects the pods of StellarNodes, user-managed nodes and friendbot.
async fn list(client: &Client, namespace: &str) -> Result<(Vec<Pod>, Vec<Deployment>), ApiError> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), namespace);

    let all = ListParams::default();
    let (pods, deployments) = deadline(futures::future::try_join(pods.list(&all), deployments.list(&all))).await?;
    Ok((pods.items, deployments.items))
}

/// Asks the running sidecars for their last ledgers. Returns `None` if the user may not get `pods/proxy`.
async fn query_ledgers(client: &Client, namespace: &str, pods: &[Pod]) -> Option<BTreeMap<String, Ledger>> {
    let queries = stream::iter(pods.iter().filter(|pod| has_running_sidecar(pod)))
        .map(async |pod| (pod, live::query(client, namespace, &pod.name_any()).await))
        .buffer_unordered(MAX_CONCURRENT_REQUESTS);
    let results: Vec<_> = queries.take_until(sleep(LEDGER_TIMEOUT)).collect().await;

    let mut ledgers = BTreeMap::new();
    for (pod, result) in results {
        match result {
            Ok(live) => ledgers.extend(pod.uid().zip(Ledger::from_live(&live))),
            Err(LiveError::Forbidden) => return None,
            Err(_) => {}
        }
    }
    Some(ledgers)
}

/// Returns `true` if the pod is a validator or a user-managed node, and its `health` container is running.
fn has_running_sidecar(pod: &Pod) -> bool {
    let pod_labels = pod.labels();
    let is_validator = pod_labels
        .get(labels::COMPONENT)
        .is_some_and(|name| name == labels::VALIDATOR);
    let Some(status) = &pod.status else { return false };

    let mut containers = status
        .init_container_statuses
        .iter()
        .chain(&status.container_statuses)
        .flatten();
    let sidecar = containers.find(|container| container.name == labels::HEALTH_CONTAINER);
    let is_running = sidecar
        .and_then(|sidecar| sidecar.state.as_ref()?.running.as_ref())
        .is_some();
    is_running && (is_validator || pod_labels.contains_key(labels::JOINED))
}
