//! Executes the plan of one cycle and logs the results.
//!
//! `order` has their order, and nothing is decided here. Before a validator goes down, the same function decides a
//! second time, on pods that were read just before.

mod pods;
mod user_managed;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kube::Client;
use kube::runtime::events::EventType;
use tokio::time::Instant;

use super::decide::{ListRemoval, ListWrite, Plan, RecordWrite, lists_with_outdated_settings, make_plan};
use super::order::{self, Write, run_concurrently};
use super::probing::ProbeResults;
use super::write_failures::{self, FailureKind, Subject, lines};
use super::{apply, identity_reports, maintenance, quorum_reports};
use crate::controller::ControllerConfig;
use crate::controller::apply::{ApplyError, StatusPatcher, recorder};
use crate::controller::model::options::Spacing;
use crate::controller::model::published_settings::PublishedSettings;
use crate::controller::model::snapshot::{Cause, ListId, PublishedList, Slot};
use crate::controller::model::template;
use crate::controller::observe::caches::Caches;
use crate::controller::observe::observed::Observed;
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::peering::groups;
use crate::controller::recovery::lagging;
use crate::controller::rollout::plan::{PlannedSlots, Step, VetoWrite};
use crate::controller::status::events::{EventReason, Events, Reporting};
use crate::controller::user_managed::{UserManagedWrite, restart_status};
use crate::labels;
use crate::ledger::to_text;
use crate::util::error_chain;
use crate::util::retry::Failures;

/// How long the other writes wait for the records.
const RECORDS_FIRST: Duration = Duration::from_millis(300);

/// Makes the writes of discovery.
pub struct Executor {
    pub(super) client: Client,
    pub(super) caches: Arc<Caches>,
    pub(super) config: ControllerConfig,
    pub(super) spacing: Spacing,
    pub(super) probe_results: Arc<ProbeResults>,
    /// The annotation of each list with the settings in `config`.
    settings: String,
}

impl std::fmt::Debug for Executor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Executor")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

impl Executor {
    pub fn new(client: Client, caches: Arc<Caches>, config: ControllerConfig) -> Self {
        Self::with_spacing(client, caches, config, Spacing::default())
    }

    pub(crate) fn with_spacing(
        client: Client,
        caches: Arc<Caches>,
        config: ControllerConfig,
        spacing: Spacing,
    ) -> Self {
        let settings = PublishedSettings {
            operator_namespace: config.own_namespace.clone(),
            options: config.options.clone(),
        };
        Self {
            client,
            caches,
            config,
            spacing,
            probe_results: Arc::default(),
            settings: settings.to_annotation_with(spacing),
        }
    }

    pub(super) fn events(&self) -> (Events, Reporting) {
        Events::new(recorder(self.client.clone()), Arc::clone(&self.caches))
    }

    pub(super) fn status_patcher(&self) -> StatusPatcher {
        StatusPatcher::new(self.client.clone())
    }
}

pub(super) struct Execution<'a> {
    pub(super) executor: &'a Executor,
    pub(super) events: &'a Events,
    pub(super) failures: &'a Failures,
    pub(super) plan: &'a Plan,
    /// What the plan was made from.
    pub(super) observed: &'a Observed,
}

