//! Executes what a plan does about ledgers: orders, recalls, and the condition `Ledger`.

use kube::runtime::events::EventType;

use super::{Execution, all};
use crate::controller::apply::ApplyError;
use crate::controller::discovery::apply;
use crate::controller::discovery::unwritten::{self, Lines, Subject, lines};
use crate::controller::model::ledger_note::{self, LedgerReason, Note};
use crate::controller::model::snapshot::Validator;
use crate::controller::recovery::{Recall, Release};
use crate::controller::status;
use crate::peers::NodeId;
use crate::util::clock;

impl Execution<'_> {
    pub(super) async fn notes(&self) {
        let notes = self.plan.recovery.changed_notes(&self.observed.starts).into_iter();
        all(notes.map(|(node, note)| self.note(node, note)).collect()).await;
    }

    pub(super) fn is_following(&self, node: &NodeId) -> bool {
        let note = self.plan.recovery.notes.get(node);
        note.is_some_and(|note| note.reason == LedgerReason::Following)
    }

    pub(super) async fn release(&self, release: &Release) {
        let Some(pod) = self.validator(&release.node).and_then(|one| one.pod.as_ref()) else {
            return;
        };
        let result = apply::order(&self.executor.client, pod, release).await;
        if self.succeeded(result, &release.node, &lines::ORDER).is_some() {
            let (ledger, role) = (release.order.ledger.map(|one| one.number), &release.order.role);
            tracing::info!(validator = %release.node, ledger, ?role, "its pod may start");
        }
    }

    pub(super) async fn remind(&self, node: &NodeId) {
        if let Some(pod) = self.validator(node).and_then(|one| one.pod.as_ref()) {
            let result = apply::remind(&self.executor.client, &node.namespace, pod, self.observed.snapshot.now).await;
            self.succeeded(result, node, &lines::ORDER);
        }
    }

    pub(super) async fn recall(&self, recall: &Recall) {
        let executor = self.executor;
        let Some((validator, node)) = self.validator(&recall.node).zip(executor.caches.node(&recall.node)) else {
            return;
        };
        let settings = &executor.config.settings;
        let result = Box::pin(apply::recall(
            &executor.client,
            validator,
            &node,
            &recall.volume,
            settings,
        ))
        .await;
        if self.succeeded(result, &recall.node, &lines::RECALL) == Some(true) {
            tracing::info!(validator = %recall.node, "its pod does not vote, and is replaced by one that reports its ledger");
        }
    }

    async fn note(&self, id: &NodeId, note: Option<&Note>) {
        let Some(node) = self.executor.caches.node(id) else {
            return;
        };
        let part = status::ledger_part(&node, note, clock::now());
        let result = self.executor.status_patcher().ledgers_part(&node.metadata, &part).await;
        let before = self.observed.starts.notes.get(id).map(|before| before.reason);
        let is_news = |note: &&Note| note.reason.warns() && before != Some(note.reason);
        if let Some(note) = self.succeeded(result, id, &lines::NOTE).and(note.filter(is_news)) {
            let (reason, about) = (note.reason.as_str(), ledger_note::CONDITION);
            tracing::warn!(validator = %id, reason, "{}", note.message);
            self.events.report(id, EventType::Warning, reason, about, &note.message);
        }
    }

    pub(super) fn validator(&self, id: &NodeId) -> Option<&Validator> {
        let mut all = self.observed.snapshot.validators.iter();
        all.find(|one| one.id == *id).map(|one| &**one)
    }

    /// The result of a write; a failure is logged, and tried again.
    pub(super) fn succeeded<T>(&self, result: Result<T, ApplyError>, node: &NodeId, lines: &Lines) -> Option<T> {
        let log = |error: &ApplyError| _ = unwritten::log(self.failures, error, Subject::Validator(node), lines);
        result.inspect_err(log).ok()
    }
}
