//! `stellar-operator peers`: shows which peers each validator has loaded, and the operator's next decisions.
//!
//! It watches the same objects and runs the same decision function as the operator, with the rights of the caller's
//! kubeconfig. It writes nothing, reads no Secret, and needs no operator. The ClusterRole `view` is enough for
//! everything; with fewer rights, warnings name the missing parts.

mod access;
mod budgets;
mod dot;
mod dry_run;
mod live;
mod quorum;
mod rows;
mod select;
pub(super) mod settings;
mod stored;
mod table;
pub(super) mod view;

use std::convert::Infallible;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::sleep;

use crate::controller::observe::caches::OptionalKind;
use crate::kubernetes::api::ApiError;
use crate::peers::NodeId;
use crate::run::connection::ConnectionError;
use crate::util::{clock, error_chain};
use quorum::QuorumArgs;
use rows::{Health, Row, rows};
use select::{LabelMatches, Selection};
use table::Table;
use view::{ClusterView, SYNC_TIMEOUT, ViewArgs};

/// Time in which changes are collected before they are shown.
const SETTLE: Duration = Duration::from_millis(250);
/// Interval of updates without an event: some decisions wait for a time.
const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// Exit code of `--check` if something is still to happen.
const WAITS: u8 = 1;
/// Exit code of `--check` if a person has to act, or nothing could be checked.
const WRONG: u8 = 2;

/// Arguments of `peers`.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct PeersArgs {
    #[command(flatten)]
    selection: Selection,
    /// Output format; dot draws a graph of loaded peers for Graphviz
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    /// Print the table without its heading
    #[arg(long)]
    no_headers: bool,
    /// Continue and print changes, each with its time (UTC)
    #[arg(short, long)]
    watch: bool,
    /// Tell by the exit code how the shown validators are: 0 all well, 1 something waits, such as a restart, 2
    /// something is wrong and a person has to act, or nothing could be checked
    #[arg(long, conflicts_with_all = ["watch", "dry_run"])]
    check: bool,
    /// Ask each pod what its stellar-core says now: connected members of its group, state and last ledger. It needs the
    /// right to get pods/proxy, which the ClusterRole edit has
    #[arg(long, conflicts_with_all = ["watch", "dry_run"])]
    live: bool,
    /// Print the next writes of the operator, and the reasons for waiting restarts
    #[arg(long, conflicts_with_all = ["watch", "output", "names", "selector"])]
    dry_run: bool,
    #[command(flatten)]
    source: ViewArgs,
    #[command(subcommand)]
    other: Option<OtherView>,
}

