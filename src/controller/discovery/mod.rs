//! The discovery loop: each cycle observes, decides, applies and reports.
//!
//! The loop never blocks the StellarNode controller, and survives an error or a panic of a cycle. `decide` makes the
//! plan of a cycle and `execute` carries it out; this file only calls them.

pub mod apply;
mod backup;
mod confine;
pub mod decide;
#[cfg(test)]
mod decide_tests;
mod diagnostics;
mod execute;
pub mod group_metrics;
mod horizon_rpc;
mod identity_reports;
mod ledger_progress;
mod ledger_reports;
mod maintenance;
mod node_metrics;
#[doc(hidden)]
pub mod order;
mod probing;
mod problems;
mod quorum_reports;
mod rollouts;
pub(crate) mod shared_seeds;
mod sidecars;
mod starting;
mod voting;
mod write_failures;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use kube::runtime::events::EventType;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::Instrument as _;

use super::model::scope::ScopePart;
use super::model::severity::Severity;
use super::model::snapshot::Snapshot;
use super::model::times::is_past;
use super::observe::observed::Observed;
use super::observe::volumes::VolumeReader;
use super::status::events::Events;
use super::status::writer::{CompleteReports, StatusWriter};
use super::user_managed::{UserManagedPlan, condition};
use crate::labels;
use crate::peers::NodeId;
use crate::util::clock;
use crate::util::retry::{Failures, INITIAL_RETRY_DELAY, retry_after};
use crate::util::survive::survive;
use decide::{make_plan, pvc_namespaces};
use execute::Execution;
pub use execute::Executor;
use probing::Target;
use sidecars::Scheduler;

#[doc(hidden)]
pub use crate::aliases::controller_discovery::*;

/// Runs the loop. Returns only after a panic in one of its tasks; the caller then restarts all of them.
pub async fn run(executor: Executor) {
    let (events, reporting) = executor.events();
    let (decided, reports) = watch::channel(CompleteReports::default());
    let caches = Arc::clone(&executor.caches);
    let writer = StatusWriter::new(executor.status_patcher(), caches, events.clone());
    // Their drop ends these tasks with the loop.
    let mut reporters = JoinSet::new();
    reporters.spawn(writer.write_each(reports, Arc::clone));
    reporters.spawn(reporting.run());
    let (probed, targets) = watch::channel(Vec::new());
    let caches = Arc::clone(&executor.caches);
    let changed = move || caches.decide_again();
    if let Some(interval) = executor.config.options.probe_interval() {
        reporters.spawn(probing::run(
            Arc::clone(&executor.probe_results),
            targets,
            interval,
            changed.clone(),
        ));
    }
    let parts = executor.config.scope.parts();
    let (caught_up, awaited) = watch::channel(parts.iter().map(name_of).collect());
    let outputs = Outputs {
        awaited,
        ledgers: Scheduler::spawn(&mut reporters, changed.clone()),
        maintenance: Scheduler::spawn(&mut reporters, changed.clone()),
        introductions: Scheduler::spawn(&mut reporters, changed.clone()),
        hearings: Scheduler::spawn(&mut reporters, changed.clone()),
        checkups: Scheduler::spawn(&mut reporters, changed),
        events,
        decided,
        probed,
    };
    tokio::select! {
        () = run_cycles(&executor, &outputs) => {}
        () = catch_up(&executor, &parts, &caught_up) => {}
        Some(ended) = reporters.join_next() => tracing::error!(?ended, "a part of discovery ended"),
    }
}

/// Stands for all namespaces where one watch covers them.
const ALL_NAMESPACES: &str = "*";

fn name_of(part: &ScopePart) -> String {
    part.name().unwrap_or(ALL_NAMESPACES).to_owned()
}

/// Takes each namespace out of `awaited` once its caches are up to date. It never returns.
async fn catch_up(executor: &Executor, parts: &[ScopePart], awaited: &watch::Sender<BTreeSet<String>>) {
    let Executor { caches, config, .. } = executor;
    config.metrics.set_awaited_namespaces(&awaited.borrow());
    let each = parts.iter().map(async |part| {
        caches.catch_up(part, &executor.client).await;
        awaited.send_modify(|names| _ = names.remove(&name_of(part)));
        config.metrics.set_awaited_namespaces(&awaited.borrow());
        caches.decide_again();
    });
    futures::future::join_all(each.collect::<Vec<_>>()).await;
    std::future::pending::<()>().await;
}

