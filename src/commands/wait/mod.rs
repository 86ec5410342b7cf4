//! `stellar-operator wait`: waits until a network is usable, and shows each stage with its time.
//!
//! It reads statuses, and asks no pod. So it needs only the role `view`, and knows no more than the operator.

mod report;
mod stages;
#[cfg(test)]
mod stages_tests;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use tokio::time::{Instant, sleep};

use super::network::{Choice, NoNetwork};
use crate::crd::CompleteNode;
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::watched::Pod;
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
    network: Choice,
    /// How long to wait; 0s looks once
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
    Network(#[from] NoNetwork),
    #[error("your account needs to list stellarnodes, deployments and pods")]
    Forbidden(#[source] ApiError),
    #[error("this cluster does not know {}: install the operator", labels::CRD_NAME)]
    NotInstalled,
    #[error(
        "it waits only for StellarNodes: `stellar-operator peers --watch` shows StatefulSets that joined by the label"
    )]
    OnlyGuests,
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
        if seen.nodes.is_empty() && has_guests(&client, &namespace).await {
            return Err(WaitError::OnlyGuests);
        }
        let network = self.network.among(&seen.members(), &namespace, "StellarNode")?;
        let mut report = Report::default();
        loop {
            let (stages, elapsed) = (stages::of(&seen, &network), began.elapsed());
            let is_late = elapsed >= self.timeout;
            out.write_all(report.news(&stages, elapsed, is_late).as_bytes())?;
            match stages.iter().find_map(|stage| stage.waits.as_ref()) {
                None => return Ok(ExitCode::SUCCESS),
                Some(wait) if is_late => return Err(WaitError::Late(wait.why.clone())),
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

async fn has_guests(client: &Client, namespace: &str) -> bool {
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let joined = deadline(pods.list(&ListParams::default().labels(labels::JOINED).limit(1))).await;
    joined.is_ok_and(|joined| !joined.items.is_empty())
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
