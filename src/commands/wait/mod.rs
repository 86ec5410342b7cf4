//! `stellar-operator wait`: waits until a network is usable, and shows each stage with its time.
//!
//! The command first waits for any user-managed nodes, then polls the StellarNodes and friendbot (the service that
//! funds test accounts). It only reads objects from the API server and contacts no pod, so the `view` role is
//! sufficient.

mod report;
pub(super) mod stages;
#[cfg(test)]
mod stages_tests;
mod user_managed;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use tokio::time::{Instant, sleep};

use super::network::{NetworkSelector, SelectionError};
use super::peers::PeersCommandError;
use super::peers::view::ClusterView;
use crate::crd::CompleteNode;
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::durations::duration;
use crate::util::error_chain::on_one_line;
use crate::util::terminal::Terminal;
use report::Report;
use stages::Namespace;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `wait`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    network: NetworkSelector,
    /// How long to wait; 0s checks once. For StatefulSets with the label stellar.org/join, the time counts from when a
    /// pod last began or finished its restart
    #[arg(long, default_value = "15m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum WaitError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Network(#[from] SelectionError),
    #[error("your account needs permission to list stellarnodes, deployments and pods")]
    Forbidden(#[source] ApiError),
    #[error(
        "the CustomResourceDefinition {} is not installed in this cluster: install the operator",
        labels::CRD_NAME
    )]
    NotInstalled,
    #[error(transparent)]
    UserManaged(#[from] PeersCommandError),
    #[error("a StatefulSet with the label stellar.org/join needs manual action: {0}")]
    NeedsUser(String),
    #[error("failed to list the network's objects")]
    Api(#[source] ApiError),
    #[error("the network did not become usable within --timeout: {0}")]
    Timeout(String),
    #[error("failed to write the output")]
    Output(#[from] io::Error),
}

impl WaitArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, WaitError> {
        let started_at = Instant::now();
        let (client, namespace) = self.connection.open().await?;
        let mut objects = read_namespace(&client, &namespace).await?;
        let components = objects.components();

        let mut user_managed_lists = joined_peer_lists(&client, &namespace, out).await?;
        user_managed_lists.retain(|peer_list| self.network.includes(peer_list, &components));

        // Finding no StellarNode is not an error yet, because the network may consist of user-managed nodes.
        let network_or_error = self.network.select(&components, &namespace, "StellarNode");
        if !user_managed_lists.is_empty() {
            let view = ClusterView::open(&client, &namespace).await?;
            Box::pin(user_managed::wait(
                &view,
                &user_managed_lists,
                self.timeout,
                started_at,
                out,
            ))
            .await?;

            let group_has_no_stellar_nodes = self.network.group.is_some() && network_or_error.is_err();
            let namespace_has_no_stellar_nodes = objects.nodes.is_empty() && objects.unreadable.is_empty();
            if group_has_no_stellar_nodes || namespace_has_no_stellar_nodes {
                return Ok(ExitCode::SUCCESS);
            }

            // The wait may have been long, so read the objects again.
            objects = read_namespace(&client, &namespace).await?;
        }

        let network = network_or_error?;
        let mut report = Report::default();
        loop {
            let stages = stages::for_network(&objects, &network);
            let elapsed = started_at.elapsed();
            let has_timed_out = elapsed >= self.timeout;
            out.write_all(report.update(&stages, elapsed, has_timed_out).as_bytes())?;

            let Some(blocker) = stages.iter().find_map(|stage| stage.blocker.as_ref()) else {
                return Ok(ExitCode::SUCCESS);
            };
            // The report has explained the blocker, so a terminal need not show it twice. A script may read only the error.
            if has_timed_out && Terminal::stdout().is_some() && Terminal::detect(&io::stderr()).is_some() {
                return Err(WaitError::Timeout("see above".to_owned()));
            }
            if has_timed_out {
                return Err(WaitError::Timeout(blocker.message.clone()));
            }

            objects = self.poll(&client, &namespace, started_at).await?;
        }
    }

    /// Sleeps and reads the namespace again. Transient API errors are retried until the timeout.
    async fn poll(&self, client: &Client, namespace: &str, started_at: Instant) -> Result<Namespace, WaitError> {
        loop {
            sleep(POLL_INTERVAL).await;
            match read_namespace(client, namespace).await {
                Err(WaitError::Api(error)) if started_at.elapsed() < self.timeout => {
                    tracing::warn!("{}", on_one_line(&error));
                }
                result => return result,
            }
        }
    }
}

/// Returns the peer lists that user-managed nodes have joined.
///
/// A missing permission causes only a warning, because waiting for StellarNodes must not require access to
/// StatefulSets.
async fn joined_peer_lists(
    client: &Client,
    namespace: &str,
    out: &mut dyn Write,
) -> Result<BTreeSet<String>, WaitError> {
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    match deadline(sets.list(&ListParams::default())).await {
        Ok(sets) => Ok(sets.iter().filter_map(StatefulSet::joined_peer_list).cloned().collect()),
        Err(error) if error.code() == Some(403) => {
            writeln!(
                out,
                "warning: your account is not allowed to list statefulsets in namespace {namespace}, so the command \
                 will not wait for StatefulSets with the label {}: use an account with the ClusterRole view",
                labels::JOIN
            )?;
            Ok(BTreeSet::new())
        }
        Err(error) => Err(WaitError::Api(error)),
    }
}

async fn read_namespace(client: &Client, name: &str) -> Result<Namespace, WaitError> {
    let nodes: Api<DeserializeGuard<CompleteNode>> = Api::namespaced(client.clone(), name);
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), name);
    let pods: Api<Pod> = Api::namespaced(client.clone(), name);

    let all = ListParams::default();
    let with_name_label = ListParams::default().labels(labels::NAME);
    let lists = futures::future::try_join3(nodes.list(&all), deployments.list(&all), pods.list(&with_name_label));
    let (nodes, deployments, pods) = deadline(lists).await.map_err(|error| match error.code() {
        Some(403) => WaitError::Forbidden(error),
        Some(404) => WaitError::NotInstalled,
        _ => WaitError::Api(error),
    })?;

    let unreadable = nodes.iter().filter(|node| node.0.is_err());
    Ok(Namespace {
        name: name.to_owned(),
        unreadable: unreadable.map(ResourceExt::name_any).collect(),
        nodes: nodes.into_iter().filter_map(|node| node.0.ok()).collect(),
        deployments: deployments.items,
        pods: pods.items,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::mock::failing_api_server;

    #[tokio::test]
    async fn forbidden_stateful_set_list_prints_a_note_instead_of_failing() {
        let mut out = Vec::new();

        let lists = joined_peer_lists(&failing_api_server(403), "stellar", &mut out).await;

        assert!(lists.unwrap().is_empty());
        let output = String::from_utf8(out).unwrap();
        let note = "is not allowed to list statefulsets in namespace stellar";
        assert!(output.contains(note), "{output}");
    }
}