async fn run_cycles(executor: &Executor, outputs: &Outputs) {
    let (parts, mut awaited) = (executor.config.scope.parts().len(), outputs.awaited.clone());
    // The sender outlives this function.
    let _ = awaited.wait_for(|awaited| awaited.len() < parts).await.is_ok();
    let interval = Duration::from_secs(executor.config.options.discovery_interval_secs);
    let mut logged = Logged::default();
    let mut volumes = VolumeReader::default();
    let mut failed: u32 = 0;
    loop {
        let now = clock::now();
        let span = tracing::info_span!("discovery");
        let begin = Instant::now();
        let cycle = survive(run_cycle(executor, now, &mut volumes, &mut logged, outputs))
            .instrument(span)
            .await;
        let failures = &logged.failures;
        let done = cycle.is_some() && !failures.has_failure() && !failures.has_lasting_conflict();
        executor.config.metrics.discovered(begin.elapsed(), done);
        failed = if cycle.is_none() || failures.has_failure() {
            failed.saturating_add(1)
        } else {
            0
        };
        let pause = match cycle {
            Some(_) if failed > 0 => retry_after(failed).min(interval),
            Some(_) if failures.has_conflict() => INITIAL_RETRY_DELAY.min(interval),
            Some(Some(time)) => until(now, time).min(interval),
            Some(None) => interval,
            None => {
                tracing::error!(
                    "a discovery cycle panicked; nothing was removed, and the next cycle starts from the caches"
                );
                retry_after(failed)
            }
        };
        tokio::select! {
            () = executor.caches.changed() => tokio::time::sleep(executor.config.options.settle).await,
            () = tokio::time::sleep(pause) => {}
        }
    }
}

/// How long the reports of a cycle wait for its writes. An operator that is stopped again and again would otherwise
/// write reports only.
const WRITES_FIRST: Duration = Duration::from_secs(1);

/// Runs one cycle. Returns when something may change without an event.
async fn run_cycle(
    executor: &Executor,
    now: Timestamp,
    volumes: &mut VolumeReader,
    logged: &mut Logged,
    outputs: &Outputs,
) -> Option<Timestamp> {
    let observed = observe(executor, now, volumes, outputs);
    log_observed(&observed.snapshot, logged);
    let mut plan = make_plan(&observed, &executor.config.options);
    outputs.maintenance.set_targets(maintenance::targets(&observed, &plan));
    outputs.hearings.set_targets(quorum_reports::targets(&observed, &plan));
    let reports = Arc::new(plan.take_reports(&observed));
    let (metrics, nodes) = (&executor.config.metrics, executor.caches.nodes());
    let slots = observed.snapshot.slots.values().map(|lease| lease.slots.len()).sum();
    metrics.groups(std::mem::take(&mut plan.group_metrics), slots);
    let owners = nodes.clone();
    metrics.set_pvcs(move || node_metrics::pvc_names(&owners));
    let guests = node_metrics::count_user_managed_conditions(&plan.user_managed);
    metrics.nodes(move || {
        node_metrics::count_conditions(&nodes)
            .into_iter()
            .chain(guests)
            .collect()
    });
    report_guests(&plan.user_managed, now, logged, &outputs.events);
    logged.failures.start_cycle();
    let execution = Execution {
        executor,
        events: &outputs.events,
        failures: &logged.failures,
        plan: &plan,
        observed: &observed,
    };
    let mut writes = pin!(execution.run());
    let done = tokio::time::timeout(WRITES_FIRST, &mut writes).await.is_ok();
    outputs.decided.send_replace(reports);
    if !done {
        writes.await;
    }
    plan.wake
}

