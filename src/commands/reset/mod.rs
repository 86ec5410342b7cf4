//! `stellar-operator reset`: deletes the data of each Horizon and RPC that a recovery has left stopped, and starts them.
//!
//! It deletes with the user's permissions; the operator has none for that. A node stays stopped until the last step, so
//! the command can be interrupted and repeated.

mod target;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions};
use kube::core::{DeserializeGuard, NamespaceResourceScope};
use kube::{Api, Client, Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::init::images::Images;
use super::prompt::confirm;
use crate::controller::model::conditions::ConditionType;
use crate::crd::{CompleteNode, Network};
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::durations::duration;
use crate::util::text::plain;
use target::{Data, Target};

const PERIOD: Duration = Duration::from_secs(1);

/// Arguments of `reset`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ResetArgs {
    /// Delete the data without asking
    #[arg(long)]
    yes: bool,
    /// An image with sh and psql, in place of the PostgreSQL image that init writes
    #[arg(long, value_name = "IMAGE")]
    psql_image: Option<String>,
    /// How long to wait for each step
    #[arg(long, default_value = "15m", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ResetError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error("a request failed: correct that, and repeat `stellar-operator reset`")]
    Api(#[from] ApiError),
    #[error("the nodes have changed since that list, so nothing was deleted: repeat `stellar-operator reset`")]
    Changed,
    #[error(
        "the Deployment {0} names another database than its spec, so neither was emptied: repeat `stellar-operator reset` once the validators vote"
    )]
    OtherDatabase(String),
    #[error(
        "{0} stays stopped: another Horizon uses its database, which may hold lost ledgers. Delete that StellarNode and repeat `stellar-operator reset`, or follow the steps by hand in docs/backup.md"
    )]
    InUse(String),
    #[error("--timeout is over, and it still waits for {0}")]
    Late(String),
    #[error("psql has failed: see `kubectl logs {pod} --namespace {namespace}`. docs/backup.md has the steps by hand")]
    Psql { pod: String, namespace: String },
    #[error("the pod {0} belongs to something else, and reset needs that name. docs/backup.md has the steps by hand")]
    NameTaken(String),
    #[error("the pod for psql cannot be built")]
    Pod(#[from] serde_json::Error),
    #[error("the program's list of images cannot be read")]
    Images(#[from] toml::de::Error),
    #[error("the terminal cannot be used")]
    Terminal(#[from] io::Error),
}

impl ResetArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, ResetError> {
        let (client, namespace) = self.connection.open().await?;
        let reset = Reset {
            client,
            namespace,
            networks: None,
            psql_image: self.psql_image.clone(),
            timeout: self.timeout,
        };
        match Box::pin(reset.offer(self.yes.then_some(true), out)).await? {
            Outcome::NotNeeded => writeln!(out, "No Horizon or RPC of this namespace waits for a reset.")?,
            Outcome::Declined => return Ok(ExitCode::FAILURE),
            Outcome::Done => {}
        }
        Ok(ExitCode::SUCCESS)
    }
}

pub(super) enum Outcome {
    NotNeeded,
    Declined,
    Done,
}

pub(super) struct Reset {
    pub(super) client: Client,
    pub(super) namespace: String,
    /// `None` for all networks of the namespace.
    pub(super) networks: Option<Vec<Network>>,
    pub(super) psql_image: Option<String>,
    pub(super) timeout: Duration,
}

impl Reset {
    /// Lists what it would delete, and asks unless it has the answer.
    pub(super) async fn offer(&self, answer: Option<bool>, out: &mut dyn Write) -> Result<Outcome, ResetError> {
        let targets = self.targets().await?;
        if targets.is_empty() {
            return Ok(Outcome::NotNeeded);
        }
        writeln!(
            out,
            "These are stopped, because they may hold lost ledgers. A reset deletes:"
        )?;
        for Target { name, data, .. } in &targets {
            writeln!(out, "  {name}: {}", plain(&data.to_string()))?;
        }
        writeln!(
            out,
            "They begin again at the last checkpoint, without earlier transactions and events."
        )?;
        if !answer.map_or_else(|| confirm("Delete that?", out), Ok)? {
            let namespace = plain(&self.namespace);
            writeln!(
                out,
                "Nothing was deleted. They stay stopped until you run: stellar-operator reset --namespace {namespace}"
            )?;
            return Ok(Outcome::Declined);
        }
        self.carry_out(&targets, out).await?;
        Ok(Outcome::Done)
    }

    async fn carry_out(&self, targets: &[Target], out: &mut dyn Write) -> Result<(), ResetError> {
        // The answer may have taken hours.
        if self.targets().await? != targets {
            return Err(ResetError::Changed);
        }
        let (left, targets): (Vec<_>, Vec<_>) = targets.iter().partition(|one| matches!(one.data, Data::InUse(_)));
        let targets = &targets;
        for Target { name, .. } in targets {
            let own = format!("{}={},{}={name}", labels::NAME, labels::STELLAR_NODE, labels::INSTANCE);
            let running = ListParams::default()
                .labels(&own)
                .fields("status.phase!=Failed,status.phase!=Succeeded");
            self.until(format!("the pods of {name} to end"), async || {
                let pods = deadline(self.api::<Pod>().list_metadata(&running)).await?;
                Ok(pods.items.is_empty().then_some(()))
            })
            .await?;
        }
        for Target { name, data, .. } in targets {
            match data {
                Data::Pvc(claim) => self.delete::<PersistentVolumeClaim>(claim).await?,
                Data::Database { .. } => Box::pin(self.empty_database(name, data, out)).await?,
                Data::Shared(_) | Data::InUse(_) => continue,
            }
            writeln!(out, "  {name}: its data is deleted")?;
        }
        for Target { name, plan, .. } in targets {
            let patch = Patch::Merge(json!({ "metadata": { "annotations": { labels::RESET: plan } } }));
            deadline(
                self.api::<CompleteNode>()
                    .patch_metadata(name, &PatchParams::default(), &patch),
            )
            .await?;
        }
        for Target { name, .. } in targets {
            let state = self.until(
                format!("{name} to serve: `stellar-operator wait` says why"),
                async || {
                    Ok(self
                        .nodes()
                        .await?
                        .iter()
                        .find(|node| node.name_any() == *name)
                        .and_then(final_state))
                },
            );
            writeln!(out, "  {name}: {}", state.await?)?;
        }
        left.first()
            .map_or(Ok(()), |one| Err(ResetError::InUse(one.name.clone())))
    }

    async fn empty_database(&self, node: &str, listed: &Data, out: &mut dyn Write) -> Result<(), ResetError> {
        let (pods, name) = (self.api::<Pod>(), labels::reset_pod_name(node));
        let deployment: Value = serde_json::to_value(deadline(self.api::<Deployment>().get(node)).await?)?;
        if target::deployed_database(&deployment).as_ref() != Some(listed) {
            return Err(ResetError::OtherDatabase(node.to_owned()));
        }
        let image = Images::read()?.fill("{private.postgres.image}:{private.postgres.tag}");
        let image = self.psql_image.as_ref().unwrap_or(&image);
        let pod: Box<Pod> = serde_json::from_value(target::psql_pod(&deployment, &name, image))?;
        // The pod of an interrupted run must not empty the database once Horizon has started.
        match deadline(pods.get_metadata_opt(&name)).await? {
            Some(old) if old.owner_references() != pod.owner_references() => return Err(ResetError::NameTaken(name)),
            Some(_) => self.delete::<Pod>(&name).await?,
            None => {}
        }
        deadline(pods.create(&PostParams::default(), &pod)).await?;
        writeln!(out, "  {node}: the pod {name} empties its database")?;
        let phase = self.until(format!("the pod {name}: `kubectl describe` says why"), async || {
            let phase = deadline(pods.get(&name)).await?.status.and_then(|status| status.phase);
            Ok(phase.filter(|phase| phase == "Succeeded" || phase == "Failed"))
        });
        if phase.await? == "Failed" {
            let namespace = self.namespace.clone();
            return Err(ResetError::Psql { pod: name, namespace });
        }
        self.delete::<Pod>(&name).await
    }

    /// Deletes an object, and waits until it is gone. The operator may have made the next one by then.
    async fn delete<K>(&self, name: &str) -> Result<(), ResetError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug,
    {
        let api = self.api::<K>();
        let read = async || {
            deadline(api.get_metadata_opt(name))
                .await
                .map(|found| found?.metadata.uid)
        };
        let uid @ Some(_) = read().await? else { return Ok(()) };
        let only = DeleteParams::default().preconditions(Preconditions {
            uid: uid.clone(),
            resource_version: None,
        });
        deadline(api.delete(name, &only)).await?;
        let what = format!("the deletion of {} {name}", K::kind(&()));
        self.until(what, async || Ok((read().await? != uid).then_some(())))
            .await
    }

    async fn until<T>(
        &self,
        what: String,
        look: impl AsyncFn() -> Result<Option<T>, ApiError>,
    ) -> Result<T, ResetError> {
        let began = Instant::now();
        loop {
            match look().await? {
                Some(found) => return Ok(found),
                None if began.elapsed() >= self.timeout => return Err(ResetError::Late(what)),
                None => sleep(PERIOD).await,
            }
        }
    }

    async fn targets(&self) -> Result<Vec<Target>, ApiError> {
        Ok(target::find(&self.nodes().await?, self.networks.as_deref()))
    }

    async fn nodes(&self) -> Result<Vec<CompleteNode>, ApiError> {
        let all = deadline(
            self.api::<DeserializeGuard<CompleteNode>>()
                .list(&ListParams::default()),
        )
        .await?;
        Ok(all.into_iter().filter_map(|node| node.0.ok()).collect())
    }

    fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }
}

/// What to say of a node for which there is no more to wait.
fn final_state(CompleteNode { base, added }: &CompleteNode) -> Option<&'static str> {
    if base.spec.suspended || base.spec.replicas == 0 {
        return Some("it stays stopped, as its spec says");
    }
    let mut conditions = base.status.iter().flat_map(|status| &status.conditions);
    let is_ready = conditions.any(|one| one.r#type == ConditionType::Ready.as_str() && one.status == "True");
    (is_ready && added.status.recovery.is_none()).then_some("it serves")
}
