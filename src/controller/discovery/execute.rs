//! Carries out the plan of a discovery cycle, and reports the results in logs, metrics and Events.
//!
//! [`order`] sequences the writes and [`apply`] makes the API calls. A failed write is not retried here, because the
//! next cycle plans it again. Restarts get an extra safety check: just before a validator is taken down, its group's
//! pods are read from the API server and the plan is computed a second time.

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

use super::apply::quorum_set_restart;
use super::decide::{ListRemoval, ListWrite, Plan, RecordWrite, lists_with_outdated_settings, make_plan};
use super::order::{self, Write, run_concurrently};
use super::probing::ProbeResults;
use super::write_failures::{self, FailureKind, Subject, lines};
use super::{apply, diagnostics, identity_reports, maintenance, quorum_reports};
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
use crate::controller::recovery::{hangs, lagging};
use crate::controller::rollout::plan::{PlannedSlots, Step, VetoWrite};
use crate::controller::status::events::{EventReason, Events, Reporting};
use crate::controller::user_managed::{UserManagedWrite, restart_status};
use crate::labels;
use crate::ledger::to_text;
use crate::peers::NodeId;
use crate::util::error_chain;
use crate::util::retry::Failures;

/// How long the other writes wait for the membership records (annotations on the StatefulSets) to be written.
const RECORDS_TIMEOUT: Duration = Duration::from_millis(300);

/// The client, caches and configuration that the discovery loop runs with.
pub struct Executor {
    pub(super) client: Client,
    pub(super) caches: Arc<Caches>,
    pub(super) config: ControllerConfig,
    /// The number of ledgers between spec rollouts to two validators of an organisation.
    pub(super) spacing: Spacing,
    pub(super) probe_results: Arc<ProbeResults>,
    /// The serialised settings that are published as an annotation on each peer list.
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

/// The execution of a single plan.
pub(super) struct Execution<'a> {
    pub(super) executor: &'a Executor,
    pub(super) events: &'a Events,
    pub(super) failures: &'a Failures,
    pub(super) plan: &'a Plan,
    /// The state on which the plan is based.
    pub(super) observed: &'a Observed,
}

