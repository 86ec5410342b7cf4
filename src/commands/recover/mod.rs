//! `stellar-operator recover`: has the operator bring a halted private network back, and confirms its plan.
//!
//! The operator decides and acts. This command sets two annotations on StellarNodes, and shows their
//! `status.recovery`. So it can be interrupted and repeated at any time.

mod progress;
mod timer;

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tokio::time::Instant;

use super::network::{self, GroupSelector, SelectionError};
use super::prompt::confirm;
use super::reset::{Reset, ResetError};
use crate::controller::model::plan_text;
use crate::controller::model::starts::ComparisonRequest;
use crate::crd::{CompleteNode, Network};
use crate::kubernetes::api::{ApiError, deadline};
use crate::labels;
use crate::run::connection::{Connection, ConnectionError};
use crate::util::clock;
use crate::util::durations::duration;
use crate::util::text::plain;
use progress::{ChangePrinter, Progress, Row};
use timer::RecoveryTimer;

/// Interval between two looks at the StellarNodes.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a halt must show after a confirmation. Pods that waited long look halted until they have started and voted.
const LASTING_HALT: Duration = Duration::from_secs(30);

/// Arguments of `recover`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    network: GroupSelector,
    /// Confirm the plan without asking, and reset nothing
    #[arg(long)]
    yes: bool,
    /// After a fork or a halt, also stop validators that are Ready or close ledgers, without asking
    #[arg(long)]
    stop_voters: bool,
    /// How long to wait for the network to vote; the operator goes on after that. Default: 15m after the last progress of a restore
    #[arg(long, value_parser = duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoverError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Network(#[from] SelectionError),
    #[error("your account needs to list and patch stellarnodes, and to get pods")]
    Forbidden(#[source] ApiError),
    #[error("a request failed: repeat the command")]
    Api(#[source] ApiError),
    #[error(
        "namespace {namespace} has no validator of a private network in group {group}: give --namespace, --name or --group"
    )]
    NoGroup { namespace: String, group: String },
    #[error("the network has not recovered within --timeout: the lines above say what it waits for")]
    Late,
    #[error(
        "the operator writes no status.recovery: upgrade it and its CustomResourceDefinition, or use its own version of this command"
    )]
    OldOperator,
    #[error("the network votes, but the reset is not done")]
    Reset(#[from] ResetError),
    #[error("the terminal cannot be used")]
    Terminal(#[from] io::Error),
}

impl From<ApiError> for RecoverError {
    fn from(error: ApiError) -> Self {
        match error.code() {
            Some(403) => Self::Forbidden(error),
            _ => Self::Api(error),
        }
    }
}

impl RecoverArgs {
    pub(crate) async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, RecoverError> {
        let (client, namespace) = self.connection.open().await?;
        let nodes = Api::namespaced(client.clone(), &namespace);
        let members = network::components(&deadline(nodes.list(&ListParams::default())).await?.items);
        let name = self.network.select(&members, &namespace)?;
        let group = Group {
            nodes,
            pods: Api::namespaced(client.clone(), &namespace),
            namespace: namespace.clone(),
            name: &name,
        };
        let code = self.recover(&group, out).await?;
        if code == ExitCode::SUCCESS {
            let reset = Reset {
                client,
                namespace,
                networks: Some(network::networks_in_group(&members, &name)),
                psql_image: None,
                timeout: self.timeout.unwrap_or(timer::DEFAULT_TIMEOUT),
            };
            // `--yes` confirms a plan, and never a deletion.
            Box::pin(reset.offer(self.yes.then_some(false), out)).await?;
        }
        Ok(code)
    }

    async fn recover(&self, group: &Group<'_>, out: &mut dyn Write) -> Result<ExitCode, RecoverError> {
        let rows = group.rows().await?;
        if rows.iter().any(Row::is_from_old_operator) {
            return Err(RecoverError::OldOperator);
        }
        let is_live = rows.iter().any(Row::may_close_ledgers);
        if Progress::from_rows(&rows) == Progress::Recovering {
            writeln!(out, "A recovery is under way.")?;
        } else if is_live && !progress::needs_comparison(&rows) {
            progress::show(&rows, out)?;
            group.withdraw(&rows).await?;
            writeln!(
                out,
                "Validators are Ready, so nothing was changed. A halt shows within 45 s."
            )?;
            let is_done = Progress::from_rows(&rows) == Progress::Done;
            return Ok(if is_done { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        } else if is_live && !self.may_stop_voters(&rows, out)? {
            writeln!(
                out,
                "Nothing was changed. To stop them without a question: --stop-voters"
            )?;
            return Ok(ExitCode::FAILURE);
        } else {
            group.request(&rows, is_live).await?;
            let next = match rows.iter().all(|row| row.is_suspended) {
                true => "All validators are suspended. Resume them now: they will wait for the plan.",
                false => "The validators stop, and report their volumes.",
            };
            writeln!(out, "{next}")?;
        }
        self.follow(group, out).await
    }

    /// `--yes` does not cover this: scripts rely on it to leave a network alone that votes.
    fn may_stop_voters(&self, rows: &[Row], out: &mut dyn Write) -> io::Result<bool> {
        progress::show(rows, out)?;
        let live = rows.iter().filter(|row| row.may_close_ledgers());
        let names: Vec<&str> = live.map(|row| row.name.as_str()).collect();
        writeln!(
            out,
            "These may still close ledgers: {}. A comparison stops all validators until you confirm a plan.",
            names.join(", ")
        )?;
        Ok(self.stop_voters || (!self.yes && confirm("Stop them?", out)?))
    }

    /// Shows what the operator does, and confirms its plans, until the network votes or a person has to act.
    async fn follow(&self, group: &Group<'_>, out: &mut dyn Write) -> Result<ExitCode, RecoverError> {
        let (mut patience, mut confirmed) = (RecoveryTimer::new(self.timeout, Instant::now()), None);
        let (mut changes, mut unhalted) = (ChangePrinter::default(), Instant::now());
        while !patience.has_expired(Instant::now()) {
            tokio::time::sleep(PERIOD).await;
            let rows = match group.rows().await {
                // The operator goes on while the API server is slow or away.
                Err(RecoverError::Api(_)) if !patience.has_expired(Instant::now() + PERIOD) => continue,
                rows => rows?,
            };
            if rows.iter().all(|row| row.is_from_old_operator() || row.is_suspended)
                && rows.iter().any(Row::is_from_old_operator)
            {
                return Err(RecoverError::OldOperator);
            }
            patience.record_progress(&rows, Instant::now());
            let progress = Progress::from_rows(&rows);
            if progress != Progress::Halted {
                unhalted = Instant::now();
            }
            let code = match progress {
                Progress::Done => {
                    writeln!(out, "The network votes.")?;
                    ExitCode::SUCCESS
                }
                Progress::Forked => {
                    progress::show_fork(&rows, &group.namespace, out)?;
                    ExitCode::FAILURE
                }
                Progress::Refused => {
                    progress::show(&rows, out)?;
                    writeln!(out, "Refused. The validators stay stopped.")?;
                    ExitCode::FAILURE
                }
                // Before the confirmation the status may still show the old halt.
                Progress::Halted if confirmed.is_some() && unhalted.elapsed() >= LASTING_HALT => {
                    progress::show(&rows, out)?;
                    ExitCode::FAILURE
                }
                Progress::NeedsConfirmation(plan) if confirmed.as_ref() != Some(&plan.hash) => {
                    progress::show_plan(&rows, plan, out)?;
                    if let Some(lack) = plan_text::describe_missing_validators(plan) {
                        writeln!(out, "Refused. {} Then run this command again.", plain(&lack))?;
                    } else if self.yes || confirm("Go on?", out)? {
                        group.confirm(&rows, &plan.hash).await?;
                        (patience, confirmed) = (
                            RecoveryTimer::new(self.timeout, Instant::now()),
                            Some(plan.hash.clone()),
                        );
                        unhalted = Instant::now();
                        continue;
                    } else {
                        writeln!(
                            out,
                            "Not confirmed. No volume was changed. The validators wait until you confirm a plan."
                        )?;
                    }
                    ExitCode::FAILURE
                }
                Progress::NeedsConfirmation(_) | Progress::Recovering | Progress::Halted | Progress::Waiting => {
                    changes.show(&rows, out)?;
                    continue;
                }
            };
            group.withdraw(&rows).await?;
            return Ok(code);
        }
        Err(RecoverError::Late)
    }
}

/// The validators of one group.
struct Group<'a> {
    nodes: Api<DeserializeGuard<CompleteNode>>,
    pods: Api<Pod>,
    namespace: String,
    name: &'a str,
}

impl Group<'_> {
    async fn rows(&self) -> Result<Vec<Row>, RecoverError> {
        let is_member = |node: &&CompleteNode| {
            let node = &node.base;
            let config = node.spec.validator_config.as_ref();
            config.is_some_and(|config| config.known_peers_config_map() == self.name)
                && Network::parse(&node.spec.network).is_private()
                && node.metadata.deletion_timestamp.is_none()
        };
        let all = deadline(self.nodes.list(&ListParams::default())).await?;
        let parsed = all.iter().filter_map(|node| node.0.as_ref().ok());
        let mut rows: Vec<Row> = parsed.filter(is_member).map(Row::from_node).collect();
        // The status follows a suspension later than the pod does.
        for row in rows
            .iter_mut()
            .filter(|row| row.is_suspended && row.may_close_ledgers())
        {
            if self.pod_of(row).await?.is_none() {
                row.mark_stopped();
            }
        }
        let none = || RecoverError::NoGroup {
            namespace: plain(&self.namespace),
            group: plain(self.name),
        };
        Some(rows).filter(|rows| !rows.is_empty()).ok_or_else(none)
    }

    /// The uid of a validator's pod.
    async fn pod_of(&self, row: &Row) -> Result<Option<String>, ApiError> {
        let pod = deadline(self.pods.get_metadata_opt(&labels::pod_name(&row.name))).await?;
        Ok(pod.and_then(|pod| pod.uid()))
    }

    /// Asks to stop exactly the pods that exist now, so that the request stops no later one.
    async fn request(&self, rows: &[Row], stops_voters: bool) -> Result<(), ApiError> {
        for row in rows {
            let pod = self.pod_of(row).await?.unwrap_or_else(|| "none".to_owned());
            let mut request = format!("{pod} {}", clock::now());
            if stops_voters {
                request = format!("{request} {}", ComparisonRequest::STOPS_VOTERS);
            }
            self.annotate(row, labels::RECOVER, Some(&request)).await?;
        }
        Ok(())
    }

    async fn confirm(&self, rows: &[Row], plan: &str) -> Result<(), ApiError> {
        match rows.iter().find(|row| !row.is_suspended) {
            Some(row) => self.annotate(row, labels::APPROVE_RESTART, Some(plan)).await,
            None => Ok(()),
        }
    }

    /// Removes the annotations. The operator keeps a request that is still open.
    async fn withdraw(&self, rows: &[Row]) -> Result<(), ApiError> {
        for row in rows.iter().filter(|row| row.request.is_some()) {
            self.annotate(row, labels::RECOVER, None).await?;
        }
        Ok(())
    }

    async fn annotate(&self, row: &Row, name: &str, value: Option<&str>) -> Result<(), ApiError> {
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { name: value } } }));
        deadline(self.nodes.patch_metadata(&row.name, &PatchParams::default(), &patch)).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_of_the_account_names_its_rights() {
        let refused = |code| ApiError::Refused(kube::core::Status::failure("no", "No").with_code(code).boxed());
        for (error, names_rights) in [(refused(403), true), (refused(500), false), (ApiError::Deadline, false)] {
            let message = RecoverError::from(error).to_string();
            assert_eq!(message.contains("your account"), names_rights, "{message}");
        }
    }
}
