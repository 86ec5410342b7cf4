//! Executes what a plan does to pods: orders, stops, and the upgrades that they vote for.

use serde_json::json;

use super::{Execution, run_concurrently};
use crate::controller::apply::ApplyError;
use crate::controller::discovery::apply;
use crate::controller::discovery::write_failures::{self, LogLines, Subject, lines};
use crate::controller::model::ledger_condition::LedgerReason;
use crate::controller::model::snapshot::Validator;
use crate::controller::recovery::{IssuedPermit, StopForInspection};
use crate::labels;
use crate::peers::NodeId;

impl Execution<'_> {
    pub(super) async fn upgrades(&self) {
        let plan = &self.plan.upgrades;
        let parameters = plan
            .parameters
            .iter()
            .map(|(node, text)| self.parameters(node, text.as_deref()));
        let reminders = plan.reminders.iter().map(|node| self.remind(node));
        tokio::join!(
            run_concurrently(parameters.collect()),
            run_concurrently(reminders.collect())
        );
    }

    async fn parameters(&self, node: &NodeId, text: Option<&str>) {
        let Some(pod) = self.validator(node).and_then(|validator| validator.pod.as_ref()) else {
            return;
        };
        let annotations = json!({ labels::UPGRADES: text });
        let result = apply::annotate_pod(&self.executor.client, &node.namespace, pod, annotations).await;
        if self.succeeded(result, node, &lines::UPGRADES).is_some() {
            tracing::info!(validator = %node, upgrades = text, "its pod has new upgrades to vote for");
        }
    }

    pub(super) fn is_following(&self, node: &NodeId) -> bool {
        let note = self.plan.recovery.conditions.get(node);
        note.is_some_and(|note| note.reason == LedgerReason::Following)
    }

    pub(super) async fn permit(&self, permit: &IssuedPermit) {
        let Some(pod) = self.validator(&permit.node).and_then(|one| one.pod.as_ref()) else {
            return;
        };
        let result = apply::write_start_permit(&self.executor.client, pod, permit).await;
        if self.succeeded(result, &permit.node, &lines::ORDER).is_some() {
            let (ledger, role) = (permit.permit.ledger.map(|one| one.number), &permit.permit.role);
            tracing::info!(validator = %permit.node, ledger, ?role, "its pod may start");
            self.tell_of_plan(&permit.node);
        }
    }

    /// `Recovering` ends when the pods obey their orders, which can be before the next write of a status.
    fn tell_of_plan(&self, id: &NodeId) {
        let note = self.plan.recovery.conditions.get(id);
        let note = note.filter(|note| note.reason == LedgerReason::Recovering);
        if let Some((note, node)) = note.zip(self.executor.caches.node(id)) {
            self.events.warn_of_ledger(&node, note);
        }
    }

    pub(super) async fn remind(&self, node: &NodeId) {
        if let Some(pod) = self.validator(node).and_then(|one| one.pod.as_ref()) {
            let result =
                apply::remind_pod(&self.executor.client, &node.namespace, pod, self.observed.snapshot.now).await;
            self.succeeded(result, node, &lines::ORDER);
        }
    }

    pub(super) async fn stop_for_inspection(&self, stop: &StopForInspection) {
        let executor = self.executor;
        let cached = executor.caches.cached_node(&stop.node);
        let node = cached.as_ref().and_then(|node| node.as_node().ok());
        let Some((validator, node)) = self.validator(&stop.node).zip(node) else {
            return;
        };
        let settings = &executor.config.settings;
        let result = Box::pin(apply::stop_for_inspection(
            &executor.client,
            validator,
            node,
            &stop.volume,
            settings,
        ))
        .await;
        if self.succeeded(result, &stop.node, &lines::RECALL) == Some(true) {
            tracing::info!(validator = %stop.node, "its pod does not vote, and is replaced by one that reports its ledger");
        }
    }

    pub(super) fn validator(&self, id: &NodeId) -> Option<&Validator> {
        let mut all = self.observed.snapshot.validators.iter();
        all.find(|one| one.id == *id).map(|one| &**one)
    }

    /// The result of a write; a failure is logged, and tried again.
    pub(super) fn succeeded<T>(&self, result: Result<T, ApplyError>, node: &NodeId, lines: &LogLines) -> Option<T> {
        let log = |error: &ApplyError| _ = write_failures::log(self.failures, error, Subject::Validator(node), lines);
        result.inspect_err(log).ok()
    }
}