impl Execution<'_> {
    pub(super) async fn run(&self) {
        let plan = self.plan;
        if plan.lists.is_empty() {
            tracing::debug!(lists = self.observed.snapshot.lists.len(), "peers unchanged");
        }

        let settings_writes = lists_with_outdated_settings(&self.observed.snapshot, plan, &self.executor.settings)
            .into_iter()
            .map(|(id, list)| self.publish_settings(id, list));
        let records_timeout = tokio::time::sleep(RECORDS_TIMEOUT).boxed();
        let writer = |write| self.dispatch(write);

        tokio::join!(
            order::execute(plan, records_timeout, &writer),
            run_concurrently(settings_writes.collect()),
            Box::pin(self.write_upgrades())
        );
    }

    /// Performs one write. [`Write`] has released variant names; the method in each arm says what the variant does.
    fn dispatch<'w>(&'w self, write: Write<'w>) -> BoxFuture<'w, ()> {
        match write {
            Write::Record(record) => self.write_record(record).boxed(),
            Write::List(list) => self.write_peer_list(list).boxed(),
            Write::Removal(removal) => self.delete_peer_list(removal).boxed(),
            Write::Budget(step) => self.write_budget(step).boxed(),
            Write::Step(step) => self.run_rollout_step(step).boxed(),
            Write::Slots(network, slots) => self.write_slots(network, slots).boxed(),
            Write::Order(start_permit) => self.write_start_permit(start_permit).boxed(),
            Write::Reminder(node) => self.remind_pod(node).boxed(),
            Write::Guest(patch) => self.patch_user_managed(patch).boxed(),
            Write::Veto(write) => self.write_veto(write).boxed(),
            Write::Recall(stop) => self.stop_for_inspection(stop).boxed(),
        }
    }

    async fn write_record(&self, record: &RecordWrite) {
        if let Err(error) = apply::record(&self.executor.client, record).await {
            write_failures::log(self.failures, &error, Subject::Validator(&record.node), &lines::RECORD);
        }
    }

    async fn write_peer_list(&self, write: &ListWrite) {
        let ListId { namespace, name } = &write.id;
        let config_map = format!("{namespace}/{name}");
        let stored = self.observed.snapshot.list(&write.id);
        let result = apply::list(&self.executor.client, write, stored, Some(&self.executor.settings)).await;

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
                "another program changed the peer list; the change was reverted"
            );
            let message = format!("another program changed ConfigMap {name}; the operator restored the peer list");
            let reason = EventReason::PeersRepaired.as_str();
            for node in &write.members {
                self.events
                    .report(node, EventType::Warning, reason, "Repair", message.clone());
            }
        } else {
            tracing::info!(config_map, peers = write.peers, "peer list written");
        }
    }

    async fn publish_settings(&self, id: &ListId, list: &PublishedList) {
        if let Err(error) = apply::settings(&self.executor.client, id, list, &self.executor.settings).await {
            let config_map = format!("{}/{}", id.namespace, id.name);
            write_failures::log(self.failures, &error, Subject::ConfigMap(&config_map), &lines::SETTINGS);
        }
    }

    async fn delete_peer_list(&self, removal: &ListRemoval) {
        let config_map = format!("{}/{}", removal.id.namespace, removal.id.name);
        match apply::remove_list(&self.executor.client, removal).await {
            Ok(()) => tracing::info!(
                config_map,
                "deleted the peer list because no validator uses it any more"
            ),
            // The ConfigMap has already been deleted or replaced.
            Err(error) if error.is_conflict() => {}
            Err(error) => {
                write_failures::log(self.failures, &error, Subject::ConfigMap(&config_map), &lines::REMOVAL);
            }
        }
    }

    async fn write_budget(&self, step: &BudgetStep) {
        let (BudgetStep::Write { id, .. } | BudgetStep::Remove { id, .. }) = step;
        let budget = format!("{}/{}", id.namespace, id.name);
        let result = apply::write_budget_with(&self.executor.client, step, |_, evictions| {
            self.plan.build_budget(&self.observed.snapshot, id, evictions)
        })
        .await;

        match result {
            Ok(()) => {
                if let Some(hold) = self.plan.rollout.drain_holds.get(id) {
                    tracing::info!(
                        budget,
                        check = hold.check,
                        "the PodDisruptionBudget allows no validator to be evicted: {}",
                        hold.wait.reason()
                    );
                }
            }
            // This is not a failure. Either the next cycle sees the changed budget, or the user has created a budget
            // with this name, which also protects the validators.
            Err(error) if error.is_conflict() => {
                let error = &error as &dyn Error;
                tracing::debug!(
                    budget,
                    error,
                    "PodDisruptionBudget not written: it changed concurrently, or has another owner"
                );
            }
            Err(error) => {
                write_failures::log(self.failures, &error, Subject::Budget(&budget), &lines::BUDGET);
            }
        }
    }

    async fn write_slots(&self, network: &str, write: &PlannedSlots) {
        let stored = self.observed.snapshot.slots.get(network);
        let Executor { client, config, .. } = self.executor;
        let record = self.plan.rollout.records.get(network);

        match apply::write_slots_with_record(client, &config.own_namespace, network, stored, write, record).await {
            Ok(()) => log_slot_changes(stored.map_or(&[], |lease| &lease.slots), &write.slots),
            Err(error) => {
                let lease = labels::slots_lease_name(network);
                let log_lines = if stored.is_some() {
                    &lines::SLOTS
                } else {
                    &lines::FIRST_SLOTS
                };
                write_failures::log(self.failures, &error, Subject::Lease(&lease), log_lines);
            }
        }
    }

    /// Sets or clears a pod's veto annotation, which says why quorum reports block the pod's restart.
    async fn write_veto(&self, VetoWrite { node, pod, veto }: &VetoWrite) {
        let annotations = serde_json::json!({ labels::VETO: veto.as_ref().map(to_text) });
        if let Err(error) = apply::annotate_pod(&self.executor.client, &node.namespace, pod, annotations).await {
            write_failures::log(self.failures, &error, Subject::Validator(node), &lines::VETO);
        }
    }

    async fn run_rollout_step(&self, step: &Step) {
        let client = &self.executor.client;
        let (node, result) = match step {
            Step::Restart(slot) | Step::ApplyTemplate(slot) => (&slot.node, self.take_down(step, slot).await),
            Step::GiveBack(slot) if slot.deletes_pod() => (&slot.node, self.give_back_user_managed_slot(slot).await),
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

        match result {
            Ok(()) => self.report_completed_step(node, step),
            Err(error) => self.report_failed_step(node, &error),
        }
    }

    fn report_failed_step(&self, node: &NodeId, error: &ApplyError) {
        let kind = write_failures::log(self.failures, error, Subject::Validator(node), &lines::STEP);
        if kind != FailureKind::NewFailure {
            return;
        }

        let message = format!(
            "failed to restart the validator; the operator will retry: {}",
            error_chain::on_one_line(error)
        );
        let reason = EventReason::RestartFailed.as_str();
        self.events.report(node, EventType::Warning, reason, "Restart", message);
    }

    fn report_completed_step(&self, node: &NodeId, step: &Step) {
        if let Step::Restart(slot) | Step::ApplyTemplate(slot) = step {
            let ListId { namespace, name } = &slot.group;
            let metrics = &self.executor.config.metrics;
            metrics.restarted(namespace, name, slot.cause.as_str());

            self.warn_if_restart_halts_network(node);
        }

        let Some(StepEvent {
            reason,
            action,
            mut message,
        }) = self.describe_step(step)
        else {
            tracing::info!(
                validator = %node,
                "rolling update: the validator released its restart slot without restarting"
            );
            return;
        };
        if let Step::Restart(slot) | Step::ApplyTemplate(slot) = step
            && slot.voting
            && quorum_reports::is_group_unresponsive(self.observed, self.plan, slot)
        {
            message.push_str(
                "; no pod of the group told the operator which validators are voting, so the quorum was checked \
                 against pod readiness and the specs instead",
            );
        }

        let reason = reason.as_str();
        tracing::info!(validator = %node, reason, "rolling update: {message}");
        self.events.report(node, EventType::Normal, reason, action, message);
    }

    fn warn_if_restart_halts_network(&self, node: &NodeId) {
        if let Some(warning) = self.plan.slots.values().find_map(|slots| slots.halting.get(node)) {
            let reason = EventReason::NetworkHalts.as_str();
            tracing::warn!(validator = %node, reason, "rolling update: {warning}");
            self.events
                .report(node, EventType::Warning, reason, "Halt", warning.clone());
        }
    }

    /// Restarts the holder of `slot`, provided that a plan based on fresh pods and reports still contains `step`.
    ///
    /// The caches alone are not enough: while a watch is broken, a validator that went down still appears to vote.
    async fn take_down(&self, step: &Step, slot: &Slot) -> Result<(), ApplyError> {
        let mut fresh = self.observe_group_again(slot).await?;

        // The holder's maintenance report shows whether its organisation's validators in other clusters are voting.
        let requested_at = Instant::now();
        let has_maintenance_report = maintenance::refresh_report(&mut fresh, &slot.uid).await;
        let fresh_plan = make_plan(&fresh, &self.executor.config.options);
        if !fresh_plan.slots.values().any(|slots| slots.steps.contains(step)) {
            return Err(ApplyError::Outdated);
        }

        if slot.deletes_pod() {
            return self.delete_user_managed_pod(&fresh, slot).await;
        }

        // If the plan relies on the maintenance report, abandon the restart once the report is too old. A late restart
        // could overlap with that of a validator in another cluster.
        let write = Box::pin(self.restart(slot));
        let has_remote_org_members = fresh_plan.organisations.reporters.contains(&slot.node);
        let depends_on_report = has_maintenance_report && has_remote_org_members;
        if !depends_on_report {
            return write.await;
        }
        maintenance::while_report_is_fresh(requested_at, write)
            .await
            .unwrap_or(Err(ApplyError::Outdated))
    }

    /// Returns this cycle's state with fresh pods and quorum reports for the group of `slot`.
    ///
    /// Fails if a user-managed node no longer matches the status recorded on its StatefulSet, which planning relies on.
    async fn observe_group_again(&self, slot: &Slot) -> Result<Observed, ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;

        // A group can span namespaces, and the pods of all of them are read again.
        let groups = groups::form(&self.observed.snapshot, &config.options);
        let namespaces = groups
            .iter()
            .filter(|group| group.includes(&slot.group))
            .map(|group| group.id.namespace.as_str())
            .chain([slot.node.namespace.as_str()])
            .collect();
        let now = self.observed.snapshot.now;

        // Polling takes seconds if a port is blocked, so the pods are read afterwards to keep them fresh.
        let quorum_reports = quorum_reports::refresh_group(self.observed, self.plan, slot).await;
        let objects = caches.observe_with_fresh_pods(client, &namespaces, now).await?;
        let mut fresh = self.observed.with_objects_from(objects);
        fresh.quorum_reports = Some(quorum_reports.into());
        self.executor.probe_results.mark_reachable_pods(&mut fresh.snapshot);

        // A stellar-core that was hanging may have recovered, and then needs no restart.
        diagnostics::refresh_hang(&mut fresh, &slot.node).await;

        if !identity_reports::confirm_recorded_statuses(&fresh, slot, &namespaces).await {
            return Err(ApplyError::Outdated);
        }

        Ok(fresh)
    }

    /// Restarts the holder of `slot` by updating its StatefulSet.
    async fn restart(&self, slot: &Slot) -> Result<(), ApplyError> {
        let Executor {
            client, caches, config, ..
        } = self.executor;

        // If both a new generated quorum set and a spec change are waiting, the set gets a restart of its own first.
        if self.observed.roster.get(&slot.node).loads_only_quorum_set(slot.cause) {
            return Box::pin(quorum_set_restart::restart(
                client,
                &self.observed.snapshot,
                self.plan,
                slot,
            ))
            .await;
        }
        if slot.cause != Cause::SpecChanged {
            return apply::restart(client, &self.observed.snapshot, self.plan, slot).await;
        }

        if let Some((validator, user_managed)) = self.observed.find_user_managed(&slot.uid) {
            let write = UserManagedWrite::restart(validator, user_managed).ok_or(ApplyError::Outdated)?;
            return apply::patch_user_managed(client, &write).await;
        }

        let node = caches.cached_node(&slot.node).ok_or(ApplyError::Outdated)?;
        let node = node.as_node().map_err(|_| ApplyError::Outdated)?;
        apply::roll_out(client, &self.observed.snapshot, slot, node, &config.settings).await
    }

    /// Returns the Event for a step that took a pod down.
    fn describe_step(&self, step: &Step) -> Option<StepEvent> {
        let (action, message) = match step {
            Step::GiveBack(_) => return None,
            Step::DeletePod { name, .. } => {
                let message = format!("pod {name} is not Ready, so it was deleted to apply the new template");
                return Some(StepEvent {
                    reason: EventReason::PodDeleted,
                    action: "DeletePod",
                    message,
                });
            }
            Step::Restart(slot) if self.plan.recovery.hang_restart(&slot.node).is_some() => {
                ("RestartForHang", format!("{}: restarting the validator", hangs::CAUSE))
            }
            Step::Restart(slot) if self.plan.recovery.lagging.contains_key(&slot.node) => (
                "RestartForCheckpoint",
                format!(
                    "{}: restarting the validator to fetch the last checkpoint",
                    lagging::RESTART_MESSAGE
                ),
            ),
            Step::Restart(slot) if slot.cause == Cause::NotLinked => (
                "RestartForLinks",
                "the group's validators are not all connected: restarting this validator to load the current peer \
                 addresses"
                    .to_owned(),
            ),
            Step::Restart(slot) if self.is_following(&slot.node) => (
                "RestartForQuorumSet",
                "the validator has caught up after a recovery: restarting it with its normal quorum set".to_owned(),
            ),
            Step::Restart(slot) if self.observed.roster.get(&slot.node).loads_only_quorum_set(slot.cause) => (
                "RestartForQuorumSet",
                "the group has a new quorum set: restarting the validator to load that set before applying the spec \
                 change"
                    .to_owned(),
            ),
            Step::Restart(_) => (
                "RestartForPeers",
                "the members of the group changed: restarting the validator to load the new peer list".to_owned(),
            ),
            Step::ApplyTemplate(slot) if slot.deletes_pod() => {
                let (holder, _) = self.observed.find_user_managed(&slot.uid)?;
                (
                    "RestartForSpec",
                    format!("{}: deleting the pod", restart_status::describe_cause(holder)),
                )
            }
            Step::ApplyTemplate(slot) => {
                let mut validators = self.observed.snapshot.validators.iter();
                let holder = validators.find(|validator| validator.uid == slot.uid)?;
                let message = format!("{}: rolling out the new pod template", template::reason(holder));
                ("RestartForSpec", message)
            }
        };

        Some(StepEvent {
            reason: EventReason::Restarting,
            action,
            message,
        })
    }
}

struct StepEvent {
    reason: EventReason,
    /// Names the cause, because Events with the same action within minutes are merged under the first message.
    action: &'static str,
    message: String,
}

fn has_holder(slots: &[Slot], uid: &str) -> bool {
    slots.iter().any(|slot| slot.uid == uid)
}

fn log_slot_changes(before: &[Slot], after: &[Slot]) {
    for slot in after.iter().filter(|slot| !has_holder(before, &slot.uid)) {
        tracing::info!(validator = %slot.node, cause = slot.cause.as_str(), "rolling update: restart slot granted");
    }
    for slot in before.iter().filter(|slot| !has_holder(after, &slot.uid)) {
        tracing::info!(validator = %slot.node, cause = slot.cause.as_str(), "rolling update: restart slot released");
    }
}