impl Execution<'_> {
    pub(super) async fn run(&self) {
        let plan = self.plan;
        if plan.lists.is_empty() {
            tracing::debug!(lists = self.observed.snapshot.lists.len(), "peers unchanged");
        }
        let unpublished =
            lists_with_outdated_settings(&self.observed.snapshot, plan, &self.executor.settings).into_iter();
        let settings = unpublished.map(|(id, list)| self.publish(id, list));
        let (patience, write) = (tokio::time::sleep(RECORDS_FIRST).boxed(), |write| self.write(write));
        tokio::join!(
            order::execute(plan, patience, &write),
            run_concurrently(settings.collect()),
            Box::pin(self.upgrades())
        );
    }

    fn write<'w>(&'w self, write: Write<'w>) -> BoxFuture<'w, ()> {
        match write {
            Write::Record(record) => self.record(record).boxed(),
            Write::List(list) => self.list(list).boxed(),
            Write::Removal(removal) => self.removal(removal).boxed(),
            Write::Budget(step) => self.budget(step).boxed(),
            Write::Step(step) => self.step(step).boxed(),
            Write::Slots(network, slots) => self.slots(network, slots).boxed(),
            Write::Order(permit) => self.permit(permit).boxed(),
            Write::Reminder(node) => self.remind(node).boxed(),
            Write::Guest(write) => self.guest(write).boxed(),
            Write::Veto(write) => self.veto(write).boxed(),
            Write::Recall(stop) => self.stop_for_inspection(stop).boxed(),
        }
    }

    async fn record(&self, record: &RecordWrite) {
        if let Err(error) = apply::record(&self.executor.client, record).await {
            write_failures::log(self.failures, &error, Subject::Validator(&record.node), &lines::RECORD);
        }
    }

    async fn list(&self, write: &ListWrite) {
        let ListId { namespace, name } = &write.id;
        let config_map = format!("{namespace}/{name}");
        let seen = self.observed.snapshot.list(&write.id);
        let result = apply::list(&self.executor.client, write, seen, Some(&self.executor.settings)).await;
        let metrics = &self.executor.config.metrics;
        if let Err(error) = result {
            let subject = Subject::ConfigMap(&config_map);
            if write_failures::log(self.failures, &error, subject, &lines::LIST) != FailureKind::Conflict {
                metrics.list_written(false);
            }
            return;
        }
        metrics.list_written(true);
        if write.repair {
            tracing::info!(
                config_map,
                peers = write.peers,
                "another program changed the list of peers; it was put right"
            );
            let note = format!("another program changed ConfigMap {name}; it was put right");
            let reason = EventReason::PeersRepaired.as_str();
            for node in &write.members {
                self.events
                    .report(node, EventType::Warning, reason, "Repair", note.clone());
            }
        } else {
            tracing::info!(config_map, peers = write.peers, "list of peers written");
        }
    }

    async fn publish(&self, id: &ListId, list: &PublishedList) {
        if let Err(error) = apply::settings(&self.executor.client, id, list, &self.executor.settings).await {
            let config_map = format!("{}/{}", id.namespace, id.name);
            write_failures::log(self.failures, &error, Subject::ConfigMap(&config_map), &lines::SETTINGS);
        }
    }

    async fn removal(&self, removal: &ListRemoval) {
        let config_map = format!("{}/{}", removal.id.namespace, removal.id.name);
        match apply::remove_list(&self.executor.client, removal).await {
            Ok(()) => tracing::info!(config_map, "no validator refers to the list of peers any more; removed"),
            // Another ConfigMap of this name, or none.
            Err(error) if error.is_conflict() => {}
            Err(error) => {
                write_failures::log(self.failures, &error, Subject::ConfigMap(&config_map), &lines::REMOVAL);
            }
        }
    }

    async fn budget(&self, step: &BudgetStep) {
        let (BudgetStep::Write { id, .. } | BudgetStep::Remove { id, .. }) = step;
        let budget = format!("{}/{}", id.namespace, id.name);
        let build = |_: &str, evictions| self.plan.build_budget(&self.observed.snapshot, id, evictions);
        match apply::write_budget_with(&self.executor.client, step, build).await {
            Ok(()) => {
                if let Some(hold) = self.plan.rollout.drain_holds.get(id) {
                    tracing::info!(
                        budget,
                        check = hold.check,
                        "no eviction is allowed: {}",
                        hold.wait.reason()
                    );
                }
            }
            // A user's own budget of this name protects the validators as well.
            Err(error) if error.is_conflict() => {
                let error = &error as &dyn Error;
                tracing::debug!(
                    budget,
                    error,
                    "PodDisruptionBudget not written: it changed meanwhile, or has another owner"
                );
            }
            Err(error) => {
                write_failures::log(self.failures, &error, Subject::Budget(&budget), &lines::BUDGET);
            }
        }
    }

    async fn slots(&self, network: &str, write: &PlannedSlots) {
        let seen = self.observed.snapshot.slots.get(network);
        let Executor { client, config, .. } = self.executor;
        let record = self.plan.rollout.records.get(network);
        match apply::write_slots_with_record(client, &config.own_namespace, network, seen, write, record).await {
            Ok(()) => log_slots(seen.map_or(&[], |lease| &lease.slots), &write.slots),
            Err(error) => {
                let lease = labels::slots_lease_name(network);
                let lines = seen.map_or(&lines::FIRST_SLOTS, |_| &lines::SLOTS);
                write_failures::log(self.failures, &error, Subject::Lease(&lease), lines);
            }
        }
    }

    async fn veto(&self, VetoWrite { node, pod, veto }: &VetoWrite) {
        let annotations = serde_json::json!({ labels::VETO: veto.as_ref().map(to_text) });
        if let Err(error) = apply::annotate_pod(&self.executor.client, &node.namespace, pod, annotations).await {
            write_failures::log(self.failures, &error, Subject::Validator(node), &lines::VETO);
        }
    }

    async fn step(&self, step: &Step) {
        let client = &self.executor.client;
        let (node, result) = match step {
            Step::Restart(slot) | Step::ApplyTemplate(slot) => (&slot.node, self.take_down(step, slot).await),
            Step::GiveBack(slot) if slot.deletes_pod() => (&slot.node, self.keep_pod(slot).await),
            Step::GiveBack(slot) => (
                &slot.node,
                apply::give_back(client, &self.observed.snapshot, slot).await,
            ),
            Step::DeletePod {
                node,
                name,
                uid,
                resource_version,
            } => {
                let deleted = apply::delete_pod(client, &node.namespace, name, uid, resource_version);
                (node, deleted.await)
            }
        };
        if let Err(error) = result {
            if write_failures::log(self.failures, &error, Subject::Validator(node), &lines::STEP)
                == FailureKind::NewFailure
            {
                let note = format!(
                    "its restart could not be written and is tried again: {}",
                    error_chain::on_one_line(&error)
                );
                let reason = EventReason::RestartFailed.as_str();
                self.events.report(node, EventType::Warning, reason, "Restart", note);
            }
            return;
        }
        if let Step::Restart(slot) | Step::ApplyTemplate(slot) = step {
            let ListId { namespace, name } = &slot.group;
            let metrics = &self.executor.config.metrics;
            metrics.restarted(namespace, name, slot.cause.as_str());
        }
        let mut plans = self.plan.slots.values();
        if let Step::Restart(_) | Step::ApplyTemplate(_) = step
            && let Some(halts) = plans.find_map(|slots| slots.halting.get(node))
        {
            let reason = EventReason::NetworkHalts.as_str();
            tracing::warn!(validator = %node, reason, "rolling update: {halts}");
            self.events
                .report(node, EventType::Warning, reason, "Halt", halts.clone());
        }
        if let Some((reason, action, mut note)) = self.event_of(step) {
            if let Step::Restart(slot) | Step::ApplyTemplate(slot) = step
                && slot.voting
                && quorum_reports::is_group_unresponsive(self.observed, self.plan, slot)
            {
                note.push_str("; no sidecar tells which votes it hears, so only pods and specs decided");
            }
            let reason = reason.as_str();
            tracing::info!(validator = %node, reason, "rolling update: {note}");
            self.events.report(node, EventType::Normal, reason, action, note);
        } else {
            tracing::info!(validator = %node, "rolling update: its slot is given back, nothing was done in it");
        }
    }

    /// Takes the holder of a slot down if a second decision, on pods and a report read now, agrees. The caches may be
    /// old: while a watch is broken, a validator that went down still votes there.
    async fn take_down(&self, step: &Step, slot: &Slot) -> Result<(), ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;
        let groups = groups::form(&self.observed.snapshot, &config.options);
        let its = groups.iter().filter(|group| group.includes(&slot.group));
        let namespaces = its
            .map(|group| group.id.namespace.as_str())
            .chain([slot.node.namespace.as_str()])
            .collect();
        let now = self.observed.snapshot.now;
        // Before the pods are read: a blocked port makes this take seconds.
        let hearings = quorum_reports::refresh_group(self.observed, self.plan, slot).await;
        let seen = caches.observe_with_fresh_pods(client, &namespaces, now).await?;
        let mut seen = self.observed.with_objects_from(seen);
        seen.quorum_reports = Some(hearings.into());
        self.executor.probe_results.mark_reachable_pods(&mut seen.snapshot);
        if !identity_reports::confirm_recorded_statuses(&seen, slot, &namespaces).await {
            return Err(ApplyError::Outdated);
        }
        let asked = Instant::now();
        let has_answered = maintenance::refresh_report(&mut seen, &slot.uid).await;
        let decided = make_plan(&seen, &config.options);
        if !decided.slots.values().any(|slots| slots.steps.contains(step)) {
            return Err(ApplyError::Outdated);
        }
        if slot.deletes_pod() {
            return self.delete_pod(&seen, slot).await;
        }
        let write = Box::pin(self.restart(slot));
        if !has_answered || !decided.organisations.reporters.contains(&slot.node) {
            return write.await;
        }
        maintenance::while_report_is_fresh(asked, write)
            .await
            .unwrap_or(Err(ApplyError::Outdated))
    }

    async fn restart(&self, slot: &Slot) -> Result<(), ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;
        if slot.cause != Cause::SpecChanged {
            return apply::restart(client, &self.observed.snapshot, self.plan, slot).await;
        }
        if let Some((validator, guest)) = self.observed.find_user_managed(&slot.uid) {
            return apply::patch_user_managed(
                client,
                &UserManagedWrite::restart(validator, guest).ok_or(ApplyError::Outdated)?,
            )
            .await;
        }
        let node = caches.cached_node(&slot.node).ok_or(ApplyError::Outdated)?;
        let node = node.as_node().map_err(|_| ApplyError::Outdated)?;
        apply::roll_out(client, &self.observed.snapshot, slot, node, &config.settings).await
    }

    /// Reason, action and note of the Event for a step that took a pod down. The actions differ, because Events with
    /// the same one within minutes show only the first note.
    fn event_of(&self, step: &Step) -> Option<(EventReason, &'static str, String)> {
        let (action, note) = match step {
            Step::GiveBack(_) => return None,
            Step::DeletePod { name, .. } => {
                let note = format!("pod {name} is not Ready and is replaced for its new template");
                return Some((EventReason::PodDeleted, "DeletePod", note));
            }
            Step::Restart(slot) if self.plan.recovery.lagging.contains_key(&slot.node) => (
                "RestartForCheckpoint",
                format!(
                    "{}: restarting it to fetch the last checkpoint",
                    lagging::RESTART_MESSAGE
                ),
            ),
            Step::Restart(slot) if slot.cause == Cause::NotLinked => (
                "RestartForLinks",
                "its group is not connected: restarting it to load the present addresses".to_owned(),
            ),
            Step::Restart(slot) if self.is_following(&slot.node) => (
                "RestartForQuorumSet",
                "it has caught up: restarting it with its own quorum set".to_owned(),
            ),
            Step::Restart(_) => (
                "RestartForPeers",
                "the members of its group changed: restarting it to load the list".to_owned(),
            ),
            Step::ApplyTemplate(slot) if slot.deletes_pod() => {
                let (holder, _) = self.observed.find_user_managed(&slot.uid)?;
                (
                    "RestartForSpec",
                    format!("{}: deleting its pod", restart_status::describe_cause(holder)),
                )
            }
            Step::ApplyTemplate(slot) => {
                let mut validators = self.observed.snapshot.validators.iter();
                let holder = validators.find(|validator| validator.uid == slot.uid)?;
                let note = format!("{}: rolling out the new pod template", template::reason(holder));
                ("RestartForSpec", note)
            }
        };
        Some((EventReason::Restarting, action, note))
    }
}

fn log_slots(before: &[Slot], after: &[Slot]) {
    let is_in = |slots: &[Slot], slot: &Slot| slots.iter().any(|other| other.uid == slot.uid);
    for slot in after.iter().filter(|slot| !is_in(before, slot)) {
        tracing::info!(validator = %slot.node, cause = slot.cause.as_str(), "rolling update: its slot begins");
    }
    for slot in before.iter().filter(|slot| !is_in(after, slot)) {
        tracing::info!(validator = %slot.node, cause = slot.cause.as_str(), "rolling update: its slot is over");
    }
}
