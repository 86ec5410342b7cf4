//! `stellar-operator restart`: asks for one restart of validators, each in its slot.

use std::io::{self, Write};

use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::json;

use crate::crd::{GuardedNode, NodeType, StellarNode};
use crate::kubernetes::api::{ApiError, deadline};
use crate::kubernetes::join::{record_name, split_pod_name};
use crate::kubernetes::watched::{Pod, StatefulSet};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::clock;

/// Arguments of `restart`.
#[derive(Clone, Debug, clap::Args)]
pub struct RestartArgs {
    /// The validators: StellarNodes, StatefulSets with the label stellar.org/join, or single pods of those
    #[arg(value_name = "NAME", required_unless_present = "all")]
    names: Vec<String>,
    /// Every validator of the namespace that is not suspended
    #[arg(long, conflicts_with = "names")]
    all: bool,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The StellarNode does not exist, or the account may not change it.
    #[error("no restart of stellarnode/{name} can be requested")]
    Api {
        name: String,
        #[source]
        source: ApiError,
    },
    /// A Horizon or SorobanRpc has no slot to wait for.
    #[error("{0} is no validator: use `kubectl rollout restart deployment/{0}`")]
    NotValidator(String),
    #[error("the result cannot be written")]
    Write(#[from] io::Error),
}

impl RestartArgs {
    /// Changes the annotation [`RESTART`](labels::RESTART) of each validator. The operator then restarts them one by
    /// one. Stops at the first that cannot be asked for.
    pub async fn run(&self, out: &mut dyn Write) -> Result<(), RestartError> {
        let (client, namespace) = self.connection.open().await?;
        let sets: Api<StatefulSet> = Api::namespaced(client.clone(), &namespace);
        let guests = guests(&sets).await?;
        let mut names = self.names.clone();
        if self.all {
            names = running_validators(client.clone(), &namespace).await?;
            let running = guests
                .iter()
                .filter(|set| set.spec.as_ref().is_some_and(|spec| spec.replicas != Some(0)));
            names.extend(running.filter_map(|set| set.metadata.name.clone()));
        }
        if names.is_empty() {
            writeln!(out, "no validator runs in the namespace {namespace}")?;
        }
        let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
        let api: Api<StellarNode> = Api::namespaced(client, &namespace);
        let patch = json!({ "metadata": { "annotations": { labels::RESTART: clock::now().to_string() } } });
        let (parameters, patch) = (PatchParams::default(), Patch::Merge(&patch));
        for name in &names {
            let failed = |source| RestartError::Api {
                name: name.clone(),
                source,
            };
            let node = deadline(api.get(name)).await;
            let is_missing = node.as_ref().is_err_and(|error| error.code() == Some(404));
            match guest_named(&guests, name).filter(|_| is_missing) {
                Some((set, Some(ordinal))) => {
                    let pod = deadline(pods.get_metadata(&format!("{set}-{ordinal}")))
                        .await
                        .map_err(failed)?;
                    let request =
                        json!({ "metadata": { "annotations": { record_name(labels::REPLACE, ordinal): pod.uid() } } });
                    deadline(sets.patch_metadata(set, &parameters, &Patch::Merge(request)))
                        .await
                        .map_err(failed)?;
                    writeln!(out, "pod/{set}-{ordinal} restarts once, in its slot")?;
                    continue;
                }
                Some((set, None)) => {
                    deadline(sets.patch_metadata(set, &parameters, &patch))
                        .await
                        .map_err(failed)?;
                    writeln!(out, "statefulset/{set} restarts once, in its slot")?;
                    continue;
                }
                None => {}
            }
            let node = node.map_err(failed)?;
            if node.spec.node_type != NodeType::Validator {
                return Err(RestartError::NotValidator(name.clone()));
            }
            deadline(api.patch_metadata(name, &parameters, &patch))
                .await
                .map_err(failed)?;
            writeln!(out, "stellarnode/{name} restarts once, in its slot")?;
        }
        Ok(())
    }
}

/// The StatefulSet that a name means, and the ordinal if it means one of several pods.
fn guest_named<'a>(guests: &[StatefulSet], name: &'a str) -> Option<(&'a str, Option<u32>)> {
    let find = |name: &str| guests.iter().find(|set| set.name_any() == name);
    find(name).map(|_| (name, None)).or_else(|| {
        let (set, ordinal) = split_pod_name(name)?;
        let has_several = find(set)?.has_distinct_seeds();
        (has_several || ordinal == 0).then_some((set, has_several.then_some(ordinal)))
    })
}

/// An account that may restart StellarNodes needs no permission for StatefulSets.
async fn guests(sets: &Api<StatefulSet>) -> Result<Vec<StatefulSet>, RestartError> {
    match deadline(sets.list(&ListParams::default())).await {
        Ok(all) => Ok(all.into_iter().filter(|set| set.joined_peer_list().is_some()).collect()),
        Err(error) if error.code() == Some(403) => Ok(Vec::new()),
        Err(source) => Err(RestartError::Api {
            name: "*".to_owned(),
            source,
        }),
    }
}

async fn running_validators(client: Client, namespace: &str) -> Result<Vec<String>, RestartError> {
    let api: Api<GuardedNode> = Api::namespaced(client, namespace);
    let nodes = deadline(api.list(&ListParams::default())).await;
    let nodes = nodes.map_err(|source| RestartError::Api {
        name: "*".to_owned(),
        source,
    })?;
    let nodes = nodes.into_iter().filter_map(|node| node.0.ok());
    let running = nodes.filter(|node| node.spec.node_type == NodeType::Validator && !node.spec.suspended);
    Ok(running.filter_map(|node| node.metadata.name).collect())
}