/// Other things to show than the loaded peers.
#[derive(Clone, Debug, clap::Subcommand)]
enum OtherView {
    /// Show how many validators can fail, and which validators depend on each other
    ///
    /// It judges by the quorum sets in the StellarNodes. Validators that it does not see, outside of the cluster or in
    /// other namespaces, count as voting where a quorum set needs them.
    Quorum(QuorumArgs),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Output {
    /// A table
    #[default]
    Table,
    /// A table with every column
    Wide,
    /// A JSON list
    Json,
    /// A YAML list
    Yaml,
    /// A graph for Graphviz
    Dot,
}

#[derive(Debug, thiserror::Error)]
pub enum PeersCommandError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    /// The account lacks the rights to read the necessary objects.
    #[error(
        "your account may not list {kinds} {place}: the ClusterRole view, with what the operator's manifests add to it, has these \
         rights; --namespace looks at one namespace only"
    )]
    Forbidden { kinds: String, place: String },
    #[error(
        "the CustomResourceDefinition {} is not installed in this cluster",
        crate::labels::CRD_NAME
    )]
    NotInstalled,
    /// Some objects could not be read in time.
    #[error("the API server has not listed everything within {} s: check it with kubectl, and repeat the command", SYNC_TIMEOUT.as_secs())]
    Incomplete,
    #[error("--selector cannot be applied")]
    Selector(#[source] ApiError),
    #[error("no validator of this name in the namespace: {names}")]
    NoSuch { names: String },
    /// JSON output failed: a bug in this program.
    #[error("the validators cannot be written as JSON")]
    Json(#[from] serde_json::Error),
    /// YAML output failed: a bug in this program.
    #[error("the validators cannot be written as YAML")]
    Yaml(#[from] serde_saphyr::SerializeError),
    #[error("the result cannot be written")]
    Write(#[from] io::Error),
}

impl PeersArgs {
    /// Prints to `out`; with `--watch`, until `out` is closed. The exit code is 0, or that of `--check`.
    pub async fn run(&self, out: &mut dyn Write) -> Result<ExitCode, PeersCommandError> {
        match self.look(out).await {
            // Exit code 1 would say that something waits.
            Err(error) if self.check => {
                tracing::error!("{}", error_chain::on_one_line(&error));
                Ok(ExitCode::from(WRONG))
            }
            result => result,
        }
    }

    async fn look(&self, out: &mut dyn Write) -> Result<ExitCode, PeersCommandError> {
        if let Some(OtherView::Quorum(args)) = &self.other {
            return args.run(out).await;
        }
        let counts = |what| match what {
            // Only `--dry-run` depends on budgets.
            OptionalKind::Budgets => self.dry_run,
            // The table depends on slots only where a restart is pending.
            OptionalKind::Slots => self.dry_run || self.source.operator_namespace.is_some(),
            OptionalKind::Namespaces | OptionalKind::Refusals => true,
        };
        let view = self.source.open(counts).await?;
        self.show(&view, out).await
    }

    async fn show(&self, view: &ClusterView<'_>, out: &mut dyn Write) -> Result<ExitCode, PeersCommandError> {
        let parts = view.plans().await;
        let unread_slots = || {
            for namespace in parts.iter().filter_map(|(part, _)| part.unread_slots.as_deref()) {
                tracing::warn!("{}", access::unread_slots_warning(namespace));
            }
        };
        if self.dry_run {
            unread_slots();
            out.write_all(dry_run::render(&parts).as_bytes())?;
            return Ok(ExitCode::SUCCESS);
        }
        if self.output == Output::Dot {
            if self.watch || self.live || !self.selection.is_all() {
                tracing::warn!(
                    "-o dot draws the loaded lists of all groups: --watch, --live, --selector and names are left out"
                );
            }
            out.write_all(dot::graph(&parts).as_bytes())?;
            let is_unreadable = parts
                .iter()
                .any(|(part, _)| !part.observed.snapshot.unreadable.is_empty());
            return Ok(self.code(&rows(&parts), is_unreadable));
        }
        let labelled = self.selection.list_label_matches(&view.client, &view.scope).await;
        let labelled = labelled.map_err(PeersCommandError::Selector)?;
        let mut rows = self.selection.filter(view.rows(&parts), labelled.as_ref());
        if self.live {
            live::fill_in(&view.client, &mut rows).await;
        }
        if rows.iter().any(|row| row.pending_restart.is_some()) {
            unread_slots();
            if !view.can_list_slots && self.source.operator_namespace.is_none() {
                tracing::warn!(
                    "{}",
                    access::skipped_kind_warning(OptionalKind::Slots, &view.slots_namespace)
                );
            }
        }
        budgets::warn_about_overlaps(&view.client, &rows).await;
        let mut table = Table::new(self.output == Output::Wide);
        table.timed = self.watch;
        table.live = self.live;
        self.print(&rows, &mut table, !self.no_headers, out)?;
        let unreadable = parts.iter().flat_map(|(part, _)| &part.observed.snapshot.unreadable);
        let is_shown = |node: &&NodeId| self.selection.includes(&node.namespace, &node.name, labelled.as_ref());
        let unreadable: Vec<&NodeId> = unreadable.filter(is_shown).collect();
        let missing = self.selection.missing_names(&rows, &unreadable);
        if !missing.is_empty() {
            let names = missing.join(", ");
            return Err(PeersCommandError::NoSuch { names });
        }
        if rows.is_empty() {
            tracing::warn!("no validators found");
        }
        if !unreadable.is_empty() {
            let names = unreadable
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ");
            tracing::warn!("these StellarNodes cannot be parsed, and their condition ConfigInvalid says why: {names}");
        }
        let code = self.code(&rows, !unreadable.is_empty());
        if self.watch {
            match self.follow(view, rows, labelled, table, out).await? {}
        }
        Ok(code)
    }

    fn code(&self, rows: &[Row], is_unreadable: bool) -> ExitCode {
        ExitCode::from(if self.check { exit_code(rows, is_unreadable) } else { 0 })
    }

    /// Prints changes until the output is closed.
    async fn follow(
        &self,
        view: &ClusterView<'_>,
        mut shown: Vec<Row>,
        mut labelled: Option<LabelMatches>,
        mut table: Table,
        out: &mut dyn Write,
    ) -> Result<Infallible, PeersCommandError> {
        loop {
            tokio::select! {
                () = view.caches.changed() => sleep(SETTLE).await,
                () = sleep(LOOK_AGAIN) => {}
            }
            // Without an answer the labels stay as they were.
            if let Ok(found) = self.selection.list_label_matches(&view.client, &view.scope).await {
                labelled = found;
            }
            let present = view.rows(&view.plans().await);
            let present = self.selection.filter(present, labelled.as_ref());
            let changed = rows::changes(&shown, &present);
            if !changed.is_empty() {
                self.print(&changed, &mut table, false, out)?;
            }
            shown = present;
        }
    }

    fn print(
        &self,
        rows: &[Row],
        table: &mut Table,
        heading: bool,
        out: &mut dyn Write,
    ) -> Result<(), PeersCommandError> {
        match self.output {
            Output::Table | Output::Wide | Output::Dot if rows.is_empty() => {}
            Output::Table | Output::Wide | Output::Dot => {
                out.write_all(table.render(rows, heading, clock::now()).as_bytes())?;
            }
            Output::Json => {
                serde_json::to_writer_pretty(&mut *out, rows)?;
                writeln!(out)?;
            }
            Output::Yaml => write!(out, "---\n{}", serde_saphyr::to_string(&rows)?)?,
        }
        out.flush()?;
        Ok(())
    }
}

/// The exit code of `--check`: that of the worst validator. Without any there is nothing that could be well.
fn exit_code(rows: &[Row], is_unreadable: bool) -> u8 {
    match rows.iter().map(|row| row.health).max() {
        _ if is_unreadable => WRONG,
        None | Some(Health::Wrong) => WRONG,
        Some(Health::Waits) => WAITS,
        Some(Health::Well) => 0,
    }
}
