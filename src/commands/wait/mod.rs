//! `stellar-operator wait`: waits until a network is usable, and shows each stage with its time.
//!
//! It reads statuses, and asks no pod. So it needs only the role `view`, and knows no more than the operator.

mod report;
mod stages;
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
use crate::crd::CompleteNode;
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::durations::duration;
use report::Report;
use stages::Namespace;

/// Interval between two looks at the namespace.
const PERIOD: Duration = Duration::from_secs(1);

/// Arguments of `wait`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct WaitArgs {
    #[command(flatten)]
    network: NetworkSelector,
    /// How long to wait; 0s looks once. For StatefulSets with the label stellar.org/join, it counts from the last pod that began or
    /// ended its slot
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
    #[error("your account needs to list stellarnodes, deployments and pods")]
    Forbidden(#[source] ApiError),
    #[error("this cluster does not know {}: install the operator", labels::CRD_NAME)]
    NotInstalled,
    #[error(transparent)]
    Guests(#[from] PeersCommandError),
    #[error("a StatefulSet needs you: {0}")]
    NeedsPerson(String),
    #[error("the network cannot be read")]
    Api(#[source] ApiError),
    #[error("the network is not usable within --timeout: {0}")]
    Late(String),
    #[error("the stages cannot be printed")]
    Output(#[from] io::Error),
}

impl WaitArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, WaitError> {
        let began = Instant::now();
        let (client, namespace) = self.connection.open().await?;
        let mut seen = read(&client, &namespace).await?;
        let (members, mut lists) = (seen.components(), joined_lists(&client, &namespace, out).await?);
        lists.retain(|list| self.network.includes(list, &members));
        let network = self.network.select(&members, &namespace, "StellarNode");
        if !lists.is_empty() {
            Box::pin(user_managed::wait(&self.connection, &lists, self.timeout, began, out)).await?;
            let is_theirs_alone = self.network.group.is_some() && network.is_err();
            if is_theirs_alone || (seen.nodes.is_empty() && seen.unreadable.is_empty()) {
                return Ok(ExitCode::SUCCESS);
            }
            seen = read(&client, &namespace).await?;
        }
        let network = network?;
        let mut report = Report::default();
        loop {
            let (stages, elapsed) = (stages::for_network(&seen, &network), began.elapsed());
            let is_late = elapsed >= self.timeout;
            out.write_all(report.update(&stages, elapsed, is_late).as_bytes())?;
            match stages.iter().find_map(|stage| stage.blocker.as_ref()) {
                None => return Ok(ExitCode::SUCCESS),
                Some(wait) if is_late => return Err(WaitError::Late(wait.message.clone())),
                Some(_) => {}
            }
            seen = self.read_again(&client, &namespace, began).await?;
        }
    }

    /// Outlasts an API server that is away for a while.
    async fn read_again(&self, client: &Client, namespace: &str, began: Instant) -> Result<Namespace, WaitError> {
        loop {
            sleep(PERIOD).await;
            match read(client, namespace).await {
                Err(WaitError::Api(error)) if began.elapsed() < self.timeout => tracing::warn!("{error}"),
                result => return result,
            }
        }
    }
}

/// The lists that guests join. An account that waits for StellarNodes needs no permission for StatefulSets.
async fn joined_lists(client: &Client, namespace: &str, out: &mut dyn Write) -> Result<BTreeSet<String>, WaitError> {
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    match deadline(sets.list(&ListParams::default())).await {
        Ok(sets) => Ok(sets.iter().filter_map(StatefulSet::joined_peer_list).cloned().collect()),
        Err(error) if error.code() == Some(403) => {
            writeln!(
                out,
                "warning: your account may not list statefulsets in namespace {namespace}, so this does not wait for those with \
                 the label {}: use an account with the role view",
                labels::JOIN
            )?;
            Ok(BTreeSet::new())
        }
        Err(error) => Err(WaitError::Api(error)),
    }
}

async fn read(client: &Client, name: &str) -> Result<Namespace, WaitError> {
    let nodes: Api<DeserializeGuard<CompleteNode>> = Api::namespaced(client.clone(), name);
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), name);
    let pods: Api<Pod> = Api::namespaced(client.clone(), name);
    let (all, named) = (ListParams::default(), ListParams::default().labels(labels::NAME));
    let lists = futures::future::try_join3(nodes.list(&all), deployments.list(&all), pods.list(&named));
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
    use crate::kubernetes::mock::refusing;

    #[tokio::test]
    async fn it_says_when_it_may_not_list_stateful_sets() {
        let mut out = Vec::new();
        assert!(
            joined_lists(&refusing(403), "stellar", &mut out)
                .await
                .unwrap()
                .is_empty()
        );
        assert!(
            String::from_utf8(out)
                .unwrap()
                .contains("may not list statefulsets in namespace stellar")
        );
    }
}