/// Reads the caches and the latest answers, and tells the tasks that ask what to ask next.
fn observe(executor: &Executor, now: Timestamp, claims: &mut VolumeReader, outputs: &Outputs) -> Observed {
    let (caches, options) = (&executor.caches, &executor.config.options);
    // Before the caches: a namespace that catches up meanwhile may be old in what they say.
    let awaited = outputs.awaited.borrow().clone();
    let mut observed = caches.observe(now);
    observed.unsynced_namespaces = awaited;
    observed.spacing = executor.spacing;
    observed.record_responses(
        &outputs.ledgers.results(),
        &outputs.maintenance.results(),
        &outputs.introductions.results(),
    );
    outputs.introductions.set_targets(identity_reports::targets(&observed));
    observed.quorum_reports = Some(outputs.hearings.results());
    observed.diagnostics = outputs.checkups.results();
    outputs
        .checkups
        .set_targets(diagnostics::targets(observed.nodes_to_diagnose()));
    if options.probe_interval().is_some() {
        executor.probe_results.mark_reachable_pods(&mut observed.snapshot);
        observed.probes = Some(
            executor
                .probe_results
                .findings(&observed.snapshot, |id| caches.guarded(id)),
        );
        outputs.probed.send_replace(probing::targets(&observed.snapshot));
    }
    outputs.ledgers.set_targets(ledger_reports::targets(&observed));
    let volumes = claims.follow(&pvc_namespaces(&observed, options), &executor.client, caches);
    Observed { volumes, ..observed }
}

/// Where the loop sends Events and what it reports to each validator.
struct Outputs {
    /// The namespaces whose caches have not caught up since this replica began to lead.
    awaited: watch::Receiver<BTreeSet<String>>,
    events: Events,
    decided: watch::Sender<CompleteReports>,
    /// The stellar-cores to ask whether they answer.
    probed: watch::Sender<Vec<Target>>,
    ledgers: Scheduler<ledger_reports::LedgerPoller>,
    maintenance: Scheduler<maintenance::MaintenancePoller>,
    introductions: Scheduler<identity_reports::IdentityPoller>,
    hearings: Scheduler<quorum_reports::QuorumReportPoller>,
    checkups: Scheduler<diagnostics::DiagnosticsPoller>,
}

fn until(now: Timestamp, time: Timestamp) -> Duration {
    // A little later, so that the waits that end at `time` are over.
    Duration::try_from(time.duration_since(now)).unwrap_or_default() + Duration::from_millis(20)
}

/// Problems that are in the log already.
#[derive(Debug, Default)]
struct Logged {
    failures: Failures,
    unreadable: BTreeSet<NodeId>,
    leases: BTreeSet<String>,
    /// The reason of the last Event on each guest, and its time.
    guests: BTreeMap<NodeId, (&'static str, Timestamp)>,
}

/// Kubernetes keeps an Event for an hour, and a guest has no status. So a warning that lasts is repeated.
const WARN_AGAIN: Duration = Duration::from_secs(1800);

/// Gives a guest an Event when it begins to need a person, and when it is fine.
fn report_guests(plan: &UserManagedPlan, now: Timestamp, logged: &mut Logged, events: &Events) {
    logged.guests.retain(|id, _| plan.statuses.contains_key(id));
    for (id, (new, _)) in &plan.statuses {
        let told = logged.guests.get(id).filter(|(reason, _)| *reason == new.reason);
        let kind = match new.severity {
            Severity::Healthy if told.is_none() => EventType::Normal,
            Severity::NeedsUser if told.is_none_or(|(_, at)| is_past(*at, WARN_AGAIN, now)) => {
                tracing::warn!(validator = %id, reason = new.reason, "{}", new.message);
                EventType::Warning
            }
            _ => continue,
        };
        events.report_on_user_managed(id, kind, new.reason, condition::CONDITION, &new.message);
        logged.guests.insert(id.clone(), (new.reason, now));
    }
}

fn log_observed(snapshot: &Snapshot, logged: &mut Logged) {
    for validator in &snapshot.validators {
        if !validator.is_wanted() {
            tracing::debug!(validator = %validator.id, "skipped: suspended, scaled to 0 or being deleted");
        }
    }
    let broken = snapshot.slots.iter().filter(|(_, lease)| !lease.readable);
    let leases: BTreeSet<String> = broken.map(|(network, _)| labels::slots_lease_name(network)).collect();
    for lease in leases.difference(&logged.leases) {
        tracing::warn!(
            lease,
            "the Lease of the slots cannot be read; no validator gets a slot until it is deleted"
        );
    }
    for node in snapshot.unreadable.difference(&logged.unreadable) {
        tracing::warn!(node = %node, "StellarNode cannot be parsed; what is known of it stays as it is");
    }
    logged.unreadable.clone_from(&snapshot.unreadable);
    logged.leases = leases;
}
